//! The amount column of a trace.

use debal_text::{Header, Row, RowNotes, amount, column_key, is_space, whole};

/// These names need a unit.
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

/// These take precedence, in this order.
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
}

impl AmountColumn {
    pub(super) fn take(header: &mut Header<'_>) -> Option<Self> {
        let is_cloth = super::is_cloth(header);
        let mut take = |name: &str, unit| Some(Self { position: header.take(&[name])?, unit });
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

    pub(super) fn find_without_unit(header: &Header<'_>) -> Option<usize> {
        header.find(&STEMS)
    }

    /// Whether the row only repeats the column's unit.
    pub(super) fn is_unit_row(&self, row: &Row<'_>) -> bool {
        let cell = row.cell(self.position);
        !cell.contains(char::is_numeric) && self.unit.names().contains(&column_key(cell).as_str())
    }

    /// Saturates at `u64::MAX`. A table that commas separate has decimal points; any other may
    /// have decimal commas.
    pub(super) fn msat(
        &self,
        row: &Row<'_>,
        separator: char,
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

        let is_integral = matches!(self.unit, Unit::Msat | Unit::Sat);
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

/// The mark in a number such as `1.500`, which may separate either decimals or thousands.
pub(super) fn ambiguous_mark(text: &str) -> Option<char> {
    ['.', ','].into_iter().find(|mark| {
        text.split_once(*mark).is_some_and(|(before, after)| {
            matches!(before.parse::<u16>(), Ok(1..=999))
                && after.len() == 3
                && after.parse::<u16>().is_ok()
        })
    })
}
