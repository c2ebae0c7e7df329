//! The payments of B12's customers. Every method gets the same ones.

use crate::group::balancing::PaymentAttempt;
use crate::group::routes::{Preference, Routes};
use crate::group::world::{Network, World};
use crate::group::{EPOCH_S, START_S, demand};
use crate::{Error, failure};
use clap::ValueEnum;
use debal_cycles::demand::SMALLEST_COUNTED_SAT;
use debal_topology::random::{Weighted, normal, stream};
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use serde::Serialize;
use std::collections::BTreeMap;

/// The customers begin with the second epoch, so that every method has rebalanced once.
pub(super) const FIRST_PAYMENT_S: u64 = START_S + 2 * EPOCH_S;
/// In each epoch.
const PAYMENTS_PER_NODE: usize = 5;
const TRIPLES_PER_NODE: usize = 2;
/// The log-normal amounts of the triples.
const MEDIAN_SAT: f64 = 200_000.0;
const SIGMA: f64 = 1.2;
const LARGEST_SAT: f64 = 5_000_000.0;
/// The fee rate that an informed sender pays to save a hop.
const HOP_PPM: u64 = 500;
/// The time for which it remembers a failure.
const MEMORY_S: u64 = 3_600;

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
    /// Like triples, but each amount goes around a new triple
    Strangers,
    /// Half triples and half strangers
    Mixed,
}

/// The knowledge with which customers choose their routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(super) enum Senders {
    /// They see no balance, and take the fewest hops
    Blind,
    /// They know their own balances, weigh fees against hops, and remember failures for an hour
    Informed,
}

impl Senders {
    const fn preference(self) -> Preference {
        match self {
            Self::Blind => Preference::FewestHops,
            Self::Informed => Preference::Cheapest { hop_ppm: HOP_PPM },
        }
    }
}

#[derive(Clone, Copy)]
struct Payment {
    sender: usize,
    recipient: usize,
    amount_sat: u64,
}

/// A node is drawn by the root of its capacity. At least three nodes have a channel.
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

impl Demand {
    fn payments(self, network: &Network, count: usize, seed: u64) -> Vec<Payment> {
        match self {
            Self::None => Vec::new(),
            Self::Triples | Self::Strangers | Self::Mixed => {
                around_triples(network, self, count, seed)
            }
            Self::Drifting => drifting(network, count, seed),
        }
    }
}

/// One kind of traffic.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Workload {
    pub(super) demand: Demand,
    /// The most routes that a payment tries.
    pub(super) routes: u8,
    pub(super) senders: Senders,
}

/// The payments so far.
#[derive(Clone, Copy, Default)]
pub(super) struct PaymentTotals {
    pub(super) sent: usize,
    /// A payment without any route counts here too.
    pub(super) failed_first_attempts: usize,
    pub(super) failed: usize,
}

/// A sender's last failure on an arc.
#[derive(Clone, Copy)]
struct Failure {
    msat: u64,
    at_s: u64,
}

/// Payments at equal intervals.
#[derive(Clone)]
pub(super) struct Customers {
    payments: Vec<Payment>,
    per_epoch: usize,
    workload: Workload,
    /// By sender and arc.
    failures: Vec<BTreeMap<usize, Failure>>,
    pub(super) totals: PaymentTotals,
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
        let payments = workload.demand.payments(network, count, seed);
        let failures = vec![BTreeMap::new(); network.leaving.len()];
        Ok(Self { payments, per_epoch, workload, failures, totals: PaymentTotals::default() })
    }

    /// By arc: the counted forwards of `epochs` of other payments between the same partners.
    pub(super) fn forwards_in(&self, network: &Network, epochs: u16, seed: u64) -> Vec<u32> {
        let count = self.payments.len() + self.per_epoch * usize::from(epochs);
        let others = self
            .workload
            .demand
            .payments(network, count, seed)
            .into_iter()
            .skip(self.payments.len());
        let preference = self.workload.senders.preference();

        let mut forwards = vec![0; network.arcs.len()];
        for payment in others.filter(|payment| payment.amount_sat >= SMALLEST_COUNTED_SAT) {
            let routes =
                Routes::new(network, payment.sender, payment.amount_sat * 1_000, preference, &[]);
            for arc in routes.to(payment.recipient).into_iter().flatten().skip(1) {
                forwards[arc] += 1;
            }
        }
        forwards
    }

    /// Sends the payments that are due at `now_s`.
    pub(super) fn pay_until(&mut self, world: &mut World<'_>, now_s: u64) -> Vec<PaymentAttempt> {
        let due = now_s.saturating_sub(FIRST_PAYMENT_S) * self.per_epoch as u64 / EPOCH_S;
        let mut attempts = Vec::new();

        while self.totals.sent < self.payments.len().min(due as usize) {
            let own = self.pay(world, self.payments[self.totals.sent]);
            let has_failed = |attempt: &PaymentAttempt| attempt.failed_hop.is_some();
            self.totals.sent += 1;
            self.totals.failed_first_attempts += usize::from(own.first().is_none_or(has_failed));
            self.totals.failed += usize::from(own.iter().all(has_failed));
            attempts.extend(own);
        }
        attempts
    }

    /// The time of the next payment, from the first on. It is the same under every method.
    const fn clock_s(&self) -> u64 {
        self.totals.sent as u64 * EPOCH_S / self.per_epoch as u64
    }

    /// Each further route avoids the arcs at which this payment has failed.
    fn pay(&mut self, world: &mut World<'_>, payment: Payment) -> Vec<PaymentAttempt> {
        let msat = payment.amount_sat * 1_000;
        let at_s = self.clock_s();
        let mut avoided = Vec::new();
        let mut attempts = Vec::new();

        for _ in 0..self.workload.routes {
            let Some(arcs) = self.route(world, payment, &avoided) else { break };
            let hops = world.network.hops(&arcs, msat);
            let failed_hop = world.send(&hops);
            attempts.push(PaymentAttempt { hops, failed_hop });

            let Some(hop) = failed_hop else { break };
            avoided.push(arcs[hop]);
            if hop > 0 {
                self.failures[payment.sender].insert(arcs[hop], Failure { msat, at_s });
            }
        }
        attempts
    }

    fn route(&self, world: &World<'_>, payment: Payment, avoided: &[usize]) -> Option<Vec<usize>> {
        let msat = payment.amount_sat * 1_000;
        let senders = self.workload.senders;
        let best_without = |arcs: &[usize]| {
            Routes::new(&world.network, payment.sender, msat, senders.preference(), arcs)
                .to(payment.recipient)
        };
        if senders == Senders::Blind {
            return best_without(avoided);
        }

        let mut unusable = world.network.leaving[payment.sender].clone();
        unusable.retain(|arc| world.spendable_msat(*arc) < msat);
        unusable.extend(avoided);

        // An arc at which as much has failed recently is the last resort.
        let recent = self.failures[payment.sender].iter().filter(|(_, failure)| {
            failure.msat <= msat && self.clock_s() < failure.at_s + MEMORY_S
        });
        let doubtful: Vec<usize> = recent.map(|(arc, _)| arc).chain(&unusable).copied().collect();
        best_without(&doubtful).or_else(|| best_without(&unusable))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::b12::{Cut, Start, world};

    fn hubs() -> Network {
        world::piece(&world::shipped_graph().unwrap(), Cut::Hubs, 12).unwrap()
    }

    /// The same payment once in each epoch.
    fn repeating(payment: Payment, routes: u8, senders: Senders) -> Customers {
        let workload = Workload { demand: Demand::None, routes, senders };
        let idle = Customers::new(&hubs(), workload, 0, 1).unwrap();
        Customers { payments: vec![payment; 7], per_epoch: 1, ..idle }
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

        for demand in [Demand::Triples, Demand::Strangers, Demand::Mixed] {
            assert!(keeps_totals(around_triples(&network, demand, 60, 1)));
        }
        assert!(!keeps_totals(drifting(&network, 60, 1)));
    }

    #[test]
    fn a_second_route_avoids_the_empty_channel() {
        let network = hubs();
        let direct = network.arcs[0];
        let payment = Payment { sender: direct.from, recipient: direct.to, amount_sat: 10_000 };

        for (routes, failed) in [(1, 1), (3, 0)] {
            let mut world = Start::Depleted.world(&network, 1);
            world.local_msat[0] = 0;
            let mut customers = repeating(payment, routes, Senders::Blind);
            assert!(customers.pay_until(&mut world, FIRST_PAYMENT_S).is_empty());

            let attempts = customers.pay_until(&mut world, FIRST_PAYMENT_S + EPOCH_S);
            assert_eq!(attempts[0].failed_hop, Some(0));
            assert_eq!(customers.totals.failed, failed);
            assert_eq!(customers.totals.failed_first_attempts, 1);
        }
    }

    #[test]
    fn an_informed_sender_avoids_its_own_empty_channel_and_for_an_hour_a_failed_one() {
        let network = hubs();
        let direct = network.arcs[0];
        let payment = Payment { sender: direct.from, recipient: direct.to, amount_sat: 10_000 };
        let mut customers = repeating(payment, 1, Senders::Informed);

        let mut world = Start::Balanced.world(&network, 1);
        world.local_msat[0] = 0;
        let detour = customers.route(&world, payment, &[]).unwrap();
        world.local_msat[detour[1]] = 0;

        let attempts = customers.pay_until(&mut world, FIRST_PAYMENT_S + 7 * EPOCH_S);
        let failed_hops: Vec<_> = attempts.iter().map(|attempt| attempt.failed_hop).collect();
        assert_eq!(failed_hops, [Some(1), None, None, None, None, None, Some(1)]);
    }
}
