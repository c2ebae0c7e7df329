//! The channels with one peer count as one, because the node forwards over whichever has the
//! balance. A channel on which the operator has set a target is managed by itself.

use crate::survey::Survey;
use debal_liquidity::{ChannelState, Deficit, Need, Origin, Reason};
use debal_rebalance::engine::node::Channel;
use debal_rebalance::search::graph::Key;
use std::cmp::Reverse;
use std::collections::BTreeSet;

impl Survey<'_> {
    fn has_own_target(&self, id: u64, peer: &Key) -> bool {
        let settings = self.policy.settings.channel(id, peer);
        settings.target_ppm.is_some() || settings.target_sat.is_some()
    }

    pub(crate) fn pools(&self, peer: &Key) -> bool {
        self.policy.effects(peer).pools_parallel_channels
    }

    /// The candidate source channels for `target`: all others, except parallel channels that are
    /// managed as one with it.
    pub(crate) fn possible_sources(&self, target: u64) -> impl Iterator<Item = &Channel> {
        let excluded_peer = (self.node.channel(target))
            .filter(|own| self.pools(&own.peer) || !self.has_own_target(own.id, &own.peer))
            .map(|own| own.peer);
        let others = self.node.channels.iter().filter(move |other| other.id != target);
        others.filter(move |other| Some(other.peer) != excluded_peer)
    }

    /// The part of a channel's deficit that its parallel channels do not cover.
    pub(crate) fn uncovered(
        &self,
        channel: &ChannelState,
        mut deficit: Deficit,
    ) -> Result<Deficit, Reason> {
        let parallel: Vec<ChannelState> = (self.channels_with(channel.peer))
            .filter(|other| other.id != channel.id && other.online)
            .collect();
        if parallel.is_empty() || self.has_own_target(channel.id, &channel.peer) {
            return Ok(deficit);
        }

        deficit.amount_sat = deficit.amount_sat.min(self.peer_deficit_sat(channel.peer));
        let unused_sat = (parallel.iter())
            .map(|other| other.can_send_sat.saturating_sub(self.expected_outflow_sat(other.id)))
            .fold(0, u64::saturating_add);
        let least_sat = self.policy.min_payment_sat().max(1);
        if deficit.origin == Origin::Demand
            && !self.policy.effects(&channel.peer).serves_requests
            && unused_sat >= least_sat
        {
            let stock_sat = channel.local_sat.saturating_add(unused_sat);
            let lacking_sat = self.expected_outflow_sat(channel.id).saturating_sub(stock_sat);
            deficit.amount_sat = deficit.amount_sat.min(lacking_sat);
        }

        if deficit.amount_sat < least_sat { Err(Reason::ParallelChannel) } else { Ok(deficit) }
    }

    /// The channels whose needs are dropped for a more valuable need with the same peer. Under
    /// `balance` none is dropped, because loans are planned for all of a peer's channels together.
    pub(crate) fn duplicate_needs<'n>(
        &self,
        needs: impl Iterator<Item = &'n Need>,
    ) -> BTreeSet<u64> {
        let mut needs: Vec<&Need> = needs.collect();
        needs.sort_by_key(|need| Reverse((need.value_msat, need.amount_sat)));
        let mut served_peers = BTreeSet::new();
        (needs.iter().filter_map(|need| self.node.channel(need.channel)))
            .filter(|channel| !self.pools(&channel.peer))
            .filter(|channel| !self.has_own_target(channel.id, &channel.peer))
            .filter(|channel| !served_peers.insert(channel.peer))
            .map(|channel| channel.id)
            .collect()
    }
}
