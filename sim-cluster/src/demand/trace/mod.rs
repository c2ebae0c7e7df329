//! Reads a trace: a table of payments with their amounts, and optionally their times and their two
//! ends, the sender and the recipient.

mod amount;
mod time;

use self::amount::AmountColumn;
use self::time::TimeColumn;
use crate::error::InputError;
use debal_plan::topology::NodeNames;
use debal_text::{CheckedRow, Header, Row, RowNotes, Table};
use std::path::Path;

const MAX_FILE_BYTES: u64 = 64 << 20;
const MAX_ROWS: usize = 5_000_000;

const SENDER: &[&str] = &["sender", "payer", "source", "src", "from", "origin", "node1"];
const RECIPIENT: &[&str] = &[
    "recipient",
    "receiver",
    "payee",
    "target",
    "destination",
    "dest",
    "dst",
    "trg",
    "to",
    "node2",
];
/// The names of columns that only number or annotate the rows.
const REMARKS: &[&str] = &["id", "note", "notes", "comment", "comments", "memo"];
const NODE_SUFFIXES: &[&str] = &["", "id", "node", "node_id", "pubkey", "pub", "name", "alias"];

pub(crate) fn read_text(path: &Path) -> Result<String, InputError> {
    let text = debal_text::read(path, MAX_FILE_BYTES);
    text.map_err(|error| InputError::of_text(&path.display().to_string(), error))
}

/// A row whose ends are nodes of the network.
pub(crate) struct TracePayment {
    pub(super) line: usize,
    pub(super) time_ms: Option<f64>,
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) amount_msat: u64,
}

/// The columns that the caller reads. A row with extra cells is an error if they may have shifted
/// one of these columns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Required {
    Amount,
    AllColumns,
}

/// A trace whose header has been read.
pub(crate) struct Trace<'a> {
    file: &'a str,
    table: Table<'a>,
    amount: AmountColumn,
    /// The columns of the sender and the recipient.
    ends: Option<[usize; 2]>,
    time: Option<TimeColumn>,
}

impl<'a> Trace<'a> {
    pub(crate) fn new(file: &'a str, text: &'a str) -> Result<Self, InputError> {
        let fix = "name it amount_sat, amount_msat, amount_btc, eur or usd";
        let has_amount = |header: &mut Header<'_>| {
            AmountColumn::find_without_unit(header).is_some()
                || AmountColumn::take(header).is_some()
        };
        let mut table = Table::find(text, has_amount).ok_or_else(|| {
            InputError::new(file, "line 1", "no header has an amount column", fix)
        })?;

        let header = &mut table.header;
        let amount = AmountColumn::take(header).ok_or_else(|| {
            let name = AmountColumn::find_without_unit(header).map(|column| header.name(column));
            let problem = format!("the column {} has no unit", name.unwrap_or_default());
            InputError::new(file, format!("line {}", header.line()), problem, fix)
        })?;
        let ends = take_end(header, SENDER).zip(take_end(header, RECIPIENT)).map(Into::into);
        let time = TimeColumn::take(header).or_else(|| TimeColumn::of_index(&table));

        if table.has_more_rows_than(MAX_ROWS) {
            let problem = format!("more than {MAX_ROWS} rows");
            return Err(InputError::new(file, "the file", problem, "use a shorter trace"));
        }
        Ok(Self { file, table, amount, ends, time })
    }

    /// Whether the trace has only amounts, and no columns from which payments could be replayed.
    pub(crate) fn has_only_amounts(&self) -> bool {
        self.amount.position == 0 && self.table.header.name(1).is_empty() && self.ends.is_none()
    }

    pub(crate) fn has_times(&self) -> bool {
        self.time.is_some()
    }

    /// The columns that are not read, apart from those that only number or annotate the rows.
    pub(crate) fn unused_columns(&self) -> Vec<String> {
        let is_remark = |name: &String| REMARKS.contains(&debal_text::column_key(name).as_str());
        self.table.header.unused().filter(|name| !is_remark(name)).collect()
    }

    /// The amounts in file order. A row is added to `notes` if `change` returns a reason for its
    /// amount.
    pub(crate) fn amounts_msat(
        &self,
        notes: &mut RowNotes,
        change: impl Fn(u64) -> Option<&'static str>,
    ) -> Result<Vec<u64>, InputError> {
        let mut amounts = Vec::new();
        self.for_each_payment(Required::Amount, notes, |row, msat, notes| {
            if let Some(reason) = change(msat) {
                notes.add(row.line, reason);
            }
            amounts.push(msat);
            Ok(())
        })?;
        Ok(amounts)
    }

    /// Fails at the first payment whose sender or recipient does not match exactly one node.
    pub(crate) fn check_ends(&self, names: &NodeNames) -> Result<(), InputError> {
        let columns = self.end_columns()?;
        self.for_each_payment(Required::AllColumns, &mut RowNotes::default(), |row, _, _| {
            columns.iter().try_for_each(|column| self.node(row, *column, names).map(drop))
        })
    }

    /// The payments between two nodes of the network, in file order.
    pub(crate) fn payments(
        &self,
        names: &NodeNames,
        notes: &mut RowNotes,
    ) -> Result<Vec<TracePayment>, InputError> {
        let columns = self.end_columns()?;
        let mut payments = Vec::new();
        self.for_each_payment(Required::AllColumns, notes, |row, amount_msat, notes| {
            let line = row.line;
            match columns.map(|column| names.find(row.cell(column))) {
                [[from], [to]] if from == to => {
                    notes.add(line, "skipped, because the sender is the recipient")
                }
                [&[from], &[to]] => {
                    let time_ms = self.time_ms(row, notes)?;
                    payments.push(TracePayment { line, time_ms, from, to, amount_msat });
                }
                _ => notes.add(line, "skipped, because an end is not one node of the network"),
            }
            Ok(())
        })?;
        Ok(payments)
    }

    /// Calls `visit` with each row that is a payment, and its amount in msat. It skips a first row
    /// of units, a last row of totals, and amounts of 0. Fails if no payment is left.
    fn for_each_payment(
        &self,
        required: Required,
        notes: &mut RowNotes,
        mut visit: impl FnMut(&Row<'_>, u64, &mut RowNotes) -> Result<(), InputError>,
    ) -> Result<(), InputError> {
        let mut is_empty = true;
        // The first well-formed row is the model against which rows with extra cells are judged.
        let is_regular = |checked: &CheckedRow<'_>| {
            checked.extra_cells.is_none() && !self.amount.is_unit_row(&checked.row)
        };
        let regular = self.table.lenient_rows().flatten().find(is_regular).map(|found| found.row);

        let mut rows = self.table.lenient_rows().peekable();
        rows.next_if(|first| first.as_ref().is_ok_and(|first| self.amount.is_unit_row(&first.row)));
        while let Some(checked) = rows.next() {
            let checked = checked.map_err(|error| InputError::of_text(self.file, error))?;
            let row = &checked.row;
            if rows.peek().is_none() && self.is_total(row) {
                notes.add(row.line, "skipped as a total");
                continue;
            }

            let msat = self.amount_msat(&checked, regular.as_ref(), required, notes)?;
            if msat == 0 {
                notes.add(row.line, "skipped, because the amount is 0");
            } else {
                is_empty = false;
                visit(row, msat, notes)?;
            }
        }

        for line in self.table.commented_lines() {
            notes.add(line, "skipped as a comment; quote a first cell that begins with #");
        }
        if is_empty {
            let problem = "it has no amount above 0";
            return Err(InputError::new(
                self.file,
                "the file",
                problem,
                "use a trace with payments",
            ));
        }
        Ok(())
    }

    /// Reads the amount of a row. Fails if the row has extra cells that may have shifted a required
    /// column. `regular` is a well-formed row for comparison.
    fn amount_msat(
        &self,
        checked: &CheckedRow<'_>,
        regular: Option<&Row<'_>>,
        required: Required,
        notes: &mut RowNotes,
    ) -> Result<u64, InputError> {
        let CheckedRow { row, unclosed_quote, extra_cells } = checked;
        let position = self.amount.position;
        if let Some(error) = extra_cells {
            let is_shifted =
                required == Required::AllColumns && !self.table.header.ends_with_remarks(position);
            if is_shifted || self.amount.is_in_doubt(row, regular) {
                let cause = unclosed_quote.as_ref().unwrap_or(error);
                return Err(InputError::of_text(self.file, cause.clone()));
            }
            notes.add(row.line, "the extra cells are ignored; quote text that has a separator");
        }
        if unclosed_quote.is_some() {
            notes.add(row.line, "an unclosed quote is read as text");
        }
        if self.encloses_payment(row) {
            notes.add(row.line, "a quoted text includes later lines that look like payments");
        }

        self.amount.msat(row, &self.table, notes).map_err(|problem| match unclosed_quote {
            Some(error) => InputError::of_text(self.file, error.clone()),
            None => self.error(row, position, problem, "expected a non-negative number"),
        })
    }

    /// Whether a cell contains further lines that look like payments. Two stray quotes, such as
    /// ditto marks, make one cell of the rows between them.
    fn encloses_payment(&self, row: &Row<'_>) -> bool {
        let separator = self.table.separator();
        let mut later_lines = row.cells.iter().flat_map(|cell| {
            // A cell's first line normally belongs to this row, and is skipped. But a line break
            // next to a quote is trimmed, so a cell that begins or ends with a separator may begin
            // with a later row.
            let is_fragment = cell.starts_with(separator) || cell.ends_with(separator);
            cell.lines().skip(usize::from(!is_fragment))
        });
        later_lines.any(|line| {
            let cell = line.split(separator).nth(self.amount.position);
            cell.is_some_and(|cell| amount::decimal(cell.trim()).is_some())
        })
    }

    /// Whether a row has a label such as `total`, and does not name both a sender and a recipient.
    fn is_total(&self, row: &Row<'_>) -> bool {
        let is_label = |cell: &str| {
            ["total", "totals", "grandtotal", "sum"]
                .contains(&debal_text::column_key(cell).as_str())
        };
        row.cells.iter().any(|cell| is_label(cell))
            && self.ends.is_none_or(|ends| {
                ends.iter().any(|end| row.cell(*end).is_empty() || is_label(row.cell(*end)))
            })
    }

    fn end_columns(&self) -> Result<[usize; 2], InputError> {
        self.ends.ok_or_else(|| {
            let place = format!("line {}", self.table.header.line());
            let fix = "a replay needs the columns sender and recipient";
            InputError::new(self.file, place, "the payments do not have both ends", fix)
        })
    }

    fn node(&self, row: &Row<'_>, column: usize, names: &NodeNames) -> Result<usize, InputError> {
        let (problem, fix) = match names.find(row.cell(column)) {
            [node] => return Ok(*node),
            [] => (
                "is not a node of the network",
                "correct it, or skip such rows with --trace-mode replay",
            ),
            _ => ("is the name of several nodes", "write its public key"),
        };
        Err(self.error(row, column, format!("{} {problem}", quoted(row.cell(column))), fix))
    }

    fn time_ms(&self, row: &Row<'_>, notes: &mut RowNotes) -> Result<Option<f64>, InputError> {
        let Some(column) = &self.time else { return Ok(None) };
        column.ms(row, notes).map(Some).ok_or_else(|| {
            let problem = format!("{} is not a time", quoted(row.cell(column.position)));
            let fix = "write seconds or a date such as 2026-01-31 14:05:00, or remove the column";
            self.error(row, column.position, problem, fix)
        })
    }

    fn error(&self, row: &Row<'_>, column: usize, problem: String, fix: &str) -> InputError {
        let place = format!("line {}, column {}", row.line, self.table.header.name(column));
        InputError::new(self.file, place, problem, fix)
    }
}

/// Finds the column of a sender or recipient, whose name is a stem with one of [`NODE_SUFFIXES`].
fn take_end(header: &mut Header<'_>, stems: &[&str]) -> Option<usize> {
    stems.iter().find_map(|stem| {
        NODE_SUFFIXES.iter().find_map(|suffix| header.take_names(&[&format!("{stem}{suffix}")]))
    })
}

/// Whether the header is that of the CLoTH simulator's payments, which are in msat and ms without
/// saying so.
fn is_cloth(header: &Header<'_>) -> bool {
    ["id", "sender_id", "receiver_id", "start_time"]
        .iter()
        .all(|name| header.find(&[name]).is_some())
}

/// Quotes a cell for a message, truncated to a length that still fits a public key.
fn quoted(cell: &str) -> String {
    format!("{:?}", cell.chars().take(70).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(file: &str, text: &str) -> Result<Vec<u64>, InputError> {
        Trace::new(file, text)?.amounts_msat(&mut RowNotes::default(), |_| None)
    }

    #[test]
    fn every_known_column_is_converted_by_its_stated_rate() {
        for (text, msat) in [
            ("amount_sat\n17424\n", 17_424_000),
            ("unix_ms,in_msat,out_msat\n1,49384049,49384000\n", 49_384_000),
            ("in_msat\n7\n\n", 7),
            ("transaction_id,amount_SAT\n0,7000\n", 7_000_000),
            ("memo,items,amount_sat\n\"tea, green\",3,4000\n", 4_000_000),
            ("item;EUR\ntea;2,50 €\n", 2_750_000),
            ("eur\n2.00\n", 2_200_000),
            ("seq,sender,receiver,usd\n0,410,810,0.5\n", 500_000),
        ] {
            assert_eq!(parse("t", text), Ok(vec![msat]), "{text}");
        }
    }

    #[test]
    fn a_fault_in_another_cell_costs_no_amount_and_is_counted() {
        for (text, note) in [
            ("amount_sat,memo\n1000,2 teas, cake\n7,tea", "extra cells"),
            ("amount_sat,memo\n1000,2, 3 cakes\n7,tea", "extra cells"),
            ("amount_sat\n1000,tea\n7", "extra cells"),
            ("id,amount_sat,fee,memo\n#1,1000,300,tea, cake\n#2,7,0,tea", "extra cells"),
            ("id,order,amount_sat,memo\n1,#9,1000,(tea, cake)\n2,#8,7,tea", "extra cells"),
            ("amount_sat,memo\n1000,\"large\n7,tea", "unclosed quote"),
            ("amount_sat,memo\n1000,\"large, hot\n7,\"tea\"", "unclosed quote"),
            ("memo,amount_sat\n\"large,1000\n\"small,7", "unclosed quote"),
            ("amount_sat,memo\n1000,\"\n5,\"\n7,tea", "look like payments"),
            ("memo,amount_sat\n\",5\n\",1000\ntea,7", "look like payments"),
        ] {
            let mut notes = RowNotes::default();
            let amounts = Trace::new("t", text).unwrap().amounts_msat(&mut notes, |_| None);
            assert_eq!(amounts, Ok(vec![1_000_000, 7_000]), "{text}");
            assert!(notes.sentences("line").any(|sentence| sentence.contains(note)), "{text}");
        }
    }

    #[test]
    fn an_amount_that_may_be_split_or_shifted_is_refused() {
        for (text, problem) in [
            ("amount_sat\n1,500", "2 cells"),
            ("amount_sat,memo\n1,500 sat,tea", "3 cells"),
            ("amount_sat,fee\n1,500,3\n7,3", "3 cells"),
            ("amount_sat,fee\n1,500,#N/A", "3 cells"),
            ("eur,memo\n2,50,tea", "3 cells"),
            ("date,amount_sat\nJan 5, 2026,1000", "3 cells"),
            ("memo,items,amount_sat\ntea, large,2,1000\ntea,1,7", "4 cells"),
            ("memo,amount_sat\ntea, large,1000", "3 cells"),
            ("amount_sat,memo\n\"1000,tea", "unclosed quote"),
        ] {
            let error = parse("t", text).unwrap_err();
            assert!(error.place == "line 2" && error.problem.contains(problem), "{text}: {error}");
        }
    }

    #[test]
    fn other_amounts_settle_a_mark_before_three_digits() {
        for text in [
            "id;sat\n1;750,000\n2;4,000,000",
            "id;sat\n1;750.000\n2;4.000.000",
            "id,sat\n1,750.000\n2,4.000.000",
        ] {
            assert_eq!(parse("t", text), Ok(vec![750_000_000, 4_000_000_000]), "{text}");
        }
    }

    #[test]
    fn what_is_no_trace_names_line_and_column() {
        for (text, place) in [
            ("", "line 1"),
            ("amount\n5\n", "line 1"),
            ("eur\n5\nx\n", "line 3, column eur"),
            ("a,eur\n5\n", "line 2, column eur"),
            ("eur\n-5\n", "line 2, column eur"),
            ("eur\nNaN\n", "line 2, column eur"),
            ("eur\n0\n", "the file"),
        ] {
            assert_eq!(parse("t", text).unwrap_err().place, place, "{text}");
        }
    }
}
