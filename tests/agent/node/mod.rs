//! Runs `debal agent` beside one node, outside any group, and checks its reports, approvals and
//! payments.
//!
//! Most tests use a scripted node. The others need the real lnd that `tests/lnd/build.sh` builds.

mod accidents;
mod announced_limits;
mod books;
mod changes;
mod connection;
mod dashboard;
mod defaults;
mod fee_pass;
mod funds;
mod health;
mod life;
mod master;
mod moves;
mod node_matrix;
mod precedence;
pub mod real;
mod rings;
mod scripted;
mod soak;
mod todo;
mod unattended;

use crate::common::{Agent, assert_fits_80_columns, now_s};
use debal::daemon::ChannelId;
use debal_lightning::node::permission::Task;
use debal_test_support::{run_concurrently, wait_for};
use debal_tests::lnd_fake::{Fake, chan_id, lopsided};
use debal_web::{Activity, ControlClient, ControlRequest, Source};
use scripted::{ScriptedLnd, books_methods};
use serde_json::Value;
use std::path::Path;

/// Starts an agent with these `[lightning]` and `[rebalancing]` tables.
fn start(lightning: &str, rebalancing: &str) -> Agent {
    start_with(lightning, rebalancing, &[])
}

/// Like [`start`], with rules that set every channel to 2,345 ppm.
fn start_with_rules(lightning: &str, rebalancing: &str, lnd_dir: &Path) -> Agent {
    let rules = lnd_dir.join("rules.conf");
    std::fs::write(&rules, "[default]\nstrategy = static\nfee_ppm = 2345\nfee_pmm = 1\n").unwrap();
    start_with(lightning, rebalancing, &[&format!("fees.rules={}", rules.display())])
}

fn start_with(lightning: &str, rebalancing: &str, settings: &[&str]) -> Agent {
    let mut agent = Agent::new();
    let text = format!(
        "[fees]\nmargin = 0.1\n[caps]\nfee_max_ppm = 5000\n\
         [rebalancing]\ninterval_s = 1\n{rebalancing}\n[lightning]\n{lightning}\n"
    );
    agent.write("debal.toml", &text);
    agent.environment = vec![("DEBAL_STATE_DIR", agent.path("state").display().to_string())];
    agent.start_with(settings);
    agent
}

/// The keys of the `[lightning]` table for a scripted Core Lightning.
fn cln_table(fake: &debal_tests::cln_fake::Fake) -> String {
    format!("cln_rpc = {:?}", fake.socket())
}

/// The fee changes in a list of `debal approvals`, once there are any.
fn fee_changes(agent: &Agent, list: &str) -> Vec<Value> {
    let fees = |answer: &Value| -> Vec<Value> {
        let all = answer[list].as_array().into_iter().flatten();
        all.filter(|one| one["kind"] == "fee").cloned().collect()
    };
    fees(&agent.until("approvals", |answer| !fees(answer).is_empty()))
}

/// Waits until the agent has polled its node `count` more times, for checks that it did nothing.
fn wait_for_polls(agent: &Agent, count: usize) {
    let polled_at = |status: &Value| status["looked_unix_ms"].as_u64();
    let mut last = polled_at(&agent.status());
    for _ in 0..count {
        last = polled_at(&agent.until("status", |status| polled_at(status) > last));
    }
}

/// The calls with which an agent that may pay checks that lnd has the necessary services.
const SERVICE_PROBES: [&str; 2] =
    ["/invoicesrpc.Invoices/SubscribeSingleInvoice", "/routerrpc.Router/TrackPaymentV2"];

/// Asserts that every call is one that an observer may make, or one of `probes`.
fn assert_only_reads(fake: &Fake, probes: &[&'static str]) {
    let mut reads = books_methods();
    reads.extend(Task::Observe.lnd_methods().into_iter().map(|(name, _)| name));
    reads.extend(probes);

    let calls = fake.calls();
    assert!(calls.len() > 5);
    for call in calls {
        assert!(reads.contains(&call.method.as_str()), "{}", call.method);
    }
}

/// Runs its checks concurrently, because each waits for 15 to 20 seconds.
#[test]
fn a_node_or_agent_that_fails_is_reported_after_its_timeout() {
    run_concurrently(&[
        unattended::each_cause_of_an_outage_is_reported_once_and_an_all_clear_follows,
        unattended::an_unsynced_node_is_one_warning,
        unattended::a_failed_attempt_is_explained_by_its_cooldown,
        health::a_pause_is_stored_even_if_the_agent_does_not_respond,
    ]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_default_agent_only_reads_and_reports_what_it_would_do() {
    let lnd = ScriptedLnd::start().await;
    // The macaroon allows payments, but the agent must not make any.
    let agent = start(&lnd.table, "");
    let approvals = agent.until("approvals", |approvals| !approvals["would"][0].is_null());
    assert_eq!(
        (approvals["mode"].as_str(), approvals["approvals"].as_array().unwrap().len()),
        (Some("observe"), 0)
    );
    let would = &approvals["would"][0];
    assert!(
        would["what"].as_str().unwrap().ends_with(" sat from alias-peer1 to alias-peer2"),
        "{would}"
    );
    assert!(would["gain_msat"].as_u64() > would["cost_msat"].as_u64(), "{would}");
    let status = agent.json("status");
    assert_eq!((&status["alias"], &status["mode"]), (&"home".into(), &"observe".into()));
    let error = agent.refusal("approve r1");
    assert!(error.contains("not awaiting approval"), "{error}");
    let why = agent.text(&["why", &chan_id(2).to_string()]);
    assert!(why.contains("reason     observe: Move ") && why.contains("next       "), "{why}");
    let why = agent.text(&["why", &debal_tests::lnd_fake::channel_point(0)]);
    assert!(why.contains("no rebalance needed, and "), "{why}");
    wait_for_polls(&agent, 3);
    assert_only_reads(&lnd, &[]);
    agent.text("stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suggested_refill_is_made_once_it_is_approved() {
    let lnd = ScriptedLnd::start_with(lopsided(now_s()), &[Task::Observe, Task::Settle]).await;
    let agent = start(&lnd.table, "mode = \"suggest\"");
    let approvals = agent.until("approvals", |approvals| !approvals["approvals"][0].is_null());
    assert_only_reads(&lnd, &SERVICE_PROBES);
    let refill = &approvals["approvals"][0];
    let id = refill["id"].as_str().unwrap();
    let before = lnd.local_sat(2);
    // Approve through the control socket, as the dashboard does.
    let page = ControlClient::new(agent.path("control.sock"));
    let agreed = page.ask(ControlRequest::Approve { id: id.to_owned() }).await.unwrap();
    assert!(agreed["what"].as_str().unwrap().starts_with("Move "), "{agreed}");
    assert_eq!(
        page.ask(ControlRequest::Approve { id: id.to_owned() }).await.unwrap_err().kind,
        "not_found"
    );
    let status = agent.until("status", |status| status["fees_day_msat"].as_u64() > Some(0));
    assert!(status["fees_day_msat"].as_u64() <= refill["cost_msat"].as_u64(), "{status}");
    let moved = || lnd.local_sat(2) - before;
    wait_for("the payment", agent.limit, || moved() != 0);
    let moved = u64::try_from(moved()).unwrap();
    let agreed = refill["amount_msat"].as_u64().unwrap();
    // The lender keeps room for the fee.
    assert!(
        (agreed / 100 * 99..=agreed).contains(&(moved * 1_000)),
        "{moved} sat of {agreed} msat"
    );
    // The books include the rebalance's fee.
    agent.wait_for_rows("profit");
    let into = refill["to"].as_str().unwrap();
    let cycles = agent.wait_for_rows(&["cycles", "--channel", into]);
    let sent = agent.json("payments --direction sent");
    assert_eq!(sent[0]["fee_msat"], -cycles[0]["net_msat"].as_i64().unwrap());
    assert_eq!(agent.json("cycles --channel 1x1x1"), Value::Array(Vec::new()));
    assert_eq!(agent.text("forwards --last 1 --csv").lines().count(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fee_changes_only_once_it_is_approved_and_the_log_says_so_once() {
    let lnd = ScriptedLnd::start().await;
    let observer = start_with_rules(&lnd.table, "", lnd.directory.path());
    let would = fee_changes(&observer, "would");
    observer.refusal(&["approve", would[0]["id"].as_str().unwrap()]);
    drop(observer);

    let agent = start_with_rules(&lnd.table, "mode = \"suggest\"", lnd.directory.path());
    let waiting = fee_changes(&agent, "approvals");
    assert_only_reads(&lnd, &SERVICE_PROBES);
    assert_fits_80_columns(&agent.text("approvals"));
    agent.text(&["approve", waiting[0]["id"].as_str().unwrap()]);
    agent.wait_for_rows("events --kind fee_changed");
    assert_eq!([0, 2].map(|at| lnd.fee_ppm(at) == 2_345), [true, false]);
    assert_eq!(fee_changes(&agent, "approvals"), waiting[1..]);
    agent.text(&["decline", waiting[1]["id"].as_str().unwrap()]);
    let looked = agent.json("status")["looked_unix_ms"].as_u64().unwrap();
    agent.until("status", |status| status["looked_unix_ms"].as_u64() > Some(looked + 1_000));
    assert!(lnd.fee_ppm(2) != 2_345 && !agent.text("approvals").contains("fee_ppm"));

    let scraped = agent.metrics();
    assert!(scraped.contains("\ndebal_fees_changes_total{origin=\"rules\"} 1\n"), "{scraped}");
    let log = agent.log();
    for once in ["Changed ", "fee_pmm", "approve f2"] {
        assert_eq!(log.lines().filter(|line| line.contains(once)).count(), 1, "{once}\n{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_budget_that_blocks_a_refill_is_reported_as_an_event() {
    let lnd = ScriptedLnd::start().await;
    let agent = start_with(&lnd.table, "mode = \"act\"", &["caps.fees_hour_sat=0"]);
    let events = agent.wait_for_rows("events --kind budget");
    assert!(events[0]["what"].as_str().unwrap().contains("this hour's budget"), "{events}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_that_cannot_be_used_leaves_the_decision_to_the_rule() {
    let lnd = ScriptedLnd::start().await;
    let damaged = lnd.path("tls.cert");
    let channel = chan_id(2).to_string();
    for (file, cause) in [(damaged, "not a model file"), (lnd.path("none"), "No such file")] {
        let settings = format!("policy = \"learned\"\nmodel = {file:?}");
        let agent = start(&lnd.table, &settings);
        let explanation = agent.until(&["why", &channel], |why| why["reason"] == "observe");
        assert!(explanation["advice"].is_null(), "{explanation}");
        let log = agent.log();
        assert!(log.contains("falling back to the rule") && log.contains(cause), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_rebalances_use_the_agents_node_and_settings() {
    let lnd = ScriptedLnd::start().await;
    let agent = start(&lnd.table, "");
    agent.until("status", |status| status["alias"] == "home");
    let line = ["rebalance", "--from", "alias-peer1", "--to", "alias-peer2", "--amount", "100,000"];
    let before = lnd.local_sat(2);
    let through = agent.json(&line)["fee_msat"].as_u64().unwrap();
    assert!(through > 0 && lnd.local_sat(2) == before + 100_000);

    // A run that names the node itself is counted too, whatever its state directory.
    let grpc = lnd.grpc();
    let state = agent.path("state");
    let lnd_dir = lnd.directory.path().to_str().unwrap();
    let state = state.to_str().unwrap();
    let named = ["--max-ppm", "5000", "--grpc", &grpc, "--lnddir", lnd_dir, "--state-dir", state];
    let spent = through + agent.json(&[&line[..], &named].concat())["fee_msat"].as_u64().unwrap();
    let page = ControlClient::new(agent.path("control.sock"));
    let profit = agent.json(&["profit", "--state-dir", state]);
    let profit = profit.as_array().unwrap().iter().filter_map(|row| row["spent_msat"].as_u64());
    assert_eq!(profit.sum::<u64>(), spent);
    assert_eq!(agent.json("status")["fees_day_msat"], spent);
    assert_eq!(page.ask(ControlRequest::Money { days: 30 }).await.unwrap()["spent_msat"], spent);

    let text = agent.read("debal.toml");
    let id = ChannelId(chan_id(2));
    agent.write("debal.toml", &format!("{text}[channels.{id}]\nmanaged = false\n"));
    agent.until("why alias-peer2", |why| why["reason"] == "unmanaged");
    let error = agent.refusal(&line);
    assert!(error.contains("unmanaged"), "{error}");
    assert_eq!(lnd.local_sat(2), before + 200_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_rebalances_within_the_budget_and_edits_settings() {
    let lnd = ScriptedLnd::start().await;
    let mut agent = start(&lnd.table, "# a comment");
    let status = agent.until("status", |status| status["channels"][0]["fee_ppm"].is_i64());
    let ours = lnd.fee_ppm(0);
    assert_eq!(status["channels"][0]["fee_ppm"], ours);
    assert!(status["channels"][0]["peer_fee_ppm"].is_i64(), "{status}");

    let page = ControlClient::new(agent.path("control.sock"));
    let id = ChannelId(chan_id(2)).to_string();
    let before = lnd.local_sat(2);
    let order = |dry_run| {
        let to = id.clone();
        let amount_sat = 100_000;
        page.ask(ControlRequest::RunRebalance {
            from: None,
            to,
            amount_sat,
            max_ppm: 5_000,
            dry_run,
        })
    };
    let quote = order(true).await.unwrap();
    assert!(quote["moved_sat"] == 100_000 && lnd.local_sat(2) == before, "{quote}");
    let fee_msat = order(false).await.unwrap()["fee_msat"].as_i64().unwrap();
    assert!(fee_msat > 0 && lnd.local_sat(2) == before + 100_000);
    assert_eq!(agent.json("status")["fees_day_msat"], fee_msat);
    let list =
        |kind| page.ask(ControlRequest::Activity { kind, channel: Some(id.clone()), limit: 2 });
    let rebalances = list(Activity::Rebalances).await.unwrap();
    assert_eq!(rebalances["rows"].as_array().unwrap().len(), 1, "{rebalances}");
    assert_eq!(rebalances["rows"][0]["net_msat"], -fee_msat);
    agent.wait_for_rows("forwards --channel alias-peer2");
    assert_eq!(list(Activity::Forwards).await.unwrap()["rows"][1]["alias_out"], "alias-peer2");

    agent.edit_config("# a comment", "budget_day_sat = 0 # a comment");
    let text = agent.read("debal.toml");
    agent.until("status", |status| status["budget_day_msat"] == 0);
    let refused = order(false).await.unwrap();
    assert!(refused["moved_sat"] == 0 && refused["limited_by"] == "rebalancing.budget_day_sat");

    let changes = [("managed".to_owned(), Some("false".to_owned()))].into();
    let shown = [("managed".to_owned(), None)].into();
    let save = ControlRequest::SetChannelSettings { channel: id.clone(), changes, shown };
    let saved = page.ask(save.clone()).await;
    assert_eq!(page.ask(save).await.unwrap_err().field.as_deref(), Some("managed"));
    assert_eq!(saved.unwrap()["own"]["managed"], "false");
    assert!(agent.read("debal.toml").starts_with(&text));
    agent.until("why alias-peer2", |why| why["reason"] == "unmanaged");
    assert!(order(false).await.unwrap_err().message.contains("unmanaged"));
    assert_eq!(lnd.local_sat(2), before + 100_000);

    // The books and their aliases need no agent.
    let earned =
        page.ask(ControlRequest::Money { days: 30 }).await.unwrap()["earned_msat"].as_u64();
    agent.stop();
    let profit = agent.json("profit");
    let each = profit.as_array().unwrap().iter().map(|row| row["earned_msat"].as_u64());
    assert!(earned > Some(0) && each.sum::<Option<u64>>() == earned, "{profit}");
    for command in ["profit", "forwards", "cycles"] {
        let table = agent.text(&[command]);
        assert!(table.contains("alias-peer2") && table.lines().all(|it| it.len() <= 80), "{table}");
    }
    agent.refusal("forwards --channel nobody");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_permission_is_reported_at_the_start_and_refuses_approval() {
    let lnd = ScriptedLnd::start_with(lopsided(now_s()), &[Task::Observe]).await;
    let agent = start(&lnd.table, "mode = \"suggest\"");
    let approvals = agent.until("approvals", |approvals| !approvals["approvals"][0].is_null());
    let error = agent.refusal(&["approve", approvals["approvals"][0]["id"].as_str().unwrap()]);
    assert!(error.contains("does not allow payments"), "{error}");
    agent.wait_for_rows("events --kind permission_missing");
    assert!(agent.text("permissions rebalance").contains("SendToRouteV2"));
}
