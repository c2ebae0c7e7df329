//! Generates the customers' payments for experiment B12. Every rebalancing method gets the same
//! ones.
//!
//! A *triple* is three nodes that pay the same amount in a circle: A to B, B to C, and C to A.

use crate::train::group::world::Network;
use crate::train::group::{DAY_S, EPOCH_S, demand};
use clap::ValueEnum;
use debal_plan::topology::random::{Weighted, normal, stream};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde::Serialize;

/// The number of recurring triples, for each node of the network.
const TRIPLES_PER_NODE: usize = 2;
/// The amounts of the triples are log-normal with this median and `SIGMA`, up to `LARGEST_SAT`.
const MEDIAN_SAT: f64 = 200_000.0;
const SIGMA: f64 = 1.2;
const LARGEST_SAT: f64 = 5_000_000.0;

/// The pattern of payers and payees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum Demand {
    /// No customers: the measures at rest
    None,
    /// One amount goes around a fixed triple of nodes, so no node's total drifts
    Triples,
    /// The real amounts of b11, a fifth of them one-way, so the nodes' totals drift
    Drifting,
    /// Like triples, but each amount goes around a new triple
    Strangers,
    /// Half triples and half strangers
    Mixed,
    /// The payments of `sim-cluster run`: a trace, or those that its options draw.
    #[value(skip)]
    Given,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Payment {
    /// The time after the customers have begun.
    pub(super) at_s: u64,
    pub(super) sender: usize,
    pub(super) recipient: usize,
    pub(super) amount_msat: u64,
}

/// Draws payments that go around triples. A node is chosen in proportion to the square root of its
/// capacity. At least three nodes must have a channel.
fn around_triples(network: &Network, demand: Demand, count: usize, seed: u64) -> Vec<Payment> {
    let rng = &mut stream(seed, "b12 triples", 0);
    let popularity = |arcs: &Vec<usize>| {
        arcs.iter().map(|arc| network.arcs[*arc].capacity_sat as f64).sum::<f64>().sqrt()
    };
    let nodes = Weighted::new(network.leaving.iter().map(popularity));

    let draw_triple = |rng: &mut ChaCha8Rng| {
        let mut triple = Vec::new();
        while triple.len() < 3 {
            triple.extend(nodes.draw(rng).filter(|node| !triple.contains(node)));
        }
        triple
    };
    let recurring: Vec<_> =
        (0..TRIPLES_PER_NODE * network.leaving.len()).map(|_| draw_triple(rng)).collect();

    let around_one = || {
        let recurs = demand == Demand::Triples || (demand == Demand::Mixed && rng.random());
        let triple = if recurs {
            &recurring[rng.random_range(0..recurring.len())]
        } else {
            &draw_triple(rng)
        };
        let amount_sat = (MEDIAN_SAT * (SIGMA * normal(rng)).exp()).min(LARGEST_SAT) as u64;
        [0, 1, 2].map(|leg| Payment {
            at_s: 0,
            sender: triple[leg],
            recipient: triple[(leg + 1) % 3],
            amount_msat: amount_sat * 1_000,
        })
    };
    std::iter::repeat_with(around_one).flatten().take(count).collect()
}

fn drifting(network: &Network, count: usize, seed: u64) -> Vec<Payment> {
    let untimed = |demand::Payment { sender, recipient, amount_sat, .. }| Payment {
        at_s: 0,
        sender,
        recipient,
        amount_msat: amount_sat * 1_000,
    };
    demand::basic_payments(network, count, seed).into_iter().map(untimed).collect()
}

impl Demand {
    /// Draws the payments of `epochs`, at equal intervals. `per_day` is for all nodes together.
    pub(super) fn payments(
        self,
        network: &Network,
        epochs: u64,
        per_day: u64,
        seed: u64,
    ) -> Vec<Payment> {
        let count = (epochs * EPOCH_S * per_day / DAY_S) as usize;
        let mut payments = match self {
            Self::None | Self::Given => Vec::new(),
            Self::Triples | Self::Strangers | Self::Mixed => {
                around_triples(network, self, count, seed)
            }
            Self::Drifting => drifting(network, count, seed),
        };

        for (number, payment) in (1..).zip(&mut payments) {
            payment.at_s = (number * DAY_S).div_ceil(per_day);
        }
        payments
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::train::b12::world;

    #[test]
    fn only_the_drifting_demand_changes_the_totals() {
        let network = world::twelve_hubs();
        let keeps_totals = |payments: Vec<Payment>| {
            let mut net_msat = [0; 12];
            for Payment { sender, recipient, amount_msat, .. } in payments {
                net_msat[sender] -= amount_msat.cast_signed();
                net_msat[recipient] += amount_msat.cast_signed();
            }
            net_msat == [0; 12]
        };

        for demand in [Demand::Triples, Demand::Strangers, Demand::Mixed] {
            assert!(keeps_totals(around_triples(&network, demand, 60, 1)));
        }
        assert!(!keeps_totals(drifting(&network, 60, 1)));
    }
}
