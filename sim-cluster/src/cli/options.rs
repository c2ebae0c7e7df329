//! The options of every command, with their units, ranges and defaults.
//!
//! A value out of range is refused here, before anything starts.

use super::experiment::{ComparisonOptions, ExperimentOptions, UpOptions};
use super::remote::{RemoteCommand, UP_DIRECTORY};
use super::topology::MemberCount;
use super::workload::WorkloadOptions;
use crate::balances::StartingBalances;
use crate::demand::Pattern;
use crate::group::Goal;
use crate::results::ResultFiles;
use crate::scenario::Scenario;
use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand};
use std::path::PathBuf;

const EPOCH_MS: u64 = 5_000;
const EPOCH_PER_NODE_MS: u64 = 300;
/// The shortest default duration of an arm's payments.
const DURATION_MS: u64 = 75_000;
/// The default duration covers at least this many epochs.
const DURATION_EPOCHS: u64 = 10;

/// The commands of `sim-cluster`.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Send the same payments with no rebalancing, with members alone, and with them in a group
    Run {
        #[command(flatten)]
        run: RunOptions,
        #[command(flatten)]
        comparison: ComparisonOptions,
        #[command(flatten)]
        experiment: ExperimentOptions,
    },
    /// Leave a group running, with customers, until Ctrl-C
    #[command(mut_arg("out", |out| {
        out.default_value(UP_DIRECTORY).help("Directory for the nodes, the agents and the report")
    }))]
    #[command(mut_arg("duration", |duration| duration.help("Stop after this time [default: never]")))]
    Up {
        #[command(flatten)]
        run: RunOptions,
        #[command(flatten)]
        up: UpOptions,
        #[command(flatten)]
        experiment: ExperimentOptions,
    },
    /// Kill, pause and partition real agents under load, then check that no funds are missing
    #[command(mut_arg("backend", |backend| backend.value_parser(["ldk"]).hide(true)))]
    Chaos(ChaosOptions),
    /// Search for protocol bugs in seeded, virtual-time simulations
    #[command(disable_help_flag = true)]
    Simulate {
        /// Options of the simulator
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Measure the rebalancing of one node (b7, b9) or of a group (b11, b12)
    Bench {
        #[command(subcommand)]
        command: BenchCommand,
    },
    /// Print the table of an earlier run and regenerate its report
    Report(ReportOptions),
    #[command(flatten)]
    Remote(RemoteCommand),
}

/// The options that select the network of any command.
#[derive(Clone, Debug, Args)]
pub(crate) struct NetworkOptions {
    /// Topology file: a CSV of channels, or JSON of lnd, Core Lightning, NetworkX or SimLN, gzip or
    /// plain [default: a shipped 12-node subgraph of the mainnet graph of 2026-02-03]
    #[arg(long, value_name = "FILE")]
    pub topology: Option<PathBuf>,
    /// Use a connected subgraph of N nodes, chosen by the seed
    #[arg(long, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(2..=100))]
    pub nodes: Option<usize>,
    /// Random seed for identities, balances, demand and faults
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Length of an epoch in milliseconds [default: 5000, or 300 per node above 16 nodes]
    #[arg(long, value_name = "MS", value_parser = RangedU64ValueParser::<u64>::new().range(200..=600_000))]
    pub epoch_ms: Option<u64>,
    /// Distribution of starting balances
    #[arg(long, value_enum, default_value_t = StartingBalances::Uniform)]
    pub balances: StartingBalances,
    /// Nodes that run an agent [default: those that the topology marks, or two thirds]
    #[arg(long, value_name = "N|all")]
    pub(super) members: Option<MemberCount>,
    /// The embedded LDK nodes, or lnd as built by tests/lnd/build.sh
    #[arg(long, value_name = "NAME", default_value = "ldk", value_parser = ["ldk", "lnd"])]
    pub backend: String,
    /// Whether `debal-lab` simulates the network, so that the limits of real nodes do not apply.
    #[arg(skip)]
    pub(super) is_simulated: bool,
}

impl NetworkOptions {
    /// The length of an epoch in a network of `nodes`. All agents share this machine, and the work
    /// of an epoch grows with the square of their number.
    pub fn epoch_ms(&self, nodes: usize) -> u64 {
        let nodes = u64::try_from(nodes).unwrap_or(u64::MAX);
        self.epoch_ms.unwrap_or_else(|| nodes.saturating_mul(EPOCH_PER_NODE_MS).max(EPOCH_MS))
    }
}

/// Options of `run`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RunOptions {
    /// Network and workload [default: economy, or mainnet if another option describes either]
    #[arg(long, value_enum)]
    pub(super) scenario: Option<Scenario>,
    /// The network.
    #[command(flatten)]
    pub network: NetworkOptions,
    /// Payments from a CSV file with the columns sender, recipient, amount_sat and optionally
    /// time_s, or with amounts only [default: random, with amounts fitted to published ones]
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Seconds of payments per arm [default: those of a replayed trace; else 75, or ten epochs if
    /// that is longer]
    #[arg(long, value_name = "SECONDS", value_parser = duration)]
    pub duration: Option<f64>,
    /// Mean payments per second over the whole network; the default on lnd is 2
    #[arg(long, value_name = "RATE", default_value_t = 8.0, value_parser = rate)]
    // The rate is lower on lnd, because a machine holds only a few lnd nodes. At the rate meant for
    // twelve nodes, their balances turn over within an epoch, and every plan comes too late.
    #[arg(default_value_if("backend", "lnd", "2"))]
    pub payments_per_second: f64,
    /// Multiplier for all amounts; higher values deplete more channels
    #[arg(long, value_name = "FACTOR", default_value_t = 1.0, value_parser = factor)]
    pub load: f64,
    /// Selection of senders and recipients
    #[arg(long, value_enum, default_value_t = Pattern::Drift)]
    pub demand: Pattern,
    /// Share of one-directional payments, as from customers to shops, which cycles cannot sustain
    #[arg(long, value_name = "SHARE", default_value_t = 0.45, value_parser = fraction)]
    pub dag_share: f64,
    #[command(flatten)]
    pub(super) workload: WorkloadOptions,
    /// Output directory for the report
    #[arg(long, value_name = "DIR", default_value = "cluster-run")]
    pub out: PathBuf,
    /// Print the report as JSON instead of the table
    #[arg(long)]
    pub json: bool,
    /// Keep the agents' directories: journals, logs, configurations
    #[arg(long)]
    pub keep: bool,
    /// Whether this is one of several runs, which print only their common results.
    #[arg(skip)]
    pub(super) is_part_of_series: bool,
}

impl RunOptions {
    /// The duration of each arm's payments.
    pub fn duration_ms(&self, epoch_ms: u64) -> u64 {
        let default_ms = DURATION_MS.max(epoch_ms.saturating_mul(DURATION_EPOCHS));
        self.duration.map_or(default_ms, |seconds| (seconds * 1_000.0) as u64)
    }
}

/// Options of `chaos`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ChaosOptions {
    /// The network.
    #[command(flatten)]
    pub network: NetworkOptions,
    /// Duration of fault injection in minutes
    #[arg(long, value_name = "M", default_value_t = 3.0, value_parser = minutes)]
    pub minutes: f64,
    /// What the members rebalance for [default: earnings; balance with --days]
    #[arg(long, value_enum)]
    pub(super) goal: Option<Goal>,
    /// Run for N days of a clock that jumps, and audit each; operators also restore, reinstall,
    /// revoke, leave and join. Needs libfaketime. The network is a ring of four members with
    /// 2 s epochs unless options describe another, and gains a non-member
    #[arg(long, value_name = "N", conflicts_with = "minutes")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=365))]
    pub(super) days: Option<u32>,
    /// With --days, the members keep two rings of three from lists, which share two nodes and
    /// one channel
    #[arg(long, requires = "days", conflicts_with_all = ["topology", "nodes", "members"])]
    pub(super) two_rings: bool,
    /// The command always runs a group.
    #[arg(long, hide = true)]
    group: bool,
    /// Output directory for the summary
    #[arg(long, value_name = "DIR", default_value = "cluster-chaos")]
    pub out: PathBuf,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
    /// Keep the agents' directories: journals, logs, configurations
    #[arg(long)]
    pub keep: bool,
}

/// The experiments.
#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// One node alone
    #[command(flatten)]
    Alone(super::AloneCommand),
    /// What do members earn from customers in a month, alone and together?
    #[command(disable_help_flag = true)]
    B11(LaboratoryOptions),
    /// How well does a group with the goal `balance` balance a network?
    #[command(disable_help_flag = true)]
    B12(LaboratoryOptions),
}

/// Options that only `debal-lab` knows.
#[derive(Debug, Args)]
pub(crate) struct LaboratoryOptions {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

/// The options for the files that an experiment writes besides its table.
#[derive(Clone, Debug, Args)]
pub struct OutputOptions {
    /// Print JSON instead of the table
    #[arg(long)]
    pub json: bool,
    /// The result files.
    #[command(flatten)]
    pub files: ResultFiles,
}

/// Options of `report`.
#[derive(Clone, Debug, Args)]
pub struct ReportOptions {
    /// Directory of an earlier run
    pub directory: PathBuf,
    /// Print the report as JSON instead of the table
    #[arg(long)]
    pub json: bool,
}

pub(super) fn bounded(text: &str, low: f64, high: f64) -> Result<f64, String> {
    let value: f64 = text.parse().map_err(|_| format!("{text:?} is not a number"))?;
    let inside = (low..=high).contains(&value);
    if inside { Ok(value) } else { Err(format!("{value} is not between {low} and {high}")) }
}

fn minutes(text: &str) -> Result<f64, String> {
    bounded(text, 0.01, 1_440.0)
}

fn duration(text: &str) -> Result<f64, String> {
    bounded(text, 1.0, 86_400.0)
}

fn rate(text: &str) -> Result<f64, String> {
    bounded(text, 0.1, 1_000.0)
}

fn factor(text: &str) -> Result<f64, String> {
    bounded(text, 0.001, 1_000.0)
}

pub(super) fn fraction(text: &str) -> Result<f64, String> {
    bounded(text, 0.0, 1.0)
}
