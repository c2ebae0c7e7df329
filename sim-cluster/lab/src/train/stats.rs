//! Means with their 95 % confidence intervals, and the rows of an evaluation.

use debal_simulator::figures::Figure;
use serde::Serialize;
use std::collections::BTreeMap;

/// The results of one method: for each metric, one sample for each seed.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Row {
    pub method: String,
    /// The samples of each metric, in the order of the seeds.
    pub metrics: BTreeMap<String, Vec<f64>>,
}

impl Row {
    pub fn new(method: impl Into<String>) -> Self {
        Self { method: method.into(), metrics: BTreeMap::new() }
    }

    pub fn push(&mut self, metric: &str, sample: f64) {
        self.metrics.entry(metric.to_owned()).or_default().push(sample);
    }

    /// The [`interval`] of a metric, or `None` if it has no samples.
    pub fn interval(&self, metric: &str) -> Option<(f64, f64)> {
        self.metrics.get(metric).filter(|samples| !samples.is_empty()).map(|s| interval(s))
    }
}

/// The mean, and half the width of its 95 % interval. That is infinite for a single sample.
pub fn interval(samples: &[f64]) -> (f64, f64) {
    if samples.len() < 2 {
        return (samples.iter().sum(), f64::INFINITY);
    }
    let Figure { mean, ci95 } = Figure::of(samples);
    (mean, ci95)
}

/// The [`interval`] of the differences of paired samples.
pub(crate) fn paired(a: &[f64], b: &[f64]) -> (f64, f64) {
    let differences: Vec<f64> = a.iter().zip(b).map(|(x, y)| x - y).collect();
    interval(&differences)
}

/// Divides the sum of the pairs' first values by that of their second values. Also returns each
/// pair's relative deviation from that ratio, from which the delta method gives an interval.
pub(crate) fn ratio(pairs: impl Iterator<Item = (f64, f64)>) -> (f64, Vec<f64>) {
    let pairs: Vec<(f64, f64)> = pairs.collect();
    let (numerator, denominator) =
        pairs.iter().fold((0.0, 0.0), |sum, pair| (sum.0 + pair.0, sum.1 + pair.1));
    let deviation =
        |pair: &(f64, f64)| (pair.0 / numerator - pair.1 / denominator) * pairs.len() as f64;
    (numerator / denominator, pairs.iter().map(deviation).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_uses_students_t_distribution() {
        let (mean, half) = interval(&[1.0, 2.0, 3.0, 4.0, 5.0]);
        assert_eq!(mean, 3.0);
        assert!((half - 2.776 * 0.5_f64.sqrt()).abs() < 1e-3, "{half}");
        assert_eq!(interval(&[4.0]), (4.0, f64::INFINITY));
        assert_eq!(paired(&[3.0, 4.0], &[1.0, 2.0]), (2.0, 0.0));
    }
}
