//! Renders a report as a text table.

use super::{Measured, Report};
use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{CellAlignment, Table};

/// One column of a table.
#[derive(Debug, Clone, Copy)]
pub struct Column {
    /// The key of its metric.
    pub metric: &'static str,
    /// The text at its top.
    pub heading: &'static str,
    /// The number of decimals.
    pub digits: usize,
    /// Whether the interval is printed.
    pub interval: bool,
}

impl Column {
    /// The figure as text, or a dash if there is none.
    pub(super) fn cell(&self, figure: Option<&Measured>) -> String {
        let Some(figure) = figure.filter(|figure| !figure.mean.is_nan()) else {
            return "-".to_owned();
        };
        let Measured { mean, ci95, .. } = figure;
        let digits = self.digits;
        if self.interval && figure.has_interval() {
            return format!("{mean:.digits$} ±{ci95:.digits$}");
        }
        format!("{mean:.digits$}")
    }
}

/// A Markdown table with a row for each method.
#[must_use]
pub fn table(report: &Report, columns: &[Column]) -> String {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN);
    let headings = columns.iter().map(|column| column.heading.to_owned());
    table.set_header(std::iter::once("method".to_owned()).chain(headings));
    for row in &report.rows {
        let cells = columns.iter().map(|column| column.cell(row.figure(column.metric)));
        table.add_row(std::iter::once(row.method.clone()).chain(cells));
    }
    for index in 1..=columns.len() {
        if let Some(column) = table.column_mut(index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 0));
    }
    table.to_string()
}
