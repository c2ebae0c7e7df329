//! Measures the liquidity that rebalancing has restored: the amount by which each circular payment
//! reduces the members' shortfall below half their channels' capacity.
//!
//! Comparing the balances of runs with and without rebalancing would mostly measure chance, because
//! senders choose different routes in each run, even where nothing is rebalanced.

use debal_lightning::ldk::wire::routing::RouteHtlc;
use debal_plan::topology::Graph;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// Every channel end as its node, its balance and the capacity, in msat.
pub(super) fn ends(graph: &Graph, first_msat: &[u64]) -> impl Iterator<Item = (usize, u64, u64)> {
    graph.channels.iter().zip(first_msat).flat_map(|(channel, first)| {
        let [a, b] = channel.ends;
        let capacity = channel.capacity_msat();
        [(a, *first, capacity), (b, capacity.saturating_sub(*first), capacity)]
    })
}

/// The shortfall of the members' channels below half their capacity.
pub(super) fn shortfall_msat(graph: &Graph, members: &[usize], first_msat: &[u64]) -> u64 {
    let own = ends(graph, first_msat).filter(|(node, ..)| members.contains(node));
    own.map(|(_, local, capacity)| (capacity / 2).saturating_sub(local)).sum()
}

/// The share of the members' channels in which they have less than a tenth of the capacity.
pub(super) fn depleted_ratio(graph: &Graph, members: &[usize], first_msat: &[u64]) -> f64 {
    let own = || ends(graph, first_msat).filter(|(node, ..)| members.contains(node));
    let depleted = own().filter(|(_, local, capacity)| *local < capacity / 10);
    crate::measure::ratio(depleted.count() as u64, own().count() as u64)
}

/// Sums the reduction of the members' shortfall by each circular payment.
#[derive(Default)]
pub(super) struct RestoredLiquidity {
    pub(super) msat: i64,
    /// The balance of each channel's first end at the last sample, with the circular payments since
    /// then applied.
    first_msat: Vec<u64>,
    /// The routes of each sender's payments that have been counted. The routes are kept, and not
    /// just their number, because a node lists them in no fixed order.
    counted: BTreeMap<usize, Vec<Vec<RouteHtlc>>>,
}

impl RestoredLiquidity {
    pub(super) fn set_balances(&mut self, first_msat: &[u64]) {
        first_msat.clone_into(&mut self.first_msat);
    }

    /// Adds the effect of each of a sender's successful circular payments that has not been counted
    /// yet. `keys` has the Lightning key of every node.
    pub(super) fn count(
        &mut self,
        (graph, keys, members): (&Graph, &[NodeKey], &[usize]),
        sender: usize,
        routes: &[Vec<RouteHtlc>],
    ) {
        let mut counted = self.counted.insert(sender, routes.to_vec()).unwrap_or_default();
        let is_new = |route: &&Vec<RouteHtlc>| {
            let known = counted.iter().position(|known| known == *route);
            known.map(|at| counted.swap_remove(at)).is_none()
        };
        let before_msat = shortfall_msat(graph, members, &self.first_msat);
        for htlc in routes.iter().filter(is_new).flatten() {
            let mut channels = graph.channels.iter().zip(&mut self.first_msat);
            let Some((channel, first)) = channels.find(|(channel, _)| channel.id == htlc.channel)
            else {
                continue;
            };
            *first = if keys[channel.ends[0]] == htlc.to {
                (*first + htlc.amount_msat).min(channel.capacity_msat())
            } else {
                first.saturating_sub(htlc.amount_msat)
            };
        }
        let after_msat = shortfall_msat(graph, members, &self.first_msat);
        self.msat += before_msat.cast_signed() - after_msat.cast_signed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payment_counts_once_and_only_up_to_half_the_capacity() {
        let graph = debal_plan::topology::embedded().unwrap();
        let keys: Vec<_> = (0..12).map(|node| NodeKey([node; 33])).collect();
        let channel = &graph.channels[0];
        let mut restored = RestoredLiquidity::default();
        let member = channel.ends[0];
        let half_msat = channel.capacity_msat() / 2;
        let mut first_msat: Vec<_> =
            graph.channels.iter().map(|channel| channel.capacity_msat() / 2).collect();
        first_msat[0] -= 30_000;
        restored.set_balances(&first_msat);
        let htlc = |to: usize, amount_msat| {
            vec![RouteHtlc { channel: channel.id, to: keys[to], amount_msat, cltv_delta: 0 }]
        };
        let mut routes = vec![htlc(member, 50_000)];
        for _ in 0..2 {
            restored.count((&graph, &keys, &[member]), member, &routes);
            assert_eq!(restored.msat, 30_000);
        }
        routes.insert(0, htlc(channel.ends[1], half_msat));
        restored.count((&graph, &keys, &[member]), member, &routes);
        assert_eq!(restored.msat, 50_000 - half_msat.cast_signed());
    }
}
