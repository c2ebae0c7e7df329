//! `debal rebalance` as a standalone binary.

use std::io::{stderr, stdout};
use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    debal_rebalance::cli::run(&args, &mut stdout(), &mut stderr()).into()
}
