//! Plans the cheapest or fastest moves over any flow network.
//!
//! Start with [`solver`], which has the network simplex, the branch and bound for fixed charges,
//! and the schedules. It does no IO, and its plans and bounds are exact integers. A group's leader
//! uses it too. [`topology`] reads graph files and generates networks.
//!
//! The other modules are the command `debal plan`, which begins at [`run`]. Each subcommand has a
//! module that returns its output or a `Fault`. They read problems, enforce the time limit and
//! format plans, but contain no planning logic. `DESIGN.md` explains the algorithms.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod args;
mod balances;
mod circulate;
mod drawing;
mod export;
mod fault;
mod paths;
mod progress;
mod read;
mod schedule;
mod show;
mod solve;
pub mod solver;
pub mod topology;
#[cfg(test)]
mod vectors;

use std::io::Write;

pub use args::Cli;

use args::Command;
use debal_text::{Failure, Output};

/// Runs a command line without the program's name and the word `plan`. Prints the result to `out`
/// and any error to `err`, and returns the exit code.
pub fn run(words: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let cli: Cli = match debal_text::command("debal plan", words, out, err) {
        Ok(cli) => cli,
        Err(code) => return code,
    };

    let output = execute(&cli, err);
    output.unwrap_or_else(|failure| failure.into_output("debal plan", cli.json)).print(out, err)
}

/// Runs a parsed command line. Progress and warnings go to `err`.
///
/// # Errors
/// The input is invalid or infeasible, or the time limit has ended the search.
pub fn execute(Cli { command, json }: &Cli, err: &mut dyn Write) -> Result<Output, Failure> {
    let json = *json;
    let result = match command {
        Command::Solve(args) => solve::solve(args, json, err),
        Command::Schedule { file } => schedule::schedule(file, json, err),
        Command::Verify { plan, network, mode } => {
            solve::verify(plan, network, mode.as_deref(), json)
        }
        Command::Circulate(args) => circulate::circulate(args, json, err),
        Command::Paths(args) => paths::paths(args, json, err),
        Command::Export { file, mode, .. } => {
            if json {
                let _ = writeln!(err, "--json affects only errors; the export is DIMACS");
            }
            export::dimacs(file, mode.as_deref())
        }
    };
    Ok(result?)
}
