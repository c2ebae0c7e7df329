//! Strengthens cuts by mixed-integer rounding: a link is used or not, so a border of small links
//! needs a whole number of them. The arithmetic is exact, so no feasible flow is excluded.

use super::ChargeProblem;
use super::cuts::Cut;
use super::pool::ONE;

/// Longer borders are not rounded.
const BORDER_MAX: usize = 100;
/// The most divisors that are tried for one border.
const DIVISORS_MAX: usize = 16;

/// Of the cuts for a border that must carry `excess`, the one that `used` violates most. `None` if
/// its violation is below 5 %.
pub(super) fn strongest(
    tight: &ChargeProblem,
    links: &[u32],
    excess: i128,
    used: &[i64],
) -> Option<Cut> {
    let capacities: Vec<i64> =
        links.iter().map(|&link| tight.links[link as usize].capacity).collect();
    let used: Vec<i64> = links.iter().map(|&link| used[link as usize]).collect();
    let plain: Vec<i128> = capacities.iter().map(|&c| i128::from(c).min(excess)).collect();
    let mut least = paid(&plain, excess, &used);
    let mut best = (plain, excess);
    let mut divisors = capacities.clone();
    divisors.sort_unstable();
    divisors.dedup();
    if links.len() > BORDER_MAX {
        divisors.clear();
    }
    let mut border = Border { capacities, complemented: vec![true; links.len()] };
    for full in [ONE + 1, ONE - ONE / 16, ONE / 2] {
        let complemented: Vec<bool> = used.iter().map(|&used| used >= full).collect();
        if complemented == border.complemented {
            continue;
        }
        border.complemented = complemented;
        for &divisor in divisors.iter().take(DIVISORS_MAX) {
            let Some((coefficients, right_side)) = border.rounded(excess, divisor) else { break };
            let paid = paid(&coefficients, right_side, &used);
            if paid < least {
                (least, best) = (paid, (coefficients, right_side));
            }
        }
    }
    let is_violated = least < ONE - ONE / 20;
    if is_violated { Cut::new(links.to_vec(), &best.0, best.1) } else { None }
}

/// The left side of a cut at `used`, divided by its right side, as a fraction of [`ONE`].
fn paid(coefficients: &[i128], right_side: i128, used: &[i64]) -> i64 {
    let part =
        |(&count, &used): (&i128, &i64)| count.min(right_side).saturating_mul(i128::from(used));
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
        let both = || self.capacities.iter().zip(&self.complemented);
        let carried = both()
            .filter(|(_, complemented)| **complemented)
            .map(|(&c, _)| i128::from(c))
            .sum::<i128>();
        let rest = excess - carried;
        if rest <= 0 {
            return None;
        }
        let wide = i128::from(divisor);
        let quotient = (rest - 1) / wide;
        let remainder = (rest - 1) % wide + 1;
        let round = |c: i64| {
            let whole = c.div_euclid(divisor);
            let part = c.rem_euclid(divisor);
            remainder * i128::from(whole) + remainder.min(i128::from(part))
        };
        let count =
            |(&c, &complemented): (&i64, &bool)| if complemented { -round(-c) } else { round(c) };
        let coefficients: Vec<i128> = both().map(count).collect();
        let complemented =
            coefficients.iter().zip(&self.complemented).filter(|(_, complemented)| **complemented);
        let back: i128 = complemented.map(|(count, _)| count).sum();
        Some((coefficients, remainder * (quotient + 1) + back))
    }
}
