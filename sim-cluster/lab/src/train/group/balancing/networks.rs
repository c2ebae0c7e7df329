//! Small test networks of members, whose channels are taken from mainnet. A *bystander* is a node
//! that runs no agent.

use crate::train::group::world::{Network, World};
use debal_plan::topology::random::{beta, stream};
use debal_plan::topology::{Channel, Policy};
use rand::RngExt;
use rand::seq::IndexedRandom;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::Path;

/// On 2026-02-03, 1,975 of the 33,892 usable channels of mainnet were enabled in one direction.
const ONE_WAY_SHARE: f64 = 1_975.0 / 33_892.0;

/// The 1,083 channels of a 200-node piece of mainnet.
pub(super) fn mainnet_channels() -> Vec<Channel> {
    let file = "../../agent/plan/data/ln-2026-02-03-0200-walk-1.jsonl.gz";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    debal_plan::topology::load(&path).unwrap().channels
}

/// Builds a world from `channels`. `shares` has the first end's share of each channel. With
/// `has_bystander`, the last node is not a member.
fn world(channels: &[Channel], shares: &[f64], has_bystander: bool) -> World<'static> {
    let nodes = channels.iter().flat_map(|channel| channel.ends).max().unwrap() + 1;
    let mut network = Network::of_channels(nodes, channels.iter());
    network.arcs.iter_mut().for_each(|arc| arc.reserve_msat = arc.capacity_sat * 10);

    let mut local_msat = Vec::new();
    for (channel, share) in channels.iter().zip(shares) {
        let first_sat = (channel.capacity_sat as f64 * share.clamp(0.01, 0.99)) as u64;
        local_msat.extend([first_sat * 1_000, (channel.capacity_sat - first_sat) * 1_000]);
    }

    let members = (0..nodes - usize::from(has_bystander)).collect();
    World { network: Cow::Owned(network), members, local_msat }
}

/// A ring of 3 to 12 nodes, with up to as many further channels. One network in three has a
/// bystander. Most channels are nearly empty at one end.
pub(super) fn draw(mainnet: &[Channel], seed: u64) -> World<'static> {
    let rng = &mut stream(seed, "balancing", 0);
    let nodes: usize = rng.random_range(3..=12);
    let mut pairs: Vec<[usize; 2]> = (0..nodes).map(|node| [node, (node + 1) % nodes]).collect();
    for _ in 0..rng.random_range(0..=nodes) {
        pairs.push([rng.random_range(0..nodes), rng.random_range(0..nodes)]);
    }
    let mut joined = BTreeSet::new();
    pairs.retain(|[one, other]| one != other && joined.insert((*one.min(other), *one.max(other))));

    let channel = |ends| Channel { ends, ..mainnet.choose(rng).unwrap().clone() };
    let channels: Vec<Channel> = pairs.into_iter().map(channel).collect();
    let shares: Vec<f64> = channels.iter().map(|_| beta(rng, 0.25)).collect();
    let mut world = world(&channels, &shares, rng.random_ratio(1, 3));

    for number in 0..channels.len() {
        if rng.random_bool(ONE_WAY_SHARE) {
            let arc = 2 * number + rng.random_range(0..2);
            let mut policy = world.network.arcs[arc].policy;
            policy.disabled = true;
            world.set_policy(arc, policy);
        }
    }
    world
}

/// A ring whose channels have 10,000,000 sat, with 90 % at the first end. Their fees make each
/// rebate expensive to route.
pub(super) fn ring(nodes: usize, has_bystander: bool) -> World<'static> {
    let capacity_sat = 10_000_000;
    let max_msat = capacity_sat * 990;
    let policy =
        Policy { base_msat: 1_000, ppm: 300, min_msat: 1_000, max_msat, cltv: 80, disabled: false };
    let channel = |node: usize| Channel {
        id: debal_types::ChannelId(node as u64),
        ends: [node, (node + 1) % nodes],
        capacity_sat,
        policies: [policy; 2],
        inbound: Default::default(),
    };

    let channels: Vec<Channel> = (0..nodes).map(channel).collect();
    world(&channels, &vec![0.9; nodes], has_bystander)
}
