//! Finds the conditions that have no event, and show only in the agent's status: channels that are
//! running out, exhausted budgets, reverted fees, and proposals that await approval.
//!
//! Each condition has a key, and is announced once for as long as it lasts, also across restarts.

use super::capacity;
use crate::money::Sums;
use crate::source::Refusal;
use crate::words::{Notification, Weight, line, plain, sat, span};
use debal_liquidity::capacity::Direction;
use debal_liquidity::status::todo::TodoKind;
use debal_liquidity::status::{BudgetUse, RingState, Status, TodoItem};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A channel is reported if it is forecast to be depleted within this time, as on the page.
const DEPLETION_WARNING_MS: u64 = 6 * 3_600_000;
/// A reported channel counts as recovered only above this higher threshold, so that forwards near
/// the lower one do not repeat the warning.
const RECOVERED_MS: u64 = 4 * DEPLETION_WARNING_MS;

// The prefixes of the conditions' keys, which are stored across restarts.
const CLOSE_KEY: &str = "close ";
const LOSS_KEY: &str = "loss ";
const DEPLETION_KEY: &str = "dry ";
/// Marks a channel whose depletion warning is held back while a ring rebalances it.
const KEPT_KEY: &str = "dry kept ";
/// Begins the key of a stalled channel, which is one that has stopped earning. The key continues
/// with the id of its to-do item, and the last Unix day on which the status listed that item. The
/// notification itself is keyed by the id alone, because it may still be in the outbox when the day
/// changes.
const STALL_KEY: &str = "stall ";
/// A channel that sells a little and stalls again is reported anew only after this many days.
const STALL_PAUSE_DAYS: u64 = 14;

/// Remembers which conditions have been announced.
#[derive(Debug, Default)]
pub struct StatusWatcher {
    pub(super) announced: BTreeSet<String>,
    /// The id of the newest fee change that has been seen, or `None` before the first request.
    newest_change: Option<i64>,
}

impl StatusWatcher {
    pub const fn new(announced: BTreeSet<String>) -> Self {
        Self { announced, newest_change: None }
    }

    /// Returns the conditions in a status that have not been announced, each with its key.
    pub fn new_conditions(
        &mut self,
        answer: &Result<Value, Refusal>,
    ) -> Vec<(String, Notification)> {
        let mut found: Vec<(String, Notification)> = Vec::new();
        let mut status = Status::default();
        match answer {
            Ok(answer) => status = Status::deserialize(answer).unwrap_or_default(),
            Err(refusal) => {
                let text = format!("The agent is not responding: {refusal}");
                found.push(("agent".to_owned(), Notification { weight: Weight::Alarm, text }));
            }
        }

        found.extend(exhausted_budget(&status));
        found.extend(self.depleting_channels(&status));
        found.extend(capacity::held_back(&status, &self.announced));
        found.extend(capacity::questions(&status));
        found.extend(status.todo.iter().filter_map(todo_notification));

        let mut keys: BTreeSet<String> = found.iter().map(|(key, _)| key.clone()).collect();
        // A channel keeps its `KEPT_KEY` after the ring has stopped rebalancing it, until its
        // depletion warning is sent. It thus gets that warning even if it is empty by then.
        for channel in &status.channels {
            let kept = format!("{KEPT_KEY}{}", channel.channel);
            let is_warned = keys.contains(&format!("{DEPLETION_KEY}{}", channel.channel));
            if channel.kept_by_ring || (self.announced.contains(&kept) && !is_warned) {
                keys.insert(kept);
            }
        }

        // Some keys are kept although the status lacks their condition, so that they are not
        // announced again after a restart. The status has no channels until the node has been
        // polled, and the advice to close a channel and the check for losses take longer still.
        // `capacity` removes its own keys.
        let has_loss = status.todo.iter().any(|item| item.kind == TodoKind::UnexplainedLoss);
        let is_retained = |key: &&String| {
            key.starts_with(CLOSE_KEY)
                || (key.starts_with(LOSS_KEY) && !has_loss)
                || key.starts_with(capacity::KEY_PREFIX)
                || (key.starts_with(DEPLETION_KEY) && status.channels.is_empty())
        };
        keys.extend(self.announced.iter().filter(is_retained).cloned());
        let stalls = self.new_stalls(&status, &mut keys);

        let announced = std::mem::replace(&mut self.announced, keys);
        found.retain(|(key, _)| !announced.contains(key));
        found.extend(stalls);
        found
    }

    /// Reports the channels that have newly stopped earning, and adds the keys of all that have
    /// stalled recently to `keys`.
    fn new_stalls(
        &self,
        status: &Status,
        keys: &mut BTreeSet<String>,
    ) -> Vec<(String, Notification)> {
        let today = status.looked_unix_ms.unwrap_or(0) / 86_400_000;
        let mut last_listed: BTreeMap<&str, u64> = (self.announced.iter())
            .filter_map(|key| key.strip_prefix(STALL_KEY)?.split_once(' '))
            .filter_map(|(id, day)| Some((id, day.parse::<u64>().ok()?)))
            .filter(|(_, day)| today.saturating_sub(*day) <= STALL_PAUSE_DAYS)
            .collect();

        let mut found = Vec::new();
        for item in status.todo.iter().filter(|item| item.kind == TodoKind::Stalled) {
            keys.insert(item.id.clone());
            if last_listed.insert(&item.id, today).is_none() {
                let command = item.command.as_ref().map(|command| format!(". Run `{command}`"));
                let text = item_text(item) + &command.unwrap_or_default();
                found.push((item.id.clone(), Notification { weight: Weight::Warning, text }));
            }
        }
        keys.extend(last_listed.iter().map(|(id, day)| format!("{STALL_KEY}{id} {day}")));
        found
    }

    /// Reports the fee changes that were reverted since the last call, automatically or by hand.
    pub fn rollbacks(&mut self, answer: &Value) -> Vec<Notification> {
        let changes = answer["changes"].as_array().into_iter().flatten();
        let id = |change: &Value| change["id"].as_i64().unwrap_or(0);
        let newest = changes.clone().map(id).chain(self.newest_change).max().unwrap_or(0);
        let Some(known) = self.newest_change.replace(newest) else { return Vec::new() };

        let describe = |change: &Value| {
            let channel = plain(change["channel"].as_str().unwrap_or("-"));
            let from = &change["old"]["fee_ppm"];
            let to = &change["new"]["fee_ppm"];
            let reason = change["reason"].as_str().map(|reason| format!(": {}", line(reason)));
            let reason = reason.unwrap_or_default();
            let text = format!(
                "The fee of channel {channel} was reverted from {from} to {to} ppm{reason}"
            );
            Notification { weight: Weight::Warning, text }
        };
        let new = changes.filter(|change| id(change) > known && change["origin"] == "rollback");
        new.map(describe).collect()
    }

    /// The warnings, with their keys, about the channels that are depleted or soon will be.
    fn depleting_channels(&self, status: &Status) -> Vec<(String, Notification)> {
        // While the node's total is low, the capacity warning replaces those about single channels,
        // because it has the same cause and also names the remedy.
        let is_total_low =
            status.capacity_warnings.iter().any(|low| low.direction == Direction::Send);
        let is_ring_blocked = status.verdicts().any(|verdict| verdict.state == RingState::Blocked);

        let mut found = Vec::new();
        for channel in &status.channels {
            let Some(depletion_ms) = channel.depletion_ms else { continue };
            let id = channel.channel;
            let key = format!("{DEPLETION_KEY}{id}");
            let warned = self.announced.contains(&key);
            let limit_ms = if warned { RECOVERED_MS } else { DEPLETION_WARNING_MS };
            let was_kept = self.announced.contains(&format!("{KEPT_KEY}{id}"));

            // A channel that is already empty when first seen gets no warning. Otherwise one that
            // has long been empty would be reported after every restart.
            if depletion_ms >= limit_ms || (depletion_ms == 0 && !warned && !was_kept) {
                continue;
            }
            if (channel.left_alone || channel.kept_by_ring || is_total_low) && !warned {
                continue;
            }

            let with_peer = channel.alias.as_ref().map(|alias| format!(" with {}", plain(alias)));
            let state = match depletion_ms {
                0 => "is depleted".to_owned(),
                _ => format!("will be depleted in about {}", span(depletion_ms / 1_000)),
            };
            let cause = if was_kept && is_ring_blocked {
                " The ring has stopped rebalancing it."
            } else {
                ""
            };
            let text = format!(
                "Channel {id}{} {state}: {} left.{cause} See `debal why {id}`",
                with_peer.unwrap_or_default(),
                sat(channel.local_msat)
            );
            found.push((key, Notification { weight: Weight::Warning, text }));
        }
        found
    }
}

/// The number of the UTC week of a Unix time. Weeks begin on Monday, and 1970 began on a Thursday.
pub(super) const fn week(at_s: u64) -> u64 {
    (at_s / 86_400 + 3) / 7
}

/// The weekly report, from an answer to [`crate::ControlRequest::Money`].
pub(super) fn earnings(money: &Value) -> Option<Notification> {
    let sums = Sums::of(money)?;
    let mut text = format!(
        "Last {} days: earned {}, spent {}, net {}",
        money["span_days"].as_u64()?,
        sat(sums.income_msat.max(0).unsigned_abs()),
        sat(sums.costs_msat.max(0).unsigned_abs()),
        sums.net_text()
    );
    let missing = money["not_counted"].as_array().into_iter().flatten().filter_map(Value::as_str);
    text.extend(missing.map(|part| format!("; without {}", line(part))));
    Some(Notification { weight: Weight::Notice, text })
}

fn item_text(item: &TodoItem) -> String {
    let mut text = line(&item.title);
    if !item.detail.is_empty() {
        text += &format!(". {}", line(&item.detail));
    }
    text
}

/// The notification for an item of the to-do list, with its key. Most kinds of items have none,
/// because an event already reports them.
fn todo_notification(item: &TodoItem) -> Option<(String, Notification)> {
    let text = item_text(item);
    if item.needs_approval() {
        let text = format!("Awaiting approval: {text}");
        return Some((
            format!("approval {:?}", item.id),
            Notification { weight: Weight::Warning, text },
        ));
    }
    if item.kind == TodoKind::NotificationRefused {
        return Some((item.id.clone(), Notification { weight: Weight::Warning, text }));
    }
    if item.kind == TodoKind::UnexplainedLoss {
        let key = format!("{LOSS_KEY}{}", item.id);
        return Some((key, Notification { weight: Weight::Warning, text }));
    }
    let key = format!("{CLOSE_KEY}{}", item.id);
    (item.kind == TodoKind::Close).then_some((key, Notification { weight: Weight::Notice, text }))
}

/// Reports the longest period whose budget is used up.
fn exhausted_budget(status: &Status) -> Option<(String, Notification)> {
    let BudgetUse { period, spent_msat, limit_msat } =
        status.budgets().into_iter().find(BudgetUse::is_used_up)?;
    let key = if period == "day" { "budget" } else { "caps.fees_hour_sat" };
    let text = format!(
        "The {period}'s rebalancing budget is used up: {} of {} (`debal set {key}`)",
        sat(spent_msat),
        sat(limit_msat)
    );
    Some((format!("budget {period}"), Notification { weight: Weight::Warning, text }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_liquidity::status::todo::Findings;
    use serde_json::json;

    fn with_todo(status: Value, approvals: &Value) -> Result<Value, Refusal> {
        let mut status = Status::deserialize(status).unwrap();
        let proposals = Deserialize::deserialize(approvals).unwrap();
        status.build_todo(&Findings { proposals, ..Findings::default() });
        status.todo.retain(|item| !item.dismissible);
        Ok(json!(status))
    }

    fn texts(notification: Vec<(String, Notification)>) -> Vec<String> {
        notification.into_iter().map(|(_, notification)| notification.text).collect()
    }

    #[test]
    fn a_depleting_channel_is_reported_again_only_after_it_has_recovered() {
        let mut watch = StatusWatcher::default();
        let mut lasting = |hours: u64| {
            let status = json!({ "channels": [{ "channel": "1x2x3", "alias": "ada",
                "local_msat": 9_000_000, "depletion_ms": hours * 3_600_000 }] });
            texts(watch.new_conditions(&Ok(status)))
        };
        assert!(lasting(7).is_empty());
        let text = "Channel 1x2x3 with ada will be depleted in about 5 h: 9,000 sat left. \
                    See `debal why 1x2x3`";
        assert_eq!(lasting(5), [text]);
        assert_eq!([7, 5, 30, 5].map(|hours| lasting(hours).len()), [0, 0, 0, 1]);
    }

    #[test]
    fn a_channel_that_a_ring_rebalances_is_reported_when_that_stops_even_if_empty() {
        let mut watch = StatusWatcher::default();
        let announced =
            [(240_000, true), (0, true), (0, false), (0, false)].map(|(ms, is_kept)| {
                let channel =
                    json!({ "channel": "1x2x3", "depletion_ms": ms, "kept_by_ring": is_kept });
                let group =
                    json!({ "verdict": { "state": if is_kept { "working" } else { "blocked" } } });
                texts(
                    watch.new_conditions(&Ok(json!({ "channels": [channel], "groups": [group] }))),
                )
                .concat()
            });
        let text = "Channel 1x2x3 is depleted: 0 sat left. The ring has stopped rebalancing it. \
                    See `debal why 1x2x3`";
        assert_eq!(announced, ["", "", text, ""]);
    }

    #[test]
    fn a_stall_is_reported_again_only_after_two_weeks_without_one() {
        let item = json!({ "id": "stalled-1x2x3", "kind": "stalled", "priority": "normal",
            "stake_msat": 0, "remedy": { "action": "inspect" }, "dismissible": true,
            "title": "It is full", "detail": "No route", "reason": "", "command": "debal why" });
        let mut watch = StatusWatcher::default();
        let mut on_day = |day: u64, is_stalled: bool| {
            let todo = Vec::from_iter(is_stalled.then_some(&item));
            let status = json!({ "looked_unix_ms": day * 86_400_000, "todo": todo });
            texts(watch.new_conditions(&Ok(status))).concat()
        };

        let text = "It is full. No route. Run `debal why`";
        let days = [(1, true), (9, true), (10, false), (20, true), (35, false), (36, true)];
        assert_eq!(
            days.map(|(day, is_stalled)| on_day(day, is_stalled)),
            [text, "", "", "", "", text]
        );
    }

    #[test]
    fn an_unexplained_loss_is_reported_once_also_across_a_restart() {
        let mut watch = StatusWatcher::default();
        let mut with_loss = |id: Option<&str>| {
            let item = id.map(|id| {
                json!({ "id": id, "kind": "unexplained_loss",
                "priority": "urgent", "stake_msat": 0, "remedy": { "action": "inspect" },
                "dismissible": true, "title": "A loss", "detail": "", "reason": "" })
            });
            texts(watch.new_conditions(&Ok(json!({ "todo": Vec::from_iter(item) })))).concat()
        };
        let ids = [Some("monday"), None, Some("monday"), Some("friday")];
        assert_eq!(ids.map(&mut with_loss), ["A loss", "", "", "A loss"]);
    }

    #[test]
    fn a_restart_repeats_no_warning() {
        let mut watch = StatusWatcher::default();
        let status = json!({ "fees_day_msat": 9_000, "budget_day_msat": 9_000 });
        let mut polled = status.clone();
        polled["channels"] = json!([{ "channel": "1x2x3", "depletion_ms": 3_600_000 }]);
        let waiting = json!({ "approvals": [{ "id": "r7", "what": "Move 5 sat" }] });
        let mut run = || {
            watch = StatusWatcher::new(watch.announced.clone());
            [&status, &polled]
                .map(|status| watch.new_conditions(&with_todo(status.clone(), &waiting)).len())
        };
        assert_eq!([run(), run()], [[2, 1], [0, 0]]);
    }

    #[test]
    fn a_channel_that_is_left_alone_on_purpose_raises_no_alarm() {
        let status = json!({ "channels": [{ "channel": "1x2x3", "local_msat": 9_000_000,
            "depletion_ms": 3_600_000, "left_alone": true }] });
        assert!(StatusWatcher::default().new_conditions(&Ok(status)).is_empty());
    }

    #[test]
    fn a_budget_that_is_used_up_names_its_key() {
        let mut watch = StatusWatcher::default();
        let mut spent = |msat: u64| {
            let status = json!({ "fees_day_msat": msat, "budget_day_msat": 100_000 });
            texts(watch.new_conditions(&Ok(status)))
        };
        assert!(spent(90_000).is_empty());
        let text =
            "The day's rebalancing budget is used up: 96 sat of 100 sat (`debal set budget`)";
        assert_eq!(spent(96_000), [text]);
        assert!(spent(99_000).is_empty());
    }

    #[test]
    fn only_a_rollback_after_the_start_is_reported() {
        let change = |id: i64, origin: &str| {
            json!({ "id": id, "origin": origin, "channel": "1x2x3", "reason": "it earned less",
                "old": { "fee_ppm": 620 }, "new": { "fee_ppm": 500 } })
        };
        let mut watch = StatusWatcher::default();
        assert_eq!(watch.rollbacks(&json!({ "changes": [change(1, "rollback")] })), []);
        let all = [change(3, "rollback"), change(2, "rules"), change(1, "rollback")];
        let all = json!({ "changes": all });
        let text = "The fee of channel 1x2x3 was reverted from 620 to 500 ppm: it earned less";
        assert_eq!(
            watch.rollbacks(&all),
            [Notification { weight: Weight::Warning, text: text.to_owned() }]
        );
        assert_eq!(watch.rollbacks(&all), []);
    }

    #[test]
    fn an_approval_shows_its_price() {
        let waiting =
            json!({ "approvals": [{ "id": "7", "what": "Refill ada", "price": "81 sat" }] });
        let announced =
            texts(StatusWatcher::default().new_conditions(&with_todo(json!({}), &waiting)));
        assert_eq!(announced, ["Awaiting approval: Refill ada. Costs 81 sat; meets your target"]);
    }

    #[test]
    fn an_approval_and_an_unreachable_agent_are_reported_once_each() {
        let waiting = json!({ "approvals": [{ "id": "7", "what": "Raise a fee" }] });
        let mut watch = StatusWatcher::default();
        let gone = Err(Refusal::new("no_agent", "no agent answers"));
        let asking = with_todo(json!({}), &waiting);
        let counts =
            [&asking, &asking, &gone, &gone].map(|status| watch.new_conditions(status).len());
        assert_eq!(counts, [1, 0, 1, 0]);
        assert_eq!(watch.new_conditions(&Ok(json!({}))), []);
        assert_eq!(watch.new_conditions(&gone).len(), 1, "gone a second time");
    }

    #[test]
    fn the_weekly_report_has_all_costs_and_names_the_missing_ones() {
        let money = json!({ "span_days": 30, "earned_msat": 200_000, "spent_msat": 31_000,
            "income_msat": 200_000, "costs_msat": 2_846_000, "not_counted": ["on-chain fees"] });
        let text = "Last 30 days: earned 200 sat, spent 2,846 sat, net -2,646 sat; \
                    without on-chain fees";
        assert_eq!(earnings(&money).unwrap().text, text);
        let monday_s = 1_798_416_000;
        assert_eq!(week(monday_s), week(monday_s - 1) + 1);
    }
}
