//! Measures the CPU time and memory of each feature beside a scripted lnd, at the usual size and at
//! ten times that. With `DEBAL_OLD_BIN`, that program takes turns with this one.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../common/mod.rs"]
mod common;
mod features;
mod meter;
mod node;

use clap::Parser;
use meter::Usage;
use std::path::PathBuf;

#[derive(Parser)]
struct Options {
    /// The number of runs of each program.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The sizes of the node, as multiples of the usual one.
    #[arg(long, value_delimiter = ',', default_value = "1,10")]
    sizes: Vec<u64>,
    /// Cargo passes this flag.
    #[arg(long, hide = true)]
    bench: bool,
}

/// A feature's usage in one run.
struct Measurement {
    feature: &'static str,
    usage: Usage,
}

/// The runs of one program. All have the same features in the same order.
struct Runs(Vec<Vec<Measurement>>);

impl Runs {
    fn values(&self, feature: usize, value: fn(Usage) -> f64) -> Vec<f64> {
        self.0.iter().map(|run| value(run[feature].usage)).collect()
    }
}

/// The mean, and half the range.
fn summary(values: &[f64], decimals: usize) -> String {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let highest = values.iter().copied().fold(f64::MIN, f64::max);
    let lowest = values.iter().copied().fold(f64::MAX, f64::min);
    format!("{mean:.decimals$} ±{:.decimals$}", (highest - lowest) / 2.0)
}

fn print_table(size: u64, programs: &[Runs]) {
    let header = ["feature", "CPU s", "MB", "old, CPU s", "old, MB"];
    let mut rows: Vec<Vec<String>> =
        vec![header[..=2 * programs.len()].iter().map(ToString::to_string).collect()];
    for (index, first) in programs[0].0[0].iter().enumerate() {
        let mut row = vec![first.feature.to_owned()];
        for runs in programs {
            row.push(summary(&runs.values(index, |usage| usage.cpu_s), 3));
            row.push(summary(&runs.values(index, |usage| usage.memory_mb), 0));
        }
        rows.push(row);
    }
    println!("\n{} channels, {} forwards", node::CHANNELS * size, node::FORWARDS * size);
    for row in rows {
        let cells: Vec<String> = row[1..].iter().map(|cell| format!("{cell:>14}")).collect();
        println!("{:<24}{}", row[0], cells.concat());
    }
}

fn main() {
    let options = Options::parse();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut programs = vec![PathBuf::from(common::CURRENT_PROGRAM)];
    programs.extend(std::env::var_os("DEBAL_OLD_BIN").map(|_| common::old_program()));

    for size in options.sizes {
        let mut runs: Vec<Runs> = programs.iter().map(|_| Runs(Vec::new())).collect();
        for round in 1..=options.rounds.max(1) {
            for (program, runs) in programs.iter().zip(&mut runs) {
                eprintln!("size {size}, round {round}: {}", program.display());
                let lnd = runtime.block_on(node::start(size));
                runs.0.push(features::measure(program, &lnd));
            }
        }
        print_table(size, &runs);
    }
}
