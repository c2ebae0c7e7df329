//! Measures how useful a channel's balance is to members that lend to each other (L4). This
//! measure, called worth, only guides the planner; nobody pays it.
//!
//! A sat is worth less the more its end of the channel holds. The sum over both ends is highest at
//! a 50 % balance, and is concave. So every cycle of the best circulation raises the total worth,
//! whichever of the other cycles fail.

use crate::group::forecast::HIGHEST_WEIGHT;
use crate::group::market::Market;
use debal_protocol::cycles::lending::Loan;
use debal_protocol::cycles::limits::HOPS;

/// A cycle must raise the total worth by at least this much for each sat that it moves.
pub(crate) const MIN_GAIN: f64 = 0.05;

// Leaders that differed in the following constants would undo each other's cycles, so changing one
// requires a new protocol capability.
/// The usual channel reserve, which carries no payment.
const RESERVE_SHARE: f64 = 0.01;
/// An end with less of the capacity is at or near the default threshold for a request.
const DEPLETED_SHARE: f64 = 0.22;
/// The worth of an end that can carry every payment of an average demand.
const PAYMENTS_WORTH: f64 = 20_000_000.0;
/// The spendable balance at which an end reaches half of `PAYMENTS_WORTH`.
const HALF_CARRIED_SAT: f64 = 500_000.0;
/// The weight of the part of the worth that depends on an end's share of the capacity, and hardly
/// on the channel's size.
const CHANNEL_WORTH: f64 = 10_000_000.0;

/// The worth of the payments that an end with an average demand can carry.
fn payments_worth(held_sat: f64, capacity_sat: f64) -> f64 {
    // The reserve counts like the first spendable sat, which keeps the worth concave.
    let reserve_sat = held_sat.min(RESERVE_SHARE * capacity_sat);
    let spendable_sat = held_sat - reserve_sat;
    let carried_share = spendable_sat / (spendable_sat + HALF_CARRIED_SAT);
    PAYMENTS_WORTH * (reserve_sat / HALF_CARRIED_SAT + carried_share)
}

/// The worth of a sat at an empty end, and so the most that one hop can gain or lose.
pub(crate) const HIGHEST: f64 = 1.0 + (PAYMENTS_WORTH + 2.0 * CHANNEL_WORTH) / HALF_CARRIED_SAT;
/// The added worth below an operator's target. It outweighs all other hops of a cycle.
const BELOW_TARGET: f64 = HOPS as f64 * HIGHEST * HIGHEST_WEIGHT;

/// The worth of both ends' balances, if one of them holds `held_sat`.
pub fn channel_worth(held_sat: f64, capacity_sat: f64) -> f64 {
    end_worth(held_sat, capacity_sat) + end_worth(capacity_sat - held_sat, capacity_sat)
}

/// The integral of a sat's worth, from an empty end to `held_sat`.
fn end_worth(held_sat: f64, capacity_sat: f64) -> f64 {
    let by_share = held_sat - held_sat * held_sat / (2.0 * capacity_sat);
    let depleted_sat = held_sat.min(DEPLETED_SHARE * capacity_sat);
    let per_channel = CHANNEL_WORTH * (by_share + depleted_sat) / (capacity_sat + HALF_CARRIED_SAT);

    by_share + per_channel + payments_worth(held_sat, capacity_sat)
}

/// The balances and demand at the two ends of an arc. Published balances are rounded, so the
/// receiver is assumed to hold the most that it might, which understates the gain of a move.
#[derive(Clone, Copy)]
pub(crate) struct Ends {
    /// The most that the receiver holds, by either end's loan.
    pub(crate) held_sat: f64,
    /// The amount by which the receiver is below its operator's target.
    shortfall_sat: u64,
    pub(crate) capacity_sat: f64,
    /// The forecast's weights of the payments that each end sends to the other.
    sender_weight: f64,
    receiver_weight: f64,
    pub(crate) is_requested: bool,
    pub(crate) is_overdue: bool,
}

impl Ends {
    /// The ends of `arc`; `None` if neither lends on it.
    pub(crate) fn of(market: &Market<'_>, arc: u32) -> Option<Self> {
        // The capacity in a loan is only its member's claim. So take just the balance's share from
        // the loan, and the capacity from our graph.
        let [sender, receiver] = market.loans(arc);
        let share = |sat: u64, loan: &Loan| (sat as f64 / loan.capacity_sat.max(1) as f64).min(1.0);
        let by_sender = sender.map(|loan| 1.0 - share(loan.local_sat, loan));
        let by_receiver = receiver.map(|loan| share(loan.highest_local_sat(), loan));
        let held_share = by_sender.into_iter().chain(by_receiver).reduce(f64::max)?;
        let capacity_sat = market.parallel_capacity_sat(arc).max(1) as f64;

        let target_sat = market.request(arc).and_then(|request| request.target_sat).unwrap_or(0);
        let shortfall_sat =
            receiver.map_or(0, |loan| target_sat.saturating_sub(loan.highest_local_sat()));

        let direction = market.network.arc(arc);
        Some(Self {
            held_sat: held_share * capacity_sat,
            shortfall_sat,
            capacity_sat,
            sender_weight: market.forecast.weight(direction.from, direction.to),
            receiver_weight: market.forecast.weight(direction.to, direction.from),
            is_requested: market.is_requested(arc),
            is_overdue: market.request(arc).is_some_and(|request| request.is_overdue),
        })
    }

    pub(crate) const fn is_below_target(&self) -> bool {
        self.shortfall_sat > 0
    }

    /// The mean gain of each sat that is moved after the first `start_sat`, up to `end_sat`.
    pub(crate) fn gain(&self, start_sat: u64, end_sat: u64) -> f64 {
        let after = |sat: u64| {
            channel_worth(self.held_sat + sat as f64, self.capacity_sat)
                + BELOW_TARGET * sat.min(self.shortfall_sat) as f64
        };
        (after(end_sat) - after(start_sat)) / end_sat.saturating_sub(start_sat).max(1) as f64
    }

    /// [`Self::gain`], with each end's payments weighted by the forecast.
    pub(crate) fn score(&self, start_sat: u64, end_sat: u64) -> f64 {
        let Self { capacity_sat, .. } = *self;
        let correction = |sat: u64| {
            let held_sat = self.held_sat + sat as f64;
            (self.receiver_weight - 1.0) * payments_worth(held_sat, capacity_sat)
                + (self.sender_weight - 1.0) * payments_worth(capacity_sat - held_sat, capacity_sat)
        };
        let moved_sat = end_sat.saturating_sub(start_sat).max(1) as f64;
        self.gain(start_sat, end_sat) + (correction(end_sat) - correction(start_sat)) / moved_sat
    }

    /// The amounts between which the gain is nearly constant, in no order.
    ///
    /// Each amount leads to a fixed share of the capacity, whatever the current balance, so that
    /// the next plan does not correct this one's rounding.
    pub(crate) fn breakpoints_sat(&self, steps: u64) -> impl Iterator<Item = u64> {
        let even = (1..steps).map(move |step| step as f64 / steps as f64);
        // The worth bends most near an empty end.
        let bends = [0.02, 0.03, 0.05, 0.08, DEPLETED_SHARE, 1.0 - DEPLETED_SHARE];

        let amount_sat = |share: f64| (share * self.capacity_sat - self.held_sat).round() as u64;
        even.chain(bends).map(amount_sat).chain([self.shortfall_sat])
    }
}

/// The mean gain of each of `sat` on one arc. Other nodes' channels do not count.
pub(crate) fn gain(market: &Market<'_>, arc: u32, sat: u64) -> f64 {
    Ends::of(market, arc).map_or(0.0, |ends| ends.gain(0, sat))
}

/// Whether a cycle of `sat` over `arcs` reaches the minimum gain.
pub(crate) fn is_enough(market: &Market<'_>, arcs: &[u32], sat: u64) -> bool {
    arcs.iter().map(|arc| gain(market, *arc, sat)).sum::<f64>() >= MIN_GAIN
}
