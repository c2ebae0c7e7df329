//! Checks the range of a problem's costs, and tightens its capacities before the search.
//!
//! The tighter capacities hold for every acyclic flow, so no plan is lost.

use petgraph::algo::kosaraju_scc;
use petgraph::graph::DiGraph;

use super::{ChargeError, ChargeProblem, ChargedLink, Progress};
use crate::solver::simplex::{Engine, InputArc};

/// Bounding each link by the supply and demand that it can reach takes graph searches for every
/// link. It is done only if `links * (links + nodes)` is at most this.
const MAX_WORK: usize = 400_000_000;

/// Larger problems skip the maximum flow that bounds each link.
const MAX_LINKS_FOR_MAX_FLOWS: usize = 5_000;

/// The number of links that are processed between two calls of `watch`, which can stop the work.
const LINKS_PER_POLL: usize = 500;

/// Checks that the cost of every acyclic flow fits 128 bits, with 8 bits to spare.
pub(super) fn check_range(problem: &ChargeProblem) -> Result<(), ChargeError> {
    let total = total_supply(problem);
    let mut worst: i128 = 0;
    for link in &problem.links {
        let amount = total.min(i128::from(link.capacity));
        let variable_cost = link.unit_cost.checked_mul(amount);
        let link_cost = variable_cost.and_then(|cost| cost.checked_add(link.fixed_cost));
        let sum = link_cost.and_then(|cost| worst.checked_add(cost));
        worst = sum.filter(|sum| *sum < i128::MAX >> 8).ok_or(ChargeError::Range)?;
    }
    Ok(())
}

fn total_supply(problem: &ChargeProblem) -> i128 {
    problem.supplies.iter().map(|&supply| i128::from(supply.max(0))).sum()
}

/// Reduces each capacity to the most that a flow without cycles can use. A link that cannot be used
/// gets capacity zero. If `watch` stops the work, the remaining links keep wider bounds.
pub(super) fn tighten(
    problem: &ChargeProblem,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> ChargeProblem {
    let nodes = problem.supplies.len();
    let total = total_supply(problem);
    let mut tight = problem.clone();
    let mut reachability = Reachability::new(nodes, &problem.links);
    let mut is_affordable =
        problem.links.len().saturating_mul(problem.links.len() + nodes) <= MAX_WORK;
    let progress = Progress { objective: None, bound: 0, nodes: 0, pivots: 0 };

    for (number, (link, original)) in tight.links.iter_mut().zip(&problem.links).enumerate() {
        let is_poll_due = number % LINKS_PER_POLL == LINKS_PER_POLL - 1;
        if is_poll_due && !watch(&progress) {
            is_affordable = false;
        }

        // A link carries at most the supply upstream of it, and the demand downstream. That bound
        // is only worth computing for a link with a charge or a minimum.
        let mut limit = total;
        if is_affordable && original.needs_decision() && original.capacity > 0 {
            let supply = reachability.reach(problem, original.tail, original.head, Direction::Up);
            let demand = reachability.reach(problem, original.head, original.tail, Direction::Down);
            limit = supply.min(demand);
        }

        let limit = i64::try_from(limit.min(i128::from(original.capacity))).unwrap_or(i64::MAX);
        let is_usable = limit > 0 && limit >= original.minimum && original.tail != original.head;
        link.capacity = if is_usable { limit } else { 0 };
    }

    if problem.links.len() <= MAX_LINKS_FOR_MAX_FLOWS {
        limit_to_max_flows(&mut tight, &mut || watch(&progress));
    }
    tight
}

/// Reduces the capacity of each link that is on no cycle to the most that any flow sends over it.
/// This can be far below the supply upstream, because demands on the way consume some of it.
fn limit_to_max_flows(tight: &mut ChargeProblem, keep_going: &mut dyn FnMut() -> bool) {
    let usable = tight.links.iter().filter(|link| link.capacity > 0);
    let graph = DiGraph::<(), ()>::from_edges(usable.map(|link| (link.tail, link.head)));
    let mut components = vec![0; tight.supplies.len()];
    for (number, members) in kosaraju_scc(&graph).iter().enumerate() {
        members.iter().for_each(|node| components[node.index()] = number);
    }

    let arc = |link: &ChargedLink| InputArc {
        tail: link.tail,
        head: link.head,
        capacity: link.capacity,
        cost: 0i64,
    };
    // Unmet supply must cost more than the gain of one unit on the link that is maximised below.
    let artificial_cost = 2;
    let mut engine = Engine::new(&tight.supplies, tight.links.iter().map(arc), artificial_cost);
    for (number, link) in (0u32..).zip(&mut tight.links) {
        let is_on_cycle = components[link.tail as usize] == components[link.head as usize];
        if is_on_cycle || !link.needs_decision() || engine.flow(number) == link.capacity {
            continue;
        }

        // With a negative cost on this link alone, the cheapest flow sends the most over it.
        engine.set_cost(number, -1);
        engine.recompute_potentials();
        engine.run(u64::MAX);
        engine.set_cost(number, 0);
        if engine.has_unmet_supply() {
            return;
        }

        let max_flow = engine.flow(number);
        link.capacity = if max_flow >= link.minimum { max_flow } else { 0 };
        if number as usize % LINKS_PER_POLL == LINKS_PER_POLL - 1 && !keep_going() {
            return;
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    /// Searches upstream, and sums the supplies.
    Up,
    /// Searches downstream, and sums the demands.
    Down,
}

/// Adjacency lists, and the buffers of a depth-first search.
struct Reachability {
    entering: Vec<Vec<u32>>,
    leaving: Vec<Vec<u32>>,
    /// The current search has visited a node if its mark equals `stamp`.
    marks: Vec<u32>,
    stamp: u32,
    stack: Vec<u32>,
}

impl Reachability {
    fn new(nodes: usize, links: &[ChargedLink]) -> Reachability {
        let mut entering = vec![Vec::new(); nodes];
        let mut leaving = vec![Vec::new(); nodes];
        for link in links.iter().filter(|link| link.capacity > 0) {
            entering[link.head as usize].push(link.tail);
            leaving[link.tail as usize].push(link.head);
        }
        for list in entering.iter_mut().chain(&mut leaving) {
            list.sort_unstable();
            list.dedup();
        }
        Reachability { entering, leaving, marks: vec![0; nodes], stamp: 0, stack: Vec::new() }
    }

    /// The total supply or demand of the nodes that `start` reaches without passing `avoid`.
    fn reach(
        &mut self,
        problem: &ChargeProblem,
        start: u32,
        avoid: u32,
        direction: Direction,
    ) -> i128 {
        self.stamp += 1;
        self.marks[start as usize] = self.stamp;
        self.marks[avoid as usize] = self.stamp;
        self.stack.push(start);

        let mut sum = 0;
        while let Some(node) = self.stack.pop() {
            let supply = i128::from(problem.supplies[node as usize]);
            sum += if direction == Direction::Up { supply.max(0) } else { (-supply).max(0) };
            let next = if direction == Direction::Up { &self.entering } else { &self.leaving };
            for &other in &next[node as usize] {
                if self.marks[other as usize] != self.stamp {
                    self.marks[other as usize] = self.stamp;
                    self.stack.push(other);
                }
            }
        }
        sum
    }
}
