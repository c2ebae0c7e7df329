//! The state of the scripted node, in LND's own message types.

use crate::lnd_fake::proto::{lnrpc, routerrpc};
use std::collections::BTreeMap;

/// The node's startup state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wallet {
    /// The wallet waits for its password.
    Locked,
    /// The RPC server is starting.
    Starting,
    /// The node serves calls.
    Ready,
}

/// An open channel and both policies.
#[derive(Clone, Debug, PartialEq)]
pub struct OpenChannel {
    /// The channel as `ListChannels` shows it.
    pub channel: lnrpc::Channel,
    /// Our policy; without one the whole fee report fails.
    pub ours: Option<lnrpc::RoutingPolicy>,
    /// The peer's policy, if it ever announced one.
    pub theirs: Option<lnrpc::RoutingPolicy>,
    /// Whether the channel is in the node's graph.
    pub in_graph: bool,
    /// Whether the fee report lists the channel.
    pub in_fee_report: bool,
}

/// The scripted node.
#[derive(Clone, Debug)]
pub struct Node {
    /// The version string, which determines the methods and fields that the node supports.
    pub version: String,
    /// The node's key.
    pub key: String,
    /// The node's alias.
    pub alias: String,
    /// The block height.
    pub block_height: u32,
    /// Unix seconds by the node's clock, for `last_update`.
    pub clock_s: u32,
    /// The startup state.
    pub wallet: Wallet,
    /// The number of upcoming `GetInfo` responses that report the node as not synced. A real node
    /// does so for a moment after each block.
    pub behind_answers: u32,
    /// The ids of own channels that the graph has marked as zombies.
    pub zombies: Vec<u64>,
    /// LND's option `accept-positive-inbound-fees`.
    pub accept_positive_inbound: bool,
    /// Open channels.
    pub channels: Vec<OpenChannel>,
    /// The channel points of unconfirmed channels.
    pub pending: Vec<String>,
    /// Closed channels.
    pub closed: Vec<lnrpc::ChannelCloseSummary>,
    /// Nodes of the graph by key, counted as `GetNodeInfo` counts them.
    pub nodes: BTreeMap<String, lnrpc::NodeInfo>,
    /// The channels between other nodes.
    pub foreign_edges: Vec<lnrpc::ChannelEdge>,
    /// Settled forwards, oldest first.
    pub forwards: Vec<lnrpc::ForwardingEvent>,
    /// The fee income of the last day, week and month.
    pub earned_sat: [u64; 3],
    /// The wallet's transactions.
    pub transactions: Vec<lnrpc::Transaction>,
    /// Satoshis per 1,000 weight units by confirmation target.
    pub fee_estimates: BTreeMap<i32, i64>,
    /// The response to `GetNetworkInfo`.
    pub network: lnrpc::NetworkInfo,
    /// The HTLC events that every subscriber gets after its subscription is confirmed.
    pub htlc_events: Vec<routerrpc::HtlcEvent>,
}

impl Node {
    /// `(major, minor)` of the version.
    pub(crate) fn version(&self) -> (u32, u32) {
        let mut parts = self.version.split(['.', '-']).map(|part| part.parse().unwrap_or(0));
        (parts.next().unwrap_or(0), parts.next().unwrap_or(0))
    }

    /// The channel with this id.
    pub fn channel(&mut self, chan_id: u64) -> &mut OpenChannel {
        let found = self.channels.iter_mut().find(|open| open.channel.chan_id == chan_id);
        found.unwrap_or_else(|| panic!("the scripted node has no channel {chan_id}"))
    }

    /// Our policy of a channel, which must have one.
    pub fn policy(&mut self, chan_id: u64) -> &mut lnrpc::RoutingPolicy {
        self.channel(chan_id).ours.as_mut().expect("a policy of ours")
    }

    /// The id by which the graph knows a channel: the real one, once a public channel has it.
    fn graph_id(open: &OpenChannel) -> u64 {
        match open.channel.zero_conf_confirmed_scid {
            id if id != 0 && !open.channel.private => id,
            _ => open.channel.chan_id,
        }
    }

    /// An open channel as the graph shows it.
    pub(crate) fn edge(&self, open: &OpenChannel) -> lnrpc::ChannelEdge {
        let peer = &open.channel.remote_pubkey;
        let ours = &open.ours;
        let theirs = &open.theirs;
        let we_are_first = self.key < *peer;
        let (node1, node2) = if we_are_first { (&self.key, peer) } else { (peer, &self.key) };
        let (policy1, policy2) = if we_are_first { (ours, theirs) } else { (theirs, ours) };
        let as_reported = |policy: &Option<lnrpc::RoutingPolicy>| {
            policy.map(|mut policy| {
                if self.version() < (0, 18) {
                    policy.inbound_fee_base_msat = 0;
                    policy.inbound_fee_rate_milli_msat = 0;
                }
                policy
            })
        };
        lnrpc::ChannelEdge {
            channel_id: Self::graph_id(open),
            chan_point: open.channel.channel_point.clone(),
            last_update: self.clock_s,
            node1_pub: node1.clone(),
            node2_pub: node2.clone(),
            capacity: open.channel.capacity,
            node1_policy: as_reported(policy1),
            node2_policy: as_reported(policy2),
        }
    }

    /// The channel with this id, if the graph knows it.
    pub(crate) fn find_edge(&self, chan_id: u64) -> Option<lnrpc::ChannelEdge> {
        let ours = self.channels.iter().find(|open| Self::graph_id(open) == chan_id);
        match ours {
            Some(open) => open.in_graph.then(|| self.edge(open)),
            None => self.foreign_edges.iter().find(|edge| edge.channel_id == chan_id).cloned(),
        }
    }

    /// Every channel the graph knows, ours first.
    pub(crate) fn edges(&self) -> Vec<lnrpc::ChannelEdge> {
        let ours = self.channels.iter().filter(|open| open.in_graph).map(|open| self.edge(open));
        ours.chain(self.foreign_edges.iter().cloned()).collect()
    }
}
