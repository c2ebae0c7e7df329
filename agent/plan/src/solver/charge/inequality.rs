//! Linear inequalities over the use and the flow of links, with exact coefficients. A link's *use*
//! is its on/off variable, which the linear relaxation allows to be fractional.

use super::ChargedLink;

/// A link's part of the left side. It is zero if the link is unused, and otherwise linear in the
/// flow, between its values at the link's minimum and at its capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Term {
    pub link: u32,
    pub at_minimum: i64,
    pub at_capacity: i64,
}

/// The sum of the terms is at least `right_side`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Inequality {
    pub terms: Vec<Term>,
    pub right_side: i128,
}

/// A link in a solution of the relaxation, as a mix of two cases: it carries its minimum, or its
/// capacity. The fields are the weights of those cases, and sum to at most 1.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Share {
    pub at_minimum: f64,
    pub at_capacity: f64,
}

impl Share {
    /// A use within this distance of 0 counts as unused, and within this distance of 1 as fully
    /// used.
    const TOLERANCE: f64 = 1e-7;

    /// The share of the link's charge that is paid.
    pub fn used(self) -> f64 {
        self.at_minimum + self.at_capacity
    }

    pub fn is_used(self) -> bool {
        self.used() > Share::TOLERANCE
    }

    pub fn is_fractional(self) -> bool {
        self.is_used() && self.used() < 1.0 - Share::TOLERANCE
    }

    pub fn flow(self, link: &ChargedLink) -> f64 {
        self.at_minimum * link.minimum as f64 + self.at_capacity * link.capacity as f64
    }
}

impl Inequality {
    /// The amount by which the left side falls short at `shares`.
    pub fn violation(&self, shares: &[Share]) -> f64 {
        let value = |term: &Term| {
            let share = shares[term.link as usize];
            share.at_minimum * term.at_minimum as f64 + share.at_capacity * term.at_capacity as f64
        };
        self.right_side as f64 - self.terms.iter().map(value).sum::<f64>()
    }
}
