//! Experiment B12: how well does a group with the goal `balance` balance a network?
//!
//! DEBAL runs its own managers, members, epochs and planner, and routes its rebates. The other
//! methods know every balance, move at once, and have neither fees nor HTLC limits.
//!
//! The network is usually a *piece*, which is a subgraph of a public graph. An *arm* is one
//! configuration of DEBAL. It runs *at rest*, without payments, or under the customers' traffic.
//!
//! `setup` turns the `options` into each seed's network, payments and `settings`. `traffic` runs an
//! `arm` among `customers`, and `report` summarises the seeds.

mod arm;
mod checks;
mod customers;
mod demand;
mod forecasts;
mod measures;
mod options;
mod report;
mod settings;
mod setup;
mod traffic;
mod world;

pub use options::Options;
pub use report::Report;

use crate::train::group::balancing::exact::{self, Objective};
use crate::train::group::world::Network;
use crate::train::tables::cli_name;
use crate::train::world::State;
use crate::train::{Error, Progress, ProgressFn, failure, pool};
use arm::Arm;
use customers::Workload;
use demand::Demand;
use forecasts::ForecastTable;
use measures::{Effort, GroupRun, Sample};
use options::{Members, Start};
use setup::{Setup, Source};
use sim_cluster::cli::warn;
use sim_cluster::error::ClusterError;
use sim_cluster::results::Provenance;
use std::path::Path;
use traffic::Trial;

/// Pieces with more nodes than this take long under traffic, so they have customers only if
/// `--demands` asks for them.
const TRAFFIC_NODES: usize = 50;

// The row names of the reference methods. `OPTIMUM` removes the most imbalance that any circulation
// can. `OBJECTIVE` solves the objective of DEBAL's loans exactly. `IDEAL_REVIVE` is the optimum if
// channels may only move towards half, as in the rebalancing scheme Revive.
const NO_REBALANCING: &str = "no rebalancing";
const OPTIMUM: &str = "optimum";
const OBJECTIVE: &str = "our objective, exact";
const IDEAL_REVIVE: &str = "Revive, ideal";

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

/// Runs the reference methods and the `rivals`, which all rebalance instantly, on one seed and
/// without customers.
fn run_references(
    setup: &Setup,
    options: &Options,
    rivals: &[Rival],
) -> Result<Vec<Sample>, Error> {
    let start = setup.world(options);
    let mut samples = vec![Sample::new(NO_REBALANCING, &start, &start)];

    for (name, objective) in [
        (OPTIMUM, Objective::Distance),
        (OBJECTIVE, Objective::Worth),
        (IDEAL_REVIVE, Objective::TowardsHalf),
    ] {
        samples.push(Sample::new(name, &start, &exact::best(&start, objective)?));
    }

    for rival in rivals {
        let result = (rival.rebalance)(&world::state(&start), setup.seed)?;
        let end = world::with_balances(&start, &result.held_msat);
        let effort = Some(Effort { cycles: result.cycles, htlcs: result.htlcs });
        samples.push(Sample { effort, ..Sample::new(rival.name, &start, &end) });
    }
    Ok(samples)
}

/// Runs one arm on one seed, without customers.
fn run_arm(setup: &Setup, arm: Arm, options: &Options) -> Result<Sample, Error> {
    let start = arm.start_at_rest(setup, options)?;
    let mut lenders = arm.lenders(start.clone(), setup, options)?;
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

/// An experiment whose files have been read and checked.
pub struct Experiment<'a> {
    options: &'a Options,
    sources: Vec<Source>,
    forecasts: Option<ForecastTable>,
}

impl<'a> Experiment<'a> {
    /// Reads the files that `options` name, and prints warnings about the files and the options.
    ///
    /// # Errors
    /// A file is invalid, or the simulation cannot honour an option.
    pub fn new(options: &'a Options) -> Result<Self, Error> {
        options.check()?;
        let sources = Source::all(options)?;
        let forecasts = options.forecasts.as_deref().map(ForecastTable::read).transpose()?;

        for Source { first, .. } in &sources {
            checks::check(options, first)?;
        }
        checks::warnings(options, &sources)?.into_iter().for_each(warn);
        Ok(Self { options, sources, forecasts })
    }

    /// The version, the command and the digests of the input files.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn provenance(&self) -> Result<Provenance, ClusterError> {
        let Options { cluster, graph, forecasts, .. } = self.options;
        let models =
            self.sources.iter().take(1).flat_map(|source| &source.first.agents.model_files);
        let others = graph.iter().chain(forecasts).chain(models).cloned();
        Provenance::of_this_process(&cluster.input_files().chain(others).collect::<Vec<_>>())
    }

    /// Writes the table of `--save-demand`, if that is given.
    ///
    /// # Errors
    /// The options describe no customers or several kinds, or the file cannot be written.
    pub fn save_demand(&self, origin: &Provenance) -> Result<(), Error> {
        let Some(path) = &self.options.save_demand else { return Ok(()) };
        origin.prepare_output("--save-demand", path)?;

        let mut kinds = Vec::new();
        for source in &self.sources {
            let mut workloads = source.first.workloads(self.options);
            workloads.dedup_by_key(|workload| workload.demand);
            kinds.extend(workloads.into_iter().map(|workload| (source, workload)));
        }
        let [(source, workload)] = kinds[..] else {
            return Err(failure(
                "--save-demand needs one network with one kind of customers; see --nodes and \
                 --demands",
            ));
        };
        self.write_demand(path, source, workload)
    }

    fn write_demand(&self, path: &Path, source: &Source, workload: Workload) -> Result<(), Error> {
        let mut rows = Vec::new();
        for seed in self.options.seed_list() {
            let setup = source.setup(self.options, seed)?;
            rows.extend(self.trial(&setup, workload).future_demand()?);
        }

        let text = debal_text::csv::write(&forecasts::HEADER, rows.into_iter());
        Ok(std::fs::write(path, text).map_err(|error| ClusterError::io("write", path, &error))?)
    }

    const fn trial<'t>(&'t self, setup: &'t Setup, workload: Workload) -> Trial<'t> {
        Trial { setup, options: self.options, workload, forecasts: self.forecasts.as_ref() }
    }

    /// Runs every network, workload, seed and arm.
    ///
    /// # Errors
    /// A seed's inputs are invalid, or a method has failed.
    pub fn run(&self, rivals: &[Rival], on_progress: &mut ProgressFn<'_>) -> Result<Report, Error> {
        let Self { options, sources, .. } = self;
        let rivals = if options.no_rivals { &[] } else { rivals };
        let threads = options.threads.map_or_else(pool::threads, usize::from);
        let seeds = options.seed_list();
        let arms = options.arms();

        let runs_per_arm = |Source { first, .. }: &Source| {
            usize::from(first.runs_at_rest(options)) + first.workloads(options).len()
        };
        let total = sources.iter().map(runs_per_arm).sum::<usize>() * seeds.len() * arms.len();
        let mut runner = Runner { arms, threads, on_progress, done: 0, total };
        let mut report = Report::new(options, &sources[0].first);

        for source in sources.iter().filter(|source| source.first.runs_at_rest(options)) {
            let mut by_seed = Vec::new();
            for seed in seeds.iter().copied() {
                let setup = source.setup(options, seed)?;
                let mut samples = run_references(&setup, options, rivals)?;
                let run = |arm| run_arm(&setup, arm, options);
                samples.extend(runner.run_arms(&setup.network, seed, run)?);
                by_seed.push(samples);
            }
            report.add(&source.first, &by_seed);
        }

        for source in sources {
            for workload in source.first.workloads(options) {
                let mut by_seed = Vec::new();
                for seed in seeds.iter().copied() {
                    let setup = source.setup(options, seed)?;
                    let trial = self.trial(&setup, workload);
                    let mut samples = trial.run_references(rivals)?;
                    samples
                        .extend(runner.run_arms(&setup.network, seed, |arm| trial.run_arm(arm))?);
                    by_seed.push(samples);
                }
                report.add_traffic(&source.first, workload, &by_seed);
            }
        }
        Ok(report)
    }
}

impl Setup {
    /// Whether this kind of payments is run: as `--demands` lists, or else by the default for this
    /// network and its senders.
    fn has_demand(&self, demand: Demand, options: &Options) -> bool {
        if !options.demands.is_empty() {
            return options.demands.contains(&demand);
        }
        match demand {
            _ if self.schedule.is_some() => demand == Demand::Given,
            _ if self.senders.use_ldk() => demand == Demand::Drifting,
            Demand::None => {
                options.start != Start::Balanced
                    && options.members == Members::All
                    && options.forecasts.is_none()
            }
            Demand::Triples | Demand::Drifting => self.network.leaving.len() <= TRAFFIC_NODES,
            Demand::Strangers | Demand::Mixed | Demand::Given => false,
        }
    }

    fn runs_at_rest(&self, options: &Options) -> bool {
        self.has_demand(Demand::None, options)
    }

    /// The kinds of traffic, of which each gets its own tables.
    fn workloads(&self, options: &Options) -> Vec<Workload> {
        let demands =
            [Demand::Given, Demand::Triples, Demand::Drifting, Demand::Strangers, Demand::Mixed];
        let with_routes = |demand| {
            options.routes(self.senders).iter().map(move |&routes| Workload {
                demand,
                routes,
                senders: self.senders,
                payments_per_day: (demand != Demand::Given).then_some(options.payments_per_day),
                gossip_minutes: options.gossip_minutes,
            })
        };
        demands
            .into_iter()
            .filter(|demand| self.has_demand(*demand, options))
            .flat_map(with_routes)
            .collect()
    }
}
