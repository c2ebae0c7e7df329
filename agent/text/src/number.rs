//! Parses whole numbers as people and spreadsheets write them.
//!
//! Ambiguous numbers are refused: `1.500` may be 1500 or 1.5, and `1.52E+06` may be what a
//! spreadsheet shows for 1523456.

use std::borrow::Cow;

/// The code point of each script's digit zero, in ascending order. The digits 1 to 9 follow it.
#[rustfmt::skip]
const ZEROS: &[u32] = &[
    0x0660, 0x06f0, 0x07c0, 0x0966, 0x09e6, 0x0a66, 0x0ae6, 0x0b66, 0x0be6, 0x0c66, 0x0ce6, 0x0d66,
    0x0de6, 0x0e50, 0x0ed0, 0x0f20, 0x1040, 0x1090, 0x17e0, 0x1810, 0x1946, 0x19d0, 0x1a80, 0x1a90,
    0x1b50, 0x1bb0, 0x1c40, 0x1c50, 0xa620, 0xa8d0, 0xa900, 0xa9d0, 0xa9f0, 0xaa50, 0xabf0, 0xff10,
    0x1d7ce, 0x1d7d8, 0x1d7e2, 0x1d7ec, 0x1d7f6,
];

/// The numbers of decimals that spreadsheets show when they round, as in `1.52E+06` and
/// `1.52346E+11`.
const ROUNDED_PLACES: [usize; 2] = [2, 5];

/// Whether a character is white space, including no-break and zero-width spaces.
pub fn is_space(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{1c}'..='\u{1f}' | '\u{200b}' | '\u{feff}')
}

fn ascii_digit(character: char) -> Option<char> {
    let code = u32::from(character);
    let zero = ZEROS.get(ZEROS.partition_point(|zero| *zero <= code).checked_sub(1)?)?;
    char::from_digit(code.checked_sub(*zero)?, 10)
}

/// Replaces the decimal digits of all scripts by ASCII digits.
///
/// ```
/// assert_eq!(debal_text::ascii_digits("\u{ff11}\u{ff12} \u{661}"), "12 1");
/// ```
pub fn ascii_digits(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || !text.chars().any(|c| ascii_digit(c).is_some()) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| ascii_digit(c).unwrap_or(c)).collect())
}

/// Parses a whole number. It may have digits of any script, groups of three (`1,500,000`,
/// `1 500 000`, `1'500'000`), a fraction of zeros (`12.0`), or an exponent (`1.5E+06`).
///
/// # Errors
/// The text is not a whole number, is ambiguous, or may have been rounded.
pub fn whole(text: &str) -> Result<u64, String> {
    let text = text.trim_matches(is_space);
    let ascii = ascii_digits(text);
    if all_digits(&ascii) {
        return ascii.parse().map_err(|_| format!("{} does not fit in 64 bits", quoted(text)));
    }

    let result = match ascii.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => parse_scientific(mantissa, exponent),
        None => parse_grouped(&ascii),
    };
    result.map_err(|problem| match problem {
        Problem::Invalid if text.is_empty() => "a number is missing".to_owned(),
        Problem::Invalid => format!("{} is not a whole number", quoted(text)),
        Problem::Rounded => {
            format!("{} may be rounded: show the column as plain numbers", quoted(text))
        }
        Problem::Ambiguous { digits } => {
            format!("{} may be {digits} or a fraction: write {digits}", quoted(text))
        }
    })
}

enum Problem {
    Invalid,
    Rounded,
    /// The only separator may be a decimal mark. `digits` is the number without it.
    Ambiguous {
        digits: String,
    },
}

fn parse_grouped(text: &str) -> Result<u64, Problem> {
    // Exactly three zeros are as likely to be a group as a fraction.
    let is_zero_fraction =
        |part: &str| !part.is_empty() && part.len() != 3 && part.bytes().all(|byte| byte == b'0');
    let with_fraction = text.rsplit_once(['.', ',']).filter(|(_, last)| is_zero_fraction(last));
    let integer = with_fraction.map_or(text, |(integer, _)| integer);

    let Some(separator) = integer.chars().find(|c| !c.is_ascii_digit()) else {
        return integer.parse().map_err(|_| Problem::Invalid);
    };
    let groups: Vec<&str> = integer.split(separator).collect();
    let is_valid_group = |(index, group): (usize, &&str)| {
        all_digits(group) && if index == 0 { group.len() <= 3 } else { group.len() == 3 }
    };
    if !is_group_separator(separator) || !groups.iter().enumerate().all(is_valid_group) {
        return Err(Problem::Invalid);
    }

    let digits = groups.concat();
    if groups.len() == 2 && with_fraction.is_none() && matches!(separator, ',' | '.') {
        return Err(Problem::Ambiguous { digits });
    }
    digits.parse().map_err(|_| Problem::Invalid)
}

fn parse_scientific(mantissa: &str, exponent: &str) -> Result<u64, Problem> {
    let exponent = exponent.strip_prefix('+').unwrap_or(exponent);
    let exponent: usize = exponent.parse().map_err(|_| Problem::Invalid)?;
    let (integer, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, ""));
    if !all_digits(integer) || !(fraction.is_empty() || all_digits(fraction)) || exponent > 19 {
        return Err(Problem::Invalid);
    }
    if ROUNDED_PLACES.contains(&fraction.len()) {
        return Err(Problem::Rounded);
    }

    // NumPy pads every number to 18 decimals.
    let fraction = fraction.trim_end_matches('0');
    let zeros = exponent.checked_sub(fraction.len()).ok_or(Problem::Invalid)?;
    format!("{integer}{fraction}{}", "0".repeat(zeros)).parse().map_err(|_| Problem::Invalid)
}

pub(crate) fn all_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

pub(crate) fn is_group_separator(character: char) -> bool {
    matches!(character, ',' | '.' | '_' | '\'' | '\u{2019}') || is_space(character)
}

/// Quotes a text for a message, and shortens it if it is long.
pub(crate) fn quoted(text: &str) -> String {
    let start: String = text.chars().take(40).collect();
    let dots = if start.len() < text.len() { "..." } else { "" };
    format!("\"{}{dots}\"", crate::visible(&start))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn unambiguous_numbers_are_parsed() {
        for (text, value) in [
            ("1500000", 1_500_000),
            (" 1500000\u{a0}", 1_500_000),
            ("\u{ff11}\u{ff12}", 12),
            ("\u{661}\u{662}", 12),
            ("1,500,000", 1_500_000),
            ("1.500.000", 1_500_000),
            ("1\u{a0}500\u{a0}000", 1_500_000),
            ("1\u{202f}500", 1_500),
            ("1'500'000", 1_500_000),
            ("1_500", 1_500),
            ("1,500,000.00", 1_500_000),
            ("12.0", 12),
            ("1E+00", 1),
            ("1.5e6", 1_500_000),
            ("5.000000000000000000e+04", 50_000),
            ("007", 7),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(whole(text), Ok(value), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_invalid_numbers_are_refused_with_the_cause() {
        for (text, words) in [
            ("1.500", "may be 1500 or a fraction"),
            ("1,000", "may be 1000 or a fraction"),
            ("1.52E+06", "may be rounded"),
            ("1.23457E+11", "may be rounded"),
            ("", "missing"),
            ("n/a", "\"n/a\" is not a whole number"),
            ("-5", "not a whole number"),
            ("1.5", "not a whole number"),
            ("NaN", "not a whole number"),
            ("1,50,000", "not a whole number"),
            ("1e-3", "not a whole number"),
            ("18446744073709551616", "64 bits"),
            ("5\u{200b}5", "<U+200B>"),
        ] {
            let refused = whole(text).unwrap_err();
            assert!(refused.contains(words), "{text}: {refused}");
        }
    }
}
