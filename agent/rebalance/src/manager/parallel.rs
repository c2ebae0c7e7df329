//! Treats the parallel channels with one peer as one pool when a pass computes needs and sources.
//!
//! The node forwards over whichever of them has the balance. Core Lightning does so only among
//! channels with equal fees. A channel on which the operator has set a target is managed by itself.

use crate::engine::node::LocalChannel;
use crate::manager::survey::Survey;
use debal_fees::state::UnsupportedFeature;
use debal_liquidity::{ChannelState, Deficit, Need, Origin, Policy, Reason};
use debal_types::NodeKey;
use std::cmp::Reverse;
use std::collections::BTreeSet;

pub(crate) fn has_own_target(policy: &Policy, id: u64, peer: &NodeKey) -> bool {
    let settings = policy.settings.channel(id, peer);
    settings.target_ppm.is_some() || settings.target_sat.is_some()
}

/// The channels on which a rebalance may arrive instead of its target channel. `pooled` has the
/// other channels of the target's pool.
pub(crate) fn substitutes(policy: &Policy, pooled: &[ChannelState]) -> Vec<u64> {
    let may_receive = |channel: &&ChannelState| {
        let settings = policy.settings.channel(channel.id, &channel.peer);
        settings.check_target(channel.id, channel.height).is_ok()
            && !channel.stuck
            && !has_own_target(policy, channel.id, &channel.peer)
    };
    pooled.iter().filter(may_receive).map(|channel| channel.id).collect()
}

/// Identifies a pool: the channels among which the node chooses when it forwards. The fees are set
/// only on Core Lightning, where channels with different fees are in different pools.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pool {
    peer: NodeKey,
    base_fee_msat: Option<i64>,
    fee_ppm: Option<i64>,
}

impl Survey<'_> {
    fn pool_of(&self, id: u64, peer: NodeKey) -> Pool {
        // See `best_channel` in Core Lightning's `lightningd/peer_htlcs.c`.
        let is_core_lightning = self.state.node.lacks.contains(&UnsupportedFeature::InboundFees);
        let policy = self.local_policy(id).filter(|_| is_core_lightning);
        Pool {
            peer,
            base_fee_msat: policy.map(|policy| policy.base_fee_msat),
            fee_ppm: policy.map(|policy| policy.fee_ppm),
        }
    }

    /// The online channels over which the node forwards in place of `id`, including itself.
    fn pool(&self, id: u64, peer: NodeKey) -> impl Iterator<Item = ChannelState> {
        let pool = self.pool_of(id, peer);
        self.channels_with(peer)
            .filter(move |other| other.online && self.pool_of(other.id, peer) == pool)
    }

    /// The parallel channels whose balance reduces a channel's need.
    pub(crate) fn covering(&self, channel: &ChannelState) -> Vec<ChannelState> {
        if has_own_target(&self.policy, channel.id, &channel.peer) {
            return Vec::new();
        }
        self.pool(channel.id, channel.peer).filter(|other| other.id != channel.id).collect()
    }

    /// Whether a channel's fees keep the node from using a parallel channel in its place.
    pub(crate) fn has_unequal_fees(&self, channel: &LocalChannel) -> bool {
        let pool = self.pool_of(channel.id, channel.peer);
        self.listed_with(channel.peer).any(|other| self.pool_of(other.id, other.peer) != pool)
    }

    /// Whether the combined local balance of a channel's pool is at least the threshold theta. A
    /// loan may take one channel of the pool below theta, and the node must not pay to undo that.
    pub(crate) fn has_pooled_outbound(&self, id: u64) -> bool {
        self.node.channel(id).is_some_and(|own| {
            self.pools(&own.peer)
                && self.reach_theta(self.pool(id, own.peer), |channel| channel.local_sat)
        })
    }

    /// Whether the combined remote balance of the online channels with this channel's peer is at
    /// least theta. The peer chooses the channel for an incoming payment, whatever our fees are.
    pub(crate) fn has_pooled_inbound(&self, id: u64) -> bool {
        self.node.channel(id).is_some_and(|own| {
            let online = self.channels_with(own.peer).filter(|channel| channel.online);
            self.pools(&own.peer)
                && self.reach_theta(online, |channel| {
                    channel.capacity_sat.saturating_sub(channel.local_sat)
                })
        })
    }

    /// Whether there are several `channels`, and their combined balance on one `side` is at least
    /// theta of their combined capacity.
    fn reach_theta(
        &self,
        channels: impl Iterator<Item = ChannelState>,
        side: fn(&ChannelState) -> u64,
    ) -> bool {
        let channels: Vec<ChannelState> = channels.collect();
        let capacity_sat =
            channels.iter().map(|channel| channel.capacity_sat).fold(0, u64::saturating_add);
        let side_sat = channels.iter().map(side).fold(0, u64::saturating_add);
        channels.len() > 1 && side_sat >= self.policy.thresholds.theta_sat(capacity_sat)
    }

    /// The amount by which the channels of a pool together are below their targets.
    pub(crate) fn pool_deficit_sat(&self, member: &ChannelState) -> u64 {
        let sum = |amount: &dyn Fn(&ChannelState) -> u64| {
            let pool = self.pool(member.id, member.peer);
            pool.map(|channel| amount(&channel)).fold(0, u64::saturating_add)
        };
        let expected_sat = sum(&|channel| channel.local_sat.saturating_add(channel.pending_sat));
        sum(&|channel| self.target_sat(channel)).saturating_sub(expected_sat)
    }

    /// Whether the goal that applies to `peer` gives its parallel channels one combined balance.
    pub(crate) fn pools(&self, peer: &NodeKey) -> bool {
        self.policy.effects(peer).pools_parallel_channels
    }

    /// The candidate source channels for `target`: all others, except parallel channels that are
    /// managed as one with it.
    pub(crate) fn possible_sources(&self, target: u64) -> impl Iterator<Item = &LocalChannel> {
        // The target's pool is excluded, unless the target is managed by itself.
        let excluded_pool = (self.node.channel(target))
            .filter(|own| self.pools(&own.peer) || !has_own_target(&self.policy, own.id, &own.peer))
            .map(|own| self.pool_of(own.id, own.peer));
        let others = self.node.channels.iter().filter(move |other| other.id != target);
        others.filter(move |other| Some(self.pool_of(other.id, other.peer)) != excluded_pool)
    }

    /// The part of a channel's deficit that its parallel channels do not cover.
    pub(crate) fn uncovered(
        &self,
        channel: &ChannelState,
        mut deficit: Deficit,
    ) -> Result<Deficit, Reason> {
        let parallel = self.covering(channel);
        if parallel.is_empty() {
            return Ok(deficit);
        }

        deficit.amount_sat = deficit.amount_sat.min(self.pool_deficit_sat(channel));

        // The parallel channels' balance beyond their own expected outflow can serve this channel's
        // demand, so only the rest of that demand needs a rebalance.
        let unused_sat = (parallel.iter())
            .map(|other| other.can_send_sat.saturating_sub(self.expected_outflow_sat(other.id)))
            .fold(0, u64::saturating_add);
        let min_sat = self.policy.min_payment_sat().max(1);
        if deficit.origin == Origin::Demand
            && !self.policy.effects(&channel.peer).serves_requests
            && unused_sat >= min_sat
        {
            let available_sat = channel.local_sat.saturating_add(unused_sat);
            let lacking_sat = self.expected_outflow_sat(channel.id).saturating_sub(available_sat);
            deficit.amount_sat = deficit.amount_sat.min(lacking_sat);
        }

        if deficit.amount_sat < min_sat { Err(Reason::ParallelChannel) } else { Ok(deficit) }
    }

    /// The channels whose needs are dropped for a more valuable need in the same pool. Under
    /// `balance` none is dropped, because loans are planned for all of a peer's channels together.
    pub(crate) fn duplicate_needs<'n>(
        &self,
        needs: impl Iterator<Item = &'n Need>,
    ) -> BTreeSet<u64> {
        let mut needs: Vec<&Need> = needs.collect();
        needs.sort_by_key(|need| Reverse((need.value_msat, need.amount_sat)));

        // The first need in each pool is the most valuable, and every later one is a duplicate.
        let mut served_pools = BTreeSet::new();
        (needs.iter().filter_map(|need| self.node.channel(need.channel)))
            .filter(|channel| !self.pools(&channel.peer))
            .filter(|channel| !has_own_target(&self.policy, channel.id, &channel.peer))
            .filter(|channel| !served_pools.insert(self.pool_of(channel.id, channel.peer)))
            .map(|channel| channel.id)
            .collect()
    }
}
