//! Checks a plan against its problem, so that its executor need not trust its author.
//!
//! This module does not use the solver. Its graph algorithms are petgraph's, so that the two cannot
//! share a bug.

use std::collections::BTreeMap;

use petgraph::algo::{kosaraju_scc, toposort};
use petgraph::graph::DiGraph;
use petgraph::visit::EdgeRef;
use thiserror::Error;

use super::{Mode, Problem, Step};
use crate::solver::convert::subgraph;
use crate::solver::exact::Decimal;
use crate::solver::network::Network;

/// The reason for which a plan is rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// A step's edge does not exist, or does not connect the step's places.
    #[error("step {step}: edge e{edge} does not lead from {src} to {dest}")]
    NoSuchEdge {
        /// The step, from 0.
        step: usize,
        /// The step's edge.
        edge: u32,
        /// The step's source.
        src: String,
        /// The step's destination.
        dest: String,
    },
    /// A step moves nothing.
    #[error("step {step} moves nothing")]
    Empty {
        /// The step.
        step: usize,
    },
    /// A step uses an edge that is switched off.
    #[error("step {step}: edge e{edge} is disabled")]
    Off {
        /// The step.
        step: usize,
        /// The edge.
        edge: u32,
    },
    /// A step is above the edge's transfer limit.
    #[error("step {step}: {amount} is above the transfer limit {limit}")]
    TransferLimit {
        /// The step.
        step: usize,
        /// The step's amount.
        amount: u64,
        /// The limit.
        limit: u64,
    },
    /// An edge carries more than its capacity.
    #[error("edge e{edge} carries {amount}, above its capacity {capacity}")]
    OverCapacity {
        /// The edge.
        edge: u32,
        /// The total amount of all steps over the edge.
        amount: u128,
        /// The edge's capacity.
        capacity: u64,
    },
    /// An edge is used for less than its minimum.
    #[error("edge e{edge} carries {amount}, below its minimum {minimum}")]
    BelowMinimum {
        /// The edge.
        edge: u32,
        /// The total amount of all steps over the edge.
        amount: u128,
        /// The edge's minimum.
        minimum: u64,
    },
    /// A step's source lacks the funds when the step is due.
    #[error("step {step}: {place} has only {held} of the {amount} to move")]
    Unpayable {
        /// The step.
        step: usize,
        /// The step's source.
        place: String,
        /// The funds available there.
        held: u128,
        /// The step's amount.
        amount: u64,
    },
    /// A place does not end at its target.
    #[error("{place} ends {difference:+} from its target")]
    WrongEnd {
        /// The place.
        place: String,
        /// The final balance minus the target.
        difference: i128,
    },
    /// A step depends on one that does not precede it, or the number of lists is wrong.
    #[error("step {step}: its list of dependencies is invalid")]
    WrongAfter {
        /// The step.
        step: usize,
    },
    /// The flow has a cycle.
    #[error("the plan has a cycle over edge e{edge}")]
    Circle {
        /// An edge of the cycle.
        edge: u32,
    },
    /// The stated objective differs from that of the steps.
    #[error("the plan states {said}, but its steps add up to {real}")]
    WrongObjective {
        /// The stated objective.
        said: Decimal,
        /// The objective of the steps.
        real: Decimal,
    },
    /// A sum overflows.
    #[error("the plan's totals overflow 128 bits")]
    Range,
}

/// The total fees and the total time of a flow. `None` on overflow.
pub fn totals(network: &Network, flows: &[i64]) -> Option<(Decimal, Decimal)> {
    let mut cost = Decimal::ZERO;
    let mut time = Decimal::ZERO;
    for (edge, &flow) in network.edges().iter().zip(flows).filter(|(_, flow)| **flow > 0) {
        cost = cost.plus(&edge.link.variable_fee.times(i128::from(flow))?)?;
        cost = cost.plus(&edge.link.fixed_fee)?;
        time = time.plus(&edge.link.time_sec)?;
    }
    Some((cost, time))
}

/// Checks that the steps can be executed in order, respect every limit, form no cycle, reach the
/// targets, and have the stated objective. Returns the objective. Apart from one sort, the time is
/// linear in the steps and edges.
///
/// # Errors
/// The first [`Refusal`].
pub fn verify(
    problem: &Problem,
    steps: &[Step],
    after: Option<&[Vec<u32>]>,
    objective: Option<Decimal>,
) -> Result<Decimal, Refusal> {
    let flows = replay(problem, steps)?;
    if let Some(after) = after {
        let wrong = |(step, list): (usize, &Vec<u32>)| {
            list.iter().any(|&earlier| earlier as usize >= step).then_some(step)
        };
        if after.len() != steps.len() {
            return Err(Refusal::WrongAfter { step: after.len().min(steps.len()) });
        }
        if let Some(step) = after.iter().enumerate().find_map(wrong) {
            return Err(Refusal::WrongAfter { step });
        }
    }

    let used = subgraph(&problem.network, |number, _| flows[number as usize] > 0);
    if let Some(edge) = edge_on_cycle(&used) {
        return Err(Refusal::Circle { edge });
    }

    let (cost, time) = totals(&problem.network, &flows).ok_or(Refusal::Range)?;
    let real = match problem.mode {
        Mode::Cheapest | Mode::CheapestThenFastest => cost,
        Mode::Fastest | Mode::FastestThenCheapest => time,
        Mode::Earliest => longest_chain(&problem.network, &used).ok_or(Refusal::Range)?,
    };
    match objective {
        Some(said) if said != real => Err(Refusal::WrongObjective { said, real }),
        _ => Ok(real),
    }
}

/// Executes the steps on the balances, and returns each edge's flow.
fn replay(problem: &Problem, steps: &[Step]) -> Result<Vec<i64>, Refusal> {
    let network = &problem.network;
    // Only a place's surplus may be spent.
    let surplus = |&supply: &i64| u128::from(supply.max(0).unsigned_abs());
    let mut held: Vec<u128> = problem.supplies().iter().map(surplus).collect();
    let mut carried: BTreeMap<u32, u128> = BTreeMap::new();

    for (number, step) in steps.iter().enumerate() {
        let edge = network.edges().get(step.edge as usize);
        let edge = edge.filter(|edge| (edge.tail, edge.head) == (step.src, step.dest));
        let Some(edge) = edge else {
            let name = |place: u32| network.places().get(place as usize).map(|p| p.id.clone());
            let src = name(step.src).unwrap_or_default();
            let dest = name(step.dest).unwrap_or_default();
            return Err(Refusal::NoSuchEdge { step: number, edge: step.edge, src, dest });
        };

        let amount = step.amount;
        if amount == 0 {
            return Err(Refusal::Empty { step: number });
        }
        if edge.link.off {
            return Err(Refusal::Off { step: number, edge: step.edge });
        }
        if let Some(limit) = edge.link.transfer_limit.filter(|limit| amount > *limit) {
            return Err(Refusal::TransferLimit { step: number, amount, limit });
        }

        let from = &mut held[step.src as usize];
        if *from < u128::from(amount) {
            let place = network.name(step.src).to_owned();
            let held = *from;
            return Err(Refusal::Unpayable { step: number, place, held, amount });
        }
        *from -= u128::from(amount);
        held[step.dest as usize] += u128::from(amount);
        *carried.entry(step.edge).or_default() += u128::from(amount);
    }

    for (place, (&held, &supply)) in (0u32..).zip(held.iter().zip(problem.supplies())) {
        let difference = held as i128 - i128::from((-supply).max(0));
        if difference != 0 {
            return Err(Refusal::WrongEnd { place: network.name(place).to_owned(), difference });
        }
    }

    let mut flows = vec![0; network.edges().len()];
    for (&edge, &amount) in &carried {
        let link = &network.edges()[edge as usize].link;
        if let Some(capacity) = link.capacity.filter(|&c| amount > u128::from(c)) {
            return Err(Refusal::OverCapacity { edge, amount, capacity });
        }
        if amount < u128::from(link.min_amount) {
            return Err(Refusal::BelowMinimum { edge, amount, minimum: link.min_amount });
        }
        flows[edge as usize] = i64::try_from(amount).map_err(|_| Refusal::Range)?;
    }
    Ok(flows)
}

/// Finds an edge on a cycle: one whose ends are in the same strongly connected component.
fn edge_on_cycle(used: &DiGraph<(), u32>) -> Option<u32> {
    let mut component = vec![0; used.node_count()];
    // Kosaraju's algorithm needs no recursion, which matters if a plan is one long chain.
    for (number, places) in kosaraju_scc(used).into_iter().enumerate() {
        for place in places {
            component[place.index()] = number;
        }
    }
    used.edge_references()
        .find(|edge| component[edge.source().index()] == component[edge.target().index()])
        .map(|edge| *edge.weight())
}

/// The duration of the longest chain of used edges, which must be acyclic.
fn longest_chain(network: &Network, used: &DiGraph<(), u32>) -> Option<Decimal> {
    let mut ends = vec![Decimal::ZERO; used.node_count()];
    for place in toposort(used, None).ok()? {
        for edge in used.edges(place) {
            let link = &network.edges()[*edge.weight() as usize].link;
            let end = ends[place.index()].plus(&link.time_sec)?;
            let slot = &mut ends[edge.target().index()];
            *slot = end.max(*slot);
        }
    }
    Some(ends.into_iter().max().unwrap_or(Decimal::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reported_edge_lies_on_the_cycle() {
        let mut used = DiGraph::from_edges([(0, 1, 10), (2, 0, 11), (2, 3, 12)]);
        assert_eq!(edge_on_cycle(&used), None);
        used.extend_with_edges([(3, 2, 13)]);
        assert_eq!(edge_on_cycle(&used), Some(12));
    }
}
