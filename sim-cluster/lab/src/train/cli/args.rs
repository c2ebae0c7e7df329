//! The arguments of `debal learn`.

use clap::{Args, Parser, Subcommand, ValueEnum};
use std::path::PathBuf;

pub(super) const DEFAULT_SEED: u64 = 1;
pub(super) const DEFAULT_SEEDS: usize = 10;

/// Train, evaluate and export the models.
#[derive(Debug, Parser)]
#[command(name = "debal learn", version, max_term_width = 100)]
#[command(after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid input.")]
pub struct Arguments {
    /// Print JSON.
    #[arg(long, global = true)]
    pub json: bool,
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Train a model until it stops improving.
    Train(Train),
    /// Compare a model with every baseline on held-out data.
    Evaluate(Evaluate),
    /// Export the best model of a checkpoint.
    Export {
        /// The training checkpoint.
        #[arg(long, value_name = "FILE")]
        checkpoint: PathBuf,
        /// Model file to write.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
}

/// The model that a command concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum What {
    /// Balances of the channels of a Lightning graph.
    Balances,
    /// Timing and size of a channel's liquidity requests.
    Needs,
    /// Demand for each direction of the channels between a group's members.
    Demand,
}

/// Training time profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// As for the shipped models: under 15 minutes on two cores.
    Full,
    /// A smoke test of two minutes or less.
    Ci,
}

/// The arguments of `train`.
#[derive(Debug, Args)]
pub struct Train {
    /// The model to train.
    #[arg(long, value_enum)]
    pub what: What,
    /// Random seed.
    #[arg(long, default_value_t = DEFAULT_SEED)]
    pub seed: u64,
    /// Training time profile.
    #[arg(long, value_enum, default_value = "full")]
    pub profile: Profile,
    /// Maximum generations (for `balances` and `demand`, steps), instead of the profile's.
    #[arg(long, value_name = "N")]
    pub generations: Option<usize>,
    /// Model file to write; a .toml of the same name records how it was trained.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
    /// Train `--what demand` on this network: any topology file of `sim-cluster run`.
    #[arg(long, visible_alias = "topology", value_name = "FILE", requires = "trace")]
    pub graph: Option<PathBuf>,
    /// Train on the first three quarters of these payments, and score the model on the rest.
    #[arg(long, value_name = "FILE", requires = "graph")]
    pub trace: Option<PathBuf>,
    /// Checkpoint file, written after every validation.
    #[arg(long, value_name = "FILE")]
    pub checkpoint: Option<PathBuf>,
    /// Resume from the checkpoint.
    #[arg(long, requires = "checkpoint")]
    pub resume: bool,
}

/// The arguments of `evaluate`.
#[derive(Debug, Args)]
pub struct Evaluate {
    /// The model to evaluate.
    #[arg(long, value_enum)]
    pub what: What,
    /// Model file [default: the built-in model].
    #[arg(long, value_name = "FILE")]
    pub model: Option<PathBuf>,
    /// Samples per metric.
    #[arg(long, default_value_t = DEFAULT_SEEDS)]
    pub seeds: usize,
    /// Also evaluate `--what balances` on pieces of this graph file; or the network of `--trace`.
    #[arg(long, visible_alias = "topology", value_name = "FILE")]
    pub graph: Option<PathBuf>,
    /// Score `--what demand` on the last quarter of these payments.
    #[arg(long, value_name = "FILE", requires = "graph", conflicts_with_all = ["seeds", "announced"])]
    pub trace: Option<PathBuf>,
    /// Score `--what balances` on the real balances that nodes of `--graph` reveal by `max_htlc`.
    #[arg(long, requires = "graph")]
    pub announced: bool,
}
