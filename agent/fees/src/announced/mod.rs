//! Announced limits: the `htlc_maximum_msat` by which a depleted channel tells senders what it can
//! carry.
//!
//! [`next_limit`] is the whole rule. lnd and Core Lightning enforce a limit, also on the node's own
//! payments, so the rule rounds up and never leaves one below the balance.

mod record;
#[cfg(test)]
mod tests;

pub use record::LimitRecord;

use debal_fees_learn::DAY_S;
use serde::{Deserialize, Serialize};

/// Every lowered limit is this amount times a power of two.
const FIRST_STEP_MSAT: u64 = 1_250_000;
/// The least time between two falls, unless a forward has failed.
pub const FALL_INTERVAL_S: u64 = 600;
/// The most updates of one direction in any 24 hours. lnd drops those of a busier one, and a
/// dropped rise would leave the channel closed.
pub const UPDATES_PER_DAY: usize = 48;

/// The inputs of the rule for one direction of a channel.
#[derive(Clone, Copy, Debug)]
pub struct Liquidity {
    /// The local balance, with pending HTLCs.
    pub local_msat: u64,
    /// The channel is depleted below this balance. Zero restores the ceiling.
    pub theta_msat: u64,
    /// That balance less the reserve. Among parallel channels it is the largest, because a node
    /// forwards over any of them.
    pub spendable_msat: u64,
    pub min_htlc_msat: u64,
    /// The operator's own limit.
    pub ceiling_msat: u64,
    /// The limit in force.
    pub announced_msat: u64,
    /// Whether a forward has just failed here for lack of balance.
    pub has_failed_forward: bool,
    /// [`FALL_INTERVAL_S`], unless the node belongs to a test network whose time runs faster.
    pub fall_interval_s: u64,
}

/// The recent updates of one direction, in Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Updates {
    sent_s: Vec<i64>,
    last_fall_s: Option<i64>,
}

impl Updates {
    /// Counts an update from one limit to another.
    pub fn add(&mut self, old_msat: u64, new_msat: u64, now_s: i64) {
        self.sent_s.retain(|sent_s| is_within_a_day(*sent_s, now_s));
        self.sent_s.push(now_s);
        if new_msat < old_msat {
            self.last_fall_s = Some(now_s);
        }
    }

    /// Whether an update would still leave one for restoring the ceiling.
    fn has_spare(&self, now_s: i64) -> bool {
        count_within_a_day(&self.sent_s, now_s) + 1 < UPDATES_PER_DAY
    }

    fn is_fall_due(&self, interval_s: u64, now_s: i64) -> bool {
        self.last_fall_s.is_none_or(|fall_s| now_s.abs_diff(fall_s) >= interval_s)
    }
}

/// The clock may have been set back, so the time can also lie ahead.
const fn is_within_a_day(at_s: i64, now_s: i64) -> bool {
    now_s.abs_diff(at_s) < DAY_S.unsigned_abs()
}

fn count_within_a_day(times_s: &[i64], now_s: i64) -> usize {
    times_s.iter().filter(|at_s| is_within_a_day(**at_s, now_s)).count()
}

/// Why a channel has its limit. The rule gives the first five.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Funded,
    Depleted,
    BelowNextStep,
    FallNotDue,
    UpdatesSpent,
    Disabled,
    Excluded,
    InvalidPolicy,
    Contested,
    Unrecorded,
}

impl std::fmt::Display for Reason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Funded => "the channel is not depleted",
            Self::Depleted => "the channel is depleted, and the limit follows its balance",
            Self::BelowNextStep => "the spendable balance with this peer needs no lower limit",
            Self::FallNotDue => "it will fall within ten minutes",
            Self::UpdatesSpent => "the channel has used its updates for the day",
            Self::Disabled => "lowering it needs policy.announce_limits, and mode suggest or act",
            Self::Excluded => "private and unmanaged channels keep their limit",
            Self::InvalidPolicy => "the node would refuse an update with its CLTV delta or minimum",
            Self::Contested => "another tool keeps rewriting it, so it is left alone for a day",
            Self::Unrecorded => "it looks like a lowered limit, but has no record",
        })
    }
}

/// The result of the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    pub msat: u64,
    pub reason: Reason,
}

/// Whether the rule can choose this amount for a depleted channel.
#[must_use]
pub const fn is_step(msat: u64) -> bool {
    msat.is_multiple_of(FIRST_STEP_MSAT) && (msat / FIRST_STEP_MSAT).is_power_of_two()
}

fn round_up_to_step(msat: u64) -> u64 {
    let multiple = msat.div_ceil(FIRST_STEP_MSAT).next_power_of_two();
    multiple.saturating_mul(FIRST_STEP_MSAT)
}

/// A balance must be clear of a threshold by a quarter, or one that hovers there would flap.
const fn with_margin(msat: u64) -> u64 {
    msat.saturating_add(msat / 4)
}

/// The limit that a direction should announce now. The caller counts a change in `updates`.
#[must_use]
pub fn next_limit(channel: &Liquidity, updates: &Updates, now_s: i64) -> Limit {
    let Liquidity { spendable_msat, min_htlc_msat, ceiling_msat, .. } = *channel;
    let current_msat = channel.announced_msat.min(ceiling_msat);
    let is_lowered = current_msat < ceiling_msat;
    let restore = |reason| Limit { msat: ceiling_msat, reason };
    let keep = |reason| Limit { msat: current_msat, reason };

    let theta_msat = if is_lowered { with_margin(channel.theta_msat) } else { channel.theta_msat };
    if channel.local_msat >= theta_msat {
        return restore(Reason::Funded);
    }

    let step_msat = round_up_to_step(spendable_msat.max(min_htlc_msat));
    if step_msat >= ceiling_msat {
        return restore(Reason::BelowNextStep);
    }

    let step = Limit { msat: step_msat, reason: Reason::Depleted };
    if step_msat > current_msat {
        return if updates.has_spare(now_s) { step } else { restore(Reason::UpdatesSpent) };
    }

    let is_near_step = is_lowered && round_up_to_step(with_margin(spendable_msat)) >= current_msat;
    if step_msat == current_msat || is_near_step {
        keep(Reason::Depleted)
    } else if !updates.has_spare(now_s) {
        keep(Reason::UpdatesSpent)
    } else if channel.has_failed_forward || updates.is_fall_due(channel.fall_interval_s, now_s) {
        step
    } else {
        keep(Reason::FallNotDue)
    }
}
