//! The commands of `debal fees`, run as a program.

mod cln;
mod commands;
mod cron;
mod files;
mod node;
mod real;
mod service;
mod support;

/// Runs a command in this process, and returns its exit code, output and errors.
fn command(args: &[&str]) -> (u8, String, String) {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let code = debal_fees_manager::cli::run(&args, &mut out, &mut err);
    (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
}
