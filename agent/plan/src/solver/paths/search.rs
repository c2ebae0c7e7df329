//! A backward label-setting search for the cheapest path from the source to a given point.
//!
//! A label is a path from some node to the target. It is dropped if another label at the same node
//! is no worse in cost, amount and hops. Fees and scores grow with the amount, so no extension of
//! the dropped label could be better. A *score* is the price of an arc's unreliability, in msat.
//!
//! A node's inbound fee depends on the arc by which it is reached. Until that is known, a label
//! treats the node's own fee as refundable, because an inbound discount may cancel it.
//!
//! Labels are settled in the order of their cost without the refundable part, plus a lower bound
//! for the rest of the path. That bound is zero in a query's first search. If more paths are
//! wanted, it is computed once (see `bounds`), and makes the further searches very short.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::bounds::{self, Bound};
use super::{Graph, InboundFee, PathArc, Query, Reliability};
use crate::solver::score::uniform_prior_micronats;

/// One million: ppm in a whole, micronats in a nat.
const MILLION: u128 = 1_000_000;

/// The most labels that are extended from one node. Real graphs stay far below this limit. It
/// bounds the work on graphs whose fees were chosen to keep many labels undominated.
const MAX_LABELS_PER_NODE: usize = 64;

/// No label.
const NONE: u32 = u32::MAX;

/// The state of a backward path at one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Point {
    pub node: u32,
    /// The amount that must arrive at the node, in msat.
    pub amount_msat: u64,
    /// Fees and scores from here to the target, in msat.
    pub cost_msat: u64,
    /// Arcs from here to the target.
    pub hops: u32,
    /// The node's own fee, which is part of the amount, if the node gives inbound discounts.
    /// Otherwise zero.
    pub refundable_msat: u64,
}

impl Point {
    /// The amount that must arrive at the node if it refunds its whole fee.
    pub fn min_amount_msat(&self) -> u64 {
        self.amount_msat - self.refundable_msat
    }

    /// Whether this point dominates `other`, which is at the same node and costs at least as much.
    /// With a refundable fee, the forwarded amount and the score must be no worse either.
    fn dominates(&self, other: &Point) -> bool {
        let is_no_worse = self.amount_msat <= other.amount_msat && self.hops <= other.hops;
        if self.refundable_msat == 0 && other.refundable_msat == 0 {
            return is_no_worse;
        }
        // This compares `cost - amount` of both points, without a negative number.
        let own_score = u128::from(self.cost_msat) + u128::from(other.amount_msat);
        let other_score = u128::from(other.cost_msat) + u128::from(self.amount_msat);
        is_no_worse && self.min_amount_msat() <= other.min_amount_msat() && own_score <= other_score
    }
}

/// The result of extending a path backwards by one arc.
#[derive(Debug, Clone, Copy)]
pub(super) struct Crossing {
    /// The point before the arc.
    pub point: Point,
    /// The amount that crosses the arc, in msat.
    pub amount_msat: u64,
    /// The outbound fee of the arc's tail, in msat.
    pub fee_msat: u64,
}

/// The restrictions of one search, in addition to those of the query.
#[derive(Debug)]
pub(super) struct Exclusions {
    /// Nodes already on the path.
    pub nodes: BTreeSet<u32>,
    /// Arcs that would repeat a path already found.
    pub arcs: BTreeSet<u32>,
    /// The cost above which a path is of no use, in msat.
    pub above_msat: u64,
}

/// A query made ready for repeated searches.
#[derive(Debug)]
pub(super) struct Search<'a> {
    graph: &'a Graph,
    query: &'a Query<'a>,
    excluded: BTreeSet<u32>,
    /// The sendable balance in msat of each arc for which the query knows it.
    known: BTreeMap<u32, u64>,
    /// Each node's lower bound from the source. Empty until [`Search::compute_bounds`].
    bounds: Vec<Option<Bound>>,
}

#[derive(Debug, Clone, Copy)]
struct Label {
    point: Point,
    /// The path's first arc.
    arc: u32,
    /// The label at the other end of that arc.
    next: u32,
}

impl<'a> Search<'a> {
    pub fn new(graph: &'a Graph, query: &'a Query<'a>) -> Search<'a> {
        let excluded = query.excluded_arcs.iter().copied().collect();
        let known = query.known_msat.iter().copied().collect();
        Search { graph, query, excluded, known, bounds: Vec::new() }
    }

    /// Computes the bounds that guide all further searches. They change how long a search takes,
    /// not what it finds.
    pub fn compute_bounds(&mut self) {
        self.bounds = bounds::from_source(self);
    }

    pub fn graph(&self) -> &'a Graph {
        self.graph
    }

    pub fn source(&self) -> u32 {
        self.query.source
    }

    /// The end of every path.
    pub fn target(&self) -> Point {
        let &Query { target, amount_msat, .. } = self.query;
        Point { node: target, amount_msat, cost_msat: 0, hops: 0, refundable_msat: 0 }
    }

    /// The cheapest path from the source to `start` that respects `exclusions`, in order of travel.
    pub fn cheapest(&self, start: Point, exclusions: &Exclusions) -> Option<Vec<u32>> {
        let mut labels = vec![Label { point: start, arc: NONE, next: NONE }];
        let mut queue: BinaryHeap<_> = self.rank(&start, 0).map(Reverse).into_iter().collect();
        let mut settled: BTreeMap<u32, Vec<Point>> = BTreeMap::new();

        while let Some(Reverse((min_cost_msat, .., index))) = queue.pop() {
            if min_cost_msat > exclusions.above_msat {
                return None;
            }
            let point = labels[index as usize].point;
            // The first label does not count, because a circular payment also ends at the source.
            if point.node == self.query.source && index > 0 {
                return Some(arcs_of(&labels, index));
            }

            let kept = settled.entry(point.node).or_default();
            if kept.len() >= MAX_LABELS_PER_NODE || kept.iter().any(|other| other.dominates(&point))
            {
                continue;
            }

            kept.push(point);
            for &arc in self.graph.entering(point.node) {
                let tail = self.graph.arc(arc).tail;
                let is_source = tail == self.query.source;
                if exclusions.arcs.contains(&arc)
                    || (exclusions.nodes.contains(&tail) && !is_source)
                {
                    continue;
                }
                if let Some(crossing) = self.cross(&point, arc) {
                    let new_index = labels.len() as u32;
                    queue.extend(self.rank(&crossing.point, new_index).map(Reverse));
                    labels.push(Label { point: crossing.point, arc, next: index });
                }
            }
        }
        None
    }

    /// Extends a path backwards from `after` over `arc`. `None` if the arc is excluded, or cannot
    /// carry the amount.
    pub fn cross(&self, after: &Point, arc: u32) -> Option<Crossing> {
        let query = self.query;
        let policy = self.graph.arc(arc);
        let is_first = policy.tail == query.source;
        let crossing_msat = self.crossing_msat(after, arc)?;
        let is_unusable = policy.disabled
            || after.hops >= query.max_hops
            || self.excluded.contains(&arc)
            || (is_first && query.first_arc.is_some_and(|wanted| wanted != arc))
            || (after.hops == 0 && query.last_arc.is_some_and(|wanted| wanted != arc))
            || !(policy.min_htlc_msat..=policy.max_htlc_msat).contains(&crossing_msat);
        if is_unusable {
            return None;
        }

        let score_msat = self.score(arc, policy, crossing_msat)?;
        let fee_msat = if is_first { 0 } else { fee(policy, crossing_msat)? };
        let amount_msat = crossing_msat.checked_add(fee_msat)?;
        let refundable_msat = if self.graph.gives_discounts(policy.tail) { fee_msat } else { 0 };
        if amount_msat - refundable_msat - query.amount_msat > query.max_fee_msat {
            return None;
        }

        // The inbound fee is part of the cost from here on; it may be below zero.
        let cost_at_head_msat = (after.cost_msat - after.refundable_msat)
            .checked_add(crossing_msat.checked_sub(after.min_amount_msat())?)?;
        let cost_msat = cost_at_head_msat.checked_add(fee_msat)?.checked_add(score_msat)?;

        let node = policy.tail;
        let hops = after.hops + 1;
        let point = Point { node, amount_msat, cost_msat, hops, refundable_msat };
        Some(Crossing { point, amount_msat: crossing_msat, fee_msat })
    }

    /// The amount that crosses `arc`, including its head's inbound fee. A discount never exceeds
    /// the head's own fee, and the recipient charges nothing.
    fn crossing_msat(&self, after: &Point, arc: u32) -> Option<u64> {
        let inbound = self.graph.inbound(arc);
        if after.hops == 0 || inbound == InboundFee::default() {
            return Some(after.amount_msat);
        }
        let with_inbound_fee = i128::from(after.amount_msat) + inbound.of(after.amount_msat);
        u64::try_from(with_inbound_fee.max(i128::from(after.min_amount_msat()))).ok()
    }

    /// The least fee and score of any path of the query that crosses `arc`; `None` if none may.
    pub fn min_fee_and_score(&self, arc: u32) -> Option<(u64, u64)> {
        let query = self.query;
        let policy = self.graph.arc(arc);
        let is_first = policy.tail == query.source;
        let is_unusable = policy.disabled
            || policy.max_htlc_msat < query.amount_msat
            || self.excluded.contains(&arc)
            || (is_first && query.first_arc.is_some_and(|wanted| wanted != arc));
        if is_unusable {
            return None;
        }

        let score_msat = self.score(arc, policy, query.amount_msat)?;
        // The source charges itself nothing, and an inbound discount may cancel a node's whole fee.
        let may_be_free = is_first || self.graph.gives_discounts(policy.tail);
        let fee_msat = if may_be_free { 0 } else { fee(policy, query.amount_msat)? };
        Some((fee_msat, score_msat))
    }

    /// Whether a path that sends this much over so many hops is beyond the query's limits.
    pub fn exceeds(&self, sent_msat: u64, hops: u32) -> bool {
        let &Query { amount_msat, max_fee_msat, max_hops, .. } = self.query;
        hops > max_hops || sent_msat - amount_msat > max_fee_msat
    }

    /// The key by which labels are settled: the lower bounds on cost and hops, and then the amount.
    /// `None` if the source cannot reach the point.
    fn rank(&self, point: &Point, label: u32) -> Option<(u64, u32, u64, u32)> {
        let (cost, hops) = match self.bounds.get(point.node as usize) {
            Some(bound) => (*bound)?,
            None => (0, 0),
        };
        Some((
            (point.cost_msat - point.refundable_msat).checked_add(cost)?,
            point.hops.saturating_add(hops),
            point.amount_msat,
            label,
        ))
    }

    /// The price of the arc's unreliability at this amount. `None` if the arc cannot carry it.
    fn score(&self, arc: u32, policy: &PathArc, amount_msat: u64) -> Option<u64> {
        if let Some(&balance) = self.known.get(&arc) {
            return (amount_msat <= balance).then_some(0);
        }
        if amount_msat > policy.capacity_msat {
            return None;
        }

        let millionths = match self.query.reliability {
            Reliability::UniformPrior { nat_price_msat: 0 } => 0,
            Reliability::UniformPrior { nat_price_msat } => {
                let micronats = uniform_prior_micronats(policy.capacity_msat, amount_msat)?;
                u128::from(micronats) * u128::from(nat_price_msat)
            }
            Reliability::Model { micronats, nat_price_msat } => {
                u128::from(micronats[arc as usize]) * u128::from(nat_price_msat)
            }
            Reliability::Scores(scores) => {
                u128::from(scores[arc as usize].ppm()) * u128::from(amount_msat)
            }
        };
        u64::try_from(millionths / MILLION).ok()
    }
}

/// The fee that the arc's tail charges for forwarding `amount_msat`.
fn fee(policy: &PathArc, amount_msat: u64) -> Option<u64> {
    let proportional_msat = u128::from(amount_msat) * u128::from(policy.fee_ppm) / MILLION;
    u64::try_from(proportional_msat).ok()?.checked_add(policy.base_fee_msat)
}

/// The arcs of the path of the label `from`, in order of travel.
fn arcs_of(labels: &[Label], from: u32) -> Vec<u32> {
    let mut arcs = Vec::new();
    let mut label = labels[from as usize];
    while label.next != NONE {
        arcs.push(label.arc);
        label = labels[label.next as usize];
    }
    arcs
}
