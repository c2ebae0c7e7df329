//! The current program takes over a data directory of the last release, beside a real lnd.

use crate::common::{Agent, CURRENT_PROGRAM, free_address, log_in, old_program, post};
use crate::harness::Harness;
use crate::tutorial::{pay_through_node_0_within, used_ring};
use debal_fees_manager::history::FeeHistory;
use debal_test_support::needs;
use serde_json::{Value, json};
use std::net::SocketAddr;

const PASSWORD: &str = "the operator's password";
const HELD_PPM: u64 = 777;

struct Dashboard {
    address: SocketAddr,
    cookie: String,
}

impl Dashboard {
    fn log_in(address: SocketAddr) -> Self {
        Self { address, cookie: log_in(address, PASSWORD) }
    }

    #[track_caller]
    fn request(&self, route: &str, body: &Value) -> Value {
        let response = post(self.address, route, &self.cookie, &body.to_string());
        let (_, body) = response.split_once("\r\n\r\n").unwrap();
        let mut result: Value = serde_json::from_str(body).expect(&response);
        assert!(result.get("ok").is_some(), "{response}");
        result["ok"].take()
    }
}

/// Sets node 0 up as the tutorial does, with learned fees in `act` mode.
fn set_up(harness: &Harness, dashboard_address: SocketAddr) {
    let agent = &harness.agents[0];
    let lnd_directory = harness.lnd_dir(0);
    let grpc_port = harness.grpc_port(0);
    agent.text(&["init", "--lnddir", lnd_directory.to_str().unwrap()]);
    agent.text(&["set", "web.password", PASSWORD]);
    agent.text(&format!(
        "set lightning.grpc 127.0.0.1:{grpc_port} web.listen {dashboard_address} web.admin true \
         rebalancing.mode act rebalancing.budget_day_sat 1000 rebalancing.interval_s 1 \
         fees.rules learned-fees.conf"
    ));
    agent.text("permissions --bake");
}

fn channel_with(harness: &Harness, peer: usize) -> Value {
    let status = harness.agents[0].json("status");
    let mut channels = status["channels"].as_array().unwrap().iter();
    channels.find(|channel| channel["peer"] == harness.key(peer)).unwrap().clone()
}

fn channel_id(harness: &Harness, peer: usize) -> String {
    channel_with(harness, peer)["channel"].as_str().unwrap().to_owned()
}

/// Leaves a rebalance of each kind, a learned and a held fee, and a pause.
fn operate(harness: &Harness, dashboard: &Dashboard) {
    let agent = &harness.agents[0];
    agent.until("status", |status| status["payback"]["unrecovered_msat"].as_u64() > Some(0));
    agent.wait_for_rows("events --kind fee_changed");
    agent.text("pause");
    agent.until("status", |status| status["payback"]["reserved_msat"] == 0);

    let source = channel_id(harness, 2);
    let target = channel_id(harness, 1);
    let action =
        json!({ "op": "set_fee", "channel": source, "fee_ppm": HELD_PPM, "base_fee_msat": 0 });
    dashboard.request("admin", &json!({ "action": action, "password": PASSWORD }));
    let rebalance = format!("rebalance --from {source} --to {target} --amount 60k --max-ppm 100");
    harness.until("the manual rebalance", || agent.run(&rebalance).status.success());
    harness.next_pass(0);
    harness.next_pass(0);
}

/// Everything that the operator can see of the data directory.
fn stored_state(harness: &Harness, dashboard: &Dashboard) -> Value {
    let agent = &harness.agents[0];
    let status = harness.next_pass(0);
    let account = |account: &Value| {
        json!([account["limit_msat"], account["unrecovered_msat"], account["unsold_msat"]])
    };
    let mut books = agent.json("profit --by node")[0].take();
    books.as_object_mut().unwrap().retain(|field, _| field.ends_with("_msat"));
    // This figure is a mean over the time so far, so it changes between readings.
    books["capital_msat"].take();
    json!({
        "mode": [status["mode"], status["rebalancing"]],
        "warnings": status["warnings"],
        "spent_msat": status["fees_day_msat"],
        "node_payback": account(&status["payback"]),
        "peer_payback": account(&agent.json(&["why", &channel_id(harness, 1)])["payback"]),
        "held_fees": dashboard.request("ask", &json!({ "op": "settings" }))["held_fees"],
        "books": books,
        "forwards": agent.json("forwards"),
        "cycles": agent.json("cycles"),
        "payments": agent.json("payments"),
        "fee_changes": agent.json("events --kind fee_changed"),
    })
}

/// Asserts that `current` has every value of `released`. A later release may add fields.
#[track_caller]
fn assert_contains(current: &Value, released: &Value, path: &str) {
    match released {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_contains(&current[name], value, &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            assert_eq!(current.as_array().map(Vec::len), Some(items.len()), "{path}: {current}");
            for (index, item) in items.iter().enumerate() {
                assert_contains(&current[index], item, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(current, released, "{path}"),
    }
}

fn fee_history(agent: &Agent) -> FeeHistory {
    FeeHistory::open(&agent.path("fees.sqlite")).unwrap()
}

/// With `deletes_payments`, only the data directory knows the rebalances. Without, the node lists
/// them too, and they must not count twice.
fn upgrade(deletes_payments: bool) {
    let mut harness = used_ring();
    let dashboard_address = free_address();
    harness.agents[0].program = old_program();
    set_up(&harness, dashboard_address);
    harness.start(0);
    let dashboard = Dashboard::log_in(dashboard_address);
    operate(&harness, &dashboard);
    let released = stored_state(&harness, &dashboard);
    assert_eq!(released["forwards"].as_array().unwrap().len(), 10);
    assert_eq!(released["held_fees"].as_array().unwrap().len(), 1);
    assert!(released["books"]["spent_msat"].as_u64() > released["node_payback"][1].as_u64());
    harness.agents[0].stop();
    let starts = fee_history(&harness.agents[0]).learning_starts().unwrap();
    assert_eq!(starts.len(), 2);
    if deletes_payments {
        harness.lncli(0, &["deletepayments", "--all", "--include_non_failed"]);
    }

    harness.agents[0].program = CURRENT_PROGRAM.into();
    harness.start(0);
    harness.next_pass(0);
    assert_contains(&stored_state(&harness, &dashboard), &released, "");
    assert_eq!(channel_with(&harness, 2)["fee_ppm"], HELD_PPM);

    // Sales recover the old purchase, and the old macaroon still pays for the next one.
    let spent_msat = released["spent_msat"].as_u64();
    // The learned rate is near 2,000 ppm.
    pay_through_node_0_within(&harness, 3, 400);
    let agent = &mut harness.agents[0];
    agent.until("status", |status| status["payback"]["unrecovered_msat"] == 0);
    let history = FeeHistory::open_read_only(&agent.path("fees.sqlite")).unwrap();
    assert_eq!(history.learning_starts().unwrap(), starts);
    drop(history);

    agent.text("resume");
    agent.until("status", |status| status["fees_day_msat"].as_u64() > spent_msat);
    agent.stop();

    // A fee pass after the pause makes the rate that was set by hand its channel's start.
    let kept = fee_history(agent).learning_starts().unwrap();
    for (id, start) in &starts {
        let is_by_hand = u64::from(kept[id].anchor.fee_ppm) == HELD_PPM;
        assert!(kept[id] == *start || is_by_hand, "{start:?}: {kept:?}");
    }
}

#[needs(lnd, DEBAL_OLD_BIN)]
#[test]
fn an_upgrade_counts_no_record_twice() {
    upgrade(false);
}

#[needs(lnd, DEBAL_OLD_BIN)]
#[test]
fn an_upgrade_keeps_the_records_that_the_node_has_deleted() {
    upgrade(true);
}
