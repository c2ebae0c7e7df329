//! What a claim weighs in the race for an epoch (E4): its author's weight, raised by what the rest
//! after a turn takes from it.
//!
//! Whoever led rests for R epochs. Ranked by weight alone, a member with the share w of all weight
//! then leads less than w of the epochs, and the less the heavier it is: one key of 33 % led 17 %,
//! ten keys of the same weight 32 %. Raised to w (1 - w) / (1 - (R + 1) w), one heavy member among
//! many light ones leads exactly w, in one key or in ten (decision 011).
//!
//! Nothing here may count votes: a certificate weighs its voters by the roster.

use crate::roster::MEMBER_WEIGHT_MAX;

/// Fractional bits of a race weight: members of weight 1 are raised by less than 1, too.
pub const RACE_BITS: u32 = 12;
/// The race never counts a member at more than so many times its weight. From the share
/// 1 / (R + 1) on nobody can lead as often as it weighs: every (R + 1)th epoch is the most.
pub const RACE_GAIN_MAX: u64 = 16;

const _: () = assert!(RACE_GAIN_MAX.ilog2() + RACE_BITS + MEMBER_WEIGHT_MAX.ilog2() < 60);

/// The race weight, with [`RACE_BITS`] fractional bits, of a member of `weight` among members of
/// `total` weight who rest for `rest` epochs after a turn. Rounded down; without rest it is the
/// weight itself.
#[must_use]
pub fn race_weight(weight: u64, total: u64, rest: u64) -> u64 {
    let most = weight.saturating_mul(RACE_GAIN_MAX).wrapping_shl(RACE_BITS);
    let (weight, total) = (u128::from(weight), u128::from(total));
    let turns = weight.saturating_mul(u128::from(rest.saturating_add(1)));
    let others = total.saturating_sub(weight);
    // At most 2^40 * 2^48 * 2^12.
    let raised = weight.saturating_mul(others).wrapping_shl(RACE_BITS);
    let fair = raised.checked_div(total.saturating_sub(turns));
    fair.and_then(|fair| u64::try_from(fair).ok()).map_or(most, |fair| fair.min(most))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ONE: u64 = 1 << RACE_BITS;

    #[test]
    fn a_tenth_that_rests_three_epochs_counts_half_as_much_again() {
        // 0.1 * 0.9 / (1 - 4 * 0.1) = 0.15.
        assert_eq!(race_weight(10, 100, 3), 15 * ONE);
        // 0.01 * 0.99 / 0.96 = 0.0103125.
        assert_eq!(race_weight(1, 100, 3), ONE * 99 / 96);
    }

    #[test]
    fn without_rest_the_race_counts_the_weight_itself() {
        assert_eq!(race_weight(3, 10, 0), 3 * ONE);
        assert_eq!(race_weight(9, 10, 0), 9 * ONE);
    }

    #[test]
    fn who_weighs_more_than_rest_lets_anybody_lead_counts_sixteen_times() {
        for weight in [24, 25, 33, 99, 100] {
            assert_eq!(race_weight(weight, 100, 3), weight * RACE_GAIN_MAX * ONE);
        }
        let most = race_weight(MEMBER_WEIGHT_MAX, MEMBER_WEIGHT_MAX, 3);
        assert_eq!(most, MEMBER_WEIGHT_MAX * RACE_GAIN_MAX * ONE);
    }

    proptest! {
        #[test]
        fn nobody_counts_less_than_its_weight_and_the_heavier_never_less(
            one in 1..=MEMBER_WEIGHT_MAX,
            other in 1..=MEMBER_WEIGHT_MAX,
            rest_of_all in 0..=254 * MEMBER_WEIGHT_MAX,
            rest in 0u64..=3,
        ) {
            let (light, heavy) = (one.min(other), one.max(other));
            let total = light + heavy + rest_of_all;
            let (low, high) = (race_weight(light, total, rest), race_weight(heavy, total, rest));
            prop_assert!(low <= high);
            prop_assert!(low >= light * ONE && high <= heavy * RACE_GAIN_MAX * ONE);
        }
    }
}
