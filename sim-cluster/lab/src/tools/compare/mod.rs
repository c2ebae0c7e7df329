//! Compares the planner with other solvers, on identical instances and in one run.
//!
//! A solver that is not installed is skipped, and no time is shown for a wrong answer.

mod charges;
mod clock;
mod contest;
mod families;
mod flows;
mod growth;
mod hubs;
mod instances;
mod networks;
mod peers;
mod warm;

use super::{Failure, flow_families};
use clap::builder::RangedU64ValueParser;
use peers::Peers;
use sim_cluster::error::ClusterError;

/// The smallest `--arcs` for a flow problem. The number of nodes follows from it, and the
/// generators need some nodes besides the sources and sinks.
const MIN_FLOW_ARCS: usize = 100;
const MEASUREMENTS: [&str; 8] =
    ["flows", "charges", "hubs", "families", "warm", "pricing", "growth", "all"];
const DEFAULT_RUNS: usize = 5;
const DEFAULT_SECONDS: u64 = 20;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The measurement to run
    #[arg(default_value = "all")]
    #[arg(value_parser = MEASUREMENTS)]
    what: String,
    /// Runs per solver, interleaved; the best and the median are shown
    #[arg(long, default_value_t = DEFAULT_RUNS)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    runs: usize,
    /// Time limit for a problem with fixed charges, in seconds of CPU time
    #[arg(long, default_value_t = DEFAULT_SECONDS)]
    #[arg(value_parser = clap::value_parser!(u64).range(..=86_400))]
    seconds: u64,
    /// Arcs for `flows` (100000); maximum for `growth` (1000000), `charges` (5000), `hubs` and
    /// `families`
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

impl Options {
    fn is_wanted(&self, what: &str) -> bool {
        ["all", what].contains(&self.what.as_str())
    }

    /// The options that are set, but that the chosen measurement does not use.
    fn unused(&self) -> impl Iterator<Item = &'static str> {
        // Each entry is an option, whether it is set, and the measurements that use it.
        let users: [(&str, bool, &[&str]); 4] = [
            ("--runs", self.runs != DEFAULT_RUNS, &["flows", "pricing", "warm", "growth"]),
            ("--seconds", self.seconds != DEFAULT_SECONDS, &["charges", "hubs", "families"]),
            ("--instances", self.instances.is_some(), &["charges"]),
            ("--svg", self.svg.is_some(), &["growth"]),
        ];
        users.into_iter().filter_map(|(name, is_set, users)| {
            (is_set && !users.iter().any(|what| self.is_wanted(what))).then_some(name)
        })
    }
}

pub fn run(options: &Options) -> Result<(), Failure> {
    if options.what != "charges" && options.arcs.is_some_and(|arcs| arcs < MIN_FLOW_ARCS) {
        return Err(ClusterError::Usage(format!("--arcs: at least {MIN_FLOW_ARCS}")).into());
    }

    for name in options.unused() {
        eprintln!("warning: {name} has no effect on `{}`", options.what);
    }

    let peers = Peers::find()?;
    for peer in &peers.found {
        eprintln!("{} {}", peer.name, peer.version);
    }
    for (name, hint) in &peers.missing {
        eprintln!("{name} is not installed: {hint}");
    }

    let wanted = |what: &str| options.is_wanted(what);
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
    if wanted("families") {
        families::run(options, &peers)?;
    }
    if wanted("growth") {
        growth::run(options, &peers)?;
    }
    Ok(())
}
