//! The command line of `debal learn` as it is typed.
//!
//! Only words: it must never do anything.

use clap::{Args, Parser, Subcommand, ValueEnum};
use std::path::PathBuf;

pub(super) const DEFAULT_SEED: u64 = 1;
pub(super) const DEFAULT_SEEDS: usize = 10;
pub(super) const DEFAULT_ROUNDS: u8 = 5;

/// Train, evaluate and export the models.
#[derive(Debug, Parser)]
#[command(name = "debal learn", version, max_term_width = 100)]
#[command(after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid input.")]
pub struct Line {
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

/// What is learned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum What {
    /// Version 1's node policy: a channel end's target, urgency and lending range.
    Policy,
    /// The residual of version 1's time-to-depletion forecast.
    Forecast,
    /// Success probabilities of arcs.
    Arcs,
    /// Balances of the channels of a Lightning graph.
    Balances,
    /// Learned price rounds.
    Rounds,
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

/// Words of `train`.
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
    /// Maximum generations (for `arcs`, `balances` and `demand`, steps), instead of the profile's.
    #[arg(long, value_name = "N")]
    pub generations: Option<usize>,
    /// Rounds of the schedule (`--what rounds`).
    #[arg(long, value_name = "N", default_value_t = DEFAULT_ROUNDS)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=64))]
    pub rounds: u8,
    /// For `arcs`: no messages between channels, the ablation of B4.
    #[arg(long)]
    pub local: bool,
    /// Model file to write; a .toml of the same name records how it was trained.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
    /// Checkpoint file, written after every validation.
    #[arg(long, value_name = "FILE")]
    pub checkpoint: Option<PathBuf>,
    /// Resume from the checkpoint.
    #[arg(long, requires = "checkpoint")]
    pub resume: bool,
}

/// Words of `evaluate`.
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
    /// Also evaluate `--what forecast` on recorded forwards
    /// (`unix_ms,chan_in,chan_out,in_msat,out_msat`).
    #[arg(long, value_name = "FILE")]
    pub forwards: Option<PathBuf>,
    /// Also evaluate on this graph file (`--what rounds`), or on pieces of it (`--what balances`).
    #[arg(long, value_name = "FILE")]
    pub graph: Option<PathBuf>,
    /// Score `--what balances` on the real balances that nodes of `--graph` reveal by `max_htlc`.
    #[arg(long, requires = "graph")]
    pub announced: bool,
    /// Experiment B3 instead of the many-channel node (`--what policy`).
    #[arg(long)]
    pub b3: bool,
}
