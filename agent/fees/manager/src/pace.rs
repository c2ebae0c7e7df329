//! How often a channel may change, and why one that would change waits.
//!
//! Peers limit how much gossip they pass on. Fees and the switch are counted apart: a channel that
//! a node switches by itself must never use up what its fees may change.

use crate::FeeManager;
use crate::apply::ChannelRun;
use crate::history::{Change, Origin, Part};
use crate::past_changes::{LastChange, PastChanges};
use crate::policy::changed;
use debal_fees::learn::DAY_S;

/// How often a channel may change. Peers limit how much gossip they pass on: CLN takes about two
/// updates a day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// Between two changes of a channel, seconds.
    pub cool_down_s: i64,
    /// Changes of a channel in a day.
    pub per_day: u32,
    /// A change that was taken back is not made again for this long, seconds, by the same rules.
    pub hold_off_s: i64,
}

impl Pace {
    /// The start of the rules' digest of a fee that is set by hand.
    pub const BY_HAND: &str = "manual-";
    /// As a person who types `apply` wants it: now. Only what was taken back stays so.
    pub const MANUAL: Self = Self { cool_down_s: 0, per_day: u32::MAX, hold_off_s: 14 * DAY_S };
    /// As a daemon runs.
    pub const DAEMON: Self = Self { cool_down_s: 4 * 3_600, per_day: 2, hold_off_s: 14 * DAY_S };

    fn or_slower(self, other: Self) -> Self {
        Self {
            cool_down_s: self.cool_down_s.max(other.cool_down_s),
            per_day: self.per_day.min(other.per_day),
            ..self
        }
    }
}

/// Whether a change would make again what this one took back.
fn repeats(last: &Change, wanted: &ChannelRun, part: Part) -> bool {
    match part {
        // A learned rate would come back a little beside the one that was taken back.
        Part::Terms => wanted.learned || !changed(&last.old, &wanted.new),
        Part::Switch => last.old.disabled == wanted.new.disabled,
    }
}

impl FeeManager<'_> {
    /// Why a channel that would change does not change now.
    pub(crate) fn held_back(
        &self,
        wanted: &ChannelRun,
        past: &PastChanges,
        digest: &str,
        now_s: i64,
    ) -> Option<String> {
        let part = if changed(&wanted.old, &wanted.new) { Part::Terms } else { Part::Switch };
        let LastChange { change: last, daily_count } = past.last(part)?;
        // The operator has released a fee that was set by hand, or the rules would not want this.
        if last.origin == Origin::Rules && last.rules_digest.starts_with(Pace::BY_HAND) {
            return None;
        }
        let since_s = now_s.saturating_sub(last.ended_s.unwrap_or(last.decided_s));
        let undone = last.origin == Origin::Rollback && last.rules_digest == digest;
        if undone && repeats(last, wanted, part) && since_s < self.pace.hold_off_s {
            let days = (self.pace.hold_off_s - since_s).div_euclid(DAY_S) + 1;
            return Some(format!("it was reverted; the same rules may try again in {days} d"));
        }
        if part == Part::Switch && wanted.new.disabled && last.new.disabled {
            // LND forgets at a restart what was switched off: this is the same change again.
            return None;
        }
        // A learned rate follows the balance, and `apply` may run every few minutes.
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
