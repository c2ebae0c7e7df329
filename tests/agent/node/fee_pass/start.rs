//! The start of learned fees on a node whose rate has risen since its sales.

use crate::common::{Agent, now_s};
use crate::node::{ScriptedLnd, start_with, wait_for_polls};
use debal_fees::learned::RULE_FILE;
use debal_tests::lnd_fake::proto::lnrpc::{Hop, Route};
use debal_tests::lnd_fake::{OWN_KEY, PEERS, chan_id};
use serde_json::Value;
use std::path::PathBuf;

const RAISED_PPM: i64 = 2_600;

/// Starts a node whose drained channel has sold at 2,000 ppm.
async fn start_node() -> ScriptedLnd {
    let lnd = ScriptedLnd::start().await;
    lnd.with(|node| node.policy(chan_id(2)).fee_rate_milli_msat = RAISED_PPM);
    lnd
}

/// Adds the records that an automatic rebalance into the drained channel leaves.
fn add_marked_rebalance(lnd: &ScriptedLnd, at_s: u64) {
    let hop = |chan_id, key: &str| Hop { chan_id, pub_key: key.into(), ..Hop::default() };
    let hops = vec![hop(chan_id(0), PEERS[0]), hop(1, PEERS[1]), hop(chan_id(2), OWN_KEY)];
    let route =
        Route { total_amt_msat: 50_001_000, total_fees_msat: 1_000, hops, ..Route::default() };
    let memo = format!("debal rebalance, automatic: for=demand at={at_s} id=r1 peer={}", PEERS[1]);
    lnd.lists(|lists| {
        lists.add_payment([1; 32], at_s.cast_signed(), route);
        lists.add_invoice([1; 32], at_s.cast_signed(), &memo, chan_id(2), 50_000_000);
    });
}

fn choose(lnd: &ScriptedLnd, start: &str) -> PathBuf {
    let path = lnd.path("rules.conf");
    debal_text::replace(&path, RULE_FILE.replace("my_rates", start).as_bytes()).unwrap();
    path
}

fn start_learning(lnd: &ScriptedLnd, mode: &str) -> Agent {
    let rules = format!("fees.rules={}", choose(lnd, "my_rates").display());
    start_with(&lnd.table, &format!("mode = \"{mode}\"\nbudget_day_sat = 0"), &[&rules])
}

fn has_question(status: &Value) -> bool {
    status["todo"].as_array().into_iter().flatten().any(|item| item["kind"] == "learning_start")
}

fn wait_for_reasoning(agent: &Agent, is_expected: impl Fn(&str) -> bool) {
    agent.until(&["why", &chan_id(2).to_string()], |why| {
        why["learned_fee"].as_str().is_some_and(&is_expected)
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_raised_rate_is_the_start_until_the_operator_says_that_it_was_learned() {
    let lnd = start_node().await;
    let agent = start_learning(&lnd, "suggest");
    agent.until("status", has_question);
    let own_start = format!("from your {RAISED_PPM} ppm");
    wait_for_reasoning(&agent, |reasoning| reasoning.contains(&own_start));

    choose(&lnd, "learned_rates");
    agent.until("status", |status| !has_question(status));
    wait_for_reasoning(&agent, |reasoning| reasoning.ends_with("it stays for a day"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rebalances_of_an_earlier_agent_make_learned_rates_wait() {
    let lnd = start_node().await;
    add_marked_rebalance(&lnd, now_s() - 86_400);

    let agent = start_learning(&lnd, "act");
    wait_for_polls(&agent, 2);
    wait_for_reasoning(&agent, |reasoning| reasoning.ends_with("it stays for a day"));
    assert_eq!(lnd.count("/lnrpc.Lightning/UpdateChannelPolicy"), 0);
}
