//! The route search of the simulated customers in experiment B11: A* over each sender's own costs,
//! without knowledge of other nodes' balances.
//!
//! The heuristic comes from tables of the lowest total fee rate and the fewest hops between each
//! pair of nodes. An *arc* is one direction of a channel, and `arc ^ 1` is the opposite one.

use super::gossip;
use super::scorer::{Score, Scorer};
use crate::train::group::world::Network;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// lnd does not try a route whose success probability is below this.
const MIN_PROBABILITY: f32 = 0.01;

/// Replaces the cost of a node whose label is final. Being negative, it cannot be improved on.
const FINAL_COST: f32 = -1.0;

/// An arc, packed for the search.
#[derive(Clone, Copy)]
pub(super) struct Link {
    pub(super) arc: u32,
    to: u32,
    base_sat: f32,
    pub(super) capacity_sat: f32,
}

impl Link {
    /// Which end of the channel sends over this arc: 0 or 1.
    pub(super) const fn end(&self) -> usize {
        self.arc as usize % 2
    }
}

/// Lower bounds for the routes from one node to another.
#[derive(Clone, Copy)]
struct Distance {
    rate: f32,
    hops: f32,
}

/// The cheapest known route to a node.
#[derive(Clone, Copy)]
struct Label {
    cost_sat: f32,
    fee_sat: f32,
    penalty_sat: f32,
    probability: f32,
    /// The route's last arc.
    arc: u32,
}

impl Label {
    const EMPTY: Self =
        Self { cost_sat: 0.0, fee_sat: 0.0, penalty_sat: 0.0, probability: 1.0, arc: u32::MAX };
}

pub(super) struct Query<'a> {
    pub(super) sender: usize,
    pub(super) recipient: usize,
    pub(super) sat: f32,
    pub(super) max_fee_sat: f32,
    pub(super) scorer: &'a Scorer,
    /// The weight of the scorer's penalties against fees.
    pub(super) penalty_weight: f32,
    /// The fee rates that the sender knows, by arc.
    pub(super) rates: &'a [f32],
    /// Indexed by arc: the smallest amount that it is known not to carry.
    pub(super) limits_sat: &'a [f32],
    pub(super) now_s: u64,
}

impl Query<'_> {
    /// Whether the amount is below the limit that the sender knows for an arc.
    fn fits(&self, arc: u32) -> bool {
        self.sat < self.limits_sat[arc as usize]
    }

    fn fee_sat(&self, link: &Link) -> f32 {
        link.base_sat + self.rates[link.arc as usize] * self.sat
    }

    /// Adds a hop to a route. Returns `None` if that exceeds a limit. The sender's own hop is free
    /// and certain.
    fn extend(&self, route: &Label, link: &Link, is_first: bool) -> Option<Label> {
        if !self.fits(link.arc) {
            return None;
        }

        let mut longer = Label { arc: link.arc, ..*route };
        if !is_first {
            longer.fee_sat += self.fee_sat(link);
            let score = self.scorer.score(link, self.sat, self.now_s);
            longer.penalty_sat += self.penalty_weight * score.penalty_sat;
            longer.probability *= score.probability;
        }

        let attempts_sat =
            self.penalty_weight * self.scorer.attempt_sat(self.sat) / longer.probability;
        longer.cost_sat = longer.fee_sat + longer.penalty_sat + attempts_sat;
        let is_allowed =
            longer.fee_sat <= self.max_fee_sat && longer.probability >= MIN_PROBABILITY;
        is_allowed.then_some(longer)
    }

    /// The least that a further hop adds to the cost of a route, besides its fee.
    fn least_hop_sat(&self, route: &Label) -> f32 {
        let Score { penalty_sat, probability } = self.scorer.best_score(self.sat);
        let attempts_sat = route.cost_sat - route.fee_sat - route.penalty_sat;
        self.penalty_weight * penalty_sat + attempts_sat.max(0.0) * (1.0 / probability - 1.0)
    }
}

#[derive(Clone)]
pub(super) struct Router {
    /// Indexed by arc.
    pub(super) links: Vec<Link>,
    /// Indexed by node.
    leaving: Vec<Vec<Link>>,
    /// Indexed by destination, then by origin.
    distances: Vec<Vec<Distance>>,
    /// Indexed by arc: the rates from which `distances` were computed.
    least_rates: Vec<f32>,
    /// Indexed by node: the cheapest route to it in the current search.
    labels: Vec<Label>,
    /// Indexed by node: the cost of its label, or `FINAL_COST` once the label is final.
    costs_sat: Vec<f32>,
    /// The nodes to visit, as pairs of the estimated cost's bits and the node. The bits of a
    /// positive float sort as its value does.
    open: BinaryHeap<Reverse<(u32, u32)>>,
}

/// The least total weight from each node to `destination`, by Dijkstra's algorithm.
fn distances(network: &Network, destination: usize, weight: impl Fn(usize) -> u64) -> Vec<u64> {
    let mut distances = vec![u64::MAX; network.leaving.len()];
    distances[destination] = 0;
    let mut open = BinaryHeap::from([Reverse((0, destination))]);
    while let Some(Reverse((distance, node))) = open.pop() {
        if distance > distances[node] {
            continue;
        }
        for arc in &network.leaving[node] {
            let peer = network.arcs[*arc].to;
            let longer = distance + weight(arc ^ 1);
            if longer < distances[peer] {
                distances[peer] = longer;
                open.push(Reverse((longer, peer)));
            }
        }
    }
    distances
}

impl Router {
    pub(super) fn new(network: &Network) -> Self {
        let links = (0..).zip(&network.arcs).map(|(number, arc)| Link {
            arc: number,
            to: arc.to as u32,
            base_sat: arc.policy.base_msat as f32 / 1e3,
            capacity_sat: arc.capacity_sat as f32,
        });
        let links: Vec<Link> = links.collect();
        let leaving = |arcs: &Vec<usize>| arcs.iter().map(|arc| links[*arc]).collect();
        let towards = |destination: usize| {
            let hops = distances(network, destination, |_| 1);
            hops.into_iter().map(|hops| Distance { rate: 0.0, hops: hops as f32 }).collect()
        };

        let nodes = network.leaving.len();
        Self {
            leaving: network.leaving.iter().map(leaving).collect(),
            distances: (0..nodes).map(towards).collect(),
            least_rates: vec![0.0; links.len()],
            labels: vec![Label::EMPTY; nodes],
            costs_sat: vec![0.0; nodes],
            open: BinaryHeap::new(),
            links,
        }
    }

    /// Computes the tightest bounds for searches in which no arc is cheaper than in `least_rates`.
    pub(super) fn recompute_bounds(&mut self, network: &Network, least_rates: Vec<f32>) {
        if least_rates == self.least_rates {
            return;
        }

        let least_ppm: Vec<u64> = least_rates.iter().copied().map(gossip::ppm).collect();
        for (destination, bounds) in self.distances.iter_mut().enumerate() {
            let totals_ppm = distances(network, destination, |arc| least_ppm[arc]);
            for (bound, ppm) in bounds.iter_mut().zip(totals_ppm) {
                bound.rate = gossip::rate(ppm);
            }
        }
        self.least_rates = least_rates;
    }

    /// Keeps the bounds valid where rates have fallen, which is much quicker than recomputing them.
    pub(super) fn loosen_bounds(&mut self, network: &Network, least_rates: &[f32]) {
        for (number, (arc, rate)) in network.arcs.iter().zip(least_rates).enumerate() {
            if *rate >= self.least_rates[number] {
                continue;
            }
            self.least_rates[number] = *rate;
            if *rate >= self.distances[arc.to][arc.from].rate {
                continue;
            }

            // The arc is now a shortcut, so every bound is compared with the route through it.
            let to_arc = self.distances[arc.from].clone();
            for bounds in &mut self.distances {
                let from_arc = rate + bounds[arc.to].rate;
                if from_arc < bounds[arc.from].rate {
                    for (bound, before) in bounds.iter_mut().zip(&to_arc) {
                        bound.rate = bound.rate.min(before.rate + from_arc);
                    }
                }
            }
        }
    }

    /// Finds the cheapest route and stores it in `route`. Returns false if there is none. On entry,
    /// `route` may hold an earlier route, which is kept unless a cheaper one exists.
    pub(super) fn find(&mut self, query: &Query<'_>, route: &mut Vec<usize>) -> bool {
        // No route exists unless some arc into the recipient can carry the amount.
        if !self.leaving[query.recipient].iter().any(|link| query.fits(link.arc ^ 1)) {
            return false;
        }

        // The earlier route's present cost bounds the search.
        let extend = |label: Label, (hop, arc): (usize, &usize)| {
            query.extend(&label, &self.links[*arc], hop == 0)
        };
        let known = route.iter().enumerate().try_fold(Label::EMPTY, extend);

        // The earlier route may have other ends, if its pair of customers has been replaced since.
        let end = |arc: usize| self.links[arc].to as usize;
        let known = known.filter(|_| {
            route.first().is_some_and(|arc| end(arc ^ 1) == query.sender)
                && route.last().is_some_and(|arc| end(*arc) == query.recipient)
        });

        if !self.search(query, known.map_or(f32::INFINITY, |label| label.cost_sat)) {
            return known.is_some();
        }

        // Follow the labels back from the recipient.
        route.clear();
        let mut node = query.recipient;
        while node != query.sender {
            let arc = self.labels[node].arc as usize;
            route.push(arc);
            node = self.links[arc ^ 1].to as usize;
        }
        route.reverse();
        true
    }

    /// Returns whether any route costs less than `bound_sat`. The labels then hold the cheapest.
    fn search(&mut self, query: &Query<'_>, mut bound_sat: f32) -> bool {
        let distances = &self.distances[query.recipient];
        self.costs_sat.fill(f32::INFINITY);
        self.labels[query.sender] = Label::EMPTY;
        self.open.clear();
        self.open.push(Reverse((0, query.sender as u32)));

        while let Some(Reverse((estimate, node))) = self.open.pop() {
            let node = node as usize;
            if f32::from_bits(estimate) >= bound_sat {
                break;
            }
            if std::mem::replace(&mut self.costs_sat[node], FINAL_COST) < 0.0 {
                continue;
            }

            let route = self.labels[node];
            let hop_sat = query.least_hop_sat(&route);
            let is_first = node == query.sender;
            for link in &self.leaving[node] {
                let to = link.to as usize;
                let Distance { rate, hops } = distances[to];

                // These cheap lower bounds rule out most arcs before the scorer is called.
                let least_sat =
                    if is_first { 0.0 } else { route.cost_sat + query.fee_sat(link) + hop_sat };
                let rest_sat = rate * query.sat + hops * hop_sat;
                if (least_sat >= self.costs_sat[to]) | (least_sat + rest_sat >= bound_sat) {
                    continue;
                }

                let Some(longer) = query.extend(&route, link, is_first) else { continue };
                let estimate_sat =
                    longer.cost_sat + rate * query.sat + hops * query.least_hop_sat(&longer);
                if longer.cost_sat >= self.costs_sat[to] || estimate_sat >= bound_sat {
                    continue;
                }

                self.labels[to] = longer;
                self.costs_sat[to] = longer.cost_sat;
                if to == query.recipient {
                    bound_sat = longer.cost_sat;
                } else {
                    self.open.push(Reverse((estimate_sat.to_bits(), link.to)));
                }
            }
        }

        self.costs_sat[query.recipient].is_finite()
    }
}
