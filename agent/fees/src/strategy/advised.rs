//! Implements `learning_enabled`, which replaces the strategy's rate with one from an *adviser*,
//! the component that learns rates from a channel's history.
//!
//! The advised rate is always clamped to the section's `min_fee_ppm` and `max_fee_ppm`. The adviser
//! is not asked if the strategy sets no fees.

use super::{Proposal, StrategyContext};
use crate::advice::{Advice, AdviceRequest, Adviser, SectionTerms};
use crate::fault::Fault;
use crate::names::{Property, Strategy};

/// The default of `min_fee_ppm_delta` for a learned rate. It lets every change through, because the
/// adviser itself decides whether a change justifies its gossip.
const DELTA_PPM: i128 = 1;

impl StrategyContext<'_> {
    /// Whether `learning_enabled` is set.
    pub fn learns(&self) -> bool {
        self.settings.flag(Property::LearningEnabled).unwrap_or(false)
    }

    /// Puts the adviser's rate into a proposal. Returns false if there is no such rate.
    pub(crate) fn take_advice(
        &self,
        strategy: Strategy,
        adviser: &dyn Adviser,
        proposal: &mut Proposal,
    ) -> Result<bool, Fault> {
        let without_fees = [
            Strategy::Ignore,
            Strategy::IgnoreFees,
            Strategy::Disable,
            // The included file decides the fees, and has not enabled learning itself.
            Strategy::UseConfig,
        ];
        if without_fees.contains(&strategy) {
            return Ok(false);
        }

        let (min_ppm, max_ppm) = self.fee_limits()?;
        let channel = self.subject.channel;
        let to_u32 = |value: i128| u32::try_from(value.max(0)).unwrap_or(u32::MAX);
        let request = AdviceRequest {
            chan_id: channel.chan_id,
            present_ppm: to_u32(channel.local_policy.fee_ppm.into()),
            min_fee_ppm: to_u32(min_ppm),
            max_fee_ppm: to_u32(max_ppm),
            min_hours: self.trial_hours()?,
            min_forwards: to_u32(self.trial_forwards()?),
            capacity_sat: channel.funds.capacity.unsigned_abs(),
        };

        let configured_ppm = self.integer(Property::Fee)?.map(to_u32);
        // Learning starts from the operator's rate. `revenue_max` proposes the past rate that has
        // earned most, which the operator did not choose, so `fee_ppm` is used instead.
        let uses_trials = strategy == Strategy::RevenueMax;
        let terms = SectionTerms {
            rule_ppm: if uses_trials {
                configured_ppm
            } else {
                proposal.unlimited_fee_ppm().map(to_u32)
            },
            configured_ppm,
            start: self.settings.learning_start().unwrap_or_default(),
            trial_hours: self.float_or(Property::TrialMinHours, 0.0)?,
            trial_forwards: self.integer(Property::TrialMinForwards)?.map_or(0, to_u32),
        };

        match adviser.advise_section(&request, &terms) {
            Advice::Fallback { why } => {
                proposal.notes.push(why);
                Ok(false)
            }
            Advice::Fee { fee_ppm, why } => {
                let mut inbound = proposal.target.inbound_fee_ppm;
                if uses_trials {
                    proposal.notes.clear();
                    let configured = self.integer(Property::InboundFee)?;
                    let outbound = configured_ppm.map(i128::from);
                    inbound = self.limit_inbound(configured, outbound, &mut proposal.notes)?;
                }

                proposal.notes.push(why);
                let fee =
                    self.limit_step(fee_ppm.into(), (min_ppm, max_ppm), &mut proposal.notes)?;
                proposal.target.fee_ppm = Some(fee);
                let inbound = self.limit_inbound(inbound, Some(fee), &mut proposal.notes)?;
                proposal.target.inbound_fee_ppm = inbound;

                let delta = self.integer(Property::MinFeeDelta)?.filter(|delta| *delta >= 0);
                proposal.fee_delta = Some(delta.unwrap_or(DELTA_PPM));
                self.set_final_rate(fee_ppm.into(), (min_ppm, max_ppm), proposal);
                Ok(true)
            }
        }
    }
}
