//! Computes the amounts at which a capacity warning begins and ends.
//!
//! Each direction (sending, receiving) has a target: the amount that the node should be able to
//! move that way. It is a share of the node's liquidity, and is larger the more the node's own
//! payments go in that direction. A warning begins at a threshold below the target, and ends at a
//! higher level. The operator may set the threshold.

use super::supply::Supply;
use super::{Direction, Reading};
use crate::amount::scale;
use serde::{Deserialize, Serialize};

/// A direction's target is this percentage of the total, plus [`USAGE_PERCENT`] times its share of
/// the node's own payments: between 15 and 85 %. The warning begins at half of that.
const MIN_TARGET_PERCENT: u64 = 15;
const USAGE_PERCENT: u64 = 70;
/// A total that lasts for this many days is not low, whatever its share.
const ENOUGH_DAYS: u64 = 45;
/// A warning ends at this percentage of its threshold, so that one payment cannot repeat it.
const ALL_CLEAR_PERCENT: u64 = 120;

/// The levels of one direction, in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_field_names, reason = "amounts carry their unit")]
pub(super) struct Levels {
    /// Below this, the direction counts as exhausted.
    pub(super) exhausted_sat: u64,
    /// Below this, a warning begins.
    pub(super) threshold_sat: u64,
    /// A warning ends once this is reached.
    pub(super) all_clear_sat: u64,
    /// The amount that a remedy aims at.
    pub(super) target_sat: u64,
}

/// The amount that a swap for `direction` must leave to the opposite direction: the operator's
/// threshold for that direction plus the all-clear margin, or zero if none is set.
pub(super) fn opposite_least_sat(reading: &Reading, direction: Direction) -> u64 {
    scale(reading.least_sat.get(direction.opposite()).unwrap_or(0), ALL_CLEAR_PERCENT, 100)
}

impl Levels {
    /// The levels of a warning that would be raised now; `None` if the direction is not watched.
    pub(super) fn new(
        reading: &Reading,
        direction: Direction,
        supply: &Supply<'_>,
    ) -> Option<Self> {
        let usage = reading.usage.get(direction);
        let is_inferred = || usage.matters(supply.expected_sat, supply.total_sat);
        if !reading.declares(direction).unwrap_or_else(is_inferred) {
            return None;
        }

        let max_sat = supply.total_sat.saturating_sub(opposite_least_sat(reading, direction));
        // The operator has set the threshold. Aim at twice that, but at most halfway to `max_sat`.
        if let Some(least_sat) = reading.least_sat.get(direction) {
            let mut target_sat = least_sat.saturating_mul(2);
            if max_sat > least_sat {
                target_sat = target_sat.min(least_sat.midpoint(max_sat));
            }
            return Some(Self::between(least_sat, target_sat, usage.payment_sat));
        }

        // A direction that the operator has declared gets a share even before its first payment.
        let weight = |side: Direction| {
            reading.usage.get(side).volume_sat.max(u64::from(reading.declares(side) == Some(true)))
        };
        let total_weight = weight(direction).saturating_add(weight(direction.opposite()));
        let percent =
            MIN_TARGET_PERCENT + scale(USAGE_PERCENT, weight(direction), total_weight.max(1));
        let share_sat = match supply.total_sat {
            // Nothing is known to be usable until the graph is complete.
            0 if reading.is_graph_syncing => 0,
            // No channel is usable, so the volume sizes a new one.
            0 => usage.volume_sat.max(usage.usual_payment_sat()),
            total_sat => scale(total_sat, percent, 100).min(max_sat),
        };

        let enough_sat =
            usage.sat_per_day.saturating_mul(ENOUGH_DAYS).max(usage.usual_payment_sat());
        let target_sat = share_sat.min(enough_sat.saturating_mul(2));
        let threshold_sat = usage.payment_sat.clamp(target_sat / 2, scale(target_sat, 3, 4));
        Some(Self::between(threshold_sat, target_sat, usage.payment_sat))
    }

    fn between(threshold_sat: u64, target_sat: u64, payment_sat: u64) -> Self {
        let all_clear_sat = scale(threshold_sat, ALL_CLEAR_PERCENT, 100);
        Self {
            exhausted_sat: payment_sat.max(threshold_sat / 50).min(threshold_sat),
            threshold_sat,
            all_clear_sat: all_clear_sat.min(threshold_sat.midpoint(target_sat)),
            target_sat,
        }
    }

    /// The distance of a total from the nearest level that changes a warning.
    pub(super) fn distance_sat(&self, sat: u64) -> u64 {
        let edges_sat = [self.exhausted_sat, self.threshold_sat, self.all_clear_sat];
        edges_sat.into_iter().map(|edge_sat| edge_sat.abs_diff(sat)).fold(u64::MAX, u64::min)
    }
}
