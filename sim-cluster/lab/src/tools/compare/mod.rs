//! Compares the planner with other solvers, on identical instances and in one run.
//!
//! A solver that is not installed is skipped, and no time is shown for a wrong answer.

mod charges;
mod clock;
mod flows;
mod growth;
mod hubs;
mod instances;
mod peers;
mod warm;

use super::{Failure, flow_families};
use clap::builder::RangedU64ValueParser;
use peers::Peers;
use sim_cluster::error::ClusterError;

/// The generators of flow problems need nodes between their sources and sinks.
const MIN_FLOW_ARCS: usize = 100;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The measurement to run
    #[arg(default_value = "all")]
    #[arg(value_parser = ["flows", "charges", "hubs", "warm", "pricing", "growth", "all"])]
    what: String,
    /// Runs per solver, interleaved; the best and the median are shown
    #[arg(long, default_value_t = 5)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    runs: usize,
    /// Time limit for a problem with fixed charges, in seconds
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(..=86_400))]
    seconds: u64,
    /// Arcs for `flows` (100000); maximum for `growth` (1000000), `charges` (5000) and `hubs`
    #[arg(long, value_parser = RangedU64ValueParser::<usize>::new().range(..=10_000_000))]
    arcs: Option<usize>,
    /// Seed of the generated instances
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Also solve the problem files in this directory, with fixed charges
    #[arg(long, value_name = "DIR")]
    instances: Option<String>,
    /// Output file for the plot of `growth`
    #[arg(long, value_name = "FILE")]
    svg: Option<String>,
    /// Print one JSON object per row instead of tables
    #[arg(long)]
    json: bool,
}

pub fn run(options: &Options) -> Result<(), Failure> {
    if options.what != "charges" && options.arcs.is_some_and(|arcs| arcs < MIN_FLOW_ARCS) {
        return Err(ClusterError::Usage(format!("--arcs: at least {MIN_FLOW_ARCS}")).into());
    }

    let peers = Peers::find()?;
    for peer in &peers.found {
        eprintln!("{} {}", peer.name, peer.version);
    }
    for (name, hint) in &peers.missing {
        eprintln!("{name} is not installed: {hint}");
    }

    let wanted = |what: &str| ["all", what].contains(&options.what.as_str());
    if wanted("flows") {
        flows::run(options, &peers)?;
    }
    if wanted("pricing") {
        flows::pricing(options)?;
    }
    if wanted("warm") {
        warm::run(options)?;
    }
    if wanted("charges") {
        charges::run(options, &peers)?;
    }
    if wanted("hubs") {
        hubs::run(options, &peers)?;
    }
    if wanted("growth") {
        growth::run(options, &peers)?;
    }
    Ok(())
}
