//! Checks the documented results of B7 and B9, at a size that takes seconds.

#![allow(clippy::unwrap_used)]

use super::{forecasts, month, ordinary, small, sparse};
use crate::train::experiment::Experiment;
use debal_learn::needs::{self, NeedModel};
use sim_cluster::cli::SparseVariant;
use sim_cluster::results::{Report, table};

fn figure(report: &Report, method: &str, metric: &str) -> f64 {
    report.rows.iter().find(|row| row.method == method).unwrap().figure(metric).unwrap().mean
}

fn assert_fits_80_columns(table: &str) {
    assert!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
}

#[test]
fn debal_comes_near_the_optimum_and_the_other_tools_near_their_real_htlcs() {
    let cases = small::measured().unwrap();
    let at =
        |share| cases.iter().filter(|case| figure(case, "debal", "of_optimum") >= share).count();
    assert!(at(95.0) >= 5 && at(85.0) == 6, "{cases:?}");
    for case in &cases {
        assert!(figure(case, "debal", "ppm") <= 1.2 * figure(case, "optimum", "ppm"), "{case:?}");
    }
    for tool in super::tools::Tool::ALL {
        let sum = |metric| cases.iter().map(|case| figure(case, tool.name(), metric)).sum::<f64>();
        assert!((sum("htlcs") / sum("real_htlcs") - 1.0).abs() <= 0.25, "{tool:?}");
    }
    assert_fits_80_columns(&table(&cases[0], &small::CASE));
}

#[test]
fn a_node_whose_payments_flow_one_way_earns_more_with_rebalancing() {
    let model = NeedModel::read(needs::MODEL).unwrap();
    let options = month::Options {
        seeds: 1..=2,
        days: 14,
        every_h: 24,
        model: &model,
        has_payback_limit: true,
        experiment: &Experiment::default(),
    };
    let report = month::run(None, false, &options, &mut |_| {}).unwrap();
    for arm in ["one way", "one way, learned"] {
        assert!(figure(&report, arm, "gain_percent") > 0.0, "{arm}: {report:?}");
    }
    assert_fits_80_columns(&table(&report, &month::COLUMNS));
    assert!(figure(&report, "router", "depletion_brier") > 0.0, "{report:?}");
}

#[test]
fn the_sparse_node_has_paired_arms_and_scored_forecasts() {
    let model = NeedModel::read(needs::MODEL).unwrap();
    let options = month::Options {
        seeds: 2..=2,
        days: 7,
        every_h: 24,
        model: &model,
        has_payback_limit: true,
        experiment: &Experiment::default(),
    };
    let report = sparse::run(&[SparseVariant::Base], &options, &mut |_| {}).unwrap();
    let base = |metric: &str| figure(&report, "base", metric);
    for arm in ["rebalancing", "fees"] {
        let ratio = base(&format!("{arm}_sat")) / base("off_sat");
        assert!((base(&format!("{arm}_over_off")) - ratio).abs() < 1e-9, "{report:?}");
        assert!(base(&format!("{arm}_spent_sat")) > 0.0, "{report:?}");
    }
    assert_ne!(base("fees_sat"), base("rebalancing_sat"));
    assert!(base("lndg_spent_sat") > 0.0, "{report:?}");
    let fees_over_off = base("fees_over_lndg") * base("lndg_over_off");
    assert!((fees_over_off - base("fees_over_off")).abs() < 1e-9, "{report:?}");
    // Without a budget, balancing every channel costs more than the first week earns.
    assert!(base("proportional_over_off") < 0.0, "{report:?}");
    assert_eq!(base("fees_over_proportional"), 0.0);
    assert!(base("demand_error") > 0.0, "{report:?}");
    assert_fits_80_columns(&table(&report, &sparse::COLUMNS));
    assert_fits_80_columns(&table(&report, &sparse::RIVAL_COLUMNS));
    assert_fits_80_columns(&table(&report, &forecasts::COLUMNS));
    assert_fits_80_columns(&table(
        &sparse::beside_real_node(&report).unwrap(),
        &sparse::STATISTICS_COLUMNS,
    ));
}

#[test]
fn the_agent_keeps_up_with_an_attentive_operator_at_a_low_and_at_a_high_local_share() {
    let model = NeedModel::read(needs::MODEL).unwrap();
    for (seed, kind) in [(25, "10-30 % local"), (21, "70-90 % local")] {
        let options = month::Options {
            seeds: seed..=seed,
            days: 30,
            every_h: ordinary::EVERY_H,
            model: &model,
            has_payback_limit: true,
            experiment: &Experiment::default(),
        };
        let report = ordinary::run(&options, &mut |_| {}).unwrap();

        assert!(figure(&report, kind, "off_over_attentive") < 0.1, "{report:?}");
        assert!(figure(&report, kind, "debal_over_attentive") > 0.95, "{report:?}");
        assert_fits_80_columns(&table(&report, &ordinary::COLUMNS));
    }
}
