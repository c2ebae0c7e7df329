//! Reads a table with a header. Rows are parsed one at a time, and are never all in memory.

use super::records::{Record, Records, SEPARATORS};
use super::{Row, SAMPLE_ROWS, column_key};
use crate::TextError;
use std::borrow::Cow;

/// How a reader uses a column.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Usage {
    Unused,
    Value,
    /// A node's name or an id, which may begin with `#`.
    Name,
}

/// Whether a reader accepts rows that are wider than the header.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Strictness {
    Strict,
    Lenient,
}

/// The names of a table's columns, and which of them a reader uses.
pub struct Header<'a> {
    row: Row<'a>,
    keys: Vec<String>,
    usages: Vec<Usage>,
}

impl<'a> Header<'a> {
    /// Creates a header in which no column is used yet.
    #[must_use]
    pub fn new(row: Row<'a>) -> Self {
        let key = |column| match row.cell(column) {
            comment if column > 0 && comment.starts_with('#') => String::new(),
            name => column_key(name),
        };
        let width = row.cells.len();
        Self { keys: (0..width).map(key).collect(), usages: vec![Usage::Unused; width], row }
    }

    /// The header's line number, counted from 1.
    pub const fn line(&self) -> usize {
        self.row.line
    }

    /// A column's name for a message.
    pub fn name(&self, column: usize) -> String {
        let start: String = self.row.cell(column).chars().take(40).collect();
        crate::visible(&start).into_owned()
    }

    /// The position of the first of `names` that the header has. Names are compared by
    /// [`column_key`].
    pub fn find(&self, names: &[&str]) -> Option<usize> {
        let mut wanted = names.iter().map(|name| column_key(name));
        wanted.find_map(|wanted| self.keys.iter().position(|key| *key == wanted))
    }

    /// Finds a column, and marks it as used.
    pub fn take(&mut self, names: &[&str]) -> Option<usize> {
        self.find(names).inspect(|column| self.usages[*column] = Usage::Value)
    }

    /// Like [`Self::take`], for a column of names or ids, which may begin with `#`.
    pub fn take_names(&mut self, names: &[&str]) -> Option<usize> {
        self.find(names).inspect(|column| self.usages[*column] = Usage::Name)
    }

    fn used(&self) -> impl Iterator<Item = usize> {
        (0..self.usages.len()).filter(|column| self.usages[*column] != Usage::Unused)
    }

    /// The number of columns up to the last used one.
    fn used_width(&self) -> usize {
        self.used().last().map_or(0, |last| last + 1)
    }

    /// Whether the header ends in unused columns, which may hold free text, and all columns from
    /// `column` up to them are used. Only then can an unquoted separator in free text after
    /// `column` not shift a used cell.
    pub fn ends_with_remarks(&self, column: usize) -> bool {
        let used_width = self.used_width();
        let has_gap = (column..used_width).any(|later| self.usages[later] == Usage::Unused);
        used_width < self.keys.len() && !has_gap
    }

    /// Whether a cell that begins with `#` is data, and not the start of a comment.
    fn is_cell(&self, row: &Row<'_>, column: usize, strictness: Strictness) -> bool {
        let width = row.cells.len();
        let cell = row.cell(column);
        let is_one_word = cell[1..].starts_with(|next| !crate::is_space(next));

        // In a row that is too wide, the `#` probably begins a comment that contains separators.
        if width > self.keys.len() {
            let hides_used_cell = column + 1 < self.used_width();
            let may_be_cell = column == 0 || strictness == Strictness::Lenient;
            return is_one_word && hides_used_cell && may_be_cell;
        }

        match self.usages[column] {
            // A `#` can also begin an order number or a colour.
            Usage::Unused => true,
            Usage::Name => is_one_word,
            // A spreadsheet shows this for a number that is wider than its column.
            Usage::Value if column > 0 && cell.starts_with("###") && !cell.contains(' ') => true,
            // In the middle of a complete row, a word that begins with `#` is taken for an invalid
            // value. Taking it for a comment would drop the cells after it.
            Usage::Value => is_one_word && width == self.keys.len() && column + 1 < width,
        }
    }

    /// The names of the columns that were not taken.
    pub fn unused(&self) -> impl Iterator<Item = String> {
        (0..self.keys.len())
            .filter(|column| {
                self.usages[*column] == Usage::Unused && !self.keys[*column].is_empty()
            })
            .map(|column| self.name(column))
    }

    /// Refuses a row that has more cells than the header, which is a sign of an unquoted separator.
    /// The row is accepted if the surplus seems to be free text in an unused last column.
    fn check_width(&self, row: &Row<'_>) -> Result<(), TextError> {
        let width = self.keys.len();
        let remark_column = self.used_width();
        if remark_column + 1 == width && row.cell(remark_column).starts_with(char::is_alphabetic) {
            return Ok(());
        }
        super::check_width(row, width)
    }

    /// Narrows a row that is too wide only because of a quoted comment, or of a separator between
    /// quotes that open in the middle of a cell.
    fn narrow(&self, row: &mut Row<'_>, separator: char) {
        let width = self.keys.len();
        let Some(extra) = row.cells.iter().skip(width).find(|cell| !cell.is_empty()) else {
            return;
        };
        if extra.starts_with("# ") {
            row.cells.truncate(width);
            return;
        }

        // Rejoin the cells between a quote and its partner.
        let mut joined: Vec<Cow<'_, str>> = Vec::new();
        let mut is_in_quotes = false;
        for cell in &row.cells {
            match joined.last_mut().filter(|_| is_in_quotes) {
                Some(open) => open.to_mut().extend(std::iter::once(separator).chain(cell.chars())),
                None => joined.push(cell.clone()),
            }
            is_in_quotes ^= cell.matches('"').count() % 2 == 1;
        }
        if !is_in_quotes && joined.len() == width {
            row.cells = joined;
        }
    }
}

/// A row with its faults, for a reader that can use some of its cells in spite of them.
pub struct CheckedRow<'a> {
    /// The cells, split at every separator outside of closed quotes.
    pub row: Row<'a>,
    /// Set if a quote was read as an ordinary character.
    pub unclosed_quote: Option<TextError>,
    /// Set if the row is wider than the header, so that used cells may be shifted.
    pub extra_cells: Option<TextError>,
}

/// A header and the unread text below it.
pub struct Table<'a> {
    /// The header, whose columns must be taken before the rows are read.
    pub header: Header<'a>,
    body: Records<'a>,
}

impl<'a> Table<'a> {
    /// Finds the header below any title, and with it the separator.
    pub fn find(text: &'a str, is_header: impl Fn(&mut Header<'_>) -> bool) -> Option<Self> {
        let likely = Records::new(text);
        let with_separator = |separator| {
            let mut records = likely.clone();
            records.separator = separator;
            records.splits_words = false;
            records
        };

        // Every separator is tried alone, before white space may separate cells too.
        let separators = std::iter::once(likely.separator).chain(SEPARATORS);
        let candidates =
            separators.map(with_separator).chain([likely.clone(), with_separator(' ')]);

        // NumPy writes its header as a comment, and spreadsheets call their first column `#`.
        [false, true].into_iter().find_map(|in_comment| {
            candidates.clone().find_map(|records| Self::search(records, in_comment, &is_header))
        })
    }

    /// Looks for the header among the first records. With `in_comment`, it may be a comment.
    fn search(
        mut body: Records<'a>,
        in_comment: bool,
        is_header: impl Fn(&mut Header<'_>) -> bool,
    ) -> Option<Self> {
        let splits_words = body.splits_words;
        let records = body.by_ref().map_while(Result::ok);
        let mut sample =
            records.filter(|record| in_comment || !record.is_comment()).take(SAMPLE_ROWS);
        let header = sample.find_map(|Record { mut row, .. }| {
            if splits_words && row.cell(0) == "#" {
                row.cells.remove(0);
            }
            let mut header = Header::new(row);
            is_header(&mut header).then(|| Header::new(header.row))
        })?;

        body.splits_words = header.keys.len() > 1;
        Some(Self { header, body })
    }

    /// The separator between cells.
    pub const fn separator(&self) -> char {
        self.body.separator
    }

    /// The rows, without comments and repeated headers.
    pub fn rows(&self) -> impl Iterator<Item = Result<Row<'a>, TextError>> {
        self.checked_rows(Strictness::Strict).map(|checked| {
            let CheckedRow { row, unclosed_quote, extra_cells } = checked?;
            unclosed_quote.or(extra_cells).map_or(Ok(row), Err)
        })
    }

    /// Like [`Self::rows`], but includes the rows that have an unclosed quote or too many cells.
    pub fn lenient_rows(&self) -> impl Iterator<Item = Result<CheckedRow<'a>, TextError>> {
        self.checked_rows(Strictness::Lenient)
    }

    fn checked_rows(
        &self,
        strictness: Strictness,
    ) -> impl Iterator<Item = Result<CheckedRow<'a>, TextError>> {
        let header = &self.header;
        let separator = self.separator();
        let has_hash_ids = self.has_hash_ids();
        let check = move |mut record: Record<'a>| {
            let unclosed_quote = record.unclosed_quote.take();
            let is_cell = |row: &Row<'_>, column| {
                (column > 0 || has_hash_ids) && header.is_cell(row, column, strictness)
            };
            let mut row =
                record.without_comment(is_cell).filter(|row| row.cells != header.row.cells)?;

            header.narrow(&mut row, separator);
            let extra_cells = header.check_width(&row).err();
            Some(CheckedRow { row, unclosed_quote, extra_cells })
        };
        self.body.clone().filter_map(move |record| record.map(check).transpose())
    }

    /// The line numbers of the comments that have enough cells to be a row that was commented out.
    pub fn commented_lines(&self) -> impl Iterator<Item = usize> {
        let has_comments = self.body.rest.contains('#') && !self.has_hash_ids();
        let mut body = self.body.clone();
        body.splits_words = false;
        let width = self.header.used().count();
        body.map_while(move |record| record.ok().filter(|_| has_comments))
            .filter(move |record| record.is_comment() && record.row.cells.len() >= width)
            .map(|record| record.row.line)
    }

    /// Whether every row begins with `#`. The first column then holds ids such as `#1001`, and the
    /// rows are not comments.
    fn has_hash_ids(&self) -> bool {
        self.body.clone().map_while(Result::ok).all(|record| record.is_comment())
    }

    /// Counts the rows without storing them, and stops past the limit.
    pub fn has_more_rows_than(&self, limit: usize) -> bool {
        self.body.rest.lines().nth(limit).is_some() && self.rows().nth(limit).is_some()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn table(text: &str) -> Table<'_> {
        Table::find(text, |header| header.find(&["amount_sat"]).is_some()).unwrap()
    }

    fn amounts(text: &str) -> Result<Vec<String>, TextError> {
        let mut table = table(text);
        let column = table.header.take(&["amount_sat"]).unwrap();
        table.rows().map(|row| Ok(row?.cell(column).to_owned())).collect()
    }

    #[test]
    fn other_columns_neither_shift_nor_hide_a_cell() {
        for text in [
            "Amount (sat)\n5\n7",
            "\"amount_sat\"\n\"5\"\n\"7\"",
            "memo,amount_sat\n\"two\nlines, \"\"quoted\"\"\",5\n3\" disk,7",
            "id,colour,amount_sat\n1,#ff0000,5\n\"#2\",#00ff00,7",
            "#,amount_sat\n#1001,5\n#1002,7",
            "\"memo\" \"amount_sat\"\n\"green tea\" 5\n\"tea\" 7",
            "# id amount_sat\n1 5\n2 7",
            "amount_sat,memo\n5,coffee, large\n# a note, \"unclosed\namount_sat,memo\n7,\"tea\"",
            "a;title\nroute,amount_sat\n1;2,5\n3;4,7",
        ] {
            assert_eq!(amounts(text).unwrap(), ["5", "7"], "{text}");
        }
    }

    #[test]
    fn a_name_or_a_wrong_value_that_begins_like_a_comment_hides_no_cell() {
        let rows = "5,#7,1,#shop\n5,7,####,shop\n5,7,####\n5,7,#note\n5,# a note, on,two";
        let text = format!("amount_sat,id,fee,node\n{rows}");
        let mut table = table(&text);
        table.header.take(&["fee"]);
        table.header.take_names(&["id"]);
        table.header.take_names(&["node"]);

        let cells: Vec<_> = table.rows().map(|row| row.unwrap().cells.join(" ")).collect();
        assert_eq!(cells, ["5 #7 1 #shop", "5 7 #### shop", "5 7 ####", "5 7", "5"]);
    }

    #[test]
    fn a_damaged_row_is_refused_with_its_line() {
        for (rows, message) in [
            ("5,\"a\nb\"\n1,500,tea", "line 4: the row has 3 cells"),
            ("5,\"open\n7,\"tea\"", "line 2: unclosed quote"),
            (&",".repeat(20_000), "line 2: the row has more than 16384 cells"),
        ] {
            let error = amounts(&format!("amount_sat,memo\n{rows}")).unwrap_err().to_string();
            assert!(error.starts_with(message), "{error}");
        }
    }

    #[test]
    fn a_separator_between_quotes_makes_no_row_too_wide() {
        let text = "memo,amount_sat\nthe \"red, large\" one,5\ntea,7,,\"# a note, quoted\"";
        assert_eq!(amounts(text).unwrap(), ["5", "7"]);
    }

    #[test]
    fn a_lenient_reader_gets_every_damaged_row_with_its_faults() {
        let mut table = table("id,amount_sat,memo\n1,5,\"open\n2,6,\"tea\"\n3,7,2 teas, cake");
        table.header.take(&["amount_sat"]);

        let rows: Vec<_> = table.lenient_rows().map(Result::unwrap).collect();
        assert!(rows.iter().map(|checked| checked.row.cell(1)).eq(["5", "6", "7"]));
        assert!(
            rows.iter().map(|checked| checked.unclosed_quote.is_some()).eq([true, false, false])
        );
        assert!(rows.iter().map(|checked| checked.extra_cells.is_some()).eq([false, false, true]));
    }

    #[test]
    fn a_wide_row_with_an_order_number_is_no_comment() {
        let error = amounts("id,amount_sat,memo\n#1,5,tea\n#2,7,2 teas, cake").unwrap_err();
        assert_eq!(error.line, Some(3));
    }

    #[test]
    fn only_rows_count_towards_the_limit() {
        let table = table("title\namount_sat\n5\n\n#6\n7\n");
        assert!(table.has_more_rows_than(1) && !table.has_more_rows_than(2));
        assert!(table.commented_lines().eq([5]));
    }
}
