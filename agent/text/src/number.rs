//! Whole numbers as people and spreadsheets write them.
//!
//! It must never choose between two readings: `1.500` may be one thousand five hundred or one and a
//! half, and `1.52E+06` what a spreadsheet left of 1523456.

use std::borrow::Cow;

/// Where the decimal digits of each script begin; each is ten characters long.
#[rustfmt::skip]
const ZEROS: &[u32] = &[
    0x0660, 0x06f0, 0x07c0, 0x0966, 0x09e6, 0x0a66, 0x0ae6, 0x0b66, 0x0be6, 0x0c66, 0x0ce6, 0x0d66,
    0x0de6, 0x0e50, 0x0ed0, 0x0f20, 0x1040, 0x1090, 0x17e0, 0x1810, 0x1946, 0x19d0, 0x1a80, 0x1a90,
    0x1b50, 0x1bb0, 0x1c40, 0x1c50, 0xa620, 0xa8d0, 0xa900, 0xa9d0, 0xa9f0, 0xaa50, 0xabf0, 0xff10,
    0x1d7ce, 0x1d7d8, 0x1d7e2, 0x1d7ec, 0x1d7f6,
];

/// Decimals that a spreadsheet shows when it has rounded: `1.52E+06`, `1.52346E+11`.
const ROUNDED_PLACES: [usize; 2] = [2, 5];

/// White space, no-break and narrow ones included.
#[must_use]
pub fn is_space(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{1c}'..='\u{1f}' | '\u{200b}' | '\u{feff}')
}

fn ascii_digit(character: char) -> Option<char> {
    let code = u32::from(character);
    let zero = ZEROS.get(ZEROS.partition_point(|zero| *zero <= code).checked_sub(1)?)?;
    char::from_digit(code.checked_sub(*zero)?, 10)
}

/// The text with the decimal digits of all scripts as 0 to 9.
///
/// ```
/// assert_eq!(debal_text::ascii_digits("\u{ff11}\u{ff12} \u{661}"), "12 1");
/// ```
#[must_use]
pub fn ascii_digits(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || !text.chars().any(|c| ascii_digit(c).is_some()) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| ascii_digit(c).unwrap_or(c)).collect())
}

/// A whole number: digits of any script, groups of three (`1,500,000`, `1 500 000`, `1'500'000`), a
/// fraction of zeros (`12.0`), an exponent that leaves nothing out (`1.5E+06`).
///
/// # Errors
/// What the text is instead, and what to write where it has two readings.
pub fn whole(text: &str) -> Result<u64, String> {
    let text = text.trim_matches(is_space);
    let plain = ascii_digits(text);
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if digits(&plain) {
        return plain.parse().map_err(|_| format!("{} does not fit in 64 bits", quoted(text)));
    }
    let none = || match text {
        "" => "a number is missing".to_owned(),
        _ => format!("{} is not a whole number", quoted(text)),
    };
    if let Some((mantissa, exponent)) = plain.split_once(['e', 'E']) {
        let value = scientific(mantissa, exponent, digits).ok_or_else(none)?;
        return value.map_err(|()| {
            format!("{} may be rounded: show the column as plain numbers", quoted(text))
        });
    }
    let (body, fraction) = match plain.rsplit_once(['.', ',']) {
        Some((body, zeros)) if !zeros.is_empty() && zeros.bytes().all(|byte| byte == b'0') => {
            // Three zeros are as likely a group.
            if zeros.len() == 3 { (&*plain, "") } else { (body, zeros) }
        }
        _ => (&*plain, ""),
    };
    let Some(separator) = body.chars().find(|c| !c.is_ascii_digit()) else {
        return body.parse().map_err(|_| none());
    };
    let groups: Vec<&str> = body.split(separator).collect();
    let known = is_space(separator) || matches!(separator, ',' | '.' | '\'' | '\u{2019}' | '_');
    let sized = |(at, group): (usize, &&str)| {
        digits(group) && if at == 0 { group.len() <= 3 } else { group.len() == 3 }
    };
    if !known || !groups.iter().enumerate().all(sized) {
        return Err(none());
    }
    if groups.len() == 2 && fraction.is_empty() && matches!(separator, ',' | '.') {
        let joined = groups.concat();
        return Err(format!("{} may be {joined} or a fraction: write {joined}", quoted(text)));
    }
    groups.concat().parse().map_err(|_| none())
}

/// `None` if it is no such number, an error inside if it may be rounded.
fn scientific(
    mantissa: &str,
    exponent: &str,
    digits: impl Fn(&str) -> bool,
) -> Option<Result<u64, ()>> {
    let exponent: usize = exponent.strip_prefix('+').unwrap_or(exponent).parse().ok()?;
    let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, ""));
    if !digits(whole) || !(fraction.is_empty() || digits(fraction)) || exponent > 19 {
        return None;
    }
    if ROUNDED_PLACES.contains(&fraction.len()) {
        return Some(Err(()));
    }
    // NumPy pads every number to 18 decimals.
    let fraction = fraction.trim_end_matches('0');
    let zeros = exponent.checked_sub(fraction.len())?;
    format!("{whole}{fraction}{}", "0".repeat(zeros)).parse().ok().map(Ok)
}

/// The start of a text in quotes.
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
    fn what_has_one_reading_is_read() {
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
    fn what_has_two_readings_or_none_is_refused_with_the_cause() {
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
