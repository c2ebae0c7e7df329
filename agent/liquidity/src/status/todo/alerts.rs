//! Builds the to-do items for things that are broken or cannot wait, and for unpaid rebates.

use super::{MODE_KEY, Priority, Remedy, Rules, TodoItem, TodoKind, counted, sat};
use crate::fee_text;
use crate::status::{GroupStatus, Htlc, UnverifiedRebate};
use debal_types::ChannelId;
use std::collections::BTreeMap;

fn alert(kind: TodoKind, id: &str, title: &str, detail: String) -> TodoItem {
    TodoItem { priority: Priority::Alert, detail, ..TodoItem::new(kind, id, title) }
}

/// The alert for a group's problems, or else for its lack of a leader. `failure` is the reason that
/// cycles have stopped.
fn group_problem(group: &GroupStatus, failure: Option<&String>) -> Option<TodoItem> {
    let problems: Vec<&str> = group.problems.iter().chain(failure).map(String::as_str).collect();
    Some(if problems.is_empty() {
        alert(TodoKind::GroupProblem, "group", "The group has no leader", group.no_leader.clone()?)
    } else {
        alert(TodoKind::GroupProblem, "group", "The group needs attention", problems.join(". "))
    })
}

fn blocked_ring(group: &GroupStatus) -> Option<TodoItem> {
    let verdict = group.verdict.as_ref().filter(|verdict| verdict.cause.needs_alert())?;
    let id = format!("ring-{}", group.label);
    Some(TodoItem {
        command: verdict.command.clone(),
        ..alert(TodoKind::GroupProblem, &id, &verdict.title, verdict.reason.clone())
    })
}

/// The alert for a notification service that refuses messages permanently.
fn refusal(service: &str, http_status: u16, new_telegram_chat: Option<i64>) -> TodoItem {
    let title = format!("The notification service {service} refuses messages");
    let remedy = match new_telegram_chat.filter(|_| service == "telegram") {
        Some(chat) => format!("the group has a new id, so set tell.telegram.chat to {chat}"),
        None => format!("check tell.{service}"),
    };
    let detail = format!(
        "It responds with HTTP {http_status}; {remedy}. The messages are kept, and retried hourly \
         and when that setting changes"
    );
    service_alert(service, &title, detail)
}

fn failing_service(service: &str, error: &str) -> TodoItem {
    let title = format!("The notification service {service} does not accept messages");
    let detail =
        format!("Check tell.{service}; its messages are kept. The last error was: {error}");
    service_alert(service, &title, detail)
}

fn service_alert(service: &str, title: &str, detail: String) -> TodoItem {
    TodoItem {
        command: Some("debal test-message".to_owned()),
        ..alert(TodoKind::NotificationRefused, &format!("tell-{service}"), title, detail)
    }
}

impl Rules<'_> {
    pub(super) fn alerts(&self) -> Vec<TodoItem> {
        let status = self.status;
        let mut alerts = Vec::new();
        if let Some(reason) = &status.unhealthy {
            alerts.push(alert(
                TodoKind::Unhealthy,
                "unhealthy",
                "The agent does not work",
                reason.clone(),
            ));
        }

        if let Some(trouble) = &status.trouble {
            let mut detail = trouble.clone();
            if status.stale && status.looked_unix_ms.is_some() {
                detail += ". The channels are shown as they were before the outage";
            }
            let title = "The Lightning node cannot be managed";
            alerts.push(alert(TodoKind::Outage, "outage", title, detail));
        } else {
            alerts.extend(self.node_problems());
            // Without the node there are no messages, elections or cycles either.
            alerts.extend(self.group_problems());
            alerts.extend(status.groups.iter().filter_map(blocked_ring));
        }

        // All missing permissions share one alert, because one new macaroon grants them all.
        if let Some((first, others)) = status.missing_permissions.split_first() {
            let title = "The macaroon lacks permissions";
            let item = alert(TodoKind::MissingPermission, "permissions", title, first.clone());
            alerts.push(TodoItem { reason: others.join(". "), ..item });
        }

        for warning in &status.warnings {
            // A hash of the text gives each warning a stable id.
            let digest =
                warning.bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(31) ^ u32::from(byte));
            let id = format!("warning-{digest:08x}");
            alerts.push(alert(TodoKind::Warning, &id, "Warning", warning.clone()));
        }

        let refusing = status.refusing_services.iter();
        alerts.extend(refusing.map(|(name, code)| refusal(name, *code, status.new_telegram_chat)));
        let failing = status.failing_services.iter();
        let failing = failing.filter(|(name, _)| !status.refusing_services.contains_key(*name));
        alerts.extend(failing.map(|(name, error)| failing_service(name, error)));

        alerts.extend(self.stuck_htlcs());
        if let Some(disputed_msat @ 1..) = status.cycles.as_ref().map(|cycles| cycles.disputed_msat)
        {
            let title = format!("Rebates of {} are disputed", fee_text(disputed_msat));
            alerts.push(alert(TodoKind::GroupProblem, "disputed", &title, String::new()));
        }
        alerts
    }

    fn node_problems(&self) -> Vec<TodoItem> {
        let mut alerts = Vec::new();
        if let Some(outage) = self.findings.offline_peers.clone() {
            alerts.push(alert(TodoKind::Outage, "peers", "Channels are offline", outage));
        }
        if !self.findings.setup_errors.is_empty() {
            let errors = self.findings.setup_errors.join(". ");
            alerts.push(TodoItem {
                command: Some("debal doctor".to_owned()),
                ..alert(TodoKind::NodeSetup, "doctor", "The node's setup has an error", errors)
            });
        }
        alerts
    }

    fn group_problems(&self) -> Vec<TodoItem> {
        // All groups share the cycles, so their failure is reported once.
        let failure = self.status.cycles.as_ref().and_then(|cycles| cycles.failure.as_ref());
        let Some(oldest) = self.status.groups.first() else {
            return group_problem(&GroupStatus::default(), failure).into_iter().collect();
        };

        let item = |group: &GroupStatus| {
            group_problem(group, failure.filter(|_| group.label == oldest.label))
        };
        self.for_each_group(item).collect()
    }

    /// One alert for each channel with stuck HTLCs.
    fn stuck_htlcs(&self) -> Vec<TodoItem> {
        let mut by_channel: BTreeMap<ChannelId, Vec<&Htlc>> = BTreeMap::new();
        for stuck in &self.status.hanging {
            by_channel.entry(stuck.htlc.channel).or_default().push(&stuck.htlc);
        }

        let item = |(channel, htlcs): (ChannelId, Vec<&Htlc>)| {
            let peer = self.peer(channel);
            let name = peer.as_ref().map_or_else(|| channel.to_string(), |peer| peer.alias.clone());
            let title = format!("{} with {name}", counted(htlcs.len(), "stuck HTLC"));
            let amount =
                sat(htlcs.iter().map(|htlc| htlc.amount_msat).fold(0, u64::saturating_add));
            let expiry = htlcs.iter().map(|htlc| htlc.expiry).min().unwrap_or(0);
            let blocks = expiry.saturating_sub(self.status.height.unwrap_or(0));
            let detail = format!("{amount}; force close in {blocks} blocks");
            let id = format!("stuck-{channel}");
            TodoItem { peer, ..alert(TodoKind::StuckHtlc, &id, &title, detail) }
        };
        by_channel.into_iter().map(item).collect()
    }

    /// The items for a pause and for a missing setup, either of which stops the agent's work.
    pub(super) fn urgent(&self) -> Vec<TodoItem> {
        let mut items = Vec::new();
        if self.status.is_paused() {
            items.push(TodoItem {
                priority: Priority::Urgent,
                remedy: Remedy::Resume,
                detail: "Rebalancing is paused. A pause also holds the fee rules".to_owned(),
                command: Some("debal resume".to_owned()),
                ..TodoItem::new(TodoKind::Paused, "paused", "Resume rebalancing")
            });
        }

        if self.findings.needs_setup {
            // The status of a ring already advises the mode `act`, so this item must not advise
            // another one.
            let has_ring = self.status.groups.iter().any(|group| group.ring.is_some());
            let mode = if has_ring { "act" } else { "suggest" };
            items.push(TodoItem {
                priority: Priority::Urgent,
                remedy: Remedy::ChangeSetting { key: MODE_KEY.to_owned(), value: None },
                detail: "Until then, the agent only observes".to_owned(),
                command: Some(format!("debal set mode {mode}")),
                ..TodoItem::new(
                    TodoKind::Setup,
                    "setup",
                    "Choose the mode, the budget and the fees",
                )
            });
        }
        items
    }

    pub(super) fn unverified_rebates(&self) -> Vec<TodoItem> {
        let Some(cycles) = &self.status.cycles else { return Vec::new() };
        let item = |debt: &UnverifiedRebate| {
            let title = format!("Pay {} of rebates to {}", fee_text(debt.amount_msat), debt.alias);
            TodoItem {
                stake_msat: debt.amount_msat,
                remedy: Remedy::ApproveRebates { amount_msat: debt.amount_msat },
                detail: "They are from before this node lost its data, so the agent cannot verify \
                         them. Approve only if you trust this member"
                    .to_owned(),
                ..TodoItem::new(TodoKind::UnverifiedRebates, &debt.id, title)
            }
        };
        cycles.unverified.iter().map(item).collect()
    }

    pub(super) fn overdue_rebates(&self) -> Option<TodoItem> {
        let stake_msat = self.status.cycles.as_ref()?.overdue_msat;
        (stake_msat > 0).then(|| TodoItem {
            stake_msat,
            remedy: Remedy::SettleRebates,
            detail: format!("Members owe you {}", fee_text(stake_msat)),
            command: Some("debal rebates --settle".to_owned()),
            ..TodoItem::new(TodoKind::OverdueRebates, "rebates", "Rebates are overdue")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_telegrams_item_names_the_new_chat() {
        assert!(refusal("telegram", 400, Some(-10_034)).detail.contains("chat to -10034"));
        assert!(refusal("ntfy", 404, Some(-10_034)).detail.contains("check tell.ntfy"));
    }
}
