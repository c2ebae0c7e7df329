//! Measurements of one part each: the planner, price rounds, the arcs' network, the core, agents.

mod compare;
mod measure;
pub mod table;

// The planner is measured on the instances of its own tests and benches. It draws no random
// numbers, so its library cannot export their generators.
#[path = "../../../../agent/planner/benches/common/flow_families.rs"]
mod flow_families;
#[path = "../../../../agent/planner/tests/oracles/graphs.rs"]
mod graphs;
#[path = "../../../../agent/planner/tests/oracles/lightning.rs"]
mod lightning;

use crate::v1::{agents, forward, market, refusals};
use debal_topology::InputError;
use sim_cluster::error::ClusterError;
use std::process::ExitCode;

/// What ends a tool.
pub type Failure = Box<dyn std::error::Error>;

#[derive(Debug, clap::Subcommand)]
pub enum Tool {
    /// Benchmark the planner against LEMON, HiGHS, OR-tools and javascript-lp-solver
    Compare(compare::Options),
    /// Benchmark the planner on a graph as large as the Lightning network
    Measure(measure::Options),
    /// Measure how close price rounds come to the optimum
    Market(market::Options),
    /// Benchmark GNN inference on a graph against PyTorch Geometric
    Forward(forward::Options),
    /// Count the planned cycles that members refuse
    Refusals(refusals::Options),
    /// Measure CPU time per agent in a cluster on the ledger
    Agents(Box<agents::Options>),
    /// Simulate the protocol in virtual time with injected faults
    #[command(disable_help_flag = true)]
    Simulate {
        /// Arguments; see `simulate --help`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
}

impl Tool {
    /// Runs it; exit codes are those of `sim-cluster`.
    pub fn run(self) -> ExitCode {
        let ended = match self {
            Self::Compare(options) => compare::run(&options),
            Self::Measure(options) => measure::run(&options),
            Self::Market(options) => market::run(&options),
            Self::Forward(options) => forward::run(&options),
            Self::Refusals(options) => refusals::run(&options),
            Self::Agents(options) => agents::run(&options),
            Self::Simulate { words } => return debal_simulator::cli::main_with(words),
        };
        let Err(error) = ended else { return ExitCode::SUCCESS };
        eprintln!("error: {error}");
        ExitCode::from(match error.downcast::<InputError>() {
            Ok(input) => ClusterError::Input(*input).exit_code(),
            Err(other) => other.downcast_ref().map_or(1, ClusterError::exit_code),
        })
    }
}
