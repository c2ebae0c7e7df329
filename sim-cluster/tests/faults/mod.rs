//! Faults on a group of real agents: by the buttons of the live page, and from outside.

mod buttons;

use crate::cluster::Cluster;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Two of these clusters at once would slow each other down by more than they save.
pub fn one_at_a_time() -> MutexGuard<'static, ()> {
    static CLUSTER: Mutex<()> = Mutex::new(());
    CLUSTER.lock().unwrap_or_else(PoisonError::into_inner)
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn cycles(timeline: &Value) -> impl Iterator<Item = &Value> {
    entries(&timeline["epochs"]).flat_map(|epoch| entries(&epoch["cycles"]))
}

pub fn assert_a_cycle_rolls_back_and_a_later_one_commits(timeline: &Value) {
    let mut cycles = cycles(timeline);
    let failed = cycles.find(|cycle| cycle["injected"] == true);
    let failed = failed.unwrap_or_else(|| panic!("no hop failed: {}", timeline["faults"]));
    assert_eq!(failed["outcome"], "rolled_back");
    assert!(failed["failed_hop"].is_u64(), "{failed}");
    for hop in entries(&failed["route"]) {
        assert!(hop["before_msat"].is_u64() && hop["before_msat"] == hop["after_msat"], "{failed}");
    }
    assert!(cycles.any(|cycle| cycle["outcome"] == "committed"), "{timeline}");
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
