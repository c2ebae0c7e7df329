//! The interface that scripts rely on in the released `sim-cluster`. The snapshots are in
//! `tests/released`.

#[path = "../../../tests/released/commands.rs"]
mod commands;
#[path = "../../../tests/released/snapshot.rs"]
mod snapshot;

use super::sim_cluster;
use snapshot::{Snapshot, output_facts};
use std::process::Output;

/// Checks the JSON report of a command that another test ran.
pub fn check_report(command: &str, output: &Output) {
    let mut snapshot = Snapshot::open(&format!("report-{command}"));
    // Null figures, empty lists and the keys of tallies depend on how a short run went.
    let varying = [":", "[", "*", "failures.", "marks.", "refusals."];
    let facts = output_facts(output).into_iter();
    let names = facts.filter(|fact| !varying.iter().any(|part| fact.contains(part)));
    snapshot.check(command, names.collect());
    snapshot.finish();
}

#[test]
fn commands_and_flags_are_kept() {
    let directory = tempfile::tempdir().unwrap();
    commands::check("sim-cluster", &|arguments| {
        let output = sim_cluster(directory.path(), arguments);
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    });
}
