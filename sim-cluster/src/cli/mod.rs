//! The command line: `run`, `up`, `fault`, `chaos`, `simulate`, `bench`, `report` and others.
//!
//! Results go to standard output, everything else to standard error. Exit codes: 0 done, 1 failed,
//! 2 usage, 3 invalid input.

mod alone;
mod browser;
mod chaos;
mod experiment;
mod group;
pub mod inputs;
mod invocation;
pub(crate) mod options;
mod remote;
mod report;
pub(crate) mod run;
mod series;
mod topology;
mod welcome;
mod workload;

pub use alone::AloneCommand;
pub use alone::{B9Node, B9Options, SparseVariant};
use options::Command;
pub use options::OutputOptions;

use crate::error::ClusterError;
use clap::Parser;
use invocation::Invocation;
use std::collections::BTreeSet;
use std::future::Future;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Run clusters of DEBAL agents on real Lightning topologies.
#[derive(Debug, Parser)]
#[command(name = "sim-cluster", version, about, max_term_width = 100)]
struct Arguments {
    /// The subcommand.
    #[command(subcommand)]
    command: Command,
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    let invocation = match invocation::parse(std::env::args_os()) {
        Ok(parsed) => parsed,
        Err(error) => {
            // Help and the version arrive as errors too; clap prints each to the right stream.
            drop(error.print());
            return ExitCode::from(u8::from(error.use_stderr()) * 2);
        }
    };
    exit_code(match invocation {
        Invocation::Simulate(words) => return debal_simulator::cli::run(words),
        Invocation::Bench => return debal::cli::lab::run(std::env::args_os().skip(1)),
        Invocation::Report(options) => report::report(&options),
        Invocation::Group(command) => block_on(group::run(&command)),
        Invocation::Chaos { options, group } => until_interrupted(chaos::run(&options, group)),
        Invocation::Remote(command) => block_on(command.run()),
    })
}

/// Prints a warning to standard error, unless it has been printed before.
pub fn warn(text: &str) {
    print_once(format!("warning: {text}"));
}

/// Prints a line to standard error, unless it has been printed before. Each seed reads the input
/// files again, and would otherwise repeat every message about them.
fn print_once(line: String) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

    if PRINTED.lock().unwrap_or_else(PoisonError::into_inner).insert(line.clone()) {
        // There is nowhere else to report a failure.
        drop(writeln!(debal_text::stderr(), "{line}"));
    }
}

fn exit_code(result: Result<(), ClusterError>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(error.exit_code())
        }
    }
}

/// The launcher must stay on one thread, because the kernel kills an agent when the thread that has
/// started it exits.
fn block_on(work: impl Future<Output = Result<(), ClusterError>>) -> Result<(), ClusterError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(cannot_start)?.block_on(work)
}

/// On an interrupt the work is dropped, which ends every agent.
fn until_interrupted(
    work: impl Future<Output = Result<(), ClusterError>>,
) -> Result<(), ClusterError> {
    block_on(async {
        let mut interrupts = Interrupts::listen()?;
        tokio::select! {
            result = work => result,
            () = interrupts.next() => Err(interrupted()),
        }
    })
}

/// Ctrl-C and SIGTERM.
struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupts {
    fn listen() -> Result<Self, ClusterError> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).map_err(cannot_start)?,
            terminate: signal(SignalKind::terminate()).map_err(cannot_start)?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

fn cannot_start(error: std::io::Error) -> ClusterError {
    ClusterError::Failed(format!("cannot start: {error}"))
}

fn interrupted() -> ClusterError {
    ClusterError::Failed("interrupted; all agents were stopped".to_owned())
}
