//! Points `debal fees` at the agent's node and history, unless its command line names others.

use super::agent_node::{FoundAgent, data_dir_option, named_data_dir};
use super::group::print_stderr;
use super::named_node::is_node_of_agent;
use super::node_books::block_on;
use crate::store::{CONFIG_NAME, DataDir};
use clap::{ArgMatches, CommandFactory};
use debal_fees_manager::cli::{Args, Command};
use debal_lightning::access::options;
use debal_lightning::access::selection::{Inputs, Precedence, Selection, Source, select};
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
    let mut agent = applicable_agent(&parsed);
    let agent_of_node = agent.as_ref().filter(|_| !reads_only_history(&parsed.args.command));
    inputs.agent = agent_of_node.map(|agent| agent.source);

    let selection = select(&inputs, Precedence::FEES, || agent_of_node?.node());
    // Any other node would get fees that were not meant for it.
    if let Some(message) = agent_of_node.and_then(|agent| agent.replacement_by(selection.source)) {
        let _ = writeln!(err, "debal fees: {message}");
        return 1;
    }

    agent.take_if(|agent| !shares_history(agent, &selection));
    if let Some(agent) = &agent {
        use_files_of(agent, &mut parsed);
    }
    debal_fees_manager::cli::run_on(parsed, &selection, out, err)
}

/// A command with a history of its own has always run without an agent.
fn applicable_agent(parsed: &Parsed<Args>) -> Option<FoundAgent> {
    let named = named_data_dir(&parsed.matches);
    if named.is_none() && (names_history(&parsed.matches) || Path::new(OWN_HISTORY).exists()) {
        return None;
    }

    let applies = match &parsed.args.command {
        Command::Apply { .. }
        | Command::Daemon { .. }
        | Command::Rollback { .. }
        | Command::Snapshot { .. }
        | Command::TestChannel { .. } => true,
        other => reads_only_history(other),
    };
    if applies { FoundAgent::find(named) } else { None }
}

/// Whether the selected node is the agent's, or the operator has named that agent.
fn shares_history(agent: &FoundAgent, selection: &Selection) -> bool {
    let is_same = async { Ok(is_node_of_agent(selection, &agent.directory).await) };
    agent.source == Source::NamedAgent
        || !matches!(selection.source, Source::Options | Source::Variables)
        || block_on(is_same).unwrap_or(false)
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

/// Uses the agent's history. A rollback and a test also follow its rules.
fn use_files_of(agent: &FoundAgent, parsed: &mut Parsed<Args>) {
    let Parsed { args, matches } = parsed;
    let agents_rules = || agent.configuration()?.fee_rules;
    if matches!(args.command, Command::TestChannel { .. }) {
        args.common.config = args.common.config.take().or_else(agents_rules);
    }

    let history = DataDir::new(&agent.directory).fee_history();
    match args.command.memory_mut() {
        Some(memory) if !names_history(matches) && history.exists() => memory.history = history,
        _ => return,
    }

    let Command::Rollback { last_run, .. } = args.command else { return };
    let rules = &mut args.common.config;
    *rules = rules.take().or_else(agents_rules);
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
