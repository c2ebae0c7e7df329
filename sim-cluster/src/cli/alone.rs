//! The words of `bench b7` to `b9`: one node that rebalances alone.

use super::OutputOptions;
use crate::balances::StartingBalances;
use clap::{Args, Subcommand, ValueEnum, value_parser};
use std::path::PathBuf;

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
    /// How many HTLCs and how much in fees does one rebalance take on a public graph?
    B8 {
        /// Graph file: lngraph or lnd describegraph, gzip or plain [default: the shipped 12 nodes]
        #[arg(long, value_name = "FILE")]
        graph: Option<PathBuf>,
        /// Distribution of balances
        #[arg(long, value_enum, default_value_t = StartingBalances::Uniform)]
        balances: StartingBalances,
        /// Number of target channels
        #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u32).range(1..=100_000))]
        wishes: u32,
        /// Only rows whose name contains one of these (separated by commas)
        #[arg(long, value_name = "WORDS", value_delimiter = ',')]
        methods: Vec<String>,
        /// Output options
        #[command(flatten)]
        output: OutputOptions,
    },
    /// Does a node earn more in a month of unattended rebalancing than with none?
    B9 {
        /// Number of paired seeds per kind of node
        #[arg(long, value_name = "N", default_value_t = 30, value_parser = value_parser!(u64).range(1..=1_000))]
        seeds: u64,
        /// Days measured, after the history; 90 by default with --node sparse
        #[arg(long, value_name = "N", default_value_t = 30, value_parser = value_parser!(u64).range(1..=365))]
        days: u64,
        /// Polling interval in hours; 24 by default with --node sparse
        #[arg(long, value_name = "HOURS", default_value_t = 6, value_parser = value_parser!(u64).range(1..=24))]
        every: u64,
        /// Generate a new network for each seed, in addition to new payments and balances
        #[arg(long)]
        drawn: bool,
        /// Output options
        #[command(flatten)]
        output: OutputOptions,
    },
}

// Options of `b9` that the released variant cannot hold. A doc comment would replace its help.
#[doc(hidden)]
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct AddedToB9 {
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

impl AddedToB9 {
    /// Adds the options to the parser of `bench`.
    #[must_use]
    pub fn augment_bench(bench: clap::Command) -> clap::Command {
        bench.mut_subcommand("b9", Self::augment_args)
    }
}

#[doc(hidden)]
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
}

#[doc(hidden)]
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
