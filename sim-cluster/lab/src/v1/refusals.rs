//! What members refuse of their leaders' plans, a row for each graph and seed.

use crate::tools::Failure;
use crate::tools::table::{Column, Table};
use debal_bench::refusals;
use debal_bench::states::State;
use debal_topology::balances::StartingBalances;
use std::path::PathBuf;

const COLUMNS: [Column; 8] = [
    ("graph", 5, true),
    ("seed", 4, true),
    ("planned", 7, true),
    ("refused_%", 9, true),
    ("committed", 9, true),
    ("moved_sat", 11, true),
    ("payments", 8, true),
    ("reasons", 20, false),
];

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Graph files; rows refer to them by their position in this list
    #[arg(required = true)]
    graphs: Vec<PathBuf>,
    /// Runs per graph
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// Epochs with payments
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    epochs: u64,
    /// Total number of payments
    #[arg(long, default_value_t = 1_200)]
    payments: usize,
    /// Price that members charge for liquidity, in ppm
    #[arg(long = "price", value_name = "PPM", default_value_t = 0)]
    price_ppm: u32,
    /// Print one JSON object per row instead of tables
    #[arg(long)]
    json: bool,
}

pub fn run(options: &Options) -> Result<(), Failure> {
    let Options { epochs, payments, price_ppm, .. } = *options;
    let graphs = options.graphs.iter().map(|file| debal_topology::load(file));
    let graphs = graphs.collect::<Result<Vec<_>, _>>()?;
    let table =
        Table::start(options.json, "refusals", &format!("Cycles of {epochs} epochs"), &COLUMNS);
    for (number, graph) in (1u32..).zip(&graphs) {
        for seed in 1..=options.seeds {
            let state = State::draw(graph, StartingBalances::Uniform, seed)?;
            let found =
                refusals::measure(&state, &refusals::Options { epochs, payments, price_ppm, seed });
            let reasons = found.reasons.iter().map(|(reason, count)| format!("{count} {reason}"));
            table.row(&[
                number.to_string(),
                seed.to_string(),
                found.planned.to_string(),
                format!("{:.1}", found.percent()),
                found.committed.to_string(),
                found.moved_sat.to_string(),
                found.payments.to_string(),
                reasons.collect::<Vec<_>>().join(", "),
            ]);
            if !found.violations.is_empty() {
                return Err(found.violations.join("\n").into());
            }
        }
    }
    Ok(())
}
