//! `debal swaps`, and the lines about swaps in other commands.

use super::args::Target;
use super::show::{number, right, table, text, thousands};
use super::{Failure, Shown, client};
use crate::api::Op;
use comfy_table::Cell;
use debal_text::wrapped;
use serde_json::{Value, json};

/// Rows of the table; CSV and JSON have all.
const NEWEST: usize = 30;
/// All are numbers, hex or our own words, so none needs quotes.
const FIELDS: [&str; 8] =
    ["since", "hash", "channel", "peer", "role", "amount_sat", "fee_sat", "stage"];

fn each(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn list(target: &Target, csv: bool) -> Result<Shown, Failure> {
    let (audit, status) = (client::ask(target, &Op::Audit)?, client::ask(target, &Op::Status)?);
    let (rows, drained) = (each(&audit["swaps"]), each(&status["swaps"]["drained"]));
    let json = json!({ "swaps": rows, "drained": drained });
    if csv {
        let line = |row: &Value| FIELDS.map(|it| row[it].to_string().replace('"', "")).join(",");
        let lines = [FIELDS.join(",")].into_iter().chain(rows.iter().map(line));
        return Ok(Shown::new(json, lines.map(|line| line + "\n").collect()));
    }
    let mut out = match rows {
        [] if status["swaps"].is_null() => "Swaps are off (swaps.enabled).\n".to_owned(),
        [] => "No swaps yet.\n".to_owned(),
        _ => newest(rows),
    };
    for channel in drained {
        let (id, sat) = (text(channel, "channel"), thousands(number(channel, "lacks_sat")));
        out += &wrapped(&format!("{id} lacks {sat} sat: {}", text(channel, "why")), 2);
    }
    Ok(Shown::new(json, out))
}

fn newest(rows: &[Value]) -> String {
    let mut shown = table(&["block", "channel", "peer", "as", "amount sat", "fee sat", "state"]);
    for row in rows.iter().rev().take(NEWEST).rev() {
        shown.add_row([
            right(number(row, "since").to_string()),
            Cell::new(text(row, "channel")),
            Cell::new(text(row, "peer").get(..8).unwrap_or("-")),
            Cell::new(text(row, "role")),
            right(thousands(number(row, "amount_sat"))),
            right(thousands(number(row, "fee_sat"))),
            Cell::new(text(row, "stage")),
        ]);
    }
    let fees = rows.iter().map(|row| number(row, "fee_sat")).fold(0, u64::saturating_add);
    format!("{shown}\n{} in all, {} sat to miners\n", rows.len(), thousands(fees))
}

/// How many swaps of an audit have not ended.
pub(super) fn unfinished(audit: &Value) -> usize {
    each(&audit["swaps"]).iter().filter(|row| row["outcome"].is_null()).count()
}

/// A line for each open swap of a status.
pub(super) fn open(status: &Value) -> String {
    let line = |row: &Value| {
        let by = row["back_by"].as_u64().map(|block| format!("; be back by block {block}"));
        let (sat, by) = (thousands(number(row, "amount_sat")), by.unwrap_or_default());
        format!("swap         {sat} sat on {}, {}{by}\n", text(row, "channel"), text(row, "stage"))
    };
    let held_up = status["swaps"]["error"].as_str();
    let held_up = held_up.map(|error| wrapped(&format!("A swap is held up: {error}"), 2));
    each(&status["swaps"]["open"]).iter().map(line).chain(held_up).collect()
}
