//! The command line: `run`, `chaos`, `simulate`, `rings`, `fairness`, `models`, `bench`, `report`.
//!
//! Results go to standard output, everything else to standard error. Exit codes: 0 done, 1 failed,
//! 2 usage, 3 invalid input.

mod added;
mod alone;
mod browser;
mod chaos;
pub(crate) mod options;
mod report;
pub(crate) mod run;

pub use alone::AloneCommand;
#[doc(hidden)]
pub use alone::{AddedToB9, B9Node, SparseVariant};
pub use chaos::plan as chaos_plan;
pub use options::{
    BenchCommand, BenchOptions, ChaosOptions, Command, ElectionOptions, FairnessOptions, Family,
    ModelsOptions, NetworkOptions, OutputOptions, PayersOptions, ReportOptions, RingsOptions,
    RunOptions,
};
pub use run::plan;

use crate::error::ClusterError;
use crate::v1::cli::{fairness, models, rings};
use clap::Parser;
use std::future::Future;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// Run clusters of DEBAL agents on real Lightning topologies.
#[derive(Debug, Parser)]
#[command(name = "sim-cluster", version, about, max_term_width = 100)]
pub struct Arguments {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// Parses the command line and does what it says.
#[must_use]
pub fn main() -> ExitCode {
    if added::is_for_laboratory(std::env::args_os()) {
        return debal::cli::lab::run(std::env::args_os().skip(1));
    }
    let (command, network) = match added::parse(std::env::args_os()) {
        Ok(parsed) => parsed,
        Err(error) => {
            // Help and version are no errors; clap prints both kinds where they belong.
            drop(error.print());
            return ExitCode::from(u8::from(error.use_stderr()) * 2);
        }
    };
    let done = match command {
        Command::Simulate { arguments } => {
            let texts = arguments.into_iter().map(|text| text.to_string_lossy().into_owned());
            return debal_simulator::cli::main_with(texts);
        }
        Command::Run(options) => until_interrupted(run::run(&options, network)),
        Command::Chaos(options) => until_interrupted(chaos::run(&options, network)),
        Command::Rings(options) => until_interrupted(rings::run(&options)),
        Command::Models(options) => until_interrupted(models::run(&options)),
        // The words were checked here, so that a slip needs no second program.
        Command::Bench { .. } => return debal::cli::lab::run(std::env::args_os().skip(1)),
        Command::Fairness(options) => fairness::run(&options),
        Command::Report(options) => report::report(&options),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(error.exit_code())
        }
    }
}

/// Drives `work` on one thread. On Ctrl-C or SIGTERM the work is dropped, which ends every agent.
///
/// One thread is enough for a launcher, and it must not change: agents are told to end when the
/// thread that started them does.
fn until_interrupted(
    work: impl Future<Output = Result<(), ClusterError>>,
) -> Result<(), ClusterError> {
    let failed = |e: std::io::Error| ClusterError::Failed(format!("cannot start: {e}"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
        tokio::select! {
            done = work => done,
            _ = interrupt.recv() => Err(interrupted()),
            _ = terminate.recv() => Err(interrupted()),
        }
    })
}

fn interrupted() -> ClusterError {
    ClusterError::Failed("interrupted; all agents were stopped".to_owned())
}
