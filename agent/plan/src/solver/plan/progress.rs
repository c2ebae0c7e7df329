//! Progress reports in the user's units.
//!
//! A search works with scaled and weighted integers, but reports fees in base units, seconds or
//! steps.

use crate::solver::charge;
use crate::solver::exact::Decimal;

/// The state of a running search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The quantity that is being minimised: `fees` (base units), `seconds` or `steps`. It is
    /// `units not placed` while an infeasible problem is being diagnosed.
    pub figure: &'static str,
    /// The best value so far.
    pub objective: Option<Decimal>,
    /// A proven lower bound.
    pub bound: Decimal,
    /// The number of branch-and-bound nodes processed for this quantity.
    pub nodes: u64,
}

/// The conversion from a search's integers to the user's units.
#[derive(Debug, Clone, Copy)]
pub(super) struct DisplayUnit {
    pub figure: &'static str,
    /// The integers are scaled by `10^places`.
    pub places: u32,
    /// Subtracted from each integer before it is shown. When a search only breaks ties, its
    /// integers also include the weighted value of the objectives that were optimised before.
    pub offset: i128,
}

impl DisplayUnit {
    pub fn convert(&self, progress: &charge::Progress) -> Progress {
        let unscale = |number: i128| Decimal::new(number.saturating_sub(self.offset), self.places);
        Progress {
            figure: self.figure,
            objective: progress.objective.map(unscale),
            bound: unscale(progress.bound.max(self.offset)),
            nodes: progress.nodes,
        }
    }
}

impl Progress {
    /// The gap between objective and bound, in millionths of the objective, rounded up.
    pub fn gap_ppm(&self) -> Option<u64> {
        self.objective.map(|objective| gap_ppm(objective, self.bound))
    }
}

pub(super) fn gap_ppm(objective: Decimal, bound: Decimal) -> u64 {
    let places = objective.places().max(bound.places());
    let (Some(objective_digits), Some(bound_digits)) =
        (objective.scaled(places), bound.scaled(places))
    else {
        // The numbers overflow on a common scale, so report a gap of either 0 or 100 %.
        return if objective == bound { 0 } else { 1_000_000 };
    };
    let gap = (objective_digits - bound_digits).max(0);
    let ppm = gap
        .checked_mul(1_000_000)
        .map(|m| (m + objective_digits.max(1) - 1) / objective_digits.max(1));
    // The product overflows only above 2^107, where dividing first is precise enough.
    let ppm = ppm.unwrap_or_else(|| gap / (objective_digits / 1_000_000).max(1) + 1);
    u64::try_from(ppm).unwrap_or(u64::MAX)
}
