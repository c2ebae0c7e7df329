//! Computes each channel's need.
//!
//! A fixed rule values a rebalance by the forwards that it enables in the forecast period, at the
//! fees that apply as the channel drains. A learned policy can replace that rule. The channel's
//! valuation caps the result of either.

use crate::engine::node::LocalChannel;
use crate::manager::advice::Advice;
use crate::manager::survey::{Survey, Verdict, WantedRebalance, signed};
use debal_fees::worth::{Demand, Worth};
use debal_learn::needs::{NeedModel, Observation};
use debal_liquidity::{ChannelState, Deficit, Method, Need, Origin, Reason};

/// The amount of a small rebalance that tests uncertain demand. Three quarters of the forwards
/// measured on a real node were smaller.
const TRIAL_SAT: u64 = 100_000;
/// A channel is running out when it can send less than a day's net outflow, or than this many of
/// its usual payments.
const LAST_PAYMENTS: f64 = 4.0;

/// The amount and fee rate of a rebalance that the learned policy recommends.
pub(crate) struct LearnedRequest {
    pub(crate) sat: u64,
    pub(crate) ppm: u64,
}

fn gain_msat(worth: &Worth) -> u64 {
    u64::try_from(worth.gain_msat).unwrap_or(0)
}

/// The local balance if all pending HTLCs resolve in our favour.
const fn expected_sat(channel: &ChannelState) -> u64 {
    channel.local_sat.saturating_add(channel.pending_sat)
}

impl Survey<'_> {
    /// A channel's need, or the reason that it has none. Writes the fee rates before and after the
    /// rebalance to `verdict`, and the amounts that the fixed rule and the learned policy want to
    /// `advice`.
    pub(crate) fn need(
        &self,
        channel: &ChannelState,
        verdict: &mut Verdict,
        advice: &mut Option<Advice>,
    ) -> Result<Need, Reason> {
        if matches!(self.value(channel), Err(Reason::NotFinite)) {
            return Err(Reason::NotFinite);
        }
        let deficit = self.uncovered(channel, self.deficit(channel)?)?;
        if self.awaits_records {
            let text = "the node's payments and invoices are still being read".to_owned();
            return Err(Reason::Unavailable { method: Method::Circular, text });
        }

        let mut max_sat = deficit.amount_sat;
        let full_forecast = match self.fee_rate_ppm(channel.id) {
            Some(_) => self.worth(channel.id, signed(max_sat)).map_err(Reason::BadRules),
            None => Err(Reason::PolicyUnknown),
        };

        // A target or a request sets the amount, so the forecast only gives it a value.
        if deficit.origin == Origin::Target {
            let value_msat = full_forecast.as_ref().map_or(0, gain_msat);
            return Ok(self.policy.need(channel, deficit.origin, max_sat, value_msat));
        }
        if self.policy.effects(&channel.peer).serves_requests {
            let amount_sat = self.requested_sat(channel, max_sat)?;
            let worth = full_forecast
                .and_then(|_| self.worth(channel.id, signed(amount_sat)).map_err(Reason::BadRules));
            let value_msat = worth.as_ref().map_or(0, gain_msat);
            return Ok(self.policy.need(channel, Origin::Target, amount_sat, value_msat));
        }

        // Otherwise the expected demand sets the amount.
        let mut full_forecast = full_forecast?;
        if self.needs_trial(channel.id) {
            max_sat = max_sat.min(self.trial_sat(channel)?);
            full_forecast = self.worth(channel.id, signed(max_sat)).map_err(Reason::BadRules)?;
        }

        let mut chosen =
            self.size_by_fixed_rule(channel, (max_sat, &full_forecast), verdict.demand);
        if let Some(model) = self.advisor.model() {
            let traffic = self.traffic(channel);
            let request =
                self.learned_request(model, channel.id, traffic, expected_sat(channel), max_sat);
            // If the learned policy only advises, ignore its errors: the fixed demand rule decides.
            let request = if self.advisor.decides() { request? } else { request.unwrap_or(None) };
            let learned = request.and_then(|request| self.size_by_learned_policy(channel, request));

            let wanted = |(wanted, _): &(WantedRebalance, Worth)| *wanted;
            let rule = chosen.as_ref().ok().map(wanted);
            *advice = Some(Advice { rule, learned: learned.as_ref().map(wanted) });
            if self.advisor.decides() {
                // The reason to report if the fixed demand rule would rebalance, but the learned
                // policy would not.
                let not_requested = Reason::NotRequested { local_percent: channel.local_percent() };
                chosen = learned.ok_or(chosen.err().unwrap_or(not_requested));
            }
        }

        let (wanted, worth) = chosen?;
        verdict.fee_ppm = [worth.fee_before_ppm, worth.fee_after_ppm];
        let value = self.value(channel)?;
        match wanted.gain_msat.min(value.gain_msat(expected_sat(channel), wanted.sat)) {
            0 => Err(Reason::NoGain),
            gain_msat => Ok(self.policy.need(channel, deficit.origin, wanted.sat, gain_msat)),
        }
    }

    /// The amount by which a channel is below its target. If it cannot be refilled, the error names
    /// two special causes: the funder is below its channel reserve, or the remaining room is
    /// reserved for payments to the node.
    fn deficit(&self, channel: &ChannelState) -> Result<Deficit, Reason> {
        self.policy.deficit(channel).map_err(|reason| {
            let is_blocked =
                self.node.channel(channel.id).is_some_and(LocalChannel::is_funder_below_reserve);
            if is_blocked && matches!(reason, Reason::Balanced { .. }) {
                return Reason::FunderBelowReserve;
            }

            let mut unreserved = channel.clone();
            unreserved.can_receive_sat += self.own_flows(channel).reserved_receive_sat;
            self.policy.deficit(&unreserved).map_or(reason, |_| Reason::FilledByReceipts)
        })
    }

    /// Whether a channel gets only a trial amount, because it drained just once, long ago. On a
    /// real node, such channels forwarded a fifth of their estimated demand after a rebalance.
    pub(crate) fn needs_trial(&self, channel: u64) -> bool {
        self.demand().channel(channel).is_some_and(|demand| demand.sold_once_long_ago)
    }

    /// The amount of a small rebalance that tests demand; an error if the channel still has enough
    /// local balance for that test.
    fn trial_sat(&self, channel: &ChannelState) -> Result<u64, Reason> {
        // Forwards can also use the balance that is reserved for the node's own payments.
        let can_send_sat = self.node.channel(channel.id).map_or(0, |listed| listed.can_send_sat);
        let available_sat = can_send_sat.saturating_add(channel.pending_sat);
        if available_sat >= TRIAL_SAT / 2 {
            return Err(Reason::IrregularDemand { local_percent: channel.local_percent() });
        }
        Ok(TRIAL_SAT.max(self.policy.min_payment_sat()))
    }

    /// Sizes a rebalance to the demand expected in the forecast period, up to `max_sat`.
    /// `full_forecast` is the forecast for moving all of `max_sat`.
    fn size_by_fixed_rule(
        &self,
        channel: &ChannelState,
        (max_sat, full_forecast): (u64, &Worth),
        demand: Demand,
    ) -> Result<(WantedRebalance, Worth), Reason> {
        let sold_msat =
            full_forecast.served_after_msat.saturating_sub(full_forecast.served_before_msat);
        let sold_sat = u64::try_from(sold_msat / 1_000).unwrap_or(0);
        if sold_sat == 0 {
            return Err(self.no_demand(channel, demand));
        }

        // Balance beyond the expected forwards would cost fees and earn none.
        let min_sat = self.policy.min_payment_sat().min(max_sat);
        let sat = sold_sat.next_multiple_of(1_000).clamp(min_sat, max_sat);
        let worth =
            if sat == max_sat { Ok(*full_forecast) } else { self.worth(channel.id, signed(sat)) };
        let worth = worth.map_err(Reason::BadRules)?;
        match gain_msat(&worth) {
            0 => Err(Reason::NoGain),
            gain_msat => Ok((WantedRebalance { sat, gain_msat }, worth)),
        }
    }

    /// Sizes a rebalance from the learned policy's `request`, less the share that payments to the
    /// node replace. `None` if it is then too small or gains nothing.
    fn size_by_learned_policy(
        &self,
        channel: &ChannelState,
        request: LearnedRequest,
    ) -> Option<(WantedRebalance, Worth)> {
        let LearnedRequest { sat, ppm } = request;
        let min_sat = self.policy.min_payment_sat().min(sat);
        let sat = (sat as f64 * self.unreplaced_share(channel.id)) as u64;
        if sat < min_sat {
            return None;
        }
        let worth = self.worth(channel.id, signed(sat)).ok()?;

        // The learned policy bids low to wait for a cheaper route. A channel that is running out
        // cannot wait, so it bids what the amount is expected to earn.
        let forecast_msat = if self.is_running_out(channel) { gain_msat(&worth) } else { 0 };
        let gain_msat = forecast_msat.max(sat.saturating_mul(ppm) / 1_000);
        (gain_msat > 0).then_some((WantedRebalance { sat, gain_msat }, worth))
    }

    fn is_running_out(&self, channel: &ChannelState) -> bool {
        let demand = self.dependable_demand(channel.id);
        let daily_msat = demand.out_msat_per_day.saturating_sub(demand.in_msat_per_day);
        let payment_sat =
            self.demand().channel(channel.id).map_or(0.0, |own| own.outgoing.payment_sat);
        let needed_sat = (daily_msat / 1_000).max((LAST_PAYMENTS * payment_sat) as u64);
        channel.can_send_sat.saturating_add(channel.pending_sat) < needed_sat
    }

    /// The amount and fee rate that the learned policy requests at a balance of `local_sat`.
    pub(crate) fn learned_request(
        &self,
        model: &NeedModel,
        id: u64,
        mut observation: Observation,
        local_sat: u64,
        deficit_sat: u64,
    ) -> Result<Option<LearnedRequest>, Reason> {
        let fee_after = |sat: u64| self.fee_ppm_at(id, local_sat.saturating_add(sat));
        observation.local_sat = local_sat;
        observation.deficit_sat = deficit_sat;
        observation.fee_ppm = [fee_after(0)?, fee_after(deficit_sat)?];

        let request = model.decide_monotone(&observation).map_err(|_| Reason::NotFinite)?;
        let Some(request) = request else { return Ok(None) };
        // Cap the value at the channel's fee rate after the rebalance, which the fee rules may
        // lower as the local balance rises.
        let ppm = request.value_ppm.min(fee_after(request.amount_sat)?);
        Ok(Some(LearnedRequest { sat: request.amount_sat, ppm }))
    }

    /// The reason that more local balance would forward nothing more.
    fn no_demand(&self, channel: &ChannelState, demand: Demand) -> Reason {
        let local_percent = channel.local_percent();
        let horizon_h = self.terms.horizon_h;
        let daily_sat = demand.out_msat_per_day.saturating_sub(demand.in_msat_per_day) / 1_000;
        if self.stays_disabled(channel.id) {
            Reason::Disabled
        } else if demand.out_msat_per_day == 0 {
            Reason::NoForwards { local_percent, days: self.demand().window_days() }
        } else if self.net_receipts_sat_per_day(channel.id) > daily_sat as f64 / 2.0 {
            Reason::FilledByReceipts
        } else if daily_sat.saturating_mul(horizon_h.into()) / 24 > channel.local_sat {
            Reason::IrregularDemand { local_percent }
        } else {
            Reason::Sufficient { local_percent, days: horizon_h / 24 }
        }
    }
}
