//! The node's pending HTLCs, for `status` and the dashboard.

use crate::sync::lock;
use debal_liquidity::status::{Htlc, Side};
use debal_rebalance::engine::node::{LocalChannel, OpenHtlc};
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The maximum number of HTLCs in the status. Those that expire first are listed.
const MAX_LISTED: usize = 200;

/// The pending HTLCs at the last reading of the channels, by a pass or between passes.
#[derive(Default)]
pub(super) struct PendingHtlcs {
    listed: Mutex<Vec<Htlc>>,
    /// The HTLCs that belong to swaps, as of the last pass.
    of_swaps: Mutex<Vec<OpenHtlc>>,
}

impl PendingHtlcs {
    pub(super) fn update(&self, channels: &[LocalChannel]) {
        let mut htlcs = Vec::new();
        for channel in channels {
            htlcs.extend(channel.htlcs.iter().map(|htlc| Htlc {
                channel: ChannelId(channel.id),
                side: if htlc.incoming { Side::Incoming } else { Side::Outgoing },
                amount_msat: htlc.sat.saturating_mul(1_000),
                expiry: htlc.expiry,
            }));
        }
        htlcs.sort_by_key(|htlc| htlc.expiry);
        htlcs.truncate(MAX_LISTED);
        *lock(&self.listed) = htlcs;
    }

    pub(super) fn list(&self) -> Vec<Htlc> {
        lock(&self.listed).clone()
    }

    pub(super) fn set_swap_htlcs(&self, by_channel: &BTreeMap<u64, BTreeMap<OpenHtlc, u64>>) {
        let htlcs = by_channel.values().flat_map(BTreeMap::keys).copied().collect();
        *lock(&self.of_swaps) = htlcs;
    }

    /// The number of the swaps' HTLCs that are pending in these channels.
    pub(super) fn count_swap_htlcs<'a>(
        &self,
        channels: impl Iterator<Item = &'a LocalChannel>,
    ) -> usize {
        let of_swaps = lock(&self.of_swaps);
        channels.flat_map(|channel| &channel.htlcs).filter(|htlc| of_swaps.contains(htlc)).count()
    }
}
