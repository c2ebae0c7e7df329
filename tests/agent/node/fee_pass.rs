//! The agent runs the fee pass of `debal fees daemon`: rollback and circuit breaker limits.

mod rollback;
mod start;

use super::scripted::{ScriptedLnd, write_credentials};
use super::{fee_changes, wait_for_polls};
use crate::common::{Agent, now_s};
use debal_fees_manager::history::{ChangeState, FeeHistory, Intent, Origin, Policy};
use debal_lightning::node::permission::Task;
use debal_test_support::{run_concurrently, wait_for};
use debal_tests::lnd_fake::{Fake, Fault, OWN_KEY, chan_id, lopsided};
use serde_json::json;
use std::time::Duration;

const DAY_S: u64 = 86_400;
const RULES: &str = "[default]\nstrategy = static\nfee_ppm = 2000\nenable_auto_rollback = true\n";

/// An operator whose channel 0 sold every hour at 500 ppm. Four days ago the rules set 2,000 ppm,
/// and it has sold nothing since.
struct Operator {
    lnd: Fake,
    agent: Agent,
    lightning: String,
}

impl Operator {
    async fn new() -> Self {
        let changed_s = now_s() - 4 * DAY_S;
        let mut node = lopsided(now_s());
        let sale = |hours_before: u64| {
            let mut forward = node.forwards[0];
            forward.timestamp = changed_s - hours_before * 3_600;
            forward.timestamp_ns = forward.timestamp * 1_000_000_000;
            forward.chan_id_in = chan_id(2);
            forward.chan_id_out = chan_id(0);
            forward
        };
        node.forwards = (1..=30 * 24).rev().map(sale).collect();
        let lnd = Fake::start(node).await;
        let agent = Agent::new();
        let lightning = write_credentials(&lnd, agent.directory(), &Task::ALL);
        agent.write("rules.conf", RULES);
        let operator = Self { lnd, agent, lightning };
        operator.record_increase(changed_s.try_into().unwrap());
        operator
    }

    fn record_increase(&self, at_s: i64) {
        let state = self.agent.json(&format!("fees snapshot {}", self.access()));
        let state = debal_fees::NodeState::from_json(&state.to_string()).unwrap();
        let new = state.channels[0].local_policy;
        let intent = Intent {
            run: None,
            channel: chan_id(0),
            origin: Origin::Rules,
            at_s,
            reason: None,
            undoes: None,
            rules_digest: &debal_fees_manager::cli::read_rule_file(&self.agent.path("rules.conf"))
                .unwrap()
                .digest,
            old: Some(Policy { fee_ppm: 500, ..new }),
            new,
        };
        let history = FeeHistory::open(&self.agent.path("fees.sqlite")).unwrap();
        let change = history.decide(&intent).unwrap();
        history.ended(change, ChangeState::Confirmed, at_s, None).unwrap();
    }

    fn access(&self) -> String {
        format!("--grpc {} --cert-path tls.cert --macaroon debal.macaroon", self.lnd.grpc())
    }

    fn configure(&self, mode: &str, fees: &str) {
        let text = format!(
            "[rebalancing]\ninterval_s = 1\nbudget_day_sat = 0\nmode = \"{mode}\"\n\
             [fees]\nrules = \"rules.conf\"\n{fees}\n[lightning]\n{}\n",
            self.lightning
        );
        self.agent.write("debal.toml", &text);
    }

    fn fee_ppm(&self) -> i64 {
        self.lnd.with(|node| node.policy(chan_id(0)).fee_rate_milli_msat)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fee_daemon_and_the_agent_revert_a_change_that_cost_revenue_and_do_not_repeat_it() {
    let daemon = |operator: &mut Operator| {
        let line = format!("fees daemon -c rules.conf --history fees.sqlite {}", operator.access());
        assert!(operator.agent.text(&line).contains("1 changes reverted"));
        assert!(!operator.agent.text(&line).contains("changes reverted"));
    };
    let agent = |operator: &mut Operator| {
        operator.configure("act", "auto_rollback = true");
        operator.agent.start();
        let events = operator.agent.wait_for_rows("events --kind fee_changed");
        assert!(events[0]["what"].as_str().unwrap().starts_with("Reverted "), "{events}");
        wait_for_polls(&operator.agent, 2);
        assert_eq!(operator.agent.metric("debal_fees_rollbacks_total"), Some(1));
    };
    for two_passes in [daemon, agent] {
        let mut operator = Operator::new().await;
        assert_eq!(operator.fee_ppm(), 2_000);
        two_passes(&mut operator);
        assert_eq!(operator.fee_ppm(), 500);
        let history = FeeHistory::open(&operator.agent.path("fees.sqlite")).unwrap();
        let changes = history.confirmed(chan_id(0), 9).unwrap();
        assert_eq!((changes.len(), changes[0].origin), (2, Origin::Rollback));
        assert_eq!(changes[0].reason.as_deref(), Some("revenue fell by 100 %"));
    }
}

#[test]
fn rules_that_are_replaced_during_a_pass_set_no_fee() {
    run_concurrently(&[
        || replace_rules_during_a_pass("observe"),
        || replace_rules_during_a_pass("act"),
    ]);
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn replace_rules_during_a_pass(first_mode: &str) {
    const FORWARDS: &str = "/lnrpc.Lightning/ForwardingHistory";
    let mut operator = Operator::new().await;
    operator.agent.write("rules.conf", "[default]\nstrategy = static\nfee_ppm = 1\n");
    operator.agent.write("other.conf", "[default]\nstrategy = static\nfee_ppm = 900\n");
    operator.configure(first_mode, "");
    operator.lnd.forget_calls();
    // A save takes up to two seconds to come into force.
    operator.lnd.fail(FORWARDS, 1, Fault::Slow(Duration::from_secs(8)));
    operator.agent.spawn_agent(&[]);
    let limit = operator.agent.limit;
    wait_for("the first reading", limit, || operator.lnd.count(FORWARDS) > 0);

    let config = operator.agent.read("debal.toml");
    let config = config.replace("rules.conf", "other.conf").replace("\"observe\"", "\"act\"");
    operator.agent.write("debal.toml", &config);
    wait_for("a fee change", limit, || operator.fee_ppm() != 2_000);
    assert_eq!(operator.fee_ppm(), 900, "after {first_mode} mode");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loss_is_reverted_only_if_it_reaches_the_threshold() {
    for (threshold, expected_ppm) in [(0.6, 500), (0.9, 2_000)] {
        let operator = Operator::new().await;
        // One sale in four remains, with the same fee each, so revenue has fallen by about 75 %.
        operator.lnd.with(|node| {
            let last = *node.forwards.last().unwrap();
            node.forwards.extend((1..=24).map(|count| {
                let mut forward = last;
                forward.timestamp += count * 4 * 3_600;
                forward.timestamp_ns = forward.timestamp * 1_000_000_000;
                forward
            }));
        });
        operator.agent.write("rules.conf", &format!("{RULES}rollback_threshold = {threshold}\n"));
        let line = format!("fees daemon -c rules.conf --history fees.sqlite {}", operator.access());
        operator.agent.text(&line);
        assert_eq!(operator.fee_ppm(), expected_ppm, "threshold {threshold}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_can_be_disabled_and_in_suggest_mode_needs_an_approval() {
    let mut operator = Operator::new().await;
    operator.configure("act", "auto_rollback = false");
    operator.agent.start();
    let agent = &operator.agent;
    wait_for_polls(agent, 2);
    let warnings = agent.json("agent --check")["warnings"].clone();
    let warning = warnings[0].as_str().unwrap();
    assert!(warning.contains("rules.conf:4:24: not in force: enable_auto_rollback;"), "{warning}");
    for command in ["agent --check", "status"] {
        assert!(agent.text(command).contains("enable_auto_rollback"), "{command}");
    }
    assert_eq!(operator.fee_ppm(), 2_000);

    operator.configure("suggest", "");
    let proposal = fee_changes(agent, "approvals").remove(0);
    assert!(proposal["what"].as_str().unwrap().starts_with("Revert "), "{proposal}");
    assert_eq!(proposal["new"]["fee_ppm"], 500);
    wait_for_polls(agent, 2);
    assert_eq!((operator.fee_ppm(), &agent.json("status")["warnings"]), (2_000, &json!([])));
    agent.text(&["approve", proposal["id"].as_str().unwrap()]);
    wait_for("the rollback", agent.limit, || operator.fee_ppm() == 500);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_limits_are_set_in_act_mode_and_a_wrong_circuit_breaker_stops_only_the_fee_rules() {
    let mut operator = Operator::new().await;
    let breaker = debal_tests::breaker_fake::Fake::start(OWN_KEY).await;
    let setting = format!("circuitbreaker = \"{}\"", breaker.address());
    operator.agent.write("rules.conf", "[default]\nstrategy = ignore_fees\ncb_max_pending = 5\n");
    operator.configure("suggest", &setting);
    operator.agent.start();
    let agent = &operator.agent;
    wait_for_polls(agent, 2);
    let warnings = agent.json("status")["warnings"].to_string();
    assert!(warnings.contains("cb_max_pending") && breaker.limits().is_empty(), "{warnings}");

    operator.configure("act", &setting);
    agent.until("events --kind peer_limit_changed", |rows| !rows[1].is_null());
    assert_eq!(breaker.limits().values().map(|limit| limit.1).collect::<Vec<_>>(), [5, 5]);
    assert_eq!(agent.json("status")["warnings"], json!([]));

    let other = debal_tests::breaker_fake::Fake::start("02ff").await;
    operator.configure("act", &format!("circuitbreaker = \"{}\"", other.address()));
    agent.until("events --kind fee_fault", |rows| rows.to_string().contains("attached to 02ff"));
    wait_for_polls(agent, 2);
    assert!(other.limits().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shipped_rules_leave_a_private_channel_alone_and_earlier_ones_cause_a_warning() {
    let lnd = ScriptedLnd::start().await;
    lnd.with(|node| node.channels[1].channel.private = true);
    let rules = lnd.path("learned-fees.conf");
    let shipped = include_str!("../../../agent/fees/examples/learned.conf");
    std::fs::write(&rules, shipped.split("[private]").next().unwrap()).unwrap();
    let agent = super::start_with(&lnd.table, "", &[&format!("fees.rules={}", rules.display())]);
    let warns = |status: &serde_json::Value| status["warnings"].to_string().contains("private");
    agent.until("status", warns);
    std::fs::write(&rules, shipped).unwrap();
    let status = agent.until("status", |status| {
        !warns(status) && status["channels"].to_string().contains("\"fee_rule\":\"private\"")
    });
    assert_eq!(status["warnings"], json!([]));
}
