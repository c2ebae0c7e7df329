//! Minimum-cost flow by the primal network simplex method, in exact integers.
//!
//! The entry points check every index and magnitude once. The engine (`tree`, `pricing`, `pivot`)
//! can then index slices directly, and never rounds or overflows silently.
//!
//! An artificial arc joins every node to an artificial root, so that a spanning tree exists from
//! the start. Arcs that violate their optimality condition enter the tree. The tree stays *strongly
//! feasible* (every node can send a positive amount to the root), which prevents endless degenerate
//! pivots without any perturbation.

mod cost;
mod pivot;
mod potentials;
mod pricing;
mod repair;
mod tree;
mod warm;

use serde::{Deserialize, Serialize};
use thiserror::Error;

pub(crate) use cost::Cost;
pub(crate) use pivot::{Engine, InputArc};
pub use pricing::Pricing;
pub use warm::Solver;

/// The largest capacity of an arc and the largest supply of a node: 2^61.
pub const MAX_CAPACITY: i64 = 1 << 61;

/// The largest sum of all positive supplies: 2^62, so that no artificial arc can overflow.
pub(crate) const MAX_TOTAL_SUPPLY: i64 = 1 << 62;

/// The limit on `(largest |cost| + 1) * (nodes + 1)`: 2^60. That product exceeds the cost of any
/// path, because a path visits a node only once. A potential stays within twice this limit and a
/// reduced cost within five times, so both fit 64 bits.
pub const MAX_COST_SPAN: i64 = 1 << 60;

/// A directed arc. Parallel arcs and loops are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arc {
    /// The node that the arc leaves.
    pub tail: u32,
    /// The node that the arc enters.
    pub head: u32,
    /// The maximum flow, in `0..=MAX_CAPACITY`.
    pub capacity: i64,
    /// The cost per unit of flow. It may be negative.
    pub cost: i64,
}

/// A minimum-cost flow problem.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The number of nodes, which are numbered `0..nodes`.
    pub nodes: u32,
    /// Each node's supply (positive) or demand (negative). The sum is zero.
    pub supplies: Vec<i64>,
    /// The arcs. A solution lists their flows in the same order.
    pub arcs: Vec<Arc>,
}

/// An optimal flow with the proof that it is optimal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Solution {
    /// The flow on every arc.
    pub flows: Vec<i64>,
    /// The dual solution. An arc's reduced cost is `cost + potential[tail] - potential[head]`. It
    /// is not negative if the arc has spare capacity, and not positive if the arc carries flow.
    pub potentials: Vec<i64>,
    /// The sum of `cost * flow`.
    pub objective: i128,
    /// The number of pivots, including bound flips.
    pub pivots: u64,
}

/// A proof of infeasibility: a set of nodes whose supply exceeds the capacity that leaves it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The nodes of the set, ascending.
    pub nodes: Vec<u32>,
    /// The arcs that leave the set, ascending: all of them are full, and their capacities bound
    /// what can leave.
    pub arcs: Vec<u32>,
    /// The amount by which the set's supply exceeds the capacity that leaves it.
    pub excess: i64,
}

/// The reason for which there is no [`Solution`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SolveError {
    /// The nodes and arcs together do not fit a 32-bit index.
    #[error("{nodes} nodes and {arcs} arcs are too many for 32-bit indices")]
    TooLarge {
        /// Nodes given.
        nodes: u32,
        /// Arcs given.
        arcs: usize,
    },
    /// The list of supplies is not as long as there are nodes.
    #[error("{given} supplies for {nodes} nodes")]
    SuppliesLength {
        /// Nodes declared.
        nodes: u32,
        /// Supplies given.
        given: usize,
    },
    /// An arc starts or ends at a node that does not exist.
    #[error("arc {arc} refers to unknown node {node}")]
    NodeOutOfRange {
        /// The arc.
        arc: u32,
        /// The unknown node.
        node: u32,
    },
    /// A capacity below zero.
    #[error("arc {arc} has negative capacity {capacity}")]
    NegativeCapacity {
        /// The arc.
        arc: u32,
        /// The arc's capacity.
        capacity: i64,
    },
    /// A capacity above [`MAX_CAPACITY`].
    #[error("arc {arc} has capacity {capacity}, above 2^61")]
    CapacityRange {
        /// The arc.
        arc: u32,
        /// The arc's capacity.
        capacity: i64,
    },
    /// A cost too large for this many nodes; see [`MAX_COST_SPAN`].
    #[error("arc {arc} has cost {cost}, which exceeds 2^60 when multiplied by the number of nodes")]
    CostRange {
        /// The arc.
        arc: u32,
        /// The arc's cost.
        cost: i64,
    },
    /// A supply above [`MAX_CAPACITY`], or all of them together above [`MAX_TOTAL_SUPPLY`].
    #[error("supply {supply} of node {node} is out of range, by itself or in the running total")]
    SupplyRange {
        /// The node.
        node: u32,
        /// The node's supply.
        supply: i64,
    },
    /// The supplies do not sum to zero.
    #[error("supplies sum to {excess}, not to zero")]
    SupplyImbalance {
        /// The sum.
        excess: i128,
    },
    /// The sum of `|cost| * capacity` does not fit 128 bits.
    #[error("costs times capacities overflow 128 bits at arc {arc}")]
    ObjectiveRange {
        /// The arc at which the sum left the range.
        arc: u32,
    },
    /// The pivot budget was used up before the optimum was proven.
    #[error("not optimal after {pivots} pivots")]
    Budget {
        /// Pivots made.
        pivots: u64,
    },
    /// The supplies cannot be met; the cut proves it.
    #[error("supplies cannot be met: a cut holds {} more than can leave it", .0.excess)]
    Infeasible(Box<Cut>),
}

/// Solves `problem` to proven optimality. The same problem always gives the same flows, potentials
/// and pivot count.
///
/// # Errors
/// A named [`SolveError`] for input out of range, and [`SolveError::Infeasible`] with a cut when
/// the supplies cannot be met. Capacities are finite, so no problem is unbounded.
pub fn solve(problem: &Problem) -> Result<Solution, SolveError> {
    Solver::new(problem.clone())?.solve()
}

/// Rejects input that the engine could not index or add safely.
fn check(problem: &Problem) -> Result<(), SolveError> {
    let nodes = problem.nodes;
    let arcs = problem.arcs.len();
    if u64::from(nodes) + arcs as u64 + 2 > u64::from(u32::MAX) {
        return Err(SolveError::TooLarge { nodes, arcs });
    }

    if problem.supplies.len() != nodes as usize {
        return Err(SolveError::SuppliesLength { nodes, given: problem.supplies.len() });
    }
    check_supplies(&problem.supplies)?;
    let mut max_objective: i128 = 0;
    for (index, arc) in (0u32..).zip(&problem.arcs) {
        check_arc(nodes, index, arc)?;
        let max_cost = i128::from(arc.cost.unsigned_abs()) * i128::from(arc.capacity);
        max_objective =
            max_objective.checked_add(max_cost).ok_or(SolveError::ObjectiveRange { arc: index })?;
    }
    Ok(())
}

fn check_supplies(supplies: &[i64]) -> Result<(), SolveError> {
    let mut excess = 0i128;
    let mut sent = 0i128;
    for (node, &supply) in (0u32..).zip(supplies) {
        excess += i128::from(supply);
        sent += i128::from(supply.max(0));
        let too_large = supply.unsigned_abs() > MAX_CAPACITY.unsigned_abs();
        if too_large || sent > i128::from(MAX_TOTAL_SUPPLY) {
            return Err(SolveError::SupplyRange { node, supply });
        }
    }
    if excess == 0 { Ok(()) } else { Err(SolveError::SupplyImbalance { excess }) }
}

fn check_arc(nodes: u32, index: u32, arc: &Arc) -> Result<(), SolveError> {
    for node in [arc.tail, arc.head] {
        if node >= nodes {
            return Err(SolveError::NodeOutOfRange { arc: index, node });
        }
    }

    let capacity = arc.capacity;
    if capacity < 0 {
        return Err(SolveError::NegativeCapacity { arc: index, capacity });
    }

    if capacity > MAX_CAPACITY {
        return Err(SolveError::CapacityRange { arc: index, capacity });
    }
    let span = (i128::from(arc.cost.unsigned_abs()) + 1) * (i128::from(nodes) + 1);
    if span > i128::from(MAX_COST_SPAN) {
        return Err(SolveError::CostRange { arc: index, cost: arc.cost });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
