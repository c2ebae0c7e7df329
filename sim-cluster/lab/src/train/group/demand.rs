//! Generates the payments of simulated customers.
//!
//! A *relation* is a sender and a recipient that it keeps paying. Relations form circles of three,
//! which rebalancing can sustain, and one-way pairs. The *hard world* (`WorldKind::Hard`) also has
//! sinks, which attract one-way payments, and its relations change from day to day.

use super::DAY_S;
use super::world::Network;
use clap::ValueEnum;
use debal_plan::topology::random::{Weighted, exponential, normal, pareto, stream};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use std::ops::{Range, RangeInclusive};

const BASIC_MIX: [MixEntry; 2] = [
    MixEntry { pattern: Pattern::Circle, per_node: 4, payment_share: 0.8 },
    MixEntry { pattern: Pattern::Pair, per_node: 4, payment_share: 0.2 },
];
const HARD_MIX: [MixEntry; 3] = [
    MixEntry { pattern: Pattern::Circle, per_node: 4, payment_share: 0.75 },
    MixEntry { pattern: Pattern::Pair, per_node: 4, payment_share: 0.1 },
    MixEntry { pattern: Pattern::ToSink, per_node: 1, payment_share: 0.15 },
];
const SINKS: usize = 4;
/// The share of the hard world's circles and pairs that is replaced each day.
const DAILY_REPLACED: f64 = 0.05;
const BASIC_FEE_LIMIT: FeeLimit = FeeLimit { base_msat: 50_000, ppm: 5_000 };
/// The volume of 30 days' payments, as a share of the network's capacity.
const TURNOVER: f64 = 0.6;
/// A relation's weight is a Pareto factor times the capacity of its smallest party, both capped.
const PARETO_ALPHA: f64 = 1.2;
const MAX_FACTOR: f64 = 10.0;
const MAX_CAPACITY_SAT: f64 = 50_000_000.0;
const AMOUNTS_SAT: RangeInclusive<u64> = 50_000..=2_000_000;

/// The behaviour of the customers and of the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum WorldKind {
    /// Steady demand, and other nodes never react
    Basic,
    /// Other nodes adapt their fees and rebalance, customers are thrifty, demand shifts, and gossip
    /// is late
    Hard,
}

pub(crate) struct Payment {
    pub(crate) at_s: u64,
    /// The number of its relation.
    pub(crate) relation: usize,
    pub(crate) sender: usize,
    pub(crate) recipient: usize,
    pub(crate) amount_sat: u64,
    pub(crate) max_fee_msat: u64,
}

#[derive(Clone, Copy)]
enum Pattern {
    Circle,
    Pair,
    ToSink,
}

/// One pattern's part of the demand.
struct MixEntry {
    pattern: Pattern,
    /// Circles or pairs per node of the graph.
    per_node: usize,
    /// The pattern's share of all payments.
    payment_share: f64,
}

#[derive(Clone, Copy)]
struct FeeLimit {
    base_msat: u64,
    ppm: u64,
}

#[derive(Clone, Copy)]
struct Relation {
    sender: usize,
    recipient: usize,
    weight: f64,
    fee_limit: FeeLimit,
}

/// The relations of one day.
struct Day {
    relations: Vec<Relation>,
    by_weight: Weighted,
}

pub(crate) struct Demand {
    seed: u64,
    first_s: u64,
    /// The last day's relations also apply to all later days.
    days: Vec<Day>,
    mean_gap_s: f64,
    pub(crate) sinks: Vec<usize>,
}

/// The nodes from which relations are drawn.
struct Customers {
    kind: WorldKind,
    /// Indexed by node.
    capacities_sat: Vec<f64>,
    by_popularity: Weighted,
    /// Indexed by node. A pair pays from the lower rank to the higher, so funds never return.
    ranks: Vec<usize>,
    sinks: Vec<usize>,
}

/// Draws an amount within `AMOUNTS_SAT`. It comes from the upper half of the distribution of
/// `sim-cluster run`, which is log-normal with a median of 24,999 sat and a 95 % quantile of
/// 878,003 sat.
fn amount_sat(rng: &mut impl RngExt) -> u64 {
    // 1.644… is the 95 % quantile of the standard normal distribution.
    let sigma = (878_003.0_f64 / 24_999.0).ln() / 1.644_853_6;
    loop {
        let sat = (24_999.0 * (sigma * normal(rng).abs()).exp()) as u64;
        if AMOUNTS_SAT.contains(&sat) {
            return sat;
        }
    }
}

impl Customers {
    fn new(
        network: &Network,
        kind: WorldKind,
        candidates: &[usize],
        rng: &mut impl RngExt,
    ) -> Self {
        let capacity = |arcs: &Vec<usize>| {
            arcs.iter().map(|arc| network.arcs[*arc].capacity_sat as f64).sum::<f64>()
        };
        let capacities_sat: Vec<f64> = network.leaving.iter().map(capacity).collect();
        let nodes = 0..capacities_sat.len();
        // The candidates for membership are routers, and are never customers.
        let popularity =
            |node| if candidates.contains(&node) { 0.0 } else { capacities_sat[node].sqrt() };

        let mut ranks: Vec<usize> = nodes.clone().collect();
        ranks.shuffle(rng);

        // The largest customers are the likeliest sinks.
        let mut sinks = Vec::new();
        let sink_count = if kind == WorldKind::Hard { SINKS } else { 0 };
        for _ in 0..sink_count {
            let size = |node| if sinks.contains(&node) { 0.0 } else { popularity(node).powi(4) };
            let by_size = Weighted::new(nodes.clone().map(size));
            sinks.extend(by_size.draw(rng));
        }

        let by_popularity = Weighted::new(nodes.map(popularity));
        Self { kind, capacities_sat, by_popularity, ranks, sinks }
    }

    fn fee_limit(&self, rng: &mut impl RngExt) -> FeeLimit {
        match self.kind {
            WorldKind::Basic => BASIC_FEE_LIMIT,
            WorldKind::Hard => {
                let ppm = (2_000.0 * normal(rng).exp()).min(10_000.0) as u64;
                FeeLimit { base_msat: 5_000, ppm }
            }
        }
    }

    /// The relations of one circle or pair.
    fn draw(&self, pattern: Pattern, rng: &mut impl RngExt) -> Vec<Relation> {
        let (size, excluded) = match pattern {
            Pattern::Circle => (3, &[][..]),
            Pattern::Pair => (2, &[][..]),
            Pattern::ToSink => (1, &self.sinks[..]),
        };

        let mut parties = Vec::new();
        while parties.len() < size {
            let node = self.by_popularity.draw(rng);
            parties.extend(node.filter(|node| !parties.contains(node) && !excluded.contains(node)));
        }

        match pattern {
            Pattern::Circle => parties.push(parties[0]),
            Pattern::Pair => parties.sort_by_key(|node| self.ranks[*node]),
            Pattern::ToSink => parties.extend(self.sinks.choose(rng)),
        }

        let capacities = parties.iter().map(|node| self.capacities_sat[*node]);
        let weight =
            capacities.fold(MAX_CAPACITY_SAT, f64::min) * pareto(rng, PARETO_ALPHA).min(MAX_FACTOR);
        let relation = |ends: &[usize]| Relation {
            sender: ends[0],
            recipient: ends[1],
            weight,
            fee_limit: self.fee_limit(rng),
        };
        parties.windows(2).map(relation).collect()
    }
}

impl Day {
    /// Weights the relations so that each pattern gets its share of the payments. `drawn` has the
    /// circles or pairs of each entry of `mix`.
    fn new(mix: &[MixEntry], drawn: &[Vec<Vec<Relation>>]) -> Self {
        let mut relations = Vec::new();
        let mut weights = Vec::new();
        for (entry, drawn) in mix.iter().zip(drawn) {
            let own = drawn.concat();
            let total: f64 = own.iter().map(|relation| relation.weight).sum();
            weights
                .extend(own.iter().map(|relation| relation.weight * (entry.payment_share / total)));
            relations.extend(own);
        }
        Self { relations, by_weight: Weighted::new(weights) }
    }
}

impl Demand {
    /// Draws the relations for `span_s`. The `candidates` for membership are never customers, and
    /// at least five other nodes must have channels.
    pub(crate) fn new(
        network: &Network,
        kind: WorldKind,
        candidates: &[usize],
        span_s: Range<u64>,
        seed: u64,
    ) -> Self {
        let rng = &mut stream(seed, "b11 relations", 0);
        let customers = Customers::new(network, kind, candidates, rng);
        let (mix, day_count) = match kind {
            WorldKind::Basic => (&BASIC_MIX[..], 1),
            WorldKind::Hard => (&HARD_MIX[..], (span_s.end - span_s.start) / DAY_S),
        };

        let mut drawn: Vec<Vec<Vec<Relation>>> = Vec::new();
        for entry in mix {
            let count = entry.per_node * network.leaving.len();
            drawn.push((0..count).map(|_| customers.draw(entry.pattern, rng)).collect());
        }

        let mut days = vec![Day::new(mix, &drawn)];
        for _ in 1..day_count {
            for (entry, drawn) in mix.iter().zip(&mut drawn) {
                for relations in drawn {
                    if rng.random_bool(DAILY_REPLACED) {
                        *relations = customers.draw(entry.pattern, rng);
                    }
                }
            }
            days.push(Day::new(mix, &drawn));
        }

        // Payments are spaced so that their volume reaches `TURNOVER`.
        let rng = &mut stream(0, "b11 amounts", 0);
        let mean_sat = (0..100_000).map(|_| amount_sat(rng) as f64).sum::<f64>() / 1e5;
        // Each channel's capacity is counted at both of its ends.
        let volume_sat = TURNOVER * customers.capacities_sat.iter().sum::<f64>() / 2.0;
        let mean_gap_s = (30 * DAY_S) as f64 * mean_sat / volume_sat;
        Self { seed, first_s: span_s.start, days, mean_gap_s, sinks: customers.sinks }
    }

    pub(crate) fn relations(&self) -> usize {
        self.days[0].relations.len()
    }

    /// The payments of a span within one day, in the order of their times. Each value of `month`
    /// gives different random payments.
    pub(crate) fn payments(&self, month: u64, span_s: Range<u64>) -> impl Iterator<Item = Payment> {
        let mut rng = stream(self.seed, "b11 payments", month << 32 | span_s.start);
        let number = ((span_s.start - self.first_s) / DAY_S) as usize;
        let day = &self.days[number.min(self.days.len() - 1)];

        let mut elapsed_s = 0.0;
        std::iter::from_fn(move || {
            elapsed_s += self.mean_gap_s * exponential(&mut rng);
            let at_s = span_s.start.saturating_add(elapsed_s as u64);
            let relation = day.by_weight.draw(&mut rng)?;
            let Relation { sender, recipient, fee_limit, .. } = day.relations[relation];
            let amount_sat = amount_sat(&mut rng);
            span_s.contains(&at_s).then_some(Payment {
                at_s,
                relation,
                sender,
                recipient,
                amount_sat,
                max_fee_msat: fee_limit.base_msat + amount_sat * fee_limit.ppm / 1_000,
            })
        })
    }
}

/// The first `count` payments of the basic world. At least three nodes must have a channel.
pub(crate) fn basic_payments(network: &Network, count: usize, seed: u64) -> Vec<Payment> {
    let demand = Demand::new(network, WorldKind::Basic, &[], 0..DAY_S, seed);
    demand.payments(0, 0..u64::MAX).take(count).collect()
}
