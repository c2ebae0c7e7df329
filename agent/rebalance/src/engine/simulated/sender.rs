//! Simulates the pathfinding and mission control of lnd 0.20 with its default estimator, which
//! other rebalancers rely on.
//!
//! Pathfinding sees only our own balances. Like lnd it keeps one path per node, and so misses some
//! routes within the fee limit. Results do not decay, as a run is much shorter than lnd's
//! half-life.

use super::Network;
use crate::search::graph::{Arc, RoutingGraph};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The success probability that lnd assumes for an untried hop.
const APRIORI_PROBABILITY: f64 = 0.6;
const PREVIOUS_SUCCESS_PROBABILITY: f64 = 0.95;
const MIN_ROUTE_PROBABILITY: f64 = 0.01;

/// A call of `QueryRoutes` from the node to itself.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The channel directions permitted as the first hop.
    pub from: &'a [u32],
    /// A channel direction into our node. The route must return through that channel's peer.
    pub to: u32,
    /// The amount, in sat.
    pub sat: u64,
    /// The fee limit, in ppm of the amount.
    pub max_ppm: u64,
    /// lnd's time preference: -1 optimizes for fees only, and 0 is the default.
    pub time_pref: f64,
}

/// The result of sending an HTLC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// The HTLC returned to our node.
    Arrived,
    /// The hop at this index lacked liquidity.
    Failed(usize),
    /// No HTLC was sent: the route's policies or our balance do not allow the amount.
    Unfit,
}

/// The amounts, in msat, that lnd's mission control has seen succeed and fail between two nodes.
#[derive(Clone, Copy, Debug)]
struct Pair {
    to: u32,
    passed: u64,
    failed: u64,
}

/// The best known path from a node to the destination; amounts in msat.
#[derive(Clone, Copy, Debug)]
struct Path {
    arc: u32,
    distance: f64,
    weight: f64,
    chance: f64,
    receives: f64,
    fee: f64,
}

/// lnd's sender on a simulated network.
#[derive(Debug)]
pub struct Sender<'a> {
    network: &'a Network,
    /// Each node's incoming channel directions, sorted so that parallel channels are adjacent.
    entering: Vec<Vec<(u32, Arc)>>,
    tried: Vec<Vec<Pair>>,
}

impl<'a> Sender<'a> {
    /// Creates a sender with an empty mission control.
    #[must_use]
    pub fn new(network: &'a Network) -> Self {
        let map = network.map();
        let into = |node: u32| {
            let all = map.entering(node).iter().filter_map(|at| Some((*at, *map.arc(*at)?)));
            let usable = |arc: &Arc| {
                arc.from == map.me() || (!arc.policy.disabled && map.entering(arc.from).len() > 1)
            };
            let mut all: Vec<(u32, Arc)> = all.filter(|(_, arc)| usable(arc)).collect();
            all.sort_by_key(|(_, arc)| arc.from);
            all
        };
        let entering = (0u32..).take(map.nodes()).map(into).collect();
        Self { network, entering, tried: vec![Vec::new(); map.nodes()] }
    }

    /// Empties mission control.
    pub fn forget(&mut self) {
        self.tried.iter_mut().for_each(Vec::clear);
    }

    fn chance(&self, arc: &Arc, msat: u64) -> f64 {
        let filled = msat as f64 / (arc.capacity_sat as f64 * 1e3);
        let tight = if filled < 0.5 { 0.0 } else { 0.5 / (1.0 + ((1.0 - filled) * 40.0).exp()) };
        // Without a conclusive result for this hop, lnd averages the a priori success probability
        // with the results of the same node's other hops.
        let mut sum = APRIORI_PROBABILITY * (1.0 - tight);
        let mut count = 1.0;
        for pair in self.tried.get(arc.from as usize).into_iter().flatten() {
            if msat <= pair.passed || msat >= pair.failed {
                let known = if msat <= pair.passed { PREVIOUS_SUCCESS_PROBABILITY } else { 0.0 };
                if pair.to == arc.to {
                    return known;
                }
                (sum, count) = (sum + known, count + 1.0);
            }
        }
        sum / count
    }

    /// Prepends a hop to `path`, using the most expensive eligible channel of `parallel`.
    fn extend(&self, path: &Path, parallel: &[(u32, Arc)], request: &Request<'_>) -> Option<Path> {
        let me = self.network.map().me();
        let msat = path.receives as u64;
        let fits = |(number, arc): &&(u32, Arc)| {
            if arc.from == me {
                let has =
                    |all: &mut [u64]| all.get(*number as usize).is_some_and(|has| *has >= msat);
                return request.from.contains(number) && self.network.balances(has);
            }
            (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat)
        };
        let fee_of =
            |arc: &Arc| arc.policy.base_msat as f64 + arc.policy.ppm as f64 * path.receives * 1e-6;
        let (number, arc) =
            parallel.iter().filter(fits).max_by(|a, b| fee_of(&a.1).total_cmp(&fee_of(&b.1)))?;
        let inbound = arc.inbound.0 as f64 + arc.inbound.1 as f64 * path.receives * 1e-6;
        let inbound = if arc.to == me { 0.0 } else { inbound.max(-path.fee) };
        let sends = path.receives + inbound;
        let amount = request.sat as f64 * 1e3;
        if sends - amount > amount * request.max_ppm as f64 * 1e-6 {
            return None;
        }
        let (fee, delta, chance) = if arc.from == me {
            (0.0, 0, PREVIOUS_SUCCESS_PROBABILITY)
        } else {
            // Add 500 msat, so that an amount at which this hop has failed still counts as failing
            // despite rounding.
            (fee_of(arc), arc.policy.delta, self.chance(arc, sends as u64 + 500))
        };
        let chance = path.chance * chance;
        let weight = path.weight + (fee + inbound).max(0.0) + sends * f64::from(delta) * 15e-9;
        let attempt = (1e5 + amount * 1e-3) * ((0.5 - 0.45 * request.time_pref).recip() - 1.0);
        let distance = weight + attempt / chance;
        let receives = sends + fee;
        (chance >= MIN_ROUTE_PROBABILITY).then_some(Path {
            arc: *number,
            distance,
            weight,
            chance,
            receives,
            fee,
        })
    }

    /// Returns the route that `QueryRoutes` would find, as channel directions.
    #[must_use]
    pub fn query(&self, request: &Request<'_>) -> Option<Vec<u32>> {
        let map = self.network.map();
        let me = map.me();
        let last = map.arc(request.to)?.from;
        let receives = request.sat as f64 * 1e3;
        let end = Path { arc: 0, distance: 0.0, weight: 0.0, chance: 1.0, receives, fee: 0.0 };
        // The index in `paths` of each node's best path; zero if there is none yet.
        let mut best = vec![0usize; map.nodes()];
        let mut paths = vec![end];
        let mut heap = BinaryHeap::from([Reverse((0u64, me, 0usize))]);
        while let Some(Reverse((_, node, at))) = heap.pop() {
            if best.get(node as usize) != Some(&at) {
                continue;
            }
            if node == me && at > 0 {
                return route(map, |node| Some(paths.get(*best.get(node as usize)?)?.arc));
            }
            let path = *paths.get(at)?;
            for parallel in self.entering.get(node as usize)?.chunk_by(|a, b| a.1.from == b.1.from)
            {
                let from = parallel.first()?.1.from;
                let place = best.get_mut(from as usize)?;
                let known = if *place == 0 { f64::MAX } else { paths.get(*place)?.distance };
                if (node == me && from != last) || known <= path.distance {
                    continue;
                }
                let longer = self.extend(&path, parallel, request);
                if let Some(longer) = longer.filter(|longer| longer.distance < known) {
                    *place = paths.len();
                    heap.push(Reverse((longer.distance as u64, from, *place)));
                    paths.push(longer);
                }
            }
        }
        None
    }

    /// Sends one HTLC over the route `ways`, and records each hop's result in mission control.
    /// Without `settle` it is a probe, which moves nothing.
    pub fn send(&mut self, ways: &[u32], sat: u64, settle: bool) -> Sent {
        let inner = &self.network.0;
        let Some(hops) = inner.map.price(ways, sat.saturating_mul(1_000), 0, false) else {
            return Sent::Unfit;
        };
        let mut locked = Vec::new();
        for (way, hop) in ways.iter().zip(hops) {
            let taken = inner.lock(*way, hop.amount_msat);
            self.learn(*way, hop.amount_msat, taken.is_ok());
            let Ok(taken) = taken else { break };
            locked.push((taken, hop.amount_msat));
        }
        let arrived = locked.len() == ways.len();
        inner.world().attempts += usize::from(!locked.is_empty());
        inner.release(&locked, arrived && settle);
        match locked.len() {
            0 => Sent::Unfit,
            _ if arrived => Sent::Arrived,
            at => Sent::Failed(at),
        }
    }

    fn learn(&mut self, way: u32, msat: u64, passed: bool) {
        let Some(arc) = self.network.map().arc(way) else { return };
        let Some(pairs) = self.tried.get_mut(arc.from as usize) else { return };
        if pairs.iter().all(|pair| pair.to != arc.to) {
            pairs.push(Pair { to: arc.to, passed: 0, failed: u64::MAX });
        }
        for pair in pairs.iter_mut().filter(|pair| pair.to == arc.to) {
            if passed {
                pair.passed = pair.passed.max(msat + 1_000);
                pair.failed = pair.failed.max(pair.passed + 1);
            } else {
                pair.failed = pair.failed.min(msat);
                pair.passed = pair.passed.min(msat.saturating_sub(1));
            }
        }
    }
}

/// Builds the circular route from our node, following the channel that `next` gives for each node.
fn route(map: &RoutingGraph, next: impl Fn(u32) -> Option<u32>) -> Option<Vec<u32>> {
    let mut ways = Vec::new();
    let mut node = map.me();
    while ways.len() < map.nodes() {
        let way = next(node)?;
        ways.push(way);
        node = map.arc(way)?.to;
        if node == map.me() {
            return Some(ways);
        }
    }
    None
}
