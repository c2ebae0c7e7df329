//! Six members that route, and three customers that pay each other through them.
//!
//! The payments always go the same way round, so the cheapest routes drain. The constants below are
//! fixed, and everything else is drawn from the seed.

use super::generated_channel;
use crate::demand::Payment;
use crate::random;
use debal_plan::topology::{Channel, Graph, Node};
use rand::RngExt;
use rand::seq::SliceRandom as _;
use std::ops::Range;

const ALIASES: [&str; 9] =
    ["alice", "bob", "carol", "dave", "erin", "frank", "exchange", "wallet", "shop"];
pub(crate) const MEMBERS: Range<usize> = 0..6;
const CUSTOMERS: Range<usize> = MEMBERS.end..ALIASES.len();

const CAPACITIES_SAT: [u64; 4] = [2_000_000, 3_000_000, 5_000_000, 8_000_000];
/// The capacity of a customer's only channel.
const CUSTOMER_CAPACITY_SAT: u64 = 40_000_000;
/// Each node draws one of these fee rates, and charges it on all its channels.
const RATES_PPM: [u32; 5] = [10, 50, 100, 200, 400];
/// The share of the members' channels that start at one of [`DEPLETED_PERCENTS`], as on mainnet.
const DEPLETED_SHARE: f64 = 0.6;
const DEPLETED_PERCENTS: [u64; 2] = [3, 96];
const OTHER_PERCENTS: Range<u64> = 20..80;

/// Amounts are log-normal, with a sigma of one.
pub(crate) const MEDIAN_SAT: u64 = 100_000;
const LARGEST_SAT: f64 = 900_000.0;
/// An amount normally goes round all three customers, as three payments. This share of the amounts
/// is paid only once instead, which makes a fifth of all payments one-way.
const ONE_WAY_SHARE: f64 = 3.0 / 7.0;
/// Payments are shuffled in batches of this size, so that the three payments of one amount do not
/// follow each other.
const SHUFFLED_PAYMENTS: usize = 12;
pub(crate) const PAYMENTS_PER_SECOND: u32 = 3;
pub(crate) const DURATION_S: f64 = 40.0;

/// The members form a ring, and each has channels with the next two. Every second member also has a
/// channel with a customer.
pub(crate) fn graph(seed: u64) -> Graph {
    let mut rng = random::stream(seed, "routers", 0);
    let rates_ppm = ALIASES.map(|_| super::one_of(&RATES_PPM, &mut rng));

    let mut channels = Vec::new();
    let mut open = |ends: [usize; 2], capacity_sat| {
        let rates_ppm = ends.map(|end| rates_ppm[end]);
        channels.push(generated_channel(channels.len(), ends, capacity_sat, rates_ppm));
    };
    for distance in [1, 2] {
        for member in MEMBERS {
            let peer = (member + distance) % MEMBERS.len();
            open([member, peer], super::one_of(&CAPACITIES_SAT, &mut rng));
        }
    }
    for (member, customer) in MEMBERS.step_by(2).zip(CUSTOMERS) {
        open([member, customer], CUSTOMER_CAPACITY_SAT);
    }

    let node = |(index, alias): (usize, &str)| Node {
        pubkey: format!("02{index:064x}"),
        alias: alias.to_owned(),
    };
    Graph {
        source: "routers, a generated ring with chords".to_owned(),
        nodes: ALIASES.into_iter().enumerate().map(node).collect(),
        channels,
        notes: Vec::new(),
    }
}

/// The starting balance of every channel's first end.
pub(crate) fn first_msat(graph: &Graph, seed: u64) -> Vec<u64> {
    let mut rng = random::stream(seed, "balances", 0);
    let draw = |channel: &Channel| {
        let percent = if CUSTOMERS.contains(&channel.ends[1]) {
            50
        } else if rng.random_bool(DEPLETED_SHARE) {
            super::one_of(&DEPLETED_PERCENTS, &mut rng)
        } else {
            rng.random_range(OTHER_PERCENTS)
        };
        channel.capacity_msat() / 100 * percent
    };
    graph.channels.iter().map(draw).collect()
}

/// Evenly spaced payments, each from a customer to the next.
pub(crate) fn payments(duration_ms: u64, seed: u64) -> Vec<Payment> {
    let mut rng = random::stream(seed, "circles", 0);
    let count = (duration_ms * u64::from(PAYMENTS_PER_SECOND) / 1_000) as usize;
    let customer = |position: usize| CUSTOMERS.start + position % CUSTOMERS.len();

    let mut payments = Vec::new();
    while payments.len() < count {
        let first = rng.random_range(0..CUSTOMERS.len());
        let sat = (MEDIAN_SAT as f64 * random::normal(&mut rng).exp()).min(LARGEST_SAT);
        let legs = if rng.random_bool(ONE_WAY_SHARE) { 1 } else { CUSTOMERS.len() };

        payments.extend((first..first + legs).map(|position| Payment {
            at_ms: 0,
            from: customer(position),
            to: customer(position + 1),
            amount_msat: sat as u64 * 1_000,
        }));
    }
    payments.truncate(count);

    for batch in payments.chunks_mut(SHUFFLED_PAYMENTS) {
        batch.shuffle(&mut rng);
    }
    for (number, payment) in (0..).zip(&mut payments) {
        payment.at_ms = number * 1_000 / u64::from(PAYMENTS_PER_SECOND);
    }
    payments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_payment_crosses_at_least_two_members() {
        let graph = graph(1);
        let peers = graph.neighbours(|_| true);
        let payments = payments(40_000, 1);
        assert_eq!(payments.len(), 120);

        for Payment { from, to, .. } in payments {
            assert!(CUSTOMERS.contains(&from) && CUSTOMERS.contains(&to));
            assert!(
                peers[from].iter().all(|peer| MEMBERS.contains(peer) && !peers[to].contains(peer))
            );
        }
    }
}
