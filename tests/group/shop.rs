//! A shop and its customer, each with a webhook that answers the agent's warnings.

use crate::harness::{CAPACITY_SAT, Harness, channel};
use debal_nodes::lnd::number;
use debal_test_support::needs;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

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
    /// Starts a webhook that is down for `outage`, from the first warning on.
    fn start(outage: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let messages = Arc::<Mutex<Vec<Value>>>::default();
        let inbox = Arc::clone(&messages);
        std::thread::spawn(move || {
            let mut down_since = None;
            for mut stream in listener.incoming().flatten() {
                let Some(message) = read_request(&stream) else { continue };
                if message["kind"] == "capacity_low" {
                    down_since.get_or_insert_with(Instant::now);
                }
                let status = if down_since.is_some_and(|since| since.elapsed() < outage) {
                    "502 Bad Gateway"
                } else {
                    inbox.lock().unwrap().push(message);
                    "204 No Content"
                };
                // The agent may have been stopped meanwhile.
                let _ = write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\n\r\n");
            }
        });
        Self { settings: format!("[tell.webhook]\nurl = \"http://{address}/\"\n"), messages }
    }

    fn of_kind(&self, kind: &str) -> Vec<Value> {
        let messages = self.messages.lock().unwrap();
        messages.iter().filter(|message| message["kind"] == kind).cloned().collect()
    }
}

/// Pays three times the capacity, with an agent at its default interval.
#[needs(lnd)]
#[test]
fn a_payer_that_answers_its_warnings_fails_no_payment() {
    let mut room_sat = CAPACITY_SAT / 10 * 8;
    let mut harness = Harness::new(2, &[channel(PAYER, SHOP, room_sat, 100)]);
    let webhook = Webhook::start(Duration::ZERO);
    harness.configure(PAYER, "observe", &webhook.settings);
    harness.start(PAYER);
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
            harness.agents[PAYER].stop();
            harness.start(PAYER);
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
        assert_eq!(warning["direction"], "send");
        assert!(warning["channels"][0].is_string() && !warning["node"].is_null(), "{warning}");
    }
}

#[needs(lnd)]
#[test]
fn a_channel_that_is_opening_is_not_requested_again_and_an_older_macaroon_still_warns() {
    let mut harness = Harness::new(2, &[channel(PAYER, SHOP, 100_000, 100)]);
    let webhook = Webhook::start(Duration::ZERO);
    let settings = "[rebalancing]\ninterval_s = 1\n[policy]\nmin_send_sat = 300000\n";
    harness.configure(PAYER, "observe", &format!("{settings}{}", webhook.settings));
    harness.bake(PAYER, "observe", &["/PendingChannels"]);
    harness.start(PAYER);
    let first = harness.until("the warning", || webhook.of_kind("capacity_low").pop());

    let amount = first["amount_sat"].to_string();
    harness.lncli(PAYER, &["openchannel", "--sat_per_vbyte=3", harness.key(SHOP), &amount]);
    let status = harness.next_pass(PAYER);
    assert_eq!(status["capacity_warnings"][0]["amount_sat"], first["amount_sat"]);
    assert!(status["todo"].to_string().contains("lacks PendingChannels"), "{status}");
    assert_eq!(status["warnings"], json!([]));

    harness.bake(PAYER, "observe", &[]);
    let waiting = &harness.next_pass(PAYER)["capacity_warnings"][0];
    assert_eq!((&waiting["id"], &waiting["amount_sat"]), (&first["id"], &json!(0)), "{waiting}");

    harness.runtime.block_on(harness.network.mine(6)).unwrap();
    let closing = harness.until("the all-clear", || webhook.of_kind("capacity_restored").pop());
    assert_eq!((&closing["id"], &closing["reason"]), (&first["id"], &json!("risen")));
    let mut warnings = webhook.of_kind("capacity_low").into_iter();
    assert!(warnings.all(|warning| warning["id"] == first["id"]));
}

/// The shop's channels as its node lists them, once no HTLC is pending.
fn shop_channels(harness: &Harness) -> Vec<Value> {
    harness.until("the HTLCs to be resolved", || {
        let channels = harness.channels(SHOP);
        channels.iter().all(|channel| channel["pending_htlcs"][0].is_null()).then_some(channels)
    })
}

fn peer_of(harness: &Harness, channel: &Value) -> usize {
    (0..harness.agents.len()).find(|node| channel["remote_pubkey"] == harness.key(*node)).unwrap()
}

/// Returns whether a payment over this channel has succeeded.
fn pay_over(harness: &Harness, channel: &Value, from: usize, to: usize, sat: u64) -> bool {
    let rest = |node: usize| &harness.network.members[node].rest;
    let invoice = harness.runtime.block_on(rest(to).invoice(sat * 1_000)).unwrap();
    let request = json!({
        "payment_request": invoice.request,
        "outgoing_chan_ids": [channel["chan_id"]],
        "timeout_seconds": 60,
        "no_inflight_updates": true,
    });
    let paid = harness.runtime.block_on(rest(from).post("/v2/router/send", &request)).unwrap();
    paid["status"] == "SUCCEEDED"
}

/// Makes the off-chain payments of a warning's `loop out` commands.
fn swap_out(harness: &Harness, warning: &Value) {
    for command in warning["commands"].as_array().unwrap() {
        let words: Vec<&str> = command.as_str().unwrap().split(' ').collect();
        let ["loop", "out", "--amt", sat, "--channel", ids, ..] = words[..] else {
            panic!("{command}")
        };
        let part_sat = sat.parse::<u64>().unwrap() / ids.split(',').count() as u64;
        for id in ids.split(',') {
            let channels = shop_channels(harness);
            let channel = channels.iter().find(|channel| channel["chan_id"] == id).unwrap();
            assert!(
                pay_over(harness, channel, SHOP, peer_of(harness, channel), part_sat),
                "{command}"
            );
        }
    }
}

/// The agent's passes are the clock, so that a slow machine slows the sales too. No sale waits for
/// a warning.
#[needs(lnd)]
#[test]
fn a_shop_with_late_remedies_a_restarting_peer_and_a_failing_webhook_keeps_selling() {
    const RESTARTING: usize = 2;
    const SALES: u64 = 100;
    const SALES_PER_PASS: u64 = 3;
    const LATE_SALES: u64 = 10;

    let channels = [
        channel(PAYER, SHOP, 350_000, 100),
        channel(PAYER, SHOP, 350_000, 100),
        channel(RESTARTING, SHOP, 950_000, 100),
    ];
    let mut harness = Harness::new(3, &channels);
    let webhook = Webhook::start(Duration::from_secs(4));
    harness.configure(
        SHOP,
        "observe",
        &format!("[rebalancing]\ninterval_s = 1\n{}", webhook.settings),
    );
    harness.start(SHOP);

    let mut failed = 0;
    let mut ids = BTreeSet::new();
    let mut remedies = BTreeMap::new();
    for sale in 1..=SALES {
        match sale {
            5 => harness.stop_node(RESTARTING),
            10 => harness.start_node(RESTARTING),
            _ => {}
        }
        if let Some(warning) = remedies.remove(&sale) {
            swap_out(&harness, &warning);
        }

        let channels = shop_channels(&harness);
        let inbound_sat = |channel: &Value| number(channel, "remote_balance");
        for warning in webhook.of_kind("capacity_low") {
            if ids.insert(warning["id"].to_string()) {
                let total_sat: u64 = channels.iter().map(inbound_sat).sum();
                println!("warning before sale {sale}, at {total_sat} sat: {}", warning["commands"]);
                assert_eq!(warning["direction"], "receive");
                // The threshold is 42.5 %, and these balances include the channel reserves.
                assert!(total_sat < 3 * CAPACITY_SAT / 100 * 44, "{warning}");
                assert!(remedies.is_empty(), "a second id for one shortage: {warning}");
                remedies.insert(sale + LATE_SALES, warning);
            }
        }

        let online = channels.iter().filter(|channel| channel["active"] == true);
        let best = online.max_by_key(|channel| inbound_sat(channel)).unwrap();
        failed += u64::from(!pay_over(&harness, best, peer_of(&harness, best), SHOP, SALE_SAT));
        if sale % SALES_PER_PASS == 0 {
            harness.next_pass(SHOP);
        }
    }

    println!("{failed} of {SALES} sales failed, with {} warnings", ids.len());
    assert!(failed <= SALES / 100, "{}", harness.log(SHOP));
}
