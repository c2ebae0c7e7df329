//! A few days of a group under `sim-cluster chaos --group --days`. The command fails on any finding
//! of its daily audit.

use debal_test_support::{command, needs};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

fn soak(directory: &Path, options: &str) -> Command {
    let mut soak = command(env!("CARGO_BIN_EXE_sim-cluster"), directory);
    soak.args(["chaos", "--group", "--out", "out"]).args(options.split(' '));
    soak
}

/// This seed has outages on its first day, and three days without traffic, which are short.
#[needs(faketime)]
#[test]
fn a_group_balances_and_rests_through_its_operators_faults() {
    let directory = tempfile::tempdir().unwrap();
    let output = soak(directory.path(), "--days 6 --seed 760 --json").output().unwrap();
    let progress = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{progress}");
    assert!(progress.contains("day 6/6"), "{progress}");

    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let soak = &report["group"]["soak"];
    let faults = json!({ "restore": 1, "reinstall": 1, "revoke": 1, "leave": 1, "join": 1 });
    assert_eq!(soak["operator_faults"], faults);
    for tested in ["cycles_with_loans", "shortages_removed", "days_at_rest"] {
        assert!(soak[tested].as_u64().unwrap() > 0, "{tested}\n{progress}");
    }
}

#[test]
fn days_are_refused_without_libfaketime() {
    let directory = tempfile::tempdir().unwrap();
    let mut soak = soak(directory.path(), "--days 6");
    let output = soak.env("SIM_CLUSTER_FAKETIME", "missing.so").output().unwrap();

    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{errors}");
    assert!(errors.contains("apt install libfaketime"), "{errors}");
    assert!(!directory.path().join("out").exists());
}
