//! The built program.
//!
//! Cargo builds a package's programs only for its integration tests. Without this one, the tests of
//! `sim-cluster bench` would start a second build to get `debal-lab`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../../../tests/released/commands.rs"]
mod commands;
#[path = "../../../tests/released/snapshot.rs"]
mod snapshot;

#[path = "cli/own_data.rs"]
mod own_data;

use serde_json::Value;
use std::process::Output;

fn bench(arguments: &[&str]) -> Output {
    let home = tempfile::tempdir().unwrap();
    let mut command = debal_test_support::command(env!("CARGO_BIN_EXE_debal-lab"), home.path());
    command.arg("bench").args(arguments).output().unwrap()
}

/// Runs B12 on one seed, and returns its report.
fn b12(options: &str) -> Value {
    let command = format!("b12 --seeds 1 --json {options}");
    let output = bench(&command.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The mean of a method's metric in the first result of a section of B12's report.
fn mean(report: &Value, section: &str, name: &str, metric: &str) -> f64 {
    let methods = report[section][0]["methods"].as_array().unwrap();
    let method = methods.iter().find(|method| method["name"] == name).unwrap();
    method[metric]["mean"].as_f64().unwrap()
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
    let report = b12(
        "--nodes 12 --arms default,uniform --prices uniform=0 --demands none,triples --routes 1",
    );
    let removed = |name| mean(&report, "pieces", name, "removed_of_optimum");

    assert_eq!(removed("no rebalancing"), 0.0);
    // The exact solution has no price for HTLCs, which leaves the last small cycles out.
    let without_price = removed("DEBAL, no forecast");
    assert!(without_price >= 0.85 * removed("our objective, exact"), "{report:#}");
    assert!(removed("DEBAL") >= 0.9 * without_price, "{report:#}");
    for name in ["DEBAL", "Revive, ideal", "Revive, model", "Pickhardt-Nowostawski"] {
        assert!(removed(name) > 0.0 && removed(name) <= 1.001, "{name}: {report:#}");
    }

    let failed = |name| mean(&report, "traffic", name, "failed");
    for name in ["DEBAL", "Revive, model"] {
        assert!(failed(name) < failed("no rebalancing") / 2.0, "{name}: {report:#}");
    }

    let too_large = bench(&["b12", "--nodes", "201"]);
    assert!(String::from_utf8(too_large.stderr).unwrap().contains("fewer than 201"));
}

#[test]
fn b12_compares_the_levers_with_the_router_of_ldk() {
    let report =
        b12("--nodes 20 --epochs 4 --senders ldk --start mainnet --arms limits-only,limits");
    let mean = |name, metric| mean(&report, "traffic", name, metric);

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
fn b12_wallets_see_limits_only_after_two_hours() {
    let wallets = "--nodes 12 --epochs 4 --senders wallets --no-rivals --arms limits-only,limits";
    let failed_htlcs = |report: &Value, name| mean(report, "traffic", name, "failed_htlcs");

    let late = b12(wallets);
    assert_eq!(late["traffic"][0]["gossip_minutes"], 120);
    assert!(failed_htlcs(&late, "DEBAL, with limits") < failed_htlcs(&late, "limits alone"));

    let prompt = b12(&format!("{wallets} --gossip-minutes 0"));
    assert!(failed_htlcs(&prompt, "limits alone") < failed_htlcs(&late, "limits alone"));
}

#[test]
fn b12_ring_pays_for_its_channels_unless_that_is_forbidden() {
    let report = b12("--nodes 50 --cut walk --members ring --epochs 18 --payments-per-day 200 \
                      --senders ldk --start mainnet --no-rivals --arms limits,unpaid");
    let paid_sat = |name| mean(&report, "traffic", name, "inner_costs_sat");

    assert!(paid_sat("DEBAL, with limits") > 0.0, "{report:#}");
    assert_eq!(paid_sat("DEBAL, unpaid"), 0.0);
    assert!(mean(&report, "traffic", "no rebalancing", "depleted") > 0.0);
}

#[test]
fn b12_varies_the_forecast_and_the_price_of_an_arm() {
    let report = b12("--nodes 12 --epochs 3 --demands triples --routes 1 --no-rivals \
                      --arms uniform,counts,true-demand --prices uniform=4000000000");
    let htlcs = |name| mean(&report, "traffic", name, "htlcs");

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
