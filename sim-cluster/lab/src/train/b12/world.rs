//! Builds the initial state of a run of B12: a *piece*, which is a subgraph of a public graph, with
//! its balances and its members.

use super::options::{Cut, Members, Options, Start};
use crate::train::group::world::{Network, RESERVE_MSAT_PER_SAT, World, largest_channels};
use crate::train::world::{Channel, State};
use crate::train::{Error, failure};
use debal_plan::topology::random::stream;
use debal_plan::topology::{Content, Graph, Topology};
use debal_rebalance::search::graph::Policy;
use rand::RngExt;
use rand::seq::SliceRandom;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::ops::RangeInclusive;

/// The shipped graph, whose source is given in `agent/plan/data/NOTICE`.
static SHIPPED: &[u8] =
    include_bytes!("../../../../../agent/plan/data/ln-2026-02-03-0200-walk-1.jsonl.gz");

/// The share of a channel's capacity that its full end holds under `Start::Depleted`.
const FULL_PERCENT: u64 = 97;
/// The share of channels whose cheaper end is the full one, as on mainnet.
const CHEAPER_END_FULL: f64 = 0.8;
/// The share of mainnet's channels that are within a tenth of one end.
const MAINNET_DEPLETED: f64 = 0.6;

/// The minimum capacity that excludes no channel.
const ANY_CAPACITY_SAT: u64 = 0;
/// The seed of the random walk that cuts a piece.
const WALK_SEED: u64 = 1;

const RING_MEMBERS: usize = 6;
/// The number of peers that a ring's member has before it joins.
const RING_MEMBER_PEERS: RangeInclusive<usize> = 3..=20;
const RING_CHANNEL_SAT: u64 = 5_000_000;
const RING_PPM: u64 = 100;
/// A wallet stands for many users, so its channel is too large to be depleted.
const WALLET_CHANNEL_SAT: u64 = 100_000_000_000;

fn shipped_graph() -> Result<Graph, Error> {
    let name = "ln-2026-02-03-0200-walk-1 (shipped)";
    let text = debal_plan::topology::unpack(name, SHIPPED).map_err(failure)?;
    debal_plan::topology::lngraph::parse(name, &text).map_err(failure)
}

/// The file of `--graph`, or else the shipped graph. Prints the warnings about the file.
pub(super) fn load(options: &Options) -> Result<Topology, Error> {
    let Some(path) = &options.graph else { return Ok(shipped_graph()?.into()) };
    let mut topology = debal_plan::topology::load_topology(path).map_err(failure)?;

    if options.is_given("start") {
        topology.note_unused(&[Content::Balance], "--start replaces them");
    }
    if options.is_given("members") {
        topology.note_unused(&[Content::Member], "--members replaces them");
    }
    for note in &topology.graph.notes {
        sim_cluster::cli::warn(&format!("{}: {note}", path.display()));
    }
    Ok(topology)
}

#[cfg(test)]
pub(super) fn twelve_hubs() -> Network {
    Network::of_graph(&piece(&shipped_graph().unwrap(), Cut::Hubs, 12).unwrap())
}

/// The subgraph of the nodes with the most peers, except those that have no channel within it.
fn hubs(graph: &Graph, nodes: usize) -> Graph {
    let whole = Network::with_smallest(graph, ANY_CAPACITY_SAT);
    let mut chosen: Vec<usize> = (0..graph.nodes.len()).collect();
    chosen.sort_by_key(|node| Reverse(whole.leaving[*node].len()));
    chosen.truncate(nodes);

    let is_joined =
        |node: &usize| whole.leaving[*node].iter().any(|arc| chosen.contains(&whole.arcs[*arc].to));
    let mut joined: Vec<usize> = chosen.iter().copied().filter(is_joined).collect();
    joined.sort_unstable();
    graph.induced(&joined)
}

/// Cuts a piece from the graph, with one channel for each pair. It is the same for every seed.
pub(super) fn piece(graph: &Graph, cut: Cut, nodes: usize) -> Result<Graph, Error> {
    let available = graph.nodes.len();
    if available < nodes {
        return Err(failure(format!(
            "the graph has {available} nodes, fewer than {nodes}; use fewer --nodes, or \
             --topology for the whole file"
        )));
    }

    let piece = match cut {
        Cut::Hubs => hubs(graph, nodes),
        Cut::Walk => debal_plan::topology::cut(graph, nodes, WALK_SEED).map_err(failure)?,
    };
    let channels: Vec<_> = largest_channels(&piece, ANY_CAPACITY_SAT).cloned().collect();
    if channels.is_empty() {
        return Err(failure("the piece has no channel that is enabled in both directions"));
    }
    Ok(Graph { channels, ..piece })
}

/// The share of a channel's capacity that its emptier end holds.
fn mainnet_share(rng: &mut impl RngExt) -> f64 {
    let depth: f64 = rng.random();
    if rng.random_bool(MAINNET_DEPLETED) { 0.01 + 0.09 * depth * depth } else { 0.1 + 0.4 * depth }
}

impl Start {
    /// Draws the balances. Every node of the returned world is a member.
    pub(super) fn world(self, network: &Network, seed: u64) -> World<'_> {
        let rng = &mut stream(seed, "b12 balances", 0);
        let mut local_msat = Vec::new();

        for [there, back] in network.arcs.as_chunks::<2>().0 {
            let is_first_cheaper = there.policy.ppm < back.policy.ppm;
            let is_first_full = rng.random_bool(CHEAPER_END_FULL) == is_first_cheaper;
            let percent_sat = |percent: u64| there.capacity_sat * percent / 100;
            let first_sat = match self {
                Self::Balanced => percent_sat(50),
                Self::Depleted if is_first_full => percent_sat(FULL_PERCENT),
                Self::Depleted => percent_sat(100 - FULL_PERCENT),
                Self::Mainnet => {
                    let emptier_sat = (there.capacity_sat as f64 * mainnet_share(rng)) as u64;
                    if is_first_full { there.capacity_sat - emptier_sat } else { emptier_sat }
                }
            };

            local_msat.extend([first_sat * 1_000, (there.capacity_sat - first_sat) * 1_000]);
        }

        let members = (0..network.leaving.len()).collect();
        World { network: Cow::Borrowed(network), members, local_msat }
    }
}

impl Members {
    /// Selects the members of a world in which every node is one so far.
    pub(super) fn select(self, mut world: World<'_>, seed: u64) -> Result<World<'_>, Error> {
        if self != Self::All {
            world.members.shuffle(&mut stream(seed, "b12 members", 0));
        }
        match self {
            Self::All => {}
            Self::Third => world.members.truncate(world.members.len().div_ceil(3)),
            Self::Count(count) if usize::from(count) > world.members.len() => {
                let nodes = world.members.len();
                return Err(failure(format!("--members {count}: there are {nodes} nodes")));
            }
            Self::Count(count) => world.members.truncate(count.into()),
            Self::Ring => form_ring(&mut world)?,
        }
        Ok(world)
    }
}

/// Picks the first `RING_MEMBERS` members that have few channels and none with each other. Opens
/// channels that join them in a circle, and makes them the only members.
fn form_ring(world: &mut World<'_>) -> Result<(), Error> {
    let mut ring = Vec::new();
    for &node in &world.members {
        let arcs = &world.network.leaving[node];
        let is_peer = arcs.iter().any(|arc| ring.contains(&world.network.arcs[*arc].to));
        if ring.len() < RING_MEMBERS && RING_MEMBER_PEERS.contains(&arcs.len()) && !is_peer {
            ring.push(node);
        }
    }
    if ring.len() < RING_MEMBERS {
        return Err(failure("the piece has too few small nodes for a ring; use more --nodes"));
    }

    for (position, &node) in ring.iter().enumerate() {
        let next = ring[(position + 1) % RING_MEMBERS];
        open_channel(world, [node, next], RING_CHANNEL_SAT, RING_PPM);
    }
    world.members = ring;
    Ok(())
}

/// Attaches a wallet to each of the `n` nodes: a new non-member with one free channel to it. The
/// wallet of node `i` is node `n + i`.
pub(super) fn add_wallets(world: &mut World<'_>) {
    let nodes = world.network.leaving.len();
    world.network.to_mut().leaving.resize(2 * nodes, Vec::new());
    for node in 0..nodes {
        let fee_ppm = 0;
        open_channel(world, [node, nodes + node], WALLET_CHANNEL_SAT, fee_ppm);
    }
}

/// Opens a balanced channel, with the usual reserve and an HTLC limit of 99 % of its capacity.
fn open_channel(world: &mut World<'_>, ends: [usize; 2], capacity_sat: u64, ppm: u64) {
    let max_msat = capacity_sat * 990;
    let policy = Policy { ppm, delta: 80, min_msat: 1_000, max_msat, ..Policy::default() };

    let network = world.network.to_mut();
    network.add_channel(ends, capacity_sat, [policy; 2]);
    for arc in network.arcs.iter_mut().rev().take(2) {
        arc.reserve_msat = capacity_sat * RESERVE_MSAT_PER_SAT;
    }
    world.local_msat.extend([capacity_sat * 500; 2]);
}

/// The channels between two members, each given by the index of its first direction (arc).
pub(super) fn inner_channels<'w>(world: &'w World<'_>) -> impl Iterator<Item = usize> + 'w {
    (0..world.local_msat.len()).step_by(2).filter(|arc| world.joins_members(*arc))
}

/// The channels between members, as the models of other methods take them.
pub(super) fn state(world: &World<'_>) -> State {
    let channel = |number: usize| {
        let arc = world.network.arcs[number];
        Channel {
            ends: [arc.from as u32, arc.to as u32],
            capacity_msat: arc.capacity_sat * 1_000,
            held_msat: world.local_msat[number],
        }
    };
    let channels = inner_channels(world).map(channel).collect();
    State { nodes: world.network.leaving.len() as u32, channels }
}

/// Returns a copy with other balances. `held_msat` has the first end's balance of each channel, in
/// the order of [`state`].
pub(super) fn with_balances<'a>(world: &World<'a>, held_msat: &[u64]) -> World<'a> {
    let mut changed = world.clone();
    for (arc, first_msat) in inner_channels(world).zip(held_msat) {
        changed.local_msat[arc] = *first_msat;
        changed.local_msat[arc + 1] = world.network.arcs[arc].capacity_sat * 1_000 - first_msat;
    }
    changed
}
