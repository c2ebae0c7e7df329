//! The worth of balance to members that lend to each other (L4). It is never a price.
//!
//! A sat is worth one minus the share that its end holds. The sum over both ends is highest at
//! half, and is concave. So every part of the best circulation improves it, whichever of the other
//! cycles fail.

use crate::market::Market;
use debal_cycles::lending::Loan;
use debal_cycles::limits::HOPS;

/// A cycle must raise the sum by this share of its amount.
pub(crate) const MIN_GAIN: f64 = 0.05;

/// The added worth below an operator's target. It outweighs all other hops of a cycle.
const TARGET_WORTH: f64 = HOPS as f64;

/// The two ends of an arc, with the rounding of their balances taken against the move.
pub(crate) struct Ends {
    /// The sender's share of the capacity, less the receiver's.
    lead: f64,
    /// The amount by which the receiver is below its operator's target.
    shortfall_sat: u64,
    pub(crate) capacity_sat: u64,
}

impl Ends {
    /// `None` if neither end lends on this arc.
    pub(crate) fn of(market: &Market<'_>, arc: u32) -> Option<Self> {
        let [sender, receiver] = market.loans(arc);
        let share = |sat: u64, loan: &Loan| (sat as f64 / loan.capacity_sat.max(1) as f64).min(1.0);
        let sender_share = sender.map(|loan| share(loan.local_sat, loan));
        let receiver_share = receiver.map(|loan| share(loan.highest_local_sat(), loan));

        let lead = match (sender_share, receiver_share) {
            (Some(sender), Some(receiver)) => sender - receiver,
            (Some(sender), None) => 2.0 * sender - 1.0,
            (None, Some(receiver)) => 1.0 - 2.0 * receiver,
            (None, None) => return None,
        };
        let target_sat = market.request(arc).and_then(|request| request.target_sat).unwrap_or(0);
        let shortfall_sat =
            receiver.map_or(0, |loan| target_sat.saturating_sub(loan.highest_local_sat()));

        Some(Self { lead, shortfall_sat, capacity_sat: sender.or(receiver)?.capacity_sat.max(1) })
    }

    /// The mean gain of each sat that is moved after the first `start_sat`, up to `end_sat`.
    pub(crate) fn gain(&self, start_sat: u64, end_sat: u64) -> f64 {
        let restored_sat = end_sat.min(self.shortfall_sat).saturating_sub(start_sat);
        let restoring = restored_sat as f64 / end_sat.saturating_sub(start_sat).max(1) as f64;

        self.lead - (start_sat as f64 + end_sat as f64) / self.capacity_sat as f64
            + TARGET_WORTH * restoring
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
