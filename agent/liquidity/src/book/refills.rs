//! Records the rates that recent rebalances into each channel have cost.

use super::{COOLDOWN_MAX_S, Spending};
use crate::record_time::RecordTime;
use serde::{Deserialize, Serialize};

/// The most rates that are kept for one channel. Only the highest recent rate is ever looked up, so
/// each kept rate is newer and lower than the one before it.
const RATES_PER_CHANNEL: usize = 8;
/// A rate is computed on at least this amount. The base fees of a tiny payment would otherwise look
/// like a very high rate for refilling the channel.
const SMALLEST_SAT: u64 = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PaidRate {
    pub(super) channel: u64,
    #[serde(flatten)]
    pub(super) time: RecordTime,
    ppm: u64,
}

impl PaidRate {
    /// Whether `other` can never be the highest recent rate while this one is known.
    const fn covers(&self, other: &Self) -> bool {
        self.channel == other.channel && self.time.at_s >= other.time.at_s && self.ppm >= other.ppm
    }
}

impl Spending {
    /// Records that `amount_sat` of a channel's local balance was bought for `cost_msat`, by any
    /// method. Recording it again changes nothing.
    pub fn note_purchase(&mut self, channel: u64, amount_sat: u64, cost_msat: u64, at_s: u64) {
        let amount_sat = amount_sat.max(SMALLEST_SAT);
        self.note_paid_rate(channel, cost_msat.saturating_mul(1_000).div_ceil(amount_sat), at_s);
    }

    /// Like [`Self::note_purchase`], for a purchase whose rate is known.
    pub fn note_paid_rate(&mut self, channel: u64, ppm: u64, at_s: u64) {
        let new = PaidRate { channel, time: RecordTime::new(at_s), ppm };
        if ppm == 0 || self.paid_rates.iter().any(|old| old.covers(&new)) {
            return;
        }
        self.paid_rates.retain(|old| !new.covers(old) && old.time.is_within(COOLDOWN_MAX_S, at_s));
        let mut known: Vec<_> =
            self.paid_rates.iter_mut().filter(|old| old.channel == channel).collect();
        known.sort_by_key(|old| old.time.at_s);
        if known.len() >= RATES_PER_CHANNEL
            && let Some(newest) = known.last_mut()
        {
            // Merge into the newest entry. A rate that is too high only raises the price that the
            // channel asks for its balance.
            newest.time.advance(at_s);
            newest.ppm = newest.ppm.max(ppm);
            return;
        }
        self.paid_rates.push(new);
    }

    /// The highest rate that was paid for a channel's local balance since `since_s`. Purchases
    /// are remembered for 31 days.
    pub fn highest_paid_ppm(&self, channel: u64, since_s: u64) -> u64 {
        let recent = self
            .paid_rates
            .iter()
            .filter(|rate| rate.channel == channel && rate.time.at_s >= since_s);
        recent.map(|rate| rate.ppm).max().unwrap_or(0)
    }

    /// The channel of each purchase that is remembered.
    pub fn purchased_channels(&self) -> impl Iterator<Item = u64> {
        self.paid_rates.iter().map(|rate| rate.channel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_rate_counts_until_it_is_old() {
        let mut book = Spending::default();
        book.note_purchase(1, 1_000_000, 900_000, 100);
        book.note_purchase(1, 1_000_000, 200_000, 200);
        book.note_purchase(2, 1_000_000, 5_000_000, 200);
        assert_eq!([100, 101, 201].map(|since_s| book.highest_paid_ppm(1, since_s)), [900, 200, 0]);
    }

    #[test]
    fn the_base_fee_of_a_tiny_payment_does_not_price_the_channel() {
        let mut book = Spending::default();
        book.note_purchase(1, 100, 1_000, 100);
        assert_eq!(book.highest_paid_ppm(1, 0), 20);
    }

    #[test]
    fn falling_rates_take_bounded_space_and_repeating_them_changes_nothing() {
        let note_all = |book: &mut Spending| {
            (1..=100).for_each(|step| book.note_purchase(1, 1_000_000, (200 - step) * 1_000, step));
        };
        let mut book = Spending::default();
        note_all(&mut book);
        assert_eq!(book.paid_rates.len(), RATES_PER_CHANNEL);
        assert!((1..=100).all(|step| book.highest_paid_ppm(1, step) >= 200 - step));
        let before = book.clone();
        note_all(&mut book);
        assert_eq!(book, before);
    }

    #[test]
    fn records_from_the_future_count_as_made_now() {
        use crate::Method;
        let now_s = 1_000_000;
        let ahead_s = now_s + 30 * 86_400;
        let mut book = Spending::default();
        book.record(Method::Circular, "peer", 7_000, ahead_s);
        book.note_attempt(Method::Circular, (1, 2), true, ahead_s);
        book.note_purchase(2, 1_000_000, 900_000, ahead_s);
        assert_eq!(book.cooldown_left_s(Method::Circular, (1, 2), 100, now_s), 0);
        book.limit_times(now_s);
        assert_eq!(book.cooldown_left_s(Method::Circular, (2, 1), 100, now_s), 100);
        assert_eq!([0, 86_400].map(|later_s| book.spent(now_s + later_s).day_msat), [7_000, 0]);
        assert_eq!(book.highest_paid_ppm(2, now_s + 1), 0);
    }

    #[test]
    fn a_slow_clock_expires_nothing_once_it_is_corrected() {
        use crate::Method;
        let now_s = 1_000_000;
        let slow_s = now_s - 2 * 86_400;
        let mut book = Spending::default();
        book.record(Method::Circular, "peer", 7_000, now_s);
        book.note_attempt(Method::Circular, (1, 2), true, now_s);
        book.note_purchase(2, 1_000_000, 900_000, now_s);
        book.limit_times(slow_s);
        book.record(Method::Circular, "peer", 500, slow_s);
        assert_eq!(book.spent(slow_s).day_msat, 7_500);

        let mut book: Spending =
            serde_json::from_str(&serde_json::to_string(&book).unwrap()).unwrap();
        assert_eq!(book.spent(now_s + 60).day_msat, 7_500, "even before the next pass");
        book.limit_times(now_s + 60);
        assert_eq!([60, 86_400].map(|later_s| book.spent(now_s + later_s).day_msat), [7_500, 0]);
        assert_eq!(book.cooldown_left_s(Method::Circular, (2, 1), 100, now_s + 60), 40);
        assert_eq!(book.highest_paid_ppm(2, now_s), 900);
    }

    #[test]
    fn costs_that_a_fast_clock_has_expired_count_again_once_it_is_corrected() {
        use crate::Method;
        let now_s = 1_000_000;
        let mut book = Spending::default();
        book.record(Method::Circular, "peer", 7_000, now_s);
        book.record(Method::Circular, "peer", 500, now_s + 2 * 86_400);
        book.limit_times(now_s + 60);
        assert_eq!(book.spent(now_s + 60).day_msat, 7_500);

        (1..1_000).for_each(|day| _ = book.record(Method::Circular, "", 1, now_s + day * 86_400));
        assert!(book.entries.len() <= super::super::EXPIRED_KEPT + 1);
    }
}
