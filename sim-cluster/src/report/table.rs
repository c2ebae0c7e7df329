//! Formats the numbers in the report's tables. A value that was not observed is a dash.

use super::data::ArmReport;
use crate::measure::ratio;
use std::fmt::Display;

/// The routes and parts that failed, for each payment.
pub(super) fn failed_htlcs(arm: &ArmReport) -> String {
    format!("{:.2}", ratio(arm.failed_attempts, arm.payments))
}

/// The fees that payers have paid, in ppm of the delivered amount.
pub fn ppm(arm: &ArmReport) -> String {
    rounded((arm.volume_msat > 0).then(|| ratio(arm.fees_msat, arm.volume_msat) * 1e6))
}

/// An integer with thousands separators.
pub fn number(value: impl Display) -> String {
    let digits = value.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// An amount in whole satoshis.
pub fn sat(msat: u64) -> String {
    number(msat / 1_000)
}

pub fn percent(fraction: f64) -> String {
    format!("{:.1} %", fraction * 100.0)
}

pub(crate) fn gini(value: f64) -> String {
    format!("{value:.3}")
}

/// An integer, or a dash for `None`.
pub(crate) fn dash(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), number)
}

/// A measurement, with one decimal below 100, or a dash for `None`.
pub(crate) fn rounded(value: Option<f64>) -> String {
    value.map_or_else(
        || "-".to_owned(),
        |value| if value < 100.0 { format!("{value:.1}") } else { number(format!("{value:.0}")) },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        let spelled = [0, 999, 1_000, 1_234_567].map(number);
        assert_eq!(spelled, ["0", "999", "1,000", "1,234,567"]);
        assert_eq!(rounded(Some(1234.6)), "1,235");
        assert_eq!(dash(None), "-");
    }
}
