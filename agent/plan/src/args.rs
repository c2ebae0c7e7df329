//! The arguments of `debal plan`. The doc comments of fields and variants are its help.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

/// Exact plans for moving funds over a network with fees, times and limits.
#[derive(Debug, Parser)]
#[command(name = "debal plan", about, max_term_width = 100)]
#[command(
    after_help = "Exit codes: 0 success, 1 failure, 2 usage error, 3 invalid or infeasible input."
)]
#[group(skip)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    pub json: bool,
}

/// Options of `solve`.
#[derive(Debug, Args)]
#[command(after_help = "Links between a leaf and its hub that the file does not define are added \
                        automatically, with a fee of 1 per unit (100 %) and a time of 1 s. Define \
                        them to set their real fee, which may be 0, or set \"auto_intra\": false.")]
pub struct SolveArgs {
    /// The problem, JSON or TOML (by its extension).
    pub file: PathBuf,
    /// cheapest, fastest, cheapest-then-fastest, fastest-then-cheapest or earliest; overrides the
    /// file's.
    #[arg(long, value_name = "MODE")]
    pub mode: Option<String>,
    /// Show each step's cost and dependencies, and how the plan was proven.
    #[arg(long)]
    pub explain: bool,
    /// Write the plan as a Graphviz file.
    #[arg(long, conflicts_with_all = ["json", "svg"])]
    pub dot: bool,
    /// Draw the plan as SVG.
    #[arg(long, conflicts_with = "json")]
    pub svg: bool,
    /// Exclude an edge from this run (e7; may be repeated).
    #[arg(long, value_name = "EDGE")]
    pub off: Vec<String>,
    /// Time limit; after it the best plan is printed with its proven bound.
    #[arg(long, value_name = "S", default_value_t = 20)]
    pub seconds: u64,
}

/// Options of `circulate`.
#[derive(Debug, Args)]
pub struct CirculateArgs {
    /// The graph: lngraph, the output of `lncli describegraph` or `lightning-cli listchannels`, or
    /// a table with the columns node1, node2 and capacity_sat; plain or gzip.
    pub graph: PathBuf,
    /// Balances: uniform, bimodal, half, one-sided, or a file with a channel id and its first
    /// node's balance in msat on each line, or a table with the columns channel and balance_msat or
    /// balance_sat [default: those in the graph's file, and uniform where it has none].
    #[arg(long, value_name = "NAME|FILE")]
    pub balances: Option<String>,
    /// Seed for random balances [default: 1].
    #[arg(long, value_name = "S")]
    pub seed: Option<u64>,
    /// Maximum hops of a cycle.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u32).range(2..))]
    pub max_hops: u32,
    /// Minimum amount of a cycle.
    #[arg(long, value_name = "MSAT", default_value_t = 1_000_000)]
    #[arg(value_parser = debal_text::amount::msat)]
    pub min_amount: u64,
    /// Maximum number of cycles.
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    pub max_cycles: usize,
    /// Allow two-hop cycles over parallel channels with one peer. On Lightning the peer may forward
    /// over the incoming channel, so that the fee is paid and nothing moves.
    #[arg(long)]
    pub back_and_forth: bool,
    /// Search limit for additional short cycles, in millions of arcs.
    #[arg(long, value_name = "N", default_value_t = 200)]
    pub effort: u64,
    /// Require cycles to be disjoint in channels or nodes.
    #[arg(long, value_name = "WHAT", default_value = "nothing")]
    pub disjoint: Disjointness,
    /// Objective: skew (all channels weigh the same) or coins (all sats weigh the same).
    #[arg(long, value_name = "WHAT", default_value = "skew")]
    pub weigh: Objective,
    /// Target balance of a channel's first node, as a share of the capacity.
    #[arg(long, value_name = "PPM", default_value_t = 500_000)]
    pub target_ppm: u32,
    /// Number of steps in which urgency falls towards the target, 1 to 16.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=16))]
    pub tiers: u32,
    /// Price for moving a channel away from its target, as a share of its urgency.
    #[arg(long, value_name = "PPM", default_value_t = 0)]
    pub lend_ppm: u32,
    /// Channel reserve, as a share of the capacity.
    #[arg(long, value_name = "PPM", default_value_t = 10_000)]
    pub reserve_ppm: u32,
}

/// Options of `paths`.
#[derive(Debug, Args)]
pub struct PathsArgs {
    /// The graph: lngraph, the output of `lncli describegraph` or `lightning-cli listchannels`, or
    /// a table with the columns node1, node2 and capacity_sat; plain or gzip.
    pub graph: PathBuf,
    /// Sender: a node's number, its alias, or the start of its public key.
    #[arg(long, value_name = "NODE")]
    pub from: String,
    /// Recipient. Use the sender for a circular payment, with --first, --last or both.
    #[arg(long, value_name = "NODE")]
    pub to: String,
    /// Amount that the recipient receives.
    #[arg(long, value_name = "MSAT", value_parser = debal_text::amount::msat)]
    pub amount_msat: u64,
    /// Number of paths to show, 1 to 100.
    #[arg(long, value_name = "K", default_value_t = 5)]
    pub max_paths: usize,
    /// Maximum hops of a path, 1 to 20.
    #[arg(long, value_name = "H", default_value_t = 20)]
    pub max_hops: u32,
    /// Fee limit of a path. Default: none, or with --front the largest of 5 % of the amount, 10,000
    /// msat and twice the fee of the cheapest path.
    #[arg(long, value_name = "MSAT", value_parser = debal_text::amount::msat)]
    pub max_fee_msat: Option<u64>,
    /// Show the Pareto front of fee, timelock and success probability, instead of the cheapest
    /// paths.
    #[arg(long)]
    pub front: bool,
    /// Known balances: uniform, bimodal, half, one-sided (random for every channel), or a
    /// file as for `circulate` [default: those in the graph's file]. Channels without a known
    /// balance are assumed to be uniformly distributed.
    #[arg(long, value_name = "NAME|FILE")]
    pub balances: Option<String>,
    /// Seed for random balances [default: 1].
    #[arg(long, value_name = "S")]
    pub seed: Option<u64>,
    /// First channel of the path.
    #[arg(long, value_name = "CHANNEL")]
    pub first: Option<String>,
    /// Last channel of the path.
    #[arg(long, value_name = "CHANNEL")]
    pub last: Option<String>,
}

/// Require cycles to be disjoint in channels or nodes.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Disjointness {
    /// Cycles may overlap.
    Nothing,
    /// No two cycles share a channel.
    Channels,
    /// No two cycles share a node.
    Nodes,
}

/// The measure of imbalance that a circulation reduces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Objective {
    /// Every channel's distance from its target relative to its capacity.
    Skew,
    /// Every sat of distance from a target counts the same.
    Coins,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Find the best plan for a problem.
    Solve(SolveArgs),
    /// Order a list of moves so that each is funded when it starts.
    Schedule {
        /// The moves: nodes, supply and moves, as in the `order` test vectors.
        file: PathBuf,
    },
    /// Check a plan against its problem, without any solver.
    Verify {
        /// The output of `solve --json`.
        plan: PathBuf,
        /// The problem.
        network: PathBuf,
        /// The plan's mode; overrides the file's.
        #[arg(long, value_name = "MODE")]
        mode: Option<String>,
    },
    /// Find the optimal circulation of a channel graph, prove it, and split it into cycles.
    Circulate(CirculateArgs),
    /// Find the best payment paths between two nodes of a channel graph.
    Paths(PathsArgs),
    /// Export a problem as a minimum-cost flow, with fixed charges in comments.
    Export {
        /// The problem.
        file: PathBuf,
        /// The format: DIMACS `min`, which every flow solver reads.
        #[arg(long, required = true)]
        dimacs: bool,
        /// Optimization mode, as for `solve`.
        #[arg(long, value_name = "MODE")]
        mode: Option<String>,
    },
}
