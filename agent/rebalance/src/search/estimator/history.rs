//! The long-term history: the liquidity range that our own HTLCs last measured in each channel.
//!
//! Depleted channels mostly stay so for days, but some recover, which only a retry can detect. So
//! the history only makes a range more likely, and our own results decide by how much.

use super::{Beliefs, Bound, ChannelDirection, FADE_S, MAX_BOUNDS};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The half-life of the probability that a measured liquidity range still holds.
const HALF_LIFE_S: u64 = 7 * 86_400;
/// A measured liquidity range is dropped after this time.
pub(super) const KEPT_S: u64 = 4 * HALF_LIFE_S;
/// The probability that a newly measured liquidity range persists, before any training.
const INITIAL_PERSISTENCE: f64 = 0.5;
/// The cap on the learned probability that a newly measured liquidity range persists.
const MAX_PERSISTENCE: f64 = 0.75;
/// The learning rate for the probability that a measured liquidity range persists.
const LEARNING_RATE: f64 = 0.01;
/// The fixed-point scale for storing a probability as an integer.
const UNIT: f64 = 1e6;
/// The probability that a new liquidity range from the node's payment history is correct. It decays
/// over [`FADE_S`].
const IMPORTED_WEIGHT: f64 = 0.9;
/// A result in the node's payment history at most this long after one of our rebalance attempts on
/// the same channel is ignored as a duplicate of that attempt.
const SAME_ATTEMPT_S: u64 = 10;

/// A direction's liquidity range, as measured at `at_s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Range {
    pub(super) low_sat: u64,
    pub(super) high_sat: u64,
    pub(super) at_s: u64,
}

impl Range {
    /// This liquidity range as fractions of the usable capacity; `now` holds the channel's bounds.
    pub(super) fn shares(&self, now: &Bound) -> RangeInclusive<f64> {
        now.share(self.low_sat as f64)..=now.share(self.high_sat as f64)
    }

    /// The weight of this liquidity range: 1 when just measured, halving every [`HALF_LIFE_S`].
    pub(super) fn freshness(&self, now_s: u64) -> f64 {
        0.5_f64.powf(now_s.saturating_sub(self.at_s) as f64 / HALF_LIFE_S as f64)
    }
}

/// A measured liquidity range, and the probability that it still holds.
pub(super) struct SoftEvidence {
    pub(super) range: Range,
    pub(super) weight: f64,
}

/// The last measured range of each channel, and how often such ranges have persisted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct History {
    /// By channel id: the liquidity range of the end with the smaller key. In an `Arc`, because
    /// searches clone the estimator often.
    #[serde(with = "shared_map")]
    ranges: Arc<BTreeMap<u64, Range>>,
    /// The learned probability that a measured liquidity range persists, as a fixed-point offset
    /// from [`INITIAL_PERSISTENCE`].
    persistence: i32,
    /// The number of HTLC results that have trained `persistence`.
    results: u64,
}

impl History {
    /// Stores `now`, the bounds from our own HTLCs, as a channel's last measured liquidity range.
    pub(super) fn record(&mut self, id: u64, now: &Bound, now_s: u64) {
        let range = Range { low_sat: now.low_sat, high_sat: now.high_sat, at_s: now_s };
        Arc::make_mut(&mut self.ranges).insert(id, range);
    }

    /// The last measured liquidity range of the end that sends in `direction`.
    pub(super) fn range(&self, direction: ChannelDirection) -> Option<Range> {
        let range = *self.ranges.get(&direction.id)?;
        let other_end_sat =
            |sat| Bound::unknown_balance(direction.capacity_sat).usable_sat.saturating_sub(sat);
        let reversed = Range {
            low_sat: other_end_sat(range.high_sat),
            high_sat: other_end_sat(range.low_sat),
            ..range
        };
        Some(if direction.back { reversed } else { range })
    }

    fn persistence(&self) -> f64 {
        (INITIAL_PERSISTENCE + f64::from(self.persistence) / UNIT).clamp(0.0, MAX_PERSISTENCE)
    }

    /// Trains the probability that measured liquidity ranges persist on one HTLC result. The
    /// result's likelihood is `if_held` if its channel's range persisted, and `otherwise` if not.
    pub(super) fn learn(&mut self, freshness: f64, if_held: f64, otherwise: f64) {
        let weight = self.persistence() * freshness;
        let likelihood = weight * if_held + (1.0 - weight) * otherwise;
        // One step of gradient ascent on the log likelihood. The floor limits an outlier's effect.
        let step = LEARNING_RATE * freshness * (if_held - otherwise) / likelihood.max(0.1);
        self.persistence = ((self.persistence() + step - INITIAL_PERSISTENCE) * UNIT) as i32;
        self.results = self.results.saturating_add(1);
    }

    /// Adopts the newer liquidity ranges of `other`, and its estimate of how often ranges persist
    /// if that is based on more HTLC results.
    pub(super) fn merge(&mut self, other: &Self) {
        let ranges = Arc::make_mut(&mut self.ranges);
        for (id, range) in other.ranges.iter() {
            if ranges.get(id).is_none_or(|ours| range.at_s > ours.at_s) {
                ranges.insert(*id, *range);
            }
        }
        if other.results > self.results {
            self.persistence = other.persistence;
            self.results = other.results;
        }
    }

    /// Returns the selected channels to their ranges in `earlier`.
    pub(super) fn restore(&mut self, earlier: &Self, is_selected: &dyn Fn(u64) -> bool) {
        let ranges = Arc::make_mut(&mut self.ranges);
        ranges.retain(|id, _| !is_selected(*id));
        ranges.extend(earlier.ranges.iter().filter(|(id, _)| is_selected(**id)));
    }

    /// Drops expired liquidity ranges, and keeps at most the newest [`MAX_BOUNDS`].
    pub(super) fn forget(&mut self, now_s: u64) {
        let mut kept: Vec<(u64, Range)> =
            self.ranges.iter().map(|(id, range)| (*id, *range)).collect();
        kept.retain(|(_, range)| now_s < range.at_s.saturating_add(KEPT_S));
        kept.sort_by_key(|(_, range)| std::cmp::Reverse(range.at_s));
        self.ranges = Arc::new(kept.into_iter().take(MAX_BOUNDS).collect());
    }
}

/// Serializes an `Arc` of liquidity ranges by channel id as a list of pairs.
mod shared_map {
    use super::{Arc, BTreeMap, MAX_BOUNDS, Range};
    use serde::{Deserialize, Deserializer, Serializer};

    type Ranges = Arc<BTreeMap<u64, Range>>;

    pub(super) fn serialize<S: Serializer>(ranges: &Ranges, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(ranges.iter())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Ranges, D::Error> {
        let ranges = Vec::<(u64, Range)>::deserialize(from)?;
        Ok(Arc::new(ranges.into_iter().take(MAX_BOUNDS).collect()))
    }
}

impl Beliefs {
    /// A direction's latest liquidity range, from our rebalances or the node's payment history,
    /// with the probability that it still holds.
    pub(super) fn soft_evidence(
        &self,
        direction: ChannelDirection,
        now_s: u64,
    ) -> Option<SoftEvidence> {
        let own = self.history.range(direction);
        let is_newer = |imported: &Range| {
            own.is_none_or(|own| imported.at_s > own.at_s.saturating_add(SAME_ATTEMPT_S))
        };
        let imported = self.imported.range(direction).filter(is_newer);
        let range = imported.or(own)?;
        let mut weight = self.history.persistence() * range.freshness(now_s);
        if imported.is_some() {
            let faded = now_s.saturating_sub(range.at_s) as f64 / FADE_S as f64;
            weight = weight.max(IMPORTED_WEIGHT * (1.0 - faded));
        }
        Some(SoftEvidence { range, weight })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Stored;
    use super::super::tests::{BACK, FORWARD};
    use super::*;
    use debal_types::DAY_S;
    use debal_types::NodeKey;

    const NOW_S: u64 = 10_000_000;

    fn restarted(beliefs: &Beliefs) -> Beliefs {
        let stored = serde_json::to_string(&Stored::from(beliefs)).unwrap();
        serde_json::from_str::<Stored>(&stored).unwrap().into()
    }

    #[test]
    fn a_failure_lowers_the_probability_for_weeks_and_survives_a_restart() {
        let mut beliefs = Beliefs::default();
        let unknown = beliefs.chance(FORWARD, 100_000, NOW_S);
        beliefs.refused(FORWARD, 100_000, NOW_S);
        beliefs.forget(NOW_S + DAY_S);
        let mut beliefs = restarted(&beliefs);
        let after =
            |direction, days| beliefs.chance(direction, 100_000, NOW_S + days * DAY_S) / unknown;
        assert!((after(FORWARD, 7) - 0.75).abs() < 1e-6, "{}", after(FORWARD, 7));
        assert!(after(FORWARD, 1) < after(FORWARD, 7) && after(BACK, 1) > 1.0);
        assert_eq!(beliefs.own_findings(NOW_S + DAY_S).count(), 0);
        beliefs.forget(NOW_S + KEPT_S);
        assert_eq!(beliefs, Beliefs::default());
    }

    #[test]
    fn own_results_decide_how_much_the_history_counts() {
        let persistence = |refilled: bool| {
            let mut beliefs = Beliefs::default();
            for id in 0..100 {
                let direction = ChannelDirection { id, ..FORWARD };
                beliefs.refused(direction, 100_000, NOW_S);
                if refilled {
                    beliefs.passed(direction, 100_000, NOW_S + DAY_S);
                } else {
                    beliefs.refused(direction, 100_000, NOW_S + DAY_S);
                }
            }
            restarted(&beliefs).history.persistence()
        };
        assert_eq!([persistence(true), persistence(false)], [0.0, MAX_PERSISTENCE]);
    }

    #[test]
    fn reports_leave_no_history_and_only_the_newest_channels_are_kept() {
        let mut beliefs = Beliefs::default();
        beliefs.record_reported_bounds(
            FORWARD,
            (0, 0),
            super::super::Reporter::of(&NodeKey([2; 33])),
            NOW_S,
        );
        assert_eq!(beliefs.history.range(FORWARD), None);
        for id in 0..=MAX_BOUNDS as u64 {
            beliefs.refused(ChannelDirection { id, ..FORWARD }, 100_000, NOW_S + id);
        }
        beliefs.forget(NOW_S + DAY_S);
        assert_eq!(beliefs.history.ranges.len(), MAX_BOUNDS);
        assert_eq!(beliefs.history.range(ChannelDirection { id: 0, ..FORWARD }), None);
    }
}
