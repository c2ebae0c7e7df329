//! A customer's payment takes a channel below theta, on real lnd nodes.
//!
//! The ring is customer > router > shop > customer. The router's next poll is a day away.

use crate::cycles::total;
use crate::harness::{CAPACITY_SAT, Harness, channel};
use debal_test_support::needs;
use serde_json::{Value, json};

const CUSTOMER: usize = 0;
const ROUTER: usize = 1;
const SHOP: usize = 2;

/// The customer owns `customer_sat` of its channel to the router, and the router the rest of a
/// million of its channel to the shop. The shop has room to receive from the customer.
fn ring(customer_sat: u64) -> Harness {
    let channels = [
        channel(CUSTOMER, ROUTER, customer_sat, 100),
        channel(ROUTER, SHOP, CAPACITY_SAT - customer_sat, 100),
        channel(SHOP, CUSTOMER, 300_000, 100),
    ];
    Harness::new(3, &channels)
}

fn start_router(harness: &mut Harness, more: &str) {
    let settings = format!(
        "[policy]\ntau_s = 0\n[rebalancing]\npolicy = \"thresholds\"\ninterval_s = 86400\n{more}"
    );
    harness.start_member(ROUTER, &settings);
    harness.until("the first pass", || !shop_channel(harness).is_null());
    assert_eq!(harness.json(ROUTER, "status -v")["requests"], json!([]));
}

fn shop_channel(harness: &Harness) -> Value {
    let status = harness.status(ROUTER);
    let mut channels = status["channels"].as_array().unwrap().iter();
    channels.find(|channel| channel["peer"] == harness.key(SHOP)).cloned().unwrap_or_default()
}

/// Pays the shop through the router, and returns whether the payment succeeded.
fn pay(harness: &Harness, amount_sat: u64) -> bool {
    let via = harness.via(CUSTOMER, ROUTER);
    let shop = format!("--dest={}", harness.key(SHOP));
    let amount = format!("--amt={amount_sat}");
    let pay = ["sendpayment", "--keysend", "--force", "--json", "--fee_limit=1000"];
    let words = [&pay[..], &[&amount, &shop, &via]].concat();
    let paid = harness.network.ground(|ground| ground.cli(CUSTOMER, &words));
    paid.is_ok_and(|payment| payment["status"] == "SUCCEEDED")
}

fn rebalances(harness: &Harness) -> Value {
    harness.json(ROUTER, "cycles --kind rebalance")
}

fn until_restored(harness: &Harness) {
    harness.until("the requests to end", || {
        let status = harness.status(ROUTER);
        let is_restored = shop_channel(harness)["outbound_percent"].as_u64() >= Some(20);
        is_restored && status["requests"] == json!([]) && !harness.has_htlcs(ROUTER)
    });
}

#[needs(lnd)]
#[test]
fn a_request_is_served_alone_before_the_next_poll() {
    let mut harness = ring(500_000);
    start_router(&mut harness, "mode = \"act\"\n");
    assert!(pay(&harness, 350_000));
    harness.until("a rebalance", || rebalances(&harness) != json!([]));
    until_restored(&harness);
}

#[needs(lnd)]
#[test]
fn a_failed_forward_starts_a_pass_and_a_request_is_answered() {
    let mut harness = ring(700_000);
    start_router(&mut harness, "mode = \"act\"\n");
    assert!(!pay(&harness, 600_000));
    harness.until("a pass", || harness.log(ROUTER).contains("FailedForward"));
    assert_eq!(harness.status(ROUTER)["fees_day_msat"], 0);
    let failed = json!({ "op": "activity", "kind": "failed_forwards", "limit": 1 });
    harness.until("the failure on the dashboard", || {
        harness.agents[ROUTER].request(failed.clone())["rows"][0]["reason"]
            == "INSUFFICIENT_BALANCE"
    });
    assert_eq!(shop_channel(&harness)["target_msat"], 500_000_000);

    // No channel is above its floor afterwards, so there is no source.
    assert!(pay(&harness, 150_000));
    harness.until("the request", || harness.status(ROUTER)["requests"] != json!([]));
    let id = shop_channel(&harness)["channel"].as_str().unwrap().to_owned();
    let request = harness.json(ROUTER, &["why", &id])["request"].clone();
    assert_eq!(request["cause"], "outbound");
    assert_eq!(harness.status(ROUTER)["requests"][0], request);
    for shown in [harness.text(ROUTER, "status"), harness.text(ROUTER, &["why", &id])] {
        assert!(shown.contains("is nearly empty"), "{shown}");
    }
}

#[needs(lnd)]
#[test]
fn a_request_is_served_by_the_group() {
    let mut harness = ring(500_000);
    // Without a mode the router sends no payments of its own.
    start_router(&mut harness, "");
    harness.start_member(SHOP, "");
    harness.form_group(&[ROUTER, SHOP], 4_000);
    assert!(pay(&harness, 350_000));
    harness.until("a cycle", || total(&harness, ROUTER, "committed") > 0);
    until_restored(&harness);
    assert_eq!(rebalances(&harness), json!([]));

    // The dashboard's own requests.
    let request =
        |request: debal_web::ControlRequest| harness.agents[ROUTER].request(json!(request));
    let invite = debal_web::ControlRequest::GroupInvite {
        group: None,
        expires_in_s: None,
        addresses: Vec::new(),
    };
    assert!(request(invite)["invitation"].is_string());
    assert!(request(debal_web::ControlRequest::SettleRebates {})["accounts"].is_array());
}

#[needs(lnd)]
#[test]
fn an_unserved_bid_is_urgent_and_names_the_price_that_it_lacked() {
    let mut harness = ring(500_000);
    start_router(&mut harness, "[caps]\nfee_max_ppm = 40\n");
    harness.start_member(SHOP, "");
    harness.form_group(&[ROUTER, SHOP], 4_000);
    assert!(pay(&harness, 350_000));
    let id = shop_channel(&harness)["channel"].as_str().unwrap().to_owned();
    // The customer charges 100 ppm, and the shop asks 15.
    harness.until("the needed price", || {
        harness.json(ROUTER, &["why", &id])["bid"]["needed_ppm"] == 115
    });
    let shown = harness.text(ROUTER, &["why", &id]);
    println!("{shown}{}", harness.text(ROUTER, "group plan"));
    assert!(shown.contains("you bid 40 ppm"), "{shown}");
    assert_eq!(harness.json(ROUTER, "privacy")["urgent"], json!([id]));
    assert_eq!(total(&harness, ROUTER, "committed"), 0);
}
