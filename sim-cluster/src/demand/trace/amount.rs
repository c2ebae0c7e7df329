//! Finds the amount column of a trace and its unit, and parses the amounts.

use debal_text::{
    DigitGrouping, Header, Row, RowNotes, Table, ambiguous_mark, amount, column_key, is_space,
    whole,
};
use std::cell::OnceCell;

/// Column names to which a unit must be appended.
const STEMS: [&str; 4] = ["amount", "amt", "value", "payment_amount"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Msat,
    Sat,
    Btc,
    Eur,
    Usd,
}

impl Unit {
    const ALL: [Self; 5] = [Self::Msat, Self::Sat, Self::Btc, Self::Eur, Self::Usd];

    const fn names(self) -> &'static [&'static str] {
        match self {
            Self::Msat => &["msat", "msats", "millisat", "millisatoshi"],
            Self::Sat => &["sat", "sats", "satoshi", "satoshis"],
            Self::Btc => &["btc"],
            Self::Eur => &["eur"],
            Self::Usd => &["usd"],
        }
    }

    /// The exchange rates are fixed, at 100,000 USD for a bitcoin.
    const fn msat(self) -> f64 {
        match self {
            Self::Msat => 1.0,
            Self::Sat => 1e3,
            Self::Btc => 1e11,
            Self::Eur => 1.1e6,
            Self::Usd => 1e6,
        }
    }
}

/// Column names that take precedence, in this order.
const PREFERRED: [(&str, Unit); 5] = [
    ("out_msat", Unit::Msat),
    ("in_msat", Unit::Msat),
    ("amount_sat", Unit::Sat),
    ("eur", Unit::Eur),
    ("usd", Unit::Usd),
];

pub(super) struct AmountColumn {
    pub(super) position: usize,
    unit: Unit,
    /// Computed on demand, because it needs a pass over the table and few traces use it.
    grouping: OnceCell<DigitGrouping>,
}

impl AmountColumn {
    /// Finds the column by its name, and marks it as used. A preferred name comes first, then a
    /// stem with a unit, then a unit alone. In a file of the CLoTH simulator, a plain `amount` is
    /// in msat.
    pub(super) fn take(header: &mut Header<'_>) -> Option<Self> {
        let is_cloth = super::is_cloth(header);
        let mut take = |name: &str, unit| {
            Some(Self { position: header.take(&[name])?, unit, grouping: OnceCell::new() })
        };
        if let Some(column) = PREFERRED.iter().find_map(|(name, unit)| take(name, *unit)) {
            return Some(column);
        }

        for stem in STEMS.into_iter().chain([""]) {
            for unit in Unit::ALL {
                let mut names = unit.names().iter().map(|suffix| format!("{stem}{suffix}"));
                if let Some(column) = names.find_map(|name| take(&name, unit)) {
                    return Some(column);
                }
            }
        }
        take("amount", Unit::Msat).filter(|_| is_cloth)
    }

    /// The position of a column that is named as an amount, but without a unit.
    pub(super) fn find_without_unit(header: &Header<'_>) -> Option<usize> {
        header.find(&STEMS)
    }

    /// Whether the row only repeats the column's unit.
    pub(super) fn is_unit_row(&self, row: &Row<'_>) -> bool {
        let cell = row.cell(self.position);
        !cell.contains(char::is_numeric) && self.unit.names().contains(&column_key(cell).as_str())
    }

    /// Whether the amount is unreliable in a row that has more cells than the header. An unquoted
    /// separator may have split the amount, as in `1,500`, or have pushed another number into its
    /// column. `regular` is a well-formed row for comparison.
    pub(super) fn is_in_doubt(&self, row: &Row<'_>, regular: Option<&Row<'_>>) -> bool {
        let numbers = self.adjacent_numbers(row);
        if numbers == 0 {
            return true;
        }
        if numbers <= regular.map_or(1, |regular| self.adjacent_numbers(regular)) {
            return false;
        }

        let next = row.cell(self.position + 1);
        let next_is_digit_group = next.chars().take_while(char::is_ascii_digit).count() == 3;
        let may_be_split =
            !self.is_integral() || (row.cell(self.position).len() <= 3 && next_is_digit_group);
        let may_be_shifted = self.position > 0;
        may_be_split || may_be_shifted
    }

    /// Counts the consecutive numeric cells, beginning with the amount.
    fn adjacent_numbers(&self, row: &Row<'_>) -> usize {
        let is_number = |cell: &str| {
            let number = cell.trim_matches(['€', '$']).trim_matches(is_space);
            decimal(number).is_some() || amount::msat(number).is_ok()
        };
        row.cells.iter().skip(self.position).take_while(|cell| is_number(cell)).count()
    }

    /// Whether amounts in this unit are normally whole numbers.
    const fn is_integral(&self) -> bool {
        matches!(self.unit, Unit::Msat | Unit::Sat)
    }

    /// How the column's amounts group their digits, as far as the whole table shows.
    fn grouping(&self, table: &Table<'_>) -> &DigitGrouping {
        self.grouping.get_or_init(|| {
            let mut grouping = DigitGrouping::default();
            for checked in table.lenient_rows().flatten() {
                grouping.observe(&checked.row, &[self.position]);
            }
            grouping
        })
    }

    /// Parses an amount, and saturates at `u64::MAX`. Unless the other amounts show otherwise, a
    /// comma-separated table is assumed to use decimal points. Any other table may use decimal
    /// commas.
    pub(super) fn msat(
        &self,
        row: &Row<'_>,
        table: &Table<'_>,
        notes: &mut RowNotes,
    ) -> Result<u64, String> {
        let cell = row.cell(self.position);
        let number = match self.unit {
            Unit::Msat if cell.ends_with(char::is_alphabetic) => {
                return amount::msat(cell).map_err(|error| error.to_string());
            }
            Unit::Sat if cell.ends_with(char::is_alphabetic) => {
                return amount::sat(cell).map(|sat| sat * 1_000).map_err(|error| error.to_string());
            }
            Unit::Eur => cell.trim_matches('€').trim_matches(is_space),
            Unit::Usd => cell.trim_matches('$').trim_matches(is_space),
            _ => cell,
        };

        // A point or comma before three digits may separate thousands or decimals.
        let ungrouped = ambiguous_mark(number).map(|_| self.grouping(table).ungroup(number));
        let number = ungrouped.as_deref().unwrap_or(number);
        let separator = table.separator();
        let is_integral = self.is_integral();
        let value = match ambiguous_mark(number) {
            Some('.') if separator == ',' => {
                if is_integral {
                    notes.add(row.line, "a point before three digits is read as a decimal point");
                }
                decimal(number)
            }
            Some(',') if separator == ',' && is_integral => decimal(&number.replace(',', "")),
            Some(_) => None,
            None => decimal(number),
        };
        let value = value.map_or_else(|| whole(number).map(|value| value as f64), Ok)?;

        let msat = value * self.unit.msat();
        if is_integral && (msat - msat.round()).abs() > 0.001 {
            notes.add(row.line, "the amount is rounded to whole msat");
        }
        Ok(msat.round() as u64)
    }
}

/// A non-negative number with a decimal point or comma.
pub(super) fn decimal(text: &str) -> Option<f64> {
    text.replacen(',', ".", 1).parse().ok().filter(|value: &f64| value.is_finite() && *value >= 0.0)
}
