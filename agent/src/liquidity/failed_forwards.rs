//! Finds the cause of a failed forward where the node's own report leaves it open.
//!
//! lnd checks a channel's `max_htlc` before its balance, so a limit that the agent has lowered
//! hides a lack of balance. Core Lightning has one failure code for both causes, and for an offline
//! peer.

use super::announced_limits::AnnouncedLimits;
use debal_rebalance::engine::node::LocalChannel;
use debal_types::ChannelId;

/// lnd's failure detail for an HTLC above the limit.
pub(super) const HTLC_EXCEEDS_MAX: &str = "HTLC_EXCEEDS_MAX";

/// Finds the cause of failed forwards, from a reading of the channels that was made after they
/// failed.
pub(super) struct FailureJudge<'a> {
    pub(super) limits: &'a AnnouncedLimits,
    pub(super) channels: &'a [LocalChannel],
}

impl FailureJudge<'_> {
    /// Whether no usable channel with the peer could carry the amount; `None` if none is usable.
    fn exceeds_balance(&self, id: ChannelId, amount_msat: u64) -> Option<bool> {
        let Some(channel) = self.channels.iter().find(|channel| channel.id == id.0) else {
            return Some(true);
        };
        let usable =
            self.channels.iter().filter(|other| other.peer == channel.peer && other.usable);
        let can_send_sat = usable.map(|other| other.can_send_sat).max()?;
        Some(amount_msat.div_ceil(1_000) > can_send_sat)
    }

    /// Whether a forward would have failed for lack of balance even if the agent had not lowered
    /// the channel's `max_htlc`. A forward that failed only because of the operator's own
    /// `max_htlc` (the ceiling) is noted for the to-do list.
    pub(super) fn lacks_balance(&self, id: ChannelId, amount_msat: u64) -> bool {
        let (id, ceiling_msat) = self.limits.ceiling(id).unwrap_or((id, u64::MAX));
        let exceeds_balance = self.exceeds_balance(id, amount_msat);
        let exceeds_ceiling = amount_msat > ceiling_msat;

        if exceeds_ceiling && exceeds_balance == Some(false) && self.limits.is_following() {
            self.limits.note_own_refusal(id, ceiling_msat);
        }
        !exceeds_ceiling && exceeds_balance == Some(true)
    }
}
