//! Ways around: out over one of our channels, through the network, back over another.
//!
//! The fee limit is part of the search: what cannot end within it is never followed. It must never
//! return a way that visits a node twice or comes back over the channel it left by.

use crate::search::estimator::Beliefs;
use crate::search::graph::{Arc, MAX_HOPS, Map};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// Ways followed through one node, for each channel they end in.
const THROUGH: u8 = 12;
/// Steps of one search.
const STEPS: usize = 60_000;
/// Ways found for each channel they end in.
const FOUND: usize = 60;
/// Any hop may fail for other reasons than its balance: of two equal ways the shorter comes first.
const HOP_DOUBT: f64 = 0.02;

/// Blocks that the nodes on a way may add to its time lock: an HTLC that hangs is back in a week.
pub const MAX_DELTA: u32 = 1_008;

/// What is looked for.
#[derive(Clone, Debug)]
pub struct Query<'a> {
    /// Our channels that may pay, as directions.
    pub from: &'a [u32],
    /// Our channels that may be paid.
    pub to: &'a [u32],
    /// Highest fee, millionths.
    pub max_ppm: u64,
    /// The amount that fees and chances are judged at.
    pub sat: u64,
    /// Directions that are not used, whatever they carry.
    pub barred: &'a BTreeSet<u32>,
    /// Now, Unix seconds.
    pub now_s: u64,
}

/// A way around.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// Directions in order, ours first and last.
    pub ways: Vec<u32>,
    /// What the nodes between ask, thousandths of a millionth.
    pub milli_ppm: u64,
    /// Its place among those that end in the same channel, the cheapest and likeliest first.
    pub rank: usize,
}

/// A way from some node back to us, under construction.
#[derive(Clone, Copy)]
struct Label {
    arc: u32,
    /// Fee and doubts.
    cost: u64,
    milli_ppm: u64,
    hops: usize,
    delta: u32,
    before: Option<usize>,
}

/// No way leads there.
const NEVER: u64 = u64::MAX;

/// Finds ways around within the fee limit, likely and cheap ones first for each end.
#[must_use]
pub fn find(map: &Map, beliefs: &Beliefs, query: &Query<'_>) -> Vec<Route> {
    // Doubts weigh as much as fees: a way with a chance of 37 % counts as dearer by the limit.
    Search::new(map, beliefs, query, query.max_ppm.max(1) as f64 * 1e3).all()
}

/// The same by fees alone: the cheapest ways that are not known to be empty.
pub(crate) fn cheapest(map: &Map, beliefs: &Beliefs, query: &Query<'_>) -> Vec<Route> {
    Search::new(map, beliefs, query, 0.0).all()
}

/// Costs are thousandths of a millionth of the amount.
struct Search<'a> {
    map: &'a Map,
    beliefs: &'a Beliefs,
    query: &'a Query<'a>,
    msat: u64,
    limit: u64,
    weight: f64,
    /// By direction, once it was asked for; zero before.
    doubts: Vec<u64>,
    /// By node: the least fee from us to there.
    fees: Vec<u64>,
    /// The same with doubts. It leads the search straight home, past the hubs' other channels.
    costs: Vec<u64>,
}

fn of(values: &[u64], node: u32) -> u64 {
    values.get(node as usize).copied().unwrap_or(NEVER)
}

impl<'a> Search<'a> {
    fn new(map: &'a Map, beliefs: &'a Beliefs, query: &'a Query<'a>, weight: f64) -> Self {
        let (msat, limit) = (query.sat.saturating_mul(1_000), query.max_ppm.saturating_mul(1_000));
        let (doubts, fees, costs) = (vec![0; map.arcs().len()], Vec::new(), Vec::new());
        Self { map, beliefs, query, msat, limit, weight, doubts, fees, costs }
    }

    fn all(mut self) -> Vec<Route> {
        let ends = self.query.to.iter().filter_map(|end| Some((*end, self.last_fee(*end)?)));
        let ends: Vec<(u32, u64)> = ends.filter(|(_, fee)| *fee <= self.limit).collect();
        let Some(left) = ends.iter().map(|(_, fee)| self.limit - fee).max() else {
            return Vec::new();
        };
        self.fees = self.least(left, false);
        self.costs = self.least(left, true);
        ends.into_iter().flat_map(|(end, _)| self.to(end)).collect()
    }

    /// The least that the peer asks for paying one of our channels.
    fn last_fee(&self, end: u32) -> Option<u64> {
        let out = self.map.arc(end).filter(|out| !out.policy.disabled)?;
        let into = self.map.entering(out.from).iter().filter_map(|into| self.map.arc(*into));
        into.map(|into| self.toll(into.inbound, out)).min()
    }

    /// What a node asks for sending on by `out`, with what it adds for the way in.
    fn toll(&self, inbound: (i64, i64), out: &Arc) -> u64 {
        let msat = u128::from(Map::toll_msat(inbound, out, self.msat));
        u64::try_from(msat * 1_000_000_000 / u128::from(self.msat.max(1))).unwrap_or(NEVER)
    }

    fn doubt(&mut self, number: u32) -> u64 {
        let Some(slot) = self.doubts.get_mut(number as usize) else { return NEVER };
        if *slot == 0 {
            let Query { sat, now_s, barred, .. } = *self.query;
            let arc = self.map.arc(number).filter(|_| !barred.contains(&number));
            let chance =
                arc.map_or(0.0, |arc| self.beliefs.chance(self.map.way(number, arc), sat, now_s));
            let doubt = (HOP_DOUBT - chance.ln()) * self.weight;
            *slot = if chance > 0.0 { (doubt as u64).max(1) } else { NEVER };
        }
        *slot
    }

    /// The least it costs to get from us to every node, for a fee of at most `left`.
    fn least(&mut self, left: u64, doubting: bool) -> Vec<u64> {
        let map = self.map;
        let mut least = vec![NEVER; map.nodes()];
        let mut heap = BinaryHeap::new();
        for arc in self.query.from.iter().filter_map(|number| map.arc(*number)) {
            least.get_mut(arc.to as usize).into_iter().for_each(|cost| *cost = 0);
            heap.push(Reverse((0, arc.to)));
        }
        while let Some(Reverse((cost, node))) = heap.pop() {
            if of(&least, node) < cost {
                continue;
            }
            let paid = if doubting { of(&self.fees, node) } else { cost };
            for (link, fee) in map.links().leaving(node, self.msat, left.saturating_sub(paid)) {
                let cost = cost.saturating_add(fee);
                let known = least.get_mut(link.other as usize);
                let Some(known) = known.filter(|known| cost < **known) else { continue };
                let cost = cost.saturating_add(if doubting { self.doubt(link.number) } else { 0 });
                if cost < *known {
                    *known = cost;
                    heap.push(Reverse((cost, link.other)));
                }
            }
        }
        least
    }

    /// Ways that end in one channel, found backwards from there.
    fn to(&mut self, end: u32) -> Vec<Route> {
        let map = self.map;
        let first = Label { arc: end, cost: 0, milli_ppm: 0, hops: 1, delta: 0, before: None };
        let mut labels = vec![first];
        let mut heap = BinaryHeap::from([Reverse((0u64, 0usize))]);
        let mut through = vec![0u8; map.nodes()];
        let mut found = Vec::new();
        for _ in 0..STEPS {
            let Some(Reverse((_, at))) = heap.pop() else { break };
            let Some(label) = labels.get(at).copied() else { break };
            let Some(out) = map.arc(label.arc) else { continue };
            if out.from == map.me() {
                let (rank, milli_ppm) = (found.len(), label.milli_ppm);
                found.push(Route { ways: path(&labels, at), milli_ppm, rank });
                if found.len() == FOUND {
                    break;
                }
                continue;
            }
            let Some(count) = through.get_mut(out.from as usize) else { continue };
            let again = label.before.is_some_and(|before| visits(map, &labels, before, out.from));
            if *count == THROUGH || label.hops == MAX_HOPS || again {
                continue;
            }
            *count += 1;
            for (whole, label) in self.longer(label, out, end) {
                heap.push(Reverse((whole, labels.len())));
                labels.push(Label { before: Some(at), ..label });
            }
        }
        found
    }

    /// A way with each hop in front that may be used there, and the least it will cost in all.
    fn longer(&mut self, label: Label, out: &Arc, end: u32) -> Vec<(u64, Label)> {
        let (map, query) = (self.map, self.query);
        let delta = label.delta.saturating_add(out.policy.delta);
        if delta > MAX_DELTA {
            return Vec::new();
        }
        // Each direction with its doubt, and the least fee and cost from us up to its end.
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
                hops.push((link.number, self.doubt(link.number), fees, costs));
            }
        }
        let plain = self.toll((0, 0), out);
        let longer = hops.into_iter().filter_map(|(arc, doubt, fees, costs)| {
            let inbound = map.arc(arc)?.inbound;
            let toll = if inbound == (0, 0) { plain } else { self.toll(inbound, out) };
            let cost = label.cost.saturating_add(toll).saturating_add(doubt);
            let (milli_ppm, hops) = (label.milli_ppm.saturating_add(toll), label.hops + 1);
            let whole = cost.saturating_add(costs);
            let fits = whole < NEVER && toll.saturating_add(fees) <= left;
            fits.then_some((whole, Label { arc, cost, milli_ppm, hops, delta, ..label }))
        });
        let mut longer: Vec<(u64, Label)> = longer.collect();
        // A hub offers hundreds, of which no more than these can be among the best.
        if longer.len() > FOUND {
            longer.select_nth_unstable_by_key(FOUND, |(whole, label)| (*whole, label.arc));
            longer.truncate(FOUND);
        }
        longer
    }
}

fn visits(map: &Map, labels: &[Label], at: usize, node: u32) -> bool {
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
