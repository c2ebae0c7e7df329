//! Adds the members' private channels to the planner's graph, and translates their ids for sending
//! (U3).
//!
//! Within the group, a private channel has a name: a made-up channel id that all members use. An
//! onion needs the id that the forwarding node knows instead.

use crate::search::graph::{Edge, Hop, Policy};
use debal_protocol::cycles::private::{AgreedChannel, Forwarding};
use debal_types::ChannelId;
use std::collections::BTreeMap;

/// Private channels by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrivateGraph {
    /// The channels.
    pub channels: BTreeMap<ChannelId, AgreedChannel>,
    /// For each of our own private channels, maps its name to the id that our node uses for it.
    pub own_ids: BTreeMap<ChannelId, ChannelId>,
}

fn policy(Forwarding { policy, inbound_msat, inbound_ppm, .. }: Forwarding) -> Policy {
    // A member could state any numbers here, so cap them at the largest that public gossip can
    // express.
    let bounded = |index: u64| index.min(u32::MAX.into());
    Policy {
        base_msat: bounded(policy.base_msat),
        ppm: bounded(policy.ppm),
        delta: policy.cltv_delta.min(u16::MAX.into()),
        min_msat: policy.min_msat,
        max_msat: policy.max_msat,
        disabled: policy.disabled,
        inbound_msat: inbound_msat.into(),
        inbound_ppm: inbound_ppm.into(),
    }
}

impl PrivateGraph {
    /// The channels as graph edges, each with its name as its id.
    pub fn edges(&self) -> impl Iterator<Item = Edge> {
        self.channels.values().map(|channel| Edge {
            id: channel.name.0,
            capacity_sat: channel.capacity_sat.min(u64::MAX / 1_000_000),
            ends: channel.ends.map(Into::into),
            policies: channel.forwarding.map(|forwarding| Some(policy(forwarding))),
        })
    }

    /// Replaces the names in a route by the ids that the nodes know.
    ///
    /// Aliases of different channels can be equal, so a peer's alias could be mistaken for another
    /// channel of ours. A hop on our own channel therefore gets our node's id in both directions,
    /// and the node's client then looks up the peer's alias for that channel.
    pub fn resolve(&self, hops: &mut [Hop]) {
        for hop in hops {
            let name = ChannelId(hop.id);
            let Some(channel) = self.channels.get(&name) else { continue };
            let [first, second] = channel.forwarding;
            let sender = if channel.ends[0] == hop.to { second } else { first };
            hop.id = self.own_ids.get(&name).map_or(sender.id, |own| own.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::rebate_route;
    use debal_protocol::cycles::FeePolicy;
    use debal_protocol::cycles::private::private_name;
    use debal_types::NodeKey;
    use std::collections::BTreeSet;

    fn key(node: u8) -> NodeKey {
        NodeKey([node; 33])
    }

    fn name(node: u8) -> ChannelId {
        private_name(&format!("{node}:0"))
    }

    /// The nodes 1 to 7, as node 1 knows them. Each forwards to the next by the same alias, 70.
    fn ring() -> PrivateGraph {
        let policy = FeePolicy {
            base_msat: 1_000,
            cltv_delta: 80,
            max_msat: u64::MAX,
            ..FeePolicy::default()
        };
        let channel = |node: u8| AgreedChannel {
            name: name(node),
            capacity_sat: 1_000_000,
            ends: [key(node), key(node % 7 + 1)],
            forwarding: [70, 71].map(|id| Forwarding { id, policy, ..Forwarding::default() }),
        };
        PrivateGraph {
            channels: (1..=7).map(|node| (name(node), channel(node))).collect(),
            own_ids: [(name(1), ChannelId(11)), (name(7), ChannelId(17))].into(),
        }
    }

    /// The id, amount and delta of each hop of a rebate of 500 sat from node 1 to node 4.
    fn route(max_fee_msat: u64, avoided: &[u8]) -> Option<Vec<(u64, u64, u32)>> {
        let ring = ring();
        let avoided: BTreeSet<u64> = avoided.iter().map(|node| name(*node).0).collect();
        let edges: Vec<Edge> = ring.edges().filter(|edge| !avoided.contains(&edge.id)).collect();
        let mut hops = rebate_route(&edges, key(1), key(4), 500_000, max_fee_msat)?;
        ring.resolve(&mut hops);
        Some(hops.iter().map(|hop| (hop.id, hop.amount_msat, hop.delta)).collect())
    }

    #[test]
    fn a_rebate_takes_the_cheaper_way_round_within_its_fee_limit() {
        let short = vec![(11, 502_000, 160), (70, 501_000, 80), (70, 500_000, 0)];
        assert_eq!(route(8_000, &[]), Some(short));

        let long =
            vec![(17, 503_000, 240), (71, 502_000, 160), (71, 501_000, 80), (71, 500_000, 0)];
        assert_eq!(route(3_000, &[2]), Some(long));
        assert_eq!(route(2_999, &[2]), None);
    }
}
