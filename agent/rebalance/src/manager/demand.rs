//! The demand model's estimates, discounted for a pass: a rebalance's fee is certain, but the
//! forwards that it enables are not.

use crate::manager::survey::Survey;
use debal_fees::NodeState;
use debal_fees::learn::traffic::{ChannelDemand, Expectation};
use debal_fees::worth::{Activity, Demand};
use debal_learn::needs::{ExpectedFlow, Flow, Observation, RECENT_DAYS};
use debal_liquidity::ChannelState;
use debal_protocol::cycles::demand::SMALLEST_COUNTED_SAT;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};

/// Failed forwards within one interval of this many seconds count as retries of one payment.
const RETRY_S: i64 = 60;
/// The minimum effective number of payments that establishes demand. A single one does not, as a
/// failed payment costs its sender nothing.
const MIN_PAYMENTS: f64 = 2.0;
const WEEK_DAYS: f64 = 7.0;
/// The outcomes of a forward, for [`Flow::add_outgoing`].
const SETTLED: bool = false;
const FAILED: bool = true;

fn msat(sat: f64) -> u64 {
    (1e3 * sat).round() as u64
}

fn is_established(demand: &ChannelDemand) -> bool {
    // The epsilon absorbs floating-point error in the effective number of payments.
    demand.effective_payments + 1e-9 >= MIN_PAYMENTS
}

/// The standard error of the mean daily volume, in sat a day.
fn standard_error_sat(payments: &Expectation) -> f64 {
    payments.uncertainty * payments.sat_per_day()
}

/// Counts the settled and failed outgoing forwards, with retries merged and without small amounts
/// (L13).
fn count_forwards(channels: impl IntoIterator<Item = Activity>) -> u32 {
    let is_counted = |msat: &u64| msat / 1_000 >= SMALLEST_COUNTED_SAT;
    let mut settled = 0;
    let mut failed_intervals = BTreeSet::new();

    for activity in channels {
        settled += activity.sent_msat.into_iter().filter(is_counted).count();
        let failed = activity.failed.iter().filter(|(_, msat)| is_counted(msat));
        failed_intervals.extend(failed.map(|(at_s, _)| at_s / RETRY_S));
    }
    u32::try_from(settled + failed_intervals.len()).unwrap_or(u32::MAX)
}

/// By outgoing channel: the mean inbound fee discount that its forwards get on their incoming
/// channels, at the current fee policies.
#[derive(Debug, Default)]
pub(crate) struct Discounts {
    by_outgoing_channel: BTreeMap<u64, u64>,
    /// The largest discount on any channel: the fallback for channels without recent forwards.
    largest_ppm: u64,
}

impl Discounts {
    pub(crate) fn new(state: &NodeState) -> Self {
        #[derive(Default)]
        struct Sums {
            amount_sat: u128,
            weighted_ppm: u128,
        }

        let discounted =
            state.channels.iter().filter(|channel| channel.local_policy.inbound_fee_ppm < 0);
        let discounts_ppm: BTreeMap<u64, u64> = discounted
            .map(|channel| (channel.chan_id, channel.local_policy.inbound_fee_ppm.unsigned_abs()))
            .collect();
        let Some(largest_ppm) = discounts_ppm.values().copied().max() else {
            return Self::default();
        };

        let mut sums: BTreeMap<u64, Sums> = BTreeMap::new();
        for forward in &state.node.forwards {
            let amount_sat = u128::from(forward.amt_out_sat.unsigned_abs());
            let ppm = u128::from(discounts_ppm.get(&forward.chan_id_in).copied().unwrap_or(0));
            let sum = sums.entry(forward.chan_id_out).or_default();
            sum.amount_sat = sum.amount_sat.saturating_add(amount_sat);
            sum.weighted_ppm = sum.weighted_ppm.saturating_add(amount_sat * ppm);
        }

        let mean = |sum: &Sums| u64::try_from(sum.weighted_ppm / sum.amount_sat.max(1));
        let means = sums.iter().map(|(id, sum)| (*id, mean(sum).unwrap_or(largest_ppm)));
        Self { by_outgoing_channel: means.collect(), largest_ppm }
    }

    pub(crate) fn ppm(&self, outgoing_channel: u64) -> u64 {
        self.by_outgoing_channel.get(&outgoing_channel).copied().unwrap_or(self.largest_ppm)
    }
}

impl Survey<'_> {
    /// A channel's estimated demand; `None` if it would be disabled even at its target balance.
    fn channel_demand(&self, id: u64) -> Option<&ChannelDemand> {
        self.demand().channel(id).filter(|_| !self.stays_disabled(id))
    }

    pub(crate) fn has_established_demand(&self, id: u64) -> bool {
        self.demand().channel(id).is_some_and(is_established)
    }

    /// The mean daily demand, assuming that the channel has the liquidity to serve it.
    pub(crate) fn expected_demand(&self, id: u64) -> Demand {
        self.channel_demand(id).map_or_else(Demand::default, |demand| Demand {
            out_msat_per_day: msat(demand.outgoing.proven_sat_per_day),
            in_msat_per_day: msat(demand.incoming.proven_sat_per_day),
        })
    }

    /// The net amount that forwards are expected to take from a channel in the forecast period.
    pub(crate) fn expected_outflow_sat(&self, id: u64) -> u64 {
        let demand = self.expected_demand(id);
        let daily_msat = demand.out_msat_per_day.saturating_sub(demand.in_msat_per_day);
        daily_msat.saturating_mul(self.terms.horizon_h.into()).div_ceil(24_000)
    }

    /// The daily amount that the node receives on a channel as payee, less the amount that it sends
    /// as payer. Never negative, so that own payments cannot raise a need.
    pub(crate) fn net_receipts_sat_per_day(&self, id: u64) -> f64 {
        let own = self.own_demand(id);
        (own.received.sat_per_day - own.sent.sat_per_day).max(0.0)
    }

    /// The share of a channel's forwarded outflow that payments to the node do not replace.
    pub(crate) fn unreplaced_share(&self, id: u64) -> f64 {
        let outflow_sat = self.expected_demand(id).out_msat_per_day as f64 / 1e3;
        (1.0 - self.net_receipts_sat_per_day(id) / outflow_sat.max(1.0)).max(0.0)
    }

    /// The demand that may justify a rebalance: the mean, less a deduction for sampling error.
    pub(crate) fn dependable_demand(&self, id: u64) -> Demand {
        let Some(demand) = self.channel_demand(id).filter(|demand| is_established(demand)) else {
            return Demand::default();
        };
        let ChannelDemand { outgoing, incoming, .. } = demand;
        let mut standard_error = standard_error_sat(outgoing);
        if incoming.proven_sat_per_day > 0.0 {
            standard_error = standard_error.hypot(standard_error_sat(incoming));
        }

        // Discount uncertain demand by `standard_error² / (2 * outflow)`: almost nothing if the net
        // outflow is steady, and half of that outflow if it equals its standard error.
        let outflow_sat = (outgoing.sat_per_day() - incoming.proven_sat_per_day).max(1.0);
        let noise_sat = (standard_error * standard_error / outflow_sat).min(outgoing.sat_per_day());
        let cautious_sat = outgoing.sat_per_day() - noise_sat / 2.0;

        // An estimate from few payments is uncertain, so deduct half of an average payment.
        let proven_sat = outgoing.proven_sat_per_day * (1.0 - 0.5 / demand.effective_payments);
        Demand {
            out_msat_per_day: msat(cautious_sat.min(proven_sat)),
            in_msat_per_day: msat(incoming.proven_sat_per_day + self.net_receipts_sat_per_day(id)),
        }
    }

    /// The highest fee rate that bought balance can be expected to earn: the rate that forwards
    /// have paid, capped at the current rate after inbound discounts. `None` without settled
    /// forwards.
    pub(crate) fn proven_rate_ppm(&self, id: u64) -> Option<u64> {
        let paid_ppm = self.channel_demand(id)?.paid_ppm?;
        Some(paid_ppm.min(self.net_rate_ppm(id, self.fee_rate_ppm(id)?.unsigned_abs())))
    }

    pub(crate) fn net_rate_ppm(&self, id: u64, fee_ppm: u64) -> u64 {
        fee_ppm.saturating_sub(self.discounts.ppm(id))
    }

    /// The amount of the forwards that are known to have left through a channel.
    pub(crate) fn settled_sat(&self, id: u64) -> u64 {
        let sold_sat = self.demand().channel(id).map_or(0, |demand| demand.sold_sat);
        sold_sat.max(self.sales_sat.get(&id).copied().unwrap_or(0))
    }

    /// The learned policy's inputs that do not depend on the balance.
    pub(crate) fn traffic(&self, channel: &ChannelState) -> Observation {
        let mut seen = Observation {
            capacity_sat: channel.capacity_sat,
            min_payment_sat: self.policy.min_payment_sat(),
            ..Observation::default()
        };
        let Some(demand) = self.channel_demand(channel.id) else { return seen };
        let ChannelDemand { outgoing, incoming, sold_sat, failed_sat, .. } = demand;

        let mut flow = Flow::default();
        flow.out_sat = sold_sat.saturating_add(*failed_sat) as f64;
        flow.failed_sat = *failed_sat as f64;
        flow.out_squares = flow.out_sat * outgoing.payment_sat;
        flow.in_sat = WEEK_DAYS * incoming.proven_sat_per_day;
        flow.in_squares = flow.in_sat * incoming.payment_sat;

        seen.expect(&ExpectedFlow {
            seen: flow,
            out_sat_per_day: outgoing.proven_sat_per_day,
            in_sat_per_day: incoming.proven_sat_per_day,
        });
        seen.recent = self.recent_flow(channel.id);
        seen
    }

    /// The number of payments that were offered for forwarding over a peer's `channels` in the last
    /// `demand_days`.
    pub(crate) fn forward_count(&self, channels: &[ChannelId]) -> u32 {
        let days = self.terms.demand_days;
        let activity = channels.iter().map(|channel| self.valuation.activity(channel.0, days));
        // Add the payments that an announced limit has deterred. Without them, a lowered limit
        // would cost the channel its priority for a rebalance.
        let demands = channels.iter().filter_map(|channel| self.demand().channel(channel.0));
        let deterred = demands.map(|demand| demand.deterred_payments).max().unwrap_or(0);
        count_forwards(activity).saturating_add(deterred)
    }

    /// The channel's raw settled and failed forwards of the last [`RECENT_DAYS`], retries merged.
    fn recent_flow(&self, id: u64) -> Flow {
        let Activity { sent_msat, received_msat, failed, .. } =
            self.valuation.activity(id, RECENT_DAYS);
        let sat = |msat: u64| msat as f64 / 1e3;
        let mut flow = Flow::default();
        sent_msat.into_iter().for_each(|msat| flow.add_outgoing(sat(msat), SETTLED));
        for attempts in failed.chunk_by(|a, b| a.0 / RETRY_S == b.0 / RETRY_S) {
            let largest_msat = attempts.iter().map(|(_, msat)| *msat).max().unwrap_or(0);
            flow.add_outgoing(sat(largest_msat), FAILED);
        }
        received_msat.into_iter().for_each(|msat| flow.add_incoming(sat(msat)));
        flow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_omits_retries_small_amounts_and_incoming_forwards() {
        let msat = SMALLEST_COUNTED_SAT * 1_000;
        let channel = || {
            let mut activity = Activity::default();
            activity.sent_msat.extend([msat, msat - 1]);
            activity.received_msat.push(msat);
            activity.failed.extend([(0, msat), (59, msat), (60, msat), (600, msat - 1)]);
            activity
        };
        assert_eq!(count_forwards([channel()]), 3);
        assert_eq!(count_forwards([channel(), channel()]), 4);
    }
}
