//! The extension by which members publish how many payments they were asked to forward. From these
//! counts the leader forecasts the demand, and publishes a score for each free cycle (L12 to L14).

use crate::cycles::extension::{Capability, Extension};
use crate::cycles::limits::{PLAN_CYCLES, SUMMARY_CHANNELS};
use debal_types::{Bounded, ChannelId};
use serde::{Deserialize, Serialize};

/// The smallest forward that is counted. Smaller ones need little liquidity, and many are rebates
/// or probes.
pub const SMALLEST_COUNTED_SAT: u64 = 10_000;
/// The number of binary digits in the highest count, 65,536.
const MOST_DIGITS: u8 = 17;

/// A number of payments, rounded down to a power of two. It is sent as its number of binary digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoughCount(u8);

impl RoughCount {
    /// Rounds an exact count.
    #[must_use]
    pub fn new(payments: u32) -> Self {
        let digits = u32::BITS.saturating_sub(payments.leading_zeros());
        Self(u8::try_from(digits).map_or(MOST_DIGITS, |digits| digits.min(MOST_DIGITS)))
    }

    /// The rounded count: zero, or a power of two.
    #[must_use]
    pub fn payments(self) -> u32 {
        2_u32.saturating_pow(self.0.min(MOST_DIGITS).into()) / 2
    }
}

/// The payments that a member was asked to forward to one other member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardCount {
    /// The channel that identifies the loan with that member. A loan covers all channels with one
    /// peer.
    pub channel: ChannelId,
    /// Settled and failed forwards together.
    pub count: RoughCount,
}

/// A member's counts for one epoch. A channel without one has an unknown demand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardCounts {
    /// The epoch of the loans that the counts accompany.
    pub epoch: u64,
    /// The counts, at most one for each loan.
    pub counts: Bounded<ForwardCount, SUMMARY_CHANNELS>,
}

/// The source of a leader's forecast of the demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Forecaster {
    /// The demand is assumed to be equal on every channel, in both directions.
    Uniform,
    /// The members' counts alone.
    Counts,
    /// The GNN, from the members' graph and their counts.
    Gnn,
}

/// The leader's score of one cycle of loans. No member relies on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CycleScore {
    /// The forecast gain of the cycle, in percent of the cost that the planner assigns to its
    /// HTLCs.
    pub percent: u32,
    /// The position of the hop whose channel gains most.
    pub best_hop: u8,
}

/// The scores of one plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanScores {
    /// The plan's epoch.
    pub epoch: u64,
    /// The plan's round.
    pub round: u8,
    /// The forecast behind the scores.
    pub forecaster: Forecaster,
    /// The scores, in the order of the plan's cycles. Only a cycle that consists of loans, and so
    /// is free of charge, has a score.
    pub scores: Bounded<Option<CycleScore>, PLAN_CYCLES>,
}

/// The messages of the capability `demand`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demand {
    /// A lender's counts, which precede its loans.
    Counts(ForwardCounts),
    /// The leader's scores, which precede its plan.
    Scores(PlanScores),
}

impl Extension for Demand {
    const CAPABILITY: Capability = Capability::Demand;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_a_bounded_power_of_two() {
        let rounded = [0, 1, 3, 4, 1_000, u32::MAX].map(|exact| RoughCount::new(exact).payments());
        assert_eq!(rounded, [0, 1, 2, 4, 512, 65_536]);
        assert_eq!(RoughCount(u8::MAX).payments(), 65_536);
    }
}
