//! Step 2 of a plan: the cheapest flow in which every node receives as much as it sends.
//!
//! An arc's cost rises with its amount, in segments. A negative cost is a gain.

use crate::group::market::Market;
use crate::group::score::ScoredArc;
use debal_plan::solver::simplex::{self, Problem};
use debal_protocol::cycles::limits::HOPS;
use std::collections::{BTreeMap, VecDeque};

/// The solver takes integers, so costs are multiplied by this.
const SCALE: f64 = 1e5;
/// The caps on a segment's amount and, below, on its cost. They keep any offer within the solver's
/// integer range.
const MAX_SEGMENT_SAT: u64 = 1 << 40;
const MAX_COST: f64 = 1e6;

/// An arc with its flow. Nodes are numbered within the circulation.
pub(crate) struct Edge {
    pub(crate) arc: u32,
    pub(crate) sat: u64,
    from: usize,
    to: usize,
    /// The cost of the arc's first sat.
    cost: f64,
}

pub(crate) struct Circulation {
    /// The arcs that carry at least the smallest cycle, those with the largest gain first.
    pub(crate) edges: Vec<Edge>,
    /// The indices of the edges that leave each node.
    leaving: Vec<Vec<usize>>,
}

/// The cost at which a segment is too expensive for any cycle, whatever its other hops gain.
/// Omitting such segments keeps the problem small.
fn unaffordable_cost(market: &Market<'_>, arcs: &[ScoredArc]) -> f64 {
    let segments = arcs.iter().flat_map(|arc| &arc.segments);
    let highest_gain = segments.map(|segment| -segment.cost).fold(0.0, f64::max);

    // Several members can share the fee of one hop: all that fit in a cycle if they lend to each
    // other, and otherwise two are assumed.
    let payers = market.members.len().min(if market.is_lending() { HOPS } else { 2 });
    if payers > 1 { payers as f64 * highest_gain + 1.0 } else { highest_gain }
}

impl Circulation {
    /// Runs the network simplex, with one parallel arc for each segment.
    pub(crate) fn solve(market: &Market<'_>, arcs: &[ScoredArc]) -> Self {
        let cost_limit = unaffordable_cost(market, arcs);
        let mut node_numbers = BTreeMap::new();
        let mut problem = Problem::default();
        let mut edges = Vec::new();
        let mut edge_by_segment = Vec::new();

        for scored in arcs {
            let affordable =
                || scored.segments.iter().take_while(|segment| segment.cost < cost_limit);
            let Some(first) = affordable().next() else { continue };
            let arc = market.network.arc(scored.arc);
            let [tail, head] = [arc.from, arc.to].map(|node| {
                let next = node_numbers.len() as u32;
                *node_numbers.entry(node).or_insert(next)
            });

            let mut start_sat = 0;
            for segment in affordable() {
                let capacity = (segment.end_sat - start_sat).min(MAX_SEGMENT_SAT) as i64;
                let cost = (segment.cost.clamp(-MAX_COST, MAX_COST) * SCALE).round() as i64;
                problem.arcs.push(simplex::Arc { tail, head, capacity, cost });
                edge_by_segment.push(edges.len());
                start_sat = segment.end_sat;
            }
            edges.push(Edge {
                arc: scored.arc,
                sat: 0,
                from: tail as usize,
                to: head as usize,
                cost: first.cost,
            });
        }
        problem.nodes = node_numbers.len() as u32;
        problem.supplies = vec![0; node_numbers.len()];

        let flows = simplex::solve(&problem).map(|solution| solution.flows).unwrap_or_default();
        for (edge, flow) in edge_by_segment.into_iter().zip(flows) {
            edges[edge].sat += flow.unsigned_abs();
        }
        edges.retain(|edge| edge.sat >= market.min_sat);
        edges.sort_by(|a, b| (a.cost * a.sat as f64).total_cmp(&(b.cost * b.sat as f64)));

        let mut leaving = vec![Vec::new(); node_numbers.len()];
        for (index, edge) in edges.iter().enumerate() {
            leaving[edge.from].push(index);
        }
        Self { edges, leaving }
    }

    /// The arcs that carry a flow.
    pub(crate) fn arcs(&self) -> Vec<u32> {
        self.edges.iter().map(|edge| edge.arc).collect()
    }

    /// The number of edges whose first sat has a negative cost. They come first in `edges`.
    pub(crate) fn gaining_edges(&self) -> usize {
        self.edges.partition_point(|edge| edge.cost < 0.0)
    }

    /// The solver may spread a flow over several routes that each carry less than `min_sat`, the
    /// smallest cycle. To prevent that, the caller solves again with all amounts in multiples of
    /// the unit returned here. The unit is the largest flow, but at least 2 % above `min_sat`,
    /// which leaves room for fees, and at most twice `min_sat`.
    pub(crate) fn unsplit_unit_sat(&self, min_sat: u64) -> u64 {
        let widest_sat = self.edges.iter().map(|edge| edge.sat).max().unwrap_or(0);
        widest_sat.clamp(min_sat + min_sat / 50, 2 * min_sat)
    }

    /// Finds the shortest cycle of three or more edges that begins with the edge `first`, by
    /// breadth-first search.
    pub(crate) fn shortest_cycle(
        &self,
        first: usize,
        max_hops: usize,
        is_usable: impl Fn(usize) -> bool,
    ) -> Option<Vec<usize>> {
        let Edge { from: home, to: start, .. } = self.edges[first];
        let mut reached_by = vec![usize::MAX; self.leaving.len()];
        reached_by[start] = first;

        let mut queue = VecDeque::from([(start, 1)]);
        while let Some((node, hops)) = queue.pop_front().filter(|(_, hops)| *hops < max_hops) {
            for &index in &self.leaving[node] {
                let next = self.edges[index].to;
                let turns_back = next == home && hops == 1;
                if reached_by[next] != usize::MAX || turns_back || !is_usable(index) {
                    continue;
                }

                reached_by[next] = index;
                if next == home {
                    let previous =
                        |edge: &usize| (*edge != first).then(|| reached_by[self.edges[*edge].from]);
                    let mut cycle: Vec<_> = std::iter::successors(Some(index), previous).collect();
                    cycle.reverse();
                    return Some(cycle);
                }
                queue.push_back((next, hops + 1));
            }
        }
        None
    }
}
