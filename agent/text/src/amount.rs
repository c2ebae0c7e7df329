//! Parses amounts and fee rates as operators type them: `500k`, `1.5M`, `250,000`, `0.01btc`.
//!
//! Every command uses these functions. Ambiguous text, such as `2,50` or `1.500`, is refused.

use crate::number::{all_digits, ascii_digits, is_group_separator, is_space, quoted};
use std::fmt;

/// 21 million bitcoin.
const MAX_SAT: u64 = 2_100_000_000_000_000;

/// Suffixes of an amount in sat, longest first, with their powers of ten.
const SAT_UNITS: [(&str, i32); 8] = [
    ("msats", -3),
    ("msat", -3),
    ("satoshis", 0),
    ("satoshi", 0),
    ("sats", 0),
    ("sat", 0),
    ("mbtc", 5),
    ("btc", 8),
];

/// An error from parsing an amount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmountError {
    text: String,
    kind: ErrorKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorKind {
    Malformed,
    Ambiguous,
    Fraction,
    TooLarge,
    NotAShare,
}

impl AmountError {
    /// For an ambiguous text, both of its meanings in an unambiguous form, such as `1000 or 1`.
    pub fn readings(&self) -> Option<String> {
        let text = Some(self.text.trim()).filter(|text| text.len() <= 40)?;
        let (number, suffix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        if self.kind != ErrorKind::Ambiguous {
            return None;
        }
        if suffix.starts_with("Msat") {
            return Some(format!("{0} msat or {0}M sat", number.trim()));
        }

        let digits =
            |part: &str| part.chars().filter(|digit| digit.is_numeric()).collect::<String>();
        let (whole, fraction) = number.rsplit_once(['.', ','])?;
        let decimal = format!("{}.{}", digits(whole), digits(fraction).trim_end_matches('0'));
        let grouped = digits(number).parse::<u128>().ok()?;
        Some(format!("{grouped}{suffix} or {}{suffix}", decimal.trim_end_matches('.')))
    }
}

impl fmt::Display for AmountError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = match self.kind {
            ErrorKind::Malformed => "is not a number such as 250000, 250,000 or 250k",
            ErrorKind::Ambiguous => &match self.readings() {
                Some(readings) => format!("is ambiguous: it can mean {readings}"),
                None => "is ambiguous; use digits only".to_owned(),
            },
            ErrorKind::NotAShare => "is not a share such as 0.3 or 30%",
            ErrorKind::Fraction => "is not a whole number",
            ErrorKind::TooLarge => "is too large",
        };
        write!(f, "{} {problem}", quoted(&self.text))
    }
}

impl std::error::Error for AmountError {}

/// Parses an amount into sat. Zero is accepted.
///
/// ```
/// assert_eq!(debal_text::amount::sat("1.5M"), Ok(1_500_000));
/// assert!(debal_text::amount::sat("2,50").is_err());
/// ```
///
/// # Errors
/// The text is malformed, ambiguous, a fraction of a sat, or more than 21 million bitcoin.
pub fn sat(text: &str) -> Result<u64, AmountError> {
    parse(text, &SAT_UNITS, MAX_SAT)
}

/// Parses an amount into msat; without a unit, the number is in msat.
///
/// # Errors
/// The text is malformed, ambiguous, a fraction of a msat, or does not fit 64 bits.
pub fn msat(text: &str) -> Result<u64, AmountError> {
    parse(text, &SAT_UNITS.map(|(name, power)| (name, power + 3)), u64::MAX)
}

/// Parses a fee rate into ppm: `300`, `1,000`, `2.5k`, `300ppm`.
///
/// # Errors
/// The text is malformed, ambiguous, a fraction, or does not fit 64 bits.
pub fn ppm(text: &str) -> Result<u64, AmountError> {
    parse(text, &[("ppm", 0)], u64::MAX)
}

/// Suffixes of a duration, with their milliseconds. `m` could be minutes, months or millions.
const TIME_UNITS: [(&[&str], u64); 5] = [
    (&["ms"], 1),
    (&["s", "sec", "second", "seconds"], 1_000),
    (&["min", "minute", "minutes"], 60_000),
    (&["h", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
];

/// Parses a whole number of a setting's `unit`. A duration may be written in another unit.
///
/// # Errors
/// The text is malformed, ambiguous, a fraction of the unit, or too large.
pub fn in_unit(text: &str, unit: &str) -> Result<u64, AmountError> {
    let length_ms =
        |name: &str| Some(TIME_UNITS.iter().find(|(names, _)| names.contains(&name))?.1);
    let Some(unit_ms) = length_ms(unit) else {
        return match unit {
            "sat" => sat(text),
            "msat" => msat(text),
            _ => parse(text, &[(unit, 0), (unit.trim_end_matches('s'), 0)], u64::MAX),
        };
    };

    let lowercase = ascii_digits(text).to_lowercase();
    let duration = || {
        let (number, suffix) =
            lowercase.split_at(lowercase.find(char::is_alphabetic).unwrap_or(lowercase.len()));
        let number = number.trim_matches(is_space);
        let written_ms = match suffix.trim_matches(is_space) {
            "" => unit_ms,
            name => length_ms(name).ok_or(ErrorKind::Malformed)?,
        };
        if written_ms == unit_ms {
            return parse_scaled(number, 0);
        }

        // The conversion is in microseconds, so that the number may have three decimals.
        let micros = parse_scaled(number, 3)?.checked_mul(written_ms).ok_or(ErrorKind::TooLarge)?;
        let unit_micros = unit_ms * 1_000;
        micros
            .is_multiple_of(unit_micros)
            .then_some(micros / unit_micros)
            .ok_or(ErrorKind::Fraction)
    };
    duration().map_err(|kind| AmountError { text: text.to_owned(), kind })
}

/// Parses a share or a small multiple into ppm: `0.3`, `0,3`, `30%`, `1.5x`.
///
/// # Errors
/// The text is malformed, or finer than 1 ppm.
pub fn share_ppm(text: &str) -> Result<u64, AmountError> {
    // No share reaches a thousand, so a separator can only be the decimal mark.
    let lowercase = ascii_digits(text).to_lowercase().replacen(',', ".", 1);
    let units = [("%", -2), ("share", 0), ("times", 0), ("x", 0)];
    let (number, power) = strip_unit(lowercase.trim_matches(is_space), &units);
    let is_decimal = all_digits(&number.replacen('.', "", 1));
    // The leading zero keeps `parse_scaled` from refusing a number such as `12.500` as ambiguous.
    let ppm = parse_scaled(&format!("0{number}"), 6 + power).ok().filter(|_| is_decimal);
    ppm.ok_or_else(|| AmountError { text: text.to_owned(), kind: ErrorKind::NotAShare })
}

/// Whether a new value is so far below the old one that it may be a typing error.
pub const fn is_large_cut(old: u64, new: u64) -> bool {
    new.saturating_mul(2) < old
}

/// Parses a number with an optional multiplier (`k`, `m`) and one of `units`.
fn parse(text: &str, units: &[(&str, i32)], max: u64) -> Result<u64, AmountError> {
    let lowercase = ascii_digits(text).to_lowercase();
    let (number, unit_power) = strip_unit(lowercase.trim_matches(is_space), units);

    // A multiplier is allowed only before the base unit. `Msat` is refused, because `5M sat` and `5
    // msat` differ by nine orders of magnitude.
    let prefixes: &[(&str, i32)] = if unit_power == 0 { &[("k", 3), ("m", 6)] } else { &[] };
    let (number, prefix_power) = strip_unit(number, prefixes);
    let value = if text.contains("Msat") {
        Err(ErrorKind::Ambiguous)
    } else {
        parse_scaled(number, unit_power + prefix_power)
    };
    let value =
        value.and_then(|value| if value > max { Err(ErrorKind::TooLarge) } else { Ok(value) });
    value.map_err(|kind| AmountError { text: text.to_owned(), kind })
}

/// Splits off the first matching suffix, and returns the rest with that suffix's power of ten.
fn strip_unit<'a>(text: &'a str, suffixes: &[(&str, i32)]) -> (&'a str, i32) {
    let found = suffixes.iter().find_map(|(name, power)| Some((text.strip_suffix(name)?, *power)));
    found.map_or((text, 0), |(rest, power)| (rest.trim_end_matches(is_space), power))
}

/// Parses a decimal number, and multiplies it by ten to the `power`. The result must be whole.
fn parse_scaled(number: &str, power: i32) -> Result<u64, ErrorKind> {
    let (whole, fraction) = match number.split_once('.') {
        Some((whole, fraction)) if !fraction.contains('.') => (whole, Some(fraction)),
        _ => (number, None),
    };
    let digits =
        if whole.is_empty() && fraction.is_some() { "0".into() } else { remove_separators(whole)? };
    if fraction.is_some_and(|fraction| !all_digits(fraction)) {
        return Err(ErrorKind::Malformed);
    }

    // One separator before three digits is a decimal mark in some countries and a group separator
    // in others. A comma without a multiplier can only be the latter: there is no 1.5 sat.
    let may_group = whole.len() <= 3 && !digits.starts_with('0');
    let is_ambiguous_point = may_group && fraction.is_some_and(|fraction| fraction.len() == 3);
    let is_ambiguous_comma = power > 0 && fraction.is_none() && whole.matches(',').count() == 1;
    if is_ambiguous_point || is_ambiguous_comma {
        return Err(ErrorKind::Ambiguous);
    }

    // The digits are parsed without their decimal point, and then scaled to make up for it.
    let fraction = fraction.unwrap_or_default();
    let shift =
        i64::from(power) - i64::try_from(fraction.len()).map_err(|_| ErrorKind::Malformed)?;
    let factor =
        u32::try_from(shift.unsigned_abs()).ok().and_then(|exponent| 10_u128.checked_pow(exponent));
    let value: u128 = format!("{digits}{fraction}").parse().map_err(|_| ErrorKind::TooLarge)?;
    let value = match factor.ok_or(ErrorKind::Fraction)? {
        factor if shift >= 0 => value.checked_mul(factor).ok_or(ErrorKind::TooLarge)?,
        factor if value.is_multiple_of(factor) => value / factor,
        _ => return Err(ErrorKind::Fraction),
    };
    u64::try_from(value).map_err(|_| ErrorKind::TooLarge)
}

/// Returns the digits of a number whose groups of three may be separated.
fn remove_separators(number: &str) -> Result<String, ErrorKind> {
    // An underscore is never a decimal mark, so it may stand anywhere.
    let plain = number.replace('_', "");
    if all_digits(&plain) {
        return Ok(plain);
    }

    let groups: Vec<&str> = number.split(is_group_separator).collect();
    let Some((first, rest)) =
        groups.split_first().filter(|_| groups.iter().all(|group| all_digits(group)))
    else {
        return Err(ErrorKind::Malformed);
    };

    let has_valid_groups = first.len() <= 3 && rest.iter().all(|group| group.len() == 3);
    let has_both_marks = number.contains('.') && number.contains(',');
    if !has_valid_groups || has_both_marks || first.starts_with('0') {
        return Err(ErrorKind::Ambiguous);
    }
    Ok(groups.concat())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_as_operators_type_them() {
        for (text, value) in [
            ("0", 0),
            ("500k", 500_000),
            ("500K sats", 500_000),
            ("1.5M", 1_500_000),
            ("0.125m", 125_000),
            (".5m", 500_000),
            ("1,000", 1_000),
            ("1,000_000", 1_000_000),
            ("1.000.000", 1_000_000),
            ("1 000 000", 1_000_000),
            ("1'000'000", 1_000_000),
            ("100_0000", 1_000_000),
            ("250000.0", 250_000),
            ("250000sat", 250_000),
            ("250,000msat", 250),
            ("0.01 BTC", 1_000_000),
            ("0.001btc", 100_000),
            ("21000000btc", MAX_SAT),
        ] {
            assert_eq!(sat(text), Ok(value), "{text}");
        }
        assert_eq!(
            ["300", "1,000", "2.5k", "300 ppm"].map(|text| ppm(text).unwrap()),
            [300, 1_000, 2_500, 300]
        );
    }

    #[test]
    fn a_setting_takes_its_own_unit_and_no_other() {
        for (text, unit, value) in [
            ("500 ppm", "ppm", Some(500)),
            ("1,200", "ppm", Some(1_200)),
            ("12h", "h", Some(12)),
            ("3,600 s", "s", Some(3_600)),
            ("1.5 hours", "s", Some(5_400)),
            ("2d", "h", Some(48)),
            ("1 block", "blocks", Some(1)),
            ("90min", "h", None),
            ("5m", "s", None),
            ("3.600", "s", None),
            ("500 sat", "ppm", None),
        ] {
            assert_eq!(in_unit(text, unit).ok(), value, "{text}");
        }
        for text in ["0.125", ".125", "0,125", "12.5%", "12,500 %", "0.125x"] {
            assert_eq!(share_ppm(text), Ok(125_000), "{text}");
        }
        for text in ["", "%", ".", "-1", "3 0%", "1.000.000", "1k", "0.0000001"] {
            assert!(share_ppm(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_number_is_refused_with_both_readings() {
        for (text, readings) in [
            ("1.000", "1000 or 1"),
            ("2,50", "250 or 2.5"),
            ("1,500k", "1500k or 1.5k"),
            ("5Msat", "5 msat or 5M sat"),
        ] {
            assert!(sat(text).unwrap_err().to_string().ends_with(readings), "{text}");
        }
    }

    #[test]
    fn text_with_two_readings_or_none_is_refused() {
        for (texts, kind) in [
            (
                &["2,50", "2,5", "1,5k", "0,500", "1.500", "1.500k", "1,500k"][..],
                ErrorKind::Ambiguous,
            ),
            (&["1,00,000", "1000,000", "1.000.000,000", "5000Msat", "10 00"], ErrorKind::Ambiguous),
            (&["2.5", "1500msat", "0.000000001btc", "1.0005k"], ErrorKind::Fraction),
            (
                &["", "k", "-1", "+1", "1e6", "1,", ",100", "1.", "5kk", "50%", "NaN"],
                ErrorKind::Malformed,
            ),
            (&["21000001btc", "99999999999999999999"], ErrorKind::TooLarge),
        ] {
            for text in texts {
                assert_eq!(sat(text).map_err(|error| error.kind), Err(kind), "{text}");
            }
        }
        assert!(ppm("300sat").is_err());
        assert_eq!((msat("5k"), msat("5 sat")), (Ok(5_000), Ok(5_000)));
    }
}
