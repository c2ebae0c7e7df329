//! Reads the cells of a table of channels. An optional column becomes *unusable* at its first wrong
//! value, and the error is kept so that the caller can warn about it or refuse the file.

use super::FREE_POLICY;
use super::columns::{AmountColumn, EndColumns, Layout, Unit};
use crate::topology::InputError;
use crate::topology::builder::RawPolicy;
use crate::topology::names::NodeId;
use debal_text::{Header, Row, amount, whole};
use std::collections::{BTreeMap, BTreeSet};

/// An amount in sat or msat may have a fraction only if it is at least this. A smaller one, such as
/// `1.5`, is refused: it may be a share or an amount in BTC, or its point may separate thousands.
const MIN_FRACTIONAL_AMOUNT: u64 = 1_000;

/// The properties of a table that are needed to read its cells and to report errors.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) file: &'a str,
    /// The word for a row's position, such as `line`.
    pub(crate) place: &'a str,
    pub(crate) header: &'a Header<'a>,
    pub(crate) layout: &'a Layout,
}

impl Source<'_> {
    pub(super) fn error(
        &self,
        line: usize,
        column: usize,
        problem: String,
        fix: &str,
    ) -> InputError {
        let place = format!("{} {line}, column {}", self.place, self.header.name(column));
        InputError::new(self.file, place, problem, fix)
    }

    pub(super) fn node_id(&self, row: &Row<'_>, column: usize) -> Result<NodeId, InputError> {
        let cell = row.cell(column);
        let refuse = |problem, fix| Err(self.error(row.line, column, problem, fix));
        match NodeId::new(cell) {
            NodeId::Number(number) if number > u64::from(u32::MAX) => {
                refuse(format!("node number {number} is out of range"), "use one below 2^32")
            }
            // A spreadsheet writes `#REF!` and the like where a formula has failed.
            NodeId::Name(name) if name.is_empty() || name.starts_with('#') => {
                refuse(format!("{cell:?} is not a node"), "write its name or number")
            }
            id => Ok(id),
        }
    }

    pub(super) fn msat(&self, row: &Row<'_>, column: AmountColumn) -> Result<u64, InputError> {
        parse_msat(row.cell(column.position), column.unit).map_err(|problem| {
            let fix =
                "write a whole number, or end the column's name in its unit: _sat, _msat or _btc";
            self.error(row.line, column.position, problem, fix)
        })
    }
}

/// Parses an amount in the column's `unit`, unless the cell names a unit of its own.
fn parse_msat(cell: &str, unit: Unit) -> Result<u64, String> {
    if cell.ends_with(char::is_alphabetic) {
        let in_sat = || amount::sat(cell).map(|sat| sat * 1_000);
        let msat = if unit == Unit::Msat { amount::msat(cell) } else { in_sat() };
        return msat.map_err(|error| error.to_string());
    }

    let msat_per_unit: u32 = match unit {
        Unit::Msat => 1,
        Unit::Sat => 1_000,
        Unit::Btc => {
            return amount::msat(&format!("{cell} BTC")).map_err(|error| error.to_string());
        }
    };
    let fractional = || {
        let (integer, _) = cell.split_once('.')?;
        integer.parse().ok().filter(|integer: &u64| *integer >= MIN_FRACTIONAL_AMOUNT)?;
        Some((cell.parse::<f64>().ok()? * f64::from(msat_per_unit)).round() as u64)
    };
    match whole(cell) {
        Ok(number) => {
            number.checked_mul(msat_per_unit.into()).ok_or_else(|| format!("{number} is too large"))
        }
        Err(problem) => fractional().ok_or(problem),
    }
}

/// Reads optional columns. From its first wrong value on, a column reads as empty.
pub(super) struct OptionalCells<'a> {
    source: Source<'a>,
    /// The first error of each column that has one.
    pub(super) unusable: BTreeMap<usize, InputError>,
    /// Unusable columns that only cause a warning, and never make the file invalid. Each of their
    /// values is valid by itself, but two rows of one channel contradict each other.
    pub(super) tolerated: BTreeSet<usize>,
}

impl<'a> OptionalCells<'a> {
    pub(super) const fn new(source: Source<'a>) -> Self {
        Self { source, unusable: BTreeMap::new(), tolerated: BTreeSet::new() }
    }

    /// Marks a column as unusable, unless it already is.
    pub(super) fn reject(&mut self, line: usize, column: usize, problem: String, fix: &str) {
        self.unusable.entry(column).or_insert(self.source.error(line, column, problem, fix));
    }

    /// A cell's text. `None` if it is empty or a comment, or its column is unusable.
    fn cell<'r>(&self, row: &'r Row<'_>, column: usize) -> Option<&'r str> {
        // A comment that contains the table's separator gets quoted by a spreadsheet, and so
        // arrives here as a cell that begins with `# `.
        let has_value = |cell: &&str| !cell.is_empty() && !cell.starts_with("# ");
        Some(row.cell(column)).filter(has_value).filter(|_| !self.unusable.contains_key(&column))
    }

    pub(super) fn flag(&mut self, row: &Row<'_>, column: Option<usize>) -> Option<bool> {
        let column = column?;
        match self.cell(row, column)?.to_lowercase().as_str() {
            "yes" | "y" | "true" | "x" | "1" | "1.0" => Some(true),
            "no" | "n" | "false" | "0" | "0.0" => Some(false),
            other => {
                let problem = format!("{other:?} is neither yes nor no");
                self.reject(row.line, column, problem, "write one of them");
                None
            }
        }
    }

    pub(super) fn balance_msat(&mut self, row: &Row<'_>, end: &EndColumns) -> Option<u64> {
        let column = end.balance?;
        self.cell(row, column.position)?;
        match self.source.msat(row, column) {
            Ok(msat) => Some(msat),
            Err(error) => {
                self.unusable.insert(column.position, error);
                None
            }
        }
    }

    pub(super) fn policy(&mut self, row: &Row<'_>, end: &EndColumns) -> RawPolicy {
        let layout = self.source.layout;
        RawPolicy {
            ppm: self.number::<u32>(row, end.fee_rate, "ppm").map_or(0, u64::from),
            base_msat: self.number::<u32>(row, end.base_fee, "msat").map_or(0, u64::from),
            min_msat: self.number(row, layout.min_htlc, "msat").unwrap_or(0),
            cltv: self.number::<u16>(row, layout.cltv, "blocks").map_or(0, u64::from),
            disabled: self.flag(row, layout.disabled).unwrap_or(false),
            ..FREE_POLICY
        }
    }

    /// Reads a whole number, which may be followed by `unit`.
    fn number<T: TryFrom<u64>>(
        &mut self,
        row: &Row<'_>,
        column: Option<usize>,
        unit: &str,
    ) -> Option<T> {
        let column = column?;
        let cell = self.cell(row, column)?;
        let with_unit =
            || amount::in_unit(cell, unit).ok().filter(|_| cell.ends_with(char::is_alphabetic));

        let parsed = whole(cell).or_else(|problem| with_unit().ok_or(problem));
        let problem = match parsed.map(T::try_from) {
            Ok(Ok(number)) => return Some(number),
            Ok(Err(_)) => format!("{cell} is out of range"),
            Err(problem) => problem,
        };
        self.reject(row.line, column, problem, &format!("write a whole number of {unit}"));
        None
    }
}
