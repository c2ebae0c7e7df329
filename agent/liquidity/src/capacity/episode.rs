//! The state of one capacity warning, from its start to its all-clear. Scripts swap once for each
//! warning id, so this state decides when a new id is issued.
//!
//! A customer's failed withdrawal can look exactly like a failed swap. A failure therefore delays
//! only the repetition of a full remedy, and only while no swap has succeeded. It never suppresses
//! a message: a new shortage is then reported as a reminder under the old id.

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
/// A channel that the node is funding counts for this long, in case its fee is too low to confirm.
const OWN_OPENING_S: u64 = 3 * 86_400;
/// A channel that a peer is funding counts for only this long. The peer could otherwise postpone
/// the remedy for weeks, with a funding transaction that it never publishes.
const PEERS_OPENING_S: u64 = 86_400;
/// A total counts as remedied once it rises by this much, or by a twentieth of its target if that
/// is less. The smallest swap is larger.
const REMEDY_SAT: u64 = 200_000;

/// The events since the current id was issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Phase {
    /// The id has named the whole remedy.
    Reported,
    /// The id has named a smaller remedy, because of payments in flight or channels that are
    /// opening. If those fail, the rest needs a new id.
    Reduced,
    /// A partial remedy has raised the total. The loss of half that rise is a new shortage.
    Relieved { peak_sat: u64 },
    /// A new shortage has followed a partial remedy while swaps are failing, and was reported
    /// without a new id.
    Reminded,
}

/// A period with payments in flight, or with channels that are opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Flight {
    since_s: u64,
    missing_since_s: Option<u64>,
}

impl Flight {
    /// Continues, starts or ends the period. `is_present` says whether the node's current reading
    /// lists such payments or channels.
    fn follow(earlier: Option<Self>, is_present: bool, now_s: u64) -> Option<Self> {
        if is_present {
            let since_s = earlier.map_or(now_s, |flight| flight.since_s);
            return Some(Self { since_s, missing_since_s: None });
        }

        let mut flight = earlier?;
        let missing_s = flight.missing_since_s.get_or_insert(now_s).abs_diff(now_s);
        (missing_s < ENDED_AFTER_S).then_some(flight)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Episode {
    pub(super) levels: Levels,
    /// The operator's threshold when the levels were fixed.
    pub(super) least_sat: Option<u64>,
    /// The payments in flight that reduce the remedy.
    pub(super) in_flight_sat: u64,
    /// The capacity of the channels that are opening, which also reduces the remedy.
    #[serde(default)]
    pub(super) opening_sat: u64,
    /// False if an earlier release, which asked no questions, has issued the id.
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
    /// a peer's return is no remedy.
    lowest_sat: u64,
    /// When the current id was issued, in Unix seconds.
    reported_s: u64,
    /// Whether the current id named the full remedy when it was issued.
    was_whole: bool,
    /// Whether a swap has failed under the current id.
    has_swap_failed: bool,
    flight: Option<Flight>,
    #[serde(default)]
    opening: Option<Flight>,
    /// The failed swaps since the start, or since the operator's approval.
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
            was_whole: true,
            has_swap_failed: false,
            flight: None,
            opening: None,
            failures: 0,
            failed_s: now_s,
        }
    }

    /// The amount that remedies under way will add to the total.
    pub(super) const fn awaited_sat(&self) -> u64 {
        self.in_flight_sat.saturating_add(self.opening_sat)
    }

    pub(super) const fn awaits_approval(&self) -> bool {
        self.has_swap_failed && self.failures >= MAX_FAILURES
    }

    pub(super) const fn approve(&mut self) {
        self.failures = 0;
    }

    /// Notes that a new id has been issued.
    pub(super) const fn report(&mut self, supply: &Supply<'_>, now_s: u64) {
        self.is_checked_for_doubt = true;
        self.was_whole = self.awaited_sat() == 0;
        self.phase = if self.was_whole { Phase::Reported } else { Phase::Reduced };
        self.lowest_sat = supply.expected_sat.saturating_add(supply.offline_sat);
        self.reported_s = now_s;
        self.has_swap_failed = false;
        self.reminders = 0;
    }

    const fn remind(&mut self, supply: &Supply<'_>) {
        self.phase = Phase::Reminded;
        self.lowest_sat = supply.expected_sat.saturating_add(supply.offline_sat);
        self.reminders = self.reminders.saturating_add(1);
    }

    /// Records that payments of `answered_sat` have responded to the current id. The balances may
    /// never show that rise, if it was used up while the agent was down, or before a backup was
    /// restored.
    pub(super) fn follow_answers(
        &mut self,
        answered_sat: u64,
        direction: Direction,
        supply: &Supply<'_>,
        reading: &Reading,
    ) {
        if self.phase == Phase::Reported && answered_sat >= self.least_rise_sat(direction, reading)
        {
            let peak_sat = supply.certain_sat.saturating_add(supply.offline_sat).max(answered_sat);
            self.lowest_sat = peak_sat.saturating_sub(answered_sat);
            self.phase = Phase::Relieved { peak_sat };
        }
    }

    /// Updates the state from a reading of the node, and returns whether a new id is due.
    pub(super) fn advance(
        &mut self,
        direction: Direction,
        supply: &Supply<'_>,
        reading: &Reading,
    ) -> bool {
        let now_s = reading.now_s;
        self.follow_flight(direction, supply, reading);
        self.follow_opening(direction, reading);
        self.follow_total(direction, supply, reading);
        self.count_failures(direction, reading);

        let mut flights = [self.flight, self.opening].into_iter().flatten();
        let may_have_settled = flights.any(|flight| flight.missing_since_s == Some(now_s));
        let awaited_sat = supply.expected_sat.saturating_add(self.awaited_sat());
        if may_have_settled || awaited_sat >= self.levels.all_clear_sat {
            return false;
        }

        // A rise of the total does not prove that a swap succeeded: a customer or a peer can cause
        // one at will.
        let mut successes = reading.transfers.succeeded.iter();
        let is_failing = self.has_swap_failed
            && !successes.any(|swap| swap.direction != direction && swap.at_s >= self.reported_s);

        let is_due = match self.phase {
            Phase::Reported => false,
            Phase::Reduced => !self.awaits_payments && self.opening_sat == 0,
            Phase::Relieved { peak_sat } if !self.is_short_again(peak_sat, supply) => false,
            Phase::Relieved { .. } if is_failing && self.was_whole => {
                self.remind(supply);
                false
            }
            // With payments in flight, the next id would be reduced, and allow yet another.
            Phase::Relieved { .. } => !(is_failing && self.awaits_payments),
            Phase::Reminded => {
                !is_failing
                    && !self.awaits_payments
                    && supply.expected_sat < self.levels.threshold_sat
            }
        };
        is_due || self.is_retry_due(now_s)
    }

    fn is_short_again(&self, peak_sat: u64, supply: &Supply<'_>) -> bool {
        let level_sat = self.lowest_sat.midpoint(peak_sat).saturating_sub(supply.offline_sat);
        supply.expected_sat < level_sat.min(self.levels.threshold_sat)
    }

    /// A retry waits for payments in flight, because a reduced id could be followed by another.
    fn is_retry_due(&self, now_s: u64) -> bool {
        let is_approved = self.failures == 0;
        let has_waited =
            now_s.saturating_sub(self.failed_s) >= RETRY_AFTER_S && !self.awaits_payments;
        self.has_swap_failed && (is_approved || (has_waited && !self.awaits_approval()))
    }

    fn least_remedy_sat(&self) -> u64 {
        (self.levels.target_sat / 20).clamp(1, REMEDY_SAT)
    }

    /// The smallest rise of the total that counts as a remedy. It exceeds a few ordinary payments
    /// in the opposite direction. That part is capped, because earlier swaps that were not
    /// recognised inflate the size of an ordinary payment.
    fn least_rise_sat(&self, direction: Direction, reading: &Reading) -> u64 {
        let usual_sat = reading.usage.get(direction.opposite()).payment_sat;
        let noise_sat = usual_sat.saturating_mul(4).min(self.levels.target_sat / 20);
        self.least_remedy_sat().max(noise_sat)
    }

    fn follow_flight(&mut self, direction: Direction, supply: &Supply<'_>, reading: &Reading) {
        let now_s = reading.now_s;
        let mut arriving_sat = reading.transfers.arriving_sat(direction, now_s);
        if direction == Direction::Receive {
            // A payment through an unusable channel adds nothing.
            let pending = supply.rooms.iter().map(|room| room.access.pending_sat.send);
            arriving_sat = arriving_sat.min(pending.fold(0, u64::saturating_add));
        }

        if arriving_sat < self.least_remedy_sat() {
            arriving_sat = 0;
        }
        self.flight = Flight::follow(self.flight, arriving_sat > 0, now_s);

        // A customer could otherwise postpone the remedy for ever, with one payment after another.
        self.awaits_payments =
            self.flight.is_some_and(|flight| flight.since_s.abs_diff(now_s) < SWAP_WITHIN_S);
        self.in_flight_sat = if self.awaits_payments { arriving_sat } else { 0 };
    }

    fn follow_opening(&mut self, direction: Direction, reading: &Reading) {
        let now_s = reading.now_s;
        let age_s = self.opening.map_or(0, |opening| opening.since_s.abs_diff(now_s));
        let mut listed_sat = 0_u64;
        let mut expected_sat = 0_u64;
        for channel in &reading.transfers.opening {
            let sat = channel.usable_sat(direction);
            listed_sat = listed_sat.saturating_add(sat);
            if age_s < if channel.is_own { OWN_OPENING_S } else { PEERS_OPENING_S } {
                expected_sat = expected_sat.saturating_add(sat);
            }
        }

        let least_sat = self.least_remedy_sat();
        self.opening = Flight::follow(self.opening, listed_sat >= least_sat, now_s);
        self.opening_sat = if expected_sat >= least_sat { expected_sat } else { 0 };
        // Like a payment, a channel that has just confirmed can be missing from both lists.
        self.awaits_payments |= age_s < OWN_OPENING_S
            && self.opening.is_some_and(|opening| opening.missing_since_s.is_some());
    }

    fn follow_total(&mut self, direction: Direction, supply: &Supply<'_>, reading: &Reading) {
        let certain_sat = supply.certain_sat.saturating_add(supply.offline_sat);
        let expected_sat = supply.expected_sat.saturating_add(supply.offline_sat);
        match &mut self.phase {
            Phase::Relieved { peak_sat } => *peak_sat = certain_sat.max(*peak_sat),
            Phase::Reported | Phase::Reduced | Phase::Reminded => {
                self.lowest_sat = self.lowest_sat.min(expected_sat);
                let rise_sat = certain_sat.saturating_sub(self.lowest_sat);
                if rise_sat >= self.least_rise_sat(direction, reading) {
                    self.phase = Phase::Relieved { peak_sat: certain_sat };
                }
            }
        }
    }

    fn count_failures(&mut self, direction: Direction, reading: &Reading) {
        let counted_s = self.failed_s;
        for swap in &reading.transfers.failed {
            if swap.direction != direction && swap.at_s > counted_s {
                self.failures = self.failures.saturating_add(1);
                self.failed_s = self.failed_s.max(swap.at_s);
                self.has_swap_failed = true;
            }
        }
    }
}
