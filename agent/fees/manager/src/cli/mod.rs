//! The command `debal fees`, which runs fee rules against files and nodes.
//!
//! Each subcommand returns its text and exit code, and `run_command` prints them. The exit codes
//! are 0 for success, 1 for a failure, 2 for wrong usage and 3 for invalid input.

mod access;
mod args;
mod daemon;
mod evaluate;
mod failure;
mod lint;
mod live;
mod memory;
mod metrics;
mod read;
mod replay;
mod sections;
mod show;
mod undo;
mod vectors;

use clap::CommandFactory;
use debal_lightning::access::options;
use debal_lightning::access::selection::{Inputs, Precedence, Selection, select};
use debal_text::Parsed;
use std::io::Write;

pub use args::{Args, Command, Common, DialectName, Form, Given, Memory, NodeOptions};
pub use live::compile_rule_file;
pub use live::{RuleFile, read_rule_file};

/// Runs a command line, without the program's name and the word `fees`. Prints the result to `out`
/// and errors to `err`, and returns the exit code.
pub fn run(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let parsed = match Parsed::new(Args::command(), args, out, err) {
        Ok(parsed) => parsed,
        Err(code) => return code,
    };

    let inputs = Inputs::new(options::given(&parsed.matches), None);
    run_on(parsed, &select(&inputs, Precedence::FEES, || None), out, err)
}

/// Runs a parsed command line on the selected node.
pub fn run_on(
    parsed: Parsed<Args>,
    selection: &Selection,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    let Parsed { mut args, matches } = parsed;
    if let Some(access) = args.command.access_mut() {
        access.node = selection.access.clone();
    }

    // `run_command` cannot tell the default from the same value as an option.
    let rollback = matches.subcommand_matches("rollback");
    if rollback.is_some_and(|rollback| options::is_given(rollback, "threshold")) {
        args.common.config = None;
    }
    run_command(&args.command, &args.common, out, err)
}

/// Runs a parsed command, and prints its result.
pub(crate) fn run_command(
    command: &Command,
    common: &Common,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    let json = common.json;
    let result = match command {
        Command::Evaluate { given, explain } => evaluate::evaluate(given, common, *explain),
        Command::Lint { file, state, dialect } => lint::lint(
            file.as_deref().or(common.config.as_deref()),
            state.as_deref(),
            *dialect,
            json,
        ),
        Command::TestChannel { channel, given, access } => {
            evaluate::test_channel(channel, given, access, common)
        }
        Command::Apply { access, dry_run, dialect } => {
            live::apply(access, common, *dry_run, *dialect, show::Reader::Person)
        }
        Command::ChargeLnd { access, dry_run, check } => {
            live::charge_lnd(access, common, *dry_run, *check)
        }
        Command::Snapshot { access, output } => live::snapshot(access, common, output.as_deref()),
        Command::Rollback { access, last_run: true, execute, .. } => {
            undo::last_run(access, json, *execute)
        }
        Command::Rollback { access, execute, threshold, .. } => {
            undo::rollback(access, common, *execute, *threshold)
        }
        Command::Daemon { access, watch, interval, metrics, dialect } => {
            let minutes = std::time::Duration::from_secs(interval.saturating_mul(60));
            let every = watch.then_some(minutes);
            let daemon_options = daemon::DaemonOptions {
                interval: every,
                dialect: *dialect,
                metrics: metrics.as_deref(),
            };
            daemon::run(access, common, daemon_options, err)
        }
        Command::Replay { memory, days, dialect } => {
            replay::replay(memory, common, *days, *dialect)
        }
        Command::Status { memory } => memory::status(memory, json),
        Command::Report { memory, days, format, output } => {
            let form = format.or_else(|| memory::form_of(output.as_deref()));
            let form = form.unwrap_or(if json { Form::Json } else { Form::Table });
            memory::report(memory, *days, form, output.as_deref())
        }
        Command::Permissions => Ok(access::permissions(json)),
        Command::Vectors { directory } => vectors::run(directory, json),
        Command::GenerateConfig { file, force } => lint::generate(file.as_deref(), *force),
    };

    match result {
        Ok(shown) => {
            // A closed pipe, as with `| head`, is not a failure.
            let _ = err.write_all(shown.notes.as_bytes());
            let _ = out.write_all(shown.text.as_bytes());
            shown.code
        }
        Err(failure) => {
            if json {
                let _ = writeln!(out, "{}", failure.to_json());
            }
            let _ = writeln!(err, "debal fees: {}", failure.message);
            failure.code
        }
    }
}

/// A command's output and exit code.
pub(crate) struct Output {
    /// For standard output.
    text: String,
    /// For the error stream.
    notes: String,
    code: u8,
}
