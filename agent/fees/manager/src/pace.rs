//! Limits how often a channel's policy changes.
//!
//! Peers limit how much gossip they relay. Fee changes and status changes are counted separately,
//! so that a channel which is often disabled does not use up its fee changes.

use crate::FeeManager;
use crate::apply::ChannelRun;
use crate::history::{Change, Origin, Part};
use crate::past_changes::{LastChange, PastChanges};
use crate::policy::changed;
use debal_fees::learn::DAY_S;

/// The rate limits of a channel's changes. Core Lightning relays about two updates a day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// The minimum time between two changes.
    pub cool_down_s: i64,
    /// The maximum number of changes in 24 hours.
    pub per_day: u32,
    /// The time for which the same rules do not repeat a change that was reverted.
    pub hold_off_s: i64,
}

impl Pace {
    /// The prefix of a change's `rules_digest` if its fee was set by hand.
    pub const BY_HAND: &str = "manual-";
    /// The pace of `apply`: changes are immediate, unless they were reverted.
    pub const MANUAL: Self = Self { cool_down_s: 0, per_day: u32::MAX, hold_off_s: 14 * DAY_S };
    /// The pace of the daemon and the agent.
    pub const DAEMON: Self = Self { cool_down_s: 4 * 3_600, per_day: 2, hold_off_s: 14 * DAY_S };

    fn or_slower(self, other: Self) -> Self {
        Self {
            cool_down_s: self.cool_down_s.max(other.cool_down_s),
            per_day: self.per_day.min(other.per_day),
            ..self
        }
    }
}

/// Whether the intended change would repeat the one that the rollback `last` has reverted.
fn repeats(last: &Change, wanted: &ChannelRun, part: Part) -> bool {
    let Some(reverted) = &last.old else { return false };
    match part {
        // A learned rate would return to almost the same value as the reverted one.
        Part::Fees => wanted.learned || !changed(reverted, &wanted.new),
        Part::Status => reverted.disabled == wanted.new.disabled,
    }
}

impl FeeManager<'_> {
    /// The reason why a change must be deferred; `None` if it may be sent now.
    pub(crate) fn deferral_reason(
        &self,
        wanted: &ChannelRun,
        past: &PastChanges,
        digest: &str,
        now_s: i64,
    ) -> Option<String> {
        // A channel that is missing from the graph has no old policy. It is as unusable as a
        // disabled one, so restoring it counts as a status change.
        let changes_fees = wanted.old.is_some_and(|old| changed(&old, &wanted.new));
        let part = if changes_fees { Part::Fees } else { Part::Status };
        let LastChange { change: last, daily_count } = past.last(part)?;
        // The last change was made by hand. The rules would not change the channel unless the
        // operator had handed it back to them, so they need not wait.
        if matches!(last.origin, Origin::Rules | Origin::Rollback)
            && last.rules_digest.starts_with(Pace::BY_HAND)
        {
            return None;
        }

        let since_s = now_s.saturating_sub(last.ended_s.unwrap_or(last.decided_s));
        let undone = last.origin == Origin::Rollback && last.rules_digest == digest;
        if undone && repeats(last, wanted, part) && since_s < self.pace.hold_off_s {
            let days = (self.pace.hold_off_s - since_s).div_euclid(DAY_S) + 1;
            return Some(format!("it was reverted; the same rules may try again in {days} d"));
        }
        if part == Part::Status && wanted.new.disabled && last.new.disabled {
            // lnd enables its channels when it restarts, so this only repeats the last change.
            return None;
        }

        // A learned rate moves with the balance, and `apply` may run every few minutes. Successive
        // learned changes under the same rule file therefore keep at least the daemon's pace.
        let is_learning = wanted.learned && last.origin == Origin::Learning;
        let is_same_file = last.rules_digest == digest;
        let pace =
            if is_learning && is_same_file { self.pace.or_slower(Pace::DAEMON) } else { self.pace };
        if since_s < pace.cool_down_s {
            let minutes = (pace.cool_down_s - since_s).div_euclid(60) + 1;
            return Some(format!("it changed recently; next change in {minutes} min"));
        }
        if *daily_count >= pace.per_day {
            return Some(format!(
                "it changed {daily_count} times in the last day, which is the gossip limit"
            ));
        }
        None
    }
}
