//! Two subcommands: `compare` benchmarks the planner against other solvers, and `simulate` runs the
//! protocol simulator.

mod compare;
pub mod table;

// The comparison uses the instance generators of the planner's own tests and benches. They are
// included by path, because the planner's library draws no random numbers and so cannot export
// them.
#[path = "../../../../agent/plan/benches/common/flow_families.rs"]
mod flow_families;
#[path = "../../../../agent/plan/tests/suite/solver/graphs.rs"]
mod graphs;

use debal_plan::topology::InputError;
use sim_cluster::error::ClusterError;
use std::process::ExitCode;

/// An error that ends a tool.
pub type Failure = Box<dyn std::error::Error>;

#[derive(Debug, clap::Subcommand)]
pub enum Tool {
    /// Benchmark the planner against LEMON, HiGHS, OR-tools and javascript-lp-solver
    Compare(compare::Options),
    /// Simulate the protocol in virtual time with injected faults
    #[command(disable_help_flag = true)]
    Simulate {
        /// Arguments; see `simulate --help`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
}

impl Tool {
    /// Runs the tool. The exit codes are those of `sim-cluster`.
    pub fn run(self) -> ExitCode {
        let result = match self {
            Self::Compare(options) => compare::run(&options),
            Self::Simulate { words } => return debal_simulator::cli::run(words),
        };
        let Err(error) = result else { return ExitCode::SUCCESS };
        eprintln!("error: {error}");
        ExitCode::from(match error.downcast::<InputError>() {
            Ok(input) => ClusterError::Input(*input).exit_code(),
            Err(other) => other.downcast_ref().map_or(1, ClusterError::exit_code),
        })
    }
}
