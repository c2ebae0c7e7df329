//! Announces the warnings on the node's totals: once, again if a total runs out, and their end.
//!
//! A program may answer each with a swap, so each is a message of its own, and waits for no other.

use super::Data;
use crate::words::{Said, Weight, line, sat};
use debal_liquidity::capacity::Direction;
use debal_liquidity::status::{Shortage, Status};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The start of these warnings' keys among the sent ones: `capacity DIRECTION WEIGHT ID`.
pub(super) const KEY: &str = "capacity ";

/// A warning or its all-clear.
pub(super) struct Announcement {
    direction: Direction,
    /// `None` for an all-clear.
    pub(super) key: Option<String>,
    pub(super) said: Said,
    /// The weight that must reach `tell.floor`. An all-clear has that of its warning.
    pub(super) reach: Weight,
    pub(super) data: Data,
}

impl Announcement {
    /// Records its delivery, in place of the earlier announcement of its direction.
    pub(super) fn record(self, sent: &mut BTreeSet<String>) {
        forget(self.direction, sent);
        sent.extend(self.key);
    }
}

fn key(direction: Direction, weight: Weight, id: &str) -> String {
    format!("{KEY}{} {} {id}", direction.name(), weight.name())
}

fn forget(direction: Direction, sent: &mut BTreeSet<String>) {
    let start = format!("{KEY}{} ", direction.name());
    sent.retain(|key| !key.starts_with(&start));
}

/// The announcement that a service lacks, if it has received those in `sent`.
pub(super) fn due(
    status: &Status,
    direction: Direction,
    sent: &mut BTreeSet<String>,
) -> Option<Announcement> {
    // Figures from before a restart or an outage could set off a needless swap.
    let available_msat = status.available_msat(direction).filter(|_| !status.stale)?;
    if let Some(shortage) = status.capacity_warnings.iter().find(|low| low.direction == direction) {
        let warning = warning(status, shortage);
        let was_sent = |weight| sent.contains(&key(direction, weight, &shortage.id));
        return (!was_sent(warning.reach) && !was_sent(Weight::Alarm)).then_some(warning);
    }

    let (id, weight) = [Weight::Alarm, Weight::Warning].into_iter().find_map(|weight| {
        let start = key(direction, weight, "");
        Some((sent.iter().find_map(|key| key.strip_prefix(&start))?.to_owned(), weight))
    })?;
    if status.withdrawn_warnings.contains(&id) {
        forget(direction, sent);
        return None;
    }
    Some(all_clear(&id, direction, available_msat, weight))
}

fn data(kind: &str, fields: Value) -> Data {
    let mut data: Data = serde_json::from_value(fields).unwrap_or_default();
    data.insert("kind".to_owned(), kind.into());
    data
}

fn warning(status: &Status, shortage: &Shortage) -> Announcement {
    let weight = if shortage.exhausted { Weight::Alarm } else { Weight::Warning };
    let item = status.todo.iter().find(|item| item.id == shortage.id);
    let remedy = item.map_or(&shortage.remedy, |item| &item.detail);
    Announcement {
        direction: shortage.direction,
        key: Some(key(shortage.direction, weight, &shortage.id)),
        said: Said { weight, text: line(&format!("{}. {remedy}", shortage.state)) },
        reach: weight,
        data: data("capacity_low", json!(shortage)),
    }
}

/// Its amount is zero, so that a program that ignores `kind` swaps nothing.
fn all_clear(id: &str, direction: Direction, available_msat: u64, reach: Weight) -> Announcement {
    let text = format!("All clear: the node can {} {}", direction.name(), sat(available_msat));
    let fields = json!({
        "id": id,
        "direction": direction,
        "available_sat": available_msat / 1_000,
        "amount_sat": 0,
        "channels": [],
        "exhausted": false,
    });
    let said = Said { weight: Weight::Warning, text };
    Announcement { direction, key: None, said, reach, data: data("capacity_restored", fields) }
}

#[cfg(test)]
mod tests {
    use super::super::watch::Watch;
    use super::*;

    #[test]
    fn a_warning_is_sent_once_again_when_exhausted_and_cleared_only_by_a_rise() {
        let mut watch = Watch::default();
        let low = |id: &str, exhausted: bool| {
            json!({ "can_receive_msat": 1_000, "capacity_warnings": [{ "id": id,
                "direction": "receive", "available_sat": 1, "amount_sat": 7, "channels": ["1x2x3"],
                "exhausted": exhausted, "state": "Low", "remedy": "Swap" }] })
        };
        let well = json!({ "can_receive_msat": 9_000 });
        for (status, expected) in [
            (low("a", false), json!([["capacity_low", "a", 7]])),
            (low("a", false), json!([])),
            // Before the first pass, nothing is known.
            (json!({}), json!([])),
            (low("a", true), json!([["capacity_low", "a", 7]])),
            (low("a", true), json!([])),
            (low("a", false), json!([])),
            (low("b", false), json!([["capacity_low", "b", 7]])),
            (well.clone(), json!([["capacity_restored", "b", 0]])),
            (low("c", false), json!([["capacity_low", "c", 7]])),
            (json!({ "can_receive_msat": 1_000, "withdrawn_warnings": ["c"] }), json!([])),
            (well, json!([])),
        ] {
            assert_eq!(watch.look(&Ok(status.clone())), []);
            let status = serde_json::from_value(status).unwrap();
            let notifications = due(&status, Direction::Receive, &mut watch.told);
            let fields = |new: &Announcement| {
                json!(["kind", "id", "amount_sat"].map(|name| &new.data[name]))
            };
            assert_eq!(notifications.iter().map(fields).collect::<Value>(), expected);
            if let Some(delivered) = notifications {
                delivered.record(&mut watch.told);
            }
        }
    }
}
