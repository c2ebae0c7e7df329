//! Splices, deleted forwards and many records, on Core Lightning before and since v25.09.

use crate::common::{Agent, now_s};
use crate::node::books::{account, event};
use crate::node::{cln_table, start_with, wait_for_polls};
use debal_tests::cln_fake::{Fake, sample};
use serde_json::{Value, json};

const DAY_S: u64 = 86_400;
/// The channel that sells, and its ids.
const SINK: usize = 1;
const OLD_ID: &str = "800000x102x1";
const NEW_ID: &str = "849990x7x1";
const BALANCE_MSAT: i64 = 400_000_500;

struct Node {
    fake: Fake,
    user: Agent,
}

impl Node {
    /// Starts a node whose channels were opened 200 days ago, in one block and with the same output
    /// index.
    fn start(lists_moves: bool) -> Self {
        let mut model = sample();
        model.forwards.clear();
        model.channels[SINK].opener = "local";
        let node = Self { fake: Fake::start(model), user: Agent::new() };
        node.fake.accounts(|accounts| accounts.lists_moves = lists_moves);
        for index in 0..3 {
            let funding =
                json!({ "outpoint": format!("{}:1", node.txid(index)), "blockheight": 800_000 });
            node.record(
                &account(index),
                "channel_open",
                now_s() - 200 * DAY_S,
                BALANCE_MSAT,
                funding,
            );
        }
        node
    }

    fn txid(&self, index: usize) -> String {
        self.fake.with(|node| node.channels[index].funding_txid.clone())
    }

    fn record(&self, account: &str, tag: &str, at_s: u64, msat: i64, fields: Value) {
        let event = event(account, tag, at_s, msat, fields);
        self.fake.accounts(|accounts| accounts.events.push(event));
    }

    /// Adds a forward that earns one sat.
    fn forward(&self, number: u64, at_s: u64) {
        self.fake.with(|node| {
            node.settle(number, at_s, 1_000, 1_000);
            node.channels[0].to_us_msat += 2_000;
            node.channels[SINK].to_us_msat -= 1_000;
        });
        let htlc = json!({ "payment_id": number.to_string(), "fees_msat": 1_000 });
        self.record(&account(SINK), "routed", at_s, -1_000, htlc.clone());
        self.record(&account(0), "routed", at_s, 2_000, htlc);
    }

    fn close(&self, txid: &str, funding_txid: &str, at_s: u64) {
        let spend = json!({ "outpoint": format!("{funding_txid}:1"), "txid": txid });
        self.record(&account(SINK), "channel_close", at_s, -BALANCE_MSAT, spend);
    }

    fn splice(&self, at_s: u64, added_msat: i64) {
        let spent = self.txid(SINK);
        self.fake.with(|node| {
            node.splice(SINK, NEW_ID);
            node.channels[SINK].to_us_msat += added_msat.unsigned_abs();
        });
        self.close(&self.txid(SINK), &spent, at_s);
        let funding =
            json!({ "outpoint": format!("{}:1", self.txid(SINK)), "blockheight": 849_990 });
        self.record(&account(SINK), "channel_open", at_s, BALANCE_MSAT + added_msat, funding);
    }

    fn profit(&self, options: &str) -> Value {
        self.user.json(&format!("profit {options} --cln-rpc {}", self.fake.socket().display()))
    }

    fn net_msat(&self) -> i64 {
        let row = &self.profit("--by node --days 365")[0];
        assert_eq!(row["missing"], json!([]));
        row["net_after_costs_msat"].as_i64().unwrap()
    }

    fn start_agent(&self, rules: &str) -> Agent {
        self.user.write("rules.conf", rules);
        let rules = format!("fees.rules={}", self.user.path("rules.conf").display());
        let agent = start_with(&cln_table(&self.fake), "mode = \"act\"", &[&rules]);
        wait_for_polls(&agent, 2);
        agent
    }

    fn rates(&self) -> [u64; 2] {
        self.fake.with(|node| [0, SINK].map(|index| node.channels[index].ppm))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_node_is_read_in_small_responses() {
    for lists_moves in [true, false] {
        let node = Node::start(lists_moves);
        let first_s = now_s() - 100 * DAY_S;
        // The two sides of this rebalance are on different pages.
        let htlc = json!({ "payment_id": "own", "fees_msat": 70 });
        node.record(&account(0), "invoice", first_s, -5_070, htlc.clone());
        (1..=16_000).for_each(|number| node.forward(number, first_s + 500 * number));
        node.record(&account(SINK), "invoice", first_s, 5_000, htlc);
        node.record(&account(0), "onchain_fee", first_s, 900, json!({ "txid": node.txid(0) }));
        assert_eq!([node.net_msat(), node.net_msat()], [16_000_000 - 970; 2]);
        assert!(node.fake.accounts(|accounts| accounts.largest_response) <= 2_000);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forward_that_the_node_has_deleted_counts_once() {
    for lists_moves in [true, false] {
        let node = Node::start(lists_moves);
        node.forward(1, now_s() - 9 * DAY_S);
        node.forward(2, now_s() - 500);
        node.fake.with(|node| node.forwards.remove(&1));
        assert_eq!(node.net_msat(), 2_000);
        node.forward(3, now_s() - 300);
        node.forward(4, now_s() - 100);
        node.fake.with(|node| node.forwards.retain(|number, _| *number == 4));
        assert_eq!([node.net_msat(), node.net_msat()], [4_000; 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn books_and_rules_follow_a_splice_from_before_the_installation() {
    for lists_moves in [true, false] {
        let node = Node::start(lists_moves);
        node.forward(1, now_s() - 20 * DAY_S);
        node.splice(now_s() - 15 * DAY_S, 200_000_000);
        let rows = node.profit("--days 30");
        let rows = rows.as_array().unwrap();
        assert_eq!(rows.len(), 3);
        let spliced = rows.iter().find(|row| row["channel"] == NEW_ID).unwrap();
        assert_eq!(spliced["earned_msat"], 1_000);
        assert!(spliced["capital_msat"].as_u64().unwrap().abs_diff(500_000_000) < 1_000_000);

        node.start_agent(&format!(
            "[known]\nchan.id = {OLD_ID}\nchan.min_age = 1000\nchan.activity_period = 30d\n\
             chan.min_htlcs_out = 1\nstrategy = static\nfee_ppm = 400\n\
             [default]\nstrategy = static\nfee_ppm = 5\n"
        ));
        assert_eq!(node.rates(), [5, 400]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fee_that_is_set_by_hand_survives_a_splice() {
    let node = Node::start(false);
    let agent = node.start_agent("[default]\nstrategy = ignore\n");
    agent.write("held-fees", OLD_ID);
    node.fake.with(|node| node.splice(SINK, NEW_ID));
    node.user.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 55\n");
    wait_for_polls(&agent, 3);
    assert_eq!(node.rates(), [55, 500]);
    assert_eq!(agent.request(json!({ "op": "settings" }))["held_fees"], json!([NEW_ID]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_ids_in_the_budget_file_of_the_previous_release_move_to_the_history() {
    let node = Node::start(false);
    let mut agent = Agent::new();
    let ids =
        json!({ "by_former_id": { (7_u64 << 40).to_string(): debal_tests::cln_fake::chan_id(1) } });
    agent.write("keeper.json", &json!({ "channel_ids": ids }).to_string());
    let socket = node.fake.socket();
    agent.write(
        "debal.toml",
        &format!("[lightning]\ncln_rpc = {socket:?}\n[channels.7x0x0]\nmanaged = false\n"),
    );
    for _ in 0..2 {
        agent.start();
        let why = agent.until(&format!("why {OLD_ID}"), |why| why["reason"].is_string());
        assert_eq!(why["reason"], "unmanaged");
        agent.stop();
        assert!(!agent.read("keeper.json").contains("channel_ids"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_splice_in_is_no_fee_before_it_is_locked() {
    for lists_moves in [true, false] {
        let node = Node::start(lists_moves);
        let spend = json!({ "txid": "splice" });
        let funding = json!({ "funding_txid": "splice", "splice_amount": 1_000_000,
            "total_funding_msat": 2_000_000_000_u64 });
        node.fake.set_channel_fields(OLD_ID, json!({ "inflight": [funding] }));
        node.record("wallet", "withdrawal", now_s(), -1_001_883_000, spend.clone());
        node.record("wallet", "onchain_fee", now_s(), 1_001_883_000, spend);
        assert_eq!(node.net_msat(), 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_close_to_another_wallet_has_its_fee_or_is_marked() {
    for (last_txid, fee_msat) in [("close", 679_000), ("another", 0)] {
        let node = Node::start(true);
        let fields =
            json!({ "state": "ONCHAIN", "scratch_txid": last_txid, "last_tx_fee_msat": 679_000 });
        node.fake.set_channel_fields(OLD_ID, fields);
        node.close("close", &node.txid(SINK), now_s());
        let row = &node.profit("--by node")[0];
        assert_eq!(row["closing_fee_msat"], fee_msat);
        assert_eq!(row["closing_fee_incomplete"], fee_msat == 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_deleted_forwards_are_told_apart_across_pages_and_reports() {
    let node = Node::start(true);
    let first_s = now_s() - DAY_S;
    for numbers in [1..=2_500, 2_501..=2_501] {
        numbers.clone().for_each(|number| node.forward(number, first_s + 10 * number));
        node.fake.with(|node| node.forwards.clear());
        assert_eq!(node.net_msat().unsigned_abs(), numbers.end() * 1_000);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn own_payments_deplete_a_channel_and_a_wrapped_invoice_is_no_rebalance() {
    for lists_moves in [true, false] {
        let node = Node::start(lists_moves);
        for number in (0..240).rev() {
            let at_s = now_s() - number * DAY_S / 4;
            let htlc = json!({ "payment_id": number.to_string(), "fees_msat": 70 });
            node.record(&account(0), "invoice", at_s, -50_000_070, htlc.clone());
            node.record(&account(2), "invoice", at_s, 50_001_000, htlc);
        }
        assert_eq!(node.net_msat(), 0);
        let agent = node.start_agent("[default]\nstrategy = ignore\n");
        agent.until("status", |status| status["channels"][0]["depletion_ms"].is_u64());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_of_equal_forwards_whose_balances_change_later_counts_once() {
    let node = Node::start(true);
    let first_s = now_s() - DAY_S;
    for number in 1..=2_500 {
        node.forward(number, first_s + number);
        node.fake.with(|node| node.settle(number, first_s + number - 1, 1_000, 1_000));
    }
    assert_eq!(node.net_msat(), 2_500_000);
}
