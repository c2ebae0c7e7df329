//! Forecasts when a channel will be depleted or full, by simulating weeks of its expected bursts.
//!
//! A diffusion approximation would be wrong here. On a quiet channel one burst decides the week,
//! and a payment that exceeds the balance fails instead of emptying the channel.
//!
//! A *burst* is a group of payments that arrive close together. Its size is drawn from the
//! channel's latest bursts, or from the *pooled* ones of the whole node.

use super::estimate::{ChannelDemand, Expectation, NodeDemand};
use super::flow::Burst;
use super::own::OwnFlow;
use crate::learn::market::normal;
use crate::learn::{DAY_S, WEEK_S};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const WEEK_DAYS: f64 = (WEEK_S / DAY_S) as f64;
/// A side that can send less is depleted. Most payments exceed this.
const DEPLETED_SAT: f64 = 20_000.0;
/// For small channels, the threshold is this share of the capacity instead.
const DEPLETED_SHARE: f64 = 0.02;
/// How much the burst rate varies from week to week, as the standard deviation of its logarithm.
/// This comes on top of the uncertainty of the estimated rate.
const WEEKLY_SPREAD: f64 = 0.4;
/// The payments of a burst differ from their mean by up to this share.
const PAYMENT_SPREAD: f64 = 0.7;
/// The number of a burst's payments that are simulated individually. The others move together.
const SINGLE_PAYMENTS: u32 = 4;
/// A channel is simulated for as many weeks as give this many bursts, within the limits below.
const SIMULATED_BURSTS: f64 = 4_000.0;
const MIN_WEEKS: f64 = 20.0;
const MAX_WEEKS: f64 = 300.0;
/// A side that has this many standard deviations to spare is not simulated.
const SAFE_DEVIATIONS: f64 = 6.0;
/// The node's own payments are simulated in at most this many parts a day.
const OWN_BURSTS_MAX: f64 = 48.0;

/// The distribution of the time at which one side of a channel runs out, within a week.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DepletionTimes {
    /// Ascending, with one entry for each simulated week in which the side ran out.
    times_s: Vec<u32>,
    weeks: usize,
}

impl DepletionTimes {
    /// The probability that the side runs out within `within_s`, which is at most a week.
    pub fn probability(&self, within_s: u64) -> f64 {
        let count = self.times_s.partition_point(|time_s| u64::from(*time_s) <= within_s);
        count as f64 / self.weeks.max(1) as f64
    }

    /// The time by which the side has run out with a probability; `None` if that exceeds a week.
    pub fn quantile_s(&self, probability: f64) -> Option<u64> {
        self.times_s.get((probability * self.weeks as f64) as usize).map(|time_s| (*time_s).into())
    }
}

/// The next week of a channel that is not rebalanced, at its present demand.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outlook {
    /// The local balance runs out.
    pub depletion: DepletionTimes,
    /// The remote balance runs out.
    pub saturation: DepletionTimes,
}

/// One side of the channel, in one simulated week.
#[derive(Clone, Copy)]
struct Side<'a> {
    payments: &'a Expectation,
    spendable_sat: f64,
    /// The side counts as depleted below this balance.
    depleted_sat: f64,
    /// The rate of forwards and the node's own payments together.
    bursts_per_day: f64,
    own: OwnFlow,
    own_bursts_per_day: f64,
    depleted_after_s: Option<u32>,
}

impl<'a> Side<'a> {
    fn new(
        payments: &'a Expectation,
        own: OwnFlow,
        pooled: &[Burst],
        spendable_sat: u64,
        capacity_sat: u64,
    ) -> Self {
        // If all payments are large, a balance below the smallest of them is useless too.
        let smallest = |bursts: &[Burst]| {
            let amounts = bursts.iter().map(|burst| burst.sat / f64::from(burst.payments));
            amounts.reduce(f64::min).unwrap_or(0.0)
        };
        let smallest_own_sat = smallest(&payments.latest);
        // A few bursts say little about the smallest payment, so that amount is multiplied by
        // `own_share`, which nears 1 as the channel's bursts accumulate. It is discounted more
        // steeply if other channels have had smaller payments.
        let smallest_sat = (smallest_own_sat * payments.own_share.powi(4))
            .max(smallest_own_sat.min(smallest(pooled)) * payments.own_share);
        let depleted_sat = DEPLETED_SAT.min(DEPLETED_SHARE * capacity_sat as f64).max(smallest_sat);

        let spendable_sat = spendable_sat as f64;
        let own_bursts_per_day = (own.sat_per_day / own.payment_sat.max(1.0)).min(OWN_BURSTS_MAX);
        Self {
            payments,
            spendable_sat,
            depleted_sat,
            bursts_per_day: payments.bursts_per_day + own_bursts_per_day,
            own,
            own_bursts_per_day,
            depleted_after_s: (spendable_sat < depleted_sat).then_some(0),
        }
    }

    /// The variance of the amount that the side sends in a week.
    fn variance(&self) -> f64 {
        self.payments.variance(WEEK_DAYS) + WEEK_DAYS * self.own.sat_per_day * self.own.payment_sat
    }

    /// Whether the side is so far from depletion that it need not be simulated.
    fn is_safe(&self, other: &Self) -> bool {
        let deviation_sat = (self.variance() + other.variance()).sqrt();
        let outflow_sat = WEEK_DAYS * (self.payments.sat_per_day() + self.own.sat_per_day);
        self.spendable_sat - self.depleted_sat > outflow_sat + SAFE_DEVIATIONS * deviation_sat
    }

    /// Draws this week's burst rate, with a log-normal factor whose mean is one.
    fn with_drawn_rate(mut self, rng: &mut ChaCha8Rng) -> Self {
        let variance = self.payments.uncertainty.powi(2).ln_1p() + WEEKLY_SPREAD * WEEKLY_SPREAD;
        let factor = (variance.sqrt() * normal(rng) - variance / 2.0).exp();
        self.bursts_per_day = factor * self.payments.bursts_per_day + self.own_bursts_per_day;
        self
    }

    /// Sends a burst as far as the balance allows, and returns the amount that left.
    fn send(&mut self, pooled: &[Burst], day: f64, rng: &mut ChaCha8Rng) -> f64 {
        let before_sat = self.spendable_sat;
        let own_share = self.own_bursts_per_day / self.bursts_per_day;
        if own_share > 0.0 && rng.random::<f64>() < own_share {
            // An own payment that does not fit is split, and uses up the balance.
            self.spendable_sat -= (self.own.sat_per_day / self.own_bursts_per_day).min(before_sat);
        } else {
            self.forward(pooled, rng);
        }

        if self.spendable_sat < self.depleted_sat {
            self.depleted_after_s.get_or_insert((day * DAY_S as f64) as u32);
        }
        before_sat - self.spendable_sat
    }

    /// Draws a burst of forwards, and sends those of its payments that fit the balance.
    fn forward(&mut self, pooled: &[Burst], rng: &mut ChaCha8Rng) {
        let uses_channel_sizes = pooled.is_empty() || rng.random::<f64>() < self.payments.own_share;
        let sizes = if uses_channel_sizes { self.payments.latest.as_slice() } else { pooled };
        let usual = Burst { sat: self.payments.burst_sat, payments: 1 };
        let burst = sizes.get(rng.random_range(0..sizes.len().max(1))).unwrap_or(&usual);

        let mean_sat = burst.sat / f64::from(burst.payments);
        let single_count = burst.payments.min(SINGLE_PAYMENTS);
        let batched_count =
            f64::from(burst.payments - single_count).min((self.spendable_sat / mean_sat).floor());
        self.spendable_sat -= batched_count * mean_sat;
        for _ in 0..single_count {
            let sat = mean_sat * (1.0 + PAYMENT_SPREAD * (2.0 * rng.random::<f64>() - 1.0));
            if sat <= self.spendable_sat {
                self.spendable_sat -= sat;
            }
        }
    }
}

impl NodeDemand {
    /// The forecast for a channel that can send and receive these amounts. The same inputs give
    /// the same forecast.
    pub fn outlook(&self, channel: &ChannelDemand, send_sat: u64, receive_sat: u64) -> Outlook {
        let capacity_sat = channel.state.capacity_sat;
        let local =
            Side::new(&channel.outgoing, channel.own.sent, &self.pooled, send_sat, capacity_sat);
        let remote = Side::new(
            &channel.incoming,
            channel.own.received,
            &self.pooled,
            receive_sat,
            capacity_sat,
        );
        if local.is_safe(&remote) && remote.is_safe(&local) {
            return Outlook::default();
        }

        let bursts = WEEK_DAYS * (local.bursts_per_day + remote.bursts_per_day);
        let weeks = (SIMULATED_BURSTS / bursts).clamp(MIN_WEEKS, MAX_WEEKS) as usize;
        let no_times = DepletionTimes { times_s: Vec::new(), weeks };
        let mut outlook = Outlook { depletion: no_times.clone(), saturation: no_times };
        let rng = &mut ChaCha8Rng::seed_from_u64(channel.state.id);

        for _ in 0..weeks {
            let mut local = local.with_drawn_rate(rng);
            let mut remote = remote.with_drawn_rate(rng);
            let bursts_per_day = local.bursts_per_day + remote.bursts_per_day;
            let mut day = 0.0;
            loop {
                // The time until the next burst in either direction is exponential.
                day -= (1.0 - rng.random::<f64>()).ln() / bursts_per_day;
                if !(0.0..WEEK_DAYS).contains(&day) {
                    break;
                }
                if rng.random::<f64>() * bursts_per_day < local.bursts_per_day {
                    remote.spendable_sat += local.send(&self.pooled, day, rng);
                } else {
                    local.spendable_sat += remote.send(&self.pooled, day, rng);
                }
            }
            outlook.depletion.times_s.extend(local.depleted_after_s);
            outlook.saturation.times_s.extend(remote.depleted_after_s);
        }

        outlook.depletion.times_s.sort_unstable();
        outlook.saturation.times_s.sort_unstable();
        outlook
    }
}
