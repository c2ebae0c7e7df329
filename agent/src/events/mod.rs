//! The event log. The history, metrics, notifications and the control socket all read it.

mod event;
mod ring;

pub use event::CycleReport;
pub(crate) use event::{Entry, FeedEvent};
pub(crate) use ring::{Page, Ring};

use serde_json::{Value, json};
use std::time::Duration;

/// The number of events that are kept for slow readers. A reader that is further behind learns how
/// many it has missed.
pub const EVENTS_KEPT: usize = 65_536;

/// The kind of the alarm that funds are at risk.
pub(crate) const FUNDS_AT_RISK: &str = "funds_at_risk";
/// The kind of the warning that this machine's clock differs from the other members'.
pub(crate) const CLOCK_SKEW: &str = "clock_skew";
/// A core task has ended, so the agent stops.
pub(crate) const AGENT_FAILED: &str = "agent_failed";
/// Another task has ended, and the agent goes on without it.
pub(crate) const TASK_FAILED: &str = "task_failed";
pub(crate) const PASS_OVERDUE: &str = "pass_overdue";
pub(crate) const PASSES_RESUMED: &str = "passes_resumed";
pub(crate) const RING_BLOCKED: &str = "ring_blocked";
pub(crate) const RING_WORKING: &str = "ring_working";
/// The maximum number of events in one response.
const POLL_PAGE: usize = 4_096;
const POLL_WAIT: Duration = Duration::from_secs(1);

/// The agent's event log.
pub(crate) type Feed = Ring<Entry>;

/// Logs an event and adds it to the feed, from where it reaches history and notifications.
pub(crate) fn report(feed: &Feed, kind: &'static str, text: String) {
    report_cycle(feed, kind, text, None);
}

/// Like `report`, but can attach the figures of a cycle, for programs that embed the agent.
pub(crate) fn report_cycle(
    feed: &Feed,
    kind: &'static str,
    text: String,
    cycle: Option<CycleReport>,
) {
    // The log subscriber of an embedding program may panic, and the event must still be recorded.
    let _ = std::panic::catch_unwind(|| {
        if matches!(weight(kind), Some("warning" | "alarm")) {
            tracing::warn!(kind, "{text}");
        } else {
            tracing::info!(kind, "{text}");
        }
    });
    feed.push(Entry::now(FeedEvent::Report { kind, text, cycle }));
}

/// The entries after a cursor. Waits up to a second if there are none.
pub(crate) async fn poll(feed: &Feed, after: u64) -> Page<Entry> {
    let waited = tokio::time::timeout(POLL_WAIT, feed.follow(after, POLL_PAGE)).await;
    waited.unwrap_or_else(|_| feed.read(after, POLL_PAGE))
}

/// Formats a stored event from an earlier run of the agent, in the same form as [`Entry::to_json`].
pub(crate) fn earlier(kind: &str, text: &str, at_unix_ms: u64) -> Value {
    let mut value = report_json(kind, text);
    value["at_unix_ms"] = json!(at_unix_ms);
    value
}

/// An event as JSON, with its weight unless that is the default, `notice`.
fn report_json(kind: &str, text: &str) -> Value {
    match weight(kind) {
        Some(weight) => json!({ "kind": kind, "text": text, "weight": weight }),
        None => json!({ "kind": kind, "text": text }),
    }
}

/// The severity of an event, which decides whether the operator is notified. `None` stands for the
/// default, `notice`.
fn weight(kind: &str) -> Option<&'static str> {
    Some(match kind {
        "rebate_unroutable" | "rebate_disputed" | "rebate_overdue" | "cycles_stopped" => "warning",
        FUNDS_AT_RISK | AGENT_FAILED => "alarm",
        TASK_FAILED | PASS_OVERDUE | PASSES_RESUMED => "warning",
        "group_member_replaced" | "trust_changed" | "ring_proposal" => "warning",
        "approval_failed" | "node_refused" | "payback_limit" | "rebalancing_loss" => "warning",
        "htlc_hangs" | "node_away" | "permission_missing" | "settings_problem" => "warning",
        "channel_unannounced" => "warning",
        "peers_offline" | "peers_online" | "provider_swap_failed" | "node_setup" => "warning",
        // The all-clear must reach everyone who received the warning.
        RING_WORKING | "node_back" | "other_agent" | "fee_changed_elsewhere" => "warning",
        // This is a warning because warnings are sent as notifications by default, and no on-chain
        // spend may go unnoticed.
        "swap_onchain" => "warning",
        CLOCK_SKEW | RING_BLOCKED | "group_no_leader" | "group_problem" => "warning",
        "dismissed" | "refill_failed" | "listening" | "warning" => "info",
        _ => return None,
    })
}
