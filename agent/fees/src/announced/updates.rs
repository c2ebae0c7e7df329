//! The recent updates of our `max_htlc` limit on one channel. They decide whether the daily budget
//! allows another, and which *mark* it gets: the few msat by which it differs from earlier updates
//! to the same amount.

use super::steps::marks_msat;
use crate::learn::DAY_S;
use serde::{Deserialize, Serialize};

/// The most updates of one channel's limit in any 24 hours. Each is relayed to the whole network,
/// and a customer could otherwise make the node flood it.
pub(crate) const UPDATES_PER_DAY: usize = 48;
/// The updates that are kept back for restoring the operator's own limit, the ceiling. That can
/// take one to just below the ceiling, and then the exact one.
const UPDATES_RESERVED: usize = 2;
/// A replaced limit is remembered for this long.
const REMEMBERED_S: u64 = 3_600;

/// The recent updates of one channel's limit. Times are in Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Updates {
    sent_s: Vec<i64>,
    last_fall_s: Option<i64>,
    replaced: Vec<ReplacedLimit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ReplacedLimit {
    msat: u64,
    until_s: i64,
}

impl Updates {
    /// Counts an update from one limit to another.
    pub fn add(&mut self, old_msat: u64, new_msat: u64, now_s: i64) {
        self.sent_s.retain(|sent_s| is_within_a_day(*sent_s, now_s));
        self.sent_s.push(now_s);
        self.note_change(old_msat, new_msat, now_s);
    }

    /// Remembers a change of the limit, ours or another tool's.
    pub(super) fn note_change(&mut self, old_msat: u64, new_msat: u64, now_s: i64) {
        if new_msat < old_msat {
            self.last_fall_s = Some(now_s);
        }

        self.replaced.retain(|limit| now_s.abs_diff(limit.until_s) < REMEMBERED_S);
        self.replaced.insert(0, ReplacedLimit { msat: old_msat, until_s: now_s });
        self.replaced.truncate(UPDATES_PER_DAY);
    }

    /// The limits that were replaced in the last hour.
    pub(super) fn replaced_msat(&self, now_s: i64) -> impl Iterator<Item = u64> {
        let is_recent = move |limit: &&ReplacedLimit| now_s.abs_diff(limit.until_s) < REMEMBERED_S;
        self.replaced.iter().filter(is_recent).map(|limit| limit.msat)
    }

    /// Tries each mark with `with_mark`, and returns the first limit that was not in use in the
    /// last hour, so that no relaying node drops the update as a duplicate.
    pub(super) fn unused_msat(&self, with_mark: impl Fn(u64) -> u64, now_s: i64) -> u64 {
        let is_used = |msat: &u64| self.replaced_msat(now_s).any(|used_msat| used_msat == *msat);
        marks_msat().map(with_mark).min_by_key(is_used).unwrap_or_default()
    }

    /// Whether today's budget allows an update, besides those reserved for restoring the ceiling.
    pub(super) fn has_spare(&self, now_s: i64) -> bool {
        count_within_a_day(&self.sent_s, now_s) + UPDATES_RESERVED < UPDATES_PER_DAY
    }

    pub(super) fn has_fallen_within(&self, interval_s: u64, now_s: i64) -> bool {
        self.last_fall_s.is_some_and(|fall_s| now_s.abs_diff(fall_s) < interval_s)
    }

    pub(super) fn has_changed_within(&self, interval_s: u64, now_s: i64) -> bool {
        self.sent_s.last().is_some_and(|sent_s| now_s.abs_diff(*sent_s) < interval_s)
    }
}

/// The clock may have been set back, so `at_s` can also be in the future.
const fn is_within_a_day(at_s: i64, now_s: i64) -> bool {
    now_s.abs_diff(at_s) < DAY_S.unsigned_abs()
}

pub(super) fn count_within_a_day(times_s: &[i64], now_s: i64) -> usize {
    times_s.iter().filter(|at_s| is_within_a_day(**at_s, now_s)).count()
}
