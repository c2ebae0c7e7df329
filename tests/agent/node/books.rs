//! `debal profit` and `debal advise` on a scripted Core Lightning with 700 days of history.

use crate::common::{Agent, assert_fits_80_columns, now_s};
use crate::node::{cln_table, start};
use debal_tests::cln_fake::{Fake, OpenChannel, sample};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex};

const DAY_S: u64 = 86_400;
const DAYS: u64 = 700;
const LOCAL_MSAT: u64 = 3_000_000_000;
/// The channels, by their index. The first two carry the forwards.
const CHANNELS: usize = 10;
const SOURCE: usize = 0;
const SINK: usize = 1;
const IDLE: usize = 2;
const PRIVATE: usize = 3;
const LEASED: usize = 4;
const YOUNG: usize = 5;
const PAYING: usize = 6;
const OFFLINE: usize = 7;
const SLOW: usize = 8;
const EXCLUDED: usize = 9;

fn scid(index: usize) -> String {
    format!("700000x{index}x1")
}

/// The name that the scripted node gives to a channel's account.
pub(crate) fn account(index: usize) -> String {
    format!("{:064x}", 0xc0 + index)
}

pub(crate) fn event(account: &str, tag: &str, at_s: u64, msat: i64, more: Value) -> Value {
    let mut event = more;
    event["account"] = json!(account);
    event["tag"] = json!(tag);
    event["timestamp"] = json!(at_s);
    event["credit_msat"] = json!(msat.max(0));
    event["debit_msat"] = json!((-msat).max(0));
    event
}

/// The node, and the generator's own list of what it has earned and paid.
struct History {
    fake: Fake,
    now_s: u64,
    events: Arc<Mutex<Vec<Value>>>,
    /// The Unix second, the field of the report, and the amount.
    amounts: Vec<(u64, &'static str, i64)>,
}

impl History {
    fn new() -> Self {
        let mut node = sample();
        let template = node.channels[0].clone();
        let channel = |index: usize| OpenChannel {
            scid: scid(index),
            peer: format!("03{:064x}", index + 1),
            funding_txid: format!("{:064x}", 0xf0 + index),
            private: index == PRIVATE,
            connected: index != OFFLINE,
            total_msat: 4_000_000_000,
            to_us_msat: LOCAL_MSAT,
            ..template.clone()
        };
        node.channels = (0..CHANNELS).map(channel).collect();
        node.nodes.insert(node.channels[IDLE].peer.clone(), "=$(reboot)".to_owned());
        node.forwards.clear();
        node.income.clear();
        let fake = Fake::start(node);
        let mut history =
            Self { fake, now_s: now_s(), events: Arc::default(), amounts: Vec::new() };
        history.open_channels();
        for day in (0..DAYS).rev() {
            history.live(day);
        }
        history.serve(false);
        history
    }

    /// A time `days` ago, an hour away from the boundary of any period of whole days.
    const fn ago(&self, days: u64) -> u64 {
        self.now_s - days * DAY_S - 3_600
    }

    fn book(&self, event: Value) {
        self.events.lock().unwrap().push(event);
    }

    fn pay_fee(&mut self, account: &str, txid: &str, days: u64, field: &'static str, msat: i64) {
        // The bookkeeper first overestimates a fee, and then corrects it.
        for msat in [msat + 5_000_000, -5_000_000] {
            self.book(event(account, "onchain_fee", self.ago(days), msat, json!({ "txid": txid })));
        }
        self.amounts.push((self.ago(days), field, msat));
    }

    fn open_channels(&mut self) {
        for index in 0..CHANNELS {
            let days = if index == YOUNG { 80 } else { DAYS };
            let txid = format!("{:064x}", 0xf0 + index);
            let outpoint = json!({ "outpoint": format!("{txid}:1") });
            self.book(event(&account(index), "channel_open", self.ago(days), 0, outpoint));
            self.pay_fee(&account(index), &txid, days, "opening_fee_msat", 400_000);
        }
        self.book(event("closed", "channel_open", self.ago(DAYS), 0, json!({ "outpoint": "a:0" })));
        self.book(event("closed", "channel_close", self.ago(50), 0, json!({})));
        self.pay_fee("closed", "b", 50, "closing_fee_msat", 2_700_000);
        self.pay_fee("wallet", "c", 3, "other_onchain_fees_msat", 150_000);
        self.book(event(&account(LEASED), "lease_fee", self.ago(300), 3_647_000, json!({})));
        self.amounts.push((self.ago(300), "lease_earned_msat", 3_647_000));
        let payment = json!({ "payment_id": "own", "fees_msat": 9 });
        self.book(event(&account(PAYING), "invoice", self.ago(70), -50_009, payment));
        let dust = json!({ "payment_id": "keysend" });
        self.book(event(&account(IDLE), "invoice", self.ago(9), 999_000, dust));
    }

    fn live(&mut self, day: u64) {
        let at_s = self.ago(day);
        let fee_msat = 20_000 + day * 7;
        let number = DAYS - day;
        self.fake.with(|node| {
            node.settle(number, at_s, 1_000_000, fee_msat);
            if day == 80 {
                node.forwards.get_mut(&number).unwrap()["out_channel"] = json!(scid(SLOW));
            }
        });
        self.amounts.push((at_s, "earned_msat", fee_msat.cast_signed()));
        if day % 20 == 5 {
            self.rebalance(&format!("hash{day}"), at_s - 60, 8_000_000, 800);
        }
    }

    fn rebalance(&mut self, hash: &str, at_s: u64, msat: i64, fee_msat: i64) {
        let sent = json!({ "payment_id": hash, "fees_msat": fee_msat });
        self.book(event(&account(SINK), "invoice", at_s, msat, json!({ "payment_id": hash })));
        self.book(event(&account(SOURCE), "invoice", at_s, -msat - fee_msat, sent));
        self.amounts.push((at_s, "other_rebalances_msat", fee_msat));
    }

    /// Adds the methods and fields that the scripted node lacks.
    fn serve(&self, shows_lease: bool) {
        let events = Arc::clone(&self.events);
        let listed = self.fake.with(|node| node.channels.clone());
        self.fake.intercept(move |method, params| match method {
            "bkpr-listaccountevents" => {
                let mut events = events.lock().unwrap().clone();
                for (name, value) in params.as_object().unwrap() {
                    events.retain(|event| event[name] == *value);
                }
                Some(json!({ "events": events }))
            }
            "listclosedchannels" => Some(json!({ "closedchannels": [{
                "channel_id": "closed", "short_channel_id": "600000x1x0",
                "peer_id": listed[IDLE].peer, "total_msat": 1_000_000_000, "final_to_us_msat": 0,
            }] })),
            "listpeerchannels" if shows_lease => {
                let channel = |(index, channel): (usize, &OpenChannel)| {
                    let funding = (index == LEASED).then(|| json!({ "fee_rcvd_msat": 3_647_000 }));
                    json!({
                        "channel_id": account(index), "short_channel_id": channel.scid,
                        "peer_id": channel.peer, "peer_connected": channel.connected,
                        "state": channel.state, "private": channel.private,
                        "funding_txid": channel.funding_txid, "funding": funding.unwrap_or(json!({})),
                        "total_msat": channel.total_msat, "to_us_msat": channel.to_us_msat,
                    })
                };
                Some(json!({ "channels": listed.iter().enumerate().map(channel).collect::<Value>() }))
            }
            _ => None,
        });
    }

    /// Runs a command with only the connection option.
    fn line(&self, words: &str) -> String {
        format!("{words} --cln-rpc {}", self.fake.socket().display())
    }

    #[track_caller]
    fn assert_sums(&self, row: &Value, time_s: Range<u64>) {
        let mut net_msat = 0;
        let fields: BTreeSet<_> = self.amounts.iter().map(|(_, field, _)| *field).collect();
        for field in fields {
            let amounts =
                self.amounts.iter().filter(|(at_s, of, _)| time_s.contains(at_s) && *of == field);
            let sum: i64 = amounts.map(|(.., msat)| msat).sum();
            assert_eq!(row[field], sum, "{field} of {row}");
            net_msat += if field.contains("earned") { sum } else { -sum };
        }
        assert_eq!(row["net_after_costs_msat"], net_msat);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn profit_equals_the_generators_sums_for_any_period_without_an_agent() {
    let mut history = History::new();
    let user = Agent::new();
    for days in [7, 90, 365] {
        let rows = user.json(&history.line(&format!("profit --by node --days {days}")));
        history.assert_sums(&rows[0], history.now_s - days * DAY_S..u64::MAX);
        assert_eq!(rows[0]["missing"], json!([]));
    }
    let first = time::UtcDateTime::from_unix_timestamp(history.ago(50).cast_signed()).unwrap();
    let first = first.date().replace_day(1).unwrap();
    let last = first.replace_day(first.month().length(first.year())).unwrap();
    let start_s = |day: time::Date| day.midnight().as_utc().unix_timestamp().unsigned_abs();
    let month_s = start_s(first)..start_s(last) + DAY_S;
    let rows =
        user.json(&history.line(&format!("profit --by node --since {first} --until {last}")));
    history.assert_sums(&rows[0], month_s.clone());
    let months = user.json(&history.line("profit --by month --days 365"));
    let mut months = months.as_array().unwrap().iter();
    history
        .assert_sums(months.find(|row| row["month"] == first.to_string()[..7]).unwrap(), month_s);

    // The rebalance of five days ago has met six forwards.
    let rows = user.json(&history.line("profit --days 7"));
    let row =
        |index| rows.as_array().unwrap().iter().find(|row| row["channel"] == scid(index)).unwrap();
    let stock = ["bought", "sold", "stock", "stock_cost"]
        .map(|name| &row(SINK)[format!("other_{name}_msat")]);
    assert_eq!(stock, [8_000_000, 6_000_000, 2_000_000, 200]);
    assert_eq!(row(SOURCE)["incoming_fees_msat"], row(SINK)["earned_msat"]);
    assert_eq!(
        (&row(IDLE)["capital_msat"], &row(IDLE)["yield_ppm"]),
        (&json!(LOCAL_MSAT), &json!(0))
    );
    let text = user.text(&history.line("profit --days 365"));
    assert!(text.starts_with("In sat, over 365 days: "), "{text}");
    assert_fits_80_columns(&text);
    assert!(user.text(&history.line("profit --csv")).contains(",'=$(reboot),"));

    // The node deletes its old records, and gains a new one.
    history.events.lock().unwrap().clear();
    history.rebalance("new", history.now_s, 1_000_000, 123);
    let income = json!({ "payment_id": "new" });
    let income = event(&account(SOURCE), "rebalance_fee", history.now_s, -123, income);
    history.fake.with(|node| {
        node.forwards.clear();
        node.income.push(income);
    });
    let rows = user.json(&history.line("profit --by node --days 365"));
    history.assert_sums(&rows[0], history.now_s - 365 * DAY_S..u64::MAX);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_period_begins_where_both_earnings_and_costs_are_known() {
    let history = History::new();
    let wallet = event("wallet", "journal_entry", history.ago(200) - 1_800, 1, json!({}));
    let mut events = history.events.lock().unwrap();
    events.retain(|event| event["timestamp"].as_u64() > wallet["timestamp"].as_u64());
    events.push(wallet);
    drop(events);
    let row = &Agent::new().json(&history.line("profit --by node --days 365"))[0];
    history.assert_sums(row, history.ago(200) - 1_800..u64::MAX);
    assert!(row["missing"][0].as_str().unwrap().contains("no earlier costs"), "{row}");

    let history = History::new();
    history.book(event(&account(SINK), "routed", history.ago(DAYS), -1, json!({})));
    history.fake.with(|node| node.forwards.retain(|number, _| *number > 600));
    let row = &Agent::new().json(&history.line("profit --by node --days 365"))[0];
    history.assert_sums(row, history.ago(99) / DAY_S * DAY_S..u64::MAX);
    assert!(row["missing"][0].as_str().unwrap().contains("earlier forwards"), "{row}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_agent_shows_a_whole_year_and_its_dashboard_has_the_same_net() {
    let history = History::new();
    let agent = start(&cln_table(&history.fake), "");
    let money = || agent.request(json!({ "op": "money", "days": 30 }));
    debal_test_support::wait_for("the agent to read the node", agent.limit, || {
        let money = money();
        money["not_counted"] == json!([]) && money["costs_msat"] != 0 && money["earned_msat"] != 0
    });
    let net_msat = money()["net_after_costs_msat"].clone();
    assert_eq!(agent.json("profit --by node")[0]["net_after_costs_msat"], net_msat);
    let year = agent.json("profit --by node --days 365");
    history.assert_sums(&year[0], history.now_s - 365 * DAY_S..u64::MAX);
    assert!(!agent.path(".local/state/debal/books").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_idle_channel_without_any_protection_gets_a_closing_command() {
    let history = History::new();
    history.serve(true);
    history.fake.with(|node| node.block_height = 704_032);
    let user = Agent::new();
    let line = history.line(&format!("advise --exclude {}", scid(EXCLUDED)));
    let advice = user.json(&line);
    let channels = advice["channels"].as_array().unwrap();
    let of = |index| channels.iter().find(|row| row["channel"] == scid(index)).unwrap();
    let expected = [
        (SOURCE, "keep", "earning"),
        (SINK, "keep", "earning"),
        (IDLE, "close", "idle"),
        (PRIVATE, "keep", "private"),
        (LEASED, "keep", "leased"),
        (YOUNG, "keep", "young"),
        (PAYING, "keep", "own_payments"),
        (OFFLINE, "review", "offline"),
        (SLOW, "review", "low_yield"),
        (EXCLUDED, "keep", "excluded"),
    ];
    for (index, verdict, reason) in expected {
        assert_eq!([&of(index)["advice"], &of(index)["reason"]], [verdict, reason]);
        assert_eq!(of(index)["command"].is_string(), index == IDLE);
    }
    let command = "lightning-cli --network=regtest -k close id=700000x2x1 unilateraltimeout=0";
    assert_eq!(of(IDLE)["command"], command);
    let text = user.text(&line);
    assert!(
        text.starts_with("Close 1 of 10 channels, which frees 3,000,000 sat. Review 2."),
        "{text}"
    );
    assert!(text.contains(command) && text.contains("12 %"), "{text}");
    assert_fits_80_columns(&text);
    assert_eq!(user.text(&format!("{line} --csv")).lines().count(), 1 + CHANNELS);

    // The lease ends.
    history.fake.with(|node| node.block_height += 1);
    assert!(user.text(&line).starts_with("Close 2 of 10"));
    history.fake.with(|node| node.block_height -= 1);

    // The agent's settings exclude channels too.
    user.write("own.toml", &format!("[channels.{}]\nmanaged = false\n", scid(IDLE)));
    assert!(user.text(&format!("{line} --config own.toml")).starts_with("Close none of 10"));
    assert!(user.refusal(&history.line("advise --exclude nobody")).contains("--exclude"));
    assert!(!history.fake.calls().iter().any(|method| method == "close" || method == "setchannel"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_without_a_configuration_file_has_complete_books() {
    let history = History::new();
    let mut agent = Agent::new();
    let mut command = agent.command();
    command.args([
        "agent",
        "--set",
        &format!("lightning.cln_rpc={}", history.fake.socket().display()),
    ]);
    agent.spawn(command);
    agent.until("forwards --days 365 --last 1000", |rows| {
        rows.as_array().is_some_and(|rows| rows.len() == 365)
    });
    assert_eq!(agent.json("advise")["missing"], json!([]));
    agent.stop();
    let year = &agent.json("profit --by node --days 365")[0];
    history.assert_sums(year, history.now_s - 365 * DAY_S..u64::MAX);
    assert!(year["missing"][0].as_str().unwrap().contains("--cln-rpc"), "{year}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_agent_lists_the_advice_until_it_is_dismissed_or_the_channel_is_excluded() {
    let history = History::new();
    let mut agent = start(&cln_table(&history.fake), "mode = \"observe\"");
    let item = |status: &Value, index: usize| {
        let mut items = status["todo"].as_array().unwrap().iter();
        items.find(|item| item["peer"]["channel"] == scid(index)).cloned()
    };
    let status = agent.until("status", |status| item(status, IDLE).is_some());
    let advice = agent.json("advise");
    for row in advice["channels"].as_array().unwrap() {
        let index = (0..CHANNELS).find(|index| row["channel"] == scid(*index)).unwrap();
        let listed = item(&status, index).unwrap_or_else(|| json!({ "kind": "keep" }));
        assert_eq!([&listed["kind"], &listed["command"]], [&row["advice"], &row["command"]]);
    }
    let id = format!("idle-{}", scid(IDLE));
    assert!(agent.refusal(&["approve", &id]).contains("not awaiting approval"));
    agent.text(&["decline", &id]);
    agent.text(&["set", &format!("channels.{}.managed", scid(EXCLUDED)), "false"]);
    agent.until("status", |status| item(status, EXCLUDED).is_none());
    agent.kill();
    agent.start();
    assert_eq!(item(&agent.until("status", |status| item(status, SLOW).is_some()), IDLE), None);
}
