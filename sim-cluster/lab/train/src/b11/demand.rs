//! The customers' payments: circles of three, which rebalancing can sustain, and one-way pairs.

use super::DAY_S;
use crate::b10::world::Network;
use debal_topology::random::{Weighted, exponential, normal, pareto, stream};
use rand::Rng;
use rand::seq::SliceRandom;
use std::ops::{Range, RangeInclusive};

/// Circles per node of the graph, and as many pairs.
const PER_NODE: usize = 4;
const ONE_WAY_SHARE: f64 = 0.2;
/// The volume of 30 days over the capacity of the network.
const TURNOVER: f64 = 0.6;
/// A relation's weight is a Pareto factor times the capacity of its smallest party, both capped.
const PARETO_ALPHA: f64 = 1.2;
const MAX_FACTOR: f64 = 10.0;
const MAX_CAPACITY_SAT: f64 = 50_000_000.0;
const AMOUNTS_SAT: RangeInclusive<u64> = 50_000..=2_000_000;

pub(super) struct Payment {
    pub(super) at_s: u64,
    /// The number of its relation.
    pub(super) relation: usize,
    pub(super) sender: usize,
    pub(super) recipient: usize,
    pub(super) amount_sat: u64,
}

struct Relation {
    sender: usize,
    recipient: usize,
    weight: f64,
}

pub(super) struct Demand {
    seed: u64,
    relations: Vec<Relation>,
    by_weight: Weighted,
    mean_gap_s: f64,
}

/// The upper half of the amounts that `sim-cluster run` draws: log-normal, with a median of
/// 24,999 sat and a 95 % quantile of 878,003 sat.
fn amount_sat(rng: &mut impl Rng) -> u64 {
    let width = (878_003.0_f64 / 24_999.0).ln() / 1.644_853_6;
    loop {
        let sat = (24_999.0 * (width * normal(rng).abs()).exp()) as u64;
        if AMOUNTS_SAT.contains(&sat) {
            return sat;
        }
    }
}

impl Demand {
    /// At least three connected nodes are no candidates.
    pub(super) fn new(network: &Network, candidates: &[usize], seed: u64) -> Self {
        let capacity = |arcs: &Vec<usize>| {
            arcs.iter().map(|arc| network.arcs[*arc].capacity_sat as f64).sum::<f64>()
        };
        let capacities_sat: Vec<f64> = network.leaving.iter().map(capacity).collect();
        let nodes = capacities_sat.len();
        let popularity =
            |node| if candidates.contains(&node) { 0.0 } else { capacities_sat[node].sqrt() };
        let customers = Weighted::new((0..nodes).map(popularity));
        let rng = &mut stream(seed, "b11 relations", 0);
        // All pairs point up one ranking, so their payments never return.
        let mut ranks: Vec<usize> = (0..nodes).collect();
        ranks.shuffle(rng);

        let mut relations = Vec::new();
        for (size, share) in [(3, 1.0 - ONE_WAY_SHARE), (2, ONE_WAY_SHARE)] {
            let first = relations.len();
            for _ in 0..PER_NODE * nodes {
                let mut parties = Vec::new();
                while parties.len() < size {
                    parties.extend(customers.draw(rng).filter(|node| !parties.contains(node)));
                }
                let capacities = parties.iter().map(|node| capacities_sat[*node]);
                let weight = capacities.fold(MAX_CAPACITY_SAT, f64::min)
                    * pareto(rng, PARETO_ALPHA).min(MAX_FACTOR);
                if size == 2 {
                    parties.sort_by_key(|node| ranks[*node]);
                } else {
                    parties.push(parties[0]);
                }
                let leg = |ends: &[usize]| Relation { sender: ends[0], recipient: ends[1], weight };
                relations.extend(parties.windows(2).map(leg));
            }
            let total: f64 = relations[first..].iter().map(|relation| relation.weight).sum();
            for relation in &mut relations[first..] {
                relation.weight *= share / total;
            }
        }

        let rng = &mut stream(0, "b11 amounts", 0);
        let mean_sat = (0..100_000).map(|_| amount_sat(rng) as f64).sum::<f64>() / 1e5;
        let volume_sat = TURNOVER * capacities_sat.iter().sum::<f64>() / 2.0;
        let by_weight = Weighted::new(relations.iter().map(|relation| relation.weight));
        Self { seed, relations, by_weight, mean_gap_s: (30 * DAY_S) as f64 * mean_sat / volume_sat }
    }

    pub(super) fn relations(&self) -> usize {
        self.relations.len()
    }

    /// The payments of a span of time, in their order.
    pub(super) fn payments(&self, month: u64, span_s: Range<u64>) -> impl Iterator<Item = Payment> {
        let mut rng = stream(self.seed, "b11 payments", month << 32 | span_s.start);
        let mut elapsed_s = 0.0;
        std::iter::from_fn(move || {
            elapsed_s += self.mean_gap_s * exponential(&mut rng);
            let at_s = span_s.start.saturating_add(elapsed_s as u64);
            let relation = self.by_weight.draw(&mut rng)?;
            let Relation { sender, recipient, .. } = self.relations[relation];
            let amount_sat = amount_sat(&mut rng);
            span_s.contains(&at_s).then_some(Payment {
                at_s,
                relation,
                sender,
                recipient,
                amount_sat,
            })
        })
    }
}
