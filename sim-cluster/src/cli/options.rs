//! The options of every command, with their units, ranges and defaults.
//!
//! A value out of range is refused here, before anything starts.

use crate::balances::StartingBalances;
use crate::demand::Pattern;
use crate::launch::{Decides, Learning, Scores};
use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand, ValueEnum};
use debal_protocol::market::{Market, PlanMode};
use std::path::PathBuf;

/// Shortest default epoch.
const EPOCH_MS: u64 = 5_000;
/// Default epoch per node of the network, if that is longer.
const EPOCH_PER_NODE_MS: u64 = 300;
/// Shortest default time of payments per arm, milliseconds.
const DURATION_MS: u64 = 75_000;
/// Epochs the default time of payments covers.
const DURATION_EPOCHS: u64 = 10;

/// What `sim-cluster` can do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Send the same payments with no rebalancing, with members alone, and with them in a group
    #[command(mut_arg("backend", |backend| backend.default_value("ldk")))]
    // docs/dev/cluster.md explains this share. The ledger has no chain to serve it with.
    #[command(mut_arg("dag_share", |share| {
        share.default_value("0.45").default_value_if("backend", "ledger", "0.05")
    }))]
    Run(RunOptions),
    /// Kill, pause and partition real agents under load, then check that no funds are missing
    /// (`chaos --group`)
    Chaos(ChaosOptions),
    /// Search for protocol bugs in seeded, virtual-time simulations (`simulate --groups`,
    /// `simulate --settlement forwarded`)
    #[command(disable_help_flag = true)]
    Simulate {
        /// Options of the simulator
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Measure the latency and throughput of atomic rings, and the disk's flush time
    Rings(RingsOptions),
    /// Compare how often each member leads with its weight, over many simulated epochs
    Fairness(FairnessOptions),
    /// Run the same payments with models off, then on, on subgraphs of a network, and compare
    Models(ModelsOptions),
    /// Measure the rebalancing of one node (b7 to b9) or of a group (b10 to b12)
    Bench {
        /// The experiment.
        #[command(subcommand)]
        command: BenchCommand,
    },
    /// Print the table of an earlier run and regenerate its report
    Report(ReportOptions),
}

/// Which network, whatever is done with it.
#[derive(Clone, Debug, Args)]
pub struct NetworkOptions {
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
    /// Method by which members compute their offers: leader, market or hybrid (plan.mode)
    #[arg(long, value_name = "MODE", default_value = "leader", value_parser = plan_mode)]
    pub plan_mode: PlanMode,
    /// Price rounds before each epoch (plan.rounds)
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u8).range(2..=64))]
    pub plan_rounds: u8,
    /// Settlement backend: Lightning nodes on a private chain (`ldk`, or `lnd` as built by
    /// tests/lnd/build.sh), or the embedded `ledger`
    #[arg(long, value_name = "NAME", default_value = "ledger")]
    pub backend: String,
}

impl NetworkOptions {
    /// The members' part in price rounds.
    #[must_use]
    pub const fn market(&self) -> Market {
        Market { mode: self.plan_mode, rounds: self.plan_rounds }
    }

    /// Length of an epoch in a network of `nodes`, milliseconds. All agents share this machine: an
    /// epoch costs it work by the square of the nodes.
    #[must_use]
    pub fn epoch_ms(&self, nodes: usize) -> u64 {
        let nodes = u64::try_from(nodes).unwrap_or(u64::MAX);
        self.epoch_ms.unwrap_or_else(|| nodes.saturating_mul(EPOCH_PER_NODE_MS).max(EPOCH_MS))
    }
}

/// Options of `run`.
#[derive(Clone, Debug, Args)]
pub struct RunOptions {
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
    // A machine holds only a few lnd nodes. Under the traffic of twelve their balances turn over
    // within an epoch, and every plan comes too late.
    #[arg(default_value_if("backend", "lnd", "2"))]
    pub payments_per_second: f64,
    /// Multiplier for all amounts; higher values deplete more channels
    #[arg(long, value_name = "FACTOR", default_value_t = 1.0, value_parser = factor)]
    pub load: f64,
    /// Selection of senders and recipients
    #[arg(long, value_enum, default_value_t = Pattern::Drift)]
    pub demand: Pattern,
    /// Share of one-directional payments, as from customers to shops, which cycles cannot sustain;
    /// the default on the ledger is 0.05
    #[arg(long, value_name = "SHARE", default_value_t = 0.05, value_parser = fraction)]
    pub dag_share: f64,
    /// Rebalance without on-chain swaps, which is the default of `run`
    #[arg(long)]
    pub no_swaps: bool,
    /// Add an arm in which payers get the summaries as hints and rebalancing is off
    #[arg(long)]
    pub knowing_arm: bool,
    /// Maximum routes per payment
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=20))]
    pub attempts: u32,
    /// Forecast and policy options.
    #[command(flatten)]
    pub learning: Learning,
    /// Output directory for the report
    #[arg(long, value_name = "DIR", default_value = "cluster-run")]
    pub out: PathBuf,
    /// Print the report as JSON instead of the table
    #[arg(long)]
    pub json: bool,
    /// Keep the agents' directories: journals, logs, configurations
    #[arg(long)]
    pub keep: bool,
}

impl RunOptions {
    /// Time of payments per arm, milliseconds.
    #[must_use]
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn duration_ms(&self, epoch_ms: u64) -> u64 {
        let default_ms = DURATION_MS.max(epoch_ms.saturating_mul(DURATION_EPOCHS));
        self.duration.map_or(default_ms, |seconds| (seconds * 1_000.0) as u64)
    }
}

/// Options of `models`.
#[derive(Clone, Debug, Args)]
pub struct ModelsOptions {
    /// Number of subgraphs, one per seed starting at --seed; without --topology always the
    /// shipped one
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    pub pieces: u64,
    /// Samples of balances and demand per subgraph
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    pub draws: u64,
    /// The agents' policy when models are off
    #[arg(long, value_enum, value_name = "POLICY", default_value_t = Decides::Off)]
    pub against: Decides,
    /// The route scorer when models are off
    #[arg(long, value_enum, value_name = "SCORES", default_value_t = Scores::Prior)]
    pub against_scores: Scores,
    /// A run.
    #[command(flatten)]
    pub run: RunOptions,
}

impl ModelsOptions {
    /// The arm with models off.
    #[must_use]
    pub const fn off(&self) -> Learning {
        Learning { policy: self.against, scores: self.against_scores, ..self.run.learning }
    }
}

/// Options of `chaos`.
#[derive(Clone, Debug, Args)]
pub struct ChaosOptions {
    /// The network.
    #[command(flatten)]
    pub network: NetworkOptions,
    /// Duration of fault injection in minutes
    #[arg(long, value_name = "M", default_value_t = 3.0, value_parser = minutes)]
    pub minutes: f64,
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

/// Options of `rings`.
#[derive(Clone, Debug, Args)]
pub struct RingsOptions {
    /// Number of ring members
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = RangedU64ValueParser::<usize>::new().range(3..=20))]
    pub size: usize,
    /// Rings measured sequentially
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rounds: u32,
    /// Settlement backend: the embedded `ledger`, or `ldk` or `lnd`, which are compared with an
    /// ordinary circular payment
    #[arg(long, value_name = "NAME", default_value = "ledger")]
    pub backend: String,
    /// Rings started concurrently
    #[arg(long, value_name = "N", default_value_t = 40, value_parser = clap::value_parser!(u32).range(1..=50))]
    pub at_once: u32,
    /// Data directory of the agents; its disk is the one measured
    #[arg(long, value_name = "DIR", default_value = "cluster-rings")]
    pub out: PathBuf,
    /// Print the figures as JSON
    #[arg(long)]
    pub json: bool,
}

/// Options of `fairness`.
#[derive(Clone, Debug, Args)]
pub struct FairnessOptions {
    /// Epochs simulated
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(100..=10_000_000))]
    pub epochs: u64,
    /// Number of members
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = RangedU64ValueParser::<usize>::new().range(4..=256))]
    pub members: usize,
    /// Random seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Print the figures as JSON
    #[arg(long)]
    pub json: bool,
}

/// The experiments.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// How much of the skew that any circulation could remove does each method remove?
    B1(BenchOptions),
    /// How many more payments succeed with each method, and how much does it move?
    B2 {
        /// Graph, seeds, output
        #[command(flatten)]
        options: BenchOptions,
        /// Demand
        #[command(flatten)]
        demand: DemandOptions,
    },
    /// What does one relay node earn in RebEL's environment? Trains two policies per seed
    B3(BenchOptions),
    /// How many first attempts succeed with each method's liquidity estimates?
    B4 {
        /// Graph, seeds, output
        #[command(flatten)]
        options: BenchOptions,
        /// Path query options
        #[command(flatten)]
        paths: PathOptions,
    },
    /// How reliably and quickly is a leader elected, is it fair, and does cheating pay?
    B5(ElectionOptions),
    /// What does rebalancing change for senders that retry on other routes, as LDK does?
    B6(PayersOptions),
    /// One node alone
    #[command(flatten)]
    Alone(super::AloneCommand),
}

/// Options of `bench b6`.
#[derive(Clone, Debug, Args)]
pub struct PayersOptions {
    /// Graph file: lngraph or lnd describegraph, gzip or plain [default: the shipped 12 nodes]
    #[arg(long, value_name = "FILE")]
    pub graph: Option<PathBuf>,
    /// Use a connected subgraph of N nodes, a different one for each seed
    #[arg(long, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(3..=1_000))]
    pub nodes: Option<usize>,
    /// Number of seeds, starting at 1
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub seeds: u64,
    /// Distribution of starting balances
    #[arg(long, value_enum, default_value_t = StartingBalances::Uniform)]
    pub balances: StartingBalances,
    /// Multiplier for all amounts
    #[arg(long, value_name = "FACTOR", default_value_t = 1.0, value_parser = factor)]
    pub load: f64,
    /// Percentage of one-directional payments (the DAG share)
    #[arg(long, value_name = "PERCENT", default_value_t = 5, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub dag: u8,
    /// Only rows whose name contains one of these (separated by commas)
    #[arg(long, value_name = "WORDS", value_delimiter = ',')]
    pub methods: Vec<String>,
    /// Output options
    #[command(flatten)]
    pub output: OutputOptions,
}

/// Path query options in `bench b4`.
#[derive(Clone, Debug, Args)]
pub struct PathOptions {
    /// Warm-up payments [default: 4.76 per channel, 120,000 on the core of 2021]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(100..=10_000_000))]
    pub payments: Option<u32>,
    /// Random pairs of sender and recipient
    #[arg(long, value_name = "N", default_value_t = 1_500, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    pub pairs: u32,
    /// Percentage of one-directional payments (the DAG share)
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub dag: u8,
    /// Distribution of balances before the first payment
    #[arg(long, value_enum, default_value_t = StartingBalances::Half)]
    pub start: StartingBalances,
    /// Model file instead of the shipped one
    #[arg(long, value_name = "FILE")]
    pub model: Option<PathBuf>,
}

/// What is paid in `bench b2`.
#[derive(Clone, Debug, Args)]
pub struct DemandOptions {
    /// Payments per run; the second half is measured
    #[arg(long, value_name = "N", default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(100..=10_000_000))]
    pub payments: u32,
    /// Percentage of one-directional payments (the DAG share)
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub dag: u8,
    /// Maximum routes per payment
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=20))]
    pub attempts: u32,
}

/// A family of generated graphs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Family {
    /// Degrees and capacities as on Lightning in 2021
    ChungLu,
    /// Few short cycles, widely varying capacities: the hard case
    BarabasiAlbert,
    /// Many triangles, more uniform capacities
    HolmeKim,
}

/// Options of every experiment.
#[derive(Clone, Debug, Args)]
pub struct BenchOptions {
    /// Graph file: lngraph, lnd describegraph or node1,node2,capacity_sat, gzip or plain
    /// [default: a generated graph]
    #[arg(long, value_name = "FILE")]
    pub graph: Option<PathBuf>,
    /// Family of the generated graph
    #[arg(long, value_enum, default_value_t = Family::ChungLu)]
    pub generate: Family,
    /// Nodes of the generated graph
    #[arg(long, value_name = "N", default_value_t = 2_000)]
    pub nodes: usize,
    /// Number of seeds, starting at 1
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub seeds: u64,
    /// Distribution of starting balances
    #[arg(long, value_enum, default_value_t = StartingBalances::Uniform)]
    pub balances: StartingBalances,
    /// Only rows whose name contains one of these (separated by commas)
    #[arg(long, value_name = "WORDS", value_delimiter = ',')]
    pub methods: Vec<String>,
    /// Output options
    #[command(flatten)]
    pub output: OutputOptions,
}

/// Options of `bench b5`.
#[derive(Clone, Debug, Args)]
pub struct ElectionOptions {
    /// Members of the roster, separated by commas; above 256 only the leader distribution is
    /// measured
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "50", value_parser = RangedU64ValueParser::<usize>::new().range(4..=10_000))]
    pub nodes: Vec<usize>,
    /// Number of seeds, starting at 1
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub seeds: u64,
    /// Simulated epochs per seed
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u64).range(3..=1_000_000))]
    pub epochs: u64,
    /// Use real elliptic-curve cryptography instead of keyed hashes (slow; measures the cost of a
    /// step)
    #[arg(long)]
    pub curves: bool,
    /// Only rows whose name contains one of these (separated by commas)
    #[arg(long, value_name = "WORDS", value_delimiter = ',')]
    pub methods: Vec<String>,
    /// Output options
    #[command(flatten)]
    pub output: OutputOptions,
}

/// What an experiment writes besides its table.
#[derive(Clone, Debug, Args)]
pub struct OutputOptions {
    /// Print JSON instead of the table
    #[arg(long)]
    pub json: bool,
    /// Write every figure as CSV
    #[arg(long, value_name = "FILE")]
    pub csv: Option<PathBuf>,
    /// Write a self-contained HTML report
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Write the plots as SVG files
    #[arg(long, value_name = "DIR")]
    pub svg: Option<PathBuf>,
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

fn plan_mode(text: &str) -> Result<PlanMode, String> {
    PlanMode::named(text).ok_or_else(|| format!("{text:?} is not leader, market or hybrid"))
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
