//! `debal cycles ID` and `debal group plan`, which show the leader's cycles and their prices.

use super::args::Target;
use super::books::exact_sat;
use super::filter::Rows;
use super::group::selection::Selection;
use super::routes::{describe, outcome, percent, sender};
use super::show::{list, number, right, sat, table, text, thousands};
use super::{CommandOutput, Failure, client, paid};
use crate::books::group::CYCLE_EVENT;
use crate::clock;
use crate::store::history::EventRow;
use crate::store::reader::signed;
use comfy_table::Cell;
use debal_text::wrapped;
use debal_web::ControlRequest;
use debal_web::words::{line, plain, span};
use serde_json::Value;

/// The maximum length of a name in a table, in characters.
const MAX_NAME_CHARS: usize = 12;

fn name_cell(name: &str) -> Cell {
    Cell::new(name.chars().take(MAX_NAME_CHARS).collect::<String>())
}

fn or_dash(figure: Option<String>) -> Cell {
    right(figure.unwrap_or_else(|| "-".to_owned()))
}

/// Formats a line with its label in a first column. Continuation lines are aligned with the text.
fn labelled(label: &str, text: &str) -> String {
    wrapped(&format!("{label:<10} {text}"), 11)
}

/// Runs `debal cycles ID`, where the id may be abbreviated. The history has this node's cycles, and
/// a running agent also knows the recent cycles of the other members.
pub(super) fn cycle(id: &str, options: &Rows) -> Result<CommandOutput, Failure> {
    let prefix = id.to_ascii_lowercase();
    let matches_id = |cycle: &Value| !prefix.is_empty() && text(cycle, "id").starts_with(&prefix);
    let is_wanted = |row: &EventRow| row.kind == CYCLE_EVENT && matches_id(&row.detail);

    let stored = paid::history_rows(&paid::records(&options.since)?, options, is_wanted)?;
    let mut found: Vec<Value> = stored.into_iter().map(|row| row.detail).collect();
    if let Ok(recent) =
        client::ask(&options.since.target, &ControlRequest::GroupCycles { last: None })
    {
        found.extend(list(&recent, "cycles").iter().filter(|cycle| matches_id(cycle)).cloned());
    }

    let Some(newest) = found.pop() else {
        let text = format!("no group cycle has the id {id:?}; `debal cycles` lists them");
        return Err(Failure::invalid(text));
    };
    if found.iter().any(|other| other["id"] != newest["id"]) {
        return Err(Failure::invalid(format!("several ids begin with {id:?}; give more digits")));
    }
    let text = details(&newest);
    Ok(CommandOutput::new(newest, text))
}

/// Describes what the leader has based a cycle's success probability on. The route is examined
/// before the `scorer` field, because older history rows name the graph neural network (GNN) as the
/// scorer of every cycle.
fn score_source(cycle: &Value) -> &'static str {
    let route = list(cycle, "route");
    let is_party = |hop: &Value| hop["member"] == true;
    let mut hops = route.iter().zip(route.iter().cycle().skip(1));

    if route.iter().all(is_party) {
        "the members' summaries"
    } else if hops.all(|(from, to)| is_party(from) || is_party(to)) {
        "the members' summaries, and a fixed chance that other nodes are online"
    } else if cycle["scorer"] == "model" {
        "the leader's GNN"
    } else {
        "the leader's observations or fallback prior"
    }
}

/// Describes the leader's score of a cycle that moves loans, and the channel that the cycle helps
/// most. It is `None` if the cycle has no such score.
pub(super) fn loan_score(cycle: &Value) -> Option<String> {
    let score = &cycle["loan_score"];
    let value = score["percent"].as_f64()? / 100.0;
    let forecast = match text(score, "forecast") {
        "gnn" => "by the GNN's forecast",
        "counts" => "by the members' counts",
        _ => "without a forecast",
    };
    Some(format!("{value:.1} {forecast}; helps {} most", text(score, "best_channel")))
}

fn hop_probability(hop: &Value) -> Option<String> {
    let source = match text(hop, "source") {
        "model" => " GNN",
        "fallback" => " prior",
        "observed" | "summary" => " known",
        _ => "",
    };
    Some(percent(hop["probability_ppm"].as_u64()?) + source)
}

fn details(cycle: &Value) -> String {
    let time = clock::date_time(number(cycle, "unix_ms"));
    let source = score_source(cycle);
    let probability = percent(number(cycle, "probability_ppm"));
    let reason = cycle["reason"].as_str().map(|reason| format!(": {}", line(reason)));

    let mut out = labelled("cycle", text(cycle, "id"));
    out += &labelled("planned", &format!("{time} UTC, in epoch {}", number(cycle, "epoch")));
    out += &labelled("amount", &format!("{} sat", sat(number(cycle, "amount_msat"))));
    out += &labelled("scored", &format!("probability {probability}, by {source}"));
    out.extend(loan_score(cycle).map(|score| labelled("loan score", &score)));
    out += &labelled("outcome", &(outcome(cycle) + &reason.unwrap_or_default()));

    let hops = list(cycle, "route");
    if !hops.is_empty() {
        out += &format!("\n{}\n", hop_table(hops));
        out += "A hop's probability is this node's own estimate when the plan arrived.\n";
    }
    if hops.iter().any(|hop| hop["share_msat"].is_u64()) {
        let fees = exact_sat(signed(number(cycle, "external_fee_msat")));
        out += &format!("\n{}\n", party_table(hops));
        let sum =
            format!("The shares pay for the prices, and for {fees} sat of fees to other nodes.");
        out += &wrapped(&sum, 0);
    }
    out
}

fn hop_table(hops: &[Value]) -> String {
    let mut rows = table(&["from", "to", "channel", "fee sat", "ppm", "probability"]);
    for (hop, next) in hops.iter().zip(hops.iter().cycle().skip(1)) {
        let fee_msat = hop["fee_msat"].as_u64();
        let amount_msat = number(hop, "amount_msat");
        let rate_ppm = |msat: u64| {
            msat.saturating_mul(1_000_000).saturating_add(amount_msat / 2).checked_div(amount_msat)
        };
        let is_offered = hop["member"] == true || next["member"] == true;
        let probability = hop_probability(hop);

        rows.add_row([
            name_cell(&sender(hop)),
            name_cell(&sender(next)),
            Cell::new(text(hop, "channel")),
            or_dash(fee_msat.map(|msat| exact_sat(signed(msat)))),
            or_dash(fee_msat.and_then(rate_ppm).map(thousands)),
            or_dash(probability.or_else(|| is_offered.then(|| "offered".to_owned()))),
        ]);
    }
    rows.trim_fmt()
}

fn party_table(hops: &[Value]) -> String {
    let mut rows = table(&["party", "role", "price sat", "share sat", "net cost sat"]);
    for (index, hop) in hops.iter().enumerate().filter(|(_, hop)| hop["member"] == true) {
        let price_msat = signed(number(hop, "price_msat"));
        let share_msat = signed(number(hop, "share_msat"));
        rows.add_row([
            name_cell(&sender(hop)),
            Cell::new(if index == 0 { "opener" } else { "forwarder" }),
            right(exact_sat(price_msat)),
            right(exact_sat(share_msat)),
            right(exact_sat(share_msat.saturating_sub(price_msat))),
        ]);
    }
    rows.trim_fmt()
}

/// Runs `debal group plan`.
pub(super) fn epoch(target: &Target, group: &Selection) -> Result<CommandOutput, Failure> {
    let plan = group.send(target, &ControlRequest::GroupPlan { group: None })?;
    let remaining = span(number(&plan, "remaining_s"));
    let mut out = plan["label"].as_str().map(|label| labelled("group", label)).unwrap_or_default();
    out += &labelled("epoch", &format!("{}, ends in {remaining}", number(&plan, "epoch")));
    out += &labelled("leader", &plan["leader_alias"].as_str().map_or("none yet".to_owned(), plain));

    let members = list(&plan, "members");
    let has_bids = members.iter().any(|member| number(&member["offers"], "bid_sat") > 0);
    out += "\n";
    if has_bids || plan["lends"] != true {
        out += &format!("{}\n\n", offer_table(members));
    }

    let cycles: String = list(&plan, "cycles").iter().map(describe).collect();
    out += match (cycles.is_empty(), plan["planned"] == true) {
        (false, _) => "Cycles (* only forwards; `debal cycles ID` shows one):\n",
        (true, true) => "The leader has planned no cycle.\n",
        (true, false) => "No plan has arrived in this epoch yet.\n",
    };
    if let Some(reason) = plan["empty_reason"].as_str().filter(|_| cycles.is_empty()) {
        out += &wrapped(&format!("Reason: {reason}."), 2);
    }
    out += &cycles;

    if let loans @ [_, ..] = list(&plan, "loans") {
        out += &format!("\nLoans that these cycles have used:\n{}\n", loan_table(loans));
    }
    if let Some(limits) = plan["slowed_by"].as_str() {
        out += &wrapped(&format!("Note: {limits}."), 2);
    }
    for bid in list(&plan, "bids") {
        let channels: Vec<&str> = list(bid, "channels").iter().filter_map(Value::as_str).collect();
        out += &wrapped(&format!("{}: {}.", channels.join(", "), text(bid, "text")), 2);
    }
    Ok(CommandOutput::new(plan, out))
}

fn loan_table(loans: &[Value]) -> String {
    let mut rows = table(&["member", "channel", "lent sat"]);
    for loan in loans {
        let lent = right(thousands(number(loan, "lent_sat")));
        let member = name_cell(&plain(text(loan, "alias")));
        rows.add_row([member, Cell::new(text(loan, "channel")), lent]);
    }
    rows.trim_fmt()
}

fn offer_table(members: &[Value]) -> String {
    let mut rows = table(&["member", "bids sat", "highest ppm", "asks sat", "lowest ppm"]);
    for member in members {
        let figures = ["bid_sat", "highest_bid_ppm", "ask_sat", "lowest_ask_ppm"]
            .map(|field| or_dash(member["offers"][field].as_u64().map(thousands)));
        rows.add_row([name_cell(&plain(text(member, "alias")))].into_iter().chain(figures));
    }
    rows.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_cycle_of_loans_shows_its_score_and_its_best_channel() {
        let score = json!({ "percent": 320, "forecast": "gnn", "best_channel": "1x2x3" });
        let cycle = json!({ "loan_score": score });
        for shown in [details(&cycle), describe(&cycle)] {
            assert!(shown.contains("score 3.2 by the GNN's forecast; helps 1x2x3 most"), "{shown}");
        }
        assert_eq!(loan_score(&json!({ "loan_score": null })), None);
    }

    #[test]
    fn a_cycle_shows_each_hop_and_each_party_within_eighty_columns() {
        let hop = |alias: &str, fee_msat: u64, probability_ppm: Option<u32>| {
            json!({ "alias": alias, "channel": "912345x12345x1", "amount_msat": 9_000_000_000_u64,
                "fee_msat": fee_msat, "probability_ppm": probability_ppm })
        };
        let opener = json!({ "alias": "a very long alias of a member", "member": true,
            "channel": "1x1x1", "price_msat": 2_000, "share_msat": 27_002_000 });
        let route = [opener, hop("hub", 9_000_000, Some(830_000)), hop("shop", 18_000_000, None)];
        let shown = details(&json!({ "id": "f".repeat(64), "scorer": "model", "route": route,
            "probability_ppm": 800_000, "outcome": "stuck", "expiry_height": 912_400 }));
        let words = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in [
            "probability 80 %, by the leader's GNN",
            "expires at about block 912400",
            "hub shop 912345x12345x1 9,000.000 1,000 83 %",
            "18,000.000 2,000 offered",
            "opener 2.000 27,002.000 27,000.000",
        ] {
            assert!(words.contains(part), "{part}: {shown}");
        }
        assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
    }
}
