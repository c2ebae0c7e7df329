//! Saturating arithmetic on amounts and rates, and their formatting for the operator.

/// 100 %, in parts per million.
pub(crate) const WHOLE_PPM: u64 = 1_000_000;

/// `amount * numerator / denominator`, rounded down; `u64::MAX` on overflow or division by zero.
pub(crate) fn scale(amount: u64, numerator: u64, denominator: u64) -> u64 {
    let quotient = (u128::from(amount) * u128::from(numerator)).checked_div(denominator.into());
    quotient.and_then(|quotient| u64::try_from(quotient).ok()).unwrap_or(u64::MAX)
}

/// `ppm` parts per million of `amount`, rounded down.
pub fn part(amount: u64, ppm: impl Into<u64>) -> u64 {
    scale(amount, ppm.into(), WHOLE_PPM)
}

/// `msat` as a rate on `sat`, rounded down.
pub fn rate_ppm(msat: u64, sat: u64) -> u64 {
    scale(msat, 1_000, sat.max(1))
}

/// The fee on `sat` at a rate of `ppm`, rounded down.
pub(crate) fn fee_msat(sat: u64, ppm: u64) -> u64 {
    scale(sat, ppm, 1_000)
}

/// A number with separators between thousands.
pub fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a fee with its unit. It is rounded down to whole sat, as lnd does, so that every view
/// shows the same figure. Below 1 sat it is in msat.
pub fn fee_text(msat: u64) -> String {
    match msat {
        1..1_000 => format!("{msat} msat"),
        _ => format!("{} sat", thousands(msat / 1_000)),
    }
}

/// One paid fee for display, rounded to a tenth of a sat, as in the lists of payments.
pub fn paid_fee_text(msat: u64) -> String {
    let tenths = msat.saturating_add(50) / 100;
    match tenths % 10 {
        _ if msat < 1_000 => fee_text(msat),
        0 => format!("{} sat", thousands(tenths / 10)),
        tenth => format!("{}.{tenth} sat", thousands(tenths / 10)),
    }
}

/// A maximum price for display, rounded up, so that it is never exceeded.
pub(crate) fn sat_up(msat: u64) -> String {
    format!("{} sat", thousands(msat.div_ceil(1_000)))
}

/// A key or hash in lower-case hex.
pub fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}
