//! The world of a simulated group: a public graph, hidden balances and a group of members.

use crate::train::Error;
use debal_plan::topology::generate::Generator;
use debal_plan::topology::random::{beta, normal, stream};
use debal_protocol::cycles::{Cycle, HopFailure, Outcome};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::search::graph::{Edge, Policy};
use debal_types::{ChannelId, NodeKey};
use petgraph::algo::ford_fulkerson;
use petgraph::graph::{DiGraph, NodeIndex};
use rand::seq::IndexedRandom;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A node with this many peers counts as a router, and can be a member.
const ROUTER_PEERS: std::ops::RangeInclusive<usize> = 5..=100;

/// Each end of a channel keeps 1 % of its capacity.
pub(crate) const RESERVE_MSAT_PER_SAT: u64 = 10;

/// One direction of a channel. Arc `2 i` leaves the first end of channel `i`, `2 i + 1` the other.
#[derive(Clone, Copy)]
pub(crate) struct Arc {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) capacity_sat: u64,
    /// The part of its balance that the sender cannot spend.
    pub(crate) reserve_msat: u64,
    pub(crate) policy: Policy,
}

impl Arc {
    pub(crate) const fn fee_msat(&self, msat: u64) -> u64 {
        self.policy.base_msat + msat.saturating_mul(self.policy.ppm) / 1_000_000
    }
}

/// A public graph.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) name: String,
    pub(crate) arcs: Vec<Arc>,
    /// Indexed by node: the arcs that leave it.
    pub(crate) leaving: Vec<Vec<usize>>,
    /// The public graph, as seen in gossip.
    pub(crate) graph: PublicGraph,
}

/// The public key of a simulated node.
pub(crate) fn key(node: usize) -> NodeKey {
    let mut bytes = [2; 33];
    bytes[1..9].copy_from_slice(&(node as u64).to_be_bytes());
    NodeKey(bytes)
}

/// The channel to which an arc belongs.
pub(crate) fn channel(arc: usize) -> ChannelId {
    ChannelId(arc as u64 / 2)
}

/// The arc that leaves the first end of a channel.
pub(crate) const fn first_arc(channel: ChannelId) -> usize {
    2 * channel.0 as usize
}

/// Generates a scale-free graph with random capacities and fees, for runs without a graph file.
pub(crate) fn generated(nodes: usize) -> Result<debal_plan::topology::Graph, Error> {
    let graph = Generator::BarabasiAlbert.graph(nodes, 1);
    let mut graph = graph.map_err(|error| Error::Usage(error.to_string()))?;

    let rng = &mut stream(1, "b10 fees", 0);
    for channel in &mut graph.channels {
        channel.capacity_sat = (15.0 + normal(rng)).exp() as u64;
        for policy in &mut channel.policies {
            policy.ppm = (4.3 + 1.8 * normal(rng)).exp() as u32;
            policy.max_msat = channel.capacity_sat * 990;
            policy.cltv = 80;
        }
    }
    Ok(graph)
}

/// For each pair of nodes, the largest channel that is enabled both ways and has at least
/// `smallest_sat`.
pub(crate) fn largest_channels(
    graph: &debal_plan::topology::Graph,
    smallest_sat: u64,
) -> impl Iterator<Item = &debal_plan::topology::Channel> {
    let mut largest = BTreeMap::new();
    let usable = graph.channels.iter().filter(|channel| channel.enabled_both_ways());
    for channel in usable.filter(|channel| channel.capacity_sat >= smallest_sat) {
        let [one, other] = channel.ends;
        let kept = largest.entry((one.min(other), one.max(other))).or_insert(channel);
        let size = |channel: &debal_plan::topology::Channel| {
            (channel.capacity_sat, channel.policies.map(|policy| policy.ppm))
        };
        *kept = if size(channel) > size(kept) { channel } else { kept };
    }
    largest.into_values()
}

impl Network {
    /// The network of a graph's [`largest_channels`], without those below `smallest_sat`.
    pub(crate) fn with_smallest(graph: &debal_plan::topology::Graph, smallest_sat: u64) -> Self {
        Self::of_channels(graph.nodes.len(), largest_channels(graph, smallest_sat))
    }

    /// All channels of a graph in its order, with their reserves and their disabled directions.
    pub(crate) fn of_graph(graph: &debal_plan::topology::Graph) -> Self {
        let mut network = Self::of_channels(graph.nodes.len(), graph.channels.iter());
        for (number, arc) in network.arcs.iter_mut().enumerate() {
            arc.reserve_msat = arc.capacity_sat * RESERVE_MSAT_PER_SAT;
            arc.policy.disabled = graph.channels[number / 2].policies[number % 2].disabled;
            network.graph.edges[number / 2].policies[number % 2] = Some(arc.policy);
        }
        network
    }

    /// Builds a network from channels, with all directions enabled and without reserves.
    pub(crate) fn of_channels<'a>(
        nodes: usize,
        channels: impl Iterator<Item = &'a debal_plan::topology::Channel>,
    ) -> Self {
        let mut network = Self {
            name: String::new(),
            arcs: Vec::new(),
            leaving: vec![Vec::new(); nodes],
            graph: PublicGraph::default(),
        };

        for channel in channels {
            let policies = channel.policies.map(|policy| Policy {
                base_msat: policy.base_msat.into(),
                ppm: policy.ppm.into(),
                delta: policy.cltv.into(),
                min_msat: policy.min_msat,
                max_msat: policy.max_msat,
                ..Policy::default()
            });
            network.add_channel(channel.ends, channel.capacity_sat, policies);
        }

        network.name = format!("{nodes} nodes, {} usable channels", network.graph.edges.len());
        network
    }

    /// Adds a channel without a reserve.
    pub(crate) fn add_channel(
        &mut self,
        ends: [usize; 2],
        capacity_sat: u64,
        policies: [Policy; 2],
    ) {
        let id = channel(self.arcs.len()).0;
        let edge = Edge { id, capacity_sat, ends: ends.map(key), policies: policies.map(Some) };
        self.graph.edges.push(edge);

        let [first, second] = ends;
        for (from, to, policy) in [(first, second, policies[0]), (second, first, policies[1])] {
            self.leaving[from].push(self.arcs.len());
            self.arcs.push(Arc { from, to, capacity_sat, reserve_msat: 0, policy });
        }
    }

    /// The arcs of a route, each with the amount that it must carry for `msat` to arrive.
    pub(crate) fn hops(&self, arcs: &[usize], mut msat: u64) -> Vec<(usize, u64)> {
        let mut hops = Vec::new();
        for arc in arcs.iter().rev() {
            hops.push((*arc, msat));
            msat += self.arcs[*arc].fee_msat(msat);
        }
        hops.reverse();
        hops
    }

    /// The nodes that can be members, in ascending order.
    pub(crate) fn routers(&self) -> Vec<usize> {
        (0..self.leaving.len())
            .filter(|node| ROUTER_PEERS.contains(&self.leaving[*node].len()))
            .collect()
    }
}

#[derive(Clone)]
pub(crate) struct World<'a> {
    /// The network is borrowed until a fee or a channel changes.
    pub(crate) network: Cow<'a, Network>,
    pub(crate) members: Vec<usize>,
    /// The sender's balance on each arc.
    pub(crate) local_msat: Vec<u64>,
}

impl<'a> World<'a> {
    /// Draws bimodal balances, and `size` members. Where possible, each member is a peer of an
    /// earlier one. The network must have that many routers.
    pub(crate) fn new(network: &'a Network, size: usize, seed: u64) -> Self {
        let rng = &mut stream(seed, "b10 balances", 0);
        let mut local_msat = Vec::new();
        for arc in network.arcs.iter().step_by(2) {
            let sat = (arc.capacity_sat as f64 * beta(rng, 0.25)) as u64;
            local_msat.extend([sat * 1_000, (arc.capacity_sat - sat) * 1_000]);
        }

        let rng = &mut stream(seed, "b10 members", 0);
        let mut members = Vec::<usize>::new();
        let mut candidates = network.routers();
        while members.len() < size {
            let arcs = members.iter().flat_map(|node| &network.leaving[*node]);
            let mut peers: Vec<usize> = arcs.map(|arc| network.arcs[*arc].to).collect();
            peers.retain(|node| candidates.binary_search(node).is_ok());

            let Some(&next) = peers.choose(rng).or_else(|| candidates.choose(rng)) else { break };
            candidates.retain(|node| *node != next);
            members.push(next);
        }
        Self { network: Cow::Borrowed(network), members, local_msat }
    }

    pub(crate) fn set_fee(&mut self, arc: usize, ppm: u64) {
        self.set_policy(arc, Policy { ppm, ..self.network.arcs[arc].policy });
    }

    pub(crate) fn set_policy(&mut self, arc: usize, policy: Policy) {
        let network = self.network.to_mut();
        network.arcs[arc].policy = policy;
        network.graph.edges[arc / 2].policies[arc % 2] = Some(policy);
    }

    pub(crate) fn local_share(&self, arc: usize) -> f64 {
        self.local_sat(arc) as f64 / self.network.arcs[arc].capacity_sat as f64
    }

    pub(crate) fn local_sat(&self, arc: usize) -> u64 {
        self.local_msat[arc] / 1_000
    }

    pub(crate) fn spendable_msat(&self, arc: usize) -> u64 {
        self.local_msat[arc].saturating_sub(self.network.arcs[arc].reserve_msat)
    }

    pub(crate) fn funds_msat(&self, node: usize) -> u64 {
        self.network.leaving[node].iter().map(|arc| self.local_msat[*arc]).sum()
    }

    pub(crate) fn members_funds_msat(&self) -> u64 {
        self.members.iter().map(|node| self.funds_msat(*node)).sum()
    }

    /// Whether both ends of an arc are members.
    pub(crate) fn joins_members(&self, arc: usize) -> bool {
        let Arc { from, to, .. } = &self.network.arcs[arc];
        self.members.contains(from) && self.members.contains(to)
    }

    /// Whether any flow could carry an amount, whatever its fees and its number of parts.
    pub(crate) fn can_carry(&self, sender: usize, recipient: usize, msat: u64) -> bool {
        let arcs = self.network.arcs.iter().enumerate();
        let arcs = arcs.map(|(number, arc)| (arc.from, arc.to, self.spendable_msat(number)));

        // An extra node before the sender caps the flow at the amount, which ends the search early.
        let source = self.network.leaving.len();
        let graph = DiGraph::<(), u64, usize>::from_edges(arcs.chain([(source, sender, msat)]));
        ford_fulkerson(&graph, NodeIndex::new(source), NodeIndex::new(recipient)).0 == msat
    }

    /// The arcs of a cycle that `opener` sends.
    pub(crate) fn arcs(&self, cycle: &Cycle, opener: usize) -> Vec<usize> {
        let step = |at: &mut usize, hop: &debal_protocol::cycles::Hop| {
            let first = first_arc(hop.channel);
            let arc = first + usize::from(self.network.arcs[first].from != *at);
            *at = self.network.arcs[arc].to;
            Some(arc)
        };
        cycle.hops.iter().scan(opener, step).collect()
    }

    /// Sends an HTLC over arcs with amounts. Returns the first hop that lacks the balance, or
    /// `None` if the balances have moved.
    pub(crate) fn send(&mut self, hops: &[(usize, u64)]) -> Option<usize> {
        let failed = hops.iter().position(|(arc, msat)| self.spendable_msat(*arc) < *msat);
        if failed.is_some() {
            return failed;
        }

        for (arc, msat) in hops {
            self.local_msat[*arc] -= msat;
            self.local_msat[arc ^ 1] += msat;
        }
        None
    }

    /// Sends a cycle or a circular payment from `opener`.
    pub(crate) fn pay(&mut self, cycle: &Cycle, opener: usize) -> Outcome {
        let amounts = cycle.hops.iter().map(|hop| hop.amount_msat);
        let hops: Vec<(usize, u64)> = self.arcs(cycle, opener).into_iter().zip(amounts).collect();
        let failure = HopFailure::Liquidity;
        self.send(&hops)
            .map_or(Outcome::Committed, |hop| Outcome::RolledBack { hop: hop as u8, failure })
    }
}
