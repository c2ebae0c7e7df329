//! Experiment B11: what do members earn from customers in a month, alone and together?
//!
//! An *arm* is the strategy that all members follow. All arms of a seed start from the same state
//! and get the same payments. Needs, bids and asks come from the liquidity manager's own passes,
//! and are never computed here.

mod arms;
mod cheapest;
mod competitors;
mod gossip;
mod report;
mod rival_node;
mod rivals;
mod router;
mod scorer;
#[cfg(test)]
mod tests;
mod traffic;
mod world;

pub use report::Report;
pub use rival_node::{FeeRates, Purchase, RivalNode};
pub use rivals::LndgTargets;

use crate::train::experiment::Experiment;
use crate::train::group::DAY_S;
use crate::train::group::demand::WorldKind;
use crate::train::group::world::{Network, generated};
use crate::train::tables::cli_name;
use crate::train::{Error, Progress, ProgressFn, failure, pool};
use arms::Month;
use clap::{Args, ValueEnum, value_parser};
use debal_fees::learned::LearningStart;
use debal_learn::needs::NeedModel;
use sim_cluster::results::ResultFiles;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use world::{Scale, Scenario};

const WEEK_S: u64 = 7 * DAY_S;

/// The members' strategy. They have the settings of `debal init`, except in three arms: `Rule`
/// computes needs by the agent's hand-written rule instead of the learned policy, and `Lndg` and
/// `Proportional` model other tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Arm {
    /// No rebalancing
    Off,
    /// Each member alone, by the rule
    Rule,
    /// Each member alone, by the learned policy
    Alone,
    /// The same in another order: the control for noise
    Reordered,
    /// Each member alone, with learned fees
    Fees,
    /// The group
    Together,

    /// The group, with learned fees
    FeesTogether,
    /// A model of LNDg with its defaults, instead of DEBAL
    Lndg,
    /// Rates from 100 to 2,000 ppm by balance and a fee-ratio rebalancer, instead of DEBAL
    Proportional,
    /// Only the large members learn fees: the control for small members in `fees`
    LargeFees,
    /// Each member alone, with learned fees that start at market rates
    Market,
    /// Only the large members do that: the control for small members in `market`
    LargeMarket,
    /// Each member alone, with announced limits
    Limits,
}

impl Arm {
    /// The rates from which the members start to learn fees. `None` in an arm without learned fees.
    const fn learning_start(self) -> Option<LearningStart> {
        match self {
            Self::Fees | Self::FeesTogether | Self::LargeFees => Some(LearningStart::MyRates),
            Self::Market | Self::LargeMarket => Some(LearningStart::MarketRates),
            _ => None,
        }
    }

    /// The control arm, which differs only in that its small members keep their rates.
    const fn abstaining(self) -> Option<Self> {
        match self {
            Self::Fees => Some(Self::LargeFees),
            Self::Market => Some(Self::LargeMarket),
            _ => None,
        }
    }

    /// Whether only the large members learn fees. The small ones, which earn little in the arm
    /// `off`, keep their rates.
    const fn is_for_large_members(self) -> bool {
        matches!(self, Self::LargeFees | Self::LargeMarket)
    }
}

/// Options of `bench b11`.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Graph file of at most 1,000 nodes: lngraph or lnd describegraph, gzip or plain [default: 200
    /// generated nodes]
    #[arg(long, value_name = "FILE")]
    pub graph: Option<PathBuf>,
    /// Use only this many nodes of the graph, found by a random walk
    #[arg(long, value_name = "N", requires = "graph")]
    nodes: Option<usize>,
    /// Behaviour of the customers and of the other nodes
    #[arg(long, value_enum, default_value = "basic")]
    world: WorldKind,
    /// Sizes of the group, from 2 to 50 (separated by commas)
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "5,20,50")]
    #[arg(value_parser = value_parser!(u8).range(2..=50))]
    members: Vec<u8>,
    /// Arms; `off` always runs, and `alone` with any other that rebalances
    #[arg(long, value_enum, value_delimiter = ',')]
    #[arg(default_value = "rule,reordered,fees,together")]
    arms: Vec<Arm>,
    /// Seeds per row
    #[arg(long, value_name = "N", default_value_t = 10)]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000))]
    seeds: u32,
    /// The first seed; seeds 1 to 20 are for tuning
    #[arg(long, value_name = "N", default_value_t = 101)]
    first_seed: u32,
    /// Repetitions of each seed's month with other payments; "clearly less" needs at least two
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u8).range(1..=8))]
    months: u8,
    /// Run the arms for this many months before the measured one
    #[arg(long, value_name = "N", default_value_t = 0)]
    #[arg(value_parser = value_parser!(u8).range(0..=11))]
    skip_months: u8,
    /// Run the agents without the payback limit
    #[arg(long)]
    no_payback: bool,
    /// Threads [default: two, if the machine has them]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    threads: Option<u8>,
    /// Print JSON instead of the tables
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub files: ResultFiles,
    #[command(flatten)]
    experiment: Experiment,
}

/// The parameters of one simulated month.
#[derive(Clone, Copy)]
struct Job<'a> {
    members: usize,
    arm: Arm,
    /// The number of the repetition. Each has different random payments.
    month: u64,
    has_payback_limit: bool,
    experiment: &'a Experiment,
    /// The indices of the members that earn little in the arm `off`.
    small_members: &'a [usize],
}

/// The simulated months, keyed by group size and arm, in the order of the seeds.
type Results = BTreeMap<usize, BTreeMap<Arm, Vec<Month>>>;

impl Options {
    fn sizes(&self) -> BTreeSet<usize> {
        self.members.iter().copied().map(usize::from).collect()
    }

    /// The arms besides `off`.
    fn compared_arms(&self) -> BTreeSet<Arm> {
        let mut arms: BTreeSet<Arm> = self.arms.iter().copied().collect();
        arms.remove(&Arm::Off);
        if !arms.is_empty() && !self.experiment.no_rebalancing {
            arms.insert(Arm::Alone);
        }
        arms
    }

    fn jobs<'a>(&'a self, members: usize, arm: Arm, small_members: &'a [usize]) -> Vec<Job<'a>> {
        let job = |month| Job {
            members,
            arm,
            month,
            has_payback_limit: !self.no_payback,
            experiment: &self.experiment,
            small_members,
        };
        (0..self.months.into()).map(job).collect()
    }
}

/// Runs the experiment for each group size and arm in `options`. `model` is the learned policy that
/// computes needs.
///
/// # Errors
/// A graph that cannot be read, is too large, or has too few nodes that could be members.
pub fn run(
    options: &Options,
    model: &NeedModel,
    on_progress: &mut ProgressFn<'_>,
) -> Result<Report, Error> {
    let mut graph = match &options.graph {
        Some(path) => super::load_graph(path, &[debal_plan::topology::Content::MinHtlc])?,
        None => generated(200)?,
    };
    if let Some(nodes) = options.nodes {
        graph = debal_plan::topology::cut(&graph, nodes, 1).map_err(failure)?;
    }
    measure(&world::network(&graph, Scale::FULL)?, Scale::FULL, options, model, on_progress)
}

fn measure(
    network: &Network,
    scale: Scale,
    options: &Options,
    model: &NeedModel,
    on_progress: &mut ProgressFn<'_>,
) -> Result<Report, Error> {
    let scale = Scale { skipped_days: scale.days * u64::from(options.skip_months), ..scale };
    let threads = options.threads.map_or_else(pool::threads, usize::from);
    let sizes = options.sizes();
    let compared_arms = options.compared_arms();

    // Where no node adapts its fees, `off` is the same month for every group size.
    let is_off_shared = options.world == WorldKind::Basic;
    let off_arms = if is_off_shared { 1 } else { sizes.len() };
    let arms = compared_arms.len() * sizes.len() + off_arms;
    let total = arms * usize::from(options.months) * options.seeds as usize;

    let mut results = Results::new();
    let mut done = 0;
    for seed in (u64::from(options.first_seed)..).take(options.seeds as usize) {
        on_progress(&Progress {
            stage: "runs",
            done,
            total,
            note: format!("seed {seed}, history"),
        });
        let scenario = Scenario::new(network, options.world, scale, seed);

        let mut run = |jobs: &[Job<'_>]| -> Result<Vec<Month>, Error> {
            let mut months = Vec::new();
            for batch in jobs.chunks(threads) {
                let Job { members, arm, .. } = batch[0];
                let note = format!("seed {seed}, {members} members, {}", cli_name(&arm));
                on_progress(&Progress { stage: "runs", done, total, note });
                let month = |index: usize| arms::run(&scenario, batch[index], model);
                months.extend(pool::map(batch.len(), threads, month));
                done += batch.len();
            }
            months.into_iter().collect()
        };

        let shared_off = is_off_shared.then(|| run(&options.jobs(scale.candidates, Arm::Off, &[])));
        let shared_off = shared_off.transpose()?;

        for size in sizes.iter().copied() {
            let off = match &shared_off {
                Some(months) => months.iter().map(|month| month.of_first(size)).collect(),
                None => run(&options.jobs(size, Arm::Off, &[]))?,
            };

            let small_members = report::small_members(&off);
            let jobs: Vec<Job<'_>> = compared_arms
                .iter()
                .flat_map(|arm| options.jobs(size, *arm, &small_members))
                .collect();

            let row = results.entry(size).or_default();
            row.entry(Arm::Off).or_default().extend(off);
            for (job, month) in jobs.iter().zip(run(&jobs)?) {
                row.entry(job.arm).or_default().push(month);
            }
        }
    }
    Ok(Report::new(network, options, &results))
}
