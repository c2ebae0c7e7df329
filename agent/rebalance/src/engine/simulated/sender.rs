//! The simulated node's own path finding and mission control, which other rebalancers rely on: as
//! lnd 0.20 chooses with its default estimator.
//!
//! It must never see a balance but our own. Like lnd it keeps one path for each node, and so misses
//! some routes within the fee limit. Nothing fades: a run is short beside lnd's half-life.

use super::Network;
use crate::search::graph::{Arc, Map};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Chance of a hop that was never tried, of one that worked, and the least of a route.
const UNTRIED: f64 = 0.6;
const WORKED: f64 = 0.95;
const HOPELESS: f64 = 0.01;

/// A call of `QueryRoutes` from the node to itself.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// Our directions that may be left by.
    pub from: &'a [u32],
    /// A direction from the peer that is to be the last hop.
    pub to: u32,
    /// How much.
    pub sat: u64,
    /// Highest fee, millionths.
    pub max_ppm: u64,
    /// -1 for low fees alone, 0 as usual.
    pub time_pref: f64,
}

/// What became of an HTLC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// It came around.
    Arrived,
    /// The hop of this number had too little.
    Failed(usize),
    /// The route does not take this amount: nothing left the node.
    Unfit,
}

/// What mission control knows of the way to one peer, msat.
#[derive(Clone, Copy, Debug)]
struct Pair {
    to: u32,
    passed: u64,
    failed: u64,
}

/// The best path from a node on; amounts in msat.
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
    /// By node: what reaches it, parallel channels side by side.
    entering: Vec<Vec<(u32, Arc)>>,
    tried: Vec<Vec<Pair>>,
}

impl<'a> Sender<'a> {
    /// With an empty mission control.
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
        // What a node's other channels did counts for this one.
        let (mut sum, mut count) = (UNTRIED * (1.0 - tight), 1.0);
        for pair in self.tried.get(arc.from as usize).into_iter().flatten() {
            if msat <= pair.passed || msat >= pair.failed {
                let known = if msat <= pair.passed { WORKED } else { 0.0 };
                if pair.to == arc.to {
                    return known;
                }
                (sum, count) = (sum + known, count + 1.0);
            }
        }
        sum / count
    }

    /// A path with one more hop in front: the dearest of these parallel channels.
    fn extend(&self, path: &Path, parallel: &[(u32, Arc)], request: &Request<'_>) -> Option<Path> {
        let (me, msat) = (self.network.map().me(), path.receives as u64);
        let fits = |(number, arc): &&(u32, Arc)| {
            if arc.from == me {
                let has =
                    |all: &mut [u64]| all.get(*number as usize).is_some_and(|has| *has >= msat);
                return request.from.contains(number) && self.network.balances(has);
            }
            (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat)
        };
        let asks =
            |arc: &Arc| arc.policy.base_msat as f64 + arc.policy.ppm as f64 * path.receives * 1e-6;
        let (number, arc) =
            parallel.iter().filter(fits).max_by(|a, b| asks(&a.1).total_cmp(&asks(&b.1)))?;
        let inbound = arc.inbound.0 as f64 + arc.inbound.1 as f64 * path.receives * 1e-6;
        let inbound = if arc.to == me { 0.0 } else { inbound.max(-path.fee) };
        let (sends, amount) = (path.receives + inbound, request.sat as f64 * 1e3);
        if sends - amount > amount * request.max_ppm as f64 * 1e-6 {
            return None;
        }
        let (fee, delta, chance) = if arc.from == me {
            (0.0, 0, WORKED)
        } else {
            // A little more, so that rounding never hides a failure at this very amount.
            (asks(arc), arc.policy.delta, self.chance(arc, sends as u64 + 500))
        };
        let chance = path.chance * chance;
        let weight = path.weight + (fee + inbound).max(0.0) + sends * f64::from(delta) * 15e-9;
        let attempt = (1e5 + amount * 1e-3) * ((0.5 - 0.45 * request.time_pref).recip() - 1.0);
        let (distance, receives) = (weight + attempt / chance, sends + fee);
        (chance >= HOPELESS).then_some(Path {
            arc: *number,
            distance,
            weight,
            chance,
            receives,
            fee,
        })
    }

    /// The route that lnd would answer with, as directions.
    #[must_use]
    pub fn query(&self, request: &Request<'_>) -> Option<Vec<u32>> {
        let map = self.network.map();
        let (me, last) = (map.me(), map.arc(request.to)?.from);
        let receives = request.sat as f64 * 1e3;
        let end = Path { arc: 0, distance: 0.0, weight: 0.0, chance: 1.0, receives, fee: 0.0 };
        // By node: its place in `paths`; zero where there is none yet.
        let (mut best, mut paths) = (vec![0usize; map.nodes()], vec![end]);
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

    /// Sends one HTLC and learns from it. A probe, which does not `settle`, moves nothing.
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

/// Follows each node's best direction from us back to us.
fn route(map: &Map, next: impl Fn(u32) -> Option<u32>) -> Option<Vec<u32>> {
    let (mut ways, mut node) = (Vec::new(), map.me());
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
