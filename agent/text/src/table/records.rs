//! Splits a text into rows and cells, one row at a time. Every table is read through this.

use super::{Row, SAMPLE_ROWS};
use crate::{TextError, is_space};
use std::borrow::Cow;

/// In order of preference. The comma comes late, because it also occurs inside numbers.
pub(super) const SEPARATORS: [char; 4] = ['\t', ';', ',', '|'];
/// The maximum number of cells in a row, which is the number of columns in a spreadsheet.
const MAX_CELLS: usize = 16_384;

/// A row that still has its comment.
pub(super) struct Record<'a> {
    pub(super) row: Row<'a>,
    /// The positions of the cells that begin with an unquoted `#`.
    pub(super) comments: Vec<usize>,
    /// Set if a quote never closes. That quote is read as an ordinary character.
    pub(super) unclosed_quote: Option<TextError>,
}

impl<'a> Record<'a> {
    pub(super) fn is_comment(&self) -> bool {
        self.comments.first() == Some(&0)
    }

    /// Cuts the row at the first cell that begins with `#`, except where `is_cell` holds. `None` if
    /// nothing remains.
    pub(super) fn without_comment(
        mut self,
        is_cell: impl Fn(&Row<'_>, usize) -> bool,
    ) -> Option<Row<'a>> {
        if let Some(comment) = self.comments.iter().find(|column| !is_cell(&self.row, **column)) {
            self.row.cells.truncate(*comment);
        }
        self.trim();
        (!self.row.cells.is_empty()).then_some(self.row)
    }

    /// Removes the empty cells at the end of the row.
    fn trim(&mut self) {
        while self.row.cells.pop_if(|cell| cell.is_empty()).is_some() {}
    }

    fn push_unquoted(&mut self, cell: &'a str) {
        if is_comment(cell) {
            self.comments.push(self.row.cells.len());
        }
        self.row.cells.push(Cow::Borrowed(cell));
    }
}

/// The records of a text that are not empty. An error is the last item.
#[derive(Clone)]
pub(super) struct Records<'a> {
    pub(super) rest: &'a str,
    line: usize,
    pub(super) separator: char,
    /// Whether white space separates the cells of a line that lacks the separator.
    pub(super) splits_words: bool,
}

impl<'a> Records<'a> {
    /// Uses the separator that the text names, or else the one that most of its first rows have.
    pub(super) fn new(text: &'a str) -> Self {
        let (first, rest) = split_line(text);
        match named_separator(first.trim_end_matches(['\r', ' '])) {
            Some(separator) => Self { rest, line: 2, separator, splits_words: true },
            None => {
                Self { rest: text, line: 1, separator: likely_separator(text), splits_words: true }
            }
        }
    }

    fn read(&mut self) -> Result<Record<'a>, TextError> {
        let row = Row { line: self.line, cells: Vec::new() };
        let mut record = Record { row, comments: Vec::new(), unclosed_quote: None };
        let (line, rest) = split_line(self.rest);

        let is_quoted = line.trim_start_matches(is_space).starts_with('"');
        if self.splits_words && !is_quoted && !line.contains(self.separator) {
            for word in line.split(is_space).filter(|word| !word.is_empty()).take(MAX_CELLS + 1) {
                record.push_unquoted(word);
            }
            self.rest = rest;
        } else {
            while self.read_cell(&mut record) && record.row.cells.len() <= MAX_CELLS {}
        }
        self.line += 1;

        if record.row.cells.len() > MAX_CELLS {
            let problem = format!("the row has more than {MAX_CELLS} cells");
            return Err(TextError::at(record.row.line, problem, "write one row in each line"));
        }
        record.trim();
        Ok(record)
    }

    /// Reads one cell into `record`, and returns whether another follows in this row.
    fn read_cell(&mut self, record: &mut Record<'a>) -> bool {
        let ends = [self.separator, '\n'];
        let start =
            self.rest.trim_start_matches(|letter| is_space(letter) && !ends.contains(&letter));
        let quoted = match start.strip_prefix('"') {
            None => None,
            Some(inside) if record.comments.is_empty() => {
                let quoted = quoted_cell(inside, ends);
                if quoted.is_none() && record.unclosed_quote.is_none() {
                    let fix = "close it, or remove it";
                    record.unclosed_quote = Some(TextError::at(self.line, "unclosed quote", fix));
                }
                quoted
            }
            // A quote in a comment need not close.
            Some(inside) => until_closing_quote(split_line(inside).0),
        };

        // The text after the two quotes, up to the separator, also belongs to the cell.
        let tail = quoted.map_or(start, |quoted| &start[quoted.len() + 2..]);
        let (unquoted, rest) = tail.split_at(tail.find(ends).unwrap_or(tail.len()));
        let unquoted = unquoted.trim_end_matches(is_space);
        match quoted {
            None => record.push_unquoted(unquoted),
            Some(quoted) => {
                self.line += quoted.matches('\n').count();
                let cell = quoted.replace("\"\"", "\"") + unquoted;
                record.row.cells.push(Cow::Owned(cell.trim_matches(is_space).to_owned()));
            }
        }

        self.rest = rest.strip_prefix(ends).unwrap_or(rest);
        rest.starts_with(self.separator)
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, TextError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.rest.is_empty() {
            match self.read() {
                Ok(record) if record.row.cells.is_empty() => {}
                read => return Some(read.inspect_err(|_| self.rest = "")),
            }
        }
        None
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// The text after an opening quote, up to the quote that closes it.
fn quoted_cell(text: &str, ends: [char; 2]) -> Option<&str> {
    let quoted = until_closing_quote(text)?;
    let next =
        text[quoted.len() + 1..].chars().find(|next| ends.contains(next) || !is_space(*next));

    // If the quote was left open, the next quote may be one that opens a cell of a later row. So a
    // quote on a later line counts as closing only if the cell ends after it.
    let ends_cell = next.is_none_or(|next| ends.contains(&next));
    (ends_cell || !quoted.contains('\n')).then_some(quoted)
}

/// The text before the closing quote. A doubled quote is an escaped one, and does not close the
/// cell.
fn until_closing_quote(text: &str) -> Option<&str> {
    let mut end = text.find('"')?;
    while let Some(rest) = text[end..].strip_prefix("\"\"") {
        end += 2 + rest.find('"')?;
    }
    Some(&text[..end])
}

/// Whether a cell begins a comment. Spreadsheet errors such as `#REF!` also begin with `#`, but are
/// values.
fn is_comment(text: &str) -> bool {
    let errors = ["#REF!", "#N/A", "#VALUE!", "#DIV/0!", "#NAME?", "#NUM!", "#NULL!"];
    text.starts_with('#') && !errors.iter().any(|error| text.starts_with(error))
}

/// The separator in a first line such as `sep=;`, which spreadsheets understand.
fn named_separator(line: &str) -> Option<char> {
    let mut named = line.strip_prefix("sep=")?.chars();
    let separator = named.next().unwrap_or('\t');
    named.next().is_none().then_some(separator)
}

/// The separator that occurs in most of the first rows.
fn likely_separator(text: &str) -> char {
    let rows = text.split('\n').filter(|row| !row.trim().is_empty() && !row.starts_with('#'));
    let sample: Vec<&str> = rows.take(SAMPLE_ROWS).collect();

    // Text in quotes separates nothing.
    let has = |row: &str, wanted: char| row.split('"').step_by(2).any(|part| part.contains(wanted));
    let count = |separator: &char| sample.iter().filter(|row| has(row, *separator)).count();
    // Of equal counts `max_by_key` takes the last, so the order of preference is reversed.
    let present = SEPARATORS.into_iter().rev().filter(|separator| count(separator) > 0);
    present.max_by_key(count).unwrap_or(',')
}
