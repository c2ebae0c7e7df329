//! Converts the samples of experiment B12's runs without customers to rows for the result files,
//! with one value for each seed.

use super::{Series, failed_cycles};
use crate::train::b12::measures::Sample;
use sim_cluster::results::{Measured, Row};

/// The metric and the title of each plot.
pub(super) const PLOTS: [(&str, &str); 3] = [
    ("removed", "Imbalance removed from the members' channels, %"),
    ("below_theta", "Channels below theta, %"),
    ("htlcs", "HTLCs of rebalancing"),
];

/// A quantity of one method and seed.
struct Metric {
    key: &'static str,
    /// Returns `None` for a method that has no such figure.
    value: fn(&Sample) -> Option<f64>,
}

const METRICS: [Metric; 8] = [
    Metric { key: "removed", value: |run| Some(100.0 * run.removed_sat / run.imbalance_sat) },
    Metric { key: "removed_sat", value: |run| Some(run.removed_sat) },
    Metric { key: "below_theta", value: |run| Some(100.0 * run.below_theta) },
    Metric { key: "delivered", value: |run| Some(100.0 * run.delivered) },
    Metric { key: "cycles", value: |run| Some(run.effort?.cycles as f64) },
    Metric { key: "htlcs", value: |run| Some(run.effort?.htlcs as f64) },
    Metric { key: "failed_cycles", value: |run| run.group.as_ref().map(failed_cycles) },
    Metric { key: "external_fees_sat", value: |run| Some(run.group.as_ref()?.external_fees_sat) },
];

/// A row for each method. Every seed must have the same methods.
pub(super) fn rows(by_seed: &[Vec<Sample>]) -> Vec<Row> {
    let row = |&Sample { name, .. }: &Sample| {
        let samples = Series::named(by_seed, name).0;
        let measure = |metric: &Metric| {
            let values = samples.iter().copied().map(metric.value).collect::<Option<_>>()?;
            Some((metric.key.to_owned(), Measured::of(values)))
        };
        let metrics = METRICS.iter().filter_map(measure).collect();
        Row { method: name.to_owned(), metrics, seeds: Vec::new() }
    };
    by_seed.first().into_iter().flatten().map(row).collect()
}
