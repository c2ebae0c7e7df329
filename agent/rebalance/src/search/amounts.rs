//! Chooses the first amount to send over a route of unknown liquidity, given a cost per attempt.
//!
//! Too large an amount fails and wastes an HTLC; too small an amount needs another HTLC for the
//! rest. The choice must depend only on amounts and probabilities.

/// The limits on the payments over one route, in sat.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AmountRange {
    /// The virtual cost of an attempt: the amount that an HTLC must move to be worthwhile.
    pub attempt_cost: f64,
    /// The maximum total amount to move.
    pub max_sat: f64,
    /// The minimum payment, unless a smaller one completes the total amount.
    pub min_sat: f64,
}

/// A route in one random sample of the network's balances.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample {
    /// The most that the route can carry.
    pub liquidity_sat: f64,
    /// The relative value of moving one sat over the route.
    pub value: f64,
}

/// The distinct liquidities of a route's samples, in ascending order and beginning with zero.
struct Levels {
    sat: Vec<f64>,
    /// By level, and for one past the last: the total value of the samples below it.
    value_below: Vec<f64>,
    /// By level, and for one past the last: the number of samples below it.
    count_below: Vec<f64>,
}

impl Levels {
    fn new(samples: &[Sample]) -> Self {
        let mut levels =
            Self { sat: vec![0.0], value_below: vec![0.0, 0.0], count_below: vec![0.0, 0.0] };

        for sample in samples {
            let end = levels.sat.len();
            if levels.sat[end - 1] < sample.liquidity_sat {
                levels.sat.push(sample.liquidity_sat);
                levels.value_below.push(levels.value_below[end]);
                levels.count_below.push(levels.count_below[end]);
            }

            let end = levels.sat.len();
            levels.value_below[end] += sample.value;
            levels.count_below[end] += 1.0;
        }
        levels
    }
}

/// The amount to try first on a route, and the gain of it and the payments that would follow.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FirstAmount {
    /// The amount of the first payment.
    pub sat: f64,
    /// The gain of all payments planned over the route, less a cost per attempt, summed over the
    /// liquidity samples, in sat.
    pub gain: f64,
}

/// The best amount to try first on a route; `None` if no attempt is worth its cost. `samples` must
/// be sorted by ascending liquidity.
pub fn first_amount(samples: &[Sample], range: AmountRange) -> Option<FirstAmount> {
    let levels = Levels::new(samples);
    let size = levels.sat.len();

    // Dynamic programming: `by_low[low][high]` is the best further gain once `levels.sat[low]` has
    // been paid, and the route's liquidity is known to be below `levels.sat[high]`. `by_high` is
    // its transpose, so that the inner loop reads both tables in order.
    let mut by_low = vec![vec![0.0f64; size + 1]; size + 1];
    let mut by_high = by_low.clone();
    let mut result = None;

    for low in (0..size).rev() {
        let paid_sat = levels.sat[low];
        let is_too_small = |sat: &f64| sat - paid_sat < range.min_sat && *sat < range.max_sat;
        let first = levels.sat.partition_point(is_too_small).max(low + 1);

        for high in first + 1..=size {
            let cost = range.attempt_cost * (levels.count_below[high] - levels.count_below[low]);
            let total_value = levels.value_below[high];
            let mut best_gain = cost;
            let mut best_sat = None;

            let attempts = levels.sat[first..high].iter().zip(&levels.value_below[first..]);
            let later_gains = by_high[high][first..].iter().zip(&by_low[low][first..]);
            for ((sat, value_below), (if_passed, if_failed)) in attempts.zip(later_gains) {
                let gain = (sat - paid_sat) * (total_value - value_below) + if_passed + if_failed;
                if gain > best_gain {
                    best_gain = gain;
                    best_sat = Some(*sat);
                }
            }

            let gain = best_gain - cost;
            by_low[low][high] = gain;
            by_high[high][low] = gain;
            if low == 0 && high == size {
                result = best_sat.map(|sat| FirstAmount { sat, gain });
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The gain and the first amount.
    fn plan(
        samples: &[Sample],
        attempt_cost: f64,
        min_sat: f64,
        max_sat: f64,
    ) -> Option<(f64, f64)> {
        let range = AmountRange { attempt_cost, min_sat, max_sat };
        first_amount(samples, range).map(|best| (best.gain, best.sat))
    }

    fn sample(liquidity_sat: f64) -> Sample {
        Sample { liquidity_sat, value: 1.0 }
    }

    fn even(parts: u32) -> Vec<Sample> {
        (1..=parts).map(|part| sample(f64::from(part) * 100.0)).collect()
    }

    #[test]
    fn a_route_with_enough_liquidity_gets_the_whole_amount() {
        assert_eq!(plan(&[sample(900.0); 4], 10.0, 50.0, 900.0), Some((4.0 * 890.0, 900.0)));
    }

    #[test]
    fn where_nothing_is_known_the_search_begins_in_the_middle() {
        let (_, sat) = plan(&even(9), 1.0, 50.0, 900.0).unwrap();
        assert!((400.0..=600.0).contains(&sat), "{sat}");
    }

    #[test]
    fn no_attempt_gains_less_than_its_cost() {
        assert_eq!(plan(&even(9), 900.0, 50.0, 900.0), None);
        assert_eq!(plan(&[sample(40.0); 4], 1.0, 50.0, 900.0), None);
        assert_eq!(plan(&[sample(40.0); 4], 1.0, 50.0, 40.0), Some((4.0 * 39.0, 40.0)));
    }
}
