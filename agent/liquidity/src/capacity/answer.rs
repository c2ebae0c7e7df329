//! Tells a swap with an unknown provider from demand, by the warning that it follows.

use super::Direction;
use serde::{Deserialize, Serialize};

/// A swap may come in this many parts.
const PARTS: u64 = 20;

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
    /// `usual_sat` is the usual payment in the direction of the answer.
    pub(super) fn new(direction: Direction, amount_sat: u64, usual_sat: u64, now_s: u64) -> Self {
        // Where payments flow both ways, only an unusual one can be told from the others.
        let least_sat = usual_sat.saturating_mul(2).clamp(amount_sat / PARTS, amount_sat / 2);
        Self { direction, from_s: now_s, until_s: None, least_sat, amount_sat }
    }

    pub(super) fn extend_to(&mut self, amount_sat: u64) {
        self.amount_sat = self.amount_sat.max(amount_sat);
    }

    pub(super) const fn end_at(&mut self, until_s: u64) {
        self.until_s = Some(until_s);
    }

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
