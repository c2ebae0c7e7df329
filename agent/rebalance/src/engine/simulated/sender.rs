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
/// lnd's cost of locking one msat for one block, in msat.
const RISK_FACTOR: f64 = 15e-9;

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

impl Request<'_> {
    /// lnd's virtual cost of a failed attempt: 100 sat plus 0.1 %, scaled by the time preference.
    fn attempt_cost_msat(&self) -> f64 {
        let amount_msat = self.sat as f64 * 1e3;
        (1e5 + amount_msat * 1e-3) * ((0.5 - 0.45 * self.time_pref).recip() - 1.0)
    }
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

/// Mission control's record of the HTLCs from one node to the node `to`.
#[derive(Clone, Copy, Debug)]
struct PairHistory {
    to: u32,
    /// Amounts up to this one are expected to succeed.
    passed_msat: u64,
    /// Amounts from this one on are expected to fail.
    failed_msat: u64,
}

/// The best known path from a node to the destination.
#[derive(Clone, Copy, Debug)]
struct Path {
    first_arc: u32,
    /// The value that the search minimises: `weight` plus the expected cost of failed attempts.
    distance: f64,
    /// The fees and the cost of the time locks, in msat.
    weight: f64,
    probability: f64,
    /// The amount that the path's first node must receive, including its own fee.
    incoming_msat: f64,
    /// The outbound fee of the path's first node.
    fee_msat: f64,
}

/// A channel direction, with its index in the graph.
#[derive(Clone, Copy, Debug)]
struct IndexedArc {
    index: u32,
    arc: Arc,
}

/// lnd's sender on a simulated network.
#[derive(Debug)]
pub struct Sender<'a> {
    network: &'a Network,
    /// Each node's incoming channel directions, sorted so that parallel channels are adjacent.
    incoming: Vec<Vec<IndexedArc>>,
    /// Mission control, by sending node.
    history: Vec<Vec<PairHistory>>,
}

impl<'a> Sender<'a> {
    /// Creates a sender with an empty mission control.
    #[must_use]
    pub fn new(network: &'a Network) -> Self {
        let graph = network.routing_graph();
        let is_usable = |arc: &Arc| {
            arc.from == graph.me() || (!arc.policy.disabled && graph.entering(arc.from).len() > 1)
        };

        let mut incoming = vec![Vec::new(); graph.nodes()];
        for (index, &arc) in (0..).zip(graph.arcs()).filter(|(_, arc)| is_usable(arc)) {
            incoming[arc.to as usize].push(IndexedArc { index, arc });
        }
        for arcs in &mut incoming {
            arcs.sort_by_key(|entry| entry.arc.from);
        }
        Self { network, incoming, history: vec![Vec::new(); graph.nodes()] }
    }

    /// Empties mission control.
    pub fn forget(&mut self) {
        self.history.iter_mut().for_each(Vec::clear);
    }

    /// The probability that a hop forwards `msat`, by lnd's a priori estimator.
    fn hop_probability(&self, arc: &Arc, msat: u64) -> f64 {
        // The probability falls by up to half as the amount approaches the capacity.
        let share = msat as f64 / (arc.capacity_sat as f64 * 1e3);
        let penalty = if share < 0.5 { 0.0 } else { 0.5 / (1.0 + ((1.0 - share) * 40.0).exp()) };

        // Without a conclusive result for this hop, lnd averages the a priori probability with the
        // results of the same node's other hops.
        let mut sum = APRIORI_PROBABILITY * (1.0 - penalty);
        let mut count = 1.0;
        for pair in self.history.get(arc.from as usize).into_iter().flatten() {
            let probability = if msat <= pair.passed_msat {
                PREVIOUS_SUCCESS_PROBABILITY
            } else if msat >= pair.failed_msat {
                0.0
            } else {
                continue;
            };
            if pair.to == arc.to {
                return probability;
            }
            sum += probability;
            count += 1.0;
        }
        sum / count
    }

    /// Whether pathfinding may send `msat` over a channel. It knows only our own balances.
    fn can_carry(&self, entry: &IndexedArc, msat: u64, request: &Request<'_>) -> bool {
        let IndexedArc { index, arc } = entry;
        if arc.from != self.network.routing_graph().me() {
            return (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat);
        }
        request.from.contains(index)
            && self.network.balances(|balances| balances[*index as usize] >= msat)
    }

    /// Prepends a hop to `path`, over the most expensive usable channel of `parallel`. `None` if
    /// the longer path would exceed the fee limit, or be too unlikely.
    fn extend(&self, path: &Path, parallel: &[IndexedArc], request: &Request<'_>) -> Option<Path> {
        let me = self.network.routing_graph().me();
        let outbound_fee_msat = |arc: &Arc| {
            arc.policy.base_msat as f64 + arc.policy.ppm as f64 * path.incoming_msat * 1e-6
        };
        let IndexedArc { index, arc } = parallel
            .iter()
            .filter(|entry| self.can_carry(entry, path.incoming_msat as u64, request))
            .max_by(|a, b| outbound_fee_msat(&a.arc).total_cmp(&outbound_fee_msat(&b.arc)))?;

        // The receiving node's inbound discount can at most cancel its outbound fee.
        let (base_msat, ppm) = arc.inbound;
        let inbound_fee_msat = base_msat as f64 + ppm as f64 * path.incoming_msat * 1e-6;
        let inbound_fee_msat =
            if arc.to == me { 0.0 } else { inbound_fee_msat.max(-path.fee_msat) };
        let htlc_msat = path.incoming_msat + inbound_fee_msat;
        let amount_msat = request.sat as f64 * 1e3;
        if htlc_msat - amount_msat > amount_msat * request.max_ppm as f64 * 1e-6 {
            return None;
        }

        let (fee_msat, cltv_delta, hop_probability) = if arc.from == me {
            (0.0, 0, PREVIOUS_SUCCESS_PROBABILITY)
        } else {
            // Add 500 msat, so that an amount at which this hop has failed still counts as failing
            // despite rounding.
            let probability = self.hop_probability(arc, htlc_msat as u64 + 500);
            (outbound_fee_msat(arc), arc.policy.delta, probability)
        };
        let probability = path.probability * hop_probability;
        let time_lock_cost = htlc_msat * f64::from(cltv_delta) * RISK_FACTOR;
        let weight = path.weight + (fee_msat + inbound_fee_msat).max(0.0) + time_lock_cost;

        (probability >= MIN_ROUTE_PROBABILITY).then_some(Path {
            first_arc: *index,
            distance: weight + request.attempt_cost_msat() / probability,
            weight,
            probability,
            incoming_msat: htlc_msat + fee_msat,
            fee_msat,
        })
    }

    /// Returns the route that `QueryRoutes` would find, as channel directions. Like lnd, it runs
    /// Dijkstra's algorithm backwards from the destination.
    pub fn query(&self, request: &Request<'_>) -> Option<Vec<u32>> {
        let graph = self.network.routing_graph();
        let me = graph.me();
        let last_peer = graph.arc(request.to)?.from;
        let mut paths = vec![Path {
            first_arc: 0,
            distance: 0.0,
            weight: 0.0,
            probability: 1.0,
            incoming_msat: request.sat as f64 * 1e3,
            fee_msat: 0.0,
        }];
        // The index in `paths` of each node's best path; zero if there is none yet.
        let mut best = vec![0_usize; graph.nodes()];
        let mut queue = BinaryHeap::from([Reverse((0_u64, me, 0_usize))]);

        while let Some(Reverse((_, node, path_index))) = queue.pop() {
            if best[node as usize] != path_index {
                continue;
            }
            if node == me && path_index > 0 {
                return route(graph, |node| paths[best[node as usize]].first_arc);
            }

            let path = paths[path_index];
            for parallel in self.incoming[node as usize].chunk_by(|a, b| a.arc.from == b.arc.from) {
                let sender = parallel[0].arc.from;
                let known_distance = match best[sender as usize] {
                    0 => f64::MAX,
                    index => paths[index].distance,
                };
                if (node == me && sender != last_peer) || known_distance <= path.distance {
                    continue;
                }

                if let Some(longer) = self.extend(&path, parallel, request)
                    && longer.distance < known_distance
                {
                    best[sender as usize] = paths.len();
                    queue.push(Reverse((longer.distance as u64, sender, paths.len())));
                    paths.push(longer);
                }
            }
        }
        None
    }

    /// Sends one HTLC over the route `arcs`, and records each hop's result in mission control.
    /// Without `settle` it is a probe, which moves nothing.
    pub fn send(&mut self, arcs: &[u32], sat: u64, settle: bool) -> Sent {
        let shared = &self.network.shared;
        let msat = sat.saturating_mul(1_000);
        let final_cltv_delta = 0;
        let covers_parallel = false;
        let Some(hops) = shared.graph.price(arcs, msat, final_cltv_delta, covers_parallel) else {
            return Sent::Unfit;
        };

        let mut locked = Vec::new();
        for (arc_index, hop) in arcs.iter().zip(hops) {
            let taken = shared.lock(*arc_index, hop.amount_msat);
            self.record_result(*arc_index, hop.amount_msat, taken.is_ok());
            let Ok(taken) = taken else { break };
            locked.push((taken, hop.amount_msat));
        }

        let arrived = locked.len() == arcs.len();
        shared.state().attempts += usize::from(!locked.is_empty());
        shared.release(&locked, arrived && settle);
        match locked.len() {
            0 => Sent::Unfit,
            _ if arrived => Sent::Arrived,
            position => Sent::Failed(position),
        }
    }

    fn record_result(&mut self, arc_index: u32, msat: u64, passed: bool) {
        let Some(arc) = self.network.routing_graph().arc(arc_index) else { return };
        let Some(pairs) = self.history.get_mut(arc.from as usize) else { return };
        if pairs.iter().all(|pair| pair.to != arc.to) {
            pairs.push(PairHistory { to: arc.to, passed_msat: 0, failed_msat: u64::MAX });
        }

        for pair in pairs.iter_mut().filter(|pair| pair.to == arc.to) {
            if passed {
                pair.passed_msat = pair.passed_msat.max(msat + 1_000);
                pair.failed_msat = pair.failed_msat.max(pair.passed_msat + 1);
            } else {
                pair.failed_msat = pair.failed_msat.min(msat);
                pair.passed_msat = pair.passed_msat.min(msat.saturating_sub(1));
            }
        }
    }
}

/// Builds the circular route from our node, following the channel that `next` gives for each node.
fn route(graph: &RoutingGraph, next: impl Fn(u32) -> u32) -> Option<Vec<u32>> {
    let mut arcs = Vec::new();
    let mut node = graph.me();
    while arcs.len() < graph.nodes() {
        let arc_index = next(node);
        arcs.push(arc_index);
        node = graph.arc(arc_index)?.to;
        if node == graph.me() {
            return Some(arcs);
        }
    }
    None
}
