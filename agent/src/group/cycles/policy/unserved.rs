//! Hands a need back to the liquidity manager if the group's plans have not served it.
//!
//! The group gets one epoch to serve a bid with cycles. After that, the manager may rebalance the
//! channel with the node's own payments.

use super::{CyclePolicy, Offering};
use crate::group::cycles::groups::JoinedGroup;
use debal_crypto::Digest;
use debal_protocol::cycles::{Member, Offer};
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// The result of our bid for one peer, after an epoch's plans.
#[derive(Clone, Debug)]
pub(crate) struct BidResult {
    pub(crate) epoch: u64,
    pub(crate) at_ms: u64,
    pub(crate) channels: Vec<ChannelId>,
    pub(crate) amount_sat: u64,
    pub(crate) price_ppm: u32,
    /// The amount of the cycles that have settled or are in flight.
    pub(crate) served_sat: u64,
    /// The bid that would have paid for the cheapest cycle; `None` if there was no cycle at any
    /// price.
    pub(crate) needed_ppm: Option<u32>,
}

impl BidResult {
    /// The results of the bids among `offers`, without the needed prices.
    fn all(
        group: Digest,
        epoch: u64,
        offers: &BTreeMap<NodeKey, Offer>,
        member: &Member,
    ) -> Vec<Self> {
        let attempts = member.committed_since(0).chain(member.in_flight());
        let attempts = attempts.filter(|attempt| member.group_of(attempt.id) == Some(group));
        let mut served_msat: BTreeMap<NodeKey, u64> = BTreeMap::new();
        for attempt in attempts.filter(|attempt| attempt.epoch == epoch) {
            // Index 0 is the side on which the cycle arrives.
            let sum = served_msat.entry(attempt.peers[0]).or_default();
            *sum = sum.saturating_add(attempt.amounts_msat[0]);
        }
        let result = |(peer, offer): (&NodeKey, &Offer)| {
            let bids = || offer.receive.iter().filter(|tier| tier.price_ppm > 0);
            Some(Self {
                epoch,
                at_ms: crate::clock::unix_ms(),
                channels: offer.channels.clone(),
                amount_sat: bids().map(|tier| tier.amount_sat).fold(0, u64::saturating_add),
                price_ppm: bids().map(|tier| tier.price_ppm).max()?,
                served_sat: served_msat.get(peer).map_or(0, |msat| msat / 1_000),
                needed_ppm: None,
            })
        };
        offers.iter().filter_map(result).collect()
    }

    /// Whether cycles have moved at least half of the amount. If so, the rest waits for the next
    /// epoch instead of being paid for by the node. Requiring half keeps a leader from holding off
    /// the node's own payments with tiny cycles.
    pub(crate) const fn is_served(&self) -> bool {
        self.served_sat >= self.amount_sat.div_ceil(2)
    }

    /// Whether a free cycle has refilled the channels since, so that the bid no longer matters.
    pub(crate) fn is_superseded(&self, member: &Member) -> bool {
        member
            .committed_since(self.at_ms)
            .any(|attempt| attempt.cycle.is_free() && self.channels.contains(&attempt.channels[0]))
    }

    /// Whether a cycle that began after this result has refilled the channels, or is doing so.
    pub(crate) fn has_later_cycle(&self, member: &Member) -> bool {
        let mut attempts = member.committed_since(self.at_ms).chain(member.in_flight());
        attempts.any(|attempt| {
            attempt.started_ms >= self.at_ms && self.channels.contains(&attempt.channels[0])
        })
    }

    pub(crate) fn set_needed(&mut self, needed_ppm: &BTreeMap<ChannelId, u32>) {
        self.needed_ppm = self.channels.iter().filter_map(|id| needed_ppm.get(id)).min().copied();
    }
}

impl Offering<'_> {
    /// Leaves the needs that an epoch's plans have not served to the node's own payments (F8, L6).
    pub(crate) fn end_turn(&mut self, group: &JoinedGroup, epoch: u64) -> Vec<BidResult> {
        let policy = self.policy;
        let mut unserved = std::mem::take(&mut self.bidding);
        let mut bids = Vec::new();
        if let Some(pass) = &self.offered {
            let assignment = policy.groups.assignment();
            let mut offers = pass.offers.peers.clone();
            offers.retain(|peer, _| assignment.home(*peer) == Some(group.link.slot()));

            bids = BidResult::all(group.view.id, epoch, &offers, &policy.state().member);
            // Some needs keep waiting for cycles after this epoch. For example, a surplus on
            // another ring's channel waits for that ring's loans.
            unserved = &unserved - &pass.offers.awaiting_cycles(&policy.corrections());
        }
        for channel in bids.iter().filter(|bid| bid.is_served()).flat_map(|bid| &bid.channels) {
            unserved.remove(&channel.0);
        }
        policy.state().planned.extend(unserved);
        bids
    }
}

impl CyclePolicy {
    pub(crate) fn take_planned(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.state().planned)
    }
}
