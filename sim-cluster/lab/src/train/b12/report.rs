//! Computes the results of experiment B12 from each seed's samples, and writes them as JSON, as
//! tables and for the result files.
//!
//! A figure named `a_less_b` is the difference between `a` and `b` on the same seeds. The
//! *imbalance* is the sum of the channels' distances from half. DEBAL is compared with three exact
//! solutions: the *optimum* removes the most imbalance, the *objective* is the one that DEBAL's
//! loans pursue, and the *ideal Revive* moves channels only towards half.

mod at_rest;
mod traffic;

use super::customers::Workload;
use super::measures::{GroupRun, PAYMENT_SAT, Sample};
use super::setup::Setup;
use super::traffic::TrafficSample;
use super::{Arm, IDEAL_REVIVE, Members, OBJECTIVE, OPTIMUM, Options, Start};
use crate::train::stats::{interval, ratio};
use crate::train::tables::{number, table};
use serde::Serialize;
use sim_cluster::results::{self, Section};
use std::collections::BTreeMap;
use std::fmt;
use traffic::Traffic;

/// The table by epoch has at most this many columns of epochs. JSON has all.
const SHOWN_EPOCHS: usize = 6;

/// The results of B12.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    experiment: &'static str,
    seeds: u32,
    first_seed: u32,
    epochs: u16,
    start: Choice<Start>,
    members: Choice<Members>,
    /// The agents' settings that the user has changed, by configuration key.
    settings: BTreeMap<String, String>,
    /// The results without traffic.
    pieces: Vec<Piece>,
    traffic: Vec<Traffic>,
    #[serde(skip)]
    sections: Vec<Section>,
}

/// The value of an option, or `Given` if a file or the options of `sim-cluster run` have replaced
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Choice<T> {
    Given,
    #[serde(untagged)]
    Option(T),
}

/// The results on one network, without customers.
#[derive(Clone, Debug, Serialize)]
struct Piece {
    nodes: usize,
    channels: usize,
    /// The share of the initial imbalance that the optimum removes.
    removable: Figure,
    /// The results with every node as a member.
    methods: Vec<Method>,
    /// The results with a third of the nodes as members.
    priors: Vec<PriorRow>,
}

/// A mean or a ratio of sums over the seeds, and half the width of its 95 % interval.
#[derive(Clone, Copy, Debug, Serialize)]
struct Figure {
    mean: f64,
    ci95: f64,
}

/// One method's results if every node is a member.
#[derive(Clone, Debug, Serialize)]
struct Method {
    name: &'static str,
    removed_of_optimum: Figure,
    /// The removed imbalance, relative to what the exact solution of DEBAL's objective removes.
    removed_of_objective: Figure,
    /// The share of channels that have a side below the threshold theta.
    below_theta: Figure,
    /// The paired difference from the ideal Revive.
    below_theta_less_ideal_revive: Figure,
    delivered: Figure,
    cycles: Option<f64>,
    htlcs: Option<f64>,
    /// Empty for a method that rebalances instantly, without epochs.
    removed_of_optimum_by_epoch: Vec<Figure>,
    costs: Option<Costs>,
}

/// The results of one configuration of DEBAL if only some nodes are members. Its *prior*, which
/// estimates the other nodes' balances, then matters.
#[derive(Clone, Debug, Serialize)]
struct PriorRow {
    name: &'static str,
    /// The share of the imbalance of the members' channels that was removed.
    removed: Figure,
    failed_cycles: Figure,
    /// The paired differences from the arm `gnn`.
    removed_less_gnn: Option<Figure>,
    failed_cycles_less_gnn: Option<Figure>,
    below_theta: Figure,
    costs: Option<Costs>,
}

/// A group's means per seed.
#[derive(Clone, Debug, Serialize)]
struct Costs {
    rounds: f64,
    refreshes: f64,
    refused_cycles: f64,
    /// The refused cycles, by reason.
    refusals: BTreeMap<String, f64>,
    failed_cycles: f64,
    paid_rebates: f64,
    undelivered_rebates: f64,
    rebate_fees_sat: f64,
    external_fees_sat: f64,
    open_debts_sat: f64,
    members_at_fee_limit: f64,
    /// The wall-clock time of a plan. The slowest is the maximum over all seeds.
    mean_plan_s: f64,
    slowest_plan_s: f64,
}

impl Figure {
    fn mean(samples: impl Iterator<Item = f64>) -> Self {
        let (mean, ci95) = interval(&samples.collect::<Vec<f64>>());
        Self { mean, ci95 }
    }

    fn ratio(over: impl Iterator<Item = f64>, under: impl Iterator<Item = f64>) -> Self {
        let (mean, deviations) = ratio(over.zip(under));
        let (_, relative_ci95) = interval(&deviations);
        Self { mean, ci95: mean.abs() * relative_ci95 }
    }

    fn text(self, scale: f64, digits: usize) -> String {
        let mean = number(scale * self.mean, digits);
        if self.ci95.is_finite() {
            format!("{mean} ±{}", number(scale * self.ci95, digits))
        } else {
            mean
        }
    }

    fn percent(self) -> String {
        self.text(100.0, 1)
    }
}

/// One method's samples, in the order of the seeds.
struct Series<'a>(Vec<&'a Sample>);

impl<'a> Series<'a> {
    fn named(by_seed: &'a [Vec<Sample>], name: &str) -> Self {
        Self(by_seed.iter().flatten().filter(|sample| sample.name == name).collect())
    }

    fn values(&self, value: fn(&Sample) -> f64) -> impl Iterator<Item = f64> {
        self.0.iter().map(move |sample| value(sample))
    }

    fn removed_sat(&self) -> impl Iterator<Item = f64> {
        self.values(|sample| sample.removed_sat)
    }

    fn runs(&self) -> impl Iterator<Item = &GroupRun> {
        self.0.iter().filter_map(|sample| sample.group.as_ref())
    }

    /// The paired difference from `other`, or `None` if that was not run.
    fn difference_from(&self, other: &Self, value: fn(&Sample) -> f64) -> Option<Figure> {
        let pairs = self.values(value).zip(other.values(value));
        (!other.0.is_empty()).then(|| Figure::mean(pairs.map(|(own, others)| own - others)))
    }

    /// The means of the group's costs; `None` for a method without a group.
    fn costs(&self) -> Option<Costs> {
        self.runs().next()?;
        let mean = |value: fn(&GroupRun) -> f64| Figure::mean(self.runs().map(value)).mean;

        let mut refusals = BTreeMap::<String, f64>::new();
        for (reason, count) in self.runs().flat_map(|run| &run.tally.refusals) {
            *refusals.entry(reason.clone()).or_default() += *count as f64 / self.0.len() as f64;
        }

        Some(Costs {
            rounds: mean(|run| run.tally.rounds as f64),
            refreshes: mean(|run| run.tally.refreshes as f64),
            refused_cycles: mean(|run| run.tally.refused),
            refusals,
            failed_cycles: mean(failed_cycles),
            paid_rebates: mean(|run| run.tally.paid_rebates as f64),
            undelivered_rebates: mean(|run| run.tally.undelivered_rebates as f64),
            rebate_fees_sat: mean(|run| run.tally.rebate_fees_msat as f64 / 1e3),
            external_fees_sat: mean(|run| run.external_fees_sat),
            open_debts_sat: mean(|run| run.open_debts_sat),
            members_at_fee_limit: mean(|run| run.members_at_fee_limit as f64),
            mean_plan_s: mean(|run| run.tally.planning_s) / mean(|run| run.tally.plans as f64),
            slowest_plan_s: self.runs().map(|run| run.tally.slowest_plan_s).fold(0.0, f64::max),
        })
    }
}

fn failed_cycles(run: &GroupRun) -> f64 {
    run.tally.failed - run.tally.failed_rebates
}

impl Method {
    fn new(name: &'static str, by_seed: &[Vec<Sample>]) -> Self {
        let own = Series::named(by_seed, name);
        let optimum = Series::named(by_seed, OPTIMUM);
        let objective = Series::named(by_seed, OBJECTIVE);
        let revive = Series::named(by_seed, IDEAL_REVIVE);

        let below_theta = |sample: &Sample| sample.below_theta;
        let pairs = own.values(below_theta).zip(revive.values(below_theta));
        let efforts = || own.0.iter().filter_map(|sample| sample.effort);
        let has_effort = efforts().next().is_some();

        let epochs = own.runs().next().map_or(0, |run| run.removed_sat.len());
        let after_epoch = |epoch: usize| {
            Figure::ratio(own.runs().map(|run| run.removed_sat[epoch]), optimum.removed_sat())
        };

        Self {
            name,
            removed_of_optimum: Figure::ratio(own.removed_sat(), optimum.removed_sat()),
            removed_of_objective: Figure::ratio(own.removed_sat(), objective.removed_sat()),
            below_theta: Figure::mean(own.values(below_theta)),
            below_theta_less_ideal_revive: Figure::mean(pairs.map(|(own, revives)| own - revives)),
            delivered: Figure::mean(own.values(|sample| sample.delivered)),
            cycles: has_effort
                .then(|| Figure::mean(efforts().map(|effort| effort.cycles as f64)).mean),
            htlcs: has_effort
                .then(|| Figure::mean(efforts().map(|effort| effort.htlcs as f64)).mean),
            removed_of_optimum_by_epoch: (0..epochs).map(after_epoch).collect(),
            costs: own.costs(),
        }
    }
}

impl PriorRow {
    fn new(name: &'static str, by_seed: &[Vec<Sample>]) -> Self {
        let own = Series::named(by_seed, name);
        let gnn = Series::named(by_seed, Arm::Gnn.name());
        let removed = |sample: &Sample| sample.removed_sat / sample.imbalance_sat;
        let failed = |sample: &Sample| sample.group.as_ref().map_or(0.0, failed_cycles);
        let less_gnn = |value| own.difference_from(&gnn, value).filter(|_| name != Arm::Gnn.name());

        Self {
            name,
            removed: Figure::mean(own.values(removed)),
            failed_cycles: Figure::mean(own.values(failed)),
            removed_less_gnn: less_gnn(removed),
            failed_cycles_less_gnn: less_gnn(failed),
            below_theta: Figure::mean(own.values(|sample| sample.below_theta)),
            costs: own.costs(),
        }
    }
}

impl Report {
    pub(super) fn new(options: &Options, setup: &Setup) -> Self {
        let Options { seeds, first_seed, start, members, .. } = *options;
        let has_given_members = setup.has_given_members() && members == Members::All;
        Self {
            experiment: "b12",
            seeds,
            first_seed,
            epochs: setup.epochs,
            start: if setup.has_given_balances(options) {
                Choice::Given
            } else {
                Choice::Option(start)
            },
            members: if has_given_members { Choice::Given } else { Choice::Option(members) },
            settings: setup.agents.set.clone(),
            pieces: Vec::new(),
            traffic: Vec::new(),
            sections: Vec::new(),
        }
    }

    /// The results of each seed, for the result files.
    pub fn sections(&self) -> &[Section] {
        &self.sections
    }

    /// Builds a report for the result files from `rows`, which have one value for each seed. Fills
    /// in the seeds' numbers.
    fn results(
        &self,
        setup: &Setup,
        state: String,
        mut rows: Vec<results::Row>,
    ) -> results::Report {
        for row in &mut rows {
            row.seeds = (self.first_seed.into()..).take(self.seeds as usize).collect();
        }
        results::Report {
            experiment: self.experiment.to_owned(),
            graph: format!("{}, {} nodes", setup.graph.source, setup.graph.nodes.len()),
            seeds: self.seeds.into(),
            state,
            rows,
        }
    }

    /// Adds a section, and names it after the network's size and `part`. A run with the payments of
    /// `sim-cluster run` usually has one section, so its first keeps the plain name.
    fn push_section(&mut self, setup: &Setup, part: &str, mut section: Section) {
        if setup.schedule.is_none() || !self.sections.is_empty() {
            section.name = format!("b12-{}-nodes-{part}", setup.graph.nodes.len());
        }
        self.sections.push(section);
    }

    pub(super) fn add_traffic(
        &mut self,
        setup: &Setup,
        workload: Workload,
        by_seed: &[Vec<TrafficSample>],
    ) {
        // Usually only the second half of a run is reported, which leaves out the first correction
        // of the initial balances. A ring's new channels start balanced and need none. The payments
        // of `sim-cluster run` all count, as they do there.
        let is_whole_run =
            self.members == Choice::Option(Members::Ring) || setup.schedule.is_some();
        let traffic = Traffic::new(setup, workload, is_whole_run, by_seed);

        let mut report = self.results(setup, traffic.description(), traffic.rows());
        report.add_differences(super::NO_REBALANCING, "failed_htlcs");
        let section = Section::plotting("b12".to_owned(), report, &results::PAYMENT_PLOTS);
        self.push_section(setup, &traffic.name(), section);
        self.traffic.push(traffic);
    }

    /// Adds the results without customers. Every seed must have the same methods.
    pub(super) fn add(&mut self, setup: &Setup, by_seed: &[Vec<Sample>]) {
        let report = self.results(setup, "no customers".to_owned(), at_rest::rows(by_seed));
        self.push_section(
            setup,
            "at-rest",
            Section::plotting("b12".to_owned(), report, &at_rest::PLOTS),
        );

        let network = &setup.network;
        let optimum = Series::named(by_seed, OPTIMUM);
        let imbalance_sat = optimum.values(|sample| sample.imbalance_sat);
        let mut piece = Piece {
            nodes: network.leaving.len(),
            channels: network.arcs.len() / 2,
            removable: Figure::ratio(optimum.removed_sat(), imbalance_sat),
            methods: Vec::new(),
            priors: Vec::new(),
        };

        for sample in by_seed.first().into_iter().flatten() {
            if sample.has_non_members {
                piece.priors.push(PriorRow::new(sample.name, by_seed));
            } else {
                piece.methods.push(Method::new(sample.name, by_seed));
            }
        }
        self.pieces.push(piece);
    }
}

fn whole_number(value: Option<f64>) -> String {
    number(value.unwrap_or(f64::NAN), 0)
}

fn row(name: &str, cells: impl IntoIterator<Item = String>) -> Vec<String> {
    std::iter::once(name.to_owned()).chain(cells).collect()
}

impl Piece {
    fn write_balances(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let balances = |method: &Method| {
            let figures = [
                method.removed_of_optimum,
                method.removed_of_objective,
                method.below_theta,
                method.below_theta_less_ideal_revive,
                method.delivered,
            ];
            row(method.name, figures.map(Figure::percent))
        };

        let title = format!(
            "Imbalance removed, channels below theta and payments of {PAYMENT_SAT} sat, in %:"
        );
        let head = ["method", "of optimum", "of objective", "below", "less Revive", "delivered"];
        table(f, &title, &head, self.methods.iter().map(balances).collect())
    }

    fn write_epochs(&self, f: &mut fmt::Formatter<'_>, epochs: usize) -> fmt::Result {
        let mut shown: Vec<usize> =
            (1..=epochs).rev().step_by(epochs.div_ceil(SHOWN_EPOCHS)).collect();
        shown.reverse();

        let progress = |method: &Method| {
            let after =
                |epoch: &usize| method.removed_of_optimum_by_epoch[epoch - 1].text(100.0, 0);
            row(method.name, shown.iter().map(after))
        };
        let groups = self.methods.iter().filter(|method| method.costs.is_some());

        let head = row("after epoch", shown.iter().map(usize::to_string));
        let head: Vec<&str> = head.iter().map(String::as_str).collect();
        table(f, "Imbalance removed, in % of the optimum:", &head, groups.map(progress).collect())
    }

    fn write_costs(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut efforts = Vec::new();
        let mut rebates = Vec::new();

        for method in self.methods.iter().filter(|method| method.cycles.is_some()) {
            let costs = method.costs.as_ref();
            let counts = [
                method.cycles,
                method.htlcs,
                costs.map(|costs| costs.rounds),
                costs.map(|costs| costs.refused_cycles),
                costs.map(|costs| costs.mean_plan_s * 1e3),
                costs.map(|costs| costs.slowest_plan_s * 1e3),
            ];
            efforts.push(row(method.name, counts.map(whole_number)));

            let Some(costs) = costs else { continue };
            let amounts = [
                costs.paid_rebates,
                costs.undelivered_rebates,
                costs.rebate_fees_sat,
                costs.open_debts_sat,
                costs.members_at_fee_limit,
            ];
            rebates.push(row(method.name, amounts.map(|amount| number(amount, 0))));
        }

        let head = ["method", "cycles", "HTLCs", "rounds", "refused", "plan, ms", "slowest"];
        table(f, "Effort:", &head, efforts)?;
        let head = ["method", "paid", "failed", "fees, sat", "open, sat", "members at limit"];
        table(f, "Rebates:", &head, rebates)
    }

    fn write_priors(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells = |prior: &PriorRow| {
            let count = |figure: Figure| figure.text(1.0, 0);
            let cells = [
                prior.removed.percent(),
                prior.removed_less_gnn.map(Figure::percent).unwrap_or_default(),
                count(prior.failed_cycles),
                prior.failed_cycles_less_gnn.map(count).unwrap_or_default(),
                whole_number(prior.costs.as_ref().map(|costs| costs.external_fees_sat)),
            ];
            row(prior.name, cells)
        };

        let title = "With only some nodes as members, on their channels:";
        let head = ["prior", "removed, %", "less GNN", "failed cycles", "less GNN", "fees, sat"];
        table(f, title, &head, self.priors.iter().map(cells).collect())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seeds, first_seed, epochs, .. } = self;
        writeln!(
            f,
            "b12: {epochs} epochs, {seeds} seeds from {first_seed}; ± half of the 95 % interval"
        )?;
        for (key, value) in &self.settings {
            writeln!(f, "{key}={}", debal_text::visible(value))?;
        }

        for piece in &self.pieces {
            let Piece { nodes, channels, .. } = piece;
            let removable = piece.removable.percent();
            writeln!(
                f,
                "\n{nodes} nodes, {channels} channels; cycles can remove {removable} % of the \
                 imbalance"
            )?;

            piece.write_balances(f)?;
            piece.write_epochs(f, (*epochs).into())?;
            piece.write_costs(f)?;
            piece.write_priors(f)?;
        }
        self.traffic.iter().try_for_each(|traffic| write!(f, "{traffic}"))
    }
}
