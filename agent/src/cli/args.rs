//! Command-line arguments.
//!
//! This module only parses; the sibling modules run the commands.

use super::filter::HistoryCommand;
use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// Expands a leading `~`, which no shell does after `--flag=`, or in a unit file's variables.
/// A path that exists under its literal name stays, because it may hold the data.
pub(super) fn expand_home(path: impl Into<PathBuf>) -> PathBuf {
    let path = path.into();
    // The configuration's reader trims a variable too, and both must find the same directory.
    let path = path.to_str().map(|text| PathBuf::from(text.trim())).unwrap_or(path);
    if path.exists() { path } else { debal_lightning::access::expand_home(&path) }
}

pub(super) fn home_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(expand_home)
}

/// The agent's data directory, if the environment names it.
pub(super) fn data_dir_from_environment() -> Option<PathBuf> {
    std::env::var_os("DEBAL_DATA_DIR").map(expand_home)
}

/// Options that locate the running agent.
#[derive(Clone, Debug, Default, Args)]
pub struct Target {
    /// The agent's data directory.
    #[arg(long, value_name = "DIR", env = "DEBAL_DATA_DIR")]
    #[arg(value_parser = home_path())]
    pub data_dir: Option<PathBuf>,
    /// The agent's control socket.
    #[arg(long, value_name = "FILE")]
    #[arg(value_parser = home_path())]
    pub socket: Option<PathBuf>,
    /// The agent's configuration file.
    #[arg(long, value_name = "FILE")]
    #[arg(value_parser = home_path())]
    pub config: Option<PathBuf>,
}

impl Target {
    pub(super) const fn is_named(&self) -> bool {
        self.data_dir.is_some() || self.socket.is_some() || self.config.is_some()
    }
}

/// `--data-dir`, for commands that can do without an agent.
#[derive(Debug, Default, Args)]
pub(super) struct AgentOption {
    /// The data directory of the agent whose node is used.
    #[arg(long, value_name = "DIR", global = true, value_parser = home_path())]
    pub(super) data_dir: Option<PathBuf>,
}

impl AgentOption {
    pub(super) fn target(&self) -> Target {
        Target { data_dir: self.data_dir.clone(), ..Target::default() }
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Compute an exact plan over any flow network.
    Plan(debal_plan::Cli),
    /// Set channel fees from rule files, including charge-lnd's.
    Fees(Box<super::fees::Args>),
    /// Train and evaluate the models.
    #[command(disable_help_flag = true)]
    Learn {
        /// See `debal learn --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    // A doc comment would replace the long help.
    #[command(about = "Import settings from regolancer, rebalance-lnd, sling or LNDg")]
    Import(crate::import::Args),
    #[command(about = "Keep rings of fire balanced, or check and balance one once")]
    #[command(long_about = debal_rebalance::ring::ABOUT)]
    Ring(Box<super::ring::Args>),
    /// Set fees with charge-lnd's flags and rule files.
    ChargeLnd(Box<super::fees::ChargeLndArgs>),
    /// Create a data directory with an identity and a configuration.
    Init(super::init::Args),
    /// Set the mode, the budget or any other key; or list them.
    Set(super::set::Args),
    /// Run the agent in the foreground.
    Agent(super::agent::Args),
    /// Check the node's version, sync state, permissions and settings.
    Doctor(super::doctor::Args),
    /// List the lowered HTLC limits, or restore your own.
    Limits(super::announced_limits::Args),
    /// Show, create or join the groups that rebalance together.
    Group(super::group::Args),
    /// Show, settle or clear the rebates between members.
    Rebates(super::cycles::RebatesArgs),
    /// Bake a minimal macaroon, or print the command that does.
    Permissions(super::permissions::Args),
    /// Show the node, its to-do list and its channels.
    Status {
        /// Exit with 1 if the agent is unhealthy. An offline node does not count.
        #[arg(long)]
        check: bool,
        /// Show every item and request, and the estimator's record.
        #[arg(short, long)]
        verbose: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Move local balance between channels with circular payments.
    Rebalance(Box<super::rebalance::Args>),
    /// Explain why a channel is or is not being rebalanced.
    Why {
        /// The channel (800000x4x0, lnd's number or TXID:INDEX), or its peer's alias or key.
        channel: String,
        /// Show the figures of the valuation, the forecast and both policies.
        #[arg(short, long)]
        verbose: bool,
        #[command(flatten)]
        target: Target,
    },
    /// List proposed rebalances and fee changes.
    Approvals {
        #[command(flatten)]
        target: Target,
    },
    /// Approve a rebalance or fee change, and execute it.
    Approve {
        /// The proposal's id, as listed by `debal approvals`.
        id: String,
        #[command(flatten)]
        target: Target,
    },
    /// Decline a proposal for a day, or hide advice for a month.
    Decline {
        /// Its id, as listed by `debal status`.
        id: String,
        #[command(flatten)]
        target: Target,
    },
    /// Verify a leader's certificate offline.
    Verify {
        /// The certificate file.
        file: PathBuf,
    },
    /// Print the certificate of a leader, for `debal verify`.
    Certificate {
        /// The epoch [default: the latest certified one].
        #[arg(long)]
        epoch: Option<u64>,
        #[command(flatten)]
        selection: super::group::selection::Selection,
        #[command(flatten)]
        target: Target,
    },
    /// Print a single-use login link for the dashboard.
    WebLink {
        /// The dashboard's URL behind a reverse proxy.
        #[arg(long, value_name = "URL")]
        at: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Send a test notification through every service in `[tell]`.
    TestMessage {
        #[command(flatten)]
        target: Target,
    },
    /// Show the status live in this terminal.
    Top {
        #[command(flatten)]
        target: Target,
    },
    /// Show what this node publishes about its channels.
    Privacy {
        #[command(flatten)]
        target: Target,
    },
    #[command(flatten)]
    History(HistoryCommand),
    /// Pause automatic rebalancing and fee changes.
    Pause {
        /// Resume rebalancing.
        #[arg(long)]
        off: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Resume rebalancing after a pause.
    Resume {
        #[command(flatten)]
        target: Target,
    },
    /// Suggest channels to close and peers to open to.
    Advise(super::advise::Args),
    /// Stop new activity and wait for pending HTLCs.
    Drain {
        /// Resume normal operation.
        #[arg(long)]
        off: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Stop the agent, and wait until it has exited.
    Stop {
        #[command(flatten)]
        target: Target,
    },
    /// Print a shell completion script.
    #[command(
        after_help = "  bash: debal completions bash > ~/.local/share/bash-completion/completions/debal\n  \
        zsh:  debal completions zsh > DIRECTORY/_debal, for a DIRECTORY in $fpath\n  \
        fish: debal completions fish > ~/.config/fish/completions/debal.fish"
    )]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command.
    Manual {
        /// The output directory.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
}

impl Command {
    /// The name with which the command's errors begin.
    pub(super) const fn program(&self) -> &'static str {
        match self {
            Self::Plan(_) => "debal plan",
            Self::Fees(_) | Self::ChargeLnd(_) => "debal fees",
            Self::Import(_) => "debal import",
            Self::Ring(_) => "debal ring",
            Self::Rebalance(_) => "debal rebalance",
            _ => "debal",
        }
    }

    /// Whether the command stores a node's records, so that its new files must be private to their
    /// owner. Other commands write files that root may create for another user to read.
    pub(super) fn stores_records(&self) -> bool {
        match self {
            Self::Fees(args) => !matches!(
                args.line.command,
                debal_fees_manager::cli::Command::GenerateConfig { .. }
            ),
            Self::Agent(_)
            | Self::Advise(_)
            | Self::ChargeLnd(_)
            | Self::History(_)
            | Self::Rebalance(_)
            | Self::Ring(_) => true,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;
    use clap::Parser;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn common_command_lines_parse() {
        for line in [
            "debal init --data-dir d --json",
            "debal agent --config debal.toml --set policy.kappa=0.2",
            "debal status --json --data-dir d",
            "debal why 800000x4x0 --socket s",
            "debal verify leader.txt",
            "debal certificate --epoch 7",
            "debal privacy",
            "debal cycles --csv --days 7",
            "debal profit --json",
            "debal profit --lnddir d --since 2026-01-01 --by month",
            "debal advise --cln-rpc s --exclude 1x2x3 --csv",
            "debal approvals",
            "debal approve r7 --data-dir d",
            "debal decline r7",
            "debal drain",
            "debal permissions observe fees",
            "debal top",
            "debal web-link --at https://node.example.org/debal/",
            "debal agent --web",
            "debal drain --off",
            "debal stop",
            "debal completions fish",
            "debal manual --out man",
        ] {
            assert!(parse(line).is_ok(), "{line}: {:?}", parse(line).err());
        }
    }

    #[test]
    fn the_services_command_line_is_understood() {
        let unit = include_str!("../../../packaging/debal.service");
        let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
        assert!(parse(line).is_ok(), "{line}");
    }

    #[test]
    fn a_missing_or_unknown_argument_is_a_usage_error() {
        for line in ["debal", "debal why", "debal steal", "debal status --x"] {
            assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
        }
    }
}
