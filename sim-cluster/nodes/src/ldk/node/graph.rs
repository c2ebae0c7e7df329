//! Describes the public graph and the node's own channels for the control API, and announces the
//! node's alias.

use super::Node;
use super::open::fields;
use debal_lightning::ldk::wire::routing::{
    ChannelDetails, ChannelPolicy, Graph, GraphEdge, PendingHtlc,
};
use debal_types::{ChannelId, NodeKey};
use lightning::ln::channel_state;
use lightning::routing::gossip::{ChannelUpdateInfo, NodeId, NodeInfo};

pub(super) const fn policy(update: &ChannelUpdateInfo) -> ChannelPolicy {
    ChannelPolicy {
        base_msat: update.fees.base_msat,
        ppm: update.fees.proportional_millionths,
        cltv_delta: update.cltv_expiry_delta,
        min_msat: update.htlc_minimum_msat,
        max_msat: update.htlc_maximum_msat,
        disabled: !update.enabled,
    }
}

fn alias(node: &NodeInfo) -> Option<String> {
    node.announcement_info.as_ref().map(|info| info.alias().to_string())
}

impl Node {
    /// Broadcasts a node announcement if the node is in its own graph, but has no alias there yet.
    /// A node enters the graph only once one of its channels is announced.
    pub(super) fn announce_alias(&self) {
        let own_alias = self.graph.read_only().node(&NodeId::from_pubkey(&self.key)).map(alias);
        let is_in_graph_without_alias = own_alias == Some(None);
        if is_in_graph_without_alias {
            let mut alias = [0; 32];
            alias.iter_mut().zip(self.options.alias.bytes()).for_each(|(to, byte)| *to = byte);
            let color = [0; 3];
            self.peers.broadcast_node_announcement(color, alias, Vec::new());
        }
    }

    /// The announced channels in the order of their ids, and the aliases of the nodes.
    pub(super) fn public_graph(&self) -> Graph {
        let graph = self.graph.read_only();
        let key = |node: &NodeId| NodeKey(*node.as_array());
        let edges = graph.channels().unordered_iter().map(|(id, channel)| GraphEdge {
            channel: ChannelId(*id),
            capacity_sat: channel.capacity_sats.unwrap_or_default(),
            ends: [key(&channel.node_one), key(&channel.node_two)],
            policies: [&channel.one_to_two, &channel.two_to_one]
                .map(|update| update.as_ref().map(policy)),
        });
        let mut edges: Vec<GraphEdge> = edges.collect();
        edges.sort_by_key(|edge| edge.channel);

        let nodes = graph.nodes().unordered_iter();
        let aliases = nodes.filter_map(|(id, node)| Some((key(id), alias(node)?))).collect();
        Graph { edges, aliases }
    }

    /// The open channels, in the order of their ids.
    pub(super) fn channel_details(&self) -> Vec<ChannelDetails> {
        let channels = self.manager.list_channels();
        let mut all: Vec<_> = channels.iter().filter_map(|channel| self.details(channel)).collect();
        all.sort_by_key(|channel| channel.fields.channel);
        all
    }

    fn details(&self, channel: &channel_state::ChannelDetails) -> Option<ChannelDetails> {
        let fields = fields(channel)?;
        let policy = self.own_policy(channel)?;
        let peer = &channel.counterparty;
        let capacity_msat = fields.capacity_msat.0;

        let incoming = channel.pending_inbound_htlcs.iter().map(|htlc| PendingHtlc {
            incoming: true,
            amount_msat: htlc.amount_msat,
            expiry: htlc.cltv_expiry,
        });
        let outgoing = channel.pending_outbound_htlcs.iter().map(|htlc| PendingHtlc {
            incoming: false,
            amount_msat: htlc.amount_msat,
            expiry: htlc.cltv_expiry,
        });

        let graph = self.graph.read_only();
        let peer_alias = graph.node(&NodeId::from_pubkey(&peer.node_id)).and_then(alias);
        Some(ChannelDetails {
            fields,
            peer_alias: peer_alias.unwrap_or_default(),
            announced: channel.is_announced,
            initiator: channel.is_outbound,
            reserves_sat: [
                channel.unspendable_punishment_reserve.unwrap_or_default(),
                peer.unspendable_punishment_reserve,
            ],
            policy,
            peer_policy: peer.forwarding_info.as_ref().map(|info| ChannelPolicy {
                base_msat: info.fee_base_msat,
                ppm: info.fee_proportional_millionths,
                cltv_delta: info.cltv_expiry_delta,
                min_msat: channel.inbound_htlc_minimum_msat.unwrap_or_default(),
                max_msat: channel.inbound_htlc_maximum_msat.unwrap_or(capacity_msat),
                disabled: false,
            }),
            htlcs: incoming.chain(outgoing).collect(),
        })
    }
}
