//! The command `debal fees`, which runs fee rules against files and nodes.
//!
//! The exit codes are 0 for success, 1 for a failure, 2 for wrong usage and 3 for invalid input.
//! No command builds a client of the node: it gets one from its [`Host`].

mod access;
mod args;
mod daemon;
mod evaluate;
mod job;
mod lint;
mod live;
mod metrics;
mod read;
mod replay;
mod reports;
mod rule_file;
mod sections;
mod show;
mod undo;

use crate::FeeNode;
use async_trait::async_trait;
use debal_text::{Failure, Output};
use job::Task;
use std::io::{IsTerminal, Write};

pub use args::{
    Args, ChargeLnd, ClientOptions, Command, Common, DialectName, EvaluationOptions, HistoryFile,
    NodeOptions, ReportFormat,
};
pub use job::{Job, Report, Safeguards};
pub use rule_file::{RuleFile, RuleSource, compile_rule_file, read_rule_file};

/// The program in which the commands run. It knows the selected node, and that node's agent.
#[async_trait(?Send)]
pub trait Host {
    /// Connects to the node.
    async fn connect(&self, options: ClientOptions) -> Result<Connection, Failure>;

    /// Has the agent of `node` run a job.
    ///
    /// # Errors
    /// The job has failed, or the agent's safeguards forbid it.
    async fn submit(&self, job: &Job, node: &dyn FeeNode) -> Result<Submitted, Failure>;

    /// The safeguards for a command that only reads the node.
    fn safeguards(&self) -> Safeguards;
}

/// A connected node.
pub struct Connection {
    /// The client.
    pub node: Box<dyn FeeNode>,
    /// A warning if the credentials allow too much.
    pub warning: String,
}

/// The answer of [`Host::submit`].
pub enum Submitted {
    /// The agent has run the job.
    Done(Report),
    /// No agent can run the job, so the command runs it with its own history.
    NoAgent(Safeguards),
}

/// The host of [`run`], whose commands need no node.
struct NoNode;

#[async_trait(?Send)]
impl Host for NoNode {
    async fn connect(&self, _: ClientOptions) -> Result<Connection, Failure> {
        Err(Failure::usage("only the program `debal` connects to a node"))
    }

    async fn submit(&self, _: &Job, _: &dyn FeeNode) -> Result<Submitted, Failure> {
        Ok(Submitted::NoAgent(Safeguards::default()))
    }

    fn safeguards(&self) -> Safeguards {
        Safeguards::default()
    }
}

/// Runs a command that needs no node, from the words after `debal fees`. Prints the result to `out`
/// and errors to `err`, and returns the exit code.
pub fn run(words: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let args: Args = match debal_text::command("debal fees", words, out, err) {
        Ok(args) => args,
        Err(code) => return code,
    };

    let failed = |failure: Failure| failure.into_output("debal fees", args.common.json);
    execute(&args, &NoNode, err).unwrap_or_else(failed).print(out, err)
}

/// Runs a parsed command. The daemon logs to `err`.
///
/// # Errors
/// The command has failed.
pub fn execute(args: &Args, host: &dyn Host, err: &mut dyn Write) -> Result<Output, Failure> {
    let Args { command, common } = args;
    let json = common.json;
    let output = match command {
        Command::Evaluate { evaluation, explain } => {
            evaluate::evaluate(evaluation, common, *explain)
        }
        Command::Lint { file, state, dialect } => lint::lint(
            file.as_deref().or(common.config.as_deref()),
            state.as_deref(),
            *dialect,
            json,
        ),
        Command::TestChannel { channel, evaluation, access } => {
            evaluate::test_channel(host, channel, evaluation, access, common)
        }
        Command::Apply { access, dry_run, dialect } => {
            live::apply(host, access, common, *dry_run, *dialect)
        }
        // charge-lnd has only one exit code for failures.
        Command::ChargeLnd(line) => {
            live::charge_lnd(host, line, common).map_err(|failure| Failure { code: 1, ..failure })
        }
        Command::Snapshot { access, output } => {
            live::snapshot(host, access, common, output.as_deref())
        }
        Command::Rollback { access, last_run: true, execute, .. } => {
            let job = Job::new(Task::RollBackLastRun, None, access, common);
            Job { dry_run: !execute, ..job }.submit(host, access)
        }
        Command::Rollback { access, execute, threshold, .. } => {
            live::rollback(host, access, common, *execute, *threshold)
        }
        Command::Daemon { access, watch, interval, metrics, dialect } => {
            let interval = std::time::Duration::from_secs(interval.saturating_mul(60));
            let options = daemon::DaemonOptions {
                interval: watch.then_some(interval),
                dialect: *dialect,
                metrics: metrics.as_deref(),
            };
            daemon::run(host, access, common, options, err)
        }
        Command::Replay { history_file, days, dialect } => {
            replay::replay(history_file, common, *days, *dialect)
        }
        Command::Status { history_file } => reports::status(history_file, json),
        Command::Report { history_file, days, format, output } => {
            let format = format.or_else(|| reports::format_of(output.as_deref()));
            let format =
                format.unwrap_or(if json { ReportFormat::Json } else { ReportFormat::Table });
            reports::report(history_file, *days, format, output.as_deref())
        }
        Command::Permissions => Ok(access::permissions(json)),
        Command::GenerateConfig { file, force } => lint::generate(file.as_deref(), *force),
    }?;

    Ok(Output { text: for_stream(output.text), notes: for_stream(output.notes), code: output.code })
}

/// Removes the colours, unless standard output is a terminal and `NO_COLOR` is not set.
fn for_stream(text: String) -> String {
    let has_colours = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    // Text without escape codes is not copied, because a snapshot can have megabytes.
    if has_colours || !text.contains('\x1b') {
        return text;
    }
    anstream::adapter::strip_str(&text).to_string()
}
