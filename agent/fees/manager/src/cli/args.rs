//! The command-line arguments of `debal fees`. The doc comments of commands and fields are the
//! help.

use std::path::PathBuf;

use clap::{ArgAction, Args as Group, Parser, Subcommand, ValueEnum};

/// Set channel fees from rule files. charge-lnd's files work unchanged.
#[derive(Debug, Parser)]
#[command(name = "debal fees", max_term_width = 100)]
#[command(after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid input.")]
#[group(skip)]
pub struct Args {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
    /// Options common to all commands.
    #[command(flatten)]
    pub common: Common,
}

/// The options that every command accepts, before or after its name.
#[derive(Debug, Default, Group)]
pub struct Common {
    /// The rule file.
    #[arg(short = 'c', long, value_name = "RULES", global = true)]
    pub config: Option<PathBuf>,
    /// Report every channel that a section applies to; twice to add the reasons.
    #[arg(short = 'v', long, action = ArgAction::Count, global = true)]
    pub verbose: u8,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    pub json: bool,
}

/// The recorded node and the flags with which rules are evaluated.
#[derive(Debug, Group)]
pub struct EvaluationOptions {
    /// The recorded node: JSON with `node` and `channels`.
    #[arg(long, value_name = "STATE.json")]
    pub state: Option<PathBuf>,
    /// charge-lnd's flags, as one argument: --args "--dry-run -v".
    #[arg(long, value_name = "FLAGS", default_value = "", allow_hyphen_values = true)]
    pub args: String,
    /// Rule dialect; detected from the file by default.
    #[arg(long, value_name = "NAME")]
    pub dialect: Option<DialectName>,
}

/// The dialect of a rule file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, serde::Serialize, serde::Deserialize)]
pub enum DialectName {
    /// charge-lnd's syntax only.
    ChargeLnd,
    /// charge-lnd's syntax with DEBAL's extensions.
    Debal,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Evaluate rules against a node snapshot, without changing anything.
    Evaluate {
        /// The snapshot, from `debal fees snapshot`.
        #[command(flatten)]
        evaluation: EvaluationOptions,
        /// Explain each channel's decision, section by section.
        #[arg(long)]
        explain: bool,
    },
    /// Check a rule file for invalid names, values and lists, and unreachable sections.
    Lint {
        /// The rule file, as an alternative to -c.
        file: Option<PathBuf>,
        /// A node snapshot, to also find updates that the node would reject.
        #[arg(long, value_name = "STATE.json")]
        state: Option<PathBuf>,
        /// Rule dialect; detected from the file by default.
        #[arg(long, value_name = "NAME")]
        dialect: Option<DialectName>,
    },
    /// Explain which section applies to a channel, and why.
    TestChannel {
        /// The channel: a number, BxTxO or B:T:O.
        channel: String,
        /// The snapshot, from `debal fees snapshot`.
        #[command(flatten)]
        evaluation: EvaluationOptions,
        /// The node to query if no state is given.
        #[command(flatten)]
        access: NodeOptions,
    },
    /// Apply rules to a node and record each change.
    Apply {
        /// The node.
        #[command(flatten)]
        access: NodeOptions,
        /// Show what would change, without changing anything.
        #[arg(long)]
        dry_run: bool,
        /// Rule dialect; detected from the file by default.
        #[arg(long, value_name = "NAME")]
        dialect: Option<DialectName>,
    },
    /// Run with charge-lnd's command line, as a drop-in replacement.
    #[command(name = "charge-lnd")]
    ChargeLnd(ChargeLnd),
    /// Save a node snapshot for `evaluate`; with -c, only the data that these rules use.
    Snapshot {
        /// The node.
        #[command(flatten)]
        access: NodeOptions,
        /// Output file [default: standard output].
        #[arg(short, long, value_name = "STATE.json")]
        output: Option<PathBuf>,
    },
    /// Show the changes that lowered revenue, or those of the last run; --execute reverts them.
    Rollback {
        /// The node.
        #[command(flatten)]
        access: NodeOptions,
        /// Select all changes of the last run that changed something.
        #[arg(long)]
        last_run: bool,
        /// Restore the previous policies.
        #[arg(long)]
        execute: bool,
        /// Tolerated revenue loss, as a share from 0 to 1 [default: the rule file's
        /// rollback_threshold, or 0.3].
        #[arg(long)]
        threshold: Option<f64>,
    },
    /// Apply rules and, where they allow it, revert changes that lower revenue; --watch repeats.
    Daemon {
        /// The node.
        #[command(flatten)]
        access: NodeOptions,
        /// Keep running instead of exiting after one pass.
        #[arg(long)]
        watch: bool,
        /// Minutes between passes, with up to 20 % jitter.
        #[arg(long, value_name = "MIN", default_value_t = 10)]
        interval: u64,
        /// Serve Prometheus metrics on a local PORT or on ADDRESS:PORT; requires --watch.
        #[arg(long, value_name = "ADDR", requires = "watch")]
        metrics: Option<String>,
        /// Rule dialect; detected from the file by default.
        #[arg(long, value_name = "NAME")]
        dialect: Option<DialectName>,
    },
    /// Backtest the current, fixed, proportional and learned fees on the recorded history.
    Replay {
        /// The history database.
        #[command(flatten)]
        history_file: HistoryFile,
        /// Days of history to use, up to the last record.
        #[arg(long, default_value_t = 90)]
        days: u32,
        /// Rule dialect; detected from the file by default.
        #[arg(long, value_name = "NAME")]
        dialect: Option<DialectName>,
    },
    /// Show earnings, recent fee changes and unconfirmed changes.
    Status {
        /// The history database.
        #[command(flatten)]
        history_file: HistoryFile,
    },
    /// Show the earnings of each channel, and the effect of each section's changes.
    Report {
        /// The history database.
        #[command(flatten)]
        history_file: HistoryFile,
        /// Number of days to include, up to today.
        #[arg(long, default_value_t = 30)]
        days: u32,
        /// Output format [default: by the output file's extension].
        #[arg(long, value_name = "FORM")]
        format: Option<ReportFormat>,
        /// Output file [default: standard output].
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Print the command that creates a minimal macaroon (LND) or rune (CLN).
    Permissions,
    /// Write a starter rule file.
    GenerateConfig {
        /// Output file [default: standard output].
        file: Option<PathBuf>,
        /// Overwrite an existing file.
        #[arg(long)]
        force: bool,
    },
}

/// The options of `charge-lnd`.
#[derive(Debug, Group)]
pub struct ChargeLnd {
    #[command(flatten)]
    pub(crate) access: NodeOptions,
    /// Show what would change, without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Only check the syntax of the rule file.
    #[arg(long)]
    pub(crate) check: bool,
}

impl Command {
    /// The history, if the command has one.
    pub const fn history_file_mut(&mut self) -> Option<&mut HistoryFile> {
        match self {
            Self::Replay { history_file, .. }
            | Self::Status { history_file }
            | Self::Report { history_file, .. } => Some(history_file),
            Self::TestChannel { access, .. }
            | Self::Apply { access, .. }
            | Self::ChargeLnd(ChargeLnd { access, .. })
            | Self::Snapshot { access, .. }
            | Self::Rollback { access, .. }
            | Self::Daemon { access, .. } => Some(&mut access.history_file),
            _ => None,
        }
    }
}

/// The history of decisions, changes and forwards.
#[derive(Debug, Clone, Group)]
pub struct HistoryFile {
    /// The history's file.
    #[arg(long, value_name = "FILE", default_value = "debal-fees.db", env = "DEBAL_FEES_HISTORY")]
    pub history: PathBuf,
}

/// The node, and what only fee commands need to know about it.
#[derive(Debug, Clone, Group)]
pub struct NodeOptions {
    /// The node.
    #[command(flatten)]
    pub node: debal_lightning::access::Access,
    /// The client's options.
    #[command(flatten)]
    pub client: ClientOptions,
    /// The circuit breaker, which limits HTLCs by peer: its gRPC address, usually port 9234 (9235
    /// is its web interface). The connection is not encrypted.
    #[arg(long, value_name = "HOST:PORT")]
    pub circuitbreaker: Option<String>,
    /// The history.
    #[command(flatten)]
    pub history_file: HistoryFile,
}

/// The options of the client that reads and sets fees.
#[derive(Debug, Clone, Copy, Default, Group, serde::Serialize, serde::Deserialize)]
pub struct ClientOptions {
    /// Try REST before gRPC.
    #[arg(long)]
    pub prefer_rest: bool,
    /// The node runs with accept-positive-inbound-fees.
    #[arg(long)]
    pub accept_positive_inbound: bool,
    /// Whether a reading waits for a node that is not synced to the chain.
    #[arg(skip)]
    pub awaits_sync: bool,
}

/// The format of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ReportFormat {
    /// A table.
    Table,
    /// JSON.
    Json,
    /// Comma separated values.
    Csv,
}
