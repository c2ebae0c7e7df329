//! Pathfinding for circular routes: out over one of our channels, and back over another.
//!
//! Partial routes that cannot finish within the fee limit are pruned. A route must never visit a
//! node twice, or return over its source channel.

use crate::search::estimator::Beliefs;
use crate::search::graph::{Arc, MAX_HOPS, RoutingGraph};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// The maximum number of partial routes extended through one node, per target channel.
const MAX_VISITS: u8 = 12;
/// The maximum number of partial routes examined per target channel.
const MAX_STEPS: usize = 60_000;
/// The maximum number of routes returned per target channel.
const MAX_ROUTES: usize = 60;
/// The penalty per hop, as a negative log probability. Any hop may fail for reasons other than
/// liquidity, so the shorter of two equal routes is preferred.
const HOP_PENALTY: f64 = 0.02;

/// The maximum total CLTV delta of a route, in blocks, so that a stuck HTLC expires in a week.
pub(crate) const MAX_DELTA: u32 = 1_008;

/// The parameters of a route search.
#[derive(Clone, Debug)]
pub struct Query<'a> {
    /// The outgoing directions of the source channels, as indices into [`RoutingGraph::arcs`].
    pub from: &'a [u32],
    /// The incoming directions of the target channels.
    pub to: &'a [u32],
    /// The fee limit.
    pub max_ppm: u64,
    /// The amount at which fees and success probabilities are evaluated.
    pub sat: u64,
    /// The channel directions that are excluded from routes.
    pub barred: &'a BTreeSet<u32>,
    /// Now, Unix seconds.
    pub now_s: u64,
}

/// A circular route.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// The hops from source to target channel, as indices into [`RoutingGraph::arcs`].
    pub ways: Vec<u32>,
    /// The total fee rate of the intermediate nodes, in thousandths of a ppm.
    pub milli_ppm: u64,
    /// The rank among the routes to the same target; 0 is the best by fee and success probability.
    pub rank: usize,
}

/// A partial route from some node back to ours.
#[derive(Clone, Copy)]
struct Label {
    arc: u32,
    /// The route's fees plus its penalties for the risk of insufficient liquidity.
    cost: u64,
    milli_ppm: u64,
    hops: usize,
    delta: u32,
    before: Option<usize>,
}

/// The cost of an unreachable node or an unusable direction.
const UNREACHABLE: u64 = u64::MAX;

/// Finds circular routes within the fee limit, likely and cheap ones first for each target.
#[must_use]
pub fn find(map: &RoutingGraph, beliefs: &Beliefs, query: &Query<'_>) -> Vec<Route> {
    // A success probability of 1/e (37 %) incurs a penalty equal to the fee limit.
    Search::new(map, beliefs, query, query.max_ppm.max(1) as f64 * 1e3).all()
}

/// Finds circular routes, ranked by fee alone. Channels known to lack liquidity are skipped.
pub(crate) fn cheapest(map: &RoutingGraph, beliefs: &Beliefs, query: &Query<'_>) -> Vec<Route> {
    Search::new(map, beliefs, query, 0.0).all()
}

/// The state of a route search. Fees and costs are in thousandths of a ppm of the amount.
struct Search<'a> {
    map: &'a RoutingGraph,
    beliefs: &'a Beliefs,
    query: &'a Query<'a>,
    msat: u64,
    limit: u64,
    weight: f64,
    /// By channel direction: the cached penalty for its risk of failure; zero until computed.
    penalties: Vec<u64>,
    /// The lowest fee from our node to each node.
    fees: Vec<u64>,
    /// The lowest fee plus penalties from our node to each node. As the A* heuristic, it keeps the
    /// search from exploring every channel of a hub.
    costs: Vec<u64>,
}

fn of(values: &[u64], node: u32) -> u64 {
    values.get(node as usize).copied().unwrap_or(UNREACHABLE)
}

impl<'a> Search<'a> {
    fn new(map: &'a RoutingGraph, beliefs: &'a Beliefs, query: &'a Query<'a>, weight: f64) -> Self {
        let (msat, limit) = (query.sat.saturating_mul(1_000), query.max_ppm.saturating_mul(1_000));
        let (penalties, fees, costs) = (vec![0; map.arcs().len()], Vec::new(), Vec::new());
        Self { map, beliefs, query, msat, limit, weight, penalties, fees, costs }
    }

    fn all(mut self) -> Vec<Route> {
        let ends = self.query.to.iter().filter_map(|end| Some((*end, self.last_fee(*end)?)));
        let ends: Vec<(u32, u64)> = ends.filter(|(_, fee)| *fee <= self.limit).collect();
        let Some(left) = ends.iter().map(|(_, fee)| self.limit - fee).max() else {
            return Vec::new();
        };
        self.fees = self.lowest_costs(left, false);
        self.costs = self.lowest_costs(left, true);
        ends.into_iter().flat_map(|(end, _)| self.routes_to(end)).collect()
    }

    /// The lowest fee that the peer charges for forwarding into the target channel `end`.
    fn last_fee(&self, end: u32) -> Option<u64> {
        let out = self.map.arc(end).filter(|out| !out.policy.disabled)?;
        let into = self.map.entering(out.from).iter().filter_map(|into| self.map.arc(*into));
        into.map(|into| self.hop_fee(into.inbound, out)).min()
    }

    /// A node's fee for forwarding over `out`, including its inbound fee, in thousandths of a ppm.
    fn hop_fee(&self, inbound: (i64, i64), out: &Arc) -> u64 {
        let msat = u128::from(RoutingGraph::toll_msat(inbound, out, self.msat));
        u64::try_from(msat * 1_000_000_000 / u128::from(self.msat.max(1))).unwrap_or(UNREACHABLE)
    }

    fn penalty(&mut self, number: u32) -> u64 {
        let Some(slot) = self.penalties.get_mut(number as usize) else { return UNREACHABLE };
        if *slot == 0 {
            let Query { sat, now_s, barred, .. } = *self.query;
            let arc = self.map.arc(number).filter(|_| !barred.contains(&number));
            let chance =
                arc.map_or(0.0, |arc| self.beliefs.chance(self.map.way(number, arc), sat, now_s));
            let penalty = (HOP_PENALTY - chance.ln()) * self.weight;
            *slot = if chance > 0.0 { (penalty as u64).max(1) } else { UNREACHABLE };
        }
        *slot
    }

    /// Dijkstra's algorithm: the lowest fee from our node to each node, plus failure penalties if
    /// `penalize` is set. Paths with a fee above `left` are pruned.
    fn lowest_costs(&mut self, left: u64, penalize: bool) -> Vec<u64> {
        let map = self.map;
        let mut least = vec![UNREACHABLE; map.nodes()];
        let mut heap = BinaryHeap::new();
        for arc in self.query.from.iter().filter_map(|number| map.arc(*number)) {
            least.get_mut(arc.to as usize).into_iter().for_each(|cost| *cost = 0);
            heap.push(Reverse((0, arc.to)));
        }
        while let Some(Reverse((cost, node))) = heap.pop() {
            if of(&least, node) < cost {
                continue;
            }
            let paid = if penalize { of(&self.fees, node) } else { cost };
            for (link, fee) in map.links().leaving(node, self.msat, left.saturating_sub(paid)) {
                let cost = cost.saturating_add(fee);
                let known = least.get_mut(link.other as usize);
                let Some(known) = known.filter(|known| cost < **known) else { continue };
                let cost =
                    cost.saturating_add(if penalize { self.penalty(link.number) } else { 0 });
                if cost < *known {
                    *known = cost;
                    heap.push(Reverse((cost, link.other)));
                }
            }
        }
        least
    }

    /// Finds the routes to the target channel `end` by searching backwards from it.
    fn routes_to(&mut self, end: u32) -> Vec<Route> {
        let map = self.map;
        let first = Label { arc: end, cost: 0, milli_ppm: 0, hops: 1, delta: 0, before: None };
        let mut labels = vec![first];
        let mut heap = BinaryHeap::from([Reverse((0u64, 0usize))]);
        let mut through = vec![0u8; map.nodes()];
        let mut found = Vec::new();
        for _ in 0..MAX_STEPS {
            let Some(Reverse((_, at))) = heap.pop() else { break };
            let Some(label) = labels.get(at).copied() else { break };
            let Some(out) = map.arc(label.arc) else { continue };
            if out.from == map.me() {
                let (rank, milli_ppm) = (found.len(), label.milli_ppm);
                found.push(Route { ways: path(&labels, at), milli_ppm, rank });
                if found.len() == MAX_ROUTES {
                    break;
                }
                continue;
            }
            let Some(count) = through.get_mut(out.from as usize) else { continue };
            let again = label.before.is_some_and(|before| visits(map, &labels, before, out.from));
            if *count == MAX_VISITS || label.hops == MAX_HOPS || again {
                continue;
            }
            *count += 1;
            for (whole, label) in self.extensions(label, out, end) {
                heap.push(Reverse((whole, labels.len())));
                labels.push(Label { before: Some(at), ..label });
            }
        }
        found
    }

    /// Extends a partial route by each usable preceding hop, with a lower bound on the total cost.
    fn extensions(&mut self, label: Label, out: &Arc, end: u32) -> Vec<(u64, Label)> {
        let (map, query) = (self.map, self.query);
        let delta = label.delta.saturating_add(out.policy.delta);
        if delta > MAX_DELTA {
            return Vec::new();
        }
        // Candidate hops: (direction, failure penalty, lowest fee and lowest cost from our node).
        let mut hops: Vec<(u32, u64, u64, u64)> = Vec::new();
        for first in query.from.iter().filter(|first| **first ^ 1 != end) {
            if map.arc(*first).is_some_and(|arc| arc.to == out.from)
                && !query.barred.contains(first)
            {
                hops.push((*first, 0, 0, 0));
            }
        }
        let left = self.limit.saturating_sub(label.milli_ppm);
        for (link, fee) in map.links().entering(out.from, self.msat, left) {
            let fees = of(&self.fees, link.other).saturating_add(fee);
            if fees <= left {
                let costs = of(&self.costs, link.other).saturating_add(fee);
                hops.push((link.number, self.penalty(link.number), fees, costs));
            }
        }
        let plain = self.hop_fee((0, 0), out);
        let longer = hops.into_iter().filter_map(|(arc, penalty, fees, costs)| {
            let inbound = map.arc(arc)?.inbound;
            let hop_fee = if inbound == (0, 0) { plain } else { self.hop_fee(inbound, out) };
            let cost = label.cost.saturating_add(hop_fee).saturating_add(penalty);
            let (milli_ppm, hops) = (label.milli_ppm.saturating_add(hop_fee), label.hops + 1);
            let whole = cost.saturating_add(costs);
            let fits = whole < UNREACHABLE && hop_fee.saturating_add(fees) <= left;
            fits.then_some((whole, Label { arc, cost, milli_ppm, hops, delta, ..label }))
        });
        let mut longer: Vec<(u64, Label)> = longer.collect();
        // Keep only the best partial routes: a hub adds hundreds, more than the search can return.
        if longer.len() > MAX_ROUTES {
            longer.select_nth_unstable_by_key(MAX_ROUTES, |(whole, label)| (*whole, label.arc));
            longer.truncate(MAX_ROUTES);
        }
        longer
    }
}

fn visits(map: &RoutingGraph, labels: &[Label], at: usize, node: u32) -> bool {
    let mut next = labels.get(at);
    while let Some(label) = next {
        if map.arc(label.arc).is_none_or(|arc| arc.from == node) {
            return true;
        }
        next = label.before.and_then(|before| labels.get(before));
    }
    false
}

fn path(labels: &[Label], at: usize) -> Vec<u32> {
    let mut next = labels.get(at);
    let mut ways = Vec::new();
    while let Some(label) = next {
        ways.push(label.arc);
        next = label.before.and_then(|before| labels.get(before));
    }
    ways
}
