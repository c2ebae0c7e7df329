//! The options of the history commands, which select a period and filter its rows.
//!
//! Each command has only the filters that apply to its rows, so that none is silently ignored.

use super::Failure;
use super::args::Target;
use super::show::thousands;
use crate::clock;
use clap::{Args, Subcommand};
use debal_types::DAY_MS;
use std::ops::Range;
use std::path::PathBuf;
use time::{Date, Month};

/// The maximum number of rows in a table or in JSON, which take about 1 kB of memory each.
const MAX_ROWS: usize = 200_000;
const MAX_CSV_ROWS: usize = 5_000_000;

/// Parses an amount, or a number as a spreadsheet writes it (`1.5E+06`).
fn parse_min_sat(word: &str) -> Result<u64, debal_text::amount::AmountError> {
    debal_text::whole(word).or_else(|_| debal_text::amount::sat(word))
}

/// The commands that read the history, whether or not the agent is running.
#[derive(Debug, Subcommand)]
pub enum HistoryCommand {
    /// List forwards and rebalances, or the node's own payments.
    Payments {
        /// Only payments of this direction; sent and received include the node's own.
        #[arg(long, value_parser = ["sent", "received", "forwarded"])]
        direction: Option<String>,
        /// Only failed payments.
        #[arg(long)]
        failed: bool,
        /// Only payments of at least this amount.
        #[arg(long, value_name = "SAT", value_parser = parse_min_sat)]
        min_sat: Option<u64>,
        #[command(flatten)]
        rows: Rows,
    },
    /// List forwards with their incoming and outgoing channels.
    Forwards(Moves),
    /// List cycles and circular payments, or show one cycle.
    Cycles {
        /// Show this group cycle's hops, prices and shares. The start of its id is enough.
        #[arg(conflicts_with_all = ["kind", "channel", "min_sat", "last", "csv", "all"])]
        id: Option<String>,
        /// Only group cycles, or only this node's circular payments.
        #[arg(long, value_parser = ["cycle", "rebalance"])]
        kind: Option<String>,
        /// Add open and failed cycles to --json and --csv. The table always has them.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        moves: Moves,
    },
    /// List all other recorded events.
    Events {
        /// Only event kinds with this prefix, such as fee or channel_opened.
        #[arg(long)]
        kind: Option<String>,
        /// Only events about this channel, or about the channels of this peer (alias or key).
        #[arg(long)]
        channel: Option<String>,
        #[command(flatten)]
        rows: Rows,
    },
    /// Show earnings, costs and yield, by channel or by month.
    Profit(super::profit::Args),
    /// Sum up every change of the node's funds, or export them.
    Statement(super::profit::Scope),
}

/// The length of the period, the output format, and the location of the history.
#[derive(Debug, Args)]
pub struct Since {
    /// Number of days to include.
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    pub days: u32,
    /// Print CSV, with full ids and amounts in msat.
    #[arg(long)]
    pub csv: bool,
    #[arg(from_global)]
    pub json: bool,
    /// State directory of `debal rebalance`, if it is not the default.
    #[arg(long, value_name = "DIR")]
    #[arg(value_parser = super::args::home_path())]
    pub state_dir: Option<PathBuf>,
    #[command(flatten)]
    pub target: Target,
}

/// A period in calendar days.
#[derive(Debug, Args)]
pub struct Days {
    /// First day to include, in UTC: 2026-01-01.
    #[arg(long = "since", value_name = "DAY", value_parser = parse_day_ms, conflicts_with = "days")]
    pub first_day_ms: Option<u64>,
    /// Last day to include, in UTC.
    #[arg(long = "until", value_name = "DAY", value_parser = parse_day_ms)]
    pub last_day_ms: Option<u64>,
}

/// The options that select the rows of a list.
#[derive(Debug, Args)]
pub struct Rows {
    #[command(flatten)]
    pub period: Days,
    /// Only the N most recent rows.
    #[arg(long, value_name = "N")]
    pub last: Option<usize>,
    #[command(flatten)]
    pub since: Since,
}

/// The options that select forwards, cycles and circular payments.
#[derive(Debug, Args)]
pub struct Moves {
    /// Only this incoming or outgoing channel, or the channels of this peer (alias or key).
    #[arg(long)]
    pub channel: Option<String>,
    /// Only rows of at least this amount.
    #[arg(long, value_name = "SAT", value_parser = parse_min_sat)]
    pub min_sat: Option<u64>,
    #[command(flatten)]
    pub rows: Rows,
}

/// Parses a date, and returns the start of that day in Unix milliseconds.
pub(super) fn parse_day_ms(text: &str) -> Result<u64, String> {
    let start_s = || {
        let [year, month, day] = text.split('-').collect::<Vec<_>>()[..] else { return None };
        let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
        let date = Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()?;
        u64::try_from(date.midnight().as_utc().unix_timestamp()).ok()
    };
    start_s()
        .map(|s| s * 1_000)
        .ok_or_else(|| "invalid date; expected a date such as 2026-01-31".to_owned())
}

impl Days {
    /// The period in Unix milliseconds. Without a first day, its length is that of `--days`.
    pub fn span(&self, since: &Since) -> Range<u64> {
        self.span_of(since.days)
    }

    /// The period in Unix milliseconds. Without a first day, its length is `days`.
    pub(crate) fn span_of(&self, days: u32) -> Range<u64> {
        let end_ms = self.last_day_ms.map_or(u64::MAX, |ms| ms.saturating_add(DAY_MS));
        let start_ms = end_ms.min(clock::unix_ms()).saturating_sub(u64::from(days) * DAY_MS);
        self.first_day_ms.unwrap_or(start_ms)..end_ms
    }
}

impl Rows {
    /// The selected period, in Unix milliseconds.
    pub fn span(&self) -> Range<u64> {
        self.period.span(&self.since)
    }

    /// Whether the rows are printed as they are read, without a limit.
    pub const fn is_export(&self) -> bool {
        (self.since.csv || self.since.json) && self.last.is_none()
    }

    /// The most rows that the output format allows.
    fn max_rows(&self) -> usize {
        if self.since.csv && !self.since.json { MAX_CSV_ROWS } else { MAX_ROWS }
    }

    /// The number of rows to read: one more than the format allows, to notice that there are too
    /// many.
    pub fn limit(&self) -> usize {
        self.last.unwrap_or(usize::MAX).min(self.max_rows() + 1)
    }

    /// Keeps the newest of `rows`, which are sorted oldest first. Fails if too many remain.
    pub fn newest<R>(&self, mut rows: Vec<R>) -> Result<Vec<R>, Failure> {
        rows.drain(..rows.len().saturating_sub(self.limit()));
        if rows.len() <= self.max_rows() {
            return Ok(rows);
        }
        Err(Failure::invalid(format!(
            "more than {} rows match; narrow them with --days, --since, --until or --last \
             (--csv prints up to {})",
            thousands(self.max_rows() as u64),
            thousands(MAX_CSV_ROWS as u64)
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{CommandFactory, FromArgMatches, Parser};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        rows: Rows,
    }

    #[test]
    fn both_days_are_included_and_an_invalid_date_is_refused() {
        let span = |words: &str| {
            let json = clap::Arg::new("json").long("json").action(clap::ArgAction::SetTrue);
            let matches = Line::command().arg(json).try_get_matches_from(words.split(' ')).ok()?;
            Some(Line::from_arg_matches(&matches).unwrap().rows.span())
        };
        let leap_day = 1_709_164_800_000..1_709_251_200_000;
        assert_eq!(span("x --since 2024-02-29 --until 2024-02-29"), Some(leap_day.clone()));
        assert_eq!(span("x --days 1 --until 2024-02-29"), Some(leap_day));
        for wrong in ["2025-02-29", "01/02/2024", "2024-02-29 --days 3"] {
            assert_eq!(span(&format!("x --since {wrong}")), None, "{wrong}");
        }
    }
}
