//! Sums up the payments in one direction of a channel, with exponential decay.
//!
//! Payments that arrive close together are not independent, and count as one *burst*.

use std::collections::VecDeque;

/// Payments within this time of a burst's first one belong to it.
const BURST_S: f64 = 1_800.0;
/// The half-life of a quiet channel's history.
const HALF_LIFE_DAYS: f64 = 30.0;
/// A busy channel forgets faster: it remembers about this many bursts.
const MEMORY_BURSTS: f64 = 30.0;
/// Forecasts draw the sizes of future bursts from this many of the latest.
const KEPT_BURSTS: usize = 24;
/// A balance of this share of the mean payment serves half of all payments.
const MEDIAN_SHARE: f64 = 0.6;
/// The assumed size of a payment before the first is seen. Published records of real routing have a
/// mean of 87,000 sat.
const USUAL_PAYMENT_SAT: f64 = 60_000.0;
/// A smaller balance counts as serving no payments, unless the channel's payments are as small.
const LEAST_STOCK_SAT: f64 = 10_000.0;

/// A smaller amount counts as evidence only in proportion, because tiny payments cost their sender
/// almost nothing.
pub(super) const FULL_WEIGHT_SAT: f64 = 20_000.0;
/// An outgoing forward below this share of the channel's typical payment also counts only in
/// proportion.
const FULL_WEIGHT_SHARE: f64 = 0.15;

/// Payments that followed each other closely.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Burst {
    pub(super) sat: f64,
    pub(super) payments: u32,
}

/// The sums of one direction. All but the `total_*` fields decay.
#[derive(Clone, Debug, Default)]
pub(super) struct Flow {
    /// The time in which the balance allowed a payment.
    pub(super) days: f64,
    pub(super) bursts: f64,
    /// The bursts, with small ones counted by their share of [`FULL_WEIGHT_SAT`].
    pub(super) weighted_bursts: f64,
    pub(super) payments: f64,
    pub(super) sat: f64,
    /// The sum of the squares of the bursts' amounts.
    pub(super) squares: f64,
    /// The amount and the number of all bursts, without decay.
    pub(super) total_sat: f64,
    pub(super) total_bursts: f64,
    /// The sum of the squares of all payments' amounts.
    pub(super) total_squares: f64,
    /// The latest bursts, oldest first.
    pub(super) latest: VecDeque<Burst>,
    burst_began_s: i64,
}

/// Whether a payment at `at_s` belongs to the burst that began at `began_s`.
pub(crate) fn is_same_burst(began_s: i64, at_s: i64) -> bool {
    (at_s.saturating_sub(began_s) as f64) < BURST_S
}

impl Flow {
    /// The share of payments that a balance can serve.
    pub(super) fn served_share(&self, spendable_sat: f64) -> f64 {
        let mean_sat = (self.sat + USUAL_PAYMENT_SAT) / (self.payments + 1.0);
        if spendable_sat < LEAST_STOCK_SAT.min(mean_sat) {
            return 0.0;
        }

        // The sizes of payments are modelled as log-logistic, with a shape of 1.5.
        let ratio = spendable_sat / (MEDIAN_SHARE * mean_sat);
        let odds = ratio * ratio.sqrt();
        odds / (1.0 + odds)
    }

    /// Advances by at most a day, in which the balance could serve `served_share` of the payments.
    pub(super) fn advance(&mut self, days: f64, served_share: f64) {
        let expected_bursts_per_day = served_share * self.bursts / (self.days + 1.0);
        let decay_per_day =
            std::f64::consts::LN_2 / HALF_LIFE_DAYS + expected_bursts_per_day / MEMORY_BURSTS;
        let decay_factor = (-decay_per_day * days).exp();
        self.days = self.days * decay_factor + served_share * (1.0 - decay_factor) / decay_per_day;
        self.bursts *= decay_factor;
        self.weighted_bursts *= decay_factor;
        self.payments *= decay_factor;
        self.sat *= decay_factor;
        self.squares *= decay_factor;
    }

    /// The weight of an outgoing forward as evidence that customers accept its fee rate. It is at
    /// most 1, and lower for a relatively small forward.
    pub(super) fn evidence(&self, sat: f64) -> f64 {
        let usual_sat = self.total_squares / self.total_sat.max(1.0);
        (sat / FULL_WEIGHT_SAT.max(FULL_WEIGHT_SHARE * usual_sat)).min(1.0)
    }

    /// Adds a payment to the current burst, or begins a new burst with it.
    pub(super) fn add(&mut self, at_s: i64, sat: f64) {
        self.payments += 1.0;
        self.sat += sat;
        self.total_sat += sat;
        self.total_squares += sat * sat;

        if let Some(burst) = self.latest.back_mut()
            && is_same_burst(self.burst_began_s, at_s)
        {
            // This is the amount by which the square of the burst's total grows.
            self.squares += sat * (2.0 * burst.sat + sat);
            self.weighted_bursts +=
                sat.min((FULL_WEIGHT_SAT - burst.sat).max(0.0)) / FULL_WEIGHT_SAT;
            burst.sat += sat;
            burst.payments = burst.payments.saturating_add(1);
            return;
        }

        self.bursts += 1.0;
        self.weighted_bursts += (sat / FULL_WEIGHT_SAT).min(1.0);
        self.total_bursts += 1.0;
        self.squares += sat * sat;
        self.burst_began_s = at_s;
        if self.latest.len() == KEPT_BURSTS {
            self.latest.pop_front();
        }
        self.latest.push_back(Burst { sat, payments: 1 });
    }
}
