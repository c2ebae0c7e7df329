//! The program `debal-plan`, which offers `debal plan` without the rest of the agent.

use std::io::{stderr, stdout};
use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    ExitCode::from(debal_plan::run(&args, &mut stdout(), &mut stderr()))
}
