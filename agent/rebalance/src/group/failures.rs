//! Remembers what failed cycles reveal other than balances: offline hops, changed policies, and
//! offers that did not hold.
//!
//! An opener can report any failure that it likes, so another member's report holds for one epoch.
//! Only our own HTLCs have lasting effects.

use crate::group::network::Side;
use crate::search::graph::Policy;
use std::collections::BTreeMap;

/// Another member's report holds for this long.
pub(crate) const REPORTED_S: u64 = 600;
/// Our own failure limits a direction for this long. Each further one doubles the time, up to
/// [`LONGEST_S`].
const LIMIT_S: u64 = 120;
const LONGEST_S: u64 = 6 * 3_600;
/// A policy from our own failure message overrides the graph for this long.
const CORRECTION_S: u64 = 3_600;

/// Who sent the failed HTLC: another member, which then reported the failure, or our own node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Reported,
    Own,
}

/// A temporary cap on the amount that cycles may send over one direction of a channel.
#[derive(Clone, Copy, Debug, Default)]
struct Limit {
    max_sat: u64,
    until_s: u64,
    own_failures: u32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FailureHistory {
    limits: BTreeMap<(Side, Source), Limit>,
    /// The policies from failure messages, each with the end of its validity.
    corrections: BTreeMap<(Side, Source), (Policy, u64)>,
}

impl FailureHistory {
    /// Limits a direction to `max_sat` for a while.
    pub(crate) fn limit(&mut self, side: Side, source: Source, max_sat: u64, now_s: u64) {
        let limit = self.limits.entry((side, source)).or_default();
        let duration_s = match source {
            Source::Own => (LIMIT_S << limit.own_failures.min(16)).min(LONGEST_S),
            Source::Reported => REPORTED_S,
        };
        let own_failures = limit.own_failures.saturating_add((source == Source::Own).into());
        *limit = Limit { max_sat, until_s: now_s.saturating_add(duration_s), own_failures };
    }

    /// Shortens the limits of a channel by `REPORTED_S`, because a member has listed it in a new
    /// summary. That ends any limit from a report, or from a single failure of our own. Limits from
    /// repeated failures of our own stay.
    pub(crate) fn renew(&mut self, id: u64) {
        let keys = ((id, false), Source::Reported)..=((id, true), Source::Own);
        for (_, limit) in self.limits.range_mut(keys).filter(|(_, limit)| limit.own_failures <= 1) {
            limit.until_s = limit.until_s.saturating_sub(REPORTED_S);
        }
    }

    /// Removes the limits that a successful payment of `sat` has exceeded. Another member's report
    /// cannot remove our own limit.
    pub(crate) fn clear(&mut self, side: Side, source: Source, sat: u64) {
        for key in [(side, Source::Reported), (side, source)] {
            if self.limits.get(&key).is_some_and(|limit| sat > limit.max_sat) {
                self.limits.remove(&key);
            }
        }
    }

    /// The lowest current limit of each direction.
    pub(crate) fn limits_sat(&self, now_s: u64) -> BTreeMap<Side, u64> {
        let mut limits = BTreeMap::new();
        for ((side, _), limit) in self.limits.iter().filter(|(_, limit)| now_s < limit.until_s) {
            let max_sat = limits.entry(*side).or_insert(u64::MAX);
            *max_sat = limit.max_sat.min(*max_sat);
        }
        limits
    }

    /// Records a new policy, and returns whether the direction had been corrected before.
    pub(crate) fn correct(&mut self, side: Side, source: Source, new: Policy, now_s: u64) -> bool {
        let duration_s = if source == Source::Own { CORRECTION_S } else { REPORTED_S };
        let reported = self.corrections.remove(&(side, Source::Reported));
        let until_s = now_s.saturating_add(duration_s);
        self.corrections.insert((side, source), (new, until_s)).or(reported).is_some()
    }

    pub(crate) fn corrections(&self, source: Source) -> impl Iterator<Item = (Side, Policy)> + '_ {
        let chosen = self.corrections.iter().filter(move |((_, from), _)| *from == source);
        chosen.map(|((side, _), (policy, _))| (*side, *policy))
    }

    /// Drops old entries. An expired limit is kept for a while, so that a further failure still
    /// doubles its time.
    pub(crate) fn forget(&mut self, now_s: u64) {
        self.limits.retain(|_, limit| now_s < limit.until_s.saturating_add(LONGEST_S));
        self.corrections.retain(|_, (_, until_s)| now_s < *until_s);
    }
}
