//! Decomposes a circulation into cycles, shortest first.
//!
//! The cycles and the leftover add up to the circulation exactly. No cycle visits a node twice,
//! exceeds the hop limit, or carries less than the minimum amount.
//!
//! `cover` chooses a set of nodes that touches every cycle. For each of them, a breadth-first
//! search finds the length of its shortest cycle, and one sweep over the search's levels extracts
//! all cycles of that length. Removing flow never creates a shorter cycle, so the length found for
//! a node stays a lower bound. The node is searched again only once all shorter cycles are out.

mod capped;
mod cover;
mod improve;
mod levels;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::solver::circulation::{ResidualArc, worth};
use crate::solver::score::Score;
pub use capped::{Capped, Caps, Disjoint, PlannedCycle, plan_capped, plan_capped_from};
use levels::Support;

/// The limits on the cycles of a decomposition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The most arcs of one cycle, at least 2.
    pub max_hops: u32,
    /// The least amount worth moving around a cycle, in msat; 0 counts as 1.
    pub min_amount_msat: u64,
    /// The most cycles to return.
    pub max_cycles: usize,
}

/// An amount that moves around a cycle of arcs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cycle {
    /// The arcs in order; each starts where the one before ends, the first where the last ends.
    pub arcs: Vec<u32>,
    /// The cycle's amount, in msat.
    pub amount_msat: u64,
}

/// A circulation as cycles, with the flow and the value that the limits leave out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decomposition {
    /// The cycles, shortest first.
    pub cycles: Vec<Cycle>,
    /// Per arc, the flow that no returned cycle carries, in msat.
    pub leftover_msat: Vec<u64>,
    /// The value lost to the limits: the sum of `(value_ppm - score) * leftover`, in millionths of
    /// a msat.
    pub leftover_value: i128,
}

/// The reason for which a flow cannot be decomposed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CycleError {
    /// The numbers of arcs, scores and flows differ.
    #[error("{arcs} arcs, {scores} scores, {flows} flows")]
    Length {
        /// Arcs given.
        arcs: usize,
        /// Scores given.
        scores: usize,
        /// Flows given.
        flows: usize,
    },
    /// An arc names a node that does not exist.
    #[error("arc {arc} refers to unknown node {node}")]
    NodeOutOfRange {
        /// The arc.
        arc: u32,
        /// The node.
        node: u32,
    },
    /// A node's inflow differs from its outflow, so the flow is not a circulation.
    #[error("flow is not conserved at node {node}")]
    NotConserved {
        /// The node.
        node: u32,
    },
    /// The leftover's value does not fit 128 bits. This cannot happen for a result of
    /// [`crate::solver::circulation::solve`].
    #[error("the value of the remaining flow overflows 128 bits")]
    ValueRange,
}

/// Decomposes the circulation `flows_msat`, deterministically.
///
/// # Errors
/// [`CycleError`] if the lists do not match, or the flow is not a circulation.
pub fn decompose(
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    flows_msat: &[u64],
    limits: &Limits,
) -> Result<Decomposition, CycleError> {
    check(nodes, arcs, scores, flows_msat)?;
    let (cycles, leftover_msat) = extract_cycles(nodes, arcs, flows_msat, limits);
    let leftover_value = worth(arcs, scores, &leftover_msat).ok_or(CycleError::ValueRange)?;
    Ok(Decomposition { cycles, leftover_msat, leftover_value })
}

/// Extracts cycles from checked flows, shortest first. Returns them, and each arc's leftover.
fn extract_cycles(
    nodes: u32,
    arcs: &[ResidualArc],
    amounts_msat: &[u64],
    limits: &Limits,
) -> (Vec<Cycle>, Vec<u64>) {
    let mut support = Support::new(nodes, arcs, amounts_msat, limits.min_amount_msat.max(1));
    let mut cycles = Vec::new();

    // Each node is in the bucket of the lower bound on its shortest cycle's length.
    let max_hops = limits.max_hops.min(nodes) as usize;
    let mut buckets: Vec<Vec<u32>> = vec![Vec::new(); max_hops + 1];
    if max_hops >= 2 {
        buckets[2] = cover::cycle_cover(&support);
    }
    for hops in 2..=max_hops {
        let mut position = 0;
        while position < buckets[hops].len() && cycles.len() < limits.max_cycles {
            let node = buckets[hops][position];
            position += 1;
            let Some(length) = support.shortest_through(node, max_hops as u32) else { continue };
            if length as usize == hops {
                support.take_level(node, length, limits.max_cycles, &mut cycles);
                if hops < max_hops {
                    buckets[hops + 1].push(node);
                }
            } else {
                buckets[length as usize].push(node);
            }
        }
        buckets[hops] = Vec::new();
    }
    (cycles, support.into_remaining())
}

fn check(
    nodes: u32,
    arcs: &[ResidualArc],
    scores: &[Score],
    flows_msat: &[u64],
) -> Result<(), CycleError> {
    if arcs.len() != scores.len() || arcs.len() != flows_msat.len() {
        let scores = scores.len();
        let flows = flows_msat.len();
        return Err(CycleError::Length { arcs: arcs.len(), scores, flows });
    }

    let mut surplus = vec![0i128; nodes as usize];
    for (index, (arc, &flow)) in (0u32..).zip(arcs.iter().zip(flows_msat)) {
        for (node, change) in [(arc.tail, -i128::from(flow)), (arc.head, i128::from(flow))] {
            let held = surplus.get_mut(node as usize);
            *held.ok_or(CycleError::NodeOutOfRange { arc: index, node })? += change;
        }
    }

    match (0u32..).zip(surplus).find(|&(_, surplus)| surplus != 0) {
        Some((node, _)) => Err(CycleError::NotConserved { node }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
