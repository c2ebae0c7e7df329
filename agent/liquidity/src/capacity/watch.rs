//! Raises and ends the warnings on the node's totals. It is stored, so a restart repeats none.

use super::{Access, ByDirection, Direction, shares};
use crate::amount::{scale, thousands};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

const DAY_S: u64 = 86_400;
/// A direction's target is this percentage of the total, plus [`LEAN_PERCENT`] times its share of
/// the node's own payments: between 15 and 85 %. The warning begins at half of that.
const LEAST_TARGET_PERCENT: u64 = 15;
const LEAN_PERCENT: u64 = 70;
/// A warning ends at this percentage of its threshold, so that one payment cannot repeat it.
const ALL_CLEAR_PERCENT: u64 = 120;
/// Fewer payments show no use.
const LEAST_PAYMENTS: u64 = 3;
const DUST_SAT: u64 = 1_000;
const DUST_VOLUME_SAT: u64 = 20_000;
/// A volume below this percentage of the total matters only once the rest lasts for no more than
/// [`VOLUMES_LEFT`] times as much. A large router that buys a coffee is still a router.
const LEAST_VOLUME_PERCENT: u64 = 2;
const VOLUMES_LEFT: u64 = 3;
/// A swap may come in this many parts, and its last one this long after the all-clear.
const ANSWER_PARTS: u64 = 20;
const ANSWER_WITHIN_S: u64 = DAY_S;
const ANSWERS_KEPT: usize = 512;
const CHANNELS_NAMED: usize = 10;

/// The node's own payments in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Their amount, with a half-life of 30 days.
    pub volume_sat: u64,
    /// The amount of a usual one.
    pub payment_sat: u64,
    /// Their number.
    pub payments: u64,
}

impl Usage {
    const fn is_established(&self) -> bool {
        self.payments >= LEAST_PAYMENTS && self.volume_sat >= DUST_VOLUME_SAT
    }

    pub(super) fn matters(&self, available_sat: u64, total_sat: u64) -> bool {
        let is_large = self.volume_sat >= scale(total_sat, LEAST_VOLUME_PERCENT, 100);
        let runs_out = self.payment_sat >= DUST_SAT
            && available_sat < self.volume_sat.saturating_mul(VOLUMES_LEFT);
        self.is_established() && (is_large || runs_out)
    }
}

/// One of the node's totals is low.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapacityWarning {
    /// The same until the all-clear.
    pub id: String,
    /// The total that is low.
    pub direction: Direction,
    /// That total.
    pub available_sat: u64,
    /// The amount that restores its target.
    pub amount_sat: u64,
    /// The channels in which a swap makes most room, best first. Without any, no swap helps.
    pub channels: Vec<u64>,
    /// Whether the total has been too small for a usual payment.
    pub is_exhausted: bool,
}

impl CapacityWarning {
    /// The operator's action, as a sentence without its full stop.
    #[must_use]
    pub fn remedy(&self) -> String {
        let sat = thousands(self.amount_sat);
        match (self.direction, self.channels.is_empty()) {
            (Direction::Receive, false) => format!("Swap out {sat} sat, or get an inbound channel"),
            (Direction::Receive, true) => format!("Get an inbound channel of {sat} sat"),
            (Direction::Send, false) => format!("Open a channel of {sat} sat, or swap that in"),
            (Direction::Send, true) => format!("Open a channel of {sat} sat"),
        }
    }
}

impl fmt::Display for CapacityWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sat = thousands(self.available_sat);
        write!(f, "The node can {} only {sat} sat", self.direction.name())?;
        if self.is_exhausted {
            f.write_str(", so payments may be failing")?;
        }
        Ok(())
    }
}

/// The payments that are taken for the operator's answer to a warning, and not for demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The opposite of the warning's.
    direction: Direction,
    from_s: u64,
    /// `None` while the warning lasts.
    until_s: Option<u64>,
    /// A smaller payment is an ordinary one.
    least_sat: u64,
    amount_sat: u64,
}

impl Answer {
    /// Whether a payment can be a part of it.
    #[must_use]
    pub fn fits(&self, direction: Direction, at_s: u64, sat: u64) -> bool {
        direction == self.direction
            && (self.from_s..=self.until_s.unwrap_or(u64::MAX)).contains(&at_s)
            && sat >= self.least_sat
    }

    /// Whether parts of this sum leave no room for another.
    #[must_use]
    pub const fn is_complete(&self, answered_sat: u64) -> bool {
        answered_sat.saturating_add(self.least_sat) > self.amount_sat
    }
}

/// The totals of one direction.
struct Supply {
    usable_sat: u64,
    /// With pending HTLCs, and with peers that have only just gone. Anyone can cause the former,
    /// and a restart the latter; neither must set off a swap.
    expected_sat: u64,
    /// The most that swaps could make of it.
    total_sat: u64,
    /// The amount that a swap could add in each channel.
    room_sat: BTreeMap<u64, u64>,
}

impl Supply {
    fn new(channels: &[Access], direction: Direction) -> Self {
        let mut supply =
            Self { usable_sat: 0, expected_sat: 0, total_sat: 0, room_sat: BTreeMap::new() };
        for share in shares(channels, direction) {
            if share.access.is_long_offline {
                continue;
            }
            let pending_sat = share.access.pending_sat.get(direction);
            let expected_sat = share.balance_sat.saturating_add(pending_sat).min(share.limit_sat);
            supply.usable_sat = supply.usable_sat.saturating_add(share.usable_sat());
            supply.expected_sat = supply.expected_sat.saturating_add(expected_sat);
            supply.total_sat = supply.total_sat.saturating_add(share.limit_sat);
            if share.limit_sat > expected_sat {
                supply.room_sat.insert(share.access.channel.id, share.limit_sat - expected_sat);
            }
        }
        supply
    }

    /// The channels for a swap; none if they cannot take the amount.
    fn channels_for(&self, amount_sat: u64) -> Vec<u64> {
        if self.total_sat - self.expected_sat < amount_sat {
            return Vec::new();
        }
        let mut channels: Vec<u64> = self.room_sat.keys().copied().collect();
        channels.sort_by_key(|id| Reverse(self.room_sat.get(id)));
        channels.truncate(CHANNELS_NAMED);
        channels
    }
}

/// The amounts at which one direction's warning changes, in ascending order.
struct Levels {
    exhausted_sat: u64,
    threshold_sat: u64,
    all_clear_sat: u64,
    target_sat: u64,
}

impl Levels {
    fn new(
        direction: Direction,
        supply: &Supply,
        usage: &ByDirection<Usage>,
        least_sat: &ByDirection<Option<u64>>,
    ) -> Self {
        let Usage { volume_sat, payment_sat, .. } = usage.get(direction);
        let all_clear = |threshold_sat| scale(threshold_sat, ALL_CLEAR_PERCENT, 100);
        // The target leaves the other direction its least amount.
        let other_sat = all_clear(least_sat.get(direction.opposite()).unwrap_or(0));
        let most_sat = supply.total_sat.saturating_sub(other_sat);
        let threshold_sat;
        let target_sat;
        if let Some(least_sat) = least_sat.get(direction) {
            threshold_sat = least_sat;
            let doubled_sat = least_sat.saturating_mul(2);
            target_sat = if most_sat > least_sat {
                doubled_sat.min(least_sat.midpoint(most_sat))
            } else {
                doubled_sat
            };
        } else {
            let both_sat = usage.send.volume_sat.saturating_add(usage.receive.volume_sat);
            let percent = LEAST_TARGET_PERCENT + scale(LEAN_PERCENT, volume_sat, both_sat.max(1));
            target_sat = match supply.total_sat {
                // No channel is usable, so the volume sizes a new one.
                0 => volume_sat,
                total_sat => scale(total_sat, percent, 100).min(most_sat),
            };
            threshold_sat = payment_sat.clamp(target_sat / 2, scale(target_sat, 3, 4));
        }
        Self {
            exhausted_sat: payment_sat.max(threshold_sat / 50).min(threshold_sat),
            threshold_sat,
            all_clear_sat: all_clear(threshold_sat).min(threshold_sat.midpoint(target_sat)),
            target_sat,
        }
    }
}

/// The open warnings, and the answers to earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CapacityWatch {
    warnings: BTreeMap<Direction, CapacityWarning>,
    /// By the id of their warning, which sorts by time.
    answers: BTreeMap<String, Answer>,
    /// A total that the answer to the opposite warning has taken below its threshold. It warns only
    /// at half of this, or two automated swaps could undo each other without end.
    overshot_sat: BTreeMap<Direction, u64>,
}

impl CapacityWatch {
    pub(crate) fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// The open warnings.
    pub fn warnings(&self) -> impl Iterator<Item = &CapacityWarning> {
        self.warnings.values()
    }

    /// The answers, by the id of their warning.
    #[must_use]
    pub const fn answers(&self) -> &BTreeMap<String, Answer> {
        &self.answers
    }

    /// Takes a reading, and returns the least change of a total that could change a warning.
    pub fn update(
        &mut self,
        channels: &[Access],
        usage: &ByDirection<Usage>,
        least_sat: &ByDirection<Option<u64>>,
        now_s: u64,
    ) -> u64 {
        let before = self.warnings.clone();
        let mut distance_sat = u64::MAX;
        for direction in Direction::ALL {
            let supply = Supply::new(channels, direction);
            let levels = Levels::new(direction, &supply, usage, least_sat);
            let is_open = before.contains_key(&direction);
            let is_watched = match least_sat.get(direction) {
                Some(sat) => sat > 0,
                None if is_open => usage.get(direction).is_established(),
                None => usage.get(direction).matters(supply.expected_sat, supply.total_sat),
            };
            if !is_watched || supply.usable_sat >= levels.all_clear_sat {
                self.end(direction, now_s);
            }
            if !is_watched {
                continue;
            }
            let is_low = supply.expected_sat < levels.threshold_sat;
            let is_answered = before.get(&direction.opposite()).is_some_and(|opposite| {
                Supply::new(channels, opposite.direction).expected_sat > opposite.available_sat
            });
            if is_low && !is_open && is_answered {
                self.overshot_sat.insert(direction, supply.expected_sat);
            }
            let overshot_sat = self.overshot_sat.get(&direction);
            let is_due = is_low && overshot_sat.is_none_or(|sat| supply.expected_sat < sat / 2);
            if is_due || self.warnings.contains_key(&direction) {
                self.warn(direction, &supply, &levels, usage.get(direction.opposite()), now_s);
            }
            let edges_sat = [levels.exhausted_sat, levels.threshold_sat, levels.all_clear_sat];
            let distances_sat = edges_sat.map(|sat| sat.abs_diff(supply.expected_sat));
            distance_sat = distances_sat.into_iter().fold(distance_sat, u64::min);
        }
        distance_sat
    }

    /// Raises a warning, or brings it up to date.
    fn warn(
        &mut self,
        direction: Direction,
        supply: &Supply,
        levels: &Levels,
        opposite: Usage,
        now_s: u64,
    ) {
        // A pending HTLC or a reconnecting peer may be about to end the warning.
        if supply.expected_sat >= levels.all_clear_sat {
            return;
        }
        let amount_sat = levels.target_sat.saturating_sub(supply.expected_sat);
        let amount_sat = (amount_sat / 1_000).max(1) * 1_000;
        let earlier = self.warnings.remove(&direction);
        let warning = CapacityWarning {
            is_exhausted: supply.expected_sat < levels.exhausted_sat
                || earlier.as_ref().is_some_and(|earlier| earlier.is_exhausted),
            id: earlier.map_or_else(|| format!("{now_s}-{}", direction.name()), |open| open.id),
            direction,
            available_sat: supply.expected_sat,
            amount_sat,
            channels: supply.channels_for(amount_sat),
        };
        // Where payments flow both ways, only an unusual one can be told from the others.
        let unusual_sat = opposite.payment_sat.saturating_mul(2);
        let answer = self.answers.entry(warning.id.clone()).or_insert(Answer {
            direction: direction.opposite(),
            from_s: now_s,
            until_s: None,
            least_sat: unusual_sat.clamp(amount_sat / ANSWER_PARTS, amount_sat / 2),
            amount_sat,
        });
        answer.amount_sat = answer.amount_sat.max(amount_sat);
        if self.answers.len() > ANSWERS_KEPT {
            self.answers.pop_first();
        }
        self.warnings.insert(direction, warning);
    }

    fn end(&mut self, direction: Direction, now_s: u64) {
        self.overshot_sat.remove(&direction);
        if let Some(warning) = self.warnings.remove(&direction)
            && let Some(answer) = self.answers.get_mut(&warning.id)
        {
            answer.until_s = Some(now_s.saturating_add(ANSWER_WITHIN_S));
        }
    }
}
