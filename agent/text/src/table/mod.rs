//! Splits a text into rows and cells with any common separator, and finds its header.
//!
//! Empty cells keep their position, and every row keeps its line number. [`Table`] streams the rows
//! below a header. [`rows`] and [`Columns`] suit smaller tables, whose header is optional.

mod grouping;
mod notes;
mod reader;
mod records;

pub use grouping::{DigitGrouping, ambiguous_mark};
pub use notes::RowNotes;
pub use reader::{CheckedRow, Header, Table};

use crate::TextError;
use records::{Record, Records};
use std::borrow::Cow;

/// The number of leading rows that are searched for the separator and the header.
const SAMPLE_ROWS: usize = 40;

/// A row that is not empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    /// The line number, counted from 1.
    pub line: usize,
    /// The cells, without quotes or surrounding white space.
    pub cells: Vec<Cow<'a, str>>,
}

impl Row<'_> {
    /// The cell at a position, which is empty if the row is too short.
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", |cell| cell.as_ref())
    }
}

/// The rows of a text, without empty ones and comments. Cells are separated by tabs, semicolons,
/// commas or bars, whichever most rows have, or by white space where there is none of these.
///
/// # Errors
/// A quote that does not close, or a row that is wider than a spreadsheet.
pub fn rows(text: &str) -> Result<Vec<Row<'_>>, TextError> {
    stream_rows(text).collect()
}

/// Yields the result of [`rows`] one row at a time.
pub fn stream_rows(text: &str) -> impl Iterator<Item = Result<Row<'_>, TextError>> {
    Records::new(text).filter_map(|record| match record {
        Ok(Record { unclosed_quote: Some(error), .. }) | Err(error) => Some(Err(error)),
        Ok(record) => record.without_comment(|_, _| false).map(Ok),
    })
}

/// The positions of a table's header and columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Columns {
    /// The position of each column that was asked for.
    pub at: Vec<usize>,
    /// The index of the header among the rows. Any rows above it are a title.
    pub header: usize,
    /// The number of columns in the header.
    pub width: usize,
}

impl Columns {
    /// Finds the first row that has all `wanted` columns, each under one of its names. The names
    /// must be in the form of [`column_key`].
    ///
    /// ```
    /// let rows = debal_text::rows("A title;;\nNode 2;Node 1;Note\n7;8;\n").unwrap();
    /// let found = debal_text::Columns::find(&rows, &[&["node1"], &["node2"]]).unwrap();
    /// assert_eq!((found.at, found.header), (vec![1, 0], 1));
    /// ```
    pub fn find(rows: &[Row<'_>], wanted: &[&[&str]]) -> Option<Columns> {
        rows.iter().take(SAMPLE_ROWS).enumerate().find_map(|(header, row)| {
            let names: Vec<String> = row.cells.iter().map(|cell| column_key(cell)).collect();
            let position_of = |wanted: &&[&str]| {
                wanted.iter().find_map(|wanted| names.iter().position(|name| name == wanted))
            };
            let at = wanted.iter().map(position_of).collect::<Option<Vec<usize>>>()?;
            Some(Columns { at, header, width: names.len() })
        })
    }

    /// Checks that a row is no wider than the header, as it would be if a number had unquoted
    /// commas.
    ///
    /// # Errors
    /// A row with more cells than there are columns.
    pub fn check(&self, row: &Row<'_>) -> Result<(), TextError> {
        check_width(row, self.width)
    }

    /// The rows below the header. A row of units directly under it is skipped, and so are
    /// repetitions of the header.
    pub fn below<'r, 'a>(&self, rows: &'r [Row<'a>]) -> impl Iterator<Item = &'r Row<'a>> {
        let header = rows.get(self.header).map(|row| &row.cells);
        let is_units =
            |row: &&Row<'_>| !row.cells.iter().any(|cell| cell.contains(char::is_numeric));
        let rest = rows.get(self.header + 1..).unwrap_or_default();
        rest.iter()
            .enumerate()
            .filter(move |(index, row)| {
                Some(&row.cells) != header && !(*index == 0 && is_units(row))
            })
            .map(|(_, row)| row)
    }
}

fn check_width(row: &Row<'_>, width: usize) -> Result<(), TextError> {
    let found = row.cells.len();
    if found <= width {
        return Ok(());
    }
    let problem = format!("the row has {found} cells, but there are {width} columns");
    Err(TextError::at(row.line, problem, "put numbers and text that contain a separator in quotes"))
}

/// Normalizes a column's name for comparison: keeps only letters and digits, in lower case.
pub fn column_key(name: &str) -> String {
    let letters = name.chars().take(100).filter(|letter| letter.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<(usize, Vec<String>)> {
        let owned = |row: Row<'_>| {
            (row.line, row.cells.into_iter().map(Cow::into_owned).collect::<Vec<_>>())
        };
        rows(text).unwrap().into_iter().map(owned).collect()
    }

    #[test]
    fn the_same_rows_are_read_whatever_separates_and_quotes_them() {
        let wanted =
            [(1, vec!["a".to_owned(), "1,5".to_owned()]), (2, vec!["b".into(), "7".into()])];
        for text in [
            "a;1,5\nb;7\n",
            "a\t1,5\nb\t7",
            "\"a\",\"1,5\"\n\"b\",\"7\"\n",
            "a | 1,5\nb | 7\n",
            "a;1,5;;\nb;7;;\n;;;\n\n",
            "a;1,5 ;# a note\nb;\u{a0}7\n# the end\n",
        ] {
            assert_eq!(read(text), wanted, "{text}");
        }
        assert_eq!(
            read("a 1\nb   7\n"),
            [(1, vec!["a".into(), "1".into()]), (2, vec!["b".into(), "7".into()])]
        );
        assert_eq!(read("sep=|\na|1;2\n"), [(2, vec!["a".into(), "1;2".into()])]);
        assert_eq!(read("\"say \"\"hi\"\"\",2"), [(1, vec!["say \"hi\"".into(), "2".into()])]);
        assert!(
            rows("a,1\n\"b,2\n").unwrap_err().to_string().starts_with("line 2: unclosed quote")
        );
    }

    #[test]
    fn the_header_is_found_below_a_title_in_any_order_and_units_are_no_row() {
        let text = "Report,,\nCapacity (sat),Node1,Node 2\n-,-,-\n5,1,2\nCapacity (sat),Node1,Node 2\n6,2,3\n";
        let rows = rows(text).unwrap();
        let found = Columns::find(&rows, &[&["node1"], &["node2"], &["capacitysat"]]).unwrap();
        assert_eq!((found.at.as_slice(), found.header), (&[1, 2, 0][..], 1));
        let lines: Vec<usize> = found.below(&rows).map(|row| row.line).collect();
        assert_eq!(lines, [4, 6]);
        assert_eq!(Columns::find(&rows, &[&["node3"]]), None);
    }
}
