//! `debal-lab fees`: what learned fees earn, and how fast a long history is.
//!
//! It must never touch a real node or a history that somebody needs.

mod contest;
mod year;

use clap::{Subcommand, value_parser};
use std::process::ExitCode;

/// The measurement to run.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Compare the revenue of fixed, proportional and learned fees on the same simulated demand
    Contest {
        /// Number of simulated markets per demand model.
        #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(2..))]
        markets: u64,
        /// Random seed for the markets.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Generate a year of history for a busy node and time the commands that read it
    Year(year::Size),
}

/// Carries one out.
pub fn run(command: &Command) -> ExitCode {
    let result = match *command {
        Command::Contest { markets, seed } => contest::print(markets, seed),
        Command::Year(size) => year::measure(size),
    };
    if let Err(error) = result {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
