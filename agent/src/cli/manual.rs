//! `debal completions` and `debal manual`, which generate shell completions and manual pages.
//!
//! Both come from the clap definitions, so they always match the parser.

use super::Cli;
use super::{CommandOutput, Failure};
use clap::{Command, CommandFactory};
use clap_complete::Shell;
use serde_json::json;
use std::path::Path;

/// The full tree of commands. A command with its own parser replaces the entry that only passes its
/// arguments on.
pub(super) fn commands() -> Command {
    Cli::command().mut_subcommands(|entry| {
        let (name, full) = match entry.get_name() {
            "plan" => ("plan", debal_plan::command()),
            "fees" => ("fees", debal_fees_manager::cli::Args::command()),
            "charge-lnd" => ("charge-lnd", charge_lnd()),
            "rebalance" => ("rebalance", super::rebalance::command()),
            _ => return entry,
        };
        let about = entry.get_about().cloned().unwrap_or_default();
        full.name(name).about(about)
    })
}

/// The `charge-lnd` subcommand of `debal fees`, with that command's global options.
fn charge_lnd() -> Command {
    let fees = debal_fees_manager::cli::Args::command();
    let common = fees.get_arguments().filter(|option| option.is_global_set()).cloned();
    fees.find_subcommand("charge-lnd").cloned().unwrap_or_default().args(common)
}

/// The script that lets a shell complete `debal`.
pub(super) fn completions(shell: Shell) -> CommandOutput {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut commands(), "debal", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    CommandOutput::new(json!({ "shell": shell.to_string(), "script": script }), script)
}

pub(super) fn pages(directory: &Path) -> Result<CommandOutput, Failure> {
    let written = std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(commands(), directory));
    written.map_err(|error| Failure::failed(format!("{}: {error}", directory.display())))?;
    let first = directory.join("debal.1");
    let text = format!("wrote one page per command; start with: man {}\n", first.display());
    Ok(CommandOutput::new(json!({ "directory": directory, "first": first }), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_tree_is_valid() {
        commands().debug_assert();
    }

    #[test]
    fn completions_cover_every_parser() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = completions(shell).text;
            // These are from the agent, `debal fees`, the planner, and both forms of `debal
            // rebalance`.
            for word in ["web-link", "test-channel", "circulate", "to-half", "max-ppm"] {
                assert!(script.contains(word), "{shell}: {word}");
            }
        }
    }

    #[test]
    fn every_command_has_a_page() {
        let directory = tempfile::tempdir().unwrap();
        let target = directory.path().join("man");
        pages(&target).unwrap();
        let text = |name: &str| std::fs::read_to_string(target.join(name)).unwrap();
        assert!(text("debal-fees-apply.1").contains("dry\\-run"));
        assert!(text("debal-charge-lnd.1").contains("macaroon"));
        assert!(text("debal-rebalance.1").contains("WITH AN AGENT"));
        assert!(text("debal.1").contains("completions"));
    }
}
