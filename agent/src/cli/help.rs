//! `debal --help`: the commands grouped by task, which clap cannot do by itself.

use super::Cli;
use clap::{Command, CommandFactory};
use std::fmt::Write as _;

/// The commands that are enough to run a node.
const MAIN: [&str; 12] = [
    "init", "agent", "ring", "group", "status", "set", "why", "approve", "decline", "profit",
    "advise", "web-link",
];

const GROUPS: [(&str, &[&str]); 7] = [
    ("Main commands", &MAIN),
    ("Control the agent", &["top", "approvals", "pause", "resume", "drain", "stop"]),
    ("Rebalance and set fees", &["rebalance", "fees", "charge-lnd", "limits"]),
    ("Groups", &["rebates", "privacy", "certificate", "verify"]),
    ("History", &["statement", "forwards", "cycles", "payments", "events"]),
    ("Set up", &["doctor", "permissions", "import", "test-message", "completions", "manual"]),
    ("Research", &["plan", "learn"]),
];

/// The parser of the command line, with the grouped help.
pub(super) fn command() -> Command {
    let command = Cli::command();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = write!(template, "\n{heading}:\n");
        for entry in names.iter().filter_map(|name| command.find_subcommand(name)) {
            template += &row(entry);
        }
    }
    command.help_template(template + "\nOptions:\n{options}{after-help}")
}

/// A command's line in a list.
pub(crate) fn row(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    format!("  {:<14}{about}\n", command.get_name())
}
