//! The Pareto front of paths: those that no other path beats in fee, time and reliability at once.
//!
//! A *label* is a path from some node to the target. Unreliability is the negative natural
//! logarithm of a success probability. Its unit is the *nat*, and a *micronat* is a millionth.
//!
//! The search runs backwards from the target, because fees compound. It settles labels in the order
//! of amount, time, unreliability and hops, each including a lower bound for the rest of the path
//! (see `bounds`). None of these decreases along a path. So a label's dominators are settled before
//! it, and complete paths are found in the order of their fees.
//!
//! With minimum HTLCs, a larger amount may pass where a smaller one does not. A label then
//! dominates another only if it has the same amount, and visits a subset of its nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use serde::{Deserialize, Serialize};

use super::bounds;
use super::ranked::build_path;
use super::search::{Point, Search};
use super::{Graph, Path, PathError, Query, Reliability};

/// The default limit on the labels of a search, which take about 100 MB.
pub const MAX_LABELS: usize = 1_000_000;

/// The price of one nat in msat during the search. At this price a micronat costs one msat, so a
/// path's score, the price of its unreliability, can be read directly as micronats.
const NAT_PRICE: u64 = 1_000_000;

/// No label.
pub(super) const NONE: u32 = u32::MAX;

/// One path of a front.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontPath {
    /// The path, with its fee.
    pub path: Path,
    /// The sum of the times of its arcs, in the caller's unit.
    pub time: u64,
    /// Under the uniform prior or a model: micronats, so that the path succeeds with probability
    /// `exp(-unreliability / 10^6)`. With scores: their sum, in msat.
    pub unreliability: u64,
}

/// The paths that no other beats, least fee first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Front {
    /// At most the query's `k` paths. Of paths that are equal in fee, time and unreliability, only
    /// one with the fewest hops is listed.
    pub paths: Vec<FrontPath>,
    /// Whether the front may have more paths, because the search reached `k` or the cap on labels.
    pub cut_short: bool,
    /// Whether the cap on labels was reached. The paths then include seeds from a heuristic. None
    /// of them dominates another, but unknown paths may dominate them.
    pub label_cap_hit: bool,
    /// The number of labels created.
    pub labels: usize,
}

/// A path from some node to the target.
#[derive(Debug, Clone, Copy)]
pub(super) struct Label {
    pub point: Point,
    pub time: u64,
    /// The path's first arc, and the label for the rest of it.
    pub arc: u32,
    pub next: u32,
}

/// The values by which labels are compared. The order of the fields is the order of settling.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Criteria {
    pub amount_msat: u64,
    pub time: u64,
    pub unreliability: u64,
    pub hops: u32,
}

pub(super) struct FrontSearch<'a> {
    pub graph: &'a Graph,
    pub search: Search<'a>,
    pub times: &'a [u32],
    /// For each node, lower bounds for the path from the source. `None` if there is no such path.
    remaining: Vec<Option<Criteria>>,
    pub labels: Vec<Label>,
    /// The open labels, ordered by their lower bounds.
    queue: BinaryHeap<Reverse<(Criteria, u32)>>,
    /// The settled, undominated labels of each node.
    kept: BTreeMap<u32, Vec<u32>>,
    /// The labels of the complete paths, lowest fee first.
    pub paths_found: Vec<u32>,
    /// Good paths from a heuristic (see `seeds`).
    pub seeds: Vec<u32>,
    /// Whether some minimum HTLC exceeds the amount, so that a smaller amount is not always better.
    has_minimums: bool,
}

/// The reason for which a search has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    /// The whole front was found.
    Exhausted,
    /// The front has more paths than the query wants.
    PathLimit,
    LabelLimit,
}

impl Graph {
    /// The paths of which none beats another in fee, time and reliability, at most `query.k`, least
    /// fee first. `times` has one entry per arc, in any unit (the agent counts blocks of lock
    /// time). The result is exact unless `max_labels` is reached, which sets `label_cap_hit`.
    ///
    /// # Errors
    /// [`PathError`] if the query is invalid.
    pub fn front(
        &self,
        query: &Query<'_>,
        times: &[u32],
        max_labels: usize,
    ) -> Result<Front, PathError> {
        self.check(query)?;
        if times.len() != self.arcs().len() {
            return Err(PathError::TimesLength { arcs: self.arcs().len(), times: times.len() });
        }

        // The search compares unreliability in micronats, whatever price the query puts on it.
        let reliability = match query.reliability {
            Reliability::UniformPrior { .. } => {
                Reliability::UniformPrior { nat_price_msat: NAT_PRICE }
            }
            Reliability::Model { micronats, .. } => {
                Reliability::Model { micronats, nat_price_msat: NAT_PRICE }
            }
            scores => scores,
        };
        let in_micronats = Query { reliability, ..query.clone() };

        let max_sent_msat = query.amount_msat.saturating_add(query.max_fee_msat);
        let has_minimums = self
            .arcs()
            .iter()
            .any(|arc| arc.min_htlc_msat > query.amount_msat && arc.min_htlc_msat <= max_sent_msat);

        let search = Search::new(self, &in_micronats);
        let mut front_search = FrontSearch {
            graph: self,
            remaining: bounds::remaining(&search, times),
            search,
            times,
            labels: Vec::new(),
            queue: BinaryHeap::new(),
            kept: BTreeMap::new(),
            paths_found: Vec::new(),
            seeds: Vec::new(),
            has_minimums,
        };

        let stop = front_search.run(query.k, max_labels.min(NONE as usize));
        let cut_short = stop != Stop::Exhausted;
        let label_cap_hit = stop == Stop::LabelLimit;
        if label_cap_hit {
            front_search.add_seeds(query.k);
        }

        // The returned paths have their score and cost at the query's own price.
        let priced_search = Search::new(self, query);
        let paths = front_search
            .paths_found
            .iter()
            .filter_map(|&end| front_search.front_path(end, &priced_search))
            .collect();
        Ok(Front { paths, cut_short, label_cap_hit, labels: front_search.labels.len() })
    }
}

impl FrontSearch<'_> {
    /// Settles labels until none is left, or a limit is reached.
    fn run(&mut self, k: usize, max_labels: usize) -> Stop {
        let target = self.search.target();
        let start = Label { point: target, time: 0, arc: NONE, next: NONE };
        self.find_seeds(start, max_labels);
        self.push(start);

        while let Some(Reverse((criteria, index))) = self.queue.pop() {
            let node = self.labels[index as usize].point.node;
            let is_complete = self.is_complete(index);
            // A complete path is compared only with other complete paths.
            let settled_here =
                self.kept.get(&node).filter(|_| !is_complete).map_or(&[][..], Vec::as_slice);
            let is_dominated =
                self.paths_found.iter().any(|&end| self.path_dominates(end, criteria))
                    || settled_here.iter().any(|&other| self.label_dominates(other, index));
            if is_dominated {
                continue;
            }

            if is_complete {
                if self.paths_found.len() == k {
                    return Stop::PathLimit;
                }
                self.paths_found.push(index);
                continue;
            }
            self.kept.entry(node).or_default().push(index);
            if !self.expand(index, max_labels) {
                return Stop::LabelLimit;
            }
        }
        Stop::Exhausted
    }

    /// Extends a label by each arc that enters its node. Returns false at the label limit.
    fn expand(&mut self, index: u32, max_labels: usize) -> bool {
        let label = self.labels[index as usize];
        let visited = self.nodes(index);
        let graph = self.graph;
        for &arc in graph.entering(label.point.node) {
            let tail = graph.arc(arc).tail;
            if visited.contains(&tail) && tail != self.search.source() {
                continue;
            }
            let Some(crossing) = self.search.cross(&label.point, arc) else { continue };
            if self.labels.len() >= max_labels {
                return false;
            }
            let time = label.time.saturating_add(u64::from(self.times[arc as usize]));
            self.push(Label { point: crossing.point, time, arc, next: index });
        }
        true
    }

    /// Queues a label, unless it exceeds the query's limits or a known path dominates it.
    fn push(&mut self, label: Label) {
        let index = self.labels.len() as u32;
        self.labels.push(label);
        let is_dominated = |lower_bound: &Criteria| {
            self.paths_found.iter().any(|&end| self.path_dominates(end, *lower_bound))
                || self.seeds.iter().any(|&seed| self.seed_dominates(seed, *lower_bound))
        };
        match self.lower_bound(index).filter(|lower_bound| !is_dominated(lower_bound)) {
            Some(lower_bound) => self.queue.push(Reverse((lower_bound, index))),
            None => self.labels.truncate(index as usize),
        }
    }

    /// Whether a label is a path from the source.
    pub fn is_complete(&self, index: u32) -> bool {
        let label = self.labels[index as usize];
        label.point.node == self.search.source() && label.next != NONE
    }

    /// Lower bounds for any complete path that extends a label. `None` if they exceed the limits.
    pub fn lower_bound(&self, index: u32) -> Option<Criteria> {
        let own = self.criteria(index);
        let node = self.labels[index as usize].point.node;
        let remaining = if self.is_complete(index) {
            Criteria::default()
        } else {
            self.remaining.get(node as usize).copied().flatten()?
        };
        let bound = Criteria {
            amount_msat: own.amount_msat.saturating_add(remaining.amount_msat),
            time: own.time.saturating_add(remaining.time),
            unreliability: own.unreliability.saturating_add(remaining.unreliability),
            hops: own.hops + remaining.hops,
        };
        (!self.search.exceeds(bound.amount_msat, bound.hops)).then_some(bound)
    }

    pub fn criteria(&self, index: u32) -> Criteria {
        let Label { point, time, .. } = self.labels[index as usize];
        let fee = point.amount_msat - self.search.target().amount_msat;
        Criteria {
            amount_msat: point.min_amount_msat(),
            time,
            unreliability: point.cost_msat - fee,
            hops: point.hops,
        }
    }

    /// Whether each extension of `one` is at least as good as the same extension of `other`.
    fn label_dominates(&self, one: u32, other: u32) -> bool {
        let better = self.criteria(one);
        let worse = self.criteria(other);
        let [one_msat, other_msat] =
            [one, other].map(|label| self.labels[label as usize].point.amount_msat);
        let is_no_worse =
            self.path_dominates(one, worse) && one_msat <= other_msat && better.hops <= worse.hops;
        if !is_no_worse || !self.has_minimums {
            return is_no_worse;
        }
        better.amount_msat == worse.amount_msat
            && one_msat == other_msat
            && self.nodes(one).is_subset(&self.nodes(other))
    }

    /// Whether a label is at least as good as `criteria` in amount, time and unreliability.
    pub(crate) fn path_dominates(&self, end: u32, criteria: Criteria) -> bool {
        let found = self.criteria(end);
        found.amount_msat <= criteria.amount_msat
            && found.time <= criteria.time
            && found.unreliability <= criteria.unreliability
    }

    /// The nodes on a label's path.
    fn nodes(&self, mut index: u32) -> BTreeSet<u32> {
        let mut nodes = BTreeSet::new();
        while index != NONE {
            let label = self.labels[index as usize];
            nodes.insert(label.point.node);
            index = label.next;
        }
        nodes
    }

    fn front_path(&self, end: u32, search: &Search<'_>) -> Option<FrontPath> {
        let Criteria { time, unreliability, .. } = self.criteria(end);
        let mut arcs = Vec::new();
        let mut label = self.labels[end as usize];
        while label.next != NONE {
            arcs.push(label.arc);
            label = self.labels[label.next as usize];
        }
        Some(FrontPath { path: build_path(self.graph, search, &arcs)?, time, unreliability })
    }
}
