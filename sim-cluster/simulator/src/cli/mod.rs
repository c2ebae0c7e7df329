//! The command line of `sim-cluster simulate`.
//!
//! Only this module prints or reads the real clock. The clock serves the progress display, and no
//! result depends on it.

mod args;
mod suites;

use args::{Args, HELP, World, parse};

use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::Instant;

/// The number of seeds within which a planted bug must be found.
const HUNT_SEEDS: u64 = 500;

const FAILED: u8 = 1;
const USAGE: u8 = 2;

/// Runs `simulate` with the arguments after its name.
pub fn run(words: impl IntoIterator<Item = String>) -> ExitCode {
    let args = match parse(words) {
        Ok(args) => args,
        Err(error) => {
            eprintln!("simulate: {error}\n\n{HELP}");
            return ExitCode::from(USAGE);
        }
    };
    if args.help {
        println!("{HELP}");
        return ExitCode::SUCCESS;
    }

    match args.world.unwrap_or(World::Cycles) {
        World::Cycles => suites::run(&suites::FORWARDED, &args),
        World::Groups => suites::run(&suites::GROUPS, &args),
        World::GroupTraffic => suites::group_traffic(&args),
    }
}

/// Shows a progress line if standard error is a terminal, and updates it at most ten times a
/// second.
struct Progress {
    shown: Instant,
    is_terminal: bool,
}

impl Progress {
    fn new() -> Self {
        Self { shown: Instant::now(), is_terminal: std::io::stderr().is_terminal() }
    }

    fn show(&mut self, text: impl FnOnce() -> String) {
        if self.is_terminal && self.shown.elapsed().as_millis() >= 100 {
            self.shown = Instant::now();
            eprint!("\r{:<78}", text());
            let _ = std::io::stderr().flush();
        }
    }

    fn clear(&self) {
        if self.is_terminal {
            eprint!("\r{:<78}\r", "");
        }
    }
}
