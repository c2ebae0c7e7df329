//! The options of `bench b12`, and the checks that need no input file.
//!
//! The network is either a *piece*, which is a subgraph of a public graph, or that of *the cluster*
//! (`sim-cluster run`). An *arm* is one configuration of DEBAL.

use super::arm::{Arm, ArmPrice};
use super::customers::Senders;
use super::demand::Demand;
use crate::train::tables::cli_name;
use crate::train::{Error, failure};
use clap::builder::{EnumValueParser, PossibleValue, TypedValueParser};
use clap::{Args, ValueEnum, value_parser};
use sim_cluster::cli::inputs::ClusterOptions;
use sim_cluster::results::ResultFiles;
use std::ffi::OsStr;
use std::path::PathBuf;

/// The selection of a piece's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Cut {
    /// The nodes with the most peers
    Hubs,
    /// A random walk, which gives a small piece few cycles
    Walk,
}

/// The balances with which a run begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum Start {
    /// Every channel is nearly empty at one end
    Depleted,
    /// Every channel is at half
    Balanced,
    /// Three channels in five are within a tenth of one end, as on mainnet
    Mainnet,
}

/// The nodes that run a method under traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum Members {
    /// Every node of the piece
    All,
    /// A random third of them
    Third,
    /// Six small nodes that open channels in a circle, with the settings of `debal ring keep`
    Ring,
    /// This many nodes.
    #[value(skip)]
    #[serde(untagged)]
    Count(u8),
}

/// Reads a number of members, or the name of a selection.
#[derive(Clone)]
struct MembersParser;

impl TypedValueParser for MembersParser {
    type Value = Members;

    fn parse_ref(
        &self,
        command: &clap::Command,
        option: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Members, clap::Error> {
        if value.to_string_lossy().starts_with(|first: char| first.is_ascii_digit()) {
            return value_parser!(u8)
                .range(2..)
                .parse_ref(command, option, value)
                .map(Members::Count);
        }
        EnumValueParser::new().parse_ref(command, option, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(Members::value_variants().iter().filter_map(ValueEnum::to_possible_value)))
    }
}

/// Options of `bench b12`.
#[derive(Clone, Debug, Args)]
pub struct Options {
    // This field must stay the first. It records which options the user has given, and must do so
    // before the other fields consume them.
    #[command(flatten)]
    pub(super) cluster: ClusterOptions,
    /// Graph file from which pieces are cut. With --trace, it is the same as --topology [default:
    /// the shipped 200 nodes]
    #[arg(long, value_name = "FILE", conflicts_with = "topology")]
    pub(super) graph: Option<PathBuf>,
    /// Sizes of the pieces that are cut from the graph (separated by commas); a --topology stays
    /// whole by default
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "12,50,200")]
    #[arg(value_parser = value_parser!(u16).range(3..=256))]
    pub(super) nodes: Vec<u16>,
    /// Selection of a piece's nodes
    #[arg(long, value_enum, default_value = "hubs")]
    pub(super) cut: Cut,
    /// The channels' first balances. If given, it replaces those of a file
    #[arg(long, value_enum, default_value = "depleted", conflicts_with = "balances")]
    pub(super) start: Start,
    /// The nodes that run each method under traffic, or their number. If given, it replaces those
    /// of a file
    #[arg(long, value_parser = MembersParser, default_value = "all")]
    pub(super) members: Members,
    /// Runs of DEBAL; with the cluster's network or payments, alone and together by default
    #[arg(long, value_enum, value_delimiter = ',')]
    #[arg(default_value = "default,gnn,rule,fixed")]
    arms: Vec<Arm>,
    /// The score that an HTLC must bring in these arms (separated by commas) [default: the agent's]
    #[arg(long, value_name = "ARM=N", value_delimiter = ',')]
    pub(super) prices: Vec<ArmPrice>,
    /// Add the arm table, which plans with this table of forecasts: a CSV file with the columns
    /// from, to and forwards, and optionally epoch and seed
    #[arg(long, value_name = "FILE")]
    pub(super) forecasts: Option<PathBuf>,
    /// Write the true future demand, as a table for --forecasts
    #[arg(long, value_name = "FILE")]
    pub(super) save_demand: Option<PathBuf>,
    /// The customers' payments [default: those of the cluster with one of its options; else none,
    /// and up to 50 nodes also triples and drifting; for LDK's senders, drifting]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(super) demands: Vec<Demand>,
    /// The customers' payments for each node
    #[arg(long, value_name = "N", default_value_t = 720)]
    #[arg(value_parser = value_parser!(u16).range(1..=7_200))]
    pub(super) payments_per_day: u16,
    /// The most routes that a customer's payment tries (separated by commas). For LDK's router,
    /// the most searches: 6 by default, and 10 for retrying and fresh senders
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1,3")]
    #[arg(value_parser = value_parser!(u8).range(1..=10))]
    routes: Vec<u8>,
    /// The customers' choice of routes; with the cluster's network or payments, its default applies
    #[arg(long, value_enum, default_value = "blind")]
    pub(super) senders: Senders,
    /// The time in which a new limit reaches LDK's senders; 120 by default for wallets
    #[arg(long, value_name = "N", default_value_t = 5)]
    #[arg(default_value_if("senders", "wallets", "120"))]
    pub(super) gossip_minutes: u16,
    /// Skip the models of other methods
    #[arg(long)]
    pub(super) no_rivals: bool,
    /// Let the members send their own circular payments for the needs that cycles leave, as a
    /// ring and the cluster's members always do
    #[arg(long)]
    own_payments: bool,
    /// Epochs of ten minutes; a week has 1008. The cluster's payments last as long as they take
    #[arg(long, value_name = "N", default_value_t = 6)]
    #[arg(value_parser = value_parser!(u16).range(1..=1_008))]
    pub(super) epochs: u16,
    /// Seeds per row
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000))]
    pub(super) seeds: u32,
    /// The first seed
    #[arg(long, visible_alias = "seed", value_name = "N", default_value_t = 1)]
    pub(super) first_seed: u32,
    /// Threads [default: two, if the machine has them]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    pub(super) threads: Option<u8>,
    /// Print JSON instead of the tables
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub files: ResultFiles,
}

impl Options {
    pub(super) fn is_given(&self, id: &str) -> bool {
        self.cluster.is_given(id)
    }

    /// Whether the network is that of `sim-cluster run`, and not a piece.
    pub(super) fn has_cluster_network(&self) -> bool {
        self.cluster.scenario_option().is_some()
    }

    pub(super) fn has_own_payments(&self) -> bool {
        self.own_payments || self.members == Members::Ring || self.has_cluster_network()
    }

    pub(super) fn seed_list(&self) -> Vec<u64> {
        (self.first_seed.into()..).take(self.seeds as usize).collect()
    }

    /// The arms to run, in the order of their rows.
    pub(super) fn arms(&self) -> Vec<Arm> {
        let is_default = self.has_cluster_network() && !self.is_given("arms");
        let chosen = if is_default { &[Arm::Alone, Arm::Default] } else { &self.arms[..] };

        let runs = |arm: &Arm| match arm {
            // This arm always runs as one of the reference methods, so it is not repeated here.
            Arm::Off => false,
            Arm::Table => self.forecasts.is_some(),
            _ => chosen.contains(arm),
        };
        Arm::value_variants().iter().copied().filter(runs).collect()
    }

    /// The maximum numbers of routes that a payment may try. Each number is run and reported
    /// separately.
    pub(super) fn routes(&self, senders: Senders) -> &[u8] {
        match senders {
            _ if self.is_given("routes") => &self.routes,
            Senders::Blind | Senders::Informed => &self.routes,
            Senders::Ldk | Senders::Wallets => &[6],
            Senders::Retrying | Senders::Fresh => &[10],
            Senders::Fixed => &[1],
        }
    }

    /// Refuses the options that contradict each other, or that a simulation cannot honour.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.cluster.check()?;

        let needs_table = self.arms.iter().find(|arm| arm.plans_with_table());
        if let Some(arm) = needs_table.filter(|_| self.forecasts.is_none()) {
            return Err(failure(format!("the arm {} needs --forecasts FILE", cli_name(arm))));
        }
        if let Some(option) = self.cluster.workload_option().filter(|_| !self.demands.is_empty()) {
            return Err(failure(format!(
                "--demands draws its own payments; remove it or {option}"
            )));
        }
        if self.members != Members::All && self.demands.contains(&Demand::None) {
            return Err(failure(
                "only --members all runs without customers; at rest, use --arms gnn",
            ));
        }

        let Some(option) = self.cluster.scenario_option() else { return Ok(()) };
        if self.is_given("cut") {
            return Err(failure(format!(
                "--cut applies only to pieces of --graph, and not with {option}"
            )));
        }
        if self.is_given("payments_per_day") && self.demands.is_empty() {
            return Err(failure(format!(
                "with {option}, --payments-per-day needs --demands; or use --payments-per-second"
            )));
        }
        Ok(())
    }
}
