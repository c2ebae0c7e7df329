//! Collects the forwards that failed for lack of balance on Core Lightning.
//!
//! lightningd has a single thread, and a node that is probed refuses far more than it forwards.
//! Each forward is therefore read only once, and cached.

use super::signed;
use debal_fees::announced::is_marked;
use debal_fees::state::FailedForward;
use debal_lightning::cln::{Channel, Cln};
use std::collections::{BTreeMap, VecDeque};

/// BOLT 4's `temporary_channel_failure`. The node reports it for a lack of balance, but also for an
/// HTLC outside the channel's limits and for an offline peer.
const TEMPORARY_CHANNEL_FAILURE: u32 = 0x1007;
/// Failures cost their sender nothing, so the cache is limited to this many, or 24 MB.
const MAX_CACHED: usize = 1_000_000;
/// Limits a pass to ten million forwards. The next pass continues from there.
const PAGES_MAX: usize = 5_000;

/// A channel at one reading.
#[derive(Clone, Copy, Debug)]
struct Observed {
    is_connected: bool,
    spendable_msat: u64,
    min_htlc_msat: u64,
    max_htlc_msat: u64,
}

impl Observed {
    fn new(channel: &Channel, ceiling_msat: Option<u64>) -> Self {
        let limit_msat = channel.our_policy.max_htlc_msat;
        // An HTLC that exceeds only a limit that the agent has lowered has really failed for lack
        // of balance. So use the operator's own limit, the ceiling. If that is unknown, but the
        // limit's last digits mark it as lowered, use the most that the channel allows.
        let unrecorded_msat = is_marked(limit_msat).then_some(channel.max_in_flight_msat);
        Self {
            is_connected: channel.active,
            spendable_msat: channel.spendable_msat,
            min_htlc_msat: channel.our_policy.min_htlc_msat,
            max_htlc_msat: limit_msat.max(ceiling_msat.or(unrecorded_msat).unwrap_or(0)),
        }
    }

    /// Whether the balance was the only obstacle to an HTLC.
    fn lacks_balance(&self, amount_msat: u64) -> bool {
        self.is_connected
            && (self.min_htlc_msat..=self.max_htlc_msat).contains(&amount_msat)
            && amount_msat > self.spendable_msat
    }
}

/// The cache of the forwards that failed for lack of balance.
#[derive(Debug, Default)]
pub(super) struct Missed {
    /// The operator's own `max_htlc` of each channel whose limit the agent may have lowered. See
    /// [`crate::FeeNode::set_ceilings`].
    pub(super) ceilings_msat: BTreeMap<u64, u64>,
    /// The channels at the last reading.
    observed: BTreeMap<u64, Observed>,
    /// The longest window that has been requested.
    window_s: i64,
    /// The node's index of the last forward that was read.
    last: u64,
    kept: VecDeque<FailedForward>,
}

impl Missed {
    /// Reads the new failures, and returns those of the last `window_s` seconds, oldest first.
    pub(super) async fn within(
        &mut self,
        cln: &Cln,
        channels: &[Channel],
        window_s: i64,
        now_s: i64,
    ) -> debal_lightning::cln::Result<Vec<FailedForward>> {
        let from_s = now_s.saturating_sub(window_s).max(0);
        // The cache does not reach back far enough, so start again from the window's beginning.
        if window_s > self.window_s {
            let last = cln.refused_before(from_s.unsigned_abs()).await?;
            let ceilings_msat = std::mem::take(&mut self.ceilings_msat);
            *self = Self { ceilings_msat, window_s, last, ..Self::default() };
        }

        let observe = |channel: &Channel| {
            let ceiling_msat = self.ceilings_msat.get(&channel.channel_id).copied();
            (channel.channel_id, Observed::new(channel, ceiling_msat))
        };
        let observed: BTreeMap<u64, Observed> = channels.iter().map(observe).collect();
        // A failure happened between the previous reading of the channels and this one, so it
        // counts if either shows a lack of balance. An id that neither reading has is a channel's
        // former id. Its balance cannot be checked, so the failure code alone decides.
        let lacked_balance = |forward: &&debal_lightning::cln::Forward| {
            let readings = [&self.observed, &observed].map(|all| all.get(&forward.channel_out));
            let mut known = readings.into_iter().flatten().peekable();
            forward.fail_code == Some(TEMPORARY_CHANNEL_FAILURE)
                && (known.peek().is_none()
                    || known.any(|channel| channel.lacks_balance(forward.amount_out_msat)))
        };

        for _ in 0..PAGES_MAX {
            let page = cln.refused_after(self.last).await?;
            let missed = page.forwards.iter().filter(lacked_balance);
            self.kept.extend(missed.map(|forward| FailedForward {
                timestamp: signed(forward.at_ns / 1_000_000_000),
                chan_id_out: forward.channel_out,
                amt_msat: signed(forward.amount_out_msat),
            }));
            self.kept.drain(..self.kept.len().saturating_sub(MAX_CACHED));
            self.last = page.last;
            if !page.more {
                break;
            }
        }

        self.observed = observed;
        let oldest_s = now_s.saturating_sub(self.window_s);
        self.kept.retain(|forward| forward.timestamp >= oldest_s);
        Ok(self
            .kept
            .iter()
            .filter(|forward| (from_s..=now_s).contains(&forward.timestamp))
            .cloned()
            .collect())
    }
}
