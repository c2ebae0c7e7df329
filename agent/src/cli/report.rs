//! The figures and tables of `debal profit` and `debal advise`.

use super::books::exact_sat;
use super::{CommandOutput, csv, show};
use comfy_table::{Cell, ContentArrangement, Table};
use debal_web::words::plain;
use serde_json::Value;

const WIDTH: u16 = 80;
const ALIAS_CHARACTERS: std::ops::RangeInclusive<usize> = 4..=24;

/// A row of JSON or CSV: the name and value of each column. The names may contain spaces.
pub(super) type Record = Vec<(&'static str, Value)>;

pub(super) fn object(record: Record) -> Value {
    record.into_iter().map(|(name, value)| (name.replace(' ', "_"), value)).collect()
}

/// Formats the rows as CSV. `blank` supplies the header, which is printed even without rows.
pub(super) fn csv(blank: &Record, records: impl Iterator<Item = Record>) -> CommandOutput {
    let header: Vec<&str> = blank.iter().map(|(name, _)| *name).collect();
    let rows = records.map(|record| record.into_iter().map(|(_, value)| value).collect());
    CommandOutput::new(Value::Null, csv::write(&header, rows))
}

/// A sum in whole sat, as `status` and the dashboard show it; with decimals below one sat.
pub(super) fn whole_sat(msat: i64) -> String {
    match msat.unsigned_abs() {
        1..1_000 => exact_sat(msat),
        whole => format!("{}{}", if msat < 0 { "-" } else { "" }, show::sat(whole)),
    }
}

/// Formats a yield as a percentage, without the `%` symbol.
pub(super) fn percent(ppm: Option<i64>) -> String {
    match ppm.map(|ppm| ppm as f64 / 10_000.0) {
        None => "-".to_owned(),
        Some(1_000.0..) => ">999".to_owned(),
        Some(..=-1_000.0) => "<-999".to_owned(),
        Some(percent) if percent.abs() >= 10.0 => format!("{percent:.0}"),
        Some(percent) => format!("{percent:.2}"),
    }
}

pub(super) fn paragraph(text: &str) -> String {
    debal_text::wrapped(text, 2)
}

pub(super) enum Entry {
    Text(String),
    /// A peer's alias, which is cut to the width that the other columns leave.
    Alias(String),
    Number(String),
}

/// Formats a table. Numbers are never wrapped, because they would be misread.
pub(super) fn table(headers: &[&str], rows: &[Vec<Entry>]) -> String {
    let build = |characters: usize| {
        let cell = |entry: &Entry| match entry {
            Entry::Text(text) => Cell::new(text),
            Entry::Alias(alias) => {
                Cell::new(plain(alias).chars().take(characters).collect::<String>())
            }
            Entry::Number(number) => show::right(number.clone()),
        };
        let header =
            |(index, header): (usize, &&str)| match rows.first().and_then(|row| row.get(index)) {
                Some(Entry::Number(_)) => show::right((*header).to_owned()),
                _ => Cell::new(header),
            };
        let mut table = show::table(headers);
        table.set_header(headers.iter().enumerate().map(header));
        table.set_content_arrangement(ContentArrangement::Disabled);
        table.add_rows(rows.iter().map(|row| row.iter().map(cell)));
        table
    };

    // Every column but the last is followed by two spaces. Aliases get the most characters with
    // which the table still fits.
    let fits = |table: &Table| {
        let widths = table.column_max_content_widths();
        widths.iter().map(|width| width.saturating_add(2)).fold(0, u16::saturating_add) <= WIDTH + 2
    };
    let table = ALIAS_CHARACTERS.rev().map(build).find(fits);
    format!("{}\n", table.unwrap_or_else(|| build(*ALIAS_CHARACTERS.start())).trim_fmt())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short_and_wide_aliases_make_room() {
        assert_eq!([-1_298_999, 0, 240].map(whole_sat), ["-1,298", "0", "0.240"]);
        let yields = [None, Some(1_840), Some(-250_000), Some(i64::MAX)];
        assert_eq!(yields.map(percent), ["-", "0.18", "-25", ">999"]);
        let row = vec![Entry::Alias("⚡".repeat(30)), Entry::Number("1".repeat(60))];
        let expected = format!("{}  {}", "⚡".repeat(9), "1".repeat(60));
        assert_eq!(table(&["peer", "net"], &[row]).lines().nth(1), Some(&*expected));
    }
}
