//! Parses the numbers that are typed into the page, with the same parser as the commands.

use crate::source::{Answer, Refusal};
use debal_text::amount::{self, AmountError};
use serde_json::json;

/// The largest integer that a browser holds exactly.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

pub(crate) fn read(text: &str, unit: &str, old: Option<&str>) -> Answer {
    let is_share = matches!(unit, "share" | "%" | "times");
    let parse = |text: &str| -> Result<u64, AmountError> {
        match unit {
            "%" if !text.contains('%') => amount::share_ppm(&format!("{text}%")),
            _ if is_share => amount::share_ppm(text),
            _ => amount::in_unit(text, unit),
        }
    };
    let new = parse(text).map_err(|error| Refusal::new("invalid", error.to_string()))?;
    if unit == "%" && new > 1_000_000 {
        return Err(Refusal::new(
            "invalid",
            format!("it must be 0 to 100 %, found {}", text.trim()),
        ));
    }
    if new > MAX_SAFE_INTEGER {
        return Err(Refusal::new("invalid", format!("{new} is too large")));
    }
    let old = old.and_then(|old| parse(old).ok());
    Ok(json!({
        "value": if is_share { json!(new as f64 / 1e6) } else { json!(new) },
        "is_large_cut": old.is_some_and(|old| amount::is_large_cut(old, new)),
    }))
}
