//! The dashboard's requests: the server parses each, and the agent's response keeps its fields.

use super::lnd::{beside_lnd, lightning_table};
use super::snapshot::{Facts, Snapshot, add_fields};
use debal_tests::lnd_fake::{PEERS, chan_id};
use debal_web::{AdminAction, ControlRequest};
use serde::Deserialize;
use serde_json::{Value, json};

fn facts(response: &Value) -> Facts {
    let mut facts = Facts::new();
    add_fields("", response, &mut facts);
    facts
}

fn subject(route: &str, request: &Value) -> String {
    format!("{route} {}", request["op"].as_str().unwrap())
}

fn reads(channel: &str) -> Vec<Value> {
    vec![
        json!({ "op": "status" }),
        json!({ "op": "why", "channel": channel }),
        json!({ "op": "approvals" }),
        json!({ "op": "money", "days": 30 }),
        json!({ "op": "returns", "days": 30 }),
        json!({ "op": "channel_timeline", "channel": channel, "days": 30 }),
        json!({ "op": "held_back" }),
        json!({ "op": "settings" }),
        json!({ "op": "group_cycles", "last": 5 }),
        json!({ "op": "group_plan" }),
        json!({ "op": "rebates" }),
    ]
}

fn orders(channel: &str) -> Vec<Value> {
    vec![
        json!({ "op": "run_rebalance", "to": channel, "amount_sat": 100_000, "max_ppm": 5_000,
                "dry_run": true }),
        json!({ "op": "set_channel_settings", "channel": channel, "changes": { "target": "0.4" } }),
        json!({ "op": "group_invite" }),
        json!({ "op": "group_promote", "member": PEERS[0] }),
        json!({ "op": "settle_rebates" }),
    ]
}

fn admin_actions(channel: &str) -> Vec<Value> {
    vec![
        json!({ "op": "fee_sources" }),
        json!({ "op": "preview_fees", "source": "rules.conf" }),
        json!({ "op": "save_settings", "changes": { "rebalancing.mode": "suggest" } }),
        json!({ "op": "save_notifications", "service": "webhook", "fields": {} }),
        json!({ "op": "set_fee", "channel": channel, "fee_ppm": 2_000, "base_fee_msat": 0 }),
        json!({ "op": "release_fee", "channel": channel }),
        json!({ "op": "check_group", "invitation": "debal1invalid" }),
        json!({ "op": "join_group", "invitation": "debal1invalid" }),
        json!({ "op": "create_group", "name": "" }),
        json!({ "op": "leave_group" }),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboards_requests_keep_their_responses() {
    let mut snapshot = Snapshot::open("output-dashboard");
    let (lnd, mut agent) = beside_lnd().await;
    let settings = "[fees]\nmargin = 0.1\nrules = \"rules.conf\"\n[caps]\nfee_max_ppm = 5000\n\
                    [rebalancing]\ninterval_s = 1\nmode = \"suggest\"\n";
    agent.write("debal.toml", &(lightning_table(&lnd) + settings));
    agent.start();
    agent.until("approvals", |list| !list["approvals"][1].is_null());
    agent.text("profit");
    let channel = chan_id(2).to_string();

    for request in reads(&channel) {
        let is_known = ControlRequest::deserialize(&request).is_ok();
        assert!(is_known, "{request}");
        snapshot.poll(&subject("ask", &request), || facts(&agent.exchange(request.clone())));
    }
    for request in orders(&channel) {
        assert!(ControlRequest::deserialize(&request).is_ok(), "{request}");
        snapshot.check(&subject("ask", &request), facts(&agent.exchange(request)));
    }
    for action in admin_actions(&channel) {
        assert!(AdminAction::deserialize(&action).is_ok(), "{action}");
        let request = json!({ "op": "administer", "action": action, "has_password": true });
        snapshot.check(&subject("admin", &action), facts(&agent.exchange(request)));
    }
    snapshot.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fee_that_is_set_by_hand_is_reverted_only_with_the_password_and_stays_held() {
    let (lnd, mut agent) = beside_lnd().await;
    agent.write("debal.toml", &lightning_table(&lnd));
    agent.start();
    agent.until("status", |status| !status["channels"][0].is_null());
    let administer = |action: Value, has_password: bool| {
        let request = json!({ "op": "administer", "action": action, "has_password": has_password });
        agent.exchange(request)
    };
    let newest_change = || agent.request(json!({ "op": "fee_changes" }))["changes"][0].take();

    let channel = chan_id(2).to_string();
    let set = json!({ "op": "set_fee", "channel": channel, "fee_ppm": 2_345, "base_fee_msat": 0 });
    assert_eq!(administer(set, true)["ok"], json!({}));
    let change = newest_change();

    let by_session = agent.exchange(json!({ "op": "roll_back_fee", "which": change["id"] }));
    assert_eq!(by_session["error"]["kind"], "refused");
    let revert = json!({ "op": "revert_held_fee", "id": change["id"] });
    assert_eq!(administer(revert.clone(), false)["error"]["kind"], "needs_password");
    assert_eq!(administer(revert, true)["ok"]["fee_ppm"], change["old"]["fee_ppm"]);

    assert_eq!(agent.request(json!({ "op": "settings" }))["held_fees"], json!([change["channel"]]));
}
