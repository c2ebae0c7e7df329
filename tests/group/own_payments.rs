//! The agent beside a real node that also pays, receives and holds invoices.

use crate::common::Agent;
use crate::harness::{Harness, channel, ring};
use debal_fees_manager::history::FeeHistory;
use debal_fees_manager::history::books::{EntryKind, Tables};
use debal_test_support::needs;
use serde_json::{Value, json};
use std::time::{Duration, UNIX_EPOCH};

const ACT: &str = "[rebalancing]\nmode = \"act\"\ninterval_s = 1\n";

fn unsigned(value: &Value) -> u64 {
    value.as_str().unwrap().parse().unwrap()
}

fn routing_fees_msat(harness: &Harness) -> u64 {
    let listed = harness.lncli(0, &["listpayments"]);
    listed["payments"].as_array().unwrap().iter().map(|paid| unsigned(&paid["fee_msat"])).sum()
}

#[needs(lnd)]
#[test]
fn neither_an_own_payment_nor_a_new_data_directory_renews_the_payback_limit() {
    let mut harness = Harness::new(3, &ring(3, 400));
    let settings =
        format!("{ACT}payback = \"all\"\npayback_peer_sat = 100\n{}", harness.targets(1, 2));
    harness.start_member(0, &settings);
    let unsold_msat = |status: &Value| status["payback"]["unsold_msat"].as_u64().unwrap_or(0);
    harness.agents[0].until("status", |status| unsold_msat(status) > 100_000_000);
    let bought = harness.next_pass(0);
    let spent_msat = routing_fees_msat(&harness);
    assert_eq!(bought["payback"]["unrecovered_msat"], spent_msat);

    harness.pay(0, 2, 60_000);
    for is_new_directory in [false, true] {
        if is_new_directory {
            harness.agents[0].stop();
            harness.agents[0] = Agent::new();
            harness.start_member(0, &settings);
        }
        harness.next_pass(0);
        let status = harness.next_pass(0);
        assert_eq!(status["payback"]["unrecovered_msat"], spent_msat);
        assert_eq!(unsold_msat(&status), unsold_msat(&bought) - 60_000_000);
        assert_eq!(status["warnings"], json!([]));
    }
    assert_eq!(routing_fees_msat(&harness), spent_msat);

    // An own payment that is routed, because the direct channel is too small for it.
    harness.pay(0, 2, 400_000);
    let fee_msat = routing_fees_msat(&harness) - spent_msat;
    assert!(fee_msat > 0);
    assert_eq!(harness.json(0, "profit --by node")[0]["payment_fees_msat"], fee_msat);
}

/// Only payments from before the agent's first second of paying can be an earlier agent's.
fn wait_for_next_second(harness: &Harness) {
    let now_s = || UNIX_EPOCH.elapsed().unwrap().as_secs();
    let paid_s = now_s();
    harness.until("the next second", || now_s() > paid_s);
}

#[needs(lnd)]
#[test]
fn a_manual_rebalance_is_not_taken_for_another_tools() {
    let mut harness = Harness::new(3, &ring(3, 400));
    harness.start_member(0, "");
    let route = format!("--from {} --to {}", harness.key(1), harness.key(2));
    harness.agents[0].text(&format!("rebalance {route} --amount 50k"));
    assert!(routing_fees_msat(&harness) >= 1_000);
    wait_for_next_second(&harness);
    harness.agents[0].stop();

    harness.start_member(0, ACT);
    assert_eq!(harness.next_pass(0)["warnings"], json!([]));
}

#[needs(lnd)]
#[test]
fn an_unmarked_circular_payment_causes_only_a_warning() {
    let mut harness = Harness::new(3, &ring(3, 400));
    let invoice = harness.lncli(0, &["addinvoice", "--amt=50000"]);
    let request = invoice["payment_request"].as_str().unwrap();
    let source = harness.via(0, 1);
    let last_hop = format!("--last_hop={}", harness.key(2));
    let pay = ["payinvoice", "--allow_self_payment", "--force", "--json"];
    harness.lncli(0, &[&pay[..], &[&source, &last_hop, request]].concat());
    assert!(routing_fees_msat(&harness) >= 1_000);
    wait_for_next_second(&harness);

    harness.start_member(0, ACT);
    let is_told = |status: &Value| status["todo"].to_string().contains("does not count");
    let status = harness.agents[0].until("status", is_told);
    assert_eq!(status["payback"]["unrecovered_msat"], 0);
}

fn receipts(agent: &Agent) -> usize {
    let history = FeeHistory::open_read_only(&agent.path("fees.sqlite")).unwrap();
    let entries = Tables::of(&history).entries(0..u64::MAX).unwrap();
    entries.iter().filter(|entry| entry.kind == EntryKind::Received).count()
}

#[needs(lnd)]
#[test]
fn reusable_and_hold_invoices_are_followed_and_no_marker_stays() {
    let mut harness = Harness::new(2, &[channel(1, 0, 500_000, 100)]);
    harness.configure(0, "group", ACT);
    // Only a macaroon that may delete invoices removes the marker.
    let lnd = harness.lnd_dir(0);
    let admin = lnd.join("data/chain/bitcoin/regtest/admin.macaroon");
    std::fs::copy(admin, harness.agents[0].path("debal.macaroon")).unwrap();
    harness.start(0);

    let invoice = harness.lncli(0, &["addinvoice", "--amp", "--amt=20000"]);
    let request = invoice["payment_request"].as_str().unwrap();
    for count in 1..=3 {
        harness.lncli(1, &["payinvoice", "--amp", "--force", "--json", request]);
        harness.next_pass(0);
        assert_eq!(receipts(&harness.agents[0]), count);
    }

    let hash = "11".repeat(32);
    let invoice = harness.lncli(0, &["addholdinvoice", &hash, "20000"]);
    let payer = harness.network.members[1].rest.clone();
    harness.runtime.spawn(async move {
        payer.pay(invoice["payment_request"].as_str().unwrap(), Duration::from_secs(60), 0).await
    });
    harness
        .until("the HTLC", || harness.lncli(0, &["lookupinvoice", &hash])["state"] == "ACCEPTED");
    assert_eq!(harness.next_pass(0)["pending_htlcs"][0]["amount_msat"], 20_000_000);
    // An HTLC is reported as stuck once it has been on this list for ten minutes.
    let stored = std::fs::read(harness.agents[0].path("keeper.json")).unwrap_or_default();
    let book: Value = serde_json::from_slice(&stored).unwrap_or_default();
    assert_eq!(book["pending"][0], Value::Null);

    let invoices = |harness: &Harness| {
        harness.lncli(0, &["listinvoices"])["invoices"].as_array().unwrap().len()
    };
    assert_eq!(invoices(&harness), 3);
    harness.agents[0].stop();
    assert_eq!(invoices(&harness), 2);
}

#[needs(lnd)]
#[test]
fn a_member_that_rejects_forwards_offers_nothing_and_is_told_why() {
    let channels = [channel(1, 0, 500_000, 100), channel(0, 2, 900_000, 100)];
    let mut harness = Harness::new(3, &channels);
    let conf = harness.lnd_dir(0).join("lnd.conf");
    harness.stop_node(0);
    std::fs::write(&conf, "[Application Options]\nrejecthtlc=true\n").unwrap();
    harness.start_node(0);
    harness.start_member(0, ACT);
    harness.form_group(&[0], 2_000);
    let is_told = |status: &Value| status["warnings"].to_string().contains("rejecthtlc");
    harness.agents[0].until("status", is_told);
    harness.agents[0].until("privacy", |privacy| privacy["shared"] == json!([]));

    // Without the file, as beside a remote node, one refused forward shows it.
    std::fs::remove_file(conf).unwrap();
    harness.agents[0].until("privacy", |privacy| !privacy["shared"][0].is_null());
    let payee = format!("--dest={}", harness.key(2));
    let pay = ["sendpayment", "--keysend", "--force", "--json", "--amt=1000", &payee];
    harness.until("a refused forward", || {
        assert!(harness.network.ground(|ground| ground.cli(1, &pay)).is_err());
        is_told(&harness.next_pass(0))
    });
}
