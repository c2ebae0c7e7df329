//! Formats the numbers and Markdown tables that the benchmarks B11 and B12 print.

use clap::ValueEnum;
use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{CellAlignment, Table};
use std::fmt;

/// The name of a value on the command line.
pub(crate) fn cli_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|possible| possible.get_name().to_owned()).unwrap_or_default()
}

/// A number with `digits` decimals, or a dash if it is not finite.
pub(crate) fn number(value: f64, digits: usize) -> String {
    if value.is_finite() { format!("{value:.digits$}") } else { "-".to_owned() }
}

pub(crate) fn with_interval(value: f64, half_width: f64) -> String {
    if half_width.is_finite() { format!("{value:.2} ±{half_width:.2}") } else { number(value, 2) }
}

pub(crate) fn percent(share: f64) -> String {
    format!("{} %", number(100.0 * share, 0))
}

/// Writes a Markdown table under its title, or nothing if there are no rows.
pub(crate) fn table(
    f: &mut fmt::Formatter<'_>,
    title: &str,
    headings: &[&str],
    rows: Vec<Vec<String>>,
) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }

    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN).set_header(headings.iter().copied()).add_rows(rows);
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 0));
        column.set_cell_alignment(if index == 0 {
            CellAlignment::Left
        } else {
            CellAlignment::Right
        });
    }
    write!(f, "\n{title}\n{table}\n")
}
