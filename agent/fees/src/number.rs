//! Parses the numbers in rule files, in the spellings that Python's `int` and `float` accept.
//!
//! An integer with more than 38 digits saturates. No real amount comes near that limit.

use std::borrow::Cow;

/// Trims the text and converts the digits of all scripts to ASCII, as Python does.
fn normalize(text: &str) -> Cow<'_, str> {
    debal_text::ascii_digits(strip(text))
}

/// White space as Python defines it.
pub(crate) fn is_space(character: char) -> bool {
    character.is_whitespace() || ('\u{1c}'..='\u{1f}').contains(&character)
}

/// Python's `str.strip`.
pub(crate) fn strip(text: &str) -> &str {
    text.trim_matches(is_space)
}

/// Parses an integer. A sign, leading zeros and single underscores between digits are allowed.
pub(crate) fn integer(text: &str) -> Option<i128> {
    let text = &*normalize(text);
    let (negative, digits) = match text.as_bytes().first()? {
        b'-' => (true, &text[1..]),
        b'+' => (false, &text[1..]),
        _ => (false, text),
    };

    let mut value: i128 = 0;
    let mut after_digit = false;
    for byte in digits.bytes() {
        match byte {
            b'0'..=b'9' => {
                value = value.saturating_mul(10).saturating_add(i128::from(byte - b'0'));
                after_digit = true;
            }
            b'_' if after_digit => after_digit = false,
            _ => return None,
        }
    }
    // The text must end in a digit.
    after_digit.then_some(if negative { -value } else { value })
}

/// Parses a float, including `1e-3`, `.5`, `nan`, `inf`, and single underscores between digits.
pub(crate) fn float(text: &str) -> Option<f64> {
    let text = &*normalize(text);
    let bytes = text.as_bytes();
    for (index, byte) in bytes.iter().enumerate() {
        let is_digit_at =
            |at: Option<usize>| at.and_then(|at| bytes.get(at)).is_some_and(u8::is_ascii_digit);
        if *byte == b'_' && !(is_digit_at(index.checked_sub(1)) && is_digit_at(Some(index + 1))) {
            return None;
        }
    }
    text.replace('_', "").parse().ok()
}

/// A flag: true, yes, on, 1, false, no, off or 0, in any case.
pub(crate) fn flag(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "1" | "yes" | "true" | "on" => Some(true),
        "0" | "no" | "false" | "off" => Some(false),
        _ => None,
    }
}

/// Parses a duration into seconds: a plain number, or one followed by s, m, h or d.
pub(crate) fn seconds(text: &str) -> Option<i128> {
    if let Some(value) = integer(text) {
        return Some(value);
    }
    let unit = text.chars().next_back()?;
    let factor = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => 86_400,
        _ => return None,
    };
    Some(integer(text.get(..text.len() - 1)?)?.saturating_mul(factor))
}

/// Parses an amount into msat: an integer, optionally followed by k, m or g (10^3, 10^6, 10^9), and
/// then by `msat` or `sat`.
pub(crate) fn msat(text: &str) -> Option<i128> {
    let text = strip(text).to_lowercase();
    let (text, unit) = match text.strip_suffix("msat") {
        Some(rest) => (rest, 1),
        None => text.strip_suffix("sat").map_or((text.as_str(), 1), |rest| (rest, 1000)),
    };
    let text = strip(text);
    let (text, factor) = match text.as_bytes().last()? {
        b'k' => (&text[..text.len() - 1], 1000),
        b'm' => (&text[..text.len() - 1], 1_000_000),
        b'g' => (&text[..text.len() - 1], 1_000_000_000),
        _ => (text, 1),
    };
    Some(integer(text)?.saturating_mul(factor).saturating_mul(unit))
}

/// Rounds towards zero; `None` for NaN and the infinities.
pub(crate) fn truncate(value: f64) -> Option<i128> {
    // The cast saturates, so that a huge double stays huge.
    value.is_finite().then_some(value as i128)
}

/// The kind of number that a key takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    /// A whole rate in ppm.
    Ppm,
    /// Any other whole number.
    Integer,
    /// A number that may have a fraction.
    Decimal,
}

/// Suggests a number for an invalid value, by removing quotes, units and separators. If the key is
/// in ppm, a fraction or a percentage is converted.
pub(crate) fn suggest(text: &str, expected: Expected) -> Option<String> {
    let is_ppm = expected == Expected::Ppm;
    let is_decimal = expected == Expected::Decimal;

    // Word processors set a minus sign or a dash where a hyphen was typed.
    let text = normalize(text).to_lowercase().replace(['\u{2212}', '\u{2013}'], "-");
    let text = text.trim_matches(|c: char| matches!(c, '"' | '\'') || is_space(c));
    let (text, is_percentage) = match text.strip_suffix('%') {
        Some(number) => (strip(number), true),
        None => (text, false),
    };
    let units = ["ppm", "msat", "sats", "sat", "blocks"];
    let bare = units.iter().find_map(|unit| text.strip_suffix(unit)).map_or(text, strip);

    if let Some(share) =
        float(bare).filter(|share| is_ppm && (is_percentage || (0.0..1.0).contains(share)))
    {
        let rate = share * if is_percentage { 1e4 } else { 1e6 };
        return truncate(rate.round()).map(|rate| rate.to_string());
    }
    if is_percentage {
        return float(bare).filter(|_| is_decimal).map(|share| (share / 100.0).to_string());
    }

    for (ending, factor) in [("k", 1e3), ("m", 1e6)] {
        if let Some(number) = bare.strip_suffix(ending).map(strip).and_then(float) {
            return truncate((number * factor).round()).map(|whole| whole.to_string());
        }
    }

    // The comma may be a decimal comma.
    let with_decimal_point = bare.replacen(',', ".", 1);
    if is_decimal
        && bare.contains(',')
        && float(&with_decimal_point).is_some_and(|value| value.fract() != 0.0)
    {
        return Some(with_decimal_point);
    }
    if integer(bare).is_some() || (is_decimal && float(bare).is_some()) {
        return Some(bare.to_owned());
    }

    // A whole number is wanted, so one comma can only stand between thousands.
    let whole = match bare.split_once([',', '.']) {
        Some((first, last)) if last.len() == 3 => debal_text::whole(&format!("{first}{last}")),
        _ => debal_text::whole(bare),
    };
    whole.ok().map(|number| number.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_parsed_as_in_python() {
        for (text, value) in
            [("7", 7), ("+7", 7), ("-1_0", -10), (" 007 ", 7), ("1_500", 1500), ("-0", 0)]
        {
            assert_eq!(integer(text), Some(value), "{text}");
        }
        assert_eq!(integer("\u{ff11}\u{ff12}"), Some(12));
        for text in ["", "-", "1e3", "10.5", "_1", "1_", "1__0", "x", "1 0", "--1", "0x10"] {
            assert_eq!(integer(text), None, "{text}");
        }
        assert_eq!(integer(&"9".repeat(60)), Some(i128::MAX));
    }

    #[test]
    fn floats_are_parsed_as_in_python() {
        for (text, value) in [("5e-1", 0.5), (".5", 0.5), ("1_0.5", 10.5), ("5.", 5.0)] {
            assert_eq!(float(text), Some(value), "{text}");
        }
        assert!(float("NaN").is_some_and(f64::is_nan));
        assert_eq!(float("inf"), Some(f64::INFINITY));
        for text in ["", "_1", "1_", "1_.5", "0x1", "one"] {
            assert_eq!(float(text), None, "{text}");
        }
    }

    #[test]
    fn suggestions_are_valid_numbers() {
        use Expected::{Decimal, Integer, Ppm};

        for (text, expected, wanted) in [
            ("\"900\"", Ppm, Some("900")),
            ("0.0005", Ppm, Some("500")),
            ("0.05%", Ppm, Some("500")),
            ("250 ppm", Ppm, Some("250")),
            ("1,000", Ppm, Some("1000")),
            ("1,500,000", Integer, Some("1500000")),
            ("1,500", Integer, Some("1500")),
            ("1.500", Integer, Some("1500")),
            ("0,5", Integer, None),
            ("20 %", Integer, None),
            ("20 %", Decimal, Some("0.2")),
            ("0,5", Decimal, Some("0.5")),
            ("many", Decimal, None),
        ] {
            assert_eq!(suggest(text, expected).as_deref(), wanted, "{text}");
        }
    }

    #[test]
    fn spans_and_amounts_have_units() {
        assert_eq!(seconds("90s"), Some(90));
        assert_eq!(seconds("2d"), Some(172_800));
        assert_eq!(seconds("45"), Some(45));
        assert_eq!(seconds("2w"), None);
        assert_eq!(seconds("d"), None);
        assert_eq!(seconds(""), None);
        assert_eq!(msat("5000000"), Some(5_000_000));
        assert_eq!(msat("5k sat"), Some(5_000_000));
        assert_eq!(msat("2M"), Some(2_000_000));
        assert_eq!(msat("7 msat"), Some(7));
        assert_eq!(msat("many"), None);
    }
}
