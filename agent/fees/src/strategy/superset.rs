//! The strategies that DEBAL adds, which set rates by balance, flow, past revenue or opening cost.
//!
//! A strategy that scales a rate scales `fee_ppm`, and leaves the rate unchanged without that key.
//! Scaling the current rate instead would compound on every run.

use super::{Proposal, StrategyContext};
use crate::fault::Fault;
use crate::names::Property;
use crate::number::truncate;

/// The default of `max_fee_ppm`.
const MAX_FEE_PPM: i128 = 5000;
pub(crate) const DEFAULT_FLOW_PERIOD_S: i128 = 7 * 86_400;
/// The default of `trial_min_hours`.
const TRIAL_HOURS: f64 = 24.0;
/// The default of `trial_min_forwards`.
const TRIAL_FORWARDS: i128 = 3;

impl StrategyContext<'_> {
    /// Halves the rate of a nearly full channel, and doubles that of a nearly empty one.
    pub(super) fn balance_based(&self) -> Result<Proposal, Fault> {
        let Some(ratio) = self.subject.ratio() else {
            return Err(
                self.fault("cannot compute a ratio: the channel has no balance on either side")
            );
        };

        let mut notes = Vec::new();
        let fee = self.integer(Property::Fee)?.map(|base_ppm| match ratio {
            ratio if ratio > 0.8 => {
                notes.push(format!("local ratio {ratio:.4} above 0.8: half of {base_ppm} ppm"));
                scaled(0.5, base_ppm).max(1)
            }
            ratio if ratio < 0.2 => {
                notes.push(format!("local ratio {ratio:.4} below 0.2: twice {base_ppm} ppm"));
                scaled(2.0, base_ppm)
            }
            ratio => {
                notes.push(format!("local ratio {ratio:.4} between 0.2 and 0.8: {base_ppm} ppm"));
                base_ppm
            }
        });

        let steep = true;
        let inbound = self.inbound_by_balance(ratio, steep, &mut notes)?;
        self.finish(fee, inbound, notes)
    }

    /// Keeps `fee_ppm` as the outbound rate, and sets the inbound rate by `inbound_mode`.
    pub(super) fn inbound_discount(&self) -> Result<Proposal, Fault> {
        let Some(ratio) = self.subject.ratio() else {
            return Err(
                self.fault("cannot compute a ratio: the channel has no balance on either side")
            );
        };
        let mut notes = Vec::new();
        let steep = false;
        let inbound = self.inbound_by_balance(ratio, steep, &mut notes)?;
        self.finish(self.integer(Property::Fee)?, inbound, notes)
    }

    /// Raises the rate if the recent volume exceeds a tenth of the capacity, and lowers it
    /// otherwise.
    pub(super) fn flow_based(&self) -> Result<Proposal, Fault> {
        let channel = self.subject.channel;
        let seconds = self.integer(Property::FlowPeriod)?.unwrap_or(DEFAULT_FLOW_PERIOD_S);
        let traffic = self.subject.facts.traffic(channel.chan_id, seconds);
        let incoming = traffic.sats_in;
        let outgoing = traffic.sats_out;
        let turnover = crate::facts::share(incoming + outgoing, channel.funds.capacity.into());
        let turnover = turnover.ok_or_else(|| self.fault("the channel has no capacity"))?;

        let mut notes = vec![format!(
            "{incoming} sat in and {outgoing} sat out: {:.1} % of the capacity",
            turnover * 100.0
        )];
        let fee = self.integer(Property::Fee)?.map(|base_ppm| {
            if turnover > 0.1 {
                scaled(1.0 + 2.0 * turnover, base_ppm)
            } else {
                scaled(0.7, base_ppm).max(1)
            }
        });

        let inbound = if incoming == 0 && outgoing == 0 {
            notes.push("no forwards: no inbound fee".to_owned());
            0
        } else {
            // Mostly incoming flow gets a surcharge, and mostly outgoing flow a discount.
            match incoming as f64 / outgoing.max(1) as f64 {
                quotient if quotient > 2.0 => truncate(20.0 * quotient).unwrap_or(50).min(50),
                quotient if quotient < 0.5 => {
                    truncate(30.0 / quotient).map_or(-100, |discount| (-discount).max(-100))
                }
                _ => 0,
            }
        };
        self.finish(fee, Some(inbound), notes)
    }

    /// Sets the rate at which forwarding the capacity once earns the channel's share of its funding
    /// fee, times `cost_factor`.
    pub(super) fn cost_recovery(&self) -> Result<Proposal, Fault> {
        let channel = self.subject.channel;
        let factor = self.float_or(Property::CostFactor, 1.0)?;
        let mut notes = Vec::new();
        let fee = match self.subject.facts.opening(channel) {
            None => {
                notes.push("the funding transaction is not in the wallet".to_owned());
                self.integer(Property::Fee)?
            }
            Some(opening) => {
                let channel_count = self.subject.facts.opened_together(channel);
                let paid = opening.total_fees_sat;
                let capacity = channel.funds.capacity;
                notes.push(format!(
                    "{factor} x {paid} sat paid for {channel_count} channels, this one of \
                     {capacity} sat"
                ));
                let fee = factor * 1e6 * (paid as f64 / channel_count as f64) / capacity as f64;
                let fee = truncate(fee);
                Some(fee.ok_or_else(|| {
                    self.fault("the cost per sat of capacity is not a finite number")
                })?)
            }
        };
        self.finish(fee, self.integer(Property::InboundFee)?, notes)
    }

    /// Chooses the past rate that has earned the most per day, among those with enough data.
    pub(super) fn revenue_max(&self) -> Result<Proposal, Fault> {
        let hours = self.trial_hours()?;
        let forwards = self.trial_forwards()?;
        let trials = &self.subject.channel.fee_trials;
        let eligible = trials.iter().filter(|trial| {
            trial.hours > 0.0 && trial.hours >= hours && i128::from(trial.forwards) >= forwards
        });
        let per_day = |msat: i64, hours: f64| msat as f64 * 24.0 / hours;
        let best = eligible.clone().max_by(|one, other| {
            let revenue = per_day(one.revenue_msat, one.hours);
            let order = revenue.total_cmp(&per_day(other.revenue_msat, other.hours));
            // On a tie, prefer the lower rate, which is more likely to attract new demand.
            order.then(other.fee_ppm.cmp(&one.fee_ppm))
        });

        let configured = self.integer(Property::InboundFee)?;
        let mut notes = Vec::new();
        let (fee, inbound) = match best {
            None => {
                notes.push(format!("none of {} trials is long enough", trials.len()));
                (self.integer(Property::Fee)?, configured)
            }
            Some(best) => {
                let revenue = per_day(best.revenue_msat, best.hours);
                notes.push(format!(
                    "{} ppm earned the most in {} trials: {revenue:.0} msat per day",
                    best.fee_ppm,
                    eligible.count()
                ));
                (Some(best.fee_ppm.into()), configured.or(Some(best.inbound_fee_ppm.into())))
            }
        };
        self.finish(fee, inbound, notes)
    }

    pub(super) fn trial_hours(&self) -> Result<f64, Fault> {
        self.float_or(Property::TrialMinHours, TRIAL_HOURS)
    }

    pub(super) fn trial_forwards(&self) -> Result<i128, Fault> {
        Ok(self.integer(Property::TrialMinForwards)?.unwrap_or(TRIAL_FORWARDS))
    }

    /// The lowest and the highest rate, ppm.
    pub(super) fn fee_limits(&self) -> Result<(i128, i128), Fault> {
        let min_ppm = self.integer(Property::MinFee)?.unwrap_or(0).max(0);
        let max_ppm = self.integer(Property::MaxFee)?.unwrap_or(MAX_FEE_PPM);
        if max_ppm < min_ppm {
            return Err(self.fault(format!("min_fee_ppm {min_ppm} is above max_fee_ppm {max_ppm}")));
        }
        Ok((min_ppm, max_ppm))
    }

    /// Limits a change of the rate to `max_fee_ppm_step`. The minimum and maximum take precedence.
    pub(super) fn limit_step(
        &self,
        requested: i128,
        (min_ppm, max_ppm): (i128, i128),
        notes: &mut Vec<String>,
    ) -> Result<i128, Fault> {
        let current = i128::from(self.subject.channel.local_policy.fee_ppm);
        let mut fee = requested.clamp(min_ppm, max_ppm);
        if let Some(step) = self.integer(Property::MaxFeeStep)?.filter(|step| *step >= 0) {
            fee = fee.clamp(current.saturating_sub(step), current.saturating_add(step));
            fee = fee.clamp(min_ppm, max_ppm);
        }
        if fee != requested {
            notes.push(format!("rate {requested} ppm limited to {fee} ppm"));
        }
        Ok(fee)
    }

    /// Records the rate that a proposal aims at, and whether an update is due. `min_fee_ppm_delta`
    /// is compared with the distance to that rate, so that an update is still sent if
    /// `max_fee_ppm_step` makes the step itself smaller. A current rate outside the limits is
    /// always corrected.
    pub(super) fn set_final_rate(
        &self,
        requested: i128,
        (min_ppm, max_ppm): (i128, i128),
        proposal: &mut Proposal,
    ) {
        let current = i128::from(self.subject.channel.local_policy.fee_ppm);
        let final_ppm = requested.clamp(min_ppm, max_ppm);
        let distance = final_ppm.saturating_sub(current).saturating_abs();
        proposal.final_fee_ppm = Some(final_ppm);
        proposal.is_fee_due = !(min_ppm..=max_ppm).contains(&current)
            || proposal.fee_delta.is_some_and(|delta| distance >= delta);
    }

    /// Builds the proposal from the requested rates, within their limits.
    fn finish(
        &self,
        requested: Option<i128>,
        inbound: Option<i128>,
        mut notes: Vec<String>,
    ) -> Result<Proposal, Fault> {
        let limits = self.fee_limits()?;
        let fee = requested
            .map(|requested| self.limit_step(requested, limits, &mut notes))
            .transpose()?;
        let inbound = self.limit_inbound(inbound, fee, &mut notes)?;
        let mut proposal = self.static_proposal(fee, inbound)?;

        let base_msat = &mut proposal.target.inbound_base_fee_msat;
        if let Some(msat @ 1..) = *base_msat
            && !self.subject.facts.state.node.accept_positive_inbound_fees
        {
            notes.push(format!(
                "the node does not accept positive inbound fees: using 0 instead of {msat} msat"
            ));
            *base_msat = Some(0);
        }

        proposal.fee_delta = self.delta()?;
        if let Some(requested) = requested {
            self.set_final_rate(requested, limits, &mut proposal);
        }
        proposal.notes = notes;
        Ok(proposal)
    }
}

/// Multiplies a rate by a factor, and rounds towards zero.
fn scaled(factor: f64, rate: i128) -> i128 {
    truncate(factor * rate as f64).unwrap_or(rate)
}
