//! A group's cycles in `debal cycles`: route, probability and outcome, of failed attempts too.

use super::filter::Rows;
use super::{Failure, paid, show};
use crate::clock;
use crate::store::reader::{HistoryReader, Selection};
use debal_store::history::EventRow;
use debal_web::words::{line, plain, short};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The kind of the events that hold one cycle each.
pub(super) const EVENT_KIND: &str = "group_cycle";
/// Extra JSON fields of a cycle's row.
const DETAILS: [&str; 5] = ["route", "probability_ppm", "outcome", "role", "lone_cost_msat"];

/// This node's cycles that have ended, oldest first.
pub(super) struct GroupCycles(Vec<Value>);

impl GroupCycles {
    pub(super) fn read(
        records: &HistoryReader,
        asked: &Rows,
        selection: &Selection,
    ) -> Result<Self, Failure> {
        let ids: Vec<String> = selection.channels.iter().map(ToString::to_string).collect();
        let rows = paid::history_rows(records, asked, |row: &EventRow| {
            let over = |id: &String| row.detail["from"] == *id || row.detail["to"] == *id;
            row.kind == EVENT_KIND
                && (ids.is_empty() || ids.iter().any(over))
                && show::number(&row.detail, "amount_msat") >= selection.min_msat
        })?;
        // A stuck cycle is stored again when it ends; only its last state is shown.
        let mut seen = BTreeSet::new();
        let newest_first = rows.into_iter().rev().map(|row| row.detail);
        let mut cycles: Vec<Value> =
            newest_first.filter(|it| seen.insert(show::text(it, "id").to_owned())).collect();
        cycles.reverse();
        Ok(Self(cycles))
    }

    /// Adds the details to those rows of a JSON list that are group cycles.
    pub(super) fn add_details(&self, rows: &mut Value) {
        let by_id: BTreeMap<&str, &Value> =
            self.0.iter().map(|it| (show::text(it, "id"), it)).collect();
        for row in rows.as_array_mut().into_iter().flatten() {
            let Some(cycle) = by_id.get(show::text(row, "id")).copied() else { continue };
            DETAILS.into_iter().for_each(|field| row[field] = cycle[field].clone());
        }
    }

    /// A section for the terminal; empty without cycles.
    pub(super) fn text(&self) -> String {
        let cycles: String = self.0.iter().map(describe).collect();
        if cycles.is_empty() {
            cycles
        } else {
            format!("\nGroup cycles (* is not a member):\n{cycles}")
        }
    }
}

fn describe(cycle: &Value) -> String {
    let name = |hop: &Value| {
        let alias =
            Some(plain(hop["alias"].as_str().unwrap_or_default())).filter(|it| !it.is_empty());
        let mark = if hop["member"] == true { "" } else { "*" };
        alias.unwrap_or_else(|| short(show::text(hop, "node"))) + mark
    };
    let hops = cycle["route"].as_array().map_or(&[][..], Vec::as_slice);
    let route: Vec<String> = hops.iter().chain(hops.first()).map(name).collect();
    let saved_msat = cycle["lone_cost_msat"].as_i64().zip(cycle["cost_msat"].as_i64());
    let outcome = match (show::text(cycle, "outcome"), saved_msat) {
        ("committed", Some((lone, cost))) => {
            format!("settled, saved {} sat", super::books::exact_sat(lone.saturating_sub(cost)))
        }
        ("committed", None) => "settled".to_owned(),
        ("rolled_back", _) => "failed".to_owned(),
        (other, _) => plain(other),
    };
    let head = format!(
        "{}  {} sat, probability {} %, {outcome}",
        clock::date_time(show::number(cycle, "unix_ms")),
        show::sat(show::number(cycle, "amount_msat")),
        (show::number(cycle, "probability_ppm") + 5_000) / 10_000,
    );
    let details = [route.join(" -> "), line(cycle["reason"].as_str().unwrap_or_default())];
    let details = details.into_iter().filter(|text| !text.is_empty());
    details.fold(debal_text::wrapped(&head, 2), |all, it| {
        all + &debal_text::wrapped(&format!("  {it}"), 2)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_cycle_shows_its_route_its_probability_and_what_it_saved() {
        let route = [("ada", true), ("hub", false), ("bob", true)]
            .map(|(alias, member)| json!({ "alias": alias, "member": member }));
        let cycles = GroupCycles(vec![
            json!({ "id": "c1", "unix_ms": 0, "amount_msat": 90_000_000, "route": route,
                "probability_ppm": 826_000, "outcome": "committed", "cost_msat": 4_100, "lone_cost_msat": 31_100 }),
            json!({ "id": "c2", "route": [], "outcome": "rolled_back", "reason": "no liquidity" }),
        ]);
        let settled = "1970-01-01 00:00:00  90,000 sat, probability 83 %, settled, saved 27.000 sat\n  \
                       ada -> hub* -> bob -> ada\n";
        let text = cycles.text();
        assert!(text.contains(settled) && text.ends_with("failed\n  no liquidity\n"), "{text}");
        let mut rows = json!([{ "id": "c1" }, { "id": "refill" }]);
        cycles.add_details(&mut rows);
        assert_eq!(
            (&rows[0]["probability_ppm"], &rows[1]),
            (&json!(826_000), &json!({ "id": "refill" }))
        );
    }
}
