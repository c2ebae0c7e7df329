//! The public graph, indexed for the planner.
//!
//! An arc is one direction of a channel. A channel's two arcs have adjacent indices, so `arc ^ 1`
//! is the reverse of `arc`.

use crate::engine::node::PublicGraph;
use crate::search::estimator::{ChannelDirection, ModelGraph};
use crate::search::graph::{Arc, Edge, Policy, RoutingGraph};
use debal_types::{ChannelId, NodeKey};
use std::collections::HashMap;

/// Route searches convert a base fee to a fee rate by assuming this amount. The cycles that they
/// find are priced exactly afterwards.
const TYPICAL_SAT: f64 = 500_000.0;
/// The values of `flip` in [`Network::links`], which it XORs with the index of an entering arc.
const ENTERING: u32 = 0;
const LEAVING: u32 = 1;

/// One direction of a channel: its id, and [`ChannelDirection::back`]. Unlike an arc's index, it
/// stays valid when the graph is read again.
pub(crate) type Side = (u64, bool);

/// An enabled direction, as seen from one of its ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) arc: u32,
    pub(crate) other: u32,
    pub(crate) ppm: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct Network {
    /// The graph, in which no node is our own: any member may open a cycle, so every policy
    /// applies.
    pub(crate) graph: RoutingGraph,
    pub(crate) model: std::sync::Arc<ModelGraph>,
    /// By channel id: the arc that leaves the node with the smaller key.
    arcs: HashMap<u64, u32>,
    /// The links that leave each node, cheapest first.
    pub(crate) leaving: Vec<Vec<Link>>,
    pub(crate) entering: Vec<Vec<Link>>,
}

/// The search cost of an arc: its sender's fee, and its receiver's inbound surcharge.
pub(crate) fn fee_ppm(arc: &Arc) -> f64 {
    let (inbound_base_msat, inbound_ppm) = arc.highest_inbound;
    let base_msat = arc.policy.base_msat as f64 + inbound_base_msat.max(0) as f64;
    arc.policy.ppm as f64 + inbound_ppm.max(0) as f64 + base_msat * 1e3 / TYPICAL_SAT
}

/// The substitute for a policy that the graph lacks. No route is forwarded over such a direction,
/// but a lender can open a cycle over it, because a first hop needs no policy (L8).
pub(crate) fn missing_policy(capacity_sat: u64) -> Policy {
    Policy { disabled: true, max_msat: capacity_sat.saturating_mul(1_000), ..Policy::default() }
}

/// Fills in the policies that an edge lacks, because its channel may still work: lnd drops a policy
/// whose `max_htlc` exceeds the capacity, and Core Lightning announces such policies after a
/// splice-out.
fn with_missing_policies(edge: &Edge) -> Edge {
    let substitute = (edge.capacity_sat > 0).then(|| missing_policy(edge.capacity_sat));
    Edge { policies: edge.policies.map(|policy| policy.or(substitute)), ..*edge }
}

impl Network {
    pub(crate) fn new(public: &PublicGraph) -> Self {
        let edges: Vec<Edge> = public.edges.iter().map(with_missing_policies).collect();
        let no_own_node = NodeKey([0; 33]);
        let graph = RoutingGraph::new(no_own_node, &edges);
        let arcs = (0u32..)
            .zip(graph.arcs())
            .step_by(2)
            .map(|(arc_index, arc)| (arc.id, arc_index))
            .collect();
        let model = ModelGraph::new(&graph).into();

        let mut network = Self { graph, model, arcs, leaving: Vec::new(), entering: Vec::new() };
        let nodes = (0u32..).take(network.graph.nodes());
        network.leaving = nodes.clone().map(|node| network.links(node, LEAVING)).collect();
        network.entering = nodes.map(|node| network.links(node, ENTERING)).collect();
        network
    }

    /// The links that enter or leave a node, cheapest first. Those with a peer that has no other
    /// channel are left out.
    fn links(&self, node: u32, flip: u32) -> Vec<Link> {
        let link = |into: &u32| {
            let arc = self.arc(into ^ flip);
            let other = self.arc(*into).from;
            let usable = !arc.policy.disabled && self.graph.entering(other).len() > 1;
            usable.then(|| Link { arc: into ^ flip, other, ppm: fee_ppm(arc) })
        };
        let mut links: Vec<Link> = self.graph.entering(node).iter().filter_map(link).collect();
        links.sort_by(|a, b| a.ppm.total_cmp(&b.ppm));
        links
    }

    /// The arc at an index, which must come from this network.
    pub(crate) fn arc(&self, arc_index: u32) -> &Arc {
        &self.graph.arcs()[arc_index as usize]
    }

    pub(crate) fn direction(&self, arc_index: u32) -> ChannelDirection {
        self.graph.direction(arc_index, self.arc(arc_index))
    }

    pub(crate) fn side(&self, arc_index: u32) -> Side {
        (self.arc(arc_index).id, arc_index % 2 == 1)
    }

    pub(crate) fn arc_index(&self, (id, back): Side) -> Option<u32> {
        self.arcs.get(&id).map(|arc_index| arc_index ^ u32::from(back))
    }

    /// One of a channel's two arcs: the one that leaves the node with the smaller key.
    pub(crate) fn forward_arc(&self, id: u64) -> Option<u32> {
        self.arcs.get(&id).copied()
    }

    pub(crate) fn node(&self, key: NodeKey) -> Option<u32> {
        self.graph.node(&key)
    }

    pub(crate) fn sender(&self, arc_index: u32) -> NodeKey {
        self.graph.key(self.arc(arc_index).from)
    }

    /// The other end of one of a member's channels.
    pub(crate) fn peer(&self, member: NodeKey, channel: ChannelId) -> Option<NodeKey> {
        let outgoing = self.leaving_by(channel, self.node(member)?)?;
        Some(self.sender(outgoing ^ 1))
    }

    /// The direction in which a channel leaves a node.
    pub(crate) fn leaving_by(&self, channel: ChannelId, node: u32) -> Option<u32> {
        let first = self.forward_arc(channel.0)?;
        [first, first ^ 1].into_iter().find(|arc_index| self.arc(*arc_index).from == node)
    }

    /// Replaces a policy with the one from a failure message.
    pub(crate) fn correct(&mut self, side: Side, policy: Policy) {
        let Some(arc_index) = self.arc_index(side) else { return };
        self.graph.correct(arc_index, policy);
        let Arc { from, to, .. } = *self.arc(arc_index);
        self.leaving[from as usize] = self.links(from, LEAVING);
        self.entering[to as usize] = self.links(to, ENTERING);
    }
}
