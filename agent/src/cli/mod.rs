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
mod named_node;
mod node_books;
mod paid;
mod permissions;
mod plan;
mod profit;
mod rebalance;
mod reload;
mod report;
mod ring;
mod routes;
mod set;
pub(crate) mod show;
mod status;
mod verdict;
pub(crate) mod why;

use args::{Command, Target};
use clap::{FromArgMatches, Parser};
use debal_web::ControlRequest;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::fmt::Display;
use std::io::{Read, Write};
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

/// The error of a command.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    /// A stable name, on which programs can match.
    kind: String,
    /// The message for the operator, which includes the next step.
    pub(crate) message: String,
}

impl Failure {
    /// A failure of the operation itself, with exit code 1.
    pub fn failed(message: impl Display) -> Self {
        Self { code: 1, kind: "failed".to_owned(), message: message.to_string() }
    }

    /// A failure due to invalid input, with exit code 3.
    pub fn invalid(message: impl Display) -> Self {
        Self { code: 3, kind: "invalid".to_owned(), message: message.to_string() }
    }

    fn usage(message: impl Display) -> Self {
        Self { code: 2, kind: "usage".to_owned(), message: message.to_string() }
    }

    fn report(self, json: bool) -> ExitCode {
        let Self { code, kind, message } = self;
        // The message may quote a macaroon that was pasted in the wrong place.
        let message =
            message.split(' ').map(debal_lightning::lnd::redacted).collect::<Vec<_>>().join(" ");
        if json {
            println!("{}", json!({ "error": { "kind": kind, "message": message } }));
        }
        let _ = writeln!(debal_text::stderr(), "debal: {message}");
        ExitCode::from(code)
    }

    /// Converts an error response of the control API.
    fn of_kind(kind: &str, message: String) -> Self {
        let is_input = matches!(kind, "invalid" | "not_found" | "bad_request" | "too_long");
        Self { code: if is_input { 3 } else { 1 }, kind: kind.to_owned(), message }
    }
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
}

/// Runs one command line. The first argument is the program's name.
pub fn run(args: impl Iterator<Item = OsString>) -> ExitCode {
    let args: Vec<OsString> = args.collect();
    if let Some(words) = rebalance_arguments(&args) {
        let json = words.iter().any(|word| word == "--json");
        keep_new_files_private();
        return rebalance::run(&words).unwrap_or_else(|failure| failure.report(json));
    }

    let matches = help::command().try_get_matches_from(args);
    let cli = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => {
            // clap also returns `--help` and `--version` as errors, with exit code 0.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    if cli.command.stores_records() {
        keep_new_files_private();
    }

    let json = cli.json;
    let result = match run_delegated(&cli.command, json) {
        Some(code) => return code,
        None => dispatch(cli.command),
    };
    match result {
        Ok(shown) => {
            let text = if json { format!("{}\n", shown.json) } else { shown.text };
            // A closed pipe, as with `| head`, is not an error.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::from(shown.code)
        }
        Err(failure) => failure.report(json),
    }
}

/// Sets the umask, so that other users cannot read the balances, payments and fees.
fn keep_new_files_private() {
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
}

/// A command with its own parser. It takes the arguments, standard output and standard error, and
/// returns the exit code.
type DelegatedCommand = fn(&[String], &mut dyn Write, &mut dyn Write) -> u8;

fn run_with_stdio(run: DelegatedCommand, words: &[String]) -> ExitCode {
    run(words, &mut std::io::stdout(), &mut debal_text::stderr()).into()
}

/// Runs a command whose arguments another crate or program parses; `None` for any other command.
fn run_delegated(command: &Command, json: bool) -> Option<ExitCode> {
    let json = json.then_some("--json");
    let (run, first, words): (DelegatedCommand, _, _) = match command {
        Command::Plan { words } => (debal_plan::run, json, words),
        Command::Fees { words } => (fees::run, json, words),
        Command::ChargeLnd { words } => (debal_fees_manager::cli::run, Some("charge-lnd"), words),
        Command::Import { words } => (crate::import::run, json, words),
        Command::Ring { words } => {
            let words = json.map(str::to_owned).into_iter().chain(words.clone());
            return Some(ring::run(&Vec::from_iter(words)));
        }
        Command::Learn { words } => {
            let words = ["learn"].into_iter().chain(json).chain(words.iter().map(String::as_str));
            return Some(lab::run(words.map(OsString::from)));
        }
        _ => return None,
    };
    let words: Vec<String> = first.map(str::to_owned).into_iter().chain(words.clone()).collect();
    Some(run_with_stdio(run, &words))
}

/// The remaining arguments of a command line whose command is `rebalance`.
fn rebalance_arguments(args: &[OsString]) -> Option<Vec<String>> {
    let words: Vec<String> =
        args.iter().skip(1).map(|word| word.to_string_lossy().into()).collect();
    let at = words.iter().position(|word| word != "--json")?;
    let (before, after) = words.split_at(at);
    let (command, after) = after.split_first()?;
    (command == "rebalance").then(|| before.iter().chain(after).cloned().collect())
}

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
        Command::History(command) => books::run(command),
        Command::Pause { off, target } => leaving::pause(&target, off),
        Command::Resume { target } => leaving::pause(&target, true),
        Command::Advise(args) => advise::run(&args),
        Command::Drain { off, target } => leaving::drain(&target, off),
        Command::Stop { target } => leaving::stop(&target),
        Command::Completions { shell } => Ok(manual::completions(shell)),
        Command::Manual { out } => manual::pages(&out),
        _ => Err(Failure::failed("these commands parse their own arguments")),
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
