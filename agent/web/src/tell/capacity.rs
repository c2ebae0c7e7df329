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
    pub(super) id: String,
    pub(super) said: Said,
    /// The weight that must reach `tell.floor`. An all-clear has that of its warning.
    pub(super) reach: Weight,
    pub(super) data: Data,
}

/// The changes since the announcements in `sent`, which it brings up to date.
pub(super) fn changes(status: &Status, sent: &mut BTreeSet<String>) -> Vec<Announcement> {
    let mut notifications = Vec::new();
    for direction in Direction::ALL {
        let start = |weight: Weight| format!("{KEY}{} {} ", direction.name(), weight.name());
        let shortage = status.capacity_warnings.iter().find(|low| low.direction == direction);
        let mut announced = None;
        for weight in [Weight::Warning, Weight::Alarm] {
            let Some(id) = sent.iter().find_map(|key| key.strip_prefix(&start(weight))) else {
                continue;
            };
            if shortage.is_some_and(|shortage| shortage.id == id) {
                announced = Some(weight);
            } else if let Some(available_msat) = status.available_msat(direction) {
                let id = id.to_owned();
                sent.remove(&(start(weight) + &id));
                notifications.push(all_clear(id, direction, available_msat, weight));
            }
        }
        let Some(warning) = shortage.map(|shortage| warning(status, shortage)) else { continue };
        if announced < Some(warning.reach) {
            sent.remove(&(start(Weight::Warning) + &warning.id));
            sent.insert(start(warning.reach) + &warning.id);
            notifications.push(warning);
        }
    }
    notifications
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
        id: shortage.id.clone(),
        said: Said { weight, text: line(&format!("{}. {remedy}", shortage.state)) },
        reach: weight,
        data: data("capacity_low", json!(shortage)),
    }
}

/// Its amount is zero, so that a program that ignores `kind` swaps nothing.
fn all_clear(id: String, direction: Direction, available_msat: u64, reach: Weight) -> Announcement {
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
    Announcement { id, said, reach, data: data("capacity_restored", fields) }
}

#[cfg(test)]
mod tests {
    use super::super::watch::Watch;
    use super::*;

    #[test]
    fn a_warning_is_sent_once_again_when_exhausted_and_cleared_also_across_restarts() {
        let directory = tempfile::tempdir().unwrap();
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
            (low("b", false), json!([["capacity_restored", "a", 0], ["capacity_low", "b", 7]])),
            (well.clone(), json!([["capacity_restored", "b", 0]])),
            (well, json!([])),
        ] {
            let mut watch = Watch::open(Some(directory.path().join("notified.json")));
            assert_eq!(watch.look(&Ok(status.clone())), []);
            let notifications = watch.capacity(&serde_json::from_value(status).unwrap());
            let fields = |new: &Announcement| {
                json!(["kind", "id", "amount_sat"].map(|name| &new.data[name]))
            };
            assert_eq!(notifications.iter().map(fields).collect::<Value>(), expected);
        }
    }
}
