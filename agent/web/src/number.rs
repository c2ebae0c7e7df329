//! Parses the numbers that are typed into the page, with the same parser as the commands.

use crate::source::{Answer, Refusal};
use debal_text::amount::{self, AmountError};
use serde_json::json;

/// The largest integer that a browser holds exactly.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

fn invalid(message: String) -> Refusal {
    Refusal::new("invalid", message)
}

pub(crate) fn read(text: &str, unit: &str, old: Option<&str>) -> Answer {
    let is_share = matches!(unit, "share" | "%" | "times");
    let parse = |text: &str| -> Result<u64, AmountError> {
        match unit {
            "%" if !text.contains('%') => amount::share_ppm(&format!("{text}%")),
            _ if is_share => amount::share_ppm(text),
            _ => amount::in_unit(text, unit),
        }
    };
    let not_a = |what: &str| invalid(format!("{:?} is not {what}", text.trim()));
    let new = match (unit, parse(text)) {
        _ if text.trim().is_empty() => return Err(invalid("enter a number".to_owned())),
        ("%", Err(_) | Ok(1_000_001..)) => {
            return Err(not_a("a percentage from 0 to 100, with at most four decimals"));
        }
        ("times", Err(_)) => return Err(not_a("a factor such as 0.5 or 2")),
        (_, Err(error)) => return Err(invalid(error.to_string())),
        (_, Ok(new)) if new > MAX_SAFE_INTEGER => {
            return Err(invalid(format!("{new} is too large")));
        }
        (_, Ok(new)) => new,
    };

    let old = old.and_then(|old| parse(old).ok());
    Ok(json!({
        "value": if is_share { json!(new as f64 / 1e6) } else { json!(new) },
        "is_large_cut": old.is_some_and(|old| amount::is_large_cut(old, new)),
    }))
}
