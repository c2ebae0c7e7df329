//! The words of `bench b7` to `b9`: one node that rebalances alone.

use super::OutputOptions;
use crate::balances::StartingBalances;
use clap::{Subcommand, value_parser};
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
        /// Number of paired seeds per kind of node, starting at 1
        #[arg(long, value_name = "N", default_value_t = 30, value_parser = value_parser!(u64).range(1..=1_000))]
        seeds: u64,
        /// Days measured, after a week of history
        #[arg(long, value_name = "N", default_value_t = 30, value_parser = value_parser!(u64).range(1..=365))]
        days: u64,
        /// Polling interval in hours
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
