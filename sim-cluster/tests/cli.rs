//! The built program: exit codes, named refusals, and clusters of real agent processes.
//!
//! Refusals must come before anything starts; they are tested without a network.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod cluster;
mod days;
mod faults;
mod groups;
mod released;

use cluster::{PROGRAM, sim_cluster};

fn refused(arguments: &[&str], code: i32, words: &str) {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("bad.json"), "{\"nodes\":[]").unwrap();
    std::fs::write(directory.path().join("bad.csv"), "eur\nmany\n").unwrap();
    let output = sim_cluster(directory.path(), arguments);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {errors}");
    assert!(errors.contains(words), "{arguments:?}: {errors}");
    assert!(output.stdout.is_empty());
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 2, "nothing was made");
}

#[test]
fn wrong_usage_is_exit_code_two() {
    refused(&["dance"], 2, "dance");
    refused(&["run", "--seeds", "2", "--variant", "policy.thta=0.3"], 2, "policy.thta");
    refused(&["run", "--arms", "off", "--variant", "policy.theta=0.3"], 2, "--variant needs");
    refused(&["run", "--duration", "0"], 2, "not between 1 and 86400");
    refused(&["run", "--nodes", "1"], 2, "1 is not in 2..=100");
    refused(&["run", "--nodes", "13"], 2, "has 12 nodes, fewer than 13");
    refused(&["run", "--backend", "cln"], 2, "possible values: ldk, lnd");
    refused(&["run", "--members", "13"], 2, "there are 12 nodes");
    refused(&["chaos", "--minutes", "0"], 2, "not between 0.01 and 1440");
    refused(&["run", "--nodes", "2", "--demand", "drift"], 2, "at least 3 nodes");
}

#[test]
fn invalid_input_is_exit_code_three_with_file_place_and_fix() {
    refused(&["run", "--topology", "missing.gz"], 3, "missing.gz");
    refused(&["run", "--topology", "bad.json"], 3, "bad.json, line 1");
    refused(&["run", "--trace", "bad.csv"], 3, "bad.csv, line 2, column eur");
    refused(&["report", "."], 3, "report.json");
}

#[test]
fn a_run_without_lnd_names_the_command_that_makes_it() {
    let directory = tempfile::tempdir().unwrap();
    for command in ["run", "up"] {
        let output = debal_test_support::command(PROGRAM, directory.path())
            .env("DEBAL_LND_BIN", directory.path())
            .args([command, "--backend", "lnd"])
            .output()
            .unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{errors}");
        assert!(errors.contains("tests/lnd/build.sh"), "{errors}");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing was made");
    }
}

#[test]
fn the_agent_is_in_the_same_executable() {
    let directory = tempfile::tempdir().unwrap();
    let output = sim_cluster(directory.path(), &["debal", "--version"]);
    assert!(output.status.success());
    let expected = concat!("debal ", env!("CARGO_PKG_VERSION"));
    assert!(String::from_utf8(output.stdout).unwrap().starts_with(expected));
}
