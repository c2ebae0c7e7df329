//! Accounts for splices: adjusts our channel's balances while one is pending, and limits the
//! channels in the graph that a recent splice may have replaced.

use super::node::LocalChannel;
use crate::search::graph::{Edge, Hop};
use debal_lightning::cln::payments::splice::SpliceEffect;
use debal_liquidity::status::PendingSplice;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// Core Lightning keeps a spent channel in its graph for this many blocks (BOLT 7).
const SPENT_BLOCKS: u64 = 72;

impl LocalChannel {
    /// Adjusts the capacity and the balances, which the node reports for the current funding
    /// transaction, for a pending splice.
    #[must_use]
    pub(crate) fn with_splice(mut self, splice: Option<SpliceEffect>) -> Self {
        let Some(splice) = splice else { return self };
        let msat = |sat: u64| sat.saturating_mul(1_000);

        self.capacity_sat = splice.capacity_msat / 1_000;
        self.local_sat = self.local_sat.saturating_sub(splice.local_loss_msat / 1_000);
        self.can_send_sat = splice.sendable_msat(msat(self.can_send_sat)) / 1_000;
        self.can_receive_sat = splice.receivable_msat(msat(self.can_receive_sat)) / 1_000;

        self.splice = Some(PendingSplice { incoming_msat: msat(splice.local_gain_msat / 1_000) });
        self
    }

    /// The amount that a pending splice will add to the local balance.
    pub fn splice_in_sat(&self) -> u64 {
        self.splice.map_or(0, |splice| splice.incoming_msat / 1_000)
    }
}

/// Checks the first and last hop of a circular route, which use our own channels. Returns a hop's
/// position if its channel has a pending splice, and lacks the liquidity for the HTLC.
pub(crate) fn uncovered_hop(channels: &[LocalChannel], hops: &[Hop]) -> Option<usize> {
    let exceeds = |position: usize, liquidity_sat: fn(&LocalChannel) -> u64| {
        let hop = hops.get(position)?;
        let channel = channels.iter().find(|channel| channel.id == hop.id)?;
        let is_covered = hop.amount_msat <= liquidity_sat(channel).saturating_mul(1_000);
        (channel.splice.is_some() && !is_covered).then_some(position)
    };

    exceeds(0, |channel| channel.can_send_sat)
        .or_else(|| exceeds(hops.len().checked_sub(1)?, |channel| channel.can_receive_sat))
}

/// Limits each channel to the capacity of any smaller one that may have replaced it.
///
/// Gossip does not link a splice to the channel that it has spent, and that channel stays listed as
/// active. So every recent channel may be the successor of an older one between the same nodes.
/// `edges` are in the order of their ids.
pub(crate) fn limit_replaced<'a>(
    edges: impl DoubleEndedIterator<Item = &'a mut Edge>,
    height: u32,
) {
    let mut successors_sat: BTreeMap<[NodeKey; 2], u64> = BTreeMap::new();

    // A short channel id begins with its block, so this visits the newest channels first.
    for edge in edges.rev() {
        if let Some(successor_sat) = successors_sat.get(&edge.ends) {
            edge.capacity_sat = edge.capacity_sat.min(*successor_sat);
            for policy in edge.policies.iter_mut().flatten() {
                policy.max_msat = policy.max_msat.min(successor_sat.saturating_mul(1_000));
            }
        }
        if (edge.id >> 40) + SPENT_BLOCKS >= u64::from(height) {
            successors_sat.insert(edge.ends, edge.capacity_sat);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_smaller_channel_limits_an_older_one() {
        let capacities = |newer_sat: u64, height: u32| {
            let edge = |block: u64, capacity_sat: u64| {
                let ends = [NodeKey([2; 33]), NodeKey([3; 33])];
                Edge { id: block << 40, capacity_sat, ends, policies: [None; 2] }
            };
            let mut edges = [edge(100, 5_000), edge(900, newer_sat)];
            limit_replaced(edges.iter_mut(), height);
            edges.map(|edge| edge.capacity_sat)
        };

        assert_eq!(capacities(2_000, 972), [2_000, 2_000]);
        assert_eq!(capacities(2_000, 973), [5_000, 2_000]);
        assert_eq!(capacities(9_000, 907), [5_000, 9_000]);
    }
}
