//! Experiment B10: what do members gain by rebalancing together instead of alone?
//!
//! The arms run the product's estimator, planner, consent and credit limits. None of them sees a
//! balance but the members' own; only the exact plans do.

mod arm;
mod exact;
mod offers;
mod report;
#[cfg(test)]
mod tests;
mod together;

pub use report::Report;

use crate::group::tally::Tally;
use crate::group::world::{Balances, Group, Network, World, generated};
use crate::{Error, Progress, Watch, pool};
use clap::{Args, ValueEnum, value_parser};
use debal_joint::Prior;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// An arm that is compared with rebalancing alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Arm {
    /// The group, as shipped
    Together,
    /// The group without the GNN
    Bounds,
    /// The same with the prior "the cheaper side is empty"
    CheaperEmpty,
    /// The same with the rule "the dearer side is empty"
    DearerEmpty,
    /// Each member alone again, in the reverse order: the control for "worse off"
    AloneAgain,
    /// The optimal joint and individual plans, with all balances known
    Exact,
}

/// Options of `bench b10`.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Graph file: lngraph or lnd describegraph, gzip or plain [default: 600 generated nodes]
    #[arg(long, value_name = "FILE")]
    graph: Option<PathBuf>,
    /// Sizes of the group (separated by commas)
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "5,20,100", value_parser = value_parser!(u16).range(1..=200))]
    members: Vec<u16>,
    /// Selection of members
    #[arg(long, value_enum, value_delimiter = ',', default_value = "strangers,invited")]
    groups: Vec<Group>,
    /// Distribution of balances
    #[arg(long, value_enum, value_delimiter = ',', default_value = "bimodal,worn")]
    balances: Vec<Balances>,
    /// Arms besides `alone` and `together`
    #[arg(long, value_enum, value_delimiter = ',', default_value = "bounds,exact")]
    arms: Vec<Arm>,
    /// Seeds per row
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(1..=1_000))]
    seeds: u32,
    /// The first seed; the planner was tuned on seeds from 101 on
    #[arg(long, value_name = "N", default_value_t = 1)]
    first_seed: u32,
    /// Threads [default: two, if the machine has them]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    threads: Option<u8>,
    /// Print JSON instead of the tables
    #[arg(long)]
    pub json: bool,
}

/// All arms on one seed.
struct Sample {
    alone: Tally,
    groups: BTreeMap<Arm, Tally>,
    /// The net gain of exact lone plans and of the exact joint plan, in sat.
    exact: Option<[f64; 2]>,
}

fn sample(world: &World<'_>, arms: &[Arm]) -> Result<Sample, Error> {
    let priors = [
        (Arm::Together, Prior::Model),
        (Arm::Bounds, Prior::Fixed),
        (Arm::CheaperEmpty, Prior::CheaperSideEmpty),
        (Arm::DearerEmpty, Prior::DearerSideEmpty),
    ];
    let chosen = priors.into_iter().filter(|(arm, _)| *arm == Arm::Together || arms.contains(arm));
    let groups = chosen.map(|(arm, prior)| Ok((arm, together::run(world.clone(), prior)?)));
    let mut groups: BTreeMap<Arm, Tally> = groups.collect::<Result<_, Error>>()?;
    if arms.contains(&Arm::AloneAgain) {
        let mut reversed = world.clone();
        reversed.members.reverse();
        let mut again = arm::alone(reversed);
        again.gains_sat.reverse();
        groups.insert(Arm::AloneAgain, again);
    }
    Ok(Sample {
        groups,
        alone: arm::alone(world.clone()),
        exact: arms.contains(&Arm::Exact).then(|| exact::gains_sat(world)).transpose()?,
    })
}

/// Runs the rows that `options` name.
///
/// # Errors
/// A graph that cannot be read, or that has too few nodes with 5 to 100 peers.
pub fn run(options: &Options, watch: &mut Watch<'_>) -> Result<Report, Error> {
    let network = match &options.graph {
        Some(path) => debal_topology::load(path).map_err(|error| Error::Usage(error.to_string())),
        None => generated(600),
    };
    let network = Network::new(&network?);
    network.check_size(options.members.iter().copied().max().unwrap_or(0).into())?;
    let threads = options.threads.map_or_else(pool::threads, usize::from);
    let seeds: Vec<u64> = (options.first_seed.into()..).take(options.seeds as usize).collect();
    let total = options.balances.len() * options.groups.len() * options.members.len() * seeds.len();
    let mut report = Report::new(&network, &seeds);
    let groups =
        options.groups.iter().flat_map(|it| options.members.iter().map(|size| (*it, *size)));
    let rows = options.balances.iter().flat_map(|it| groups.clone().map(|group| (*it, group)));
    for (index, (balances, (group, members))) in rows.enumerate() {
        let mut samples = Vec::new();
        for batch in seeds.chunks(threads) {
            let (done, note) =
                (index * seeds.len() + samples.len(), report::name(balances, group, members));
            watch(&Progress { stage: "runs", done, total, note });
            let world =
                |at: usize| World::new(&network, balances, group, members.into(), batch[at]);
            for one in pool::map(batch.len(), threads, |at| sample(&world(at), &options.arms)) {
                samples.push(one?);
            }
        }
        report.add(balances, group, members, &samples);
    }
    Ok(report)
}
