//! Points `debal fees` at the agent's node and history, unless its command line names others.

use super::agent_node::{FoundAgent, data_dir_option, named_data_dir};
use super::group::print_stderr;
use crate::store::{CONFIG_NAME, DataDir};
use clap::{ArgMatches, CommandFactory};
use debal_access::options;
use debal_access::selection::{Inputs, Precedence, select};
use debal_fees_cli::{Args, Command};
use debal_text::Parsed;
use std::io::Write;
use std::path::Path;

/// The history of `debal fees` without an agent.
const OWN_HISTORY: &str = "debal-fees.db";

/// Runs the arguments after `fees`.
pub(super) fn run(words: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let mut parsed = match Parsed::new(Args::command().arg(data_dir_option()), words, out, err) {
        Ok(parsed) => parsed,
        Err(code) => return code,
    };

    let mut inputs = Inputs::new(options::given(&parsed.matches), None);
    let agent = applicable_agent(&parsed, &inputs);
    let agent_of_node = agent.as_ref().filter(|_| !reads_only_history(&parsed.args.command));
    inputs.agent = agent_of_node.map(|agent| agent.source);

    let selection = select(&inputs, Precedence::FEES, || agent_of_node?.node());
    // Not an error, because a script may name a directory only for its history.
    if let Some(message) = agent_of_node.and_then(|agent| agent.replacement_by(selection.source)) {
        warn(&format!("{message}. Using the default node."));
    }

    if let Some(agent) = &agent {
        use_history_of(agent, &mut parsed);
    }
    debal_fees_cli::run_on(parsed, &selection, out, err)
}

fn applicable_agent(parsed: &Parsed<Args>, inputs: &Inputs) -> Option<FoundAgent> {
    let named = named_data_dir(&parsed.matches);
    let is_standalone = !inputs.ranking(Precedence::FEES).is_empty()
        || names_history(&parsed.matches)
        || Path::new(OWN_HISTORY).exists();
    if named.is_none() && is_standalone {
        return None;
    }

    let applies = match &parsed.args.command {
        // These may be a cron job that has always run beside an agent, with its own settings.
        Command::Apply { dry_run: false, .. } | Command::Daemon { .. } => named.is_some(),
        Command::Apply { .. }
        | Command::Rollback { .. }
        | Command::Snapshot { .. }
        | Command::TestChannel { .. } => true,
        other => reads_only_history(other),
    };
    if applies { FoundAgent::find(named) } else { None }
}

const fn reads_only_history(command: &Command) -> bool {
    matches!(command, Command::Status { .. } | Command::Report { .. } | Command::Replay { .. })
}

fn has_option(matches: &ArgMatches, id: &str) -> bool {
    matches.subcommand().is_some_and(|(_, subcommand)| options::is_given(subcommand, id))
}

fn names_history(matches: &ArgMatches) -> bool {
    has_option(matches, "history") || std::env::var_os("DEBAL_FEES_HISTORY").is_some()
}

/// A rollback of the agent's changes also follows the agent's rules.
fn use_history_of(agent: &FoundAgent, parsed: &mut Parsed<Args>) {
    let Parsed { args, matches } = parsed;
    let history = DataDir::new(&agent.directory).fee_history();
    match args.command.memory_mut() {
        Some(memory) if !names_history(matches) && history.exists() => memory.history = history,
        _ => return,
    }

    let Command::Rollback { last_run, .. } = args.command else { return };
    let rules = &mut args.common.config;
    *rules = rules.take().or_else(|| Some(agent.configuration()?.fees?.rules));
    if rules.is_none() && !last_run && !has_option(matches, "threshold") {
        warn(&format!(
            "cannot read fees.rules from {}, so the default threshold applies to every channel. \
             Pass your rule file with -c.",
            agent.directory.join(CONFIG_NAME).display()
        ));
    }
}

fn warn(text: &str) {
    print_stderr(&debal_text::wrapped(&format!("warning: {text}"), 2));
}
