//! The interface through which the rules ask a learner for a channel's fee rate.
//!
//! The rules pass their limits and the minimum amount of data, and the adviser returns a rate. This
//! keeps evaluation pure: without an adviser, `learning_enabled` has no effect. The adviser is
//! asked only about channels whose section sets that key.

use crate::learning_start::LearningStart;

/// A request for a channel's fee rate.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct AdviceRequest {
    /// The channel.
    pub chan_id: u64,
    /// The current fee rate.
    pub present_ppm: u32,
    /// The lowest rate allowed, ppm.
    pub min_fee_ppm: u32,
    /// The highest rate allowed, ppm.
    pub max_fee_ppm: u32,
    /// The minimum number of hours in which the channel could forward, before a rate is advised.
    pub min_hours: f64,
    /// The minimum number of forwards before a rate is advised.
    pub min_forwards: u32,
    /// The channel's capacity, sat.
    pub capacity_sat: u64,
}

/// Further settings of the rule section that enables learning, which an [`AdviceRequest`] does not
/// carry.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SectionTerms {
    /// The rate that the strategy would set, if it has one of its own.
    pub(crate) rule_ppm: Option<u32>,
    /// The section's `fee_ppm`, if it sets one.
    pub(crate) configured_ppm: Option<u32>,
    pub(crate) start: LearningStart,
    /// `trial_min_hours` and `trial_min_forwards`; zero unless they are set.
    pub(crate) trial_hours: f64,
    pub(crate) trial_forwards: u32,
}

/// An adviser's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Advice {
    /// There is too little data, so the strategy's rate applies.
    Fallback {
        /// The reason, for the operator.
        why: String,
    },
    /// A rate that replaces the strategy's.
    Fee {
        /// The rate, ppm.
        fee_ppm: u32,
        /// How the rate was derived, for the operator.
        why: String,
    },
}

/// A source of fee rates that are based on the channels' history.
pub trait Adviser {
    /// Returns the advice for one channel.
    fn advise(&self, request: &AdviceRequest) -> Advice;

    /// Like [`Self::advise`], with further settings of the channel's section.
    fn advise_section(&self, request: &AdviceRequest, _terms: &SectionTerms) -> Advice {
        self.advise(request)
    }
}
