//! The node's pending HTLCs, for `status` and the dashboard.

use debal_liquidity::status::{Htlc, Scid, Side};
use debal_rebalance::node::Channel;
use std::sync::{Mutex, PoisonError};

/// A status lists those that expire first.
const LISTED_MAX: usize = 200;

/// As of the last reading of the channels, by a pass or between passes.
#[derive(Default)]
pub(super) struct PendingHtlcs(Mutex<Vec<Htlc>>);

impl PendingHtlcs {
    pub(super) fn update(&self, channels: &[Channel]) {
        let mut htlcs = Vec::new();
        for channel in channels {
            htlcs.extend(channel.open.iter().map(|htlc| Htlc {
                channel: Scid(channel.id),
                side: if htlc.incoming { Side::Incoming } else { Side::Outgoing },
                amount_msat: htlc.sat.saturating_mul(1_000),
                expiry: htlc.expiry,
            }));
        }
        htlcs.sort_by_key(|htlc| htlc.expiry);
        htlcs.truncate(LISTED_MAX);
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = htlcs;
    }

    pub(super) fn list(&self) -> Vec<Htlc> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
