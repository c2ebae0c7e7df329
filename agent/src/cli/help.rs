//! `debal --help`: the commands grouped by task, which clap cannot do by itself.

use super::args::Cli;
use clap::{Command, CommandFactory};
use std::fmt::Write as _;

const GROUPS: [(&str, &[&str]); 8] = [
    ("Set up", &["init", "doctor", "permissions", "import", "completions", "manual"]),
    ("Rebalance and set fees", &["rebalance", "ring", "fees", "charge-lnd"]),
    (
        "Run the agent",
        &[
            "agent",
            "status",
            "top",
            "web-link",
            "why",
            "approvals",
            "approve",
            "decline",
            "test-message",
            "drain",
            "stop",
        ],
    ),
    ("History", &["profit", "forwards", "cycles", "swaps", "payments", "events"]),
    ("Groups", &["group", "rebates", "privacy", "certificate", "verify"]),
    ("Version 1 networks", &["member", "genesis", "sponsor", "roster", "leave", "bans"]),
    ("Embedded ledger only", &["channel", "invoice", "pay"]),
    ("Research", &["plan", "learn"]),
];

/// The parser of the command line, with the grouped help.
pub(super) fn command() -> Command {
    let command = Cli::command();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = write!(template, "\n{heading}:\n");
        for entry in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = entry.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(template, "  {:<14}{about}", entry.get_name());
        }
    }
    command.help_template(template + "\nOptions:\n{options}{after-help}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_listed_once_within_80_columns() {
        let help = command().render_help().to_string();
        for entry in Cli::command().get_subcommands() {
            let row = format!("\n  {} ", entry.get_name());
            assert_eq!(help.matches(&row).count(), 1, "{row}");
        }
        assert_eq!(help.lines().find(|line| line.len() > 80), None);
    }
}
