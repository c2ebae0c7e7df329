//! Strengthens cuts by mixed-integer rounding, which exploits that a link is either used or not.
//! The arithmetic is exact, so no feasible flow is excluded.

use super::ChargeProblem;
use super::cuts::Cut;
use super::pool::ONE;

/// Longer borders are not rounded.
const MAX_BORDER_LINKS: usize = 100;
/// The most divisors that are tried for one border.
const MAX_DIVISORS: usize = 16;

/// Finds the cut that `used` violates most, among those for a border that must carry `excess`.
/// Returns `None` if the violation is below 5 %.
pub(super) fn most_violated_cut(
    tight: &ChargeProblem,
    links: &[u32],
    excess: i128,
    used: &[i64],
) -> Option<Cut> {
    let capacities: Vec<i64> =
        links.iter().map(|&link| tight.links[link as usize].capacity).collect();
    let used: Vec<i64> = links.iter().map(|&link| used[link as usize]).collect();
    let unrounded: Vec<i128> =
        capacities.iter().map(|&capacity| i128::from(capacity).min(excess)).collect();
    let mut lowest_ratio = satisfaction(&unrounded, excess, &used);
    let mut best = (unrounded, excess);
    let mut divisors = capacities.clone();
    divisors.sort_unstable();
    divisors.dedup();
    if links.len() > MAX_BORDER_LINKS {
        divisors.clear();
    }
    let mut border = Border { capacities, complemented: vec![true; links.len()] };
    for complement_from in [ONE + 1, ONE - ONE / 16, ONE / 2] {
        let complemented: Vec<bool> = used.iter().map(|&used| used >= complement_from).collect();
        if complemented == border.complemented {
            continue;
        }
        border.complemented = complemented;
        for &divisor in divisors.iter().take(MAX_DIVISORS) {
            let Some((coefficients, right_side)) = border.rounded(excess, divisor) else { break };
            let ratio = satisfaction(&coefficients, right_side, &used);
            if ratio < lowest_ratio {
                lowest_ratio = ratio;
                best = (coefficients, right_side);
            }
        }
    }
    let (coefficients, right_side) = best;
    let is_violated = lowest_ratio < ONE - ONE / 20;
    if is_violated { Cut::new(links.to_vec(), &coefficients, right_side) } else { None }
}

/// The left side of a cut at `used`, divided by its right side, as a fraction of [`ONE`].
fn satisfaction(coefficients: &[i128], right_side: i128, used: &[i64]) -> i64 {
    let part = |(&coefficient, &used): (&i128, &i64)| {
        coefficient.min(right_side).saturating_mul(i128::from(used))
    };
    let sum = coefficients.iter().zip(used).map(part).fold(0i128, i128::saturating_add);
    i64::try_from(sum / right_side).unwrap_or(i64::MAX)
}

/// The links at the border of a set.
struct Border {
    capacities: Vec<i64>,
    /// Whether each link's variable is complemented, that is, replaced by one minus its use.
    complemented: Vec<bool>,
}

impl Border {
    /// Rounds `sum of capacity * used >= excess` with `divisor`. Returns the coefficients and the
    /// right side, or `None` if the complemented links can carry the excess.
    ///
    /// With `e` the excess less what the complemented links carry, `e = q * divisor + r` and
    /// `0 < r <= divisor`, every `c` turns into `r * floor(c / divisor) + min(r, c mod divisor)`
    /// and `e` into `r * (q + 1)`.
    fn rounded(&self, excess: i128, divisor: i64) -> Option<(Vec<i128>, i128)> {
        let links = || self.capacities.iter().zip(&self.complemented);
        let complemented_capacity = links()
            .filter(|(_, complemented)| **complemented)
            .map(|(&capacity, _)| i128::from(capacity))
            .sum::<i128>();
        let residual = excess - complemented_capacity;
        if residual <= 0 {
            return None;
        }
        let wide_divisor = i128::from(divisor);
        let quotient = (residual - 1) / wide_divisor;
        let remainder = (residual - 1) % wide_divisor + 1;
        let round = |capacity: i64| {
            let whole = capacity.div_euclid(divisor);
            let part = capacity.rem_euclid(divisor);
            remainder * i128::from(whole) + remainder.min(i128::from(part))
        };
        let coefficient = |(&capacity, &complemented): (&i64, &bool)| {
            if complemented { -round(-capacity) } else { round(capacity) }
        };
        let coefficients: Vec<i128> = links().map(coefficient).collect();
        let complemented =
            coefficients.iter().zip(&self.complemented).filter(|(_, complemented)| **complemented);
        let complemented_sum: i128 = complemented.map(|(coefficient, _)| coefficient).sum();
        Some((coefficients, remainder * (quotient + 1) + complemented_sum))
    }
}
