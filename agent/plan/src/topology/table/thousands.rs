//! Removes the separator from numbers such as `750,000`, where it cannot be a decimal mark.

use super::columns::Layout;
use debal_text::{DigitGrouping, Row, Table, ambiguous_mark};

pub(super) struct Thousands {
    columns: Vec<usize>,
    grouping: DigitGrouping,
    /// The lines with a number such as `750,000` whose comma is only assumed to separate thousands,
    /// because no other number settles it. The caller warns about them.
    pub(super) assumed_lines: Vec<usize>,
}

impl Thousands {
    pub(super) fn new(table: &Table<'_>, layout: &Layout) -> Self {
        let columns = layout.integer_columns();
        let mut grouping = DigitGrouping::default();
        let mut assumed_lines = Vec::new();
        for row in table.rows().map_while(Result::ok) {
            grouping.observe(&row, &columns);
            if columns.iter().any(|column| ambiguous_mark(row.cell(*column)) == Some(',')) {
                assumed_lines.push(row.line);
            }
        }

        // Where a comma is the decimal mark, spreadsheets separate cells by semicolons. So in a
        // comma-separated table, assume that a comma in a number separates thousands. No assumption
        // is made if other numbers already contradict or confirm that.
        if table.separator() != ',' || !grouping.allows(',') || grouping.is_group_mark(',') {
            assumed_lines.clear();
        }
        Self { columns, grouping, assumed_lines }
    }

    pub(super) fn remove<'a>(&self, mut row: Row<'a>) -> Row<'a> {
        let assumes_comma = !self.assumed_lines.is_empty();
        for column in &self.columns {
            let Some(cell) = row.cells.get_mut(*column) else { continue };
            let Some(mark) = ambiguous_mark(cell) else { continue };
            if self.grouping.is_group_mark(mark) || (assumes_comma && mark == ',') {
                *cell = cell.replace(mark, "").into();
            }
        }
        row
    }
}
