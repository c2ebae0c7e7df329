//! Experiments on one node that rebalances alone, by circular payments. Experiment B7 compares one
//! run of `debal rebalance` with the optimum on small networks, and B9 measures a month of
//! earnings.
//!
//! DEBAL's rows come from the product's own code, which sees no balance but its own.

pub mod forecasts;
mod job;
pub mod month;
mod networks;
mod node;
pub mod ordinary;
mod run;
pub mod small;
pub mod sparse;
#[cfg(test)]
mod tests;
mod tools;
mod traffic;

use crate::benchmarks::BenchError;
use debal_types::{DAY_S, HOUR_S};
use sim_cluster::results::{Column, Measured, Row};

const fn column(metric: &'static str, heading: &'static str, digits: usize) -> Column {
    Column { metric, heading, digits, interval: false }
}

const fn with_interval(column: Column) -> Column {
    Column { interval: true, ..column }
}

fn row<const N: usize>(method: &str, metrics: [(&str, Measured); N]) -> Row {
    let metrics = metrics.into_iter().map(|(name, figure)| (name.to_owned(), figure)).collect();
    Row { method: method.to_owned(), metrics, seeds: Vec::new() }
}

/// A figure without a confidence interval.
const fn exactly(mean: f64) -> Measured {
    Measured { mean, ci95: 0.0, by_seed: Vec::new() }
}

fn mean<T>(all: &[T], value: impl Fn(&T) -> f64) -> Measured {
    Measured::of(all.iter().map(value).collect())
}

/// The ratio of two sums, with its confidence interval by the delta method. It is zero unless the
/// denominator is positive.
fn ratio<T>(all: &[T], numerator: impl Fn(&T) -> f64, denominator: impl Fn(&T) -> f64) -> Measured {
    let denominator_mean = mean(all, &denominator).mean;
    if denominator_mean <= 0.0 {
        return exactly(0.0);
    }
    let ratio = mean(all, &numerator).mean / denominator_mean;
    let residuals = mean(all, |sample| numerator(sample) - ratio * denominator(sample));
    let by_seed = all.iter().map(|sample| numerator(sample) / denominator(sample)).collect();
    Measured { mean: ratio, ci95: residuals.ci95 / denominator_mean, by_seed }
}

/// The error for a run in which DEBAL has failed or violated one of its rules.
fn broken(rule: impl ToString) -> BenchError {
    BenchError::Broken { method: "debal".to_owned(), rule: rule.to_string() }
}

/// Runs an experiment on one thread, which makes the simulated network deterministic.
fn drive<T>(work: impl Future<Output = Result<T, BenchError>>) -> Result<T, BenchError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(broken)?.block_on(async {
        // Abort the experiment on Ctrl-C. A rebalance would otherwise catch the signal itself, end
        // early, and leave a wrong figure in the results.
        tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => Err(BenchError::Usage("interrupted".to_owned())),
            done = work => done,
        }
    })
}
