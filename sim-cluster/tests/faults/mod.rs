//! Faults by name on a group of real agents: on a schedule, and by the buttons of the live page.

mod buttons;
mod cluster;

use crate::sim_cluster;
use cluster::Cluster;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Two of these clusters at once would slow each other down by more than they save.
fn one_at_a_time() -> MutexGuard<'static, ()> {
    static CLUSTER: Mutex<()> = Mutex::new(());
    CLUSTER.lock().unwrap_or_else(PoisonError::into_inner)
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn leader_of(epoch: &Value) -> Option<&str> {
    let election = &epoch["election"];
    let winner = entries(&election["claims"]).find(|claim| claim["key"] == election["leader"]);
    winner?["alias"].as_str()
}

fn assert_another_member_leads_within_two_epochs(timeline: &Value) {
    let kill = entries(&timeline["faults"]).find(|fault| fault["fault"] == "kill-leader").unwrap();
    let effect = kill["effect"].as_str().unwrap();
    assert!(effect.starts_with("Killed"), "{effect}");
    let killed_in = kill["epoch"].as_u64().unwrap();
    let mut leaders = entries(&timeline["epochs"])
        .filter(|epoch| (killed_in + 1..=killed_in + 2).contains(&epoch["epoch"].as_u64().unwrap()))
        .filter_map(leader_of);
    assert!(leaders.any(|leader| !effect.contains(leader)), "{timeline}");
}

fn assert_a_cycle_rolls_back_and_a_later_one_commits(timeline: &Value) {
    let mut cycles = entries(&timeline["epochs"]).flat_map(|epoch| entries(&epoch["cycles"]));
    let failed = cycles.find(|cycle| cycle["injected"] == true);
    let failed = failed.unwrap_or_else(|| panic!("no hop failed: {}", timeline["faults"]));
    assert_eq!(failed["outcome"], "rolled_back");
    assert!(failed["failed_hop"].is_u64(), "{failed}");
    for hop in entries(&failed["route"]) {
        assert!(hop["before_msat"].is_u64() && hop["before_msat"] == hop["after_msat"], "{failed}");
    }
    assert!(cycles.any(|cycle| cycle["outcome"] == "committed"), "{timeline}");
}

fn assert_each_payment_has_one_attempt(arm: &Value) {
    let [payments, succeeded, failed_attempts] =
        ["payments", "succeeded", "failed_attempts"].map(|name| arm[name].as_u64().unwrap());
    assert!(succeeded > 0 && failed_attempts > 0, "{arm}");
    assert_eq!(succeeded + failed_attempts, payments, "{arm}");
    assert!(arm["fees_msat"].as_u64().unwrap() > 0, "no payment was forwarded: {arm}");
}

/// Six nodes in overlapping triangles at 90/10, one of which is left whichever member is killed and
/// whichever hop fails. Of each two probes, one fits its route of two hops and the other cannot.
/// Payments between the probes drain the channels again, so that later plans have work.
fn write_network_and_payments(directory: &Path) {
    let mut network = "node1,node2,capacity_sat,balance1_sat,fee_ppm\n".to_owned();
    let mut probes = String::new();
    let mut drains = String::new();
    for node in 0..6 {
        let [next, second, opposite] = [1, 2, 3].map(|step| (node + step) % 6);
        network +=
            &format!("{node},{next},4000000,3600000,10\n{node},{second},4000000,400000,10\n");
        drains += &format!("{next},{node},1200000\n{node},{second},1200000\n");
        probes += &format!("{node},{opposite},10000\n{node},{opposite},3900000\n");
    }

    let payments = format!("sender,recipient,amount_sat\n{probes}{drains}{probes}");
    std::fs::write(directory.join("network.csv"), network).unwrap();
    std::fs::write(directory.join("payments.csv"), payments).unwrap();
}

/// With a fee limit of 0, no cycle passes a member whose summary is missing, so the leader knows
/// every balance.
#[test]
fn a_group_outlives_its_leader_and_a_failed_hop_and_credits_no_known_balance_to_the_gnn() {
    let _turn = one_at_a_time();
    let directory = tempfile::tempdir().unwrap();
    write_network_and_payments(directory.path());
    let line = "run --topology network.csv --members all --arms together --theta 0.3 --json \
                --trace payments.csv --payments-per-second 1.5 --senders fixed \
                --set caps.fee_max_ppm=0 --fault kill-leader@0 --fault fail-hop@0";
    let output = sim_cluster(directory.path(), &line.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["audit"]["lost_msat"], 0);
    assert_eq!(report["settings"]["theta"], 0.3);
    assert_eq!(report["settings"]["arms"], serde_json::json!(["together"]));
    assert!(report["arms"]["off"].is_null());
    assert_another_member_leads_within_two_epochs(&report["group"]["timeline"]);
    assert_a_cycle_rolls_back_and_a_later_one_commits(&report["group"]["timeline"]);
    assert_each_payment_has_one_attempt(&report["arms"]["on"]);

    let again = sim_cluster(directory.path(), &["report", "cluster-run", "--json"]);
    assert_eq!(again.stdout, output.stdout);
    let page = std::fs::read_to_string(directory.path().join("cluster-run/report.html")).unwrap();
    assert!(page.contains("✕ failed") && page.contains("Every balance is unchanged"));

    assert_eq!(report["cycles"]["scored_by_model"], 0);
    assert!(page.contains("all balances known") && page.contains("The goal is balance"));
    let table = sim_cluster(directory.path(), &["report", "cluster-run"]).stdout;
    for text in [page, String::from_utf8(table).unwrap()] {
        assert!(text.contains("imbalance no cycle can remove"), "{text}");
        assert!(!text.contains("GNN") && !text.contains("neural"), "{text}");
    }
}

#[test]
fn an_agent_that_dies_leaves_a_report_with_the_cause() {
    let line = "run --nodes 4 --arms together --duration 3600 --payments-per-second 1 --slowdown 1";
    let mut cluster = Cluster::start(&line.split(' ').collect::<Vec<_>>(), "/3600 s");
    let pid = cluster.query_member(&["status"])["pid"].as_i64().unwrap();
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
    let report = cluster.report_after_exit(1);
    let cause = report["group"]["failure"].as_str().unwrap();
    assert!(cause.contains("the agent of") && cause.contains("SIGKILL"), "{cause}");
}
