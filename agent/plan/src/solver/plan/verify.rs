//! Checking a plan against its problem, independently of how it was found: whoever executes a plan
//! need not trust who made it.
//!
//! It must never use the solver. Its graph algorithms are petgraph's, so that it shares no
//! mistake with the solver's own.

use std::collections::BTreeMap;

use petgraph::algo::{kosaraju_scc, toposort};
use petgraph::graph::DiGraph;
use petgraph::visit::EdgeRef;
use thiserror::Error;

use super::{Mode, Problem, Step};
use crate::solver::convert::subgraph;
use crate::solver::exact::Decimal;
use crate::solver::network::Network;

/// Why a plan is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// A step names an edge that the network does not have, or has elsewhere.
    #[error("step {step}: edge e{edge} does not lead from {src} to {dest}")]
    NoSuchEdge {
        /// The step, from 0.
        step: usize,
        /// The edge it names.
        edge: u32,
        /// Where it says the edge starts.
        src: String,
        /// Where it says the edge ends.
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
        /// What it moves.
        amount: u64,
        /// The limit.
        limit: u64,
    },
    /// An edge carries more than its capacity.
    #[error("edge e{edge} carries {amount}, above its capacity {capacity}")]
    OverCapacity {
        /// The edge.
        edge: u32,
        /// What all steps together move over it.
        amount: u128,
        /// Its capacity.
        capacity: u64,
    },
    /// An edge is used for less than its minimum.
    #[error("edge e{edge} carries {amount}, below its minimum {minimum}")]
    BelowMinimum {
        /// The edge.
        edge: u32,
        /// What all steps together move over it.
        amount: u128,
        /// Its minimum.
        minimum: u64,
    },
    /// A step cannot be paid for when its turn comes.
    #[error("step {step}: {place} has only {held} of the {amount} to move")]
    Unpayable {
        /// The step.
        step: usize,
        /// The place it leaves.
        place: String,
        /// What is there.
        held: u128,
        /// What it moves.
        amount: u64,
    },
    /// A place does not end at its target.
    #[error("{place} ends {difference:+} from its target")]
    WrongEnd {
        /// The place.
        place: String,
        /// What it has too much (positive) or too little.
        difference: i128,
    },
    /// A step waits for one that is not before it, or the lists are not as many as the steps.
    #[error("step {step}: its list of dependencies is invalid")]
    WrongAfter {
        /// The step.
        step: usize,
    },
    /// Flow goes in a circle.
    #[error("the plan has a cycle over edge e{edge}")]
    Circle {
        /// An edge of the circle.
        edge: u32,
    },
    /// The plan says it costs or takes something else than it does.
    #[error("the plan states {said}, but its steps add up to {real}")]
    WrongObjective {
        /// What the plan says.
        said: Decimal,
        /// What it is.
        real: Decimal,
    },
    /// Sums do not fit.
    #[error("the plan's totals overflow 128 bits")]
    Range,
}

/// Fees and times of flows, one per edge; `None` if they do not fit.
pub fn totals(network: &Network, flows: &[i64]) -> Option<(Decimal, Decimal)> {
    let (mut cost, mut time) = (Decimal::ZERO, Decimal::ZERO);
    for (edge, &flow) in network.edges().iter().zip(flows).filter(|(_, flow)| **flow > 0) {
        cost = cost.plus(&edge.link.variable_fee.times(i128::from(flow))?)?;
        cost = cost.plus(&edge.link.fixed_fee)?;
        time = time.plus(&edge.link.time_sec)?;
    }
    Some((cost, time))
}

/// Checks that steps are executable in their order, respect every limit, go in no circle, end at
/// the targets, and are worth what the plan says. Linear in steps and edges but for one sort.
/// Returns the objective.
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
    if let Some(edge) = edge_on_circle(&used) {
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

/// Executes the steps on the balances; what every edge carries.
fn replay(problem: &Problem, steps: &[Step]) -> Result<Vec<i64>, Refusal> {
    let network = &problem.network;
    // What may be spent is the surplus; what a place keeps is not touched.
    let surplus = |&supply: &i64| u128::from(supply.max(0).unsigned_abs());
    let mut held: Vec<u128> = problem.supplies().iter().map(surplus).collect();
    let mut carried: BTreeMap<u32, u128> = BTreeMap::new();
    for (number, step) in steps.iter().enumerate() {
        let edge = network.edges().get(step.edge as usize);
        let edge = edge.filter(|edge| (edge.tail, edge.head) == (step.src, step.dest));
        let Some(edge) = edge else {
            let name = |place: u32| network.places().get(place as usize).map(|p| p.id.clone());
            let (src, dest) = (name(step.src).unwrap_or_default(), name(step.dest));
            let (dest, edge) = (dest.unwrap_or_default(), step.edge);
            return Err(Refusal::NoSuchEdge { step: number, edge, src, dest });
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
            let (place, held) = (network.name(step.src).to_owned(), *from);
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

/// An edge that lies on a circle: both its ends are in one strongly connected component.
fn edge_on_circle(used: &DiGraph<(), u32>) -> Option<u32> {
    let mut component = vec![0; used.node_count()];
    // Kosaraju's needs no recursion, and a plan may be one chain through all places.
    for (number, places) in kosaraju_scc(used).into_iter().enumerate() {
        for place in places {
            component[place.index()] = number;
        }
    }
    used.edge_references()
        .find(|edge| component[edge.source().index()] == component[edge.target().index()])
        .map(|edge| *edge.weight())
}

/// How long the longest chain of used edges takes; they form no circle.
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
    fn the_edge_that_is_named_lies_on_the_circle_and_not_behind_it() {
        let mut used = DiGraph::from_edges([(0, 1, 10), (2, 0, 11), (2, 3, 12)]);
        assert_eq!(edge_on_circle(&used), None);
        used.extend_with_edges([(3, 2, 13)]);
        assert_eq!(edge_on_circle(&used), Some(12));
    }
}
