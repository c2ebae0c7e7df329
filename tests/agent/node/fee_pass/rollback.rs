//! `debal fees rollback` and `report`, after a change that has halved the income of all channels.

use crate::common::{Agent, now_s};
use crate::node::{ScriptedLnd, real};
use debal_fees::NodeState;
use debal_fees::learn::DAY_S;
use debal_fees_manager::history::{FeeHistory, ForwardRow};
use debal_test_support::{needs, wait_for};

const RULES: &str = "[all]\nstrategy = static\nfee_ppm = 4000\n";
const OLD_RATES: [i64; 2] = [2_000; 2];
const NEW_RATES: [i64; 2] = [4_000; 2];

/// An agent's data directory, beside a node with two channels.
struct Operator(Agent);

impl Operator {
    /// Raises both rates, and then backdates that change by four days. The history shows that the
    /// channels have since earned half as much as in the month before.
    fn after_a_loss(lightning: &str) -> Self {
        let agent = Agent::new();
        let config = format!("[fees]\nrules = \"rules.conf\"\n[lightning]\n{lightning}\n");
        agent.write("debal.toml", &config);
        agent.write("rules.conf", RULES);
        let mut history = FeeHistory::open(&agent.path("fees.sqlite")).unwrap();
        agent.text("fees apply -c rules.conf --data-dir .");

        let changed_s = now_s().cast_signed() - 4 * DAY_S;
        history.limit_change_times(changed_s).unwrap();
        for change in history.last_run().unwrap() {
            let sale = |hour: i64| {
                let fee_msat = if hour < 0 { 100_000 } else { 50_000 };
                ForwardRow {
                    timestamp_ns: (changed_s + hour * 3_600 + 1_800) * 1_000_000_000,
                    channel_in: 7,
                    channel_out: change.channel,
                    in_msat: 10_000_000 + fee_msat,
                    out_msat: 10_000_000,
                    fee_msat,
                }
            };
            history.add_forwards(&(-30 * 24..4 * 24).map(sale).collect::<Vec<_>>()).unwrap();
        }
        Self(agent)
    }

    fn rates(&self) -> Vec<i64> {
        let state = self.0.text("fees snapshot --data-dir .");
        let channels = NodeState::from_json(&state).unwrap().channels;
        channels.iter().map(|channel| channel.local_policy.fee_ppm).collect()
    }

    /// The number of changes that `rollback` would revert, with these keys in the section.
    fn due(&self, keys: &str, options: &str) -> usize {
        self.0.write("rules.conf", &format!("{RULES}{keys}\n"));
        let listed = self.0.text(&format!("fees rollback --data-dir . {options}"));
        listed.matches("ppm: revert: ").count()
    }

    fn reverts_both_changes_and_reports_them(&self) {
        wait_for("the new rates", self.0.limit, || self.rates() == NEW_RATES);
        self.0.text("fees rollback --execute --data-dir .");
        wait_for("the old rates", self.0.limit, || self.rates() == OLD_RATES);

        let report = self.0.text("fees report --data-dir .");
        let section = "[all]\n  2 changes on 2 channels, 2 reverted; mean rate 2000 -> 4000 ppm\n  \
                       earned 9600 sat, expected 19200: -50 ±";
        assert!(report.contains(section) && !report.contains("within chance"), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_follows_only_the_threshold_of_the_rule_file_unless_an_option_is_given() {
    let lnd = ScriptedLnd::start().await;
    lnd.with(|node| node.forwards.clear());
    let operator = Operator::after_a_loss(&lnd.table);

    assert_eq!(operator.due("rollback_threshold = 0.95", "--execute"), 0);
    assert_eq!(operator.due("rollback_threshold = 0.95", "--threshold 0.3"), 2);
    assert_eq!(operator.rates(), NEW_RATES);
    assert_eq!(operator.due("rollback_threshold = 0.1", "--threshold 0.6"), 0);

    operator.0.write("inner.conf", &format!("{RULES}rollback_threshold = 0.95\n"));
    operator.0.write("outer.conf", "[all]\nstrategy = use_config\nconfig_file = inner.conf\n");
    assert_eq!(operator.due("", "-c outer.conf"), 0);
    assert_eq!(operator.due("", ""), 2);
    assert_eq!(operator.due("enable_auto_rollback = false", ""), 2);

    operator.reverts_both_changes_and_reports_them();
    let report = operator.0.text("fees report --json --data-dir .");
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["sections"][0]["effect"]["earned_msat"], 9_600_000, "{report}");

    let warns = |options: &str| {
        let output = operator.0.run(&format!("fees rollback --data-dir . {options}"));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap().contains("has no fees.rules")
    };
    assert!(!warns(""));
    operator.0.write("debal.toml", &format!("[lightning]\n{}\n", lnd.table));
    assert!(warns(""));
    assert!(!["-c rules.conf", "--threshold 0.3", "--last-run"].into_iter().any(warns));
}

#[needs(lnd)]
#[test]
fn a_loss_on_all_channels_is_reverted_on_a_real_node() {
    let lab = real::ring();
    let operator = Operator::after_a_loss(&real::admin_table(&lab, 0));
    operator.0.write("rules.conf", &format!("{RULES}enable_auto_rollback = false\n"));
    operator.reverts_both_changes_and_reports_them();

    let fees = lab.try_cli(0, &["feereport"]).unwrap();
    let rates = fees["channel_fees"].as_array().unwrap().iter().map(|fee| &fee["fee_per_mil"]);
    assert_eq!(rates.collect::<Vec<_>>(), ["2000"; 2]);
}
