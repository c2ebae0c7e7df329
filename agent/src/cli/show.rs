//! Answers for people: tables of at most 80 columns, units in every head, thousands separated.
//!
//! Nothing here may colour, move the cursor or guess the terminal: output may go to a file.

pub(crate) use debal_liquidity::fee_text as fee;
pub use debal_liquidity::thousands;

use comfy_table::{Cell, CellAlignment, ContentArrangement, Table, presets};
use debal_liquidity::status::Status;
use debal_web::words::{line, plain};
use serde::Deserialize;
use serde_json::Value;
use std::fmt::Write as _;

pub(crate) fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or("-")
}

pub(crate) fn number(value: &Value, field: &str) -> u64 {
    value[field].as_u64().unwrap_or(0)
}

/// An amount in sat, rounded down.
pub(crate) fn sat(msat: u64) -> String {
    thousands(msat / 1_000)
}

/// An identity, shortened.
pub(crate) fn short(hex: &str) -> String {
    match (hex.get(..8), hex.get(hex.len().saturating_sub(4)..)) {
        (Some(head), Some(tail)) if hex.len() > 16 => format!("{head}..{tail}"),
        _ => hex.to_owned(),
    }
}

pub(crate) fn percent(part: u64, whole: u64) -> String {
    let ppm = debal_types::Msat(part).ppm_of(debal_types::Msat(whole));
    ppm.map_or_else(|| "-".to_owned(), |ppm| format!("{} %", ppm / 10_000))
}

pub(crate) fn table(heads: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_content_arrangement(ContentArrangement::Dynamic).set_width(80).set_header(heads);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    if let Some(last) = table.column_iter_mut().last() {
        last.set_padding((0, 0));
    }
    table
}

pub(crate) fn right(text: String) -> Cell {
    Cell::new(text).set_alignment(CellAlignment::Right)
}

/// A label and a sentence in lines of at most 80 columns.
pub(super) fn indented(indent: usize, label: &str, text: &str) -> String {
    debal_text::wrapped(&format!("{label:<indent$} {text}"), indent + 1)
}

/// The liquidity manager's lines in a version 1 network, which has no to-do list.
fn manager_lines(answer: &Value) -> String {
    let status = Status::deserialize(answer).unwrap_or_default();
    let mut out = answer.get("mode").map(|_| super::status::mode_line(&status)).unwrap_or_default();
    for error in status.missing_permissions.iter().chain(&status.trouble) {
        out += &indented(12, "error", &line(error));
    }
    out += &super::status::stale_line(&status);
    for warning in &status.warnings {
        out += &indented(12, "warning", &line(warning));
    }
    if let waiting @ 1.. = status.waiting {
        let _ = writeln!(out, "approvals    {waiting} pending; `debal approvals` lists them");
    }
    for htlc in status.hanging.iter().map(|stuck| &stuck.htlc) {
        let blocks = htlc.expiry.saturating_sub(status.height.unwrap_or(0));
        let amount = sat(htlc.amount_msat);
        let text = format!("{amount} sat in {}; force close in {blocks} blocks", htlc.channel);
        out += &indented(12, "stuck HTLC", &text);
    }
    out + &super::status::cost_lines(&status)
}

/// `debal status` in a version 1 network.
#[must_use]
pub fn status(status: &Value) -> String {
    let mut out = String::new();
    let leader = status["leader"].as_str().map_or_else(
        || "none yet".to_owned(),
        |leader| format!("{} (epoch {})", short(leader), number(status, "leader_epoch")),
    );
    let on = if status["rebalancing"].as_bool().unwrap_or(false) { "on" } else { "off" };
    let _ = writeln!(out, "node         {}", text(status, "node"));
    if let Some(alias) = status["alias"].as_str() {
        let _ = writeln!(out, "alias        {}", plain(alias));
    }
    for address in status["addresses"].as_array().into_iter().flatten() {
        // Longer than a terminal is wide, but in the form that others paste into `bootstrap`.
        let address = address.as_str().unwrap_or_default();
        let _ = writeln!(out, "reachable    {}@{address}", text(status, "node"));
    }
    let _ = writeln!(out, "epoch        {}   leader {leader}", number(status, "epoch"));
    let _ = writeln!(
        out,
        "members      {}   peers connected {}",
        number(status, "members"),
        number(status, "peers")
    );
    let _ = writeln!(out, "rebalancing  {on}, {}", need(text(status, "request")));
    if let Some(epoch) = status["leaves_in_epoch"].as_u64() {
        let _ = writeln!(out, "roster       this node leaves in epoch {epoch}");
    } else if status["on_roster"] == false {
        let _ = writeln!(out, "roster       this node is not a member; see `debal roster`");
    }
    prices_line(&mut out, status);
    out += &legs(status);
    out += &open_swaps(status);
    out += &manager_lines(status);
    let deciders = status["deciders"].as_object().into_iter().flatten();
    let deciders: Vec<String> =
        deciders.map(|(by, ends)| format!("{by} for {}", count(ends, "channel"))).collect();
    if !deciders.is_empty() {
        let _ = writeln!(out, "policy       {}", deciders.join(", "));
    }
    // Only the ledger, which has no chain, routes by this estimate.
    if status["height"].is_null() {
        let _ = writeln!(out, "routes       scored by the {}", text(status, "payments_scored_by"));
    }
    let channels = status["channels"].as_array().map_or(&[][..], Vec::as_slice);
    if channels.is_empty() {
        out.push_str("\nNo channels yet.\n");
        return out;
    }
    let _ = writeln!(out, "{}", channel_table(status));
    out
}

pub(crate) fn peer_name(channel: &Value) -> String {
    match channel["alias"].as_str().map(plain).filter(|alias| !alias.is_empty()) {
        Some(alias) => alias.chars().take(20).collect(),
        None => text(channel, "peer").get(..8).unwrap_or("-").to_owned(),
    }
}

pub(crate) fn channel_table(of: &Value) -> Table {
    let channels = of["channels"].as_array().into_iter().flatten();
    let with_fees = channels.clone().any(|channel| channel["fee_ppm"].is_i64());
    let mut rows = if with_fees {
        table(&["channel", "peer", "capacity sat", "outbound", "our ppm", "peer ppm", "state"])
    } else {
        table(&["channel", "peer", "capacity sat", "outbound sat", "out", "state"])
    };
    for channel in channels {
        let (capacity, local) = (number(channel, "capacity_msat"), number(channel, "local_msat"));
        let frozen = channel["frozen"].as_bool().unwrap_or(false);
        let up = channel["peer_up"].as_bool().unwrap_or(false);
        let locks = number(channel, "locked_msat") > 0;
        let state = match (frozen, up, locks) {
            (true, _, _) => "frozen",
            (_, false, _) if channel["active"] == true => "no agent",
            (_, false, _) => "offline",
            (_, _, true) => "HTLCs",
            _ => "active",
        };
        let rate = |field: &str| channel[field].as_u64().map_or_else(|| "-".to_owned(), thousands);
        let (mut peer, mut figures) = (peer_name(channel), vec![sat(capacity)]);
        if with_fees {
            peer = peer.chars().take(12).collect();
            figures.extend([percent(local, capacity), rate("fee_ppm"), rate("peer_fee_ppm")]);
        } else {
            figures.extend([sat(local), percent(local, capacity)]);
        }
        let names = [Cell::new(text(channel, "channel")), Cell::new(peer)].into_iter();
        rows.add_row(names.chain(figures.into_iter().map(right)).chain([Cell::new(state)]));
    }
    rows
}

/// Whether the node asks others for liquidity, and which threshold says so.
fn need(request: &str) -> String {
    let why = match request {
        "none" => return "needs no liquidity".to_owned(),
        "kappa" => "total outbound liquidity is low",
        "theta" => "a channel is nearly empty or full",
        "tau" => "a channel will soon be empty",
        other => return format!("needs liquidity: {other}"),
    };
    format!("needs liquidity: {why}")
}

/// A number of things: `1 hop`, `3 hops`.
fn count(number: &Value, thing: &str) -> String {
    let number = number.as_u64().unwrap_or(0);
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

/// Open legs, and by when the agent must be back to claim them; empty without any.
#[must_use]
pub fn legs(status: &Value) -> String {
    let legs = status["legs"].as_array().map_or(&[][..], Vec::as_slice);
    if legs.is_empty() {
        return String::new();
    }
    let amounts = legs.iter().filter(|leg| leg["side"] == "incoming");
    let at_stake: u64 = amounts.map(|leg| number(leg, "amount_msat")).sum();
    let mut out = format!("legs         {} open, {} sat to claim\n", legs.len(), sat(at_stake));
    let first = legs.iter().filter(|leg| leg["back_by"].is_u64());
    if let Some(leg) = first.min_by_key(|leg| number(leg, "back_by")) {
        let minutes = number(leg, "back_in_s") / 60;
        let _ = writeln!(
            out,
            "             the agent must be online before block {}, in about {} h {} min",
            thousands(number(leg, "back_by")),
            minutes / 60,
            minutes % 60
        );
    }
    out
}

/// The plan mode, and what the newest price rounds came to.
fn prices_line(out: &mut String, status: &Value) {
    let Some(mode) = status["plan_mode"].as_str() else { return };
    let prices = &status["prices"];
    let _ = match prices["price_ppm"].as_i64() {
        Some(ppm) => writeln!(
            out,
            "plan mode    {mode}   price {ppm} ppm after {} rounds with {} neighbours (epoch {})",
            number(prices, "rounds"),
            number(prices, "neighbours"),
            number(prices, "epoch")
        ),
        None if prices.is_null() => writeln!(out, "plan mode    {mode}"),
        None => writeln!(out, "plan mode    {mode}   no price rounds yet"),
    };
}

/// `debal pay` and `debal rebalance`.
#[must_use]
pub fn paid(paid: &Value, amount_msat: u64) -> String {
    let ms = number(paid, "duration_ms");
    if text(paid, "outcome") == "succeeded" {
        let fee_msat = number(paid, "fee_msat");
        let whole = debal_types::Msat(amount_msat);
        let ppm = debal_types::Msat(fee_msat).ppm_of(whole).unwrap_or(0);
        return format!(
            "paid {} sat in {}, fee {} ({ppm} ppm), estimated success {} %, {ms} ms\n",
            sat(amount_msat),
            count(&paid["hops"], "hop"),
            fee(fee_msat),
            number(paid, "chance_ppm") / 10_000,
        );
    }
    if text(paid, "waits_for") == "summaries" {
        return "failed: the channel graph is empty until the next epoch begins. Nothing was sent; \
                try again then\n"
            .to_owned();
    }
    let tried = count(&paid["attempts"], "route");
    let at = paid["refused_channel"].as_str().map_or(String::new(), |at| format!(" at {at}"));
    let reason = text(paid, "reason");
    let budget = paid["budget"].as_str().map_or(String::new(), |short| format!("{short}\n"));
    format!("failed: {reason}{at}; {tried} tried in {ms} ms, nothing moved\n{budget}")
}

/// `debal privacy`: what is published beside what is private.
#[must_use]
pub fn privacy(privacy: &Value) -> String {
    let published = &privacy["published"];
    let mut out = String::new();
    if published.is_null() {
        out.push_str("No summary has been published since the agent started.\n");
        return out;
    }
    let bits = number(published, "bits");
    let buckets = 1u64.checked_shl(u32::try_from(bits).unwrap_or(0)).unwrap_or(0);
    let ratios = match bits {
        0 => "no balances".to_owned(),
        _ => format!("balances in {buckets} steps"),
    };
    let _ =
        writeln!(out, "Published to all members (summary {}, {ratios}):", number(published, "seq"));
    let heads = ["channel", "private outbound", "public step", "public send", "public receive"];
    let mut rows = table(&heads);
    let private = privacy["private"].as_array().map_or(&[][..], Vec::as_slice);
    for shown in published["channels"].as_array().map_or(&[][..], Vec::as_slice) {
        let own = private.iter().find(|own| own["channel"] == shown["channel"]);
        let outbound = own.map_or(0, |own| number(own, "local_msat"));
        let bucket = shown["ratio_bucket"].as_u64();
        rows.add_row(vec![
            Cell::new(text(shown, "channel")),
            right(format!("{} sat", sat(outbound))),
            right(bucket.map_or("-".to_owned(), |bucket| format!("{bucket} of {buckets}"))),
            right(format!("{} sat", sat(number(shown, "send_msat")))),
            right(format!("{} sat", sat(number(shown, "receive_msat")))),
        ]);
    }
    let _ = writeln!(out, "{rows}");
    let _ = writeln!(out, "Also public: capacities, peers, fee policies, price, urgency.");
    for line in privacy["prices"].as_array().map_or(&[][..], Vec::as_slice) {
        let _ = writeln!(out, "Prices: {}.", line.as_str().unwrap_or_default());
    }
    for line in privacy["payments"].as_array().map_or(&[][..], Vec::as_slice) {
        let _ = writeln!(out, "Payments: {}.", line.as_str().unwrap_or_default());
    }
    out
}

pub(crate) fn each(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// How many swaps of an audit have not ended.
pub(super) fn unfinished_swaps(audit: &Value) -> usize {
    each(&audit["swaps"]).iter().filter(|row| row["outcome"].is_null()).count()
}

/// A line for each open swap of a status.
pub(super) fn open_swaps(status: &Value) -> String {
    let line = |row: &Value| {
        let by = row["back_by"]
            .as_u64()
            .map(|block| format!("; the agent must be online by block {block}"));
        let (sat, by) = (thousands(number(row, "amount_sat")), by.unwrap_or_default());
        let (channel, stage) = (text(row, "channel"), text(row, "stage"));
        let alert =
            row["alert"].as_str().map(|alert| debal_text::wrapped(alert, 2)).unwrap_or_default();
        format!("swap         {sat} sat on {channel}, {stage}{by}\n{alert}")
    };
    let held_up = status["swaps"]["error"].as_str();
    let held_up =
        held_up.map(|error| debal_text::wrapped(&format!("A swap is blocked: {error}"), 2));
    each(&status["swaps"]["open"]).iter().map(line).chain(held_up).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn thousands_are_separated() {
        let texts = [0, 999, 1_000, 1_234_567].map(thousands);
        assert_eq!(texts, ["0", "999", "1,000", "1,234,567"]);
    }

    #[test]
    fn tables_fit_eighty_columns_and_name_their_units() {
        let channel = json!({
            "channel": "1000000x10000x100", "peer": "ab".repeat(32),
            "capacity_msat": 1_000_000_000_000u64, "local_msat": 999_999_999_000u64,
            "locked_msat": 1_000_000_000u64, "frozen": false, "peer_up": true,
        });
        let shown = status(&json!({
            "node": "ab".repeat(32), "epoch": 3, "leader": "cd".repeat(32), "leader_epoch": 3,
            "members": 12, "peers": 11, "rebalancing": true, "request": "kappa",
            "channels": [channel],
        }));
        assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
        assert!(shown.contains("sat") && shown.contains("99 %"), "{shown}");
    }

    #[test]
    fn a_member_shows_its_departure_and_tells_an_offline_agent_from_an_offline_peer() {
        let channel = json!({ "channel": "1x2x3", "peer_up": false, "active": true });
        let shown = status(&json!({ "epoch": 7, "leaves_in_epoch": 9, "channels": [channel] }));
        assert!(shown.contains("leaves in epoch 9") && shown.contains("no agent"), "{shown}");
    }

    #[test]
    fn a_market_shows_its_price_and_tells_no_ratio() {
        let shown = status(&json!({
            "node": "ab", "plan_mode": "market", "channels": [],
            "prices": { "epoch": 7, "rounds": 10, "neighbours": 3, "price_ppm": -412 },
        }));
        assert!(shown.contains("market   price -412 ppm after 10 rounds with 3"), "{shown}");
        let told = privacy(&json!({
            "published": { "seq": 9, "bits": 0, "channels": [{
                "channel": "1x2x3", "ratio_bucket": null, "send_msat": 5_000,
                "receive_msat": 0,
            }]},
            "private": [{ "channel": "1x2x3", "local_msat": 9_000 }],
            "prices": ["a neighbour learns this node's price"],
        }));
        assert!(told.contains("no balances") && !told.contains(" of 1"), "{told}");
        assert!(told.contains("Prices: a neighbour learns"), "{told}");
    }

    #[test]
    fn a_failed_payment_says_that_nothing_moved() {
        let shown = paid(&json!({"outcome": "failed", "reason": "no_route", "attempts": 0}), 1);
        assert!(shown.contains("no_route") && shown.contains("nothing moved"), "{shown}");
    }
}
