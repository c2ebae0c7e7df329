//! `debal completions` and `debal manual`, which generate shell completions and manual pages.
//!
//! Both come from the clap definitions, so they always match the parser.

use super::Cli;
use super::{CommandOutput, Failure};
use clap::CommandFactory;
use clap_complete::Shell;
use serde_json::json;
use std::path::Path;

/// The script that lets a shell complete `debal`.
pub(super) fn completions(shell: Shell) -> CommandOutput {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "debal", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    CommandOutput::new(json!({ "shell": shell.to_string(), "script": script }), script)
}

pub(super) fn pages(directory: &Path) -> Result<CommandOutput, Failure> {
    let written = std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), directory));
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
        Cli::command().debug_assert();
    }

    #[test]
    fn completions_cover_the_commands_of_every_package() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = completions(shell).text;
            for word in ["web-link", "test-channel", "circulate", "to-half", "announce-limits"] {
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
        assert!(text("debal-ring-keep.1").contains("one\\-owner"));
        assert!(text("debal-import.1").contains("force"));
        assert!(text("debal.1").contains("completions"));
    }
}
