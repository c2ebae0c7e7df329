//! Decides when an open capacity warning gets a new id.
//!
//! A warning says that the node's *total* in one direction, the amount that it can send or receive
//! over all channels, is low. Its *remedy* is a swap or a new channel. An operator's script makes
//! one swap for each warning id. An *episode* lasts from the first warning until the all-clear, and
//! needs a new id whenever one more swap is required:
//!
//! - the id asked for less than the full amount, and the payments that it relied on have failed;
//! - a partial swap has raised the total, and customers have used up half of that rise again;
//! - the swap has failed, and a day has passed or the operator has approved a retry.
//!
//! A customer's failed withdrawal can look exactly like a failed swap. Failures therefore delay
//! only the repetition of a full swap, and only until a swap succeeds. The operator is still told
//! of a new shortage meanwhile, by a reminder under the old id.

use super::levels::Levels;
use super::supply::Supply;
use super::swap::SWAP_WITHIN_S;
use super::{Direction, Reading};
use serde::{Deserialize, Serialize};

/// A failed swap can cost its prepayment, so the next one waits this long.
const RETRY_AFTER_S: u64 = 86_400;
/// After this many failed swaps, a new id needs the operator's approval.
const MAX_FAILURES: usize = 2;
/// Balances and payments are not read at one instant, so a payment that has settled can be missing
/// from both. It counts as ended once it has been missing for this long.
const ENDED_AFTER_S: u64 = 300;
/// How long we wait for a channel that the node is funding. Its fee may be too low to confirm.
const OWN_OPENING_TIMEOUT_S: u64 = 3 * 86_400;
/// How long we wait for a channel that a peer is funding. The peer could otherwise postpone the
/// remedy for weeks, with a funding transaction that it never publishes.
const PEER_OPENING_TIMEOUT_S: u64 = 86_400;
/// A rise of the total counts as a remedy from this amount, or from a twentieth of the target if
/// that is less. The smallest swap is larger.
const MIN_REMEDY_SAT: u64 = 200_000;

/// The progress of the remedy since the current id was issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Phase {
    /// The warning asked for the full amount, and the total has not risen yet.
    Reported,
    /// The warning asked for less, because payments were in flight or channels were opening.
    Reduced,
    /// The total has risen as far as `peak_sat`, but has not reached the all-clear level.
    Relieved { peak_sat: u64 },
    /// The total has fallen again while swaps were failing, so only a reminder was sent.
    Reminded,
}

/// A period during which the node lists payments in flight, or channels that are opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PendingPeriod {
    since_s: u64,
    /// The time of the first reading that no longer listed any.
    missing_since_s: Option<u64>,
}

impl PendingPeriod {
    /// Starts, continues or ends a period, depending on whether the current reading lists anything.
    fn update(period: Option<Self>, is_listed: bool, now_s: u64) -> Option<Self> {
        if is_listed {
            let since_s = period.map_or(now_s, |period| period.since_s);
            return Some(Self { since_s, missing_since_s: None });
        }

        let mut period = period?;
        let missing_s = period.missing_since_s.get_or_insert(now_s).abs_diff(now_s);
        (missing_s < ENDED_AFTER_S).then_some(period)
    }
}

/// The stored state of one open warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Episode {
    pub(super) levels: Levels,
    /// The operator's threshold when the levels were fixed.
    pub(super) least_sat: Option<u64>,
    /// The amount of the payments in flight, which is deducted from the remedy.
    pub(super) in_flight_sat: u64,
    /// The capacity of the channels that are opening, which is deducted too.
    #[serde(default)]
    pub(super) opening_sat: u64,
    /// Whether it has been checked, for the current id, that the node's payments are real demand
    /// and not swaps or rebalances; see [`super::Doubt`].
    #[serde(default)]
    pub(super) is_checked_for_doubt: bool,
    /// Whether payments in flight, or ones that have only just ended, may still raise the total.
    #[serde(default)]
    pub(super) awaits_payments: bool,
    /// The number of further shortages that were reported under the current id.
    #[serde(default)]
    pub(super) reminders: u32,
    phase: Phase,
    /// The lowest total under the current id. Like the peak, it includes offline channels, so that
    /// a peer's return does not count as a remedy.
    lowest_sat: u64,
    /// When the current id was issued, in Unix seconds.
    reported_s: u64,
    #[serde(rename = "was_whole")]
    asked_for_full_amount: bool,
    /// Whether a swap has failed under the current id.
    has_swap_failed: bool,
    #[serde(rename = "flight")]
    pending_payments: Option<PendingPeriod>,
    #[serde(default, rename = "opening")]
    pending_channels: Option<PendingPeriod>,
    /// The number of failed swaps since the start, or since the operator's approval.
    failures: usize,
    /// The time of the last failed swap, or else of the warning's start.
    failed_s: u64,
}

impl Episode {
    pub(super) const fn new(levels: Levels, least_sat: Option<u64>, now_s: u64) -> Self {
        Self {
            levels,
            least_sat,
            in_flight_sat: 0,
            opening_sat: 0,
            is_checked_for_doubt: false,
            awaits_payments: false,
            reminders: 0,
            phase: Phase::Reported,
            lowest_sat: u64::MAX,
            reported_s: now_s,
            asked_for_full_amount: true,
            has_swap_failed: false,
            pending_payments: None,
            pending_channels: None,
            failures: 0,
            failed_s: now_s,
        }
    }

    /// The amount that payments in flight and opening channels will add to the total.
    pub(super) const fn pending_sat(&self) -> u64 {
        self.in_flight_sat.saturating_add(self.opening_sat)
    }

    pub(super) const fn awaits_approval(&self) -> bool {
        self.has_swap_failed && self.failures >= MAX_FAILURES
    }

    pub(super) const fn approve(&mut self) {
        self.failures = 0;
    }

    /// Resets the progress of the remedy, because the warning has just got a new id.
    pub(super) const fn record_new_id(&mut self, supply: &Supply<'_>, now_s: u64) {
        self.is_checked_for_doubt = true;
        self.asked_for_full_amount = self.pending_sat() == 0;
        self.phase = if self.asked_for_full_amount { Phase::Reported } else { Phase::Reduced };
        self.lowest_sat = supply.expected_sat.saturating_add(supply.offline_sat);
        self.reported_s = now_s;
        self.has_swap_failed = false;
        self.reminders = 0;
    }

    const fn record_reminder(&mut self, supply: &Supply<'_>) {
        self.phase = Phase::Reminded;
        self.lowest_sat = supply.expected_sat.saturating_add(supply.offline_sat);
        self.reminders = self.reminders.saturating_add(1);
    }

    /// Records that the node's payment history shows swaps of `swapped_sat` for the current id.
    /// The balances may never show that rise: it can have been used up while the agent was down,
    /// or before a backup was restored.
    pub(super) fn record_swaps(
        &mut self,
        swapped_sat: u64,
        direction: Direction,
        supply: &Supply<'_>,
        reading: &Reading,
    ) {
        if self.phase == Phase::Reported && swapped_sat >= self.min_rise_sat(direction, reading) {
            let peak_sat = supply.certain_sat.saturating_add(supply.offline_sat).max(swapped_sat);
            self.lowest_sat = peak_sat.saturating_sub(swapped_sat);
            self.phase = Phase::Relieved { peak_sat };
        }
    }

    /// Updates the state from a reading of the node, and returns whether a new id is due.
    pub(super) fn update(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        reading: &Reading,
    ) -> bool {
        let now_s = reading.now_s;
        self.update_pending_payments(direction, supply, reading);
        self.update_pending_channels(direction, reading);
        self.update_lowest_and_peak(direction, supply, reading);
        self.count_failed_swaps(direction, reading);

        // Wait if something has just left the node's lists, or if what is pending will be enough.
        let mut periods = [self.pending_payments, self.pending_channels].into_iter().flatten();
        let may_have_settled = periods.any(|period| period.missing_since_s == Some(now_s));
        let future_total_sat = supply.expected_sat.saturating_add(self.pending_sat());
        if may_have_settled || future_total_sat >= self.levels.all_clear_sat {
            return false;
        }

        let are_swaps_failing = self.are_swaps_failing(direction, reading);
        let needs_another_swap = match self.phase {
            Phase::Reported => false,
            Phase::Reduced => !self.awaits_payments && self.opening_sat == 0,
            Phase::Relieved { peak_sat } if !self.has_lost_half_of_rise(peak_sat, supply) => false,
            Phase::Relieved { .. } if are_swaps_failing && self.asked_for_full_amount => {
                self.record_reminder(supply);
                false
            }
            // While swaps are failing, wait for payments in flight. They would put the new id in
            // `Phase::Reduced`, which leads to yet another id if they fail.
            Phase::Relieved { .. } => !(are_swaps_failing && self.awaits_payments),
            Phase::Reminded => {
                !are_swaps_failing
                    && !self.awaits_payments
                    && supply.expected_sat < self.levels.threshold_sat
            }
        };
        needs_another_swap || self.is_retry_due(now_s)
    }

    /// Whether a swap has failed under the current id, and none has succeeded. A rise of the total
    /// does not prove a success, because a customer or a peer can cause one at will.
    fn are_swaps_failing(&self, direction: Direction, reading: &Reading) -> bool {
        let mut successes = reading.transfers.succeeded.iter();
        self.has_swap_failed
            && !successes.any(|swap| swap.direction != direction && swap.at_s >= self.reported_s)
    }

    /// Whether the total is below the threshold, and has lost over half of its rise to `peak_sat`.
    fn has_lost_half_of_rise(&self, peak_sat: u64, supply: &Supply<'_>) -> bool {
        let halfway_sat = self.lowest_sat.midpoint(peak_sat).saturating_sub(supply.offline_sat);
        supply.expected_sat < halfway_sat.min(self.levels.threshold_sat)
    }

    /// Whether a failed swap should be repeated. Without an approval, this also waits for payments
    /// in flight, because they would put the new id in `Phase::Reduced`.
    fn is_retry_due(&self, now_s: u64) -> bool {
        let is_approved = self.failures == 0;
        let has_waited =
            now_s.saturating_sub(self.failed_s) >= RETRY_AFTER_S && !self.awaits_payments;
        self.has_swap_failed && (is_approved || (has_waited && !self.awaits_approval()))
    }

    fn min_remedy_sat(&self) -> u64 {
        (self.levels.target_sat / 20).clamp(1, MIN_REMEDY_SAT)
    }

    /// The smallest rise of the total that counts as a remedy. It exceeds a few ordinary payments
    /// in the opposite direction. That part is capped, because earlier swaps that were not
    /// recognised inflate the size of an ordinary payment.
    fn min_rise_sat(&self, direction: Direction, reading: &Reading) -> u64 {
        let usual_payment_sat = reading.usage.get(direction.opposite()).payment_sat;
        let noise_sat = usual_payment_sat.saturating_mul(4).min(self.levels.target_sat / 20);
        self.min_remedy_sat().max(noise_sat)
    }

    /// Updates the amount that payments in flight will add to the total, and whether to wait for
    /// them.
    fn update_pending_payments(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        reading: &Reading,
    ) {
        let now_s = reading.now_s;
        let mut arriving_sat = reading.transfers.arriving_sat(direction, now_s);
        if direction == Direction::Receive {
            // A payment through an unusable channel adds nothing.
            let pending = supply.rooms.iter().map(|room| room.access.pending_sat.send);
            arriving_sat = arriving_sat.min(pending.fold(0, u64::saturating_add));
        }
        if arriving_sat < self.min_remedy_sat() {
            arriving_sat = 0;
        }

        // The wait is limited, or one payment after another could postpone the remedy for ever.
        let period = PendingPeriod::update(self.pending_payments, arriving_sat > 0, now_s);
        self.pending_payments = period;
        self.awaits_payments =
            period.is_some_and(|period| period.since_s.abs_diff(now_s) < SWAP_WITHIN_S);
        self.in_flight_sat = if self.awaits_payments { arriving_sat } else { 0 };
    }

    /// Updates the amount that opening channels will add to the total, until they time out.
    fn update_pending_channels(&mut self, direction: Direction, reading: &Reading) {
        let now_s = reading.now_s;
        let age_s = self.pending_channels.map_or(0, |period| period.since_s.abs_diff(now_s));
        let mut listed_sat = 0_u64;
        let mut expected_sat = 0_u64;
        for channel in &reading.transfers.opening {
            let sat = channel.usable_sat(direction);
            listed_sat = listed_sat.saturating_add(sat);

            let timeout_s =
                if channel.is_own { OWN_OPENING_TIMEOUT_S } else { PEER_OPENING_TIMEOUT_S };
            if age_s < timeout_s {
                expected_sat = expected_sat.saturating_add(sat);
            }
        }

        let min_sat = self.min_remedy_sat();
        let period = PendingPeriod::update(self.pending_channels, listed_sat >= min_sat, now_s);
        self.pending_channels = period;
        self.opening_sat = if expected_sat >= min_sat { expected_sat } else { 0 };

        // A channel that has just confirmed may be missing from both the opening and the open ones.
        let may_have_confirmed = period.is_some_and(|period| period.missing_since_s.is_some());
        self.awaits_payments |= may_have_confirmed && age_s < OWN_OPENING_TIMEOUT_S;
    }

    /// Tracks the lowest total until a rise counts as a remedy, and from then on the highest.
    fn update_lowest_and_peak(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        reading: &Reading,
    ) {
        let certain_sat = supply.certain_sat.saturating_add(supply.offline_sat);
        let expected_sat = supply.expected_sat.saturating_add(supply.offline_sat);
        if let Phase::Relieved { peak_sat } = &mut self.phase {
            *peak_sat = certain_sat.max(*peak_sat);
            return;
        }

        self.lowest_sat = self.lowest_sat.min(expected_sat);
        let rise_sat = certain_sat.saturating_sub(self.lowest_sat);
        if rise_sat >= self.min_rise_sat(direction, reading) {
            self.phase = Phase::Relieved { peak_sat: certain_sat };
        }
    }

    /// Counts the new failures. A swap pays in the direction opposite to the total that it raises.
    fn count_failed_swaps(&mut self, direction: Direction, reading: &Reading) {
        let counted_until_s = self.failed_s;
        for swap in &reading.transfers.failed {
            if swap.direction != direction && swap.at_s > counted_until_s {
                self.failures = self.failures.saturating_add(1);
                self.failed_s = self.failed_s.max(swap.at_s);
                self.has_swap_failed = true;
            }
        }
    }
}
