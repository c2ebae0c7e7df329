//! The cost of unreliability: the uniform prior of Pickhardt and Richter. Its logarithm is computed
//! in fixed point, so that no decision depends on floating point.
//!
//! Unreliability is counted in *micronats*: `-ln P` in millionths, where `P` is the probability of
//! success. A path's unreliability is then the sum over its hops.
//!
//! With nothing known about a channel of capacity `c`, each balance `0..=c` is equally likely,
//! hence `P(the arc carries a) = (c + 1 - a) / (c + 1)`.

use serde::{Deserialize, Serialize};

/// One million: micronats in a nat, parts per million in a whole.
const MILLION: u128 = 1_000_000;

/// Fraction bits of the fixed-point logarithm. The error stays below 2^-29, far below half a
/// micronat.
const FRACTION_BITS: u32 = 30;

/// `ln 2` with 64 fraction bits.
const LN_2: u128 = 12_786_308_645_202_655_660;

/// The cost of an arc's unreliability, in parts per million of the amount moved. It is serialised
/// as that number, and capped at [`Score::MAX`] when it is read.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(from = "u64", into = "u64")]
pub struct Score(u64);

impl From<u64> for Score {
    fn from(ppm: u64) -> Score {
        Score::from_ppm(ppm)
    }
}

impl From<Score> for u64 {
    fn from(score: Score) -> u64 {
        score.ppm()
    }
}

impl Score {
    /// A perfectly reliable arc.
    pub const ZERO: Score = Score(0);

    /// The largest score, 2^40 ppm: a million times the amount moved.
    pub const MAX: Score = Score(1 << 40);

    /// A score of `ppm` parts per million, capped at [`Score::MAX`].
    pub fn from_ppm(ppm: u64) -> Score {
        Score(ppm.min(Self::MAX.0))
    }

    /// The score in parts per million.
    pub fn ppm(self) -> u64 {
        self.0
    }
}

/// `-ln((c + 1 - a) / (c + 1))` in micronats, rounded to the nearest; `None` when the amount
/// exceeds the capacity.
pub fn uniform_prior_micronats(capacity_msat: u64, amount_msat: u64) -> Option<u64> {
    let chances = u128::from(capacity_msat) + 1;
    let good = chances.checked_sub(u128::from(amount_msat)).filter(|&good| good > 0)?;
    Some(micronats(good, chances))
}

/// `ln(whole / good)` in micronats for `0 < good <= whole <= 2^64`.
fn micronats(good: u128, whole: u128) -> u64 {
    let nats = (log2(whole).saturating_sub(log2(good)) * LN_2) >> 64;
    let rounded = (nats * MILLION + (1 << (FRACTION_BITS - 1))) >> FRACTION_BITS;
    u64::try_from(rounded).unwrap_or(u64::MAX)
}

/// The binary logarithm of `1..=2^64` with [`FRACTION_BITS`] fraction bits: the integer part is the
/// bit length, each further bit comes from squaring the mantissa and seeing whether it passed two.
fn log2(number: u128) -> u128 {
    let whole = number.ilog2();
    // The mantissa in [1, 2) with 63 fraction bits; a square then fits 128 bits.
    let mut mantissa = if whole <= 63 { number << (63 - whole) } else { number >> (whole - 63) };
    let mut bits = u128::from(whole);
    for _ in 0..FRACTION_BITS {
        mantissa = (mantissa * mantissa) >> 63;
        let passed = mantissa >> 64;
        mantissa >>= passed;
        bits = (bits << 1) | passed;
    }
    bits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_logarithm_agrees_with_floating_point_to_one_micronat() {
        for (capacity, amount) in [
            (1, 1),
            (10, 3),
            (1_000_000, 999_999),
            (5_000_000_000, 50_000_000),
            (u64::MAX, u64::MAX),
            (u64::MAX, u64::MAX / 2),
        ] {
            let exact = -((capacity as f64 + 1.0 - amount as f64) / (capacity as f64 + 1.0)).ln();
            let exact = if amount == u64::MAX { 64.0 * 2f64.ln() } else { exact };
            let found = uniform_prior_micronats(capacity, amount).unwrap_or(0) as f64;
            assert!((found - exact * 1e6).abs() <= 1.0, "{capacity} {amount}: {found} {exact}");
        }
    }

    #[test]
    fn nothing_costs_nothing_and_too_much_is_impossible() {
        assert_eq!(uniform_prior_micronats(100, 0), Some(0));
        assert_eq!(uniform_prior_micronats(100, 101), None);
    }

    #[test]
    fn half_a_channel_costs_the_logarithm_of_two() {
        assert_eq!(uniform_prior_micronats(1, 1), Some(693_147));
    }

    #[test]
    fn more_never_costs_less() {
        let scores: Vec<_> = (0..=1_000).map(|a| uniform_prior_micronats(1_000, a)).collect();
        assert!(scores.windows(2).all(|pair| pair[0] <= pair[1]));
    }
}
