//! The node's pending HTLCs, for `status` and the dashboard.

use super::LiquidityManager;
use debal_rebalance::node::Channel;
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::sync::{Mutex, PoisonError};

/// A status lists those that expire first.
const LISTED_MAX: usize = 200;

/// As of the last reading of the channels, by a pass or between passes.
#[derive(Default)]
pub(super) struct PendingHtlcs(Mutex<Vec<Value>>);

impl PendingHtlcs {
    pub(super) fn update(&self, channels: &[Channel]) {
        let mut htlcs = Vec::new();
        for channel in channels {
            htlcs.extend(channel.open.iter().map(|htlc| (ChannelId(channel.id), htlc)));
        }
        htlcs.sort_by_key(|(_, htlc)| htlc.expiry);
        let listed = htlcs.into_iter().take(LISTED_MAX).map(|(channel, htlc)| {
            json!({
                "channel": channel.to_string(),
                "side": if htlc.incoming { "incoming" } else { "outgoing" },
                "amount_msat": htlc.sat.saturating_mul(1_000),
                "expiry": htlc.expiry,
            })
        });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = listed.collect();
    }
}

impl LiquidityManager {
    pub(crate) fn pending_htlcs(&self) -> Value {
        json!(*self.shared.htlcs.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
