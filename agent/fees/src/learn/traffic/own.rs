//! Estimates the node's own payments and receipts.
//!
//! These use liquidity as forwards do, but earn nothing. They are therefore kept separate from the
//! forwards, and do not affect fee rates.

use super::flow::is_same_burst;
use crate::learn::DAY_S;
use std::collections::BTreeMap;
use std::f64::consts::LN_2;

/// The expected amount per day is the higher of two means with these half-lives. It follows a rise
/// within days, and outlasts a week in which a full node could receive nothing.
const LONG_HALF_LIFE_DAYS: f64 = 30.0;
const SHORT_HALF_LIFE_DAYS: f64 = 3.0;
/// Payments that arrive close together are one *burst*. As with forwards, a single burst is
/// expected to recur at most once in this time.
const BURST_DAYS: f64 = 7.0;

/// A settled payment to or from another node.
#[derive(Clone, Debug, Default)]
pub struct OwnPayment {
    /// Unix seconds.
    pub at_s: i64,
    /// Whether the node received the payment.
    pub is_receipt: bool,
    /// The amount in each channel.
    pub parts_msat: BTreeMap<u64, u64>,
}

impl OwnPayment {
    /// The total amount.
    pub fn amount_msat(&self) -> u64 {
        self.parts_msat.values().copied().fold(0, u64::saturating_add)
    }
}

/// The expected payments in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct OwnFlow {
    /// The mean amount.
    pub sat_per_day: f64,
    /// The mean over the long half-life alone, which one payment changes little.
    pub steady_sat_per_day: f64,
    /// The size-weighted mean amount of a payment.
    pub payment_sat: f64,
    /// The past amount, with a half-life of 30 days.
    pub volume_sat: f64,
    /// The number of payments behind the estimate.
    pub payments: u64,
}

impl OwnFlow {
    /// The expected amount in `days`, plus one standard deviation.
    pub fn needed_sat(&self, days: f64) -> f64 {
        let mean_sat = self.sat_per_day * days;
        mean_sat + (mean_sat * self.payment_sat).sqrt()
    }
}

/// The own payments and receipts of a channel, or of the node.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct OwnDemand {
    /// Payments to other nodes.
    pub sent: OwnFlow,
    /// Payments from other nodes.
    pub received: OwnFlow,
}

impl OwnDemand {
    /// Whether any payments or receipts are expected.
    pub fn has_traffic(&self) -> bool {
        self.sent.sat_per_day > 0.0 || self.received.sat_per_day > 0.0
    }
}

fn days(from_s: i64, to_s: i64) -> f64 {
    to_s.saturating_sub(from_s).max(0) as f64 / DAY_S as f64
}

/// The sums of one direction. The largest payment counts only as much as the second largest, so
/// that a single swap or transfer does not count as demand.
#[derive(Clone, Copy, Debug, Default)]
struct Stream {
    /// The time up to which the sums have decayed.
    until_s: i64,
    /// The sums of the amounts and of their squares, with the long half-life.
    long_sat: f64,
    long_squares: f64,
    /// The sum of the amounts, with the short half-life.
    short_sat: f64,
    largest_sat: f64,
    second_sat: f64,
    payments: u64,
    bursts: f64,
    burst_began_s: Option<i64>,
}

impl Stream {
    fn decay(&mut self, to_s: i64) {
        let days = days(self.until_s, to_s);
        let long_factor = (-days / LONG_HALF_LIFE_DAYS).exp2();
        self.long_sat *= long_factor;
        self.long_squares *= long_factor;
        self.short_sat *= (-days / SHORT_HALF_LIFE_DAYS).exp2();
        self.until_s = self.until_s.max(to_s);
    }

    fn add(&mut self, at_s: i64, amount_msat: u64) {
        self.decay(at_s);

        let amount_sat = amount_msat as f64 / 1e3;
        let counted_sat = amount_sat.min(self.largest_sat);
        // The largest payment has so far counted only as much as the second largest. If this one
        // exceeds the second largest, add the difference as well.
        let added_sat = counted_sat + (counted_sat - self.second_sat).max(0.0);
        self.second_sat = self.second_sat.max(counted_sat);
        self.largest_sat = self.largest_sat.max(amount_sat);

        self.long_sat += added_sat;
        self.long_squares += added_sat * counted_sat;
        self.short_sat += added_sat;
        self.payments += 1;
        if !self.burst_began_s.is_some_and(|began_s| is_same_burst(began_s, at_s)) {
            self.burst_began_s = Some(at_s);
            self.bursts += 1.0;
        }
    }

    fn estimate(mut self, first_s: i64, now_s: i64) -> OwnFlow {
        self.decay(now_s);
        let observed_days = days(first_s, now_s).max(1.0);
        // A decayed sum is divided by the observed time, which is discounted in the same way.
        let mean = |sum_sat: f64, half_life_days: f64| {
            sum_sat * LN_2 / half_life_days / (1.0 - (-observed_days / half_life_days).exp2())
        };

        let long_mean = mean(self.long_sat, LONG_HALF_LIFE_DAYS);
        let short_mean = mean(self.short_sat, SHORT_HALF_LIFE_DAYS);
        let cap_sat_per_day = self.long_sat * self.bursts / BURST_DAYS;
        OwnFlow {
            sat_per_day: long_mean.max(short_mean).min(cap_sat_per_day),
            steady_sat_per_day: long_mean.min(cap_sat_per_day),
            payment_sat: self.long_squares / self.long_sat.max(1.0),
            volume_sat: self.long_sat,
            payments: self.payments,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Streams {
    sent: Stream,
    received: Stream,
}

impl Streams {
    fn add(&mut self, payment: &OwnPayment, amount_msat: u64) {
        let stream = if payment.is_receipt { &mut self.received } else { &mut self.sent };
        stream.add(payment.at_s, amount_msat);
    }
}

/// The sums of a node's own payments, in a space that does not grow with their number.
#[derive(Clone, Debug, Default)]
pub struct OwnTally {
    first_s: Option<i64>,
    node: Streams,
    channels: BTreeMap<u64, Streams>,
}

impl OwnTally {
    /// Adds a payment. Payments must be added in chronological order.
    pub fn add(&mut self, payment: &OwnPayment) {
        self.first_s.get_or_insert(payment.at_s);
        self.node.add(payment, payment.amount_msat());
        for (channel, amount_msat) in &payment.parts_msat {
            self.channels.entry(*channel).or_default().add(payment, *amount_msat);
        }
    }

    fn estimate(&self, streams: &Streams, now_s: i64) -> OwnDemand {
        let first_s = self.first_s.unwrap_or(now_s);
        OwnDemand {
            sent: streams.sent.estimate(first_s, now_s),
            received: streams.received.estimate(first_s, now_s),
        }
    }

    /// Removes the sent payments, and keeps the receipts.
    pub fn forget_sent(&mut self) {
        for streams in self.channels.values_mut().chain([&mut self.node]) {
            streams.sent = Stream::default();
        }
    }

    /// The estimate for all channels together.
    pub fn of_node(&self, now_s: i64) -> OwnDemand {
        self.estimate(&self.node, now_s)
    }

    pub(super) fn of_channel(&self, id: u64, now_s: i64) -> Option<OwnDemand> {
        Some(self.estimate(self.channels.get(&id)?, now_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::learn::traffic::{ChannelState, DemandModel, RecordedHistory};

    /// One payment every two hours, over channel 1.
    fn tally(amounts_sat: &[u64]) -> OwnTally {
        let mut tally = OwnTally::default();
        for (index, sat) in (0..).zip(amounts_sat) {
            let parts_msat = [(1, sat * 1_000)].into();
            tally.add(&OwnPayment { at_s: index * 7_200, is_receipt: false, parts_msat });
        }
        tally
    }

    #[test]
    fn a_steady_flow_is_its_own_rate_and_one_large_payment_adds_nothing() {
        let mut amounts_sat = [10_000; 120];
        let steady = tally(&amounts_sat).of_node(10 * DAY_S).sent;
        assert!((steady.sat_per_day / 120_000.0 - 1.0).abs() < 0.02, "{steady:?}");
        amounts_sat[110] = 50_000_000;
        assert_eq!(tally(&amounts_sat).of_node(10 * DAY_S).sent, steady);
        assert!(!tally(&[50_000_000]).of_node(0).has_traffic());
        assert_eq!(tally(&[]).of_node(0), OwnDemand::default());
    }

    #[test]
    fn own_payments_deplete_a_channel_and_leave_its_forwards_alone() {
        let channels = [ChannelState::new(1, 4_000_000, 300_000)];
        let Ok(forwards) =
            DemandModel::default().estimate(&channels, &RecordedHistory::default(), DAY_S);
        let mut demand = forwards.clone();
        demand.add_own_payments(&tally(&[200_000; 12]), DAY_S);
        let channel = demand.channel(1).unwrap();
        let median_s = demand.outlook(channel, 260_000, 3_600_000).depletion.quantile_s(0.5);
        assert!(
            median_s.is_some_and(|time_s| (3_600..6 * 3_600).contains(&time_s)),
            "{median_s:?}"
        );
        assert_eq!(channel.outgoing, forwards.channel(1).unwrap().outgoing);
    }
}
