//! Plans short cycles within given limits, and reports their loss against the optimum.
//!
//! The optimum is decomposed into cycles, and those within the limits are kept, most valuable
//! first. `improve` then adds short cycles that gain on the remaining capacities, until none is
//! left or the effort is spent. No channel is moved in both directions. The plan's value is
//! computed exactly from the arcs.

use serde::{Deserialize, Serialize};

use super::improve::Planner;
use super::{CycleError, Limits, decompose};
use crate::solver::circulation::{Circulation, Directions, ResidualArc, net_gains};
use crate::solver::score::Score;

/// The parts that the cycles of a plan must not share.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Disjoint {
    /// Cycles may share channels and nodes.
    #[default]
    Nothing,
    /// No channel is in two cycles.
    Channels,
    /// No node is in two cycles.
    Nodes,
}

/// The limits on a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caps {
    /// The most hops of one cycle, at least 2.
    pub max_hops: u32,
    /// The least amount of one cycle, in msat; 0 counts as 1.
    pub min_amount_msat: u64,
    /// The most cycles.
    pub max_cycles: usize,
    /// The parts that cycles must not share.
    pub disjoint: Disjoint,
    /// The number of arcs that the search for further cycles may examine. Unlike a time limit, it
    /// gives the same plan on every machine.
    pub effort: u64,
}

/// One cycle of a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedCycle {
    /// The cycle's hops in order, each as the number of a channel direction in
    /// [`Capped::directions`].
    pub directions: Vec<u32>,
    /// The cycle's amount, in msat.
    pub amount_msat: u64,
    /// The value that it adds to the preceding cycles, in millionths of a msat.
    pub value: i128,
}

/// A plan within the caps.
#[derive(Debug, Clone)]
pub struct Capped {
    /// The cycles: first those from the decomposition of the optimum, most valuable first, and then
    /// those that the search for further cycles added.
    pub cycles: Vec<PlannedCycle>,
    /// The arcs, grouped by channel direction. The cycles refer to these directions by number.
    pub directions: Directions,
    /// The total value of the cycles, in millionths of a msat.
    pub value: i128,
    /// The part of `value` that comes from decomposing the optimum.
    pub cut_value: i128,
    /// The optimum without caps.
    pub optimum: i128,
    /// Whether no short cycle with a gain is left. False if a limit on effort or cycles was
    /// reached.
    pub exhausted: bool,
}

impl Capped {
    /// The value lost to the caps, in millionths of a msat. It is never negative.
    pub fn loss(&self) -> i128 {
        self.optimum - self.value
    }

    /// The loss in millionths of the optimum, rounded up. It is 0 if the optimum is 0.
    pub fn loss_ppm(&self) -> u32 {
        let loss = self.loss();
        let optimum = self.optimum.max(1);
        // Both numbers are far below 2^107 on any solvable graph, so this does not saturate.
        let ppm = loss.saturating_mul(1_000_000).saturating_add(optimum - 1) / optimum;
        u32::try_from(ppm.clamp(0, 1_000_000)).unwrap_or(1_000_000)
    }
}

/// Plans cycles within `caps`, from the optimum `best` of these arcs. `min_amount` returns the
/// smallest amount that an arc's direction can carry (its minimum HTLC).
///
/// # Errors
/// [`CycleError`] if the lists do not match, or `best` is not a circulation.
pub fn plan_capped(
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    best: &Circulation,
    caps: &Caps,
    min_amount: impl Fn(&ResidualArc) -> u64,
) -> Result<Capped, CycleError> {
    let fewest_hops = 2;
    plan_capped_from(fewest_hops, nodes, arcs, scores, best, caps, min_amount)
}

/// Like [`plan_capped`], but every cycle has at least `fewest_hops` hops. A value of 3 excludes
/// round trips between two nodes.
///
/// # Errors
/// As [`plan_capped`].
pub fn plan_capped_from(
    fewest_hops: usize,
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    best: &Circulation,
    caps: &Caps,
    min_amount: impl Fn(&ResidualArc) -> u64,
) -> Result<Capped, CycleError> {
    super::check(nodes, arcs, scores, &best.flows_msat)?;
    let arcs = &*net_gains(arcs);
    let directions = Directions::new(arcs, scores);
    let (merged, flows) = merge(arcs, &directions, &best.flows_msat);

    let limits = Limits {
        max_hops: caps.max_hops,
        min_amount_msat: caps.min_amount_msat,
        max_cycles: usize::MAX,
    };
    let no_scores = vec![Score::ZERO; merged.len()];
    let parts = decompose(nodes, &merged, &no_scores, &flows, &limits)?;
    let mut planner = Planner::new(nodes, arcs, scores, &directions, &best.potentials, caps);
    planner.fewest_hops = fewest_hops;

    // Rank the optimum's cycles by their share of the value of each direction that they use.
    let worth = |direction: u32, amount: u64| {
        directions.worth(arcs, scores, direction, amount).unwrap_or_default()
    };
    let direction_values: Vec<i128> =
        (0u32..).zip(&flows).map(|(d, &flow)| worth(d, flow)).collect();
    let share = |&direction: &u32, amount: u64| {
        let flow = i128::from(flows[direction as usize].max(1));
        // This only ranks cycles, so it may round. Dividing first prevents an overflow.
        direction_values[direction as usize] / flow * i128::from(amount)
    };
    let mut ranked: Vec<(i128, _)> = parts
        .cycles
        .into_iter()
        .map(|cycle| {
            let value = cycle.arcs.iter().map(|arc| share(arc, cycle.amount_msat)).sum();
            (value, cycle)
        })
        .collect();
    ranked.sort_by_key(|(value, _)| std::cmp::Reverse(*value));

    let min_amounts: Vec<u64> = merged.iter().map(min_amount).collect();
    for (_, cycle) in ranked {
        let meets_minimum = |&arc: &u32| min_amounts[arc as usize] <= cycle.amount_msat;
        if cycle.arcs.iter().all(meets_minimum) {
            planner.offer(cycle.arcs, cycle.amount_msat);
        }
    }

    let cut_value = planner.value();
    let exhausted = planner.improve(&min_amounts);
    let value = planner.value();
    let cycles = planner.into_cycles();
    let optimum = best.objective;
    Ok(Capped { cycles, directions, value, cut_value, optimum, exhausted })
}

/// Merges the arcs of each direction into one. Returns the merged arcs and their flows.
fn merge(
    arcs: &[ResidualArc],
    directions: &Directions,
    flows_msat: &[u64],
) -> (Vec<ResidualArc>, Vec<u64>) {
    let mut merged = Vec::with_capacity(directions.count());
    let mut flows = Vec::with_capacity(directions.count());
    for direction in 0..directions.count() as u32 {
        let parts = directions.arcs(direction);
        let capacity = |sum: u64, &arc: &u32| sum.saturating_add(arcs[arc as usize].capacity_msat);
        let capacity_msat = parts.iter().fold(0, capacity);
        merged.push(ResidualArc { capacity_msat, value_ppm: 0, ..arcs[parts[0] as usize] });
        let flow = |sum: u64, &arc: &u32| sum.saturating_add(flows_msat[arc as usize]);
        flows.push(parts.iter().fold(0, flow));
    }
    (merged, flows)
}
