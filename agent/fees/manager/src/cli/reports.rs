//! `debal fees status` and `report`: print recent fee changes, and what the channels have earned.
//!
//! Both only read the history, so they need no node and work while a daemon writes.

use crate::cli::Output;
use crate::cli::access::now_s;
use crate::cli::args::{HistoryFile, ReportFormat};
use crate::history::{Change, Earning, FeeHistory, Policy};
use crate::section_reports;
use comfy_table::{Cell, CellAlignment, Table, presets};
use debal_fees::learn::DAY_S;
use debal_text::Failure;
use debal_text::csv::Field;
use debal_types::ChannelId;
use serde_json::json;
use std::path::Path;

/// The number of recent changes that `status` shows.
const RECENT_CHANGES: u32 = 20;

/// Opens a history for reading.
pub fn open(history_file: &HistoryFile) -> Result<FeeHistory, Failure> {
    FeeHistory::open_read_only(&history_file.history).map_err(|error| {
        Failure::failed(format!("{error}; `debal fees apply` creates it")).with_kind("history")
    })
}

/// The format that matches a file's extension.
pub(crate) fn format_of(path: Option<&Path>) -> Option<ReportFormat> {
    match path?.extension()?.to_str()? {
        "json" => Some(ReportFormat::Json),
        "csv" => Some(ReportFormat::Csv),
        _ => None,
    }
}

/// A table of 80 columns.
pub fn table(heads: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_width(80).set_header(heads);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table
}

/// A right-aligned cell.
pub fn right(text: impl ToString) -> Cell {
    Cell::new(text).set_alignment(CellAlignment::Right)
}

/// Prints the recent earnings, failed forwards and fee changes.
pub fn status(history_file: &HistoryFile, as_json: bool) -> Result<Output, Failure> {
    let history = open(history_file)?;
    let now_s = now_s();
    let end_day = now_s.div_euclid(DAY_S) + 1;
    let open = history.open_changes()?;
    let recent = history.confirmed_since(now_s - 7 * DAY_S, RECENT_CHANGES)?;
    let refused = history.refused_since(now_s - 7 * DAY_S, RECENT_CHANGES)?;

    let earned = |days: i64| -> Result<i64, Failure> {
        let rows = history.earnings(end_day - days, end_day)?;
        Ok(rows.iter().map(|row| row.fee_msat).sum())
    };
    let sums = [earned(1)?, earned(7)?, earned(30)?];
    let (failed_forwards, monitored) = failures(&history, now_s)?;
    let read_s = history.last_read_s()?;

    if as_json {
        let [day, week, month] = sums;
        let earned = json!({"day_msat": day, "week_msat": week, "month_msat": month});
        let failed_forwards = json!({"forwards_7d": failed_forwards, "heard_percent": monitored});
        let value = json!({
            "open_changes": open,
            "changes_7d": recent,
            "refused_7d": refused,
            "earned": earned,
            "failed": failed_forwards,
            "read_unix_s": read_s,
        });
        return Ok(Output { text: format!("{value}\n"), notes: String::new(), code: 0 });
    }

    let [day, week, month] = sums.map(|msat| msat / 1_000);
    let mut text =
        format!("earned        {day} sat today, {week} sat in 7 days, {month} sat in 30 days\n");
    if let Some(read_s) = read_s {
        text += &format!("as of         {}\n", age(read_s, now_s));
    }
    for change in &refused {
        let channel = ChannelId(change.channel);
        text += &format!("refused       {} ppm for {channel}\n", change.new.fee_ppm);
    }
    text += &format!("open changes  {}", open.len());
    text +=
        if open.is_empty() { "\n" } else { ": the next run checks whether they were applied\n" };
    text += &format!(
        "failed        {failed_forwards} forwards in 7 days (monitored {monitored} % of the time)\n"
    );

    if recent.is_empty() {
        text += "\nNo fee changed in the last 7 days.\n";
        return Ok(Output { text, notes: String::new(), code: 0 });
    }

    let rows = changes_table(&recent, now_s);
    text += &format!("\nLatest changes in the last 7 days:\n{rows}\n");
    Ok(Output { text, notes: String::new(), code: 0 })
}

fn changes_table(changes: &[Change], now_s: i64) -> Table {
    let mut rows = table(&["channel", "hours ago", "by", "ppm", "inbound ppm"]);
    for change in changes {
        let hours = (now_s - change.ended_s.unwrap_or(now_s)) / 3_600;
        let Change { old, new, .. } = change;
        let old_to_new = |value: fn(&Policy) -> i64| match old {
            Some(old) => format!("{} -> {}", value(old), value(new)),
            None => format!("unknown -> {}", value(new)),
        };
        let is_status_change =
            old.is_some_and(|old| old.fee_ppm == new.fee_ppm && old.disabled != new.disabled);
        rows.add_row(vec![
            Cell::new(ChannelId(change.channel)),
            right(hours),
            Cell::new(change.origin.name()),
            Cell::new(match (is_status_change, new.disabled) {
                (true, true) => "disabled".to_owned(),
                (true, false) => "enabled".to_owned(),
                (false, _) => old_to_new(|policy| policy.fee_ppm),
            }),
            Cell::new(old_to_new(|policy| policy.inbound_fee_ppm)),
        ]);
    }
    rows
}

/// Says how old the figures are. They come from the forwards that the last run copied from the
/// node, at `read_s`.
fn age(read_s: i64, now_s: i64) -> String {
    let minutes = now_s.saturating_sub(read_s).max(0) / 60;
    format!("the last run, {minutes} min ago; `debal profit` reads the node now")
}

/// The number of failed forwards in the last seven days, and the percentage of that time in which
/// they were monitored.
fn failures(history: &FeeHistory, now_s: i64) -> Result<(i64, i64), crate::history::HistoryError> {
    let since_s = now_s - 7 * DAY_S;
    let monitored: i64 = history.watched_since(since_s)?.iter().map(|span| span.length_s()).sum();
    let failed = history.failed_from(since_s.div_euclid(DAY_S) + 1)?;
    Ok((failed, 100 * monitored.min(7 * DAY_S) / (7 * DAY_S)))
}

/// Prints each channel's earnings in the last `days`, or writes them to the file `output`.
pub fn report(
    history_file: &HistoryFile,
    days: u32,
    format: ReportFormat,
    output: Option<&Path>,
) -> Result<Output, Failure> {
    let history = open(history_file)?;
    let now_s = now_s();
    let end = now_s.div_euclid(DAY_S) + 1;
    let earned = history.earnings(end - i64::from(days), end)?;
    let since_s = (end - i64::from(days)) * DAY_S;
    let sections = || section_reports(&history, since_s);

    let read_s = history.last_read_s()?;
    let as_of = match read_s {
        Some(read_s) => format!("as of {}\n", age(read_s, now_s)),
        None => "no run has read the node yet; `debal profit` reads it now\n".to_owned(),
    };

    let text = match format {
        ReportFormat::Json => {
            let value = json!({
                "days": days,
                "channels": earned,
                "sections": sections()?,
                "read_unix_s": read_s,
            });
            format!("{value}\n")
        }
        ReportFormat::Csv => csv(&earned),
        ReportFormat::Table => {
            earnings_table(&earned, days) + &as_of + &crate::cli::sections::text(&sections()?)
        }
    };

    let Some(path) = output else {
        // CSV has no place for the age, so it goes to the error stream.
        let notes = if format == ReportFormat::Csv { as_of } else { String::new() };
        return Ok(Output { text, notes, code: 0 });
    };
    std::fs::write(path, text)
        .map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
    let text = format!("{} channels reported in {}\n{as_of}", earned.len(), path.display());
    Ok(Output { text, notes: String::new(), code: 0 })
}

fn csv(earned: &[Earning]) -> String {
    let header = ["channel", "scid", "out_count", "out_msat", "fee_msat", "in_count", "in_msat"];
    let row = |row: &Earning| {
        let ids = [
            Field::Number(row.channel.to_string()),
            Field::Text(ChannelId(row.channel).to_string()),
        ];
        let sums = [row.out_count, row.out_msat, row.fee_msat, row.in_count, row.in_msat];
        ids.into_iter().chain(sums.map(|sum| Field::Number(sum.to_string()))).collect()
    };
    debal_text::csv::write(&header, earned.iter().map(row))
}

fn earnings_table(earned: &[Earning], days: u32) -> String {
    let mut rows = table(&["channel", "out", "out sat", "earned sat", "ppm", "in", "in sat"]);
    for row in earned {
        let ppm = row.fee_msat.saturating_mul(1_000_000).checked_div(row.out_msat);
        rows.add_row(vec![
            Cell::new(ChannelId(row.channel)),
            right(row.out_count),
            right(row.out_msat / 1_000),
            right(row.fee_msat / 1_000),
            right(ppm.map_or_else(|| "-".to_owned(), |ppm| ppm.to_string())),
            right(row.in_count),
            right(row.in_msat / 1_000),
        ]);
    }
    let sum: i64 = earned.iter().map(|row| row.fee_msat).sum();
    format!("{rows}\n\n{} sat in {days} days over {} channels\n", sum / 1_000, earned.len())
}
