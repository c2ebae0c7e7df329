//! The built program.
//!
//! Cargo builds a package's programs only for its integration tests. Without this one, the tests of
//! `sim-cluster bench` would start a second build to get `debal-lab`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../../../tests/released/commands.rs"]
mod commands;
#[path = "../../../tests/released/snapshot.rs"]
mod snapshot;

use std::process::Output;

fn bench(arguments: &[&str]) -> Output {
    let home = tempfile::tempdir().unwrap();
    let mut command = debal_test_support::command(env!("CARGO_BIN_EXE_debal-lab"), home.path());
    command.arg("bench").args(arguments).output().unwrap()
}

#[test]
fn each_benchmark_prints_json_on_request() {
    for number in [7, 9, 11, 12] {
        let help = bench(&[&format!("b{number}"), "--help"]);
        assert!(String::from_utf8(help.stdout).unwrap().contains("--json"), "b{number}");
    }
    assert_eq!(bench(&["b13"]).status.code(), Some(2));
}

#[test]
fn b12_balances_twelve_nodes_beside_its_rivals() {
    let command = "b12 --nodes 12 --seeds 1 --arms default,uniform --prices uniform=0 \
                   --demands none,triples --routes 1 --json";
    let output = bench(&command.split(' ').collect::<Vec<_>>());
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let methods = report["pieces"][0]["methods"].as_array().unwrap();
    let removed = |name: &str| {
        let method = methods.iter().find(|method| method["name"] == name).unwrap();
        method["removed_of_optimum"]["mean"].as_f64().unwrap()
    };

    assert_eq!(removed("no rebalancing"), 0.0);
    // The exact solution has no price for HTLCs, which leaves the last small cycles out.
    let without_price = removed("DEBAL, no forecast");
    assert!(without_price >= 0.85 * removed("our objective, exact"), "{report:#}");
    assert!(removed("DEBAL") >= 0.9 * without_price, "{report:#}");
    for name in ["DEBAL", "Revive, ideal", "Revive, model", "Pickhardt-Nowostawski"] {
        assert!(removed(name) > 0.0 && removed(name) <= 1.001, "{name}: {report:#}");
    }

    let methods = report["traffic"][0]["methods"].as_array().unwrap();
    let failed = |name: &str| {
        let method = methods.iter().find(|method| method["name"] == name).unwrap();
        method["failed"]["mean"].as_f64().unwrap()
    };
    for name in ["DEBAL", "Revive, model"] {
        assert!(failed(name) < failed("no rebalancing") / 2.0, "{name}: {report:#}");
    }

    let too_large = bench(&["b12", "--nodes", "201"]);
    assert!(String::from_utf8(too_large.stderr).unwrap().contains("fewer than 201"));
}

#[test]
fn b12_compares_the_levers_with_the_router_of_ldk() {
    let command = "b12 --nodes 20 --seeds 1 --epochs 4 --senders ldk --start mainnet \
                   --arms limits-only,limits --json";
    let output = bench(&command.split(' ').collect::<Vec<_>>());
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let methods = report["traffic"][0]["methods"].as_array().unwrap();
    let mean = |name: &str, figure: &str| {
        let method = methods.iter().find(|method| method["name"] == name).unwrap();
        method["second_half"][figure]["value"]["mean"].as_f64().unwrap()
    };

    assert_eq!(mean("no rebalancing", "updates_per_day"), 0.0);
    for name in ["Eclair's steps, model", "limits alone", "DEBAL, with limits"] {
        assert!(mean(name, "failed_htlcs") < mean("no rebalancing", "failed_htlcs"), "{name}");
        assert!(mean(name, "infeasible") <= mean(name, "failed"), "{name}");
    }
    // Every node is a member, so the fees are their income.
    let fee_ppm = mean("limits alone", "customer_fee_ppm");
    assert!((mean("limits alone", "members_income_ppm") - fee_ppm).abs() < 1e-6);

    let unseen = bench(&["b12", "--arms", "limits"]);
    assert!(String::from_utf8(unseen.stderr).unwrap().contains("needs --senders ldk"));
}

#[test]
fn b12_varies_the_forecast_and_the_price_of_an_arm() {
    let command = "b12 --nodes 12 --seeds 1 --epochs 3 --demands triples --routes 1 --no-rivals \
                   --arms uniform,counts,true-demand --prices uniform=4000000000 --json";
    let output = bench(&command.split(' ').collect::<Vec<_>>());
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let methods = report["traffic"][0]["methods"].as_array().unwrap();
    let htlcs = |name: &str| {
        let method = methods.iter().find(|method| method["name"] == name).unwrap();
        method["htlcs"].as_f64().unwrap()
    };

    assert!(htlcs("DEBAL, no forecast") < htlcs("DEBAL, counts alone"), "{report:#}");
    assert_ne!(htlcs("DEBAL, true demand"), htlcs("DEBAL, counts alone"));
    assert_eq!(bench(&["b12", "--prices", "uniform"]).status.code(), Some(2));
}

#[test]
fn the_released_commands_and_flags_of_debal_learn_are_kept() {
    let home = tempfile::tempdir().unwrap();
    commands::check("debal-learn", &|arguments| {
        let mut command = debal_test_support::command(env!("CARGO_BIN_EXE_debal-lab"), home.path());
        let output = command.arg("learn").args(arguments).output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    });
}
