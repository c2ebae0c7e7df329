//! The `debal` command line: parses the arguments, runs a command, and prints its result.
//!
//! Every error message names the next step, and every command has `--json`. The exit code is 0 for
//! success, 1 for a failure, 2 for a usage error and 3 for invalid input. [`run`] is a library
//! function, so that the cluster launcher can also act as an agent.

mod advise;
pub(crate) mod agent;
mod agent_node;
mod announced_limits;
mod approvals;
pub(crate) mod args;
mod books;
pub(crate) mod client;
mod config_wait;
pub(crate) mod csv;
mod cycles;
mod doctor;
mod export;
mod fees;
mod filter;
mod goal;
mod group;
mod group_network;
mod group_statement;
pub(crate) mod group_status;
#[cfg(test)]
mod health_tests;
pub(crate) mod help;
mod init;
mod join_progress;
pub mod lab;
mod leaving;
mod locate;
mod log;
mod manual;
mod master;
mod named_node;
mod node_books;
mod paid;
mod payments;
mod permissions;
mod plan;
mod profit;
mod rebalance;
mod reload;
mod report;
mod ring;
mod routes;
mod selected;
mod set;
pub(crate) mod show;
mod status;
mod verdict;
pub(crate) mod why;

use args::{Command, Target};
use clap::{ArgMatches, FromArgMatches, Parser};
pub(crate) use debal_text::Failure;
use debal_text::Output;
use debal_web::ControlRequest;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::fmt::Display;
use std::io::Read;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

/// The most that is read of a certificate file. Any valid certificate is smaller.
const CERTIFICATE_MAX_BYTES: u64 = debal_protocol::group::certificate::FILE_MAX_BYTES as u64;

/// Keeps the channels of Lightning nodes liquid.
#[derive(Debug, Parser)]
#[command(name = "debal", version = env!("DEBAL_VERSION"), max_term_width = 80)]
#[command(after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid input.")]
struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    command: Command,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    json: bool,
}

/// Converts an error response of the control API.
fn failure_of_kind(kind: &str, message: String) -> Failure {
    let is_input = matches!(kind, "invalid" | "not_found" | "bad_request" | "too_long");
    let failure = if is_input { Failure::invalid(message) } else { Failure::failed(message) };
    failure.with_kind(kind.to_owned())
}

/// Prints a failure, and returns its exit code.
fn report(mut failure: Failure, program: &str, json: bool) -> u8 {
    // The message may quote a macaroon that was pasted in the wrong place.
    let words = failure.message.split(' ').map(debal_lightning::lnd::redacted);
    failure.message = words.collect::<Vec<_>>().join(" ");

    let mut output = failure.into_output(program, json);
    // The errors of these commands quote whole lines of input files, so they need wrapping.
    if matches!(program, "debal ring" | "debal import") {
        output.notes = output.notes.lines().map(|line| debal_text::wrapped(line, 2)).collect();
    }
    output.print(&mut std::io::stdout(), &mut debal_text::stderr())
}

/// The result of a command, in both output formats, with its exit code.
pub(crate) struct CommandOutput {
    pub(crate) json: Value,
    pub(crate) text: String,
    pub(crate) code: u8,
}

impl CommandOutput {
    pub(crate) const fn new(json: Value, text: String) -> Self {
        Self { json, text, code: 0 }
    }

    fn into_output(self, as_json: bool) -> Output {
        let output = if as_json { Output::json(self.json) } else { Output::text(self.text) };
        Output { code: self.code, ..output }
    }
}

/// Runs one command line. The first argument is the program's name.
pub fn run(args: impl Iterator<Item = OsString>) -> ExitCode {
    let parsed = help::command().try_get_matches_from(args);
    let parsed = parsed.and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (Cli { command, json }, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            // clap also returns `--help` and `--version` as errors, with exit code 0.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    if command.stores_records() {
        keep_new_files_private();
    }
    if let Command::Learn { words } = &command {
        let first = ["learn"].into_iter().chain(json.then_some("--json"));
        return lab::run(first.chain(words.iter().map(String::as_str)).map(OsString::from));
    }

    let program = command.program();
    let matches = matches.subcommand().map_or(&matches, |(_, subcommand)| subcommand);
    ExitCode::from(match execute(command, matches, json) {
        Ok(output) => output.print(&mut std::io::stdout(), &mut debal_text::stderr()),
        Err(failure) => report(failure, program, json),
    })
}

/// Sets the umask, so that other users cannot read the balances, payments and fees.
fn keep_new_files_private() {
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
}

/// Runs a command. `matches` shows which options were typed on the command line, as opposed to
/// those that come from variables or defaults.
fn execute(command: Command, matches: &ArgMatches, json: bool) -> Result<Output, Failure> {
    match command {
        Command::Plan(args) => debal_plan::execute(&args, &mut debal_text::stderr()),
        Command::Fees(args) => fees::run(*args, matches),
        Command::ChargeLnd(args) => fees::run((*args).into(), matches),
        Command::Import(args) => crate::import::execute(&args),
        Command::Ring(args) => ring::run(*args, matches),
        Command::Rebalance(args) => rebalance::run(*args, matches),
        Command::History(command) => books::run(command, json),
        command => Ok(dispatch(command)?.into_output(json)),
    }
}

/// Runs a command that returns its result both as text and as JSON.
fn dispatch(command: Command) -> Result<CommandOutput, Failure> {
    match command {
        Command::Init(args) => init::run(args),
        Command::Set(args) => set::run(args),
        Command::Agent(args) => run_agent(args).map_err(agent::with_unknown_variables),
        Command::Doctor(args) => doctor::run(args).map_err(agent::with_unknown_variables),
        Command::Limits(args) => announced_limits::run(args),
        Command::Verify { file } => verify(&file),
        Command::Status { check, verbose, target } => {
            let shown = show_status(&target, verbose)?;
            Ok(CommandOutput {
                code: u8::from(check && shown.json["unhealthy"].is_string()),
                ..shown
            })
        }
        Command::Why { channel, verbose, target } => {
            let answer = client::ask(&target, &ControlRequest::Why { channel })?;
            let text = why::text(&typed(&answer)?, verbose);
            Ok(CommandOutput::new(answer, text))
        }
        Command::Approvals { target } => approvals::list(&target),
        Command::Approve { id, target } => approvals::decide(&target, id, true),
        Command::Decline { id, target } => approvals::decide(&target, id, false),
        Command::Rebates(args) => cycles::rebates(args),
        Command::Group(args) => group::run(args),
        Command::Privacy { target } => show_privacy(&target),
        Command::Certificate { epoch, selection, target } => {
            let answer =
                selection.send(&target, &ControlRequest::Certificate { group: None, epoch })?;
            let text = answer["file"].as_str().unwrap_or_default().to_owned();
            Ok(CommandOutput::new(answer, text))
        }
        Command::Permissions(args) => permissions::run(args),
        Command::WebLink { at, target } => {
            let answer = client::ask(&target, &ControlRequest::WebLink { at })?;
            let text = format!("{}\n", answer["link"].as_str().unwrap_or_default());
            Ok(CommandOutput::new(answer, text))
        }
        Command::TestMessage { target } => approvals::test_message(&target),
        Command::Top { target } => {
            let source = Arc::new(debal_web::ControlClient::new(client::socket_of(&target)?));
            debal_web::top(source).map_err(Failure::failed)?;
            Ok(CommandOutput::new(json!({}), String::new()))
        }
        Command::Pause { off, target } => leaving::pause(&target, off),
        Command::Resume { target } => leaving::pause(&target, true),
        Command::Advise(args) => advise::run(&args),
        Command::Drain { off, target } => leaving::drain(&target, off),
        Command::Stop { target } => leaving::stop(&target),
        Command::Completions { shell } => Ok(manual::completions(shell)),
        Command::Manual { out } => manual::pages(&out),
        _ => Err(Failure::failed("this command formats its own output")),
    }
}

/// Deserialises a response of the agent.
fn typed<T: serde::de::DeserializeOwned>(answer: &Value) -> Result<T, Failure> {
    T::deserialize(answer).map_err(|error| {
        Failure::failed(format!("the agent's response is not one of this version: {error}"))
    })
}

fn show_status(target: &Target, verbose: bool) -> Result<CommandOutput, Failure> {
    let answer = client::ask(target, &ControlRequest::Status)?;
    let text = status::text(&typed(&answer)?, verbose);
    Ok(CommandOutput::new(answer, text))
}

fn show_privacy(target: &Target) -> Result<CommandOutput, Failure> {
    let privacy = client::ask(target, &ControlRequest::Privacy)?;
    let text = match privacy["groups"].as_array() {
        Some(groups) => groups.iter().map(cycles::privacy).collect::<Vec<_>>().join("\n"),
        None => cycles::privacy(&privacy),
    };
    Ok(CommandOutput::new(privacy, text + &cycles::learned_rates() + &announced_limits::privacy()))
}

fn run_agent(args: agent::Args) -> Result<CommandOutput, Failure> {
    let launch = agent::Launch::load(args)?;
    if launch.check_only {
        return launch.check();
    }
    launch.run(async || launch.run_daemon().await)
}

fn verify(file: &Path) -> Result<CommandOutput, Failure> {
    let read = |file: &Path| {
        let mut bytes = Vec::new();
        let opened = std::fs::File::open(file)?;
        opened.take(CERTIFICATE_MAX_BYTES).read_to_end(&mut bytes).map(|_| bytes)
    };
    let with_path = |error: &dyn Display| format!("{}: {error}", file.display());
    let bytes = read(file).map_err(|error| Failure::invalid(with_path(&error)))?;

    if bytes.starts_with(debal_protocol::group::certificate::HEADER.as_bytes()) {
        let verified = crate::group::verify_certificate(&bytes);
        let verified = verified.map_err(|error| Failure::invalid(with_path(&error)))?;
        // A certificate has no aliases, so they are taken from the agent's own group.
        let data_dir = args::data_dir_from_environment();
        let directory = client::directory_of(&args::Target { data_dir, ..Default::default() });
        let members = directory.map(|path| crate::group::stored_members(&path));
        return Ok(group_status::certificate(verified, &members.unwrap_or_default()));
    }

    if bytes.starts_with(crate::migration::CERTIFICATE_HEADER) {
        let text = "this is a certificate of protocol version 1; verify it with release 0.1.9";
        return Err(Failure::invalid(with_path(&text)));
    }
    Err(Failure::invalid(with_path(&"not a certificate of a group")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(line: &[&str]) -> ExitCode {
        run(std::iter::once("debal").chain(line.iter().copied()).map(OsString::from))
    }

    #[test]
    fn every_command_is_listed_once_within_80_columns() {
        let help = help::command().render_help().to_string();
        for entry in help::command().get_subcommands() {
            let row = format!("\n  {} ", entry.get_name());
            assert_eq!(help.matches(&row).count(), 1, "{row}");
        }
        assert_eq!(help.lines().find(|line| line.len() > 80), None);
    }

    #[test]
    fn exit_codes_tell_usage_from_input_from_failure() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
        assert_eq!(code(&["--help"]), ExitCode::from(0));
        assert_eq!(code(&["steal"]), ExitCode::from(2));
        assert_eq!(code(&["verify", &path("absent")]), ExitCode::from(3));
        std::fs::write(path("empty"), "").unwrap();
        assert_eq!(code(&["verify", &path("empty")]), ExitCode::from(3));
        assert_eq!(code(&["status", "--data-dir", &path("none")]), ExitCode::from(1));
        assert_eq!(code(&["init", "--data-dir", &path("new")]), ExitCode::from(0));
        assert_eq!(code(&["init", "--data-dir", &path("new")]), ExitCode::from(1));
    }
}
