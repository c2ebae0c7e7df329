//! Announces the warnings on the node's totals: each shortage, its alarm, and its end.
//!
//! A program may answer each with a swap, so each is a message of its own, and waits for no other.

use super::Data;
use crate::words::{Said, Weight, line, sat};
use debal_liquidity::capacity::Direction;
use debal_liquidity::status::{Shortage, Status};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The start of these warnings' keys among the sent ones.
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

/// A warning as one service receives it.
struct Delivery {
    weight: Weight,
    id: String,
    reminders: u32,
    /// Payments in flight can reduce the amount to nothing.
    has_amount: bool,
}

impl Delivery {
    fn new(shortage: &Shortage) -> Self {
        Self {
            weight: if shortage.exhausted { Weight::Alarm } else { Weight::Warning },
            id: shortage.id.clone(),
            reminders: shortage.reminders,
            has_amount: shortage.amount_sat > 0,
        }
    }

    fn key(&self, direction: Direction) -> String {
        let Self { weight, id, reminders, has_amount } = self;
        format!("{KEY}{} {} {id} {reminders} {has_amount}", direction.name(), weight.name())
    }

    /// The keys of release 0.1.3 end with the id.
    fn last(direction: Direction, sent: &BTreeSet<String>) -> Option<Self> {
        [Weight::Alarm, Weight::Warning].into_iter().find_map(|weight| {
            let start = format!("{KEY}{} {} ", direction.name(), weight.name());
            let mut fields = sent.iter().find_map(|key| key.strip_prefix(&start))?.split(' ');
            Some(Self {
                weight,
                id: fields.next()?.to_owned(),
                reminders: fields.next().and_then(|field| field.parse().ok()).unwrap_or(0),
                has_amount: fields.next() != Some("false"),
            })
        })
    }

    fn is_outdated_by(&self, shortage: &Shortage) -> bool {
        let present = Self::new(shortage);
        // The amount also returns for a moment while a payment settles.
        let lacks_amount = !self.has_amount && present.has_amount && !shortage.awaits_payments;
        present.id != self.id
            || present.reminders > self.reminders
            || present.weight > self.weight
            || lacks_amount
    }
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
    let last = Delivery::last(direction, sent);
    if let Some(shortage) = status.capacity_warnings.iter().find(|low| low.direction == direction) {
        let is_due = last.is_none_or(|last| last.is_outdated_by(shortage));
        return is_due.then(|| warning(status, shortage));
    }

    let Delivery { id, weight, .. } = last?;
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
    let delivery = Delivery::new(shortage);
    let weight = delivery.weight;

    let item = status.todo.iter().find(|item| item.id == shortage.id);
    let remedy = item.map_or(&shortage.remedy, |item| &item.detail);
    let mut text = format!("{}. {remedy}", shortage.state);
    if shortage.reminders > 0 {
        text += ". A swap has failed, so this warning keeps its id";
    }

    Announcement {
        direction: shortage.direction,
        key: Some(delivery.key(shortage.direction)),
        said: Said { weight, text: line(&text) },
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

    /// Delivers the due message about an exhausted total, and returns its text.
    fn deliver(fields: &Value, sent: &mut BTreeSet<String>) -> Option<String> {
        let mut shortage = json!({ "id": "a", "direction": "receive", "available_sat": 1,
            "amount_sat": 7, "channels": [], "exhausted": true, "state": "Low", "remedy": "Swap" });
        shortage.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let status = json!({ "can_receive_msat": 1_000, "capacity_warnings": [shortage] });

        let announcement = due(&serde_json::from_value(status).unwrap(), Direction::Receive, sent)?;
        let text = announcement.said.text.clone();
        announcement.record(sent);
        Some(text)
    }

    #[test]
    fn a_reminder_is_sent_once_also_after_an_alarm_of_the_last_release() {
        let mut sent = BTreeSet::from(["capacity receive alarm a".to_owned()]);
        let texts = [0, 1, 1].map(|count| deliver(&json!({ "reminders": count }), &mut sent));
        let reminder = "Low. Swap. A swap has failed, so this warning keeps its id";
        assert_eq!(texts, [None, Some(reminder.to_owned()), None]);
    }

    #[test]
    fn a_service_that_was_told_to_wait_gets_the_amount_once_the_payments_have_failed() {
        let in_flight = json!({ "amount_sat": 0, "awaits_payments": true });
        let ended = json!({ "awaits_payments": true });
        let failed = json!({});

        let mut sent = BTreeSet::new();
        let states = [&in_flight, &ended, &failed, &in_flight, &failed];
        let is_sent = states.map(|fields| deliver(fields, &mut sent).is_some());
        assert_eq!(is_sent, [true, false, true, false, false]);
    }
}
