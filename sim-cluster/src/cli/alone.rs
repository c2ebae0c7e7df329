//! The command-line options of `bench b7` and `bench b9`, the experiments on one node that
//! rebalances alone.

use super::OutputOptions;
use clap::{Args, Subcommand, ValueEnum, value_parser};

/// Experiments on one node.
#[derive(Clone, Debug, Subcommand)]
pub enum AloneCommand {
    /// How close do `debal rebalance` and other tools come to the optimum, on 13 nodes?
    B7 {
        /// Random networks in addition to the three on which the real tools ran
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u64).range(1..=10_000))]
        seeds: u64,
        /// Output options
        #[command(flatten)]
        output: OutputOptions,
    },
    /// Does a node earn more in a month of unattended rebalancing than with none?
    B9(B9Options),
}

/// The options of `b9`.
#[derive(Clone, Debug, Args)]
pub struct B9Options {
    /// Number of paired seeds per kind of node
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = value_parser!(u64).range(1..=1_000))]
    pub seeds: u64,
    /// Days measured, after the history [default: 30; 90 with --node sparse]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=365))]
    pub days: Option<u64>,
    /// Polling interval in hours [default: 6; 24 with --node sparse, 2 with --node ordinary]
    #[arg(long, value_name = "HOURS", value_parser = value_parser!(u64).range(1..=24))]
    pub every: Option<u64>,
    /// Generate a new network for each seed, in addition to new payments and balances
    #[arg(long)]
    pub drawn: bool,
    /// Output options
    #[command(flatten)]
    pub output: OutputOptions,
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub first_seed: u32,
    /// Only this kind of node [default: one-way, router and quiet]
    #[arg(long, value_enum)]
    pub node: Option<B9Node>,
    /// Only these variants of --node sparse (separated by commas)
    #[arg(long, value_enum, value_delimiter = ',')]
    pub variants: Vec<SparseVariant>,
    /// Run the agent without the payback limit
    #[arg(long)]
    pub no_payback: bool,
}

/// A kind of node in `b9`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum B9Node {
    /// 24 payments a day, half of them from sources to sinks
    OneWay,
    /// 40 payments a day, and fees that follow the balance
    Router,
    /// 4 payments a day, whose direction changes
    Quiet,
    /// 75 channels that open and close, with rare bursts, as on a real small node
    Sparse,
    /// Another node for each seed, beside models of LNDg's rebalancer
    Ordinary,
}

/// A variant of the sparse node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SparseVariant {
    /// Demand as on the real node
    Base,
    /// Demand has an elasticity of 0.3
    Inelastic,
    /// Demand has an elasticity of 1.0
    Elastic,
    /// Each channel sells nothing above a sharp price limit
    PriceLimit,
    /// Each channel starts at three times its rate, or at a third
    WrongRates,
}
