//! The operator's limits on cycles: the ends that may send or receive, and fee limits.
//!
//! They only tighten the configured limits, and take effect at once, even against a
//! published offer. They are volatile: the agent sets them again at every start.

use super::Node;
use crate::amount::Msat;
use crate::ids::ChannelId;
use crate::summary::{ChannelView, Offer};
use std::collections::BTreeMap;

/// Limits of one channel end. The default limits nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelLimit {
    /// No cycle takes the local balance below this.
    pub min_local_msat: Msat,
    /// No cycle raises the local balance.
    pub no_receive: bool,
    /// The highest fee rate paid on behalf of this end.
    pub fee_max_ppm: Option<u32>,
}

/// Limits of all cycles. The default limits nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CycleLimits {
    /// Limits by channel.
    pub channels: BTreeMap<ChannelId, ChannelLimit>,
    /// The limit of every channel that is not listed.
    pub others: ChannelLimit,
    /// The most that open cycles and those ended since `allowance_since_ms` may cost together.
    pub allowance_msat: Option<Msat>,
    /// Unix milliseconds.
    pub allowance_since_ms: u64,
}

impl Node {
    /// Replaces the limits on new cycles. Cycles that were consented to are not affected.
    pub fn limit_cycles(&mut self, limits: CycleLimits) {
        self.offers.limits = limits;
    }

    pub(super) fn channel_limit(&self, channel: ChannelId) -> ChannelLimit {
        let limits = &self.offers.limits;
        limits.channels.get(&channel).copied().unwrap_or(limits.others)
    }

    pub(super) fn limited_offer(&self, channel: &ChannelView, offer: Offer) -> Offer {
        let limit = self.channel_limit(channel.channel);
        let mut offer = offer;
        if limit.min_local_msat > Msat::ZERO {
            let free = channel.local_msat.minus_or_zero(self.reserved_msat(channel.channel));
            offer.send_msat = offer.send_msat.min(free.minus_or_zero(limit.min_local_msat));
        }
        if limit.no_receive {
            offer.receive_msat = Msat::ZERO;
        }
        offer
    }

    pub(super) fn exceeds_allowance(&self, cost: Msat) -> bool {
        let limits = &self.offers.limits;
        limits.allowance_msat.is_some_and(|allowance| {
            self.durable.fees_since(limits.allowance_since_ms).plus_capped(cost) > allowance
        })
    }
}
