//! The node's pending HTLCs, for `status` and the dashboard.

use debal_liquidity::status::{Htlc, Side};
use debal_rebalance::engine::node::{LocalChannel, OpenHtlc};
use debal_types::ChannelId;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// A status lists those that expire first.
const LISTED_MAX: usize = 200;

/// As of the last reading of the channels, by a pass or between passes.
#[derive(Default)]
pub(super) struct PendingHtlcs {
    listed: Mutex<Vec<Htlc>>,
    /// Those of swaps, as of the last pass.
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
        htlcs.truncate(LISTED_MAX);
        *self.listed.lock().unwrap_or_else(PoisonError::into_inner) = htlcs;
    }

    pub(super) fn list(&self) -> Vec<Htlc> {
        self.listed.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn follow_swaps(&self, by_channel: &BTreeMap<u64, BTreeMap<OpenHtlc, u64>>) {
        let htlcs = by_channel.values().flat_map(BTreeMap::keys).copied().collect();
        *self.of_swaps.lock().unwrap_or_else(PoisonError::into_inner) = htlcs;
    }

    /// The number of those that are still in these channels.
    pub(super) fn count_swaps<'a>(
        &self,
        channels: impl Iterator<Item = &'a LocalChannel>,
    ) -> usize {
        let of_swaps = self.of_swaps.lock().unwrap_or_else(PoisonError::into_inner);
        channels.flat_map(|channel| &channel.htlcs).filter(|htlc| of_swaps.contains(htlc)).count()
    }
}
