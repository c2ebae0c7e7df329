//! `debal-lab`: model training for `debal learn`, and the benchmarks of `sim-cluster bench`.
//!
//! It is a separate program, so that neither the agent nor a cluster has to be built with the
//! tensor library and the models of other tools.
//!
//! `bench` runs an experiment and writes its results. [`alone`] has the experiments on one node
//! (B7 and B9), and [`train`] those on groups (B11 and B12) and all training. [`benchmarks`] has
//! the rival methods, and [`tools`] the remaining commands.

mod alone;
mod bench;
mod benchmarks;
mod tools;
mod train;

use crate::train::experiment;
use clap::{Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use sim_cluster::cli::AloneCommand;
use sim_cluster::error::ClusterError;
use std::path::PathBuf;
use std::process::ExitCode;

/// Training allocates and frees megabytes of tensors, which the system's allocator would map and
/// unmap each time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Benchmarks and model training for DEBAL.
#[derive(Debug, Parser)]
#[command(name = "debal-lab", version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Measure one node (b7, b9) and groups (b11, b12)
    Bench {
        /// For b9 and b11: a model from `debal learn train --what needs`, not the built-in one
        #[arg(long, value_name = "FILE")]
        needs_model: Option<PathBuf>,
        /// The experiment.
        #[command(subcommand)]
        command: Experiment,
    },
    /// Train and evaluate models (`debal learn --help`)
    #[command(disable_help_flag = true)]
    Learn {
        /// Arguments; see `debal learn --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    #[command(flatten)]
    Tool(tools::Tool),
}

#[derive(Debug, Subcommand)]
enum Experiment {
    #[command(flatten)]
    Alone(AloneCommand),
    /// What do members earn from customers in a month, alone and together?
    B11(crate::train::b11::Options),
    /// How well does a group with the goal `balance` balance a network?
    B12(crate::train::b12::Options),
}

impl Experiment {
    fn run(&self, extras: bench::Extras<'_>) -> Result<(), ClusterError> {
        let has_no_model = matches!(self, Self::Alone(AloneCommand::B7 { .. }) | Self::B12(_));
        if has_no_model && extras.needs_model.is_some() {
            return Err(ClusterError::Usage(
                "only b9 and b11 use --needs-model; for b12, write --set rebalancing.model=FILE"
                    .to_owned(),
            ));
        }
        match self {
            Self::Alone(command) => bench::run(command, extras),
            Self::B11(options) => bench::run_b11(options, extras.needs_model),
            Self::B12(options) => bench::run_b12(options),
        }
    }
}

fn main() -> ExitCode {
    // `sim-cluster` defines the options of `b9`, and does not know those for experiments.
    let add_options =
        |bench: clap::Command| bench.mut_subcommand("b9", experiment::Experiment::augment_args);
    let matches = Arguments::command().mut_subcommand("bench", add_options).get_matches();
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());

    match arguments.command {
        Command::Tool(tool) => tool.run(),
        Command::Learn { words } => {
            crate::train::cli::run(&words, &mut std::io::stdout(), &mut std::io::stderr()).into()
        }
        Command::Bench { command, needs_model } => {
            let b9 = matches.subcommand().and_then(|(_, bench)| bench.subcommand_matches("b9"));
            let extras = bench::Extras { needs_model: needs_model.as_deref(), b9 };
            match command.run(extras) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    eprintln!("error: {error}");
                    ExitCode::from(error.exit_code())
                }
            }
        }
    }
}
