//! The public channel graph: nodes, channels and the policies of both ends.
//!
//! Anyone can announce these entries, so an invalid one is skipped instead of failing the whole
//! list.

use crate::lnd::convert::{MAX_ALIAS_CHARS, ResponseParser};
use crate::lnd::error::Result;
use crate::lnd::proto::lnrpc;
use crate::lnd::types::ChannelPoint;
use debal_text::printable;
use debal_types::NodeKey;

/// A fee for HTLCs that arrive over a channel. A negative value is a discount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InboundFee {
    /// The base fee.
    pub base_msat: i32,
    /// The proportional fee, in parts per million.
    pub rate_ppm: i32,
}

/// The fees and limits that one end of a channel sets for forwarding over it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The base fee.
    pub base_fee_msat: u64,
    /// The proportional fee, in parts per million.
    pub fee_rate_ppm: u64,
    /// The CLTV delta: the blocks between the incoming and the outgoing expiry.
    pub time_lock_delta: u32,
    /// The smallest HTLC.
    pub min_htlc_msat: u64,
    /// The largest HTLC.
    pub max_htlc_msat: u64,
    /// Whether this direction is disabled.
    pub disabled: bool,
    /// The inbound fee; zero on nodes before 0.18.
    pub inbound: InboundFee,
}

impl Policy {
    fn read(raw: &lnrpc::RoutingPolicy) -> Self {
        Self {
            base_fee_msat: announced(raw.fee_base_msat),
            // lnd's name says "milli msat"; the value is plain ppm.
            fee_rate_ppm: announced(raw.fee_rate_milli_msat),
            time_lock_delta: raw.time_lock_delta,
            // Announced as an unsigned number; lnd passes its bits through a signed one.
            min_htlc_msat: raw.min_htlc.cast_unsigned(),
            max_htlc_msat: raw.max_htlc_msat,
            disabled: raw.disabled,
            inbound: InboundFee {
                base_msat: raw.inbound_fee_base_msat,
                rate_ppm: raw.inbound_fee_rate_milli_msat,
            },
        }
    }
}

/// Converts a fee to its announced value. lnd accepts a negative fee and announces its low 32 bits,
/// which others read as a very large fee.
fn announced(fee: i64) -> u64 {
    u64::try_from(fee).unwrap_or_else(|_| u64::from(fee as u32))
}

/// A channel with the policies of both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edge {
    /// The short channel id.
    pub channel_id: u64,
    /// The funding output.
    pub point: ChannelPoint,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// The smaller key.
    pub node1: NodeKey,
    /// The larger key.
    pub node2: NodeKey,
    /// The policy of `node1`; `None` if it has announced none.
    pub policy1: Option<Policy>,
    /// The policy of `node2`.
    pub policy2: Option<Policy>,
}

impl Edge {
    pub(crate) fn read(parser: ResponseParser, raw: &lnrpc::ChannelEdge) -> Result<Self> {
        let policy = |raw: &Option<lnrpc::RoutingPolicy>| raw.as_ref().map(Policy::read);
        Ok(Self {
            channel_id: raw.channel_id,
            point: parser.parsed(&raw.chan_point, "channel point")?,
            capacity_sat: parser.unsigned(raw.capacity, "capacity")?,
            node1: parser.parsed(&raw.node1_pub, "node key")?,
            node2: parser.parsed(&raw.node2_pub, "node key")?,
            policy1: policy(&raw.node1_policy),
            policy2: policy(&raw.node2_policy),
        })
    }

    /// The policy of `node`; `None` if it has announced none, or is not an end of this channel.
    pub fn policy_of(&self, node: &NodeKey) -> Option<&Policy> {
        match node {
            node if *node == self.node1 => self.policy1.as_ref(),
            node if *node == self.node2 => self.policy2.as_ref(),
            _ => None,
        }
    }

    /// The policy of the end that is not `node`.
    pub fn policy_of_peer(&self, node: &NodeKey) -> Option<&Policy> {
        self.other(node).and_then(|peer| self.policy_of(&peer))
    }

    /// The end that is not `node`; `None` if `node` is no end.
    pub fn other(&self, node: &NodeKey) -> Option<NodeKey> {
        match node {
            node if *node == self.node1 => Some(self.node2),
            node if *node == self.node2 => Some(self.node1),
            _ => None,
        }
    }
}

/// A node of the graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GraphNode {
    /// The node's public key.
    pub node: NodeKey,
    /// The node's alias; empty if it has announced none.
    pub alias: String,
    /// The number of the node's channels; 0 in a [`Graph`].
    pub channels: u32,
    /// The total capacity of those channels; 0 in a [`Graph`].
    pub capacity_sat: u64,
    /// The node's channels, if they were requested.
    pub edges: Vec<Edge>,
}

impl GraphNode {
    pub(crate) fn read(parser: ResponseParser, raw: &lnrpc::NodeInfo) -> Result<Self> {
        let node = raw.node.as_ref().ok_or_else(|| parser.invalid("no node"))?;
        Ok(Self {
            channels: raw.num_channels,
            capacity_sat: parser.unsigned(raw.total_capacity, "capacity")?,
            edges: raw.channels.iter().filter_map(|e| Edge::read(parser, e).ok()).collect(),
            ..Self::announced(parser, node)?
        })
    }

    fn announced(parser: ResponseParser, raw: &lnrpc::LightningNode) -> Result<Self> {
        Ok(Self {
            node: parser.parsed(&raw.pub_key, "node key")?,
            alias: printable(&raw.alias, MAX_ALIAS_CHARS),
            channels: 0,
            capacity_sat: 0,
            edges: Vec::new(),
        })
    }
}

/// The whole graph.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Graph {
    /// Nodes; their channels are in `edges`.
    pub nodes: Vec<GraphNode>,
    /// Channels.
    pub edges: Vec<Edge>,
    /// The number of invalid entries that were skipped.
    pub skipped: usize,
}

impl Graph {
    pub(crate) fn read(parser: ResponseParser, raw: &lnrpc::ChannelGraph) -> Self {
        let read = |node| GraphNode::announced(parser, node).ok();
        let nodes: Vec<GraphNode> = raw.nodes.iter().filter_map(read).collect();
        let edges: Vec<Edge> =
            raw.edges.iter().filter_map(|edge| Edge::read(parser, edge).ok()).collect();
        let skipped = raw.nodes.len() + raw.edges.len() - nodes.len() - edges.len();
        Self { nodes, edges, skipped }
    }
}
