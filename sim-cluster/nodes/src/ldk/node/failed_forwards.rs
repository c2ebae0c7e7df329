//! Records the forwards that have failed for lack of local balance, so that an agent can poll them.
//!
//! LDK's event names only the two channels. The HTLC is still pending when the event is handled, so
//! its amount is taken from the newest incoming HTLC that the outgoing channel could not carry.

use super::{Node, unix_time};
use debal_lightning::ldk::wire::routing::FailedForward;
use debal_types::ChannelId;
use lightning::ln::channel_state::{InboundHTLCDetails, InboundHTLCStateDetails};
use lightning::ln::types::ChannelId as LdkChannel;
use lightning::util::config::ChannelConfig;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::watch;

/// The number of failures that are kept. A reader that falls further behind misses the oldest
/// failures.
const KEPT: usize = 256;
/// The longest wait for a new failure, well within the client's timeout.
const WAIT_LIMIT: Duration = Duration::from_secs(20);

/// The latest failures, oldest first. As with lnd, a restart loses them.
#[derive(Default)]
pub(super) struct FailedForwards(watch::Sender<VecDeque<FailedForward>>);

impl FailedForwards {
    /// Returns the failures after the Unix time `since_us`. If there are none, waits for one, and
    /// returns an empty list after `WAIT_LIMIT`.
    pub(super) async fn after(&self, since_us: u64) -> Vec<FailedForward> {
        let is_new = |forward: &FailedForward| forward.failed_us > since_us;
        let mut changes = self.0.subscribe();
        let waiting = changes.wait_for(|kept| kept.back().is_some_and(is_new));

        match tokio::time::timeout(WAIT_LIMIT, waiting).await {
            Ok(Ok(kept)) => kept.iter().copied().filter(is_new).collect(),
            _ => Vec::new(),
        }
    }

    /// Adds the first of the candidates that has not been reported yet.
    fn add(&self, mut candidates: impl Iterator<Item = FailedForward>) {
        self.0.send_if_modified(|kept| {
            let htlc = |forward: &FailedForward| (forward.channel_in, forward.htlc_in);
            let is_new = |new: &FailedForward| kept.iter().all(|old| htlc(old) != htlc(new));
            let Some(mut forward) = candidates.find(is_new) else { return false };

            // A reader asks for the failures after the last timestamp that it has seen, so
            // timestamps must be unique.
            let earliest_us = kept.back().map_or(0, |last| last.failed_us.saturating_add(1));
            forward.failed_us = forward.failed_us.max(earliest_us);
            if kept.len() >= KEPT {
                kept.pop_front();
            }
            kept.push_back(forward);
            true
        });
    }
}

/// The amount that remains of an incoming HTLC after the outgoing channel's fee.
fn outgoing_msat(incoming_msat: u64, config: &ChannelConfig) -> u64 {
    let without_base = incoming_msat.saturating_sub(config.forwarding_fee_base_msat.into());
    let with_fee_ppm = 1_000_000 + u128::from(config.forwarding_fee_proportional_millionths);
    let msat = (u128::from(without_base) * 1_000_000).div_ceil(with_fee_ppm);
    u64::try_from(msat).unwrap_or(without_base)
}

impl Node {
    /// Records a forward that exceeded what its outgoing channel could send.
    pub(super) fn forward_failed(&self, from: LdkChannel, to: LdkChannel) -> Option<()> {
        let channels = self.manager.list_channels();
        let incoming = channels.iter().find(|channel| channel.channel_id == from)?;
        let outgoing = channels.iter().find(|channel| channel.channel_id == to)?;
        let channel_in = ChannelId(incoming.short_channel_id?);
        let channel_out = ChannelId(outgoing.short_channel_id?);
        let config = outgoing.config?;

        let as_failed = |htlc: &InboundHTLCDetails| {
            let amount_out_msat = outgoing_msat(htlc.amount_msat, &config);
            FailedForward {
                channel_in,
                channel_out,
                htlc_in: htlc.htlc_id,
                amount_out_msat,
                fee_msat: htlc.amount_msat.saturating_sub(amount_out_msat),
                failed_us: u64::try_from(unix_time().as_micros()).unwrap_or(u64::MAX),
            }
        };
        let newest_first = incoming.pending_inbound_htlcs.iter().rev();
        let candidates = newest_first
            .filter(|htlc| htlc.state == Some(InboundHTLCStateDetails::Committed))
            .map(as_failed)
            .filter(|forward| forward.amount_out_msat > outgoing.next_outbound_htlc_limit_msat);

        self.failed_forwards.add(candidates);
        Some(())
    }
}
