//! Experiment B12: how well does a group with the goal `balance` balance a network?
//!
//! DEBAL runs its own managers, members, epochs and planner, and routes its rebates. The other
//! methods know every balance, move at once, and have neither fees nor HTLC limits.

mod arm;
mod customers;
mod demand;
mod measures;
mod report;
mod traffic;
mod world;

pub use report::Report;

use crate::train::group::announced_limits::LimitRule;
use crate::train::group::balancing::exact::{self, Objective};
use crate::train::group::world::Network;
use crate::train::tables::cli_name;
use crate::train::world::State;
use crate::train::{Error, Progress, ProgressFn, failure, pool};
use arm::{Arm, ArmPrice};
use clap::{Args, ValueEnum, value_parser};
use customers::{Senders, Workload};
use demand::Demand;
use measures::{Effort, GroupRun, Sample};
use std::path::PathBuf;
use traffic::Trial;

const DEFAULT_PAYMENTS_PER_DAY: u16 = 720;
const DEFAULT_GOSSIP_MINUTES: u16 = 5;
/// Larger pieces take long under traffic, so they have customers only on request.
const TRAFFIC_NODES: usize = 50;

// The row names of the reference methods.
const NO_REBALANCING: &str = "no rebalancing";
const OPTIMUM: &str = "optimum";
const OBJECTIVE: &str = "our objective, exact";
const IDEAL_REVIVE: &str = "Revive, ideal";

/// The selection of a piece's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Cut {
    /// The nodes with the most peers
    Hubs,
    /// A random walk, which gives a small piece few cycles
    Walk,
}

/// The balances with which a run begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum Start {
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
enum Members {
    /// Every node of the piece
    All,
    /// A random third of them
    Third,
    /// Six small nodes that open channels in a circle, with the settings of `debal ring keep`
    Ring,
}

/// Options of `bench b12`.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// Graph file: lngraph or lnd describegraph, gzip or plain [default: the shipped 200 nodes]
    #[arg(long, value_name = "FILE")]
    graph: Option<PathBuf>,
    /// Sizes of the pieces that are cut from the graph (separated by commas)
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "12,50,200")]
    #[arg(value_parser = value_parser!(u16).range(6..=256))]
    nodes: Vec<u16>,
    /// Selection of a piece's nodes
    #[arg(long, value_enum, default_value = "hubs")]
    cut: Cut,
    /// The channels' first balances
    #[arg(long, value_enum, default_value = "depleted")]
    start: Start,
    /// The nodes that run each method under traffic
    #[arg(long, value_enum, default_value = "all")]
    members: Members,
    /// Runs of DEBAL
    #[arg(long, value_enum, value_delimiter = ',')]
    #[arg(default_value = "default,gnn,rule,fixed")]
    arms: Vec<Arm>,
    /// The score that an HTLC must bring in these arms (separated by commas) [default: the agent's]
    #[arg(long, value_name = "ARM=N", value_delimiter = ',')]
    prices: Vec<ArmPrice>,
    /// The customers' payments [default: none, and up to 50 nodes also triples and drifting; for
    /// LDK's senders, drifting]
    #[arg(long, value_enum, value_delimiter = ',')]
    demands: Vec<Demand>,
    /// The customers' payments for each node
    #[arg(long, value_name = "N", default_value_t = DEFAULT_PAYMENTS_PER_DAY)]
    #[arg(value_parser = value_parser!(u16).range(1..=7_200))]
    payments_per_day: u16,
    /// The most routes that a customer's payment tries (separated by commas). For LDK's senders,
    /// the most searches, and 6 by default
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1,3")]
    #[arg(default_value_ifs([("senders", "ldk", "6"), ("senders", "wallets", "6")]))]
    #[arg(value_parser = value_parser!(u8).range(1..=10))]
    routes: Vec<u8>,
    /// The customers' choice of routes
    #[arg(long, value_enum, default_value = "blind")]
    senders: Senders,
    /// The time in which a new limit reaches LDK's senders; 120 by default for wallets
    #[arg(long, value_name = "N", default_value_t = DEFAULT_GOSSIP_MINUTES)]
    #[arg(default_value_if("senders", "wallets", "120"))]
    gossip_minutes: u16,
    /// Skip the models of other methods
    #[arg(long)]
    no_rivals: bool,
    /// Let the members send their own circular payments for the needs that cycles leave, as a
    /// ring always does
    #[arg(long)]
    own_payments: bool,
    /// Epochs of ten minutes; a week has 1008
    #[arg(long, value_name = "N", default_value_t = 6)]
    #[arg(value_parser = value_parser!(u16).range(1..=1_008))]
    epochs: u16,
    /// Seeds per row
    #[arg(long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000))]
    seeds: u32,
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    first_seed: u32,
    /// Threads [default: two, if the machine has them]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    threads: Option<u8>,
    /// Print JSON instead of the tables
    #[arg(long)]
    pub json: bool,
}

impl Options {
    fn has_demand(&self, demand: Demand, network: &Network) -> bool {
        if self.demands.is_empty() {
            match demand {
                _ if self.senders.use_ldk() => demand == Demand::Drifting,
                Demand::None => self.start != Start::Balanced && self.members == Members::All,
                Demand::Triples | Demand::Drifting => network.leaving.len() <= TRAFFIC_NODES,
                Demand::Strangers | Demand::Mixed => false,
            }
        } else {
            self.demands.contains(&demand)
        }
    }

    fn check(&self) -> Result<(), Error> {
        let announcing = self.arms.iter().find(|arm| arm.limit_rule() != LimitRule::Fixed);
        let is_at_rest = self.demands.contains(&Demand::None);

        match announcing {
            Some(arm) if !self.senders.use_ldk() || is_at_rest => Err(failure(format!(
                "the arm {} needs --senders ldk or wallets, and a demand other than none",
                cli_name(arm)
            ))),
            _ if self.members != Members::All && is_at_rest => {
                Err(failure("only --members all runs without customers; at rest, use --arms gnn"))
            }
            _ => Ok(()),
        }
    }

    /// A sentence for each option that has no effect on these pieces.
    fn warnings(&self, pieces: &[Network]) -> Vec<&'static str> {
        let has_customers = pieces.iter().any(|piece| !self.workloads(piece).is_empty());
        let describes_customers = self.payments_per_day != DEFAULT_PAYMENTS_PER_DAY
            || self.senders.use_ldk()
            || self.routes != [1, 3];
        let cases = [
            (
                describes_customers && !has_customers,
                "--payments-per-day, --routes and --senders have no effect without customers",
            ),
            (
                self.gossip_minutes != DEFAULT_GOSSIP_MINUTES && !self.senders.use_ldk(),
                "--gossip-minutes has an effect only with --senders ldk or wallets",
            ),
            (
                self.prices.iter().any(|price| !self.arms.contains(&price.arm)),
                "--prices names an arm that is not in --arms",
            ),
        ];
        cases.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect()
    }

    fn workloads(&self, network: &Network) -> Vec<Workload> {
        let demands =
            [Demand::Triples, Demand::Drifting, Demand::Strangers, Demand::Mixed].into_iter();
        let with_routes = |demand| {
            self.routes.iter().map(move |&routes| Workload {
                demand,
                routes,
                senders: self.senders,
                payments_per_day: self.payments_per_day,
                gossip_minutes: self.gossip_minutes,
            })
        };
        demands.filter(|demand| self.has_demand(*demand, network)).flat_map(with_routes).collect()
    }
}

/// A model of another method.
#[derive(Clone, Copy, Debug)]
pub struct Rival {
    /// The name of its row.
    pub name: &'static str,
    /// Rebalances a state once, with a seed.
    pub rebalance: fn(&State, u64) -> Result<RivalResult, Error>,
}

/// The result of a [`Rival`].
#[derive(Clone, Debug)]
pub struct RivalResult {
    /// The balance of each channel's first end.
    pub held_msat: Vec<u64>,
    /// The number of its cycles.
    pub cycles: u64,
    /// The sum of their hops.
    pub htlcs: u64,
}

/// Runs the methods that move at once, on one seed and without customers.
fn run_references(
    network: &Network,
    options: &Options,
    rivals: &[Rival],
    seed: u64,
) -> Result<Vec<Sample>, Error> {
    let start = options.start.world(network, seed);
    let mut samples = vec![Sample::new(NO_REBALANCING, &start, &start)];

    for (name, objective) in [
        (OPTIMUM, Objective::Distance),
        (OBJECTIVE, Objective::Worth),
        (IDEAL_REVIVE, Objective::TowardsHalf),
    ] {
        samples.push(Sample::new(name, &start, &exact::best(&start, objective)?));
    }

    for rival in rivals {
        let result = (rival.rebalance)(&world::state(&start), seed)?;
        let end = world::with_balances(&start, &result.held_msat);
        let effort = Some(Effort { cycles: result.cycles, htlcs: result.htlcs });
        samples.push(Sample { effort, ..Sample::new(rival.name, &start, &end) });
    }
    Ok(samples)
}

fn run_arm(network: &Network, arm: Arm, options: &Options, seed: u64) -> Result<Sample, Error> {
    let start = arm.start(network, options, seed)?;
    let mut lenders = arm.lenders(start.clone(), options, None)?;
    lenders.mute_idle_planners(options.epochs.into());

    let mut removed_sat = Vec::new();
    for _ in 0..options.epochs {
        lenders.step()?;
        removed_sat.push(measures::removed_sat(&start, &lenders.run.world));
    }

    let tally = &lenders.run.tally;
    Ok(Sample {
        effort: Some(Effort { cycles: tally.committed as u64, htlcs: tally.htlcs }),
        group: Some(GroupRun::new(&start, &lenders, removed_sat)),
        ..Sample::new(arm.name(), &start, &lenders.run.world)
    })
}

/// Runs the arms in parallel, and reports the progress.
struct Runner<'a, 'w> {
    arms: Vec<Arm>,
    threads: usize,
    on_progress: &'a mut ProgressFn<'w>,
    done: usize,
    total: usize,
}

impl Runner<'_, '_> {
    fn run_arms<T: Send>(
        &mut self,
        network: &Network,
        seed: u64,
        run: impl Fn(Arm) -> Result<T, Error> + Sync,
    ) -> Result<Vec<T>, Error> {
        let mut samples = Vec::new();
        for batch in self.arms.chunks(self.threads) {
            let note = format!("{}, seed {seed}, {}", network.name, cli_name(&batch[0]));
            (self.on_progress)(&Progress {
                stage: "runs",
                done: self.done,
                total: self.total,
                note,
            });

            for result in pool::map(batch.len(), self.threads, |index| run(batch[index])) {
                samples.push(result?);
            }
            self.done += batch.len();
        }
        Ok(samples)
    }
}

/// Runs the pieces and arms that `options` name.
///
/// # Errors
/// A graph that cannot be read, or that is smaller than a piece.
pub fn run(
    options: &Options,
    rivals: &[Rival],
    on_progress: &mut ProgressFn<'_>,
) -> Result<Report, Error> {
    options.check()?;
    let graph = match &options.graph {
        Some(path) => super::load_graph(path, &[])?,
        None => world::shipped_graph()?,
    };
    let pieces =
        options.nodes.iter().map(|nodes| world::piece(&graph, options.cut, (*nodes).into()));
    let pieces = pieces.collect::<Result<Vec<Network>, Error>>()?;

    for warning in options.warnings(&pieces) {
        eprintln!("warning: {warning}");
    }

    let rivals = if options.no_rivals { &[] } else { rivals };
    let threads = options.threads.map_or_else(pool::threads, usize::from);
    let seeds: Vec<u64> = (options.first_seed.into()..).take(options.seeds as usize).collect();
    let arms = Arm::value_variants().iter().filter(|arm| options.arms.contains(arm));
    let arms: Vec<Arm> = arms.copied().collect();

    let tables = |network: &Network| {
        usize::from(options.has_demand(Demand::None, network)) + options.workloads(network).len()
    };
    let total = pieces.iter().map(tables).sum::<usize>() * seeds.len() * arms.len();
    let mut runner = Runner { arms, threads, on_progress, done: 0, total };
    let mut report = Report::new(options);

    for network in pieces.iter().filter(|network| options.has_demand(Demand::None, network)) {
        let mut by_seed = Vec::new();
        for seed in seeds.iter().copied() {
            let mut samples = run_references(network, options, rivals, seed)?;
            samples.extend(
                runner.run_arms(network, seed, |arm| run_arm(network, arm, options, seed))?,
            );
            by_seed.push(samples);
        }
        report.add(network, &by_seed);
    }

    for network in &pieces {
        for workload in options.workloads(network) {
            let mut by_seed = Vec::new();
            for seed in seeds.iter().copied() {
                let trial = Trial { network, options, workload, seed };
                let mut samples = trial.run_references(rivals)?;
                samples.extend(runner.run_arms(network, seed, |arm| trial.run_arm(arm))?);
                by_seed.push(samples);
            }
            report.add_traffic(network, workload, &by_seed);
        }
    }
    Ok(report)
}
