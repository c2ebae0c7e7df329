//! A generated network in which every node is a member, and every channel starts one-sided.
//!
//! Payments circulate among triples of nodes, so no node's total drifts and cycles can sustain
//! them. The constants below are fixed, and everything else is drawn from the seed.

use super::{generated_channel, one_of};
use crate::demand::Payment;
use crate::random;
use debal_plan::topology::{Channel, Graph, Node};
use rand::RngExt;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

const ALIASES: [&str; 8] = ["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi"];
pub(crate) const NODES: usize = ALIASES.len();
const CAPACITIES_SAT: [u64; 3] = [2_000_000, 4_000_000, 8_000_000];
const RATES_PPM: [u32; 3] = [10, 100, 500];
const FIRST_END_PERCENTS: [u64; 2] = [3, 97];
/// The share of the chords that end at a random node, instead of the node two places further round
/// the ring.
const REWIRED_SHARE: f64 = 0.25;

pub(crate) const AMOUNT_SAT: u64 = 300_000;
pub(crate) const PAYMENTS_PER_SECOND: u32 = 4;
pub(crate) const DURATION_S: f64 = 40.0;

/// A ring with a chord from every node.
fn small_world(rng: &mut impl RngExt) -> Vec<[usize; 2]> {
    let mut pairs: Vec<_> = (0..NODES).map(|node| [node, (node + 1) % NODES]).collect();
    for node in 0..NODES {
        let is_new_peer =
            |peer: &usize| !pairs.iter().any(|pair| pair.contains(&node) && pair.contains(peer));
        let candidates: Vec<usize> = (0..NODES).filter(is_new_peer).collect();

        let near = (node + 2) % NODES;
        if candidates.contains(&near) && !rng.random_bool(REWIRED_SHARE) {
            pairs.push([node, near]);
        } else if let Some(peer) = candidates.choose(rng) {
            pairs.push([node, *peer]);
        }
    }
    pairs
}

pub(crate) fn graph(seed: u64) -> Graph {
    let mut rng = random::stream(seed, "small world", 0);
    let mut channels = Vec::new();
    for ends in small_world(&mut rng) {
        let capacity_sat = one_of(&CAPACITIES_SAT, &mut rng);
        let rates_ppm = ends.map(|_| one_of(&RATES_PPM, &mut rng));
        channels.push(generated_channel(channels.len(), ends, capacity_sat, rates_ppm));
    }

    let node = |(index, alias): (usize, &str)| Node {
        pubkey: format!("02{index:064x}"),
        alias: alias.to_owned(),
    };
    Graph {
        source: "network, a generated small world".to_owned(),
        nodes: ALIASES.into_iter().enumerate().map(node).collect(),
        channels,
        notes: Vec::new(),
    }
}

/// The starting balance of every channel's first end.
pub(crate) fn first_msat(graph: &Graph, seed: u64) -> Vec<u64> {
    let mut rng = random::stream(seed, "balances", 0);
    let draw =
        |channel: &Channel| channel.capacity_msat() / 100 * one_of(&FIRST_END_PERCENTS, &mut rng);
    graph.channels.iter().map(draw).collect()
}

/// Evenly spaced payments. `NODES` triples of nodes are drawn first. Each run of three payments
/// then goes once around one of them, chosen at random.
pub(crate) fn payments(duration_ms: u64, seed: u64) -> Vec<Payment> {
    let mut rng = random::stream(seed, "triples", 0);
    let mut nodes: Vec<usize> = (0..NODES).collect();
    let triples: [[usize; 3]; NODES] = std::array::from_fn(|_| {
        nodes.shuffle(&mut rng);
        [nodes[0], nodes[1], nodes[2]]
    });

    let pairs = std::iter::repeat_with(|| one_of(&triples, &mut rng))
        .flat_map(|[first, second, third]| [[first, second], [second, third], [third, first]]);
    let times_ms = (0..duration_ms).step_by(1_000 / PAYMENTS_PER_SECOND as usize);
    let amount_msat = AMOUNT_SAT * 1_000;
    times_ms
        .zip(pairs)
        .map(|(at_ms, [from, to])| Payment { at_ms, from, to, amount_msat })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_channel_is_a_loop_or_parallel_to_another() {
        for seed in 0..50 {
            let channels = graph(seed).channels;
            let pairs: BTreeSet<_> =
                channels.iter().map(|channel| BTreeSet::from(channel.ends)).collect();
            assert_eq!(pairs.len(), channels.len(), "seed {seed}");
            assert!(pairs.iter().all(|pair| pair.len() == 2), "seed {seed}");
        }
    }

    #[test]
    fn every_node_receives_as_much_as_it_sends() {
        let payments = payments(30_000, 1);
        assert_eq!(payments.len(), 120);
        for node in 0..NODES {
            let sent = payments.iter().filter(|payment| payment.from == node).count();
            assert_eq!(payments.iter().filter(|payment| payment.to == node).count(), sent);
        }
    }
}
