//! Mean and 95 % interval of a few samples, and rows of a table.
//!
//! It must never report an interval of one sample: that is infinite.

use debal_simulator::figures::Figure;
use serde::Serialize;
use std::collections::BTreeMap;

/// One method of an experiment: every metric with one sample a seed, in the order of the seeds.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Row {
    /// The method's name.
    pub method: String,
    /// Metric -> samples.
    pub metrics: BTreeMap<String, Vec<f64>>,
}

impl Row {
    /// A row without metrics.
    pub fn new(method: impl Into<String>) -> Self {
        Self { method: method.into(), metrics: BTreeMap::new() }
    }

    /// Adds one sample.
    pub fn push(&mut self, metric: &str, sample: f64) {
        self.metrics.entry(metric.to_owned()).or_default().push(sample);
    }

    /// Mean and half-width of the 95 % interval of a metric; nothing if it has no samples.
    pub fn interval(&self, metric: &str) -> Option<(f64, f64)> {
        self.metrics.get(metric).filter(|samples| !samples.is_empty()).map(|s| interval(s))
    }
}

/// Mean and half-width of the 95 % interval of the mean.
pub fn interval(samples: &[f64]) -> (f64, f64) {
    if samples.len() < 2 {
        return (samples.iter().sum(), f64::INFINITY);
    }
    let Figure { mean, ci95 } = Figure::of(samples);
    (mean, ci95)
}

/// [`interval`] of the differences of paired samples.
pub(crate) fn paired(a: &[f64], b: &[f64]) -> (f64, f64) {
    let differences: Vec<f64> = a.iter().zip(b).map(|(x, y)| x - y).collect();
    interval(&differences)
}

/// One sum over another, and each seed's relative deviation from that (the delta method).
pub(crate) fn ratio(pairs: impl Iterator<Item = (f64, f64)>) -> (f64, Vec<f64>) {
    let pairs: Vec<(f64, f64)> = pairs.collect();
    let (over, under) = pairs.iter().fold((0.0, 0.0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    let deviation = |it: &(f64, f64)| (it.0 / over - it.1 / under) * pairs.len() as f64;
    (over / under, pairs.iter().map(deviation).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_is_students() {
        let (mean, half) = interval(&[1.0, 2.0, 3.0, 4.0, 5.0]);
        assert_eq!(mean, 3.0);
        assert!((half - 2.776 * 0.5_f64.sqrt()).abs() < 1e-3, "{half}");
        assert_eq!(interval(&[4.0]), (4.0, f64::INFINITY));
        assert_eq!(paired(&[3.0, 4.0], &[1.0, 2.0]), (2.0, 0.0));
    }
}
