//! The mode `earliest`, which minimises the duration of the longest chain of used edges.
//!
//! A *step* is one transfer over an edge, and a *chain* is a path of edges that all carry flow. A
//! step is assumed to wait for all steps into its source, so it never starts before its funds have
//! arrived. The search branches on chains: a plan that ends earlier than a given flow cannot use
//! every edge of that flow's longest chain.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use super::progress::{DisplayUnit, Progress};
use super::stages::{Objective, limits};
use super::{Problem, SolvedFlow};
use crate::solver::charge::{self, ChargeError, ChargeProblem, ChargedLink};
use crate::solver::exact::Decimal;

struct Search<'a> {
    problem: &'a Problem,
    /// Each edge's time as an integer, scaled by the most decimal places that any edge's time has.
    times: Vec<i128>,
    /// The flow problem with times as unit costs, so that flows prefer short paths.
    base: ChargeProblem,
    /// The best flow so far, and the duration of its longest chain.
    best: Option<(Vec<i64>, i128)>,
    nodes: u64,
    pivots: u64,
}

#[derive(Clone, Copy)]
enum Direction {
    Forward,
    Backward,
}

/// The end of a chain of used edges. The default is the empty chain.
#[derive(Clone, Copy, Default)]
struct ChainEnd {
    time: i128,
    last_edge: Option<u32>,
}

impl ChainEnd {
    /// Replaces this chain by one that ends with `edge` at `time`, if it is empty or ends earlier.
    fn keep_later(&mut self, time: i128, edge: u32) {
        if self.last_edge.is_none() || time > self.time {
            *self = ChainEnd { time, last_edge: Some(edge) };
        }
    }
}

/// Finds the flow whose longest chain ends earliest.
pub(super) fn find(
    problem: &Problem,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<SolvedFlow, ChargeError> {
    let edges = problem.network.edges();
    let places = Objective::Time.places(edges);
    let times: Option<Vec<i128>> = edges.iter().map(|e| e.link.time_sec.scaled(places)).collect();
    let times = times.ok_or(ChargeError::Range)?;

    let total: i128 = problem.supplies().iter().map(|&s| i128::from(s.max(0))).sum();
    let link = |(edge, &time): (&crate::solver::network::Edge, &i128)| {
        let (capacity, minimum) = limits(edge, total);
        let tail = edge.tail;
        let head = edge.head;
        ChargedLink { tail, head, capacity, minimum, unit_cost: time, fixed_cost: 0 }
    };
    let links = edges.iter().zip(&times).map(link).collect();
    let base = ChargeProblem { supplies: problem.supplies().to_vec(), links };

    let mut search = Search { problem, times, base, best: None, nodes: 0, pivots: 0 };
    let unit = DisplayUnit { figure: Objective::Time.name(), places, offset: 0 };
    let bound = search.explore(&mut |progress| watch(&unit.convert(progress)))?;
    let nodes = search.nodes;
    let pivots = search.pivots;

    let Some((flows, length)) = search.best else {
        return Err(ChargeError::Infeasible);
    };
    let objective = Decimal::new(length, places);
    let bound = Decimal::new(bound.min(length), places);
    let proven = bound == objective;
    Ok(SolvedFlow { flows, objective, bound, proven, fewest_steps: false, nodes, pivots })
}

impl Search<'_> {
    /// Runs a best-first search, and returns the proven bound. A node is a set of excluded edges.
    fn explore(
        &mut self,
        watch: &mut dyn FnMut(&charge::Progress) -> bool,
    ) -> Result<i128, ChargeError> {
        let mut open = BTreeSet::from([(0i128, Vec::<u32>::new())]);
        let mut seen = BTreeSet::from([Vec::new()]);
        while let Some((bound, excluded)) = open.pop_first() {
            let length = self.best.as_ref().map(|(_, length)| *length);
            if length.is_some_and(|length| bound >= length) {
                return Ok(length.unwrap_or(bound));
            }
            let nodes = self.nodes;
            let pivots = self.pivots;
            if !watch(&charge::Progress { objective: length, bound, nodes, pivots }) {
                let has_no_flow = self.best.is_none();
                return if has_no_flow { Err(ChargeError::Stopped { nodes }) } else { Ok(bound) };
            }

            self.nodes += 1;
            let result = match self.process_node(&excluded, bound, watch) {
                // Time ran out during a flow computation. The best flow so far remains valid.
                Err(ChargeError::Stopped { .. }) if self.best.is_some() => return Ok(bound),
                result => result?,
            };
            let Some((child_bound, chain)) = result else { continue };

            // Each child excludes one more edge of the longest chain.
            for edge in chain {
                let mut child = excluded.clone();
                child.push(edge);
                child.sort_unstable();
                if seen.insert(child.clone()) {
                    open.insert((child_bound, child));
                }
            }
        }
        Ok(self.best.as_ref().map_or(0, |(_, length)| *length))
    }

    /// Bounds the plans that do not use the `excluded` edges. Returns the bound and the longest
    /// chain of one such plan, or `None` if none of them can improve on the best flow.
    fn process_node(
        &mut self,
        excluded: &[u32],
        lower_bound: i128,
        watch: &mut dyn FnMut(&charge::Progress) -> bool,
    ) -> Result<Option<(i128, Vec<u32>)>, ChargeError> {
        let path_times = self.shortest_paths_through(excluded);

        // A plan that ends by `t` uses only edges on a path of duration at most `t`. The smallest
        // `t` for which those edges can carry all supplies is therefore a lower bound.
        let mut end_times: Vec<i128> = path_times.iter().flatten().copied().collect();
        end_times.sort_unstable();
        end_times.dedup();
        let beats_best = |t: &i128| self.best.as_ref().is_none_or(|(_, length)| t < length);
        let end_times: Vec<i128> = end_times.into_iter().filter(beats_best).collect();

        let mut low = end_times.partition_point(|&t| t < lower_bound);
        let mut high = end_times.len();
        let mut found = None;
        if end_times.is_empty() {
            // A problem without supplies is solved by the empty flow.
            let nothing_to_move = self.base.supplies.iter().all(|&s| s == 0);
            let flows = vec![0; self.times.len()];
            if nothing_to_move && self.best.is_none() {
                self.best = Some((flows, 0));
            }
            return Ok(None);
        }

        if let (None, Some(&last)) = (&self.best, end_times.last()) {
            // Find some plan first, because time may run out during the binary search.
            let Some(flows) = self.solve_within(&path_times, last, lower_bound, watch)? else {
                return Ok(None);
            };
            self.keep_if_earlier(&flows);
            high = end_times.len() - 1;
            found = Some(flows);
        }

        while low < high {
            let middle = (low + high) / 2;
            match self.solve_within(&path_times, end_times[middle], lower_bound, watch)? {
                Some(flows) => {
                    self.keep_if_earlier(&flows);
                    high = middle;
                    found = Some(flows);
                }
                None => low = middle + 1,
            }
        }

        let (Some(flows), Some(&bound)) = (found, end_times.get(high)) else { return Ok(None) };
        let (_, chain) = self.longest_chain(&flows);
        Ok(Some((bound, chain)))
    }

    /// Keeps a flow if it ends earlier than the best one.
    fn keep_if_earlier(&mut self, flows: &[i64]) {
        let (length, _) = self.longest_chain(flows);
        if self.best.as_ref().is_none_or(|(_, best)| length < *best) {
            self.best = Some((flows.to_vec(), length));
        }
    }

    /// Finds a flow that uses only edges on a path of duration at most `end`. `lower_bound` is only
    /// reported to `watch`.
    fn solve_within(
        &mut self,
        path_times: &[Option<i128>],
        end: i128,
        lower_bound: i128,
        watch: &mut dyn FnMut(&charge::Progress) -> bool,
    ) -> Result<Option<Vec<i64>>, ChargeError> {
        let mut problem = self.base.clone();
        for (link, path_time) in problem.links.iter_mut().zip(path_times) {
            if path_time.is_none_or(|path_time| path_time > end) {
                link.capacity = 0;
            }
        }

        // The inner objective means nothing to the user, so report the outer search's progress.
        let objective = self.best.as_ref().map(|(_, length)| *length);
        let nodes = self.nodes;
        let pivots = self.pivots;
        let progress = charge::Progress { objective, bound: lower_bound, nodes, pivots };
        // Stop at the first feasible flow. Any flow will do, and if edges have minimum amounts,
        // proving one optimal could use up the time limit.
        let until_found =
            &mut |inner: &charge::Progress| inner.objective.is_none() && watch(&progress);
        match charge::solve(&problem, None, until_found) {
            Ok(best) => {
                self.pivots += best.pivots;
                Ok(Some(best.flows))
            }
            Err(ChargeError::Infeasible) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// For each edge, the duration of the shortest path from a surplus to a deficit that uses it.
    fn shortest_paths_through(&self, excluded: &[u32]) -> Vec<Option<i128>> {
        let open = |edge: u32| {
            self.base.links[edge as usize].capacity > 0 && excluded.binary_search(&edge).is_err()
        };
        let supplies = &self.base.supplies;
        let sources = (0u32..).zip(supplies).filter(|(_, s)| **s > 0).map(|(v, _)| v);
        let sinks = (0u32..).zip(supplies).filter(|(_, s)| **s < 0).map(|(v, _)| v);
        let from_surplus = self.distances(sources, &open, Direction::Forward);
        let to_deficit = self.distances(sinks, &open, Direction::Backward);
        let path_time = |(number, link): (u32, &ChargedLink)| {
            let before = from_surplus[link.tail as usize].filter(|_| open(number))?;
            Some(before + self.times[number as usize] + to_deficit[link.head as usize]?)
        };
        (0u32..).zip(&self.base.links).map(path_time).collect()
    }

    /// The shortest time from `starts` to each place, or from each place to them if backward.
    fn distances(
        &self,
        starts: impl Iterator<Item = u32>,
        open: &impl Fn(u32) -> bool,
        direction: Direction,
    ) -> Vec<Option<i128>> {
        let nodes = self.base.supplies.len();
        let mut adjacent = vec![Vec::new(); nodes];
        for (number, link) in (0u32..).zip(&self.base.links).filter(|(n, _)| open(*n)) {
            let (near, far) = match direction {
                Direction::Forward => (link.tail, link.head),
                Direction::Backward => (link.head, link.tail),
            };
            adjacent[near as usize].push((far, self.times[number as usize]));
        }

        let mut found = vec![None; nodes];
        let mut heap: BinaryHeap<_> = starts.map(|start| Reverse((0i128, start))).collect();
        while let Some(Reverse((distance, node))) = heap.pop() {
            if found[node as usize].is_some() {
                continue;
            }
            found[node as usize] = Some(distance);
            for &(other, time) in &adjacent[node as usize] {
                heap.push(Reverse((distance + time, other)));
            }
        }
        found
    }

    /// The duration and the edges of the longest chain of used edges. `flows` must be acyclic.
    fn longest_chain(&self, flows: &[i64]) -> (i128, Vec<u32>) {
        let network = &self.problem.network;
        let nodes = network.places().len();
        let mut entering = vec![0u32; nodes];
        let mut leaving = vec![Vec::new(); nodes];
        for (number, edge) in (0u32..).zip(network.edges()) {
            if flows[number as usize] > 0 {
                entering[edge.head as usize] += 1;
                leaving[edge.tail as usize].push(number);
            }
        }

        // Visit the places in topological order.
        let mut ready: Vec<u32> =
            (0..nodes as u32).filter(|&v| entering[v as usize] == 0).collect();
        let mut longest_into = vec![ChainEnd::default(); nodes];
        let mut longest = ChainEnd::default();
        while let Some(node) = ready.pop() {
            let start = longest_into[node as usize].time;
            for &number in &leaving[node as usize] {
                let end = start + self.times[number as usize];
                let head = network.edges()[number as usize].head as usize;
                longest_into[head].keep_later(end, number);
                longest.keep_later(end, number);
                entering[head] -= 1;
                if entering[head] == 0 {
                    ready.push(head as u32);
                }
            }
        }

        let mut chain = Vec::new();
        let mut at = longest.last_edge;
        while let Some(number) = at {
            chain.push(number);
            at = longest_into[network.edges()[number as usize].tail as usize].last_edge;
        }
        (longest.time, chain)
    }
}
