//! The payments of B12's customers. Every method gets the same ones.

use super::routes::Routes;
use crate::Error;
use crate::b10::arm::{EPOCH_S, START_S};
use crate::b10::world::{Network, World};
use crate::b11::balancing::PaymentAttempt;
use crate::b11::{demand, failure};
use clap::ValueEnum;
use debal_topology::random::{Weighted, normal, stream};
use rand::Rng;
use serde::Serialize;

/// The customers begin with the second epoch, so that every method has rebalanced once.
pub(super) const FIRST_PAYMENT_S: u64 = START_S + 2 * EPOCH_S;
/// In each epoch.
const PAYMENTS_PER_NODE: usize = 5;
const TRIPLES_PER_NODE: usize = 2;
/// The log-normal amounts of the triples.
const MEDIAN_SAT: f64 = 200_000.0;
const SIGMA: f64 = 1.2;
const LARGEST_SAT: f64 = 5_000_000.0;

/// Who pays whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum Demand {
    /// No customers: the measures at rest
    None,
    /// One amount goes around a fixed triple of nodes, so no node's total drifts
    Triples,
    /// The real amounts of b11, a fifth of them one-way, so the nodes' totals drift
    Drifting,
}

#[derive(Clone, Copy)]
struct Payment {
    sender: usize,
    recipient: usize,
    amount_sat: u64,
}

/// A node is drawn by the root of its capacity. At least three nodes have a channel.
fn around_triples(network: &Network, count: usize, seed: u64) -> Vec<Payment> {
    let rng = &mut stream(seed, "b12 triples", 0);
    let popularity = |arcs: &Vec<usize>| {
        arcs.iter().map(|arc| network.arcs[*arc].capacity_sat as f64).sum::<f64>().sqrt()
    };
    let nodes = Weighted::new(network.leaving.iter().map(popularity));

    let mut triples = vec![Vec::new(); TRIPLES_PER_NODE * network.leaving.len()];
    for triple in &mut triples {
        while triple.len() < 3 {
            triple.extend(nodes.draw(rng).filter(|node| !triple.contains(node)));
        }
    }

    let around_one = || {
        let triple = &triples[rng.random_range(0..triples.len())];
        let amount_sat = (MEDIAN_SAT * (SIGMA * normal(rng)).exp()).min(LARGEST_SAT) as u64;
        [0, 1, 2].map(|leg| Payment {
            sender: triple[leg],
            recipient: triple[(leg + 1) % 3],
            amount_sat,
        })
    };
    std::iter::repeat_with(around_one).flatten().take(count).collect()
}

fn drifting(network: &Network, count: usize, seed: u64) -> Vec<Payment> {
    let untimed = |demand::Payment { sender, recipient, amount_sat, .. }| Payment {
        sender,
        recipient,
        amount_sat,
    };
    demand::basic_payments(network, count, seed).into_iter().map(untimed).collect()
}

/// One kind of traffic.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Workload {
    pub(super) demand: Demand,
    /// The most routes that a payment tries.
    pub(super) routes: u8,
}

/// Payments at equal intervals.
#[derive(Clone)]
pub(super) struct Customers {
    payments: Vec<Payment>,
    per_epoch: usize,
    routes: u8,
    sent: usize,
    failed: usize,
}

impl Customers {
    pub(super) fn new(
        network: &Network,
        workload: Workload,
        epochs: u16,
        seed: u64,
    ) -> Result<Self, Error> {
        let has_capacity =
            |arcs: &&Vec<usize>| arcs.iter().any(|arc| network.arcs[*arc].capacity_sat > 0);
        if network.leaving.iter().filter(has_capacity).count() < 3 {
            return Err(failure("customers need three nodes with channels; use --demands none"));
        }

        let per_epoch = PAYMENTS_PER_NODE * network.leaving.len();
        let count = per_epoch * usize::from(epochs);
        let payments = match workload.demand {
            Demand::None => Vec::new(),
            Demand::Triples => around_triples(network, count, seed),
            Demand::Drifting => drifting(network, count, seed),
        };
        Ok(Self { payments, per_epoch, routes: workload.routes, sent: 0, failed: 0 })
    }

    /// Sends the payments that are due at `now_s`.
    pub(super) fn pay_until(&mut self, world: &mut World<'_>, now_s: u64) -> Vec<PaymentAttempt> {
        let due = now_s.saturating_sub(FIRST_PAYMENT_S) * self.per_epoch as u64 / EPOCH_S;
        let mut attempts = Vec::new();

        while self.sent < self.payments.len().min(due as usize) {
            let own = self.pay(world, self.payments[self.sent]);
            self.sent += 1;
            self.failed += usize::from(own.iter().all(|attempt| attempt.failed_hop.is_some()));
            attempts.extend(own);
        }
        attempts
    }

    /// Each further route avoids the arcs at which this payment has failed.
    fn pay(&self, world: &mut World<'_>, payment: Payment) -> Vec<PaymentAttempt> {
        let msat = payment.amount_sat * 1_000;
        let mut avoided = Vec::new();
        let mut attempts = Vec::new();

        for _ in 0..self.routes {
            let routes = Routes::new(&world.network, payment.sender, msat, &avoided);
            let Some(arcs) = routes.to(payment.recipient) else { break };
            let hops = world.network.hops(&arcs, msat);
            let failed_hop = world.send(&hops);
            attempts.push(PaymentAttempt { hops, failed_hop });

            let Some(hop) = failed_hop else { break };
            avoided.push(arcs[hop]);
        }
        attempts
    }

    pub(super) fn failed_share(&self) -> f64 {
        self.failed as f64 / self.sent as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::b12::{Cut, world};

    fn hubs() -> Network {
        world::piece(&world::shipped_graph().unwrap(), Cut::Hubs, 12).unwrap()
    }

    #[test]
    fn only_the_drifting_demand_changes_the_totals() {
        let network = hubs();
        let keeps_totals = |payments: Vec<Payment>| {
            let mut net_sat = [0; 12];
            for Payment { sender, recipient, amount_sat } in payments {
                net_sat[sender] -= amount_sat.cast_signed();
                net_sat[recipient] += amount_sat.cast_signed();
            }
            net_sat == [0; 12]
        };

        assert!(keeps_totals(around_triples(&network, 60, 1)));
        assert!(!keeps_totals(drifting(&network, 60, 1)));
    }

    #[test]
    fn a_second_route_avoids_the_empty_channel() {
        let network = hubs();
        let direct = network.arcs[0];
        let payment = Payment { sender: direct.from, recipient: direct.to, amount_sat: 10_000 };

        for (routes, failed) in [(1, 1), (3, 0)] {
            let mut world = world::start(&network, 1);
            world.local_msat[0] = 0;
            let mut customers =
                Customers { payments: vec![payment], per_epoch: 1, routes, sent: 0, failed: 0 };
            assert!(customers.pay_until(&mut world, FIRST_PAYMENT_S).is_empty());

            let attempts = customers.pay_until(&mut world, FIRST_PAYMENT_S + EPOCH_S);
            assert_eq!(attempts[0].failed_hop, Some(0));
            assert_eq!(customers.failed, failed);
        }
    }
}
