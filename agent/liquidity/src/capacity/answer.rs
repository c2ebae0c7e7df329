//! Recognises the swaps with which an operator responds to a capacity warning.
//!
//! A swap with an unknown provider looks like any other payment, and would be counted as demand. So
//! large payments in the right direction during a warning are assumed to be its remedy.

use super::Direction;
use serde::{Deserialize, Serialize};

/// The maximum number of payments into which a swap is assumed to be split.
const PARTS: u64 = 20;

/// A filter for the payments that count as the operator's response to a warning, and not as demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The direction of those payments, which is the opposite of the warning's.
    direction: Direction,
    from_s: u64,
    /// The end of the period in which they count; `None` while the warning is open.
    until_s: Option<u64>,
    /// The minimum amount of such a payment. Smaller ones are ordinary demand.
    least_sat: u64,
    /// The largest total that the warning has asked the operator to swap.
    amount_sat: u64,
}

impl Answer {
    /// A filter for swaps of `amount_sat` in total. `usual_sat` is the size of the node's ordinary
    /// payments in `direction`.
    pub(super) fn new(direction: Direction, amount_sat: u64, usual_sat: u64, now_s: u64) -> Self {
        // If the node has ordinary payments in this direction, only a larger one can be a swap.
        let least_sat = usual_sat.saturating_mul(2).clamp(amount_sat / PARTS, amount_sat / 2);
        Self { direction, from_s: now_s, until_s: None, least_sat, amount_sat }
    }

    pub(super) fn extend_to(&mut self, amount_sat: u64) {
        self.amount_sat = self.amount_sat.max(amount_sat);
    }

    pub(super) const fn end_at(&mut self, until_s: u64) {
        self.until_s = Some(until_s);
    }

    /// Whether a payment can be a part of the response.
    pub fn fits(&self, direction: Direction, at_s: u64, sat: u64) -> bool {
        direction == self.direction
            && (self.from_s..=self.until_s.unwrap_or(u64::MAX)).contains(&at_s)
            && sat >= self.least_sat
    }

    /// Whether the payments so far, of `answered_sat` in total, leave no room for another one.
    pub const fn is_complete(&self, answered_sat: u64) -> bool {
        answered_sat.saturating_add(self.least_sat) > self.amount_sat
    }
}
