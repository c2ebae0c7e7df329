//! The reports of `run` and `chaos` on a group. Neither test accepts a group that does nothing.

use crate::cluster::sim_cluster;
use crate::faults::{assert_a_cycle_rolls_back_and_a_later_one_commits, cycles, one_at_a_time};
use crate::released;
use serde_json::Value;
use std::fs;
use std::process::Output;
use tempfile::TempDir;

/// A ring of members at 90/10.
const NETWORK: &str = "\
node1, node2, capacity_sat, balance1_sat, fee_ppm
alice, bob,   4000000,      3600000,      200
bob,   carol, 4000000,      3600000,      200
carol, dave,  4000000,      3600000,      200
dave,  alice, 4000000,      3600000,      200
";
/// One fits its route of two hops, and the other fits no channel.
const PAYMENTS: &str = "\
time_s, sender, recipient, amount_sat
0,      alice,  carol,     10000
0,      bob,    dave,      4100000
";

/// A command that has succeeded.
struct Run {
    directory: TempDir,
    output: Output,
    report: Value,
}

impl Run {
    fn new(command: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("network.csv"), NETWORK).unwrap();
        fs::write(directory.path().join("payments.csv"), PAYMENTS).unwrap();

        let line = format!("{command} --topology network.csv --members all --out out --json");
        let output = sim_cluster(directory.path(), &line.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

        let report = serde_json::from_slice(&output.stdout).unwrap();
        Self { directory, output, report }
    }

    /// The commands end after a time, in which a busy machine may not get to the event. They then
    /// run again more slowly. Every run must pass its audit.
    fn until(event: &str, has_happened: fn(&Self) -> bool, command: fn(u32) -> String) -> Self {
        for slowdown in [1, 2, 4, 8] {
            let run = Self::new(&command(slowdown));
            if has_happened(&run) {
                return run;
            }
            println!("The run at a slowdown of {slowdown} lacks {event}.");
        }
        panic!("no run had {event}")
    }

    fn number(&self, pointer: &str) -> u64 {
        let number = self.report.pointer(pointer).and_then(Value::as_u64);
        number.unwrap_or_else(|| panic!("{pointer} is no number in {}", self.report))
    }

    /// The members' imbalance at the end of an arm, from their nodes.
    fn final_imbalance_msat(&self, arm: &str) -> u64 {
        let samples = self.report["group"][arm]["imbalance_over_time"].as_array().unwrap();
        samples.last().unwrap()["msat"].as_u64().unwrap()
    }
}

fn assert_all_arms_get_the_same_payments(run: &Run) {
    for arm in ["off", "alone", "on"] {
        let number = |name| run.number(&format!("/arms/{arm}/{name}"));
        assert_eq!(number("demand_msat"), run.number("/arms/off/demand_msat"));
        assert_eq!(["payments", "succeeded", "failed_attempts"].map(number), [2, 1, 1], "{arm}");
        assert!(number("fees_msat") > 0, "no payment was forwarded in {arm}");
    }
}

fn assert_every_elected_leader_has_a_certificate_that_verifies(run: &Run) {
    let epochs = run.report["group"]["timeline"]["epochs"].as_array().unwrap();
    let elected: Vec<_> =
        epochs.iter().filter(|epoch| epoch["election"]["certificate"].is_object()).collect();
    assert!(!elected.is_empty());

    for epoch in elected {
        let file = format!("out/certificates/epoch-{}.cert", epoch["epoch"]);
        let output = sim_cluster(run.directory.path(), &["debal", "verify", &file, "--json"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

        let verified: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(verified["epoch"], epoch["epoch"]);
        assert_eq!(verified["leader"], epoch["election"]["leader"]);
    }
}

/// No cycle can pass a channel of non-members, so the GNN must get no credit.
fn assert_the_stored_report_shows_the_run(run: &Run) {
    let directory = run.directory.path();
    assert_eq!(sim_cluster(directory, &["report", "out", "--json"]).stdout, run.output.stdout);

    let table = String::from_utf8(sim_cluster(directory, &["report", "out"]).stdout).unwrap();
    assert!(table.contains("together") && table.lines().all(|line| line.len() <= 80), "{table}");

    let page = fs::read_to_string(directory.join("out/report.html")).unwrap();
    assert!(page.contains("liquidity restored") && !page.contains("_COLOUR"));
    assert!(table.starts_with("off ") && page.contains("Failed HTLCs over time"), "{table}");
    assert!(page.contains("✕ failed") && page.contains("Every balance is unchanged"));
    assert!(page.contains("all balances known") && page.contains("The goal is balance"));

    assert_eq!(run.number("/cycles/scored_by_model"), 0);
    // No balance is hidden, so the GNN may only have forecast the demand.
    assert!(page.contains("loan score"), "{page}");
    let table = table.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in [page, table] {
        for expected in [
            "failed HTLCs for each payment",
            "imbalance no cycle can remove",
            "imbalance under traffic",
            "had a leader",
            "Reinforcement learning chose no amount",
            "No cycle needed an estimate",
            "between members, after",
            "1 HTLC failed, and 1 of 2 payments, of which 1 fit no flow.",
            "on routes that charged",
            "(4,100,000 sat from bob to dave): its only route failed at a hop",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }
}

#[test]
fn a_group_is_compared_with_its_members_alone_and_with_no_rebalancing() {
    let _turn = one_at_a_time();
    let run = Run::until(
        "a committed cycle after the failed hop",
        |run| {
            let cycles = cycles(&run.report["group"]["timeline"]);
            let mut later = cycles.skip_while(|cycle| cycle["injected"] != true).skip(1);
            later.any(|cycle| cycle["outcome"] == "committed")
        },
        |slowdown| {
            format!(
                "run --trace payments.csv --senders fixed --theta 0.3 --fault fail-hop@0 \
                 --duration 8 --epoch-ms 2000 --slowdown {slowdown}"
            )
        },
    );

    assert_eq!(run.number("/audit/lost_msat"), 0);
    assert_eq!(run.number("/group/off/rebalanced_msat"), 0);
    assert!(run.number("/group/together/rebalanced_msat") > 0);
    assert!(run.final_imbalance_msat("together") < run.final_imbalance_msat("off"));
    assert_a_cycle_rolls_back_and_a_later_one_commits(&run.report["group"]["timeline"]);

    assert_eq!(run.report["settings"]["theta"], 0.3);
    assert_eq!(run.report["group"]["off"]["failed_htlcs_per_payment"], 0.5);
    assert_eq!(run.number("/group/off/failed_payments/infeasible"), 1);
    assert_all_arms_get_the_same_payments(&run);
    assert_every_elected_leader_has_a_certificate_that_verifies(&run);
    assert_the_stored_report_shows_the_run(&run);
    released::check_report("run-group", &run.output);
}

/// The command fails unless every member's books match its node.
#[test]
fn a_group_under_faults_loses_nothing_and_pays_no_rebate_twice() {
    let run = Run::until(
        "a paid rebate",
        |run| run.number("/group/rebates_paid_msat") > 0,
        |slowdown| {
            // A kill can fail the first plan, and the leader's outage then fills a short run.
            // A repeated run therefore has other faults, and twice as many epochs.
            let minutes = 0.25 * f64::from(slowdown);
            let epoch_ms = 2_000 * slowdown.div_ceil(2);
            format!("chaos --group --seed {slowdown} --minutes {minutes} --epoch-ms {epoch_ms}")
        },
    );

    assert_eq!(run.number("/lost_msat"), 0);
    assert!(run.number("/group/cycles_committed") > 0);
    let faults =
        ["kills", "pauses", "partitions"].map(|kind| run.number(&format!("/faults/{kind}")));
    assert!(faults.iter().sum::<u64>() > 0, "{}", run.report);
    released::check_report("chaos-group", &run.output);
}

#[test]
fn a_series_has_a_row_for_each_seed() {
    let options = "--trace payments.csv --senders fixed --arms off --csv results.csv --svg plots";
    let run = Run::new(&format!("run {options} --seed 7 --seeds 2"));
    let read = |name: &str| fs::read_to_string(run.directory.path().join(name)).unwrap();
    assert_eq!(run.report["rows"][0]["metrics"]["failed_htlcs"]["mean"], 50.0, "{}", run.report);

    let digest = run.report["provenance"]["inputs"][0]["sha256"].as_str().unwrap();
    for seed in [7, 8] {
        assert!(read("results.csv").contains(&format!(",off,failed_htlcs,50,0,{seed},50,")));
        assert!(read(&format!("out/seed-{seed}/report.json")).contains(digest));
    }
    assert!(read("plots/cluster-failed_htlcs.svg").contains(digest));
}
