//! Lowers the `htlc_maximum_msat` of a depleted channel, so that senders do not try payments that
//! it cannot carry.
//!
//! [`next_limit`] is the whole rule. A lowered limit is a *step* near the balance plus a *mark* of
//! a few msat. The mark shows that an agent has set the limit, and keeps *relays*, the nodes that
//! pass gossip on, from dropping the update as a duplicate. The *ceiling* is the operator's own
//! limit, which is restored after a refill.

mod record;
mod steps;
#[cfg(test)]
mod tests;
mod updates;

pub use record::LimitRecord;
pub use steps::{Rounding, is_lowered, is_marked, is_unmarked_step, looks_lowered, marked_from};
pub use updates::Updates;

use steps::whole_sat;

/// The minimum time between two reductions, unless a forward has failed. An update reaches the
/// relays within this time.
pub const FALL_INTERVAL_S: u64 = 600;
/// A limit that is rounded down rises once the balance is this far above a higher step.
const RISE_MARGIN_PERCENT: u64 = 15;
/// When limits are rounded down, the balance can be up to this percentage of the limit before the
/// limit rises. That covers the widest gap between steps, from 1,750 to 2,500 sat, plus the rise
/// margin.
pub const BALANCE_PER_LIMIT_PERCENT: u64 = 170;

/// The inputs of the rule for one direction of a channel.
#[derive(Clone, Copy, Debug)]
pub struct Liquidity {
    /// The settled local balance, which includes pending outgoing HTLCs.
    pub local_msat: u64,
    /// The channel is depleted below this balance. Zero restores the ceiling.
    pub theta_msat: u64,
    /// The local balance less the reserve. Among parallel channels it is the largest, because a
    /// node forwards over any of them.
    pub spendable_msat: u64,
    /// The channel's smallest HTLC, below which no limit can fall.
    pub min_htlc_msat: u64,
    /// The operator's own limit.
    pub ceiling_msat: u64,
    /// The limit in force.
    pub announced_msat: u64,
    /// The direction in which a balance is rounded to a step.
    pub rounding: Rounding,
    /// Whether a forward has just failed here for lack of balance.
    pub has_failed_forward: bool,
    /// [`FALL_INTERVAL_S`], unless the node belongs to a test network whose time runs faster.
    pub fall_interval_s: u64,
}

/// The reason for a channel's limit. [`next_limit`] returns only the first five.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The balance is above the threshold.
    Funded,
    /// The limit follows a low balance.
    Depleted,
    /// The spendable balance needs no lower limit.
    BelowNextStep,
    /// The limit has fallen too recently.
    FallNotDue,
    /// The day's channel updates are used up.
    UpdatesSpent,
    /// No pass has evaluated the channel yet.
    AwaitsPass,
    /// The channel has not yet shown enough demand to be rebalanced, and a lower limit would keep
    /// away the payments that show it.
    AwaitsDemand,
    /// A splice is pending.
    Splicing,
    /// The settings do not allow lowering.
    Disabled,
    /// The channel is private or unmanaged.
    Excluded,
    /// The node would refuse the update.
    InvalidPolicy,
    /// Another tool keeps rewriting the limit.
    Contested,
    /// The limit is lowered, but this data directory has no record of that.
    Unrecorded,
}

impl std::fmt::Display for Reason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Funded => "the balance is above policy.theta",
            Self::Depleted => "the balance is low, and the limit follows it",
            Self::BelowNextStep => "the spendable balance with this peer needs no lower limit",
            Self::FallNotDue => "it will fall within ten minutes",
            Self::UpdatesSpent => "the channel has used its updates for the day",
            Self::AwaitsPass => "it can fall after the next pass",
            Self::AwaitsDemand => "it falls once the channel has the demand for a rebalance",
            Self::Splicing => "it is not lowered while a splice is pending",
            Self::Disabled => {
                "the agent lowers it only with policy.announce_limits and mode suggest or act"
            }
            Self::Excluded => "private and unmanaged channels keep their limit",
            Self::InvalidPolicy => "the node would refuse an update with its CLTV delta or minimum",
            Self::Contested => "another tool keeps rewriting it, so it is left alone for a day",
            Self::Unrecorded => "an agent has lowered it, but this data directory has no record",
        })
    }
}

/// The result of the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The largest HTLC to announce.
    pub msat: u64,
    /// The cause of that limit.
    pub reason: Reason,
}

/// Adds 25 % of hysteresis, so that a balance near a threshold does not make the limit flap.
const fn with_margin(msat: u64) -> u64 {
    msat.saturating_add(msat / 4)
}

impl Liquidity {
    const fn is_lowered(&self) -> bool {
        is_lowered(self.announced_msat, self.ceiling_msat)
    }

    /// The step for a balance; `None` if it would not be below the ceiling.
    fn step_msat(&self, balance_msat: u64) -> Option<u64> {
        let step_msat = self.rounding.step_msat(balance_msat, self.min_htlc_msat);
        // One sat leaves room for the mark.
        let is_lower = is_lowered(step_msat.saturating_add(1_000), self.ceiling_msat);
        (is_lower && balance_msat < self.ceiling_msat).then_some(step_msat)
    }

    /// The balance that decides whether a lowered limit rises, with hysteresis.
    const fn rising_msat(&self) -> u64 {
        match self.rounding {
            Rounding::Up => self.spendable_msat,
            Rounding::Down => self.spendable_msat.saturating_mul(100) / (100 + RISE_MARGIN_PERCENT),
        }
    }

    /// The balance that decides whether a lowered limit falls, with hysteresis.
    const fn falling_msat(&self) -> u64 {
        match self.rounding {
            Rounding::Up => with_margin(self.spendable_msat),
            Rounding::Down => self.spendable_msat,
        }
    }

    /// The limit that restores the ceiling.
    ///
    /// A sender can learn of a reduction from a failed HTLC, before any relay does. A relay that
    /// still has the ceiling would drop the restoring update as a duplicate, and that sender would
    /// keep the lowered limit for a day. So an interim limit just below the ceiling is announced
    /// first, until the relays have received it.
    pub fn restored_msat(&self, updates: &Updates, now_s: i64) -> u64 {
        let is_interim = !self.is_lowered() && self.announced_msat < self.ceiling_msat;
        if is_interim && updates.has_changed_within(self.fall_interval_s, now_s) {
            return self.announced_msat;
        }

        if self.is_lowered() && updates.has_fallen_within(self.fall_interval_s, now_s) {
            let interim = |mark_msat| self.ceiling_msat.saturating_sub(mark_msat);
            return updates.unused_msat(interim, now_s).max(self.min_htlc_msat);
        }
        self.ceiling_msat
    }
}

/// The limit that our side of a channel should announce now. If that is a change, the caller must
/// record it in `updates`.
pub fn next_limit(channel: &Liquidity, updates: &Updates, now_s: i64) -> Limit {
    let is_lowered = channel.is_lowered();
    let restore = |reason| Limit { msat: channel.restored_msat(updates, now_s), reason };
    let keep = |reason| {
        if is_lowered { Limit { msat: channel.announced_msat, reason } } else { restore(reason) }
    };
    let announce = |step_msat: u64| Limit {
        msat: updates.unused_msat(|mark_msat| step_msat.saturating_add(mark_msat), now_s),
        reason: Reason::Depleted,
    };

    let theta_msat = if is_lowered { with_margin(channel.theta_msat) } else { channel.theta_msat };
    if channel.local_msat >= theta_msat {
        return restore(Reason::Funded);
    }

    if is_lowered {
        let current_msat = whole_sat(channel.announced_msat);
        let Some(higher_msat) = channel.step_msat(channel.rising_msat()) else {
            return restore(Reason::BelowNextStep);
        };
        if higher_msat > current_msat {
            let has_spare = updates.has_spare(now_s);
            return if has_spare { announce(higher_msat) } else { restore(Reason::UpdatesSpent) };
        }
        if channel.step_msat(channel.falling_msat()).is_none_or(|msat| msat >= current_msat) {
            return keep(Reason::Depleted);
        }
    }

    let Some(step_msat) = channel.step_msat(channel.spendable_msat) else {
        return keep(Reason::BelowNextStep);
    };
    let is_due = !updates.has_fallen_within(channel.fall_interval_s, now_s);
    if !updates.has_spare(now_s) {
        keep(Reason::UpdatesSpent)
    } else if channel.has_failed_forward || is_due {
        announce(step_msat)
    } else {
        keep(Reason::FallNotDue)
    }
}
