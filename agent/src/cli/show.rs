//! Helpers for text output: tables of at most 80 columns, and numbers with separators.
//!
//! The output may go to a file, so it has no colours or cursor movements, and does not depend on
//! the terminal's size.

pub use debal_liquidity::thousands;

use comfy_table::{Cell, CellAlignment, ContentArrangement, Table, presets};
use serde_json::Value;

pub(crate) fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or("-")
}

pub(crate) fn number(value: &Value, field: &str) -> u64 {
    value[field].as_u64().unwrap_or(0)
}

/// The elements of an array in a JSON object; empty if the field is missing.
pub(crate) fn list<'a>(value: &'a Value, field: &str) -> &'a [Value] {
    value[field].as_array().map_or(&[], Vec::as_slice)
}

/// Formats an amount in sat, rounded down.
pub(crate) fn sat(msat: u64) -> String {
    thousands(msat / 1_000)
}

/// Shortens a long id to its first eight and last four digits.
pub(crate) fn short(hex: &str) -> String {
    match (hex.get(..8), hex.get(hex.len().saturating_sub(4)..)) {
        (Some(head), Some(tail)) if hex.len() > 16 => format!("{head}..{tail}"),
        _ => hex.to_owned(),
    }
}

pub(crate) fn percent(part: u64, whole: u64) -> String {
    let ppm = debal_types::Msat(part).ppm_of(debal_types::Msat(whole));
    ppm.map_or_else(|| "-".to_owned(), |ppm| format!("{} %", ppm / 10_000))
}

pub(crate) fn table(headers: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_content_arrangement(ContentArrangement::Dynamic).set_width(80).set_header(headers);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    if let Some(last) = table.column_iter_mut().last() {
        last.set_padding((0, 0));
    }
    table
}

pub(crate) fn right(text: String) -> Cell {
    Cell::new(text).set_alignment(CellAlignment::Right)
}

/// Formats a label and a sentence, in lines of at most 80 columns.
pub(super) fn indented(indent: usize, label: &str, text: &str) -> String {
    debal_text::wrapped(&format!("{label:<indent$} {text}"), indent + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        let texts = [0, 999, 1_000, 1_234_567].map(thousands);
        assert_eq!(texts, ["0", "999", "1,000", "1,234,567"]);
    }
}
