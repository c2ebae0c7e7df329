//! Chooses the first amount to send over a route of unknown liquidity, given a cost per attempt.
//!
//! Too large an amount fails and wastes an HTLC; too small an amount needs another HTLC for the
//! rest. The choice must depend only on amounts and probabilities.

/// The limits on the payments over one route, in sat.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct AmountRange {
    /// The virtual cost of an attempt: the amount that an HTLC must move to be worthwhile.
    pub price: f64,
    /// The maximum total amount to move.
    pub whole: f64,
    /// The minimum payment, unless a smaller one completes the total amount.
    pub least: f64,
}

/// A route's distinct liquidity samples in ascending order (`sat`), with cumulative sums of their
/// number (`count`) and of the value of moving one sat in each (`worth`).
struct Levels {
    sat: Vec<f64>,
    worth: Vec<f64>,
    count: Vec<f64>,
}

fn at(values: &[f64], index: usize) -> f64 {
    values.get(index).copied().unwrap_or(0.0)
}

impl Levels {
    fn new(reach: &[(f64, f64)]) -> Self {
        let mut levels = Self { sat: vec![0.0], worth: vec![0.0, 0.0], count: vec![0.0, 0.0] };
        for (most, value) in reach {
            if levels.sat.last().is_some_and(|last| *last < *most) {
                levels.sat.push(*most);
                levels.worth.push(levels.worth.last().copied().unwrap_or(0.0));
                levels.count.push(levels.count.last().copied().unwrap_or(0.0));
            }
            levels.worth.last_mut().into_iter().for_each(|sum| *sum += value);
            levels.count.last_mut().into_iter().for_each(|sum| *sum += 1.0);
        }
        levels
    }
}

/// The amount to try first on a route, and the gain of it and the payments that would follow.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Beginning {
    /// The amount of the first payment.
    pub sat: f64,
    /// The gain of all payments planned over the route, less a cost per attempt, summed over the
    /// liquidity samples, in sat.
    pub brings: f64,
}

/// The best amount to try first on a route; `None` if no attempt is worth its cost. `reach` holds
/// samples of (route liquidity in sat, relative value of moving one sat), by ascending liquidity.
#[must_use]
pub fn begin(reach: &[(f64, f64)], limits: AmountRange) -> Option<Beginning> {
    let levels = Levels::new(reach);
    let size = levels.sat.len();
    // Dynamic programming table: `[low][high]` is the best further gain once `levels.sat[low]` has
    // been paid, and the route's liquidity is known to be below `levels.sat[high]`.
    let mut by_low = vec![vec![0.0f64; size + 1]; size + 1];
    let mut by_high = by_low.clone();
    let mut found: Option<Beginning> = None;
    for low in (0..size).rev() {
        let paid = at(&levels.sat, low);
        let small = |sat: &f64| sat - paid < limits.least && *sat < limits.whole;
        let first = levels.sat.partition_point(small).max(low + 1);
        for high in first + 1..=size {
            let price = limits.price * (at(&levels.count, high) - at(&levels.count, low));
            let (all, mut top, mut amount) = (at(&levels.worth, high), price, None);
            let steps = levels.sat.get(first..high)?.iter().zip(levels.worth.get(first..)?);
            let later = by_high.get(high)?.get(first..)?.iter().zip(by_low.get(low)?.get(first..)?);
            for ((sat, below), (passed, failed)) in steps.zip(later) {
                let brings = (sat - paid) * (all - below) + passed + failed;
                if brings > top {
                    (top, amount) = (brings, Some(*sat));
                }
            }
            let brings = top - price;
            *by_low.get_mut(low)?.get_mut(high)? = brings;
            *by_high.get_mut(high)?.get_mut(low)? = brings;
            if (low, high) == (0, size) {
                found = amount.map(|sat| Beginning { sat, brings });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(reach: &[(f64, f64)], price: f64, least: f64, whole: f64) -> Option<(f64, f64)> {
        begin(reach, AmountRange { price, least, whole }).map(|best| (best.brings, best.sat))
    }

    fn even(parts: u32) -> Vec<(f64, f64)> {
        (1..=parts).map(|part| (f64::from(part) * 100.0, 1.0)).collect()
    }

    #[test]
    fn a_route_with_enough_liquidity_gets_the_whole_amount() {
        assert_eq!(series(&[(900.0, 1.0); 4], 10.0, 50.0, 900.0), Some((4.0 * 890.0, 900.0)));
    }

    #[test]
    fn where_nothing_is_known_the_search_begins_in_the_middle() {
        let (_, sat) = series(&even(9), 1.0, 50.0, 900.0).unwrap();
        assert!((400.0..=600.0).contains(&sat), "{sat}");
    }

    #[test]
    fn no_attempt_gains_less_than_its_cost() {
        assert_eq!(series(&even(9), 900.0, 50.0, 900.0), None);
        assert_eq!(series(&[(40.0, 1.0); 4], 1.0, 50.0, 900.0), None);
        assert_eq!(series(&[(40.0, 1.0); 4], 1.0, 50.0, 40.0), Some((4.0 * 39.0, 40.0)));
    }
}
