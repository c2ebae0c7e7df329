//! The figures of B10, as JSON and as tables of at most 80 columns.

use super::{Arm, Sample};
use crate::group::tally::Tally;
use crate::group::world::{Balances, Group, Network};
use crate::stats::{interval, ratio};
use crate::tables::{number, percent, table, with_interval, word};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The results of B10. Ratios are of sums over the seeds.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    experiment: &'static str,
    graph: String,
    seeds: usize,
    first_seed: u64,
    rows: Vec<Row>,
}

#[derive(Clone, Debug, Serialize)]
struct Row {
    balances: Balances,
    members: u16,
    group: Group,
    /// The net gain of `together` over that of `alone`, and half of its 95 % interval.
    gain_over_alone: f64,
    gain_over_alone_ci95: f64,
    /// The same of the exact joint plan over exact lone plans.
    exact_gain_over_alone: Option<f64>,
    /// The net gain of `alone` over that of exact lone plans.
    alone_over_exact_alone: Option<f64>,
    /// The share of members that gain less than alone, by more than one sat.
    worse_than_alone: f64,
    /// The same share for a second run alone, which measures its noise.
    worse_than_alone_control: Option<f64>,
    /// Failed HTLCs per sat moved, `together` over `alone`.
    failures_over_alone: f64,
    /// `together` over each arm without the GNN.
    model_over: BTreeMap<String, Comparison>,
    arms: BTreeMap<String, Means>,
}

#[derive(Clone, Debug, Serialize)]
struct Comparison {
    gain: f64,
    gain_ci95: f64,
    failures: f64,
    failures_ci95: f64,
    /// The share of the first plan's routes that the other arm's first plan lacks.
    routes_changed: f64,
}

/// An arm's means per seed.
#[derive(Clone, Debug, Serialize)]
struct Means {
    gain_sat: f64,
    restored_share: f64,
    fees_ppm: f64,
    committed: f64,
    committed_with_others: f64,
    failed_htlcs: f64,
    failed_rebate_htlcs: f64,
    failed_per_million_sat: f64,
    refused: f64,
    unpaid_sat: f64,
    epochs: f64,
    /// The longest of all the leader's plans, by the clock.
    slowest_plan_s: f64,
}

pub(super) fn name(balances: Balances, group: Group, members: u16) -> String {
    format!("{}, {members} {}", word(&balances), word(&group))
}

fn gain(one: &[&Tally], other: &[&Tally]) -> (f64, f64) {
    let (ratio, deviations) =
        ratio(one.iter().zip(other).map(|(a, b)| (a.gain_sat(), b.gain_sat())));
    (ratio, ratio.abs() * interval(&deviations).1)
}

fn failures(one: &[&Tally], other: &[&Tally]) -> (f64, f64) {
    let [(over, up), (under, down)] =
        [one, other].map(|arm| ratio(arm.iter().map(|it| (it.failed, it.moved_sat))));
    let deviations: Vec<f64> = up.iter().zip(down).map(|(up, down)| up - down).collect();
    (over / under, over / under * interval(&deviations).1)
}

/// The share of members that gain over one sat less in one arm than in the other.
fn worse_off(one: &[&Tally], other: &[&Tally]) -> f64 {
    let seeds = one.iter().zip(other);
    let members = seeds.flat_map(|(one, other)| one.gains_sat.iter().zip(&other.gains_sat));
    ratio(members.map(|(one, other)| (f64::from(one + 1.0 < *other), 1.0))).0
}

impl Means {
    fn of(arm: &[&Tally]) -> Self {
        let mean =
            |of: fn(&Tally) -> f64| arm.iter().map(|it| of(it)).sum::<f64>() / arm.len() as f64;
        Self {
            gain_sat: mean(Tally::gain_sat),
            restored_share: mean(|it| it.restored_sat) / mean(|it| it.lack_sat),
            fees_ppm: 1e6 * mean(|it| it.fees_sat) / mean(|it| it.restored_sat),
            committed: mean(|it| it.committed),
            committed_with_others: mean(|it| it.shared),
            failed_htlcs: mean(|it| it.failed),
            failed_rebate_htlcs: mean(|it| it.failed_rebates),
            failed_per_million_sat: 1e6 * mean(|it| it.failed) / mean(|it| it.moved_sat),
            refused: mean(|it| it.refused),
            unpaid_sat: mean(|it| it.unpaid_sat),
            epochs: mean(|it| it.lacks_sat.len() as f64),
            slowest_plan_s: arm.iter().map(|it| it.slowest_plan_s).fold(0.0, f64::max),
        }
    }
}

impl Report {
    pub(super) fn new(network: &Network, seeds: &[u64]) -> Self {
        let (graph, first_seed) = (network.name.clone(), seeds.first().copied().unwrap_or(0));
        Self { experiment: "b10", graph, seeds: seeds.len(), first_seed, rows: Vec::new() }
    }

    /// The share is mostly noise, so it is shown only beside its control.
    fn write_worse_off(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cells = |row: &Row| {
            let control = percent(row.worse_than_alone_control?);
            let world = name(row.balances, row.group, row.members);
            Some(vec![world, percent(row.worse_than_alone), control])
        };
        let rows = self.rows.iter().filter_map(cells).collect();
        table(f, "Members worse off than alone:", &["world", "together", "alone again"], rows)
    }

    pub(super) fn add(
        &mut self,
        balances: Balances,
        group: Group,
        members: u16,
        samples: &[Sample],
    ) {
        let arm =
            |arm: Arm| samples.iter().filter_map(|it| it.groups.get(&arm)).collect::<Vec<_>>();
        let (alone, together): (Vec<_>, _) =
            (samples.iter().map(|it| &it.alone).collect(), arm(Arm::Together));
        let mut arms = BTreeMap::from([
            ("alone".to_owned(), Means::of(&alone)),
            ("together".to_owned(), Means::of(&together)),
        ]);
        let mut model_over = BTreeMap::new();
        for (name, other) in
            [Arm::Bounds, Arm::CheaperEmpty, Arm::DearerEmpty].map(|it| (word(&it), arm(it)))
        {
            if other.is_empty() {
                continue;
            }
            let changed = together.iter().zip(&other).map(|(own, other)| {
                (
                    own.first_routes.difference(&other.first_routes).count() as f64,
                    own.first_routes.len() as f64,
                )
            });
            let ((gain, gain_ci95), (failures, failures_ci95)) =
                (gain(&together, &other), failures(&together, &other));
            let routes_changed = ratio(changed).0;
            model_over.insert(
                name.clone(),
                Comparison { gain, gain_ci95, failures, failures_ci95, routes_changed },
            );
            arms.insert(name, Means::of(&other));
        }
        let exact = |of: fn(&Sample, [f64; 2]) -> f64| {
            let pairs: Option<Vec<_>> =
                samples.iter().map(|it| Some((of(it, it.exact?), it.exact?[0]))).collect();
            pairs.map(|pairs| ratio(pairs.into_iter()).0)
        };
        let again = arm(Arm::AloneAgain);
        let (gain_over_alone, gain_over_alone_ci95) = gain(&together, &alone);
        self.rows.push(Row {
            balances,
            members,
            group,
            gain_over_alone,
            gain_over_alone_ci95,
            exact_gain_over_alone: exact(|_, [_, joint]| joint),
            alone_over_exact_alone: exact(|sample, _| sample.alone.gain_sat()),
            worse_than_alone: worse_off(&together, &alone),
            worse_than_alone_control: (!again.is_empty()).then(|| worse_off(&again, &alone)),
            failures_over_alone: failures(&together, &alone).0,
            model_over,
            arms,
        });
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "b10: {}\n{} seeds from {}; ± half of the 95 % interval",
            self.graph, self.seeds, self.first_seed
        )?;
        let (mut gains, mut models, mut arms) = (Vec::new(), Vec::new(), Vec::new());
        for row in &self.rows {
            let name = name(row.balances, row.group, row.members);
            gains.push(vec![
                name.clone(),
                with_interval(row.gain_over_alone, row.gain_over_alone_ci95),
                number(row.exact_gain_over_alone.unwrap_or(f64::NAN), 2),
                number(row.failures_over_alone, 2),
            ]);
            for (arm, it) in &row.model_over {
                let [gain, failures] = [
                    with_interval(it.gain, it.gain_ci95),
                    with_interval(it.failures, it.failures_ci95),
                ];
                models.push(vec![
                    name.clone(),
                    arm.clone(),
                    gain,
                    failures,
                    percent(it.routes_changed),
                ]);
            }
            for (arm, it) in &row.arms {
                let figures = [
                    (it.gain_sat, 0),
                    (it.fees_ppm, 0),
                    (it.failed_per_million_sat, 2),
                    (it.epochs, 0),
                ];
                let start = [name.clone(), arm.clone(), percent(it.restored_share)];
                arms.push(
                    start
                        .into_iter()
                        .chain(figures.map(|(value, digits)| number(value, digits)))
                        .collect(),
                );
            }
        }
        table(
            f,
            "Together over alone:",
            &["world", "net gain", "exact plans", "failed HTLCs"],
            gains,
        )?;
        self.write_worse_off(f)?;
        table(
            f,
            "With the GNN over without:",
            &["world", "without", "net gain", "failed HTLCs", "new routes"],
            models,
        )?;
        table(
            f,
            "Each arm (net gain in sat, failed HTLCs per million sat):",
            &["world", "arm", "restored", "gain", "ppm", "failed/M", "epochs"],
            arms,
        )?;
        let slowest =
            self.rows.iter().flat_map(|row| row.arms.values()).map(|it| it.slowest_plan_s);
        writeln!(f, "\nThe slowest plan took {:.2} s.", slowest.fold(0.0, f64::max))
    }
}
