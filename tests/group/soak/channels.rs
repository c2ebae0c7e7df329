//! Reads balances and announced limits from the nodes, never from the agents.

use crate::harness::Harness;
use debal_nodes::lnd::{list, number, text};
use serde_json::Value;

/// One end's `max_htlc`, as a node's graph has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Limit {
    pub(super) msat: u64,
    /// The timestamp of its channel update.
    pub(super) updated_s: u64,
    /// Whether that update disables the channel, as lnd does for 19 minutes after repeated outages.
    pub(super) is_disabled: bool,
}

/// A node's side of one of its channels.
#[derive(Clone, Debug)]
pub(super) struct Side {
    pub(super) node: usize,
    pub(super) peer: usize,
    pub(super) channel: u64,
    pub(super) local_sat: u64,
    pub(super) spendable_sat: u64,
    pub(super) is_active: bool,
    pub(super) has_htlcs: bool,
    /// `None` until the node's graph has the channel.
    pub(super) limit: Option<Limit>,
}

impl Harness {
    /// Returns `Null` while the node does not respond.
    pub(super) fn query(&self, node: usize, path: &str) -> Value {
        self.runtime.block_on(self.network.members[node].rest.get(path)).unwrap_or_default()
    }

    pub(super) fn node_of(&self, key: &str) -> Option<usize> {
        self.network.members.iter().position(|member| member.key == key)
    }

    /// The node's sides of its channels. The list is empty while the node does not respond.
    pub(super) fn sides(&self, node: usize) -> Vec<Side> {
        let graph = self.query(node, "/v1/graph");
        let side = |channel: &Value| {
            let id = number(channel, "chan_id");
            let local_sat = number(channel, "local_balance");
            let reserve_sat = number(&channel["local_constraints"], "chan_reserve_sat");

            Side {
                node,
                peer: self.node_of(text(channel, "remote_pubkey")).unwrap(),
                channel: id,
                local_sat,
                spendable_sat: local_sat.saturating_sub(reserve_sat),
                is_active: channel["active"] == true,
                has_htlcs: list(channel, "pending_htlcs").next().is_some(),
                limit: limit_in(&graph, id, self.key(node)),
            }
        };
        list(&self.query(node, "/v1/channels"), "channels").map(side).collect()
    }
}

/// The limit that the node `key` has announced for a channel.
pub(super) fn limit_in(graph: &Value, channel: u64, key: &str) -> Option<Limit> {
    let edge = list(graph, "edges").find(|edge| number(edge, "channel_id") == channel)?;
    let policy = &edge[if edge["node1_pub"] == key { "node1_policy" } else { "node2_policy" }];

    policy.is_object().then(|| Limit {
        msat: number(policy, "max_htlc_msat"),
        updated_s: number(policy, "last_update"),
        is_disabled: policy["disabled"] == true,
    })
}
