//! How to find out what one way carries while paying over it: the best amount to begin with, if
//! each HTLC has its price.
//!
//! Too much comes back and has cost an HTLC; too little leaves something for another one. It must
//! never look at anything but amounts and likelihoods.

/// What bounds the payments on a way, sat.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limits {
    /// What an HTLC costs.
    pub price: f64,
    /// All that can be wanted.
    pub whole: f64,
    /// No payment is smaller, unless it reaches `whole`.
    pub least: f64,
}

/// Amounts at which one more network refuses, each with the sums of what lies below it.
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

/// How a series of payments may begin.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Beginning {
    /// The first amount.
    pub sat: f64,
    /// What the whole series brings, summed over the networks.
    pub brings: f64,
}

/// The best way to begin on a way around, if any brings something. `reach` says, ascending, what
/// the way carries in each drawn network and which part of its worth a sat keeps there.
#[must_use]
pub fn begin(reach: &[(f64, f64)], limits: Limits) -> Option<Beginning> {
    let levels = Levels::new(reach);
    let size = levels.sat.len();
    // What is best from here: the way carries level `low`, which is paid, and not level `high`.
    // Kept by either index, so that both halves of a step are read in order.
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
        begin(reach, Limits { price, least, whole }).map(|best| (best.brings, best.sat))
    }

    fn even(parts: u32) -> Vec<(f64, f64)> {
        (1..=parts).map(|part| (f64::from(part) * 100.0, 1.0)).collect()
    }

    #[test]
    fn a_way_that_surely_carries_all_is_filled_at_once() {
        assert_eq!(series(&[(900.0, 1.0); 4], 10.0, 50.0, 900.0), Some((4.0 * 890.0, 900.0)));
    }

    #[test]
    fn where_nothing_is_known_the_search_begins_in_the_middle() {
        let (_, sat) = series(&even(9), 1.0, 50.0, 900.0).unwrap();
        assert!((400.0..=600.0).contains(&sat), "{sat}");
    }

    #[test]
    fn nothing_is_tried_that_brings_less_than_an_htlc_costs() {
        assert_eq!(series(&even(9), 900.0, 50.0, 900.0), None);
        assert_eq!(series(&[(40.0, 1.0); 4], 1.0, 50.0, 900.0), None);
        assert_eq!(series(&[(40.0, 1.0); 4], 1.0, 50.0, 40.0), Some((4.0 * 39.0, 40.0)));
    }
}
