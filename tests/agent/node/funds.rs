//! The check of the books against the funds of a scripted Core Lightning, and their exports.

use crate::common::{Agent, assert_fits_80_columns, now_s};
use crate::node::books::{account, event};
use crate::node::{cln_table, start};
use debal_tests::cln_fake::{Fake, sample};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const DAY_S: u64 = 86_400;
const WALLET: &str = "wallet";

struct Node {
    fake: Fake,
    user: Agent,
}

fn hash(number: u64) -> String {
    format!("{number:064x}")
}

impl Node {
    /// Three channels, and 5,000,000 sat in the wallet.
    fn start() -> Self {
        let mut model = sample();
        model.forwards.clear();
        let node = Self { fake: Fake::start(model), user: Agent::new() };
        node.fake.accounts(|accounts| accounts.lists_moves = true);
        node.deposit(WALLET, "deposit", 1, 5_000_000_000);
        node
    }

    fn record(&self, account: &str, tag: &str, msat: i64, fields: Value) {
        let event = event(account, tag, now_s(), msat, fields);
        self.fake.accounts(|accounts| accounts.events.push(event));
    }

    /// Records an output of a transaction.
    fn deposit(&self, account: &str, tag: &str, txid: u64, msat: i64) {
        let output = json!({ "outpoint": format!("{}:0", hash(txid)), "output_msat": msat });
        self.record(account, tag, msat, output);
    }

    /// Records an input of a transaction.
    fn spend(&self, account: &str, tag: &str, [parent, txid]: [u64; 2], msat: i64) {
        let input = json!({ "outpoint": format!("{}:0", hash(parent)), "txid": hash(txid) });
        self.record(account, tag, -msat, input);
    }

    fn fee(&self, account: &str, txid: u64, msat: i64) {
        self.record(account, "onchain_fee", msat, json!({ "txid": hash(txid) }));
    }

    fn change_balance(&self, index: usize, msat: i64) {
        self.fake.with(|node| {
            let balance_msat = &mut node.channels[index].to_us_msat;
            *balance_msat = balance_msat.strict_add_signed(msat);
        });
    }

    fn pay(&self, index: usize, tag: &str, number: u64, msat: i64, fee_msat: i64) {
        self.change_balance(index, msat);
        let htlc = json!({ "payment_id": hash(number), "fees_msat": fee_msat });
        self.record(&account(index), tag, msat, htlc);
    }

    fn line(&self, words: &str) -> String {
        format!("{words} --cln-rpc {}", self.fake.socket().display())
    }

    fn totals(&self) -> Value {
        self.user.json(&self.line("profit --by node"))[0].take()
    }

    fn channels_msat(&self) -> i64 {
        self.fake.with(|node| node.channels.iter().map(|it| it.to_us_msat.cast_signed()).sum())
    }

    /// Lets the node forget its last channel, as it does 100 blocks after the close is resolved.
    fn forget_last_channel(&self) {
        let channel = self.fake.with(|node| node.channels.pop().unwrap());
        let closed = json!({ "closedchannels": [{
            "channel_id": account(2), "short_channel_id": channel.scid, "peer_id": channel.peer,
            "total_msat": channel.total_msat, "final_to_us_msat": channel.to_us_msat,
        }] });
        self.fake
            .intercept(move |method, _| (method == "listclosedchannels").then(|| closed.clone()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_books_of_core_lightning_close_and_name_what_they_cannot_explain() {
    let node = Node::start();
    let opening_msat = node.channels_msat() + 5_000_000_000;
    assert_eq!(node.totals()["opening_funds_msat"], opening_msat);

    // A payment, a receipt, a rebalance, a push, and a withdrawal with change.
    node.pay(0, "invoice", 10, -1_002_345, 2_345);
    node.pay(1, "invoice", 11, 700_001, 0);
    node.pay(0, "invoice", 12, -50_077, 77);
    node.pay(1, "invoice", 12, 50_000, 0);
    node.pay(1, "pushed", 13, 9_000_000, 0);
    node.spend(WALLET, "withdrawal", [1, 2], 5_000_000_000);
    node.deposit(WALLET, "deposit", 2, 3_999_800_000);
    node.fee(WALLET, 2, 200_000);
    assert_eq!(node.totals()["unexplained"], json!([]));

    // A force close, in which the peer takes an HTLC of 30,000 sat, and then a sweep.
    let balance_msat = node.fake.with(|node| node.channels[2].to_us_msat).cast_signed();
    let delayed_msat = balance_msat / 1_000 * 1_000 - 30_000_000;
    node.fake.with(|node| node.channels[2].state = "ONCHAIN");
    node.spend(&account(2), "channel_close", [3, 4], balance_msat);
    node.deposit(&account(2), "delayed_to_us", 4, delayed_msat);
    let htlc = json!({ "outpoint": format!("{}:1", hash(4)), "output_msat": 30_000_000,
        "originating_account": account(2) });
    node.record("external", "htlc_fulfill", 30_000_000, htlc);
    assert!(node.totals()["missing"].to_string().contains("Still closing"));
    node.spend(&account(2), "to_wallet", [4, 5], delayed_msat);
    node.deposit(WALLET, "deposit", 5, delayed_msat - 150_000);
    node.fee(&account(2), 5, 150_000);
    node.totals();
    node.forget_last_channel();

    let totals = node.totals();
    let closing_msat = node.channels_msat() + 3_999_800_000 + delayed_msat - 150_000;
    assert_eq!(totals["unexplained"], json!([]));
    assert_eq!(totals["opening_funds_msat"], opening_msat);
    assert_eq!(totals["closing_funds_msat"], closing_msat);
    assert_eq!(totals["net_after_costs_msat"], -30_350_077);

    // The node's own remainder explains nothing.
    node.pay(0, "journal_entry", 14, -4_321, 0);
    let mut sums_msat = BTreeMap::<String, i64>::new();
    for row in node.user.json(&node.line("statement")).as_array().unwrap() {
        *sums_msat.entry(row["kind"].as_str().unwrap().to_owned()).or_default() +=
            row["amount_msat"].as_i64().unwrap();
    }
    let expected = json!({
        "deposit": 5_000_000_000_i64, "withdrawal": -1_000_000_000, "wallet_fee": -200_000,
        "payment_sent": -1_000_000, "payment_fee": -2_345, "payment_received": 700_001,
        "rebalance": -77, "push": 9_000_000, "closing_fee": -150_000, "htlc_lost": -30_000_000,
        "rounding": -(balance_msat % 1_000), "unexplained": -4_321,
    });
    assert_eq!(json!(sums_msat), expected);

    let text = node.user.text(&node.line("statement"));
    assert!(text.starts_with("The books do not match the node: 4.321 sat are missing"), "{text}");
    assert_fits_80_columns(&text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exports_keep_msat_list_own_payments_and_mark_a_cut_month() {
    let node = Node::start();
    for number in 1..=70 {
        node.fake.with(|node| node.settle(number, now_s() - (71 - number) * DAY_S, 1_999, 1_000));
    }
    node.pay(0, "invoice", 10, -1_002_345, 2_345);
    node.pay(1, "invoice", 11, 700_000, 0);
    node.pay(2, "invoice", 11, 1, 0);
    let agent = start(&cln_table(&node.fake), "");
    agent.until("profit --by node", |rows| rows[0]["payment_fees_msat"] == 2_345);

    let amounts_msat = |options: &str| -> Vec<u64> {
        let rows = agent.json(&format!("payments --days 100 {options}"));
        rows.as_array().unwrap().iter().map(|row| row["amount_msat"].as_u64().unwrap()).collect()
    };
    for limit in ["", "--last 99"] {
        assert_eq!(amounts_msat(limit), [1_999; 70]);
        assert_eq!(amounts_msat(&format!("--direction sent {limit}")), [1_000_000]);
        assert_eq!(amounts_msat(&format!("--direction received {limit}")), [700_001]);
    }

    let month = &debal::clock::date_time((now_s() - 38 * DAY_S) * 1_000)[..7];
    for (days, is_cut) in [("01", false), ("02", true)] {
        let rows = agent.json(&format!("profit --by month --since {month}-{days}"));
        assert_eq!(rows[0]["cut"], is_cut, "{rows}");
        assert_eq!(rows[0]["since"], format!("{month}-{days} 00:00:00"));
    }
}
