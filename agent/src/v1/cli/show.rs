//! The ledger's channels and the roster, as text.

use crate::cli::show::{
    channel_table, number, peer_name, percent, right, sat, short, table, text, thousands,
};
use comfy_table::Cell;
use serde_json::Value;
use std::fmt::Write as _;

/// `debal channel list`.
#[must_use]
pub fn channels(listed: &Value) -> String {
    let mut out = String::new();
    let of = |field: &str| listed[field].as_array().map_or(&[][..], Vec::as_slice);
    let _ = match (of("channels"), of("openings")) {
        ([], []) => writeln!(out, "No channels yet."),
        ([], _) => Ok(()),
        _ => writeln!(out, "{}", channel_table(listed)),
    };
    if !of("openings").is_empty() {
        let mut rows =
            table(&["not open yet", "peer", "capacity sat", "outbound sat", "waiting for"]);
        for opening in of("openings") {
            rows.add_row(vec![
                Cell::new(text(opening, "channel")),
                Cell::new(text(opening, "peer").get(..8).unwrap_or("-")),
                right(sat(number(opening, "capacity_msat"))),
                right(sat(number(opening, "local_msat"))),
                Cell::new(text(opening, "waits_for")),
            ]);
        }
        let _ = writeln!(out, "{rows}");
    }
    if let Some(command) = listed["all_channels"].as_str() {
        let _ = writeln!(out, "These are the channels with other members; all: `{command}`");
    }
    out
}

/// `debal channel close`.
#[must_use]
pub fn closed(closed: &Value) -> String {
    format!(
        "channel {} is closed: local balance {} sat, remote balance {} sat; settle them with the \
         peer\n",
        text(closed, "channel"),
        sat(number(closed, "local_msat")),
        sat(number(closed, "remote_msat"))
    )
}

/// `debal roster`.
#[must_use]
pub fn roster(roster: &Value) -> String {
    let mut out = String::new();
    let members = roster["members"].as_array().map_or(&[][..], Vec::as_slice);
    let waiting = roster["waiting"].as_array().map_or(&[][..], Vec::as_slice);
    let total: u64 = members.iter().map(|member| number(member, "weight")).sum();
    let _ = writeln!(out, "epoch {}, {} members", number(roster, "epoch"), members.len());
    // What `debal verify` prints of a certificate is compared with these.
    for (head, field) in [("network", "network"), ("roster", "digest")] {
        if let Some(digest) = roster[field].as_str() {
            let _ = writeln!(out, "{head:<7}  {digest}");
        }
    }
    let mut rows = table(&["member", "alias", "weight sat", "share", "changes"]);
    let mut row = |member: &Value, share: String, change: String| {
        let node = Cell::new(short(text(member, "node")));
        let weight = right(thousands(number(member, "weight")));
        let alias = member["alias"].as_str().map_or_else(|| "-".to_owned(), |_| peer_name(member));
        rows.add_row(vec![node, Cell::new(alias), weight, right(share), Cell::new(change)]);
    };
    for member in members {
        row(member, percent(number(member, "weight"), total), String::new());
    }
    for change in waiting {
        let (what, from) = (text(change, "change"), number(change, "from_epoch"));
        row(change, "-".to_owned(), format!("{what} in epoch {from}"));
    }
    let _ = writeln!(out, "{rows}");
    out
}
