//! The right answers of the agent in cases in which the dashboard has misled its operator.

use super::operator::Operator;
use super::operator::Step::{Click, Fill, Sees, Visit};
use super::start_agent;
use crate::common::{Agent, now_s};
use crate::node::{ScriptedLnd, cln_table};
use debal::daemon::ChannelId;
use debal_lightning::node::permission::Task;
use debal_test_support::{needs, wait_for};
use debal_tests::cln_fake;
use debal_tests::lnd_fake::{Fault, chan_id, lopsided};
use serde_json::{Value, json};

const UPDATE_POLICY: &str = "/lnrpc.Lightning/UpdateChannelPolicy";

fn administer(agent: &Agent, action: &Value, has_password: bool) -> Value {
    agent.exchange(json!({ "op": "administer", "action": action, "has_password": has_password }))
}

/// The message with which the agent refuses an action before it asks for the password.
fn early_refusal(agent: &Agent, action: &Value) -> String {
    let error = administer(agent, action, false)["error"].take();
    assert_ne!(error["kind"], "needs_password", "{action}");
    error["message"].as_str().unwrap().to_owned()
}

fn set_fee(fee_ppm: u64) -> Value {
    json!({ "op": "set_fee", "channel": chan_id(0).to_string(), "fee_ppm": fee_ppm })
}

fn first_proposal(agent: &Agent) -> Value {
    agent.until("approvals", |list| list["approvals"][0].is_object())["approvals"][0].take()
}

fn held_fees(agent: &Agent) -> usize {
    agent.request(json!({ "op": "settings" }))["held_fees"].as_array().unwrap().len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_that_cannot_be_applied_or_were_not_previewed_are_not_saved() {
    let lnd = ScriptedLnd::start().await;
    let agent = start_agent(&lnd.table, "mode = 'act'");
    let save = json!({ "op": "save_settings", "fees": "rules.conf" });

    for (rule, cause) in [
        ("strategy = nonsense", "unknown strategy"),
        ("strategy = static\nfee_ppm = 400\ntime_lock_delta = 5", "time_lock_delta 5"),
        ("strategy = static\nmin_htlc_msat = 9000\nmax_htlc_msat = 8000", "min_htlc_msat"),
    ] {
        agent.write("rules.conf", &format!("[default]\n{rule}\n"));
        let message = early_refusal(&agent, &save);
        assert!(message.contains(cause), "{message}");
    }

    agent.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 650\n");
    let preview = json!({ "op": "preview_fees", "source": "rules.conf" });
    let mut save = save;
    save["previewed"] = administer(&agent, &preview, false)["ok"]["digest"].take();
    assert_eq!(administer(&agent, &save, false)["error"]["kind"], "needs_password");
    agent.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 660\ntime_lock_delta = 5\n");
    assert!(early_refusal(&agent, &save).contains("changed since its preview"));

    agent.text("set fees.rules rules.conf");
    agent.until("status", |status| status["warnings"].to_string().contains("time_lock_delta 5"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_that_the_graph_has_lost_has_no_old_policy_to_show_or_to_revert_to() {
    let lnd = ScriptedLnd::start().await;
    lnd.with(|node| node.version = "0.21.6-beta".to_owned());
    let agent = start_agent(&lnd.table, "mode = 'act'");
    lnd.with(|node| node.channel(chan_id(0)).in_graph = false);
    agent.write("rules.conf", "[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 650\n");
    agent.text("set fees.rules rules.conf");
    wait_for("a fee change", agent.limit, || lnd.fee_ppm(2) == 650);

    // The edge is restored only after a close would have been reported.
    agent.text("pause");
    lnd.with(|node| node.block_height += 6);
    let preview = json!({ "op": "preview_fees", "source": "rules.conf" });
    let changes = administer(&agent, &preview, false)["ok"]["changes"].take();

    assert_eq!(changes[0]["channel"], ChannelId(chan_id(0)).to_string(), "{changes}");
    assert_eq!(changes[0]["old"], Value::Null);
    assert_eq!(changes[0]["new"]["fee_ppm"], 650);

    agent.text("resume");
    let restoration = wait_for("the restoration", agent.limit, || {
        let history = agent.request(json!({ "op": "fee_changes" }));
        let is_restored = |change: &&Value| change["channel"] == changes[0]["channel"];
        history["changes"].as_array()?.iter().find(is_restored).cloned()
    });
    assert_eq!(restoration["old"], Value::Null, "{restoration}");
    assert_eq!(restoration["new"]["fee_ppm"], 650);
    wait_for("the report", agent.limit, || agent.log().contains("fee_ppm unknown -> 650"));

    let revert = json!({ "op": "roll_back_fee", "which": restoration["id"] });
    let refusal = agent.exchange(revert)["error"].to_string();
    assert!(refusal.contains("its earlier policy is unknown"), "{refusal}");

    // An earlier run must not be reverted in its place.
    let last_run = agent.run("fees rollback --last-run");
    let [listed, notes] =
        [last_run.stdout, last_run.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(listed.starts_with("nothing to revert"), "{listed}{notes}");
    assert!(notes.contains("its earlier policy is unknown"), "{notes}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_that_the_graph_has_lost_is_restored_only_after_an_approval() {
    let lnd = ScriptedLnd::start().await;
    lnd.with(|node| node.version = "0.21.6-beta".to_owned());
    let agent = start_agent(&lnd.table, "mode = 'suggest'\ninterval_s = 1");
    let channel = ChannelId(chan_id(0)).to_string();
    let is_in_graph = || lnd.with(|node| node.channel(chan_id(0)).in_graph);
    lnd.with(|node| node.channel(chan_id(0)).in_graph = false);
    agent.write("rules.conf", "[default]\nstrategy = static\nbase_fee_msat = 0\nfee_ppm = 650\n");
    agent.text("set fees.rules rules.conf");

    let proposal = wait_for("the proposal", agent.limit, || {
        // The edge is restored only after a close would have been reported.
        lnd.with(|node| node.block_height += 1);
        let listed = agent.request(json!({ "op": "approvals" }));
        let is_restoration = |it: &&Value| it["kind"] == "fee" && it["channel"] == channel;
        listed["approvals"].as_array()?.iter().find(is_restoration).cloned()
    });
    assert!(proposal["what"].to_string().contains("fee_ppm unknown -> 650"), "{proposal}");
    assert!(!is_in_graph());

    agent.text(&["approve", proposal["id"].as_str().unwrap()]);
    wait_for("the restoration", agent.limit, || is_in_graph() && lnd.fee_ppm(0) == 650);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_choice_that_the_macaroon_does_not_permit_is_refused() {
    let lnd = ScriptedLnd::start_with(lopsided(now_s()), &[Task::Observe]).await;
    let agent = start_agent(&lnd.table, "");

    let act = json!({ "op": "save_settings", "changes": { "rebalancing.mode": "act" } });
    assert!(early_refusal(&agent, &act).contains("does not allow payments"));
    assert!(early_refusal(&agent, &set_fee(333)).contains("does not allow fee changes"));
    assert_eq!(held_fees(&agent), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fee_is_held_only_if_it_may_have_been_set() {
    let lnd = ScriptedLnd::start().await;
    let agent = start_agent(&lnd.table, "");

    for (fault, kind, held) in
        [(Fault::Refuse("no"), "refused", 0), (Fault::CutBefore, "unknown", 1)]
    {
        lnd.fail(UPDATE_POLICY, 1, fault);
        let answer = administer(&agent, &set_fee(333), true);
        assert_eq!((&answer["error"]["kind"], held_fees(&agent)), (&json!(kind), held), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_fee_shows_at_once_and_its_release_applies_the_rule() {
    let lnd = ScriptedLnd::start().await;
    let agent = start_agent(&lnd.table, "mode = 'act'\nbudget_day_sat = 0");
    let shown_ppm = || agent.status()["channels"][0]["fee_ppm"].take();

    administer(&agent, &set_fee(900), true);
    assert_eq!(shown_ppm(), 900);
    let id = agent.request(json!({ "op": "fee_changes" }))["changes"][0]["id"].take();
    administer(&agent, &json!({ "op": "revert_held_fee", "id": id }), true);
    assert_eq!(shown_ppm(), 2_000);

    agent.text("set fees.rules rules.conf");
    administer(&agent, &json!({ "op": "release_fee", "channel": chan_id(0).to_string() }), true);
    agent.until("status", |status| status["channels"][0]["fee_ppm"] == 2_345);
}

#[needs(chromium)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_replaces_only_values_that_the_operator_has_seen_and_changed() {
    let lnd = ScriptedLnd::start().await;
    let agent = start_agent(&lnd.table, "mode = 'observe'\nbudget_day_sat = 500");
    let mut operator = Operator::open(agent.text("web-link").trim());
    let set_elsewhere = |ppm, base_msat| {
        lnd.with(|node| {
            let policy = node.channels[0].ours.as_mut().unwrap();
            (policy.fee_rate_milli_msat, policy.fee_base_msat) = (ppm, base_msat);
        });
    };
    let rate_is = |ppm: u32| format!("document.querySelector('#fee [name=rate]').value == {ppm}");

    set_elsewhere(2_345, 555);
    operator.take(&[Visit("fees"), Click("#fee-open")]);
    operator.browser.wait_until(&operator.page, &rate_is(2_345));
    operator.take(&[Fill("#fee [name=rate]", "1800".into())]);
    set_elsewhere(3_000, 777);
    operator.press("#fee .main", "Fee rate (ppm): it has been changed elsewhere");
    operator.browser.wait_until(&operator.page, &rate_is(3_000));

    operator.take(&[Fill("#fee [name=rate]", "1800".into())]);
    set_elsewhere(3_000, 888);
    operator.press("#fee .main", "is now 1,800 ppm");
    assert_eq!(lnd.with(|node| node.policy(chan_id(0)).fee_base_msat), 888);

    let budget = "#limits [name='rebalancing.budget_day_sat']";
    operator.take(&[Visit("settings"), Fill(budget, "400".into())]);
    agent.text("set budget 100");
    operator.press("#limits .main", "(sat): it has been changed elsewhere");
    assert_eq!(agent.status()["budget_day_msat"], 100_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_approval_during_a_pause_is_listed_until_it_is_withdrawn() {
    let lnd = ScriptedLnd::start().await;
    let agent = start_agent(&lnd.table, "mode = 'suggest'");
    let id = first_proposal(&agent)["id"].take();
    let id = id.as_str().unwrap();

    agent.text("pause");
    assert_eq!(agent.json(&["approve", id])["waits"], "rebalancing is paused");
    let todo = agent.status()["todo"].take();
    let item = todo.as_array().unwrap().iter().find(|item| item["id"] == id).unwrap();
    assert_eq!(item["detail"], "Approved, and waits because rebalancing is paused");

    agent.text(&["decline", id]);
    agent.text("resume");
    agent.until("why alias-peer2", |why| why["blocked_by"] == "cool_down");
    assert_eq!(lnd.payments(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decline_quiets_its_target_although_a_parallel_source_remains() {
    let mut node = lopsided(now_s());
    let mut parallel = node.channels[0].clone();
    parallel.channel.chan_id = chan_id(7);
    parallel.channel.channel_point = format!("{:064x}:0", 1_007);
    node.channels.push(parallel);
    let lnd = ScriptedLnd::start_with(node, &Task::ALL).await;
    let agent = start_agent(&lnd.table, "mode = 'suggest'");

    let proposal = first_proposal(&agent);
    let source = format!("from alias-peer1 ({}) to", proposal["from"].as_str().unwrap());
    assert!(proposal["what"].as_str().unwrap().contains(&source), "{proposal}");

    agent.text(&["decline", proposal["id"].as_str().unwrap()]);
    agent.until("why alias-peer2", |why| why["blocked_by"] == "cool_down");
    assert_eq!(agent.json("approvals")["approvals"], json!([]));
}

#[needs(chromium)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_channel_keeps_its_name_and_figures_and_the_chart_adds_up() {
    let mut node = lopsided(now_s());
    // This forward lies in the first, partial day of a week.
    node.forwards[0].timestamp = now_s() - 7 * 86_400 + 900;
    node.forwards[0].timestamp_ns = node.forwards[0].timestamp * 1_000_000_000;
    let lnd = ScriptedLnd::start_with(node, &Task::ALL).await;
    let agent = start_agent(&lnd.table, "mode = 'observe'");

    let money = agent.request(json!({ "op": "money", "days": 7 }));
    let days = money["days"].as_array().unwrap().iter();
    assert_eq!(days.map(|day| day["income_msat"].as_u64().unwrap()).sum::<u64>(), 4_200_000);

    lnd.with(|node| node.channels.pop());
    agent.until("status", |status| status["channels"][1].is_null());
    let mut operator = Operator::open(agent.text("web-link").trim());
    operator.eval(&format!("location.hash = '#/channels/{}'", ChannelId(chan_id(2))));
    operator.take(&[Sees("#channel h1", "alias-peer2"), Sees("#channel .facts", "4,200 sat")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_force_close_is_reported_with_its_locked_amount() {
    let cln = cln_fake::Fake::start(cln_fake::sample());
    cln.accounts(|accounts| accounts.lists_moves = true);
    let agent = start_agent(&cln_table(&cln), "");

    cln.with(|node| node.channels[0].state = "AWAITING_UNILATERAL");
    let status = agent.until("status", |status| status["force_closes"][0].is_object());
    let text = status["force_closes"][0]["text"].as_str().unwrap();
    assert!(text.ends_with("was force-closed; up to 400,000 sat are locked"), "{text}");
    assert!(agent.text("status").contains("force-closed"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_that_settles_as_the_agent_is_killed_counts_once() {
    let lnd = ScriptedLnd::start().await;
    lnd.fail(
        "/invoicesrpc.Invoices/SettleInvoice",
        1,
        Fault::Slow(std::time::Duration::from_secs(600)),
    );
    let before_sat = lnd.local_sat(0) + lnd.local_sat(2);
    let mut agent = start_agent(&lnd.table, "mode = 'suggest'");
    let id = first_proposal(&agent)["id"].take();

    agent.text(&["approve", id.as_str().unwrap()]);
    debal_test_support::wait_for("the payment", agent.limit, || lnd.local_sat(2) > 100_000);
    agent.kill();
    agent.start();

    let paid_sat = (before_sat - lnd.local_sat(0) - lnd.local_sat(2)).unsigned_abs();
    agent.wait_for_rows("cycles");
    let status = agent.until("status", |status| status["looked_unix_ms"].is_u64());
    let counted_sat = status["fees_day_msat"].as_u64().unwrap() / 1_000;
    assert!(counted_sat.abs_diff(paid_sat) <= 1, "{counted_sat} for {paid_sat} sat");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_settled_payment_that_the_history_lacks_is_recorded_once_at_the_start() {
    let lnd = ScriptedLnd::start().await;
    let mut agent = start_agent(&lnd.table, "mode = 'suggest'");
    let id = first_proposal(&agent)["id"].take();
    agent.text(&["approve", id.as_str().unwrap()]);
    agent.wait_for_rows("cycles");
    let figures = |agent: &Agent| {
        let status = agent.until("status", |status| status["looked_unix_ms"].is_u64());
        let rows = agent.json("cycles");
        let rows = rows.as_array().unwrap().iter();
        let net_msat: i64 = rows.map(|row| row["net_msat"].as_i64().unwrap()).sum();
        [json!(net_msat), status["fees_day_msat"].clone()]
    };
    let expected = figures(&agent);

    for loses_history in [false, true, false] {
        agent.stop();
        let files = ["history.sqlite", "history.sqlite-wal", "history.sqlite-shm"];
        for name in files.into_iter().filter(|_| loses_history) {
            let _ = std::fs::remove_file(agent.path(name));
        }
        agent.start();
        assert_eq!(figures(&agent), expected);
    }
}
