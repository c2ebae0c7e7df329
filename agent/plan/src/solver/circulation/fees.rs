//! Splits the fees of a cycle so that no party is worse off than it stated.

/// Splits the fees of one cycle. `stated` has each party's stated value of the cycle, in millionths
/// of a msat: positive for a gain, and negative for the price of helping.
///
/// Returns the amount that each party receives, in whole msat, or a negative one if it pays. The
/// amounts sum to zero. A helper receives at least its price. The others pay in proportion to their
/// gains, and never more than those.
///
/// Returns `None` if the rounded gains do not cover the rounded prices.
pub fn split_fees(stated: &[i128]) -> Option<Vec<i128>> {
    const MILLION: i128 = 1_000_000;
    // Prices are rounded up and gains down, so that no party loses by rounding.
    let mut receives: Vec<i128> =
        stated.iter().map(|&value| -value.min(0).div_euclid(MILLION)).collect();
    let gains: Vec<i128> = stated.iter().map(|&value| value.max(0) / MILLION).collect();

    let sum = |list: &[i128]| list.iter().try_fold(0i128, |sum, &part| sum.checked_add(part));
    let mut due = sum(&receives)?;
    let mut payable = sum(&gains)?;
    if due > payable {
        return None;
    }
    for (slot, gain) in receives.iter_mut().zip(gains) {
        // Each party pays its share of what is still due, so rounding errors pass to the next one,
        // and the last pays the rest. As `due <= payable`, a share never exceeds the gain.
        let share = if payable == 0 { 0 } else { due.checked_mul(gain)? / payable };
        due -= share;
        payable -= gain;
        *slot -= share;
    }
    (due == 0).then_some(receives)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_helper_gets_its_price_from_those_who_gain_in_proportion() {
        let stated = [30_000_000, -12_000_000, 10_000_000];
        assert_eq!(split_fees(&stated), Some(vec![-9, 12, -3]));
    }

    #[test]
    fn prices_round_up_and_gains_down() {
        assert_eq!(split_fees(&[1_999_999, -1]), Some(vec![-1, 1]));
        assert_eq!(split_fees(&[1_999_999, -1_000_001]), None, "a gain of one whole msat, two due");
        assert_eq!(split_fees(&[999_999, -1]), None);
    }

    #[test]
    fn nobody_pays_where_nobody_asks() {
        assert_eq!(split_fees(&[5, 0, 7_000_000]), Some(vec![0, 0, 0]));
        assert_eq!(split_fees(&[]), Some(vec![]));
        assert_eq!(split_fees(&[-1]), None);
        assert_eq!(split_fees(&[i128::MAX, i128::MIN]), None, "out of range is no split");
    }
}
