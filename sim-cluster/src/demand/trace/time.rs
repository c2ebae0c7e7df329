//! Finds the time column of a trace, and parses its offsets, Unix times or ISO 8601 dates.

use super::amount::decimal;
use debal_text::{Header, Row, RowNotes, Table, ambiguous_mark, whole};
use toml::value::{Datetime, Offset};

/// The names of a time column, to which a unit may be appended.
const STEMS: &[&str] = &[
    "time",
    "timestamp",
    "start_time",
    "dispatch_time",
    "arrival_time",
    "creation_time",
    "created_at",
    "datetime",
    "unix",
    "unix_time",
    "at",
    "offset",
    "ts",
    "t",
    "date",
];
/// Each unit's suffix, and its length in milliseconds.
const UNITS: [(&str, f64); 10] = [
    ("s", 1e3),
    ("sec", 1e3),
    ("secs", 1e3),
    ("seconds", 1e3),
    ("ms", 1.0),
    ("us", 1e-3),
    ("ns", 1e-6),
    ("min", MINUTE_MS),
    ("hours", HOUR_MS),
    ("days", DAY_MS),
];
const MINUTE_MS: f64 = 6e4;
const HOUR_MS: f64 = debal_types::HOUR_MS as f64;
const DAY_MS: f64 = debal_types::DAY_MS as f64;
/// The Unix times of the years 2001 to 2096. A number falls into this range in at most one of the
/// units s, ms, µs and ns, which reveals its unit.
const UNIX_MS: std::ops::Range<f64> = 1e12..4e12;

pub(super) struct TimeColumn {
    pub(super) position: usize,
    /// The length of the column's unit, or `None` if the header does not give one.
    unit_ms: Option<f64>,
    /// The position of a separate date column, for cells that have only the time of day.
    date: Option<usize>,
}

impl TimeColumn {
    /// Finds the column by its name, and marks it as used.
    pub(super) fn take(header: &mut Header<'_>) -> Option<Self> {
        let date = header.take(&["date"]);
        let bare_unit_ms = super::is_cloth(header).then_some(1.0);
        let mut take =
            |name: &str, unit_ms| Some(Self { position: header.take(&[name])?, unit_ms, date });

        let found = STEMS.iter().find_map(|stem| {
            let mut units = UNITS.iter();
            let with_unit = units.find_map(|(unit, ms)| take(&format!("{stem}{unit}"), Some(*ms)));
            with_unit
                .or_else(|| take(stem, bare_unit_ms))
                .or_else(|| take(&format!("{stem}utc"), None))
        });
        found.or_else(|| take("seconds", Some(1e3)))
    }

    /// Recognizes a first column that has dates but no name, as pandas writes an index of dates.
    pub(super) fn of_index(table: &Table<'_>) -> Option<Self> {
        date_ms(table.lenient_rows().next()?.ok()?.row.cell(0))?;
        table.header.name(0).is_empty().then_some(Self { position: 0, unit_ms: None, date: None })
    }

    /// Parses a row's time in milliseconds. Any guess about its format is added to `notes`.
    pub(super) fn ms(&self, row: &Row<'_>, notes: &mut RowNotes) -> Option<f64> {
        let cell = row.cell(self.position);
        let Some(number) = decimal(cell).or_else(|| Some(whole(cell).ok()? as f64)) else {
            let is_time_of_day = cell.find(':') == Some(2);
            return match self.date.filter(|_| is_time_of_day) {
                Some(date) => date_ms(&format!("{} {cell}", row.cell(date))),
                None => date_ms(cell),
            };
        };

        // A point or comma before three digits was read as a decimal mark. Warn if it may have
        // separated thousands: a comma always may, and so may a point in a unit of ms or finer.
        let mark = ambiguous_mark(cell);
        let has_fine_unit = self.unit_ms.is_some_and(|ms| ms <= 1.0);
        let may_separate_thousands = mark == Some(',') || (mark.is_some() && has_fine_unit);
        if may_separate_thousands {
            notes.add(row.line, "a mark before three digits of the time is read as a decimal mark");
        }

        let unix_unit_ms =
            || [1e3, 1.0, 1e-3, 1e-6].into_iter().find(|ms| UNIX_MS.contains(&(number * ms)));
        let unit_ms = self.unit_ms.or_else(unix_unit_ms).unwrap_or_else(|| {
            let reason = "the time has no unit and is read as seconds; name the column time_s, \
                          time_ms, or time_days for a spreadsheet's serial dates";
            notes.add(row.line, reason);
            1e3
        });
        Some(number * unit_ms).filter(|ms| ms.is_finite())
    }
}

/// Parses a date, a time of day, or both, into milliseconds. Without an offset it is UTC.
fn date_ms(text: &str) -> Option<f64> {
    // pandas writes a duration as `0 days 00:00:05`.
    let (days, text) = text.split_once(" days ").unwrap_or(("0", text));
    let Datetime { date, time, offset } =
        text.trim_end_matches(" UTC").replace('/', "-").parse().ok()?;

    let mut ms = f64::from(days.parse::<u32>().ok()?) * DAY_MS;
    if let Some(date) = date {
        let month = date.month.try_into().ok()?;
        let date = ::time::Date::from_calendar_date(date.year.into(), month, date.day).ok()?;
        ms += date.midnight().assume_utc().unix_timestamp() as f64 * 1e3;
    }
    if let Some(time) = time {
        ms += f64::from(time.hour) * HOUR_MS + f64::from(time.minute) * MINUTE_MS;
        ms += f64::from(time.second.unwrap_or(0)) * 1e3
            + f64::from(time.nanosecond.unwrap_or(0)) / 1e6;
    }
    if let Some(Offset::Custom { minutes }) = offset {
        ms -= f64::from(minutes) * MINUTE_MS;
    }
    Some(ms)
}
