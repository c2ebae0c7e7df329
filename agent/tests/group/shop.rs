//! A shop and its customer, each with a webhook that answers the agent's warnings.

use crate::harness::{CAPACITY_SAT, Harness, channel};
use debal_test_support::needs;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

const PAYER: usize = 0;
const SHOP: usize = 1;
const SALE_SAT: u64 = 30_000;
/// The operator answers a warning after at least this many further sales.
const DELAY_SALES: u64 = 4;

struct Webhook {
    settings: String,
    messages: Arc<Mutex<Vec<Value>>>,
}

fn read_request(stream: &TcpStream) -> Option<Value> {
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    for line in reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().ok()?;
        }
    }
    serde_json::from_reader(reader.take(length)).ok()
}

impl Webhook {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let messages = Arc::<Mutex<Vec<Value>>>::default();
        let inbox = Arc::clone(&messages);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                inbox.lock().unwrap().extend(read_request(&stream));
                // The agent may have been stopped meanwhile.
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n");
            }
        });
        Self { settings: format!("[tell.webhook]\nurl = \"http://{address}/\"\n"), messages }
    }

    fn of_kind(&self, kind: &str) -> Vec<Value> {
        let messages = self.messages.lock().unwrap();
        messages.iter().filter(|message| message["kind"] == kind).cloned().collect()
    }
}

/// Sells three times the capacity, with an agent at its default interval beside `node`.
fn sales_keep_flowing(node: usize, direction: &str) {
    let mut room_sat = CAPACITY_SAT / 10 * 8;
    let mut harness = Harness::new(2, &[channel(PAYER, SHOP, room_sat, 100)]);
    let webhook = Webhook::start();
    harness.configure(node, "observe", &webhook.settings);
    harness.start(node);
    let mut answered = 0;
    let mut sales_since_warning = 0;
    for _ in 0..3 * CAPACITY_SAT / SALE_SAT {
        harness.pay(PAYER, SHOP, SALE_SAT);
        room_sat -= SALE_SAT;
        // Sales come much faster here than in a shop, so they pause where the warning is due.
        if room_sat >= CAPACITY_SAT / 100 * 38 {
            continue;
        }
        let nth = |kind| webhook.of_kind(kind).get(answered).cloned();
        let warning = harness.until("the warning", || nth("capacity_low"));
        sales_since_warning += 1;
        if sales_since_warning <= DELAY_SALES {
            continue;
        }
        if answered == 1 {
            harness.agents[node].stop();
            harness.start(node);
        }
        let amount_sat = warning["amount_sat"].as_u64().unwrap();
        harness.pay(SHOP, PAYER, amount_sat);
        let all_clear = harness.until("the all-clear", || nth("capacity_restored"));
        assert_eq!(all_clear["id"], warning["id"]);
        room_sat += amount_sat;
        answered += 1;
        sales_since_warning = 0;
    }
    let warnings = webhook.of_kind("capacity_low");
    println!("{} warnings, the first: {}", warnings.len(), warnings[0]);
    assert!(warnings.len() <= 10, "{warnings:#?}");
    let ids: BTreeSet<_> = warnings.iter().map(|warning| warning["id"].as_str()).collect();
    assert_eq!(ids.len(), warnings.len(), "{warnings:#?}");
    for warning in &warnings {
        assert_eq!(warning["direction"], direction);
        assert!(warning["channels"][0].is_string() && !warning["node"].is_null(), "{warning}");
    }
}

#[needs(lnd)]
#[test]
fn a_shop_that_answers_its_warnings_loses_no_sale() {
    sales_keep_flowing(SHOP, "receive");
}

#[needs(lnd)]
#[test]
fn a_payer_that_answers_its_warnings_fails_no_payment() {
    sales_keep_flowing(PAYER, "send");
}
