//! Saturating arithmetic on amounts and rates.

/// 100 %, in parts per million.
pub(crate) const WHOLE_PPM: u64 = 1_000_000;

/// `amount * numerator / denominator`, rounded down; `u64::MAX` on overflow or division by zero.
pub(crate) fn scale(amount: u64, numerator: u64, denominator: u64) -> u64 {
    let quotient = (u128::from(amount) * u128::from(numerator)).checked_div(denominator.into());
    quotient.and_then(|it| u64::try_from(it).ok()).unwrap_or(u64::MAX)
}

/// `ppm` millionths of `amount`, rounded down.
pub(crate) fn part(amount: u64, ppm: impl Into<u64>) -> u64 {
    scale(amount, ppm.into(), WHOLE_PPM)
}
