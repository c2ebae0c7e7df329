//! Command-line arguments.
//!
//! This module only parses; the sibling modules run the commands.

mod channel;

pub use channel::{ChannelAction, NewChannel, OneChannel};

use super::filter::Books;
use clap::{Args, Parser, Subcommand};
use debal_settle::permission::{GROUP_TASKS, NoTask, Task};
use std::path::PathBuf;

/// Keeps the channels of Lightning nodes liquid.
#[derive(Debug, Parser)]
#[command(name = "debal", version, max_term_width = 80)]
#[command(after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid input.")]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    pub json: bool,
}

/// Options that locate the running agent.
#[derive(Clone, Debug, Default, Args)]
pub struct Target {
    /// The agent's data directory.
    #[arg(long, value_name = "DIR", env = "DEBAL_DATA_DIR")]
    pub data_dir: Option<PathBuf>,
    /// The agent's control socket.
    #[arg(long, value_name = "FILE")]
    pub socket: Option<PathBuf>,
    /// The agent's configuration file.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// The tasks that one argument of `debal permissions` stands for.
#[derive(Clone, Debug)]
pub struct Tasks(pub Vec<Task>);

fn parse_task(word: &str) -> Result<Tasks, NoTask> {
    Ok(Tasks(match word {
        "rebalance" => vec![Task::Observe, Task::Settle],
        "group" => GROUP_TASKS.to_vec(),
        _ => vec![word.parse()?],
    }))
}

type ParseError = Box<dyn std::error::Error + Send + Sync>;

fn parse_ppm(word: &str) -> Result<u32, ParseError> {
    Ok(debal_text::amount::ppm(word)?.try_into()?)
}

/// The genesis parameters that a member signs.
#[derive(Clone, Debug, Args)]
pub struct Network {
    /// Name of the network.
    #[arg(long, value_name = "NAME")]
    pub network: String,
    /// Start of epoch 0, in Unix milliseconds.
    #[arg(long, value_name = "MS")]
    pub genesis_unix_ms: u64,
    /// Epoch duration.
    #[arg(long, value_name = "MS", default_value_t = 600_000)]
    pub epoch_ms: u64,
    /// Election weight: your public capacity.
    #[arg(long, value_name = "SAT", default_value_t = 1, value_parser = debal_text::amount::sat)]
    pub weight: u64,
    /// Settle cycles over the members' Lightning nodes instead of the embedded ledger.
    #[arg(long)]
    pub htlc: bool,
    /// With --htlc: blocks until the last HTLC of a cycle expires.
    #[arg(long, value_name = "BLOCKS", requires = "htlc")]
    pub last_blocks: Option<u32>,
    /// With --htlc: CLTV delta between hops, which limits how long a member may be offline.
    #[arg(long, value_name = "BLOCKS", requires = "htlc")]
    pub gap_blocks: Option<u32>,
}

/// The Lightning node that signs for a member.
#[derive(Clone, Debug, Default, Args)]
pub struct Founder {
    /// With --htlc: the agent's configuration file, whose node signs the line.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// With --htlc: the node's public key, if there is no --config.
    #[arg(long, value_name = "KEY", requires = "node_signature")]
    pub lightning_key: Option<String>,
    /// Output of the node's `signmessage`; omit it to see the text to sign.
    #[arg(long, value_name = "SIGNATURE", requires = "lightning_key")]
    pub node_signature: Option<String>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Compute an exact plan over any flow network.
    #[command(disable_help_flag = true)]
    Plan {
        /// See `debal plan --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Set channel fees from rule files, including charge-lnd's.
    #[command(disable_help_flag = true)]
    Fees {
        /// See `debal fees --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Train and evaluate the models.
    #[command(disable_help_flag = true)]
    Learn {
        /// See `debal learn --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Import settings from regolancer, rebalance-lnd, sling or LNDg.
    #[command(disable_help_flag = true)]
    Import {
        /// See `debal import --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Check and balance a ring of fire.
    #[command(disable_help_flag = true)]
    Ring {
        /// See `debal ring --help`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Set fees with charge-lnd's flags and rule files.
    #[command(name = "charge-lnd", disable_help_flag = true)]
    ChargeLnd {
        /// charge-lnd's flags.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Create a data directory with an identity and a configuration.
    Init {
        /// The new data directory.
        #[arg(long, value_name = "DIR", default_value = super::DATA_DIR, env = "DEBAL_DATA_DIR")]
        data_dir: PathBuf,
        /// Write all keys to the configuration file, not only the common ones.
        #[arg(long)]
        full: bool,
    },
    /// Print this node's signed line for a network's genesis file.
    Member {
        /// The data directory with the identity.
        #[arg(long, value_name = "DIR", default_value = super::DATA_DIR, env = "DEBAL_DATA_DIR")]
        data_dir: PathBuf,
        /// The network's parameters.
        #[command(flatten)]
        network: Network,
        /// The Lightning node, where cycles settle over it.
        #[command(flatten)]
        founder: Founder,
    },
    /// Create a network's genesis file from its members' lines.
    Genesis {
        /// Files with one `debal member` line per member; `-` for standard input.
        #[arg(required = true, value_name = "FILE")]
        lines: Vec<PathBuf>,
        /// The genesis file to create; it must not exist.
        #[arg(long, value_name = "FILE", default_value = "genesis.json")]
        out: PathBuf,
        /// The network's parameters, as signed by every member.
        #[command(flatten)]
        network: Network,
    },
    /// Run the agent in the foreground.
    Agent {
        /// The configuration file [default: debal.toml here or in debal-data].
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Override one key of the configuration; may be repeated.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// Serve the dashboard, on 127.0.0.1:8088 unless web.listen is set.
        #[arg(long)]
        web: bool,
        /// Check the configuration and the genesis file, print non-default values, and exit.
        #[arg(long)]
        check: bool,
    },
    /// Check the node's version, sync state, permissions and settings.
    Doctor(super::doctor::Args),
    /// Create, join or show a group that rebalances together.
    Group(super::group::Args),
    /// List the peers that are banned after a loss, or lift a ban.
    Bans(super::bans::Args),
    /// Show, settle or clear the rebates between members.
    Rebates(super::cycles::RebatesArgs),
    /// Print the command that bakes a minimal macaroon or rune.
    Permissions {
        /// Tasks to allow, combined into one credential: observe, fees, settle or rebalance (moves
        /// funds), group (all that a member needs; can pay invoices), join (version 1 networks).
        #[arg(required = true, value_name = "TASK", value_parser = parse_task)]
        tasks: Vec<Tasks>,
        /// Also allow swaps, which gives access to the on-chain wallet.
        #[arg(long)]
        swaps: bool,
    },
    /// Show the node, its channels and its group.
    Status {
        #[command(flatten)]
        target: Target,
    },
    /// Move balance between channels with circular payments.
    // These are the options on the embedded ledger; `super::rebalance` handles Lightning nodes.
    Rebalance {
        /// Source channel, which loses local balance.
        #[arg(long, value_name = "CHANNEL")]
        from: String,
        /// Target channel, which gains local balance.
        #[arg(long, value_name = "CHANNEL")]
        to: String,
        /// Amount to move.
        #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
        amount: u64,
        /// Maximum fee rate.
        #[arg(long, visible_alias = "max-ppm", value_name = "PPM", value_parser = parse_ppm)]
        max_fee_ppm: Option<u32>,
        /// Use only routes with at least this estimated probability of success.
        #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
        min_success: Option<u32>,
        #[command(flatten)]
        target: Target,
    },
    /// Explain why a channel is or is not being rebalanced.
    Why {
        /// The channel (800000x4x0, lnd's number or TXID:INDEX), or its peer's alias or key.
        channel: String,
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
    /// Decline a proposal; it is not repeated for a day.
    Decline {
        /// The proposal's id, as listed by `debal approvals`.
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
        target: Target,
    },
    /// Create an invoice, as one line of JSON.
    Invoice {
        /// Exact amount.
        #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
        amount: u64,
        /// Time until the invoice expires.
        #[arg(long, value_name = "S", default_value_t = 3_600)]
        expiry: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Pay an invoice.
    Pay {
        /// The invoice: the line that `debal invoice` printed.
        invoice: String,
        /// Maximum number of routes to try.
        #[arg(long)]
        attempts: Option<u32>,
        /// Maximum fee.
        #[arg(long, value_name = "SAT", value_parser = debal_text::amount::sat)]
        max_fee: Option<u64>,
        /// Use only routes with at least this estimated probability of success.
        #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=100))]
        min_success: Option<u32>,
        #[command(flatten)]
        target: Target,
    },
    /// Open, list and close channels.
    Channel {
        #[command(subcommand)]
        action: ChannelAction,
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
    /// List the current and upcoming members.
    Roster {
        #[command(flatten)]
        target: Target,
    },
    /// Admit a channel peer; it can vote about 9 epochs later.
    Sponsor {
        /// The new member's `debal member` line, in quotes.
        entry: String,
        #[command(flatten)]
        target: Target,
    },
    /// Leave the network; channels and payments are unaffected.
    Leave {
        #[command(flatten)]
        target: Target,
    },
    /// Show what this node publishes about its channels.
    Privacy {
        #[command(flatten)]
        target: Target,
    },
    #[command(flatten)]
    History(Books),
    /// List or recover swaps.
    #[command(args_conflicts_with_subcommands = true)]
    Swaps {
        #[command(subcommand)]
        action: Option<super::swaps::Action>,
        /// Print all swaps as CSV.
        #[arg(long)]
        csv: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Stop new activity and wait for pending HTLCs and swaps.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn common_command_lines_parse() {
        for line in [
            "debal init --data-dir d --json",
            "debal agent --config debal.toml --set policy.kappa=0.2",
            "debal status --json --data-dir d",
            "debal rebalance --from 1x2x3 --to 4x5x6 --amount 100,000 --max-fee-ppm 1,500",
            "debal why 800000x4x0 --socket s",
            "debal verify leader.txt",
            "debal certificate --epoch 7",
            "debal invoice --amount 5_000",
            "debal pay {}",
            "debal privacy",
            "debal channel expect 1x2x3 --peer ab --capacity 1_000_000 --local 400_000",
            "debal channel open 1x2x3 --peer ab --capacity 1000000 --local 600000 --fee-ppm 5",
            "debal roster",
            "debal sponsor {}",
            "debal leave",
            "debal cycles --csv --days 7",
            "debal profit --json",
            "debal approvals",
            "debal approve r7 --data-dir d",
            "debal decline r7",
            "debal drain",
            "debal permissions observe fees",
            "debal top",
            "debal web-link --at https://node.example.org/debal/",
            "debal agent --web",
            "debal drain --off",
            "debal member --network ring --genesis-unix-ms 1 --htlc --gap-blocks 80",
            "debal genesis a.txt - --network ring --genesis-unix-ms 1 --out genesis.json",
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
        for line in ["debal", "debal rebalance --from 1x2x3", "debal steal", "debal status --x"] {
            assert_eq!(parse(line).unwrap_err().exit_code(), 2, "{line}");
        }
    }
}
