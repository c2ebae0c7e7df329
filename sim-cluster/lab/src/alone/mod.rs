//! Experiments on one node that rebalances alone, by circular payments. B7 compares one command
//! with the optimum on small networks, and B9 measures a month of earnings.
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
use crate::benchmarks::figures::Figure;
use crate::benchmarks::report::{Column, Row};
use debal_types::{DAY_S, HOUR_S};

const fn column(metric: &'static str, heading: &'static str, digits: usize) -> Column {
    Column { metric, heading, digits, interval: false }
}

const fn with_interval(column: Column) -> Column {
    Column { interval: true, ..column }
}

fn row<const N: usize>(method: &str, metrics: [(&str, Figure); N]) -> Row {
    let metrics = metrics.into_iter().map(|(name, figure)| (name.to_owned(), figure)).collect();
    Row { method: method.to_owned(), metrics }
}

/// A figure without a confidence interval.
const fn exactly(mean: f64) -> Figure {
    Figure { mean, ci95: 0.0 }
}

fn mean<T>(all: &[T], value: impl Fn(&T) -> f64) -> Figure {
    Figure::of(&all.iter().map(value).collect::<Vec<_>>())
}

/// The ratio of two sums, with its interval by the delta method. It is zero unless the denominator
/// is positive.
fn ratio<T>(all: &[T], numerator: impl Fn(&T) -> f64, denominator: impl Fn(&T) -> f64) -> Figure {
    let denominator_mean = mean(all, &denominator).mean;
    if denominator_mean <= 0.0 {
        return exactly(0.0);
    }
    let ratio = mean(all, &numerator).mean / denominator_mean;
    let residuals = mean(all, |sample| numerator(sample) - ratio * denominator(sample));
    Figure { mean: ratio, ci95: residuals.ci95 / denominator_mean }
}

/// The error for a run in which DEBAL has failed or violated one of its rules.
fn broken(rule: impl ToString) -> BenchError {
    BenchError::Broken { method: "debal".to_owned(), rule: rule.to_string() }
}

/// Runs an experiment on one thread, which makes the simulated network deterministic.
fn drive<T>(work: impl Future<Output = Result<T, BenchError>>) -> Result<T, BenchError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(broken)?.block_on(async {
        // A rebalance handles Ctrl-C itself, and would end early with a wrong figure.
        tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => Err(BenchError::Usage("interrupted".to_owned())),
            done = work => done,
        }
    })
}
