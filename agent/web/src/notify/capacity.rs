//! Announces capacity warnings, which say that the node as a whole can send or receive too little.
//!
//! A program may react to a warning with a swap, so each warning is sent at once as a message of
//! its own. Each warning has an id, which is *opened* by a first message with an amount, and
//! *closed* by a last message. An id is always closed before the next one of the same direction
//! opens.

use super::WebhookFields;
use crate::words::{Notification, Weight, line, sat};
use debal_liquidity::capacity::Direction;
use debal_liquidity::status::{Shortage, Status};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Each notification service has a stored set of strings, called keys, that records what it has
/// been sent. The keys of capacity warnings begin with this prefix, and encode a `Delivery`.
pub(super) const KEY_PREFIX: &str = "capacity ";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum CloseReason {
    /// The total that the node can send or receive has risen to the all-clear level.
    Risen,
    /// The total is still low, but a warning with a new id has taken this one's place.
    Replaced,
    /// The warning no longer applies, although the total has not risen.
    Withdrawn,
}

/// A warning, or the message that closes its id.
pub(super) struct Announcement {
    direction: Direction,
    /// The key to record after the delivery, or `None` for a closing message.
    pub(super) key: Option<String>,
    pub(super) notification: Notification,
    /// The severity that is compared with the operator's minimum, `tell.floor`. A closing message
    /// has the severity of its warning.
    pub(super) filter_weight: Weight,
    /// Whether it closes an id although the total has not risen. Only a webhook needs that.
    pub(super) is_webhook_only: bool,
    pub(super) data: WebhookFields,
}

impl Announcement {
    /// Records the delivery, and forgets the earlier announcement of the same direction.
    pub(super) fn record(self, sent: &mut BTreeSet<String>) {
        let prefix = format!("{KEY_PREFIX}{} ", self.direction.name());
        sent.retain(|key| !key.starts_with(&prefix));
        sent.extend(self.key);
    }
}

/// The state of a warning when it was delivered. A change of this state can repeat the message.
struct Delivery {
    weight: Weight,
    id: String,
    reminders: u32,
    /// Whether the warning suggested an amount to swap. Payments or swaps in flight can reduce that
    /// amount to zero.
    has_amount: bool,
    /// Whether the warning named channels for the swap. There may be none while a peer reconnects,
    /// if the other channels are too small.
    has_swap: bool,
    /// Whether the operator had set `policy.role`. A careful script ignores warnings until then, so
    /// the message is repeated once it is set.
    is_role_declared: bool,
}

impl Delivery {
    fn new(status: &Status, shortage: &Shortage) -> Self {
        Self {
            weight: if shortage.exhausted { Weight::Alarm } else { Weight::Warning },
            id: shortage.id.clone(),
            reminders: shortage.reminders,
            has_amount: shortage.amount_sat > 0,
            has_swap: !shortage.channels.is_empty(),
            is_role_declared: status.role_declared,
        }
    }

    fn key(&self, direction: Direction) -> String {
        let Self { weight, id, reminders, has_amount, has_swap, is_role_declared } = self;
        let flags = format!("{has_amount} {has_swap} {is_role_declared}");
        format!("{KEY_PREFIX}{} {} {id} {reminders} {flags}", direction.name(), weight.name())
    }

    /// Parses the last delivery from its key.
    fn last(direction: Direction, sent: &BTreeSet<String>) -> Option<Self> {
        [Weight::Alarm, Weight::Warning].into_iter().find_map(|weight| {
            let prefix = format!("{KEY_PREFIX}{} {} ", direction.name(), weight.name());
            let mut fields = sent.iter().find_map(|key| key.strip_prefix(&prefix))?.split(' ');
            Some(Self {
                weight,
                id: fields.next()?.to_owned(),
                reminders: fields.next()?.parse().ok()?,
                has_amount: fields.next()?.parse().ok()?,
                has_swap: fields.next()?.parse().ok()?,
                is_role_declared: fields.next()?.parse().ok()?,
            })
        })
    }

    /// Whether the shortage, which has the same id, calls for another message.
    fn is_outdated_by(&self, status: &Status, shortage: &Shortage) -> bool {
        let present = Self::new(status, shortage);
        // A warning that lacked an amount or channels is repeated once it has them. But not while
        // payments in flight may still raise the total, because an amount can appear for a moment
        // while one of them settles.
        let has_remedy_changed = !shortage.awaits_payments
            && (present.has_amount && !self.has_amount || present.has_swap && !self.has_swap);
        let is_role_new = present.is_role_declared && !self.is_role_declared && can_open(shortage);

        present.reminders > self.reminders
            || present.weight > self.weight
            || has_remedy_changed
            || is_role_new
    }
}

/// Whether the first message about a shortage can be sent, which needs an amount to swap. Payments
/// in flight can reduce the amount to zero. It reappears for a moment while they settle, and is
/// ignored then.
fn can_open(shortage: &Shortage) -> bool {
    let may_be_settling = shortage.awaits_payments && shortage.in_flight_sat == 0;
    shortage.amount_sat > 0 && !may_be_settling
}

/// Reports the shortages whose id cannot open because they have no amount. They become ordinary
/// notifications, each with its key.
pub(super) fn held_back(status: &Status, sent: &BTreeSet<String>) -> Vec<(String, Notification)> {
    let notification = |shortage: &Shortage| {
        let is_open =
            Delivery::last(shortage.direction, sent).is_some_and(|last| last.id == shortage.id);
        let weight = Delivery::new(status, shortage).weight;
        let key = format!("held back {} {}", shortage.id, weight.name());
        let text = line(&format!("{}. {}", shortage.state, shortage.remedy));
        (shortage.amount_sat == 0 && !is_open).then_some((key, Notification { weight, text }))
    };
    status.capacity_warnings.iter().filter_map(notification).collect()
}

/// Returns ordinary notifications, with their keys, for the shortages that matter only if the
/// node's payments are real demand. They ask the operator to declare the node's role.
pub(super) fn questions(status: &Status) -> impl Iterator<Item = (String, Notification)> {
    status.capacity_questions.iter().map(|question| {
        let text = format!("{question} {}: `debal set role ROLE`", question.advice());
        (
            format!("question {}", question.direction.name()),
            Notification { weight: Weight::Warning, text },
        )
    })
}

/// The next announcement for a service that has received those in `sent`.
pub(super) fn due(
    status: &Status,
    direction: Direction,
    sent: &BTreeSet<String>,
) -> Option<Announcement> {
    // Figures from before a restart or an outage could trigger a needless swap.
    let available_msat = status.available_msat(direction).filter(|_| !status.stale)?;
    let last = Delivery::last(direction, sent);
    let shortage = status.capacity_warnings.iter().find(|low| low.direction == direction);

    let Some(last) = last else {
        return shortage.filter(|low| can_open(low)).map(|low| warning(status, low));
    };
    let reason = match shortage {
        Some(shortage) if shortage.id == last.id => {
            return last.is_outdated_by(status, shortage).then(|| warning(status, shortage));
        }
        Some(_) => CloseReason::Replaced,
        None if is_withdrawn(status, direction, &last.id) => CloseReason::Withdrawn,
        None => CloseReason::Risen,
    };
    Some(closing(status, &last, direction, available_msat, reason))
}

/// Whether the warning `id`, or a later one, was withdrawn. A service that was down may have missed
/// the later one. Ids sort by time.
fn is_withdrawn(status: &Status, direction: Direction, id: &str) -> bool {
    let mut withdrawn = status.withdrawn_warnings.iter();
    withdrawn.any(|other| other.ends_with(direction.name()) && other.as_str() >= id)
}

fn webhook_fields(status: &Status, kind: &str, fields: Value) -> WebhookFields {
    let mut data: WebhookFields = serde_json::from_value(fields).unwrap_or_default();
    data.insert("kind".to_owned(), kind.into());
    data.insert("role_declared".to_owned(), status.role_declared.into());
    data
}

fn warning(status: &Status, shortage: &Shortage) -> Announcement {
    let delivery = Delivery::new(status, shortage);
    let weight = delivery.weight;

    let item = status.todo.iter().find(|item| item.id == shortage.id);
    let remedy = item.map_or(&shortage.remedy, |item| &item.detail);
    let mut text = format!("{}. {remedy}", shortage.state);
    if shortage.reminders > 0 {
        text += ". A swap has failed, so this warning keeps its id";
    }
    if !status.role_declared {
        text += ". No role is declared; see `debal set role`";
    }

    Announcement {
        direction: shortage.direction,
        key: Some(delivery.key(shortage.direction)),
        notification: Notification { weight, text: line(&text) },
        filter_weight: weight,
        is_webhook_only: false,
        data: webhook_fields(status, "capacity_low", json!(shortage)),
    }
}

/// The message that closes an id. Its amount is zero, so a program that ignores `kind` swaps
/// nothing.
fn closing(
    status: &Status,
    last: &Delivery,
    direction: Direction,
    available_msat: u64,
    reason: CloseReason,
) -> Announcement {
    let id = &last.id;
    let total = format!("the node can {} {}", direction.name(), sat(available_msat));
    let text = match reason {
        CloseReason::Risen => format!("All clear: {total}"),
        CloseReason::Replaced => format!("A new warning replaces {id}: {total}"),
        CloseReason::Withdrawn => format!("The warning {id} is withdrawn: {total}"),
    };
    let fields = json!({
        "id": id,
        "reason": reason,
        "direction": direction,
        "available_sat": available_msat / 1_000,
        "amount_sat": 0,
        "channels": [],
        "exhausted": false,
    });

    Announcement {
        direction,
        key: None,
        notification: Notification { weight: Weight::Warning, text },
        filter_weight: last.weight,
        is_webhook_only: reason != CloseReason::Risen,
        data: webhook_fields(status, "capacity_restored", fields),
    }
}

#[cfg(test)]
mod tests;
