//! The group cycles in `debal cycles`, including failed ones, with their routes, probabilities and
//! outcomes.

use super::filter::Rows;
use super::{Failure, client, paid, show};
use crate::books::group::CYCLE_EVENT;
use crate::clock;
use crate::store::history::{EventRow, MoveKind, MoveRow};
use crate::store::reader::{HistoryReader, Selection};
use debal_protocol::cycles::limits::{ARRIVE_WITHIN_MS, START_WITHIN_MS};
use debal_web::ControlRequest;
use debal_web::words::{line, plain, short, span};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Extra JSON fields of a cycle's row.
const DETAILS: [&str; 5] = ["route", "probability_ppm", "outcome", "role", "lone_cost_msat"];

/// This node's cycles, oldest first.
#[derive(Default)]
pub(super) struct GroupCycles(Vec<Value>);

/// A row of `debal cycles --all`. For a cycle that is open or has failed, `moved` has amounts of 0.
pub(super) struct Attempt {
    pub(super) moved: MoveRow,
    pub(super) amount_msat: u64,
    pub(super) outcome: String,
    pub(super) reason: Option<String>,
}

impl GroupCycles {
    pub(super) fn read(
        records: &HistoryReader,
        options: &Rows,
        selection: &Selection,
        with_open: bool,
    ) -> Result<Self, Failure> {
        let ids: Vec<String> = selection.channels.iter().map(ToString::to_string).collect();
        let is_selected = |cycle: &Value| {
            let uses_channel = |id: &String| cycle["from"] == *id || cycle["to"] == *id;
            (ids.is_empty() || ids.iter().any(uses_channel))
                && show::number(cycle, "amount_msat") >= selection.min_msat
        };

        let is_wanted = |row: &EventRow| row.kind == CYCLE_EVENT && is_selected(&row.detail);
        let rows = paid::history_rows(records, options, is_wanted)?;
        let mut open = if with_open { open_cycles(options) } else { Vec::new() };
        open.retain(|cycle| {
            is_selected(cycle) && options.span().contains(&show::number(cycle, "unix_ms"))
        });

        // A stuck cycle is stored again when it ends; only its last state is shown.
        let mut seen = BTreeSet::new();
        let newest_first = rows.into_iter().map(|row| row.detail).chain(open).rev();
        let mut cycles: Vec<Value> =
            newest_first.filter(|cycle| seen.insert(show::text(cycle, "id").to_owned())).collect();
        cycles.reverse();
        Ok(Self(cycles))
    }

    fn by_id(&self) -> BTreeMap<&str, &Value> {
        self.0.iter().map(|cycle| (show::text(cycle, "id"), cycle)).collect()
    }

    /// Merges `moves`, the settled rebalances from the books, with the cycles that are open or have
    /// failed, oldest first.
    pub(super) fn attempts(&self, moves: Vec<MoveRow>) -> Vec<Attempt> {
        let settled = |moved: MoveRow| Attempt {
            amount_msat: super::books::amount_msat(&moved),
            outcome: "committed".to_owned(),
            reason: None,
            moved,
        };
        let unsettled = |cycle: &Value| Attempt {
            moved: MoveRow {
                transfer_id: show::text(cycle, "id").to_owned(),
                kind: MoveKind::Cycle,
                channel_in: show::text(cycle, "to").to_owned(),
                in_msat: 0,
                channel_out: show::text(cycle, "from").to_owned(),
                out_msat: 0,
                done_ms: show::number(cycle, "unix_ms"),
            },
            amount_msat: show::number(cycle, "amount_msat"),
            outcome: show::text(cycle, "outcome").to_owned(),
            reason: cycle["reason"].as_str().map(str::to_owned),
        };

        // A forwarder can have the opener's report before its node lists the forward. So every
        // cycle that is not booked yet is added, even one that is reported as settled.
        let booked: BTreeSet<String> = moves.iter().map(|row| row.transfer_id.clone()).collect();
        let without_move = self.0.iter().filter(|cycle| {
            cycle["cost_msat"].is_null() && !booked.contains(show::text(cycle, "id"))
        });
        let mut attempts: Vec<Attempt> =
            moves.into_iter().map(settled).chain(without_move.map(unsettled)).collect();
        attempts.sort_by_key(|attempt| attempt.moved.done_ms);
        attempts
    }

    /// Changes the amounts of each cycle's row to the planned amount, for display, and keeps their
    /// difference, which is the fee. A forwarder's real amounts are larger, because they include
    /// the fees of later hops.
    pub(super) fn show_planned_amounts(&self, moves: &mut [MoveRow]) {
        let by_id = self.by_id();
        for row in moves {
            let Some(cycle) = by_id.get(row.transfer_id.as_str()) else { continue };
            let own_msat = super::books::amount_msat(row);
            for msat in [&mut row.in_msat, &mut row.out_msat] {
                *msat = (*msat - own_msat).saturating_add(show::number(cycle, "amount_msat"));
            }
        }
    }

    /// Adds the details to those rows of a JSON list that are group cycles.
    pub(super) fn add_details(&self, rows: &mut Value) {
        let by_id = self.by_id();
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
            format!("\nGroup cycles (* only forwards; `debal cycles ID` shows one):\n{cycles}")
        }
    }
}

/// The cycles in flight, which only a running agent knows.
fn open_cycles(options: &Rows) -> Vec<Value> {
    let status = client::ask(&options.since.target, &ControlRequest::Status).unwrap_or_default();
    status["cycles"]["open_cycles"].as_array().cloned().unwrap_or_default()
}

/// The name of the node that sends a hop.
pub(super) fn sender(hop: &Value) -> String {
    match (hop["alias"].as_str().map(plain), hop["node"].as_str()) {
        (Some(alias), _) if !alias.is_empty() => alias,
        (_, Some(node)) if !node.is_empty() => short(node),
        _ => "?".to_owned(),
    }
}

/// Formats millionths as a percentage, rounded to a whole number.
pub(super) fn percent(ppm: u64) -> String {
    format!("{} %", ppm.saturating_add(5_000) / 10_000)
}

/// How a cycle ended, or for how long it has been open.
pub(super) fn outcome(cycle: &Value) -> String {
    // `lone_cost_msat` is the quote for the same rebalance without the group.
    let costs_msat = cycle["lone_cost_msat"].as_i64().zip(cycle["cost_msat"].as_i64());
    match (show::text(cycle, "outcome"), costs_msat) {
        ("committed", Some((quote_msat, cost_msat))) => {
            format!(
                "settled, {} sat below quote",
                super::books::exact_sat(quote_msat.saturating_sub(cost_msat))
            )
        }
        ("committed", None) => "settled".to_owned(),
        ("rolled_back", _) => "failed".to_owned(),
        (stage @ ("pending" | "stuck"), _) => {
            let age_s = clock::unix_ms().saturating_sub(show::number(cycle, "unix_ms")) / 1_000;
            // The opener reports the outcome within this time, even if the cycle is stuck. So a
            // cycle that is still pending afterwards means that the report is missing.
            if stage == "pending" && age_s > (START_WITHIN_MS + ARRIVE_WITHIN_MS) / 1_000 {
                return format!("no report for {}", span(age_s));
            }

            let expiry = cycle["expiry_height"].as_u64();
            let expiry = expiry.map(|height| format!(", expires at about block {height}"));
            format!("{stage} for {}{}", span(age_s), expiry.unwrap_or_default())
        }
        (other, _) => plain(other),
    }
}

/// Formats a cycle for the terminal: its outcome, its route, and any score or reason. A `*` marks a
/// node that is no party to the cycle, and only forwards it.
pub(super) fn describe(cycle: &Value) -> String {
    let name = |hop: &Value| sender(hop) + if hop["member"] == true { "" } else { "*" };
    let hops = show::list(cycle, "route");
    let route: Vec<String> = hops.iter().chain(hops.first()).map(name).collect();
    let heading = format!(
        "{}  {} sat, probability {}, {}",
        clock::date_time(show::number(cycle, "unix_ms")),
        show::sat(show::number(cycle, "amount_msat")),
        percent(show::number(cycle, "probability_ppm")),
        outcome(cycle),
    );

    let id: String = show::text(cycle, "id").chars().take(8).collect();
    let mut out = debal_text::wrapped(&heading, 2);
    out += &debal_text::wrapped(format!("  {id}  {}", route.join(" -> ")).trim_end(), 12);
    if let Some(score) = super::plan::loan_score(cycle) {
        out += &debal_text::wrapped(&format!("  score {score}"), 2);
    }
    if let Some(reason) = cycle["reason"].as_str() {
        out += &debal_text::wrapped(&format!("  {}", line(reason)), 2);
    }
    out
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
        let settled = "1970-01-01 00:00:00  90,000 sat, probability 83 %, settled, \
                       27.000 sat below\n  quote\n  \
                       c1  ada -> hub* -> bob -> ada\n";
        let text = cycles.text();
        assert!(
            text.contains(settled) && text.ends_with("failed\n  c2\n  no liquidity\n"),
            "{text}"
        );
        let mut rows = json!([{ "id": "c1" }, { "id": "refill" }]);
        cycles.add_details(&mut rows);
        assert_eq!(
            (&rows[0]["probability_ppm"], &rows[1]),
            (&json!(826_000), &json!({ "id": "refill" }))
        );
    }
}
