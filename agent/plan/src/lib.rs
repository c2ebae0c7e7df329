//! Plans the cheapest or fastest moves over any flow network.
//!
//! Start with [`solver`], which has the network simplex, the branch and bound for fixed charges,
//! and the schedules. It does no IO, and decides by integers only, so its plans are exact. A
//! group's leader uses it too. [`topology`] reads graph files and generates networks.
//!
//! The other modules are the command `debal plan`. They read problems, keep the time limit and
//! print plans, but contain no planning logic. `DESIGN.md` explains the algorithms.

mod args;
mod balances;
mod circulate;
mod drawing;
mod export;
mod failure;
mod paths;
mod read;
mod schedule;
mod show;
mod solve;
pub mod solver;
pub mod topology;
mod vectors;

use std::io::Write;

use clap::CommandFactory;

use args::{Command, Line};
use failure::Failure;

/// The command line's definition, for manual pages and completions.
#[must_use]
pub fn command() -> clap::Command {
    Line::command()
}

/// Runs one command line (without the program's name and the word `plan`), prints to `out` what it
/// answers and to `err` what went wrong, and returns the exit code.
pub fn run(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let line = match debal_text::command::<Line>("debal plan", args, out, err) {
        Ok(line) => line,
        Err(code) => return code,
    };
    let json = line.json;
    let done = match &line.command {
        Command::Solve(given) => solve::solve(given, json, err),
        Command::Schedule { file } => schedule::schedule(file, json),
        Command::Verify { plan, network, mode } => {
            solve::verify(plan, network, mode.as_deref(), json)
        }
        Command::Circulate(given) => circulate::circulate(given, json, err),
        Command::Paths(given) => paths::paths(given, json, err),
        Command::Export { file, mode, .. } => export::dimacs(file, mode.as_deref()),
        Command::Vectors { directory, seconds } => vectors::run(directory, *seconds, json),
    };
    match done {
        Ok(shown) => {
            // A reader that went away (`| head`) is no failure.
            let _ = out.write_all(shown.text.as_bytes());
            shown.code
        }
        Err(failure) => {
            if json {
                let _ = writeln!(out, "{}", failure.to_json());
            }
            let _ = writeln!(err, "debal plan: {}", failure.message);
            failure.code
        }
    }
}

/// Says once what was read of a graph otherwise than it stands in its file.
pub(crate) fn tell_notes(graph: &crate::topology::Graph, err: &mut dyn Write) {
    for note in &graph.notes {
        let _ = writeln!(err, "{note}");
    }
}

/// What a command prints, and its exit code.
pub(crate) struct Shown {
    text: String,
    code: u8,
}

impl Shown {
    fn done(text: String) -> Result<Shown, Failure> {
        Ok(Shown { text, code: 0 })
    }
}
