//! Measures how often payments of each size occur. That tells regular demand from swaps, which are
//! large and occur less than daily.

use debal_types::HOUR_S;
use std::collections::{BTreeMap, VecDeque};

/// Payments within this time count as one occasion, like the parts and retries of a swap.
const OCCASION_S: u64 = 12 * HOUR_S;
/// The longest average interval that still counts as daily: a day, plus a margin for late payments.
const DAILY_S: u64 = 29 * HOUR_S;
const OCCASIONS_KEPT: usize = 14;

/// The recent occasions of payments in one direction.
#[derive(Clone, Default)]
pub(super) struct Rhythm {
    /// For each exponent n, the start times of the last occasions that had a payment of at least
    /// 2^n sat.
    occasions_s: BTreeMap<u32, VecDeque<u64>>,
}

impl Rhythm {
    /// Adds a payment. Payments must be added oldest first.
    pub(super) fn add(&mut self, at_s: u64, sat: u64) {
        for exponent in 0..=sat.max(1).ilog2() {
            let occasions_s = self.occasions_s.entry(exponent).or_default();
            if occasions_s.back().is_none_or(|last_s| at_s.saturating_sub(*last_s) >= OCCASION_S) {
                occasions_s.push_back(at_s);
            }
            if occasions_s.len() > OCCASIONS_KEPT {
                occasions_s.pop_front();
            }
        }
    }

    /// Whether payments of about this size occur less than daily. Smaller ones count too, down to
    /// the power of two that lies between a quarter and half of the size.
    pub(super) fn is_rare(&self, sat: u64, now_s: u64) -> bool {
        let Some(occasions_s) = self.occasions_s.get(&(sat / 2).max(1).ilog2()) else {
            return false;
        };
        let period_s = occasions_s.front().map_or(0, |first_s| now_s.saturating_sub(*first_s));
        period_s > DAILY_S * occasions_s.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether 20 occasions are rare, each with three large parts and with small payments between.
    fn is_rare(every_h: u64, pause_h: u64) -> bool {
        let mut rhythm = Rhythm::default();
        let last_h = 19 * every_h;
        for hour in 0..=last_h {
            rhythm.add(hour * HOUR_S, 20_000);
            if hour % every_h == 0 {
                (0..3).for_each(|part| rhythm.add(hour * HOUR_S + 600 * part, 1_000_000));
            }
        }
        rhythm.is_rare(900_000, (last_h + pause_h) * HOUR_S)
    }

    #[test]
    fn neither_parts_nor_small_payments_make_large_ones_daily() {
        assert_eq!([1, 24, 36, 84].map(|every_h| is_rare(every_h, 1)), [false, false, true, true]);
    }

    #[test]
    fn a_pause_of_three_days_leaves_daily_payments_daily() {
        assert_eq!([72, 120].map(|pause_h| is_rare(24, pause_h)), [false, true]);
    }
}
