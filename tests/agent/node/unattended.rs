//! An unattended agent: edited files, outages, changing channel ids, a second agent.

use super::{ScriptedLnd, cln_table, start, start_with_rules, wait_for_polls};
use crate::common::{Agent, now_s};
use debal::daemon::ChannelId;
use debal_test_support::wait_for;
use debal_tests::lnd_fake::{Fault, Wallet, chan_id};
use serde_json::{Value, json};

/// The texts of the events of one kind, once there are `count` or more.
fn events(agent: &Agent, kind: &str, count: usize) -> Vec<String> {
    let listed = agent.until(&["events", "--kind", kind], |rows| !rows[count - 1].is_null());
    listed.as_array().unwrap().iter().map(|row| row["what"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saved_mode_applies_at_once_and_a_key_that_needs_a_restart_is_named() {
    let lnd = ScriptedLnd::start().await;
    let agent = start(&lnd.table, "mode = \"act\"\nbudget_day_sat = 0");
    agent.until("why alias-peer2", |why| why["reason"] == "budget_total");
    agent.edit_config("\"act\"\nbudget_day_sat = 0", "\"observe\"\n[group]\ngnn = false");
    agent.until("why alias-peer2", |why| why["reason"] == "observe");
    let status = agent.json("status");
    let warning = "Not in force until the agent is restarted: group.gnn";
    assert_eq!((&status["mode"], &status["warnings"]), (&json!("observe"), &json!([warning])));
    assert_eq!(lnd.payments(), 0);

    agent.edit_config("fee_max_ppm = 5000", "fee_max_ppm = 5000\nfees_day_sat = 7");
    agent.until("status", |status| status["budget_day_msat"] == 7_000);
    agent.edit_config("fees_day_sat = 7", "");
    agent.edit_config("\"observe\"\n[group]\ngnn = false", "\"act\"");
    events(&agent, "refill", 1);
    assert_eq!(agent.json("permissions"), agent.json("permissions rebalance"));
    assert_eq!(agent.json("status")["warnings"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_of_two_agents_pays() {
    let lnd = ScriptedLnd::start().await;
    let mut first = start(&lnd.table, "mode = \"act\"\nbudget_day_sat = 0");
    first.until("why alias-peer2", |why| why["reason"] == "budget_total");
    let mut second = start(&lnd.table, "mode = \"act\"");
    let warning = &events(&second, "other_agent", 1)[0];
    assert!(warning.contains(first.directory().to_str().unwrap()), "{warning}");
    wait_for_polls(&second, 2);
    assert_eq!(lnd.payments(), 0);
    let before = lnd.local_sat(2);
    second.text("rebalance --from alias-peer1 --to alias-peer2 --amount 60000");
    assert_eq!(lnd.local_sat(2), before + 60_000);

    first.stop();
    second.stop();
    second.start();
    let page = second.request(json!({ "op": "events", "after": 0 }));
    assert_eq!(page["earlier"][0]["kind"], "other_agent", "{page}");
    events(&second, "refill", 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_waits_without_an_outage_while_a_command_holds_the_journal() {
    let lnd = ScriptedLnd::start().await;
    let agent = start(&lnd.table, "mode = \"observe\"");
    agent.until("why alias-peer2", |why| why["reason"] == "observe");
    let lock = agent.lock_payment_journal();

    agent.text("set mode act");
    wait_for_polls(&agent, 3);
    assert_eq!(agent.json("status")["trouble"], Value::Null);
    assert_eq!(lnd.payments(), 0);

    drop(lock);
    events(&agent, "refill", 1);
    assert_eq!(agent.json("events --kind node_away"), json!([]));
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn each_cause_of_an_outage_is_reported_once_and_an_all_clear_follows() {
    let lnd = ScriptedLnd::start().await;
    let macaroon = lnd.path("debal.macaroon");
    let aside = lnd.path("aside");
    std::fs::rename(&macaroon, &aside).unwrap();
    let agent = start(&lnd.table, "");
    assert!(events(&agent, "node_away", 1)[0].contains("no debal.macaroon"));
    std::fs::rename(&aside, &macaroon).unwrap();
    events(&agent, "node_back", 1);

    lnd.with(|node| node.wallet = Wallet::Locked);
    agent.until("status", |status| status["stale"] == true);
    lnd.expire(&std::fs::read(&macaroon).unwrap());
    lnd.with(|node| node.wallet = Wallet::Ready);
    events(&agent, "node_away", 3);
    std::fs::write(&macaroon, lnd.admin_macaroon()).unwrap();
    assert_eq!(events(&agent, "node_back", 2).len(), 2);
    let causes = events(&agent, "node_away", 3);
    assert!(causes[1].contains("locked") && causes[2].contains("macaroon"), "{causes:?}");
    assert_eq!(causes.len(), 3);
    assert_eq!(agent.json("status")["trouble"], Value::Null);
    assert!(agent.log().lines().any(|line| line.contains("WARN") && line.contains("locked")));
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn an_unsynced_node_is_one_warning() {
    let lnd = ScriptedLnd::start().await;
    lnd.with(|node| node.behind_answers = u32::MAX);
    let agent = start(&lnd.table, "mode = \"act\"");
    events(&agent, "node_away", 1);
    wait_for_polls(&agent, 2);
    assert!(agent.text("status").contains("not synced"));
    lnd.with(|node| node.behind_answers = 0);
    events(&agent, "node_back", 1);
    assert_eq!(events(&agent, "node_away", 1).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_htlc_that_an_outage_left_held_keeps_drain_waiting_until_it_is_cancelled() {
    let lnd = ScriptedLnd::start().await;
    let subscribe = "/invoicesrpc.Invoices/SubscribeSingleInvoice";
    let agent = start(&lnd.table, "mode = \"act\"\nbudget_day_sat = 0");
    wait_for("the marker", agent.limit, || lnd.count(subscribe) > 0);
    // The agent neither sees the HTLC arrive, nor can it cancel the invoice at first. A lost
    // response would only be retried, so the node refuses.
    for nth in 1..=12 {
        lnd.fail(subscribe, nth, Fault::Refuse("waiting to start"));
        lnd.fail("/invoicesrpc.Invoices/CancelInvoice", nth, Fault::Refuse("database is busy"));
    }
    let before = lnd.local_sat(0);
    agent.edit_config("budget_day_sat = 0", "");
    wait_for("the payment", agent.limit, || lnd.payments() > 0);
    assert!(agent.text("drain").starts_with("drained"));
    let is_held = |node: &mut debal_tests::lnd_fake::Node| {
        node.channels.iter().any(|open| !open.channel.pending_htlcs.is_empty())
    };
    assert!(!lnd.with(is_held));
    assert_eq!(lnd.local_sat(0), before);
    events(&agent, "refill_ended", 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_and_forwards_follow_a_zero_conf_channel_to_its_confirmed_id() {
    let lnd = ScriptedLnd::start().await;
    let [source, target] = [0, 2].map(|index| ChannelId(chan_id(index)));
    let settings = format!("mode = \"act\"\n[channels.{source}]\nnever_source = true");
    let agent = start(&lnd.table, &settings);
    agent.until("why alias-peer2", |why| why["reason"] == "no_source");
    let earnings = |id: ChannelId| {
        let profit = agent.json("profit");
        let row = profit.as_array().unwrap().iter().find(|row| row["channel"] == id.to_string());
        row.map(|row| row["earned_msat"].clone())
    };
    let earned = earnings(target).unwrap();
    let confirmed = |id: ChannelId| ChannelId(id.0 + (100 << 40));
    for id in [source, target] {
        lnd.with(|node| {
            let channel = &mut node.channel(id.0).channel;
            channel.zero_conf = true;
            channel.zero_conf_confirmed_scid = confirmed(id).0;
        });
    }
    // The status has the new id before a pass has given that channel a reason.
    agent.until(&["why", &confirmed(target).to_string()], |why| why["reason"] == "no_source");
    wait_for_polls(&agent, 2);
    assert_eq!(lnd.payments(), 0);
    assert_eq!(agent.json("status")["warnings"], json!([]));
    assert_eq!((earnings(target), earnings(confirmed(target))), (None, Some(earned)));
    for id in [target, confirmed(target)] {
        assert!(agent.json(&["forwards", "--channel", &id.to_string()])[0].is_object());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fee_commands_use_the_agents_node_and_history_and_a_foreign_change_is_reported() {
    let lnd = ScriptedLnd::start().await;
    let before = lnd.fee_ppm(0);
    let settings = "mode = \"act\"\nbudget_day_sat = 0";
    let mut agent = start_with_rules(&lnd.table, settings, lnd.directory.path());
    events(&agent, "fee_changed", 2);
    wait_for_polls(&agent, 1);
    lnd.with(|node| node.policy(chan_id(2)).fee_rate_milli_msat = 900);
    let warning = &events(&agent, "fee_changed_elsewhere", 1)[0];
    assert!(warning.contains(&ChannelId(chan_id(2)).to_string()), "{warning}");
    agent.text("fees status");
    agent.stop();
    agent.text("fees rollback --last-run --execute");
    assert_eq!(lnd.fee_ppm(0), before);
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub(super) async fn a_failed_attempt_is_explained_by_its_cooldown() {
    let lnd = ScriptedLnd::start().await;
    lnd.fail("/routerrpc.Router/SendToRouteV2", 1, Fault::Refuse("no route"));
    let agent = start(&lnd.table, "mode = \"act\"");
    let why = agent.until("why alias-peer2", |why| why["reason"] == "cool_down");
    assert!(why["explanation"].as_str().unwrap().contains("possible in"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_that_closed_before_the_first_start_has_its_peer() {
    let lnd = ScriptedLnd::start().await;
    let closed = chan_id(7);
    lnd.with(|node| {
        let open = node.channel(chan_id(2)).channel.clone();
        node.closed.push(debal_tests::lnd_fake::proto::lnrpc::ChannelCloseSummary {
            chan_id: closed,
            channel_point: open.channel_point,
            remote_pubkey: open.remote_pubkey,
            ..Default::default()
        });
        node.forwards.last_mut().unwrap().chan_id_out = closed;
    });
    let agent = start(&lnd.table, "");
    agent.until("forwards --channel alias-peer2", |rows| {
        rows.as_array().unwrap().iter().any(|row| row["out_over"] == ChannelId(closed).to_string())
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_directory_of_another_node_is_refused_with_advice_that_works() {
    let lnd = ScriptedLnd::start().await;
    let mut agent = start(&lnd.table, "");
    agent.until("status", |status| status["alias"] == "home");
    agent.stop();
    lnd.with(|node| node.key = format!("02{}", "77".repeat(32)));
    agent.start();
    assert!(events(&agent, "node_away", 1)[0].contains("new data directory"));
    let findings = agent.refusal("doctor");
    assert!(findings.contains("another node") && findings.contains("debal.macaroon"), "{findings}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forward_that_core_lightning_fails_for_lack_of_balance_starts_a_pass() {
    let fake = debal_tests::cln_fake::Fake::start(debal_tests::cln_fake::circle());
    let agent = super::start_with(&cln_table(&fake), "", &["rebalancing.interval_s=3600"]);
    agent.until("status", |status| status["channels"][0].is_object());
    fake.with(|node| {
        let failed = json!({
            "in_channel": node.channels[0].scid, "out_channel": node.channels[1].scid,
            "in_msat": 500_000_000, "status": "local_failed", "failcode": 0x1007,
            "received_time": now_s() + 1,
        });
        node.forwards.insert(4, failed);
    });
    wait_for("a pass", agent.limit, || agent.log().contains("FailedForward"));
}

#[test]
fn no_debug_form_of_a_configuration_shows_a_macaroon() {
    let macaroon = "0201036c6e64feedface";
    let uri = format!("lndconnect://127.0.0.1:1?macaroon={macaroon}");
    let sources = debal::config::Sources {
        file: None,
        environment: vec![("DEBAL_LIGHTNING_GRPC".to_owned(), uri.clone())],
        flags: vec![format!("lightning.macaroon_path={macaroon}")],
    };
    let config = debal::config::AgentConfig::load(sources.clone()).unwrap();
    let flags = debal_fees::Flags {
        grpc: Some(uri),
        macaroon: Some(macaroon.to_owned()),
        ..Default::default()
    };
    let shown = format!("{sources:?} {config:?} {flags:?}");
    assert!(shown.contains("127.0.0.1:1") && !shown.contains("feedface"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tilde_that_no_shell_has_expanded_is_the_home_directory() {
    let lnd = ScriptedLnd::start().await;
    let agent = start(&lnd.table, "");
    for command in
        ["status --data-dir=~", "profit --config=~/debal.toml", "permissions --config=~/debal.toml"]
    {
        agent.text(command);
    }
    let output = agent.command().env("DEBAL_DATA_DIR", "~").arg("status").output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_secret_in_the_wrong_place_is_not_quoted() {
    let agent = Agent::new();
    let node = "[lightning]\ngrpc = \"127.0.0.1:1\"\n";
    for text in [
        format!("{node}[tell]\nwebhook = \"http://127.0.0.1:1/777777\""),
        format!("{node}[tell.telegram]\ntoken = 777777\nchat = 1"),
        format!("{node}public_certificate = \"0201036c6e64777777\""),
        "[lightning]\ncln_rpc = \"lndconnect://127.0.0.1:1?macaroon=777777\"".to_owned(),
    ] {
        agent.write("debal.toml", &text);
        for command in ["agent --check", "doctor"] {
            let refusal = agent.refusal(command);
            assert!(!refusal.contains("777777"), "{refusal}");
        }
    }
    let refusal = agent.refusal("init --lnddir lndconnect://127.0.0.1:1?macaroon=777777");
    assert!(!refusal.contains("777777"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusion_follows_a_splice_that_confirmed_while_the_agent_was_stopped() {
    let fake = debal_tests::cln_fake::Fake::start(debal_tests::cln_fake::circle());
    let mut agent = start(&cln_table(&fake), "[channels.800000x102x1]\nmanaged = false");
    let excluded =
        agent.until("why 800000x102x1", |why| why["reason"].is_string())["reason"].clone();
    assert_ne!(agent.json("why 800000x101x1")["reason"], excluded);
    agent.stop();
    fake.with(|node| node.splice(1, "849990x7x0"));
    agent.start();
    let why = agent.until("why 849990x7x0", |why| why["reason"].is_string());
    wait_for_polls(&agent, 1);
    assert_eq!((&why["reason"], &agent.json("status")["warnings"]), (&excluded, &json!([])));
}
