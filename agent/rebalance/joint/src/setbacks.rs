//! What failures have shown besides balances: offline hops, new policies, offers that fail.

use crate::network::Side;

use debal_rebalance::map::Policy;
use std::collections::BTreeMap;

/// A first failure limits a direction for this long. Each further one doubles it, up to the next.
const LIMIT_S: u64 = 120;
const LONGEST_S: u64 = 6 * 3_600;
/// A policy from a failure message overrides the graph for this long.
const CORRECTION_S: u64 = 3_600;

#[derive(Clone, Copy, Debug, Default)]
struct Limit {
    most_sat: u64,
    until_s: u64,
    failures: u32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Setbacks {
    limits: BTreeMap<Side, Limit>,
    corrections: BTreeMap<Side, (Policy, u64)>,
}

impl Setbacks {
    /// A direction is used for no more than `most_sat` for a while.
    pub(crate) fn limit(&mut self, side: Side, most_sat: u64, now_s: u64) {
        let limit = self.limits.entry(side).or_default();
        let until_s = now_s.saturating_add((LIMIT_S << limit.failures.min(16)).min(LONGEST_S));
        *limit = Limit { most_sat, until_s, failures: limit.failures.saturating_add(1) };
    }

    /// A member offers a channel anew, which outweighs one failure on it.
    pub(crate) fn renew(&mut self, id: u64) {
        for (_, limit) in self.limits.range_mut((id, false)..=(id, true)) {
            limit.until_s = if limit.failures > 1 {
                limit.until_s
            } else {
                limit.until_s.saturating_sub(LIMIT_S)
            };
        }
    }

    /// A payment has passed this direction.
    pub(crate) fn clear(&mut self, side: Side, sat: u64) {
        if self.limits.get(&side).is_some_and(|limit| sat > limit.most_sat) {
            self.limits.remove(&side);
        }
    }

    pub(crate) fn limits(&self, now_s: u64) -> impl Iterator<Item = (Side, u64)> + '_ {
        let current = self.limits.iter().filter(move |(_, limit)| now_s < limit.until_s);
        current.map(|(side, limit)| (*side, limit.most_sat))
    }

    /// Notes a new policy, and tells whether the direction had been corrected before.
    pub(crate) fn correct(&mut self, side: Side, policy: Policy, now_s: u64) -> bool {
        self.corrections.insert(side, (policy, now_s)).is_some()
    }

    pub(crate) fn corrections(&self) -> impl Iterator<Item = (Side, Policy)> + '_ {
        self.corrections.iter().map(|(side, (policy, _))| (*side, *policy))
    }

    pub(crate) fn forget(&mut self, now_s: u64) {
        self.limits.retain(|_, limit| now_s < limit.until_s.saturating_add(LONGEST_S));
        self.corrections.retain(|_, (_, at_s)| now_s < at_s.saturating_add(CORRECTION_S));
    }
}
