//! The built program: exit codes, named refusals, and one small cluster of real agent processes.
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
    refused(&["run", "--duration", "0"], 2, "not between 1 and 86400");
    refused(&["run", "--nodes", "1"], 2, "1 is not in 2..=100");
    refused(&["run", "--nodes", "13"], 2, "has 12 nodes, fewer than 13");
    refused(&["run", "--backend", "cln"], 2, "--backend cln");
    refused(&["run", "--backend", "ledger", "--knowing-arm"], 2, "summaries in every arm");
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
    for command in ["run", "rings"] {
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
fn the_help_names_version_1_commands_in_one_line() {
    let directory = tempfile::tempdir().unwrap();
    let help = String::from_utf8(sim_cluster(directory.path(), &["--help"]).stdout).unwrap();
    for command in ["rings", "fairness", "models"] {
        let lines: Vec<&str> = help.lines().filter(|line| line.contains(command)).collect();
        assert!(matches!(lines[..], [line] if line.starts_with("For version 1")), "{help}");
        assert!(sim_cluster(directory.path(), &[command, "--help"]).status.success());
    }
}

#[test]
fn a_run_of_version_1_names_the_command_for_a_group() {
    refused(&["run", "--backend", "ledger", "--knowing-arm"], 2, "use `sim-cluster run`");
    refused(&["chaos", "--backend", "lnd"], 2, "use `sim-cluster chaos --group`");

    let directory = tempfile::tempdir().unwrap();
    let has_note = |line: &str| {
        let output = sim_cluster(directory.path(), &line.split(' ').collect::<Vec<_>>());
        String::from_utf8(output.stderr).unwrap().contains("version 1")
    };
    assert!(has_note("simulate --seeds 1 --nodes 3"));
    assert!(!has_note("simulate --seeds 1 --groups"));
    assert!(!has_note("run --members 13"));
}

#[test]
fn the_agent_is_in_the_same_executable() {
    let directory = tempfile::tempdir().unwrap();
    let output = sim_cluster(directory.path(), &["debal", "--version"]);
    assert!(output.status.success());
    let expected = concat!("debal ", env!("CARGO_PKG_VERSION"));
    assert!(String::from_utf8(output.stdout).unwrap().starts_with(expected));
}

#[test]
fn a_small_cluster_of_real_agents_pays_and_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let line = ["run", "--nodes", "4", "--duration", "4", "--epoch-ms", "2000", "--out", "o"];
    let words = [&line[..], &["--backend", "ledger", "--json"]].concat();
    let output = sim_cluster(directory.path(), &words);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    assert!(!errors.contains('\u{1b}'), "no colours where there is no terminal: {errors}");
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["audit"]["lost_msat"], 0);
    assert_eq!(report["audit"]["violations"], 0);
    assert_eq!(report["topology"]["nodes"], 4);
    assert_eq!(report["settings"]["dag_share"], 0.05);
    for arm in ["off", "on"] {
        assert!(report["arms"][arm]["succeeded"].as_u64().unwrap() > 0, "{report}");
    }
    let made: Vec<_> = std::fs::read_dir(directory.path().join("o")).unwrap().collect();
    assert_eq!(made.len(), 2, "the two reports, and no agent's directory");

    let again = sim_cluster(directory.path(), &["report", "o"]);
    let table = String::from_utf8(again.stdout).unwrap();
    assert!(again.status.success() && table.contains("lost, msat"));
    assert!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
}

#[test]
fn a_small_cluster_pays_over_real_lightning_nodes_and_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let line = ["run", "--nodes", "4", "--duration", "4", "--epoch-ms", "2000", "--knowing-arm"];
    let more = ["--swaps", "--payments-per-second", "4", "--out", "o", "--json"];
    let output = sim_cluster(directory.path(), &[&line[..], &more].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["audit"]["lost_msat"], 0);
    assert_eq!(report["audit"]["violations"], 0);
    assert_eq!(report["lightning"]["forced_closes"], 0);
    released::check_report("run", &output);
    assert_eq!(report["settings"]["dag_share"], 0.45);
    assert_eq!(report["gain"]["knowing_arm"]["payments"], report["arms"]["off"]["payments"]);
    assert!(report["lightning"]["chain_fees_sat"].as_u64().unwrap() > 0);
    for arm in ["off", "on"] {
        assert!(report["arms"][arm]["succeeded"].as_u64().unwrap() > 0, "{report}");
    }
}

#[test]
fn a_cluster_whose_members_die_under_their_legs_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let line = ["chaos", "--backend", "ldk", "--nodes", "4", "--minutes", "0.25", "--json"];
    let output = sim_cluster(directory.path(), &[&line[..], &["--epoch-ms", "1500"]].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let none = ["lost_msat", "open_locks", "partial_cycles", "channels_lost", "unexplained_msat"];
    assert!(none.iter().all(|name| report[name] == 0), "{report}");
    assert!(report["blocks"].as_u64().unwrap() > 0, "{report}");
    released::check_report("chaos", &output);
}

#[test]
fn legs_and_circular_payments_go_around_the_same_ring() {
    let directory = tempfile::tempdir().unwrap();
    let line = ["rings", "--backend", "ldk", "--rounds", "4", "--json"];
    let output = sim_cluster(directory.path(), &line);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let figures: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(figures["lost_msat"], 0);
    released::check_report("rings", &output);
    assert!(figures["ratio_p50"].as_f64().unwrap() > 0.0, "{figures}");
    assert_eq!(figures["at_once_committed"], figures["at_once"]);
}
