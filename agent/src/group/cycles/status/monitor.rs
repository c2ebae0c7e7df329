//! Gives each ring its verdict (forming, working or blocked), and reports when that changes.
//!
//! The books and the graph are read in the background, so that no view waits for them.

use super::Status;
use super::findings::RingView;
use super::loops::LastLoop;
use super::verdict::{Finding, Findings, VerdictTracker};
use crate::books::Books;
use crate::error::ApiError;
use crate::events::{RING_BLOCKED, RING_WORKING, report};
use crate::group::link::{GroupLink, GroupSlot};
use crate::store::DataDir;
use crate::sync::lock;
use crate::{clock, task};
use debal_liquidity::status::{
    RingCause, RingPayment, RingState, RingVerdict, RingWeek, partner_message,
};
use debal_rebalance::engine::node::PublicGraph;
use debal_rebalance::ring::{RingQuote, RingSnapshot};
use debal_text::shell_word;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_secs(2);
/// The pause between two ticks is at least this many times as long as the last tick took, up to
/// [`MAX_PAUSE`].
const PAUSE_PER_TICK: u32 = 50;
const MAX_PAUSE: Duration = Duration::from_secs(15);
/// The minimum time between two alerts with the same cause, so that a ring that alternates between
/// working and blocked does not flood the operator.
const ALERT_GAP: Duration = Duration::from_secs(900);

/// A change in these values makes the monitor read the books again, and renew its quote for a
/// manual payment around the ring.
#[derive(PartialEq, Eq)]
struct Inputs {
    pass_s: Option<u64>,
    local_sat: Vec<u64>,
    needs_quote: bool,
}

/// The monitor's state for one ring.
#[derive(Default)]
pub(super) struct Record {
    tracker: VerdictTracker,
    /// `None` until it has been read from the data directory.
    last_loop: Option<LastLoop>,
    /// Whether the last verdict calls for a manual payment.
    needs_quote: bool,
    inputs: Option<Inputs>,
    /// Whether the inputs changed at the last tick. The history is written a moment after a balance
    /// changes, so it is read once more.
    has_changed: bool,
    week: Option<RingWeek>,
    quote: Option<RingQuote>,
    payment: Option<RingPayment>,
    /// The causes that were reported within [`ALERT_GAP`].
    recent_alerts: Vec<(RingCause, Instant)>,
    /// The causes that were reported since the last all-clear.
    open_alerts: Vec<RingCause>,
}

#[derive(Default)]
pub(super) struct Monitor(Mutex<BTreeMap<GroupSlot, Record>>);

impl Monitor {
    fn records(&self) -> MutexGuard<'_, BTreeMap<GroupSlot, Record>> {
        lock(&self.0)
    }

    fn with<T>(&self, link: &GroupLink, change: impl FnOnce(&mut Record) -> T) -> T {
        change(self.records().entry(link.slot()).or_default())
    }
}

impl Record {
    /// The kind of the event to report for a verdict with this cause: an alert for a new block, an
    /// all-clear after alerts, or none.
    pub(super) fn event(&mut self, cause: RingCause, now: Instant) -> Option<&'static str> {
        if matches!(cause, RingCause::Balanced | RingCause::Trading) {
            return (!std::mem::take(&mut self.open_alerts).is_empty()).then_some(RING_WORKING);
        }

        self.recent_alerts.retain(|(_, at)| now.duration_since(*at) < ALERT_GAP);
        let is_known = self.open_alerts.contains(&cause)
            || self.recent_alerts.iter().any(|(recent, _)| *recent == cause);
        (cause.needs_alert() && !is_known).then(|| {
            self.recent_alerts.push((cause, now));
            self.open_alerts.push(cause);
            RING_BLOCKED
        })
    }
}

/// Whether to suggest a manual payment, because agents that would rebalance the ring are missing or
/// offline. A shortage counts only if its balance is recent.
fn needs_quote(ring: &RingView<'_>, findings: &Findings, cause: RingCause) -> bool {
    let is_agent_absent = matches!(cause, RingCause::MissingAgents | RingCause::Offline);
    let is_short = findings.balances.shortages.iter().any(|short| findings.is_current(short));
    let has_no_other_block =
        cause.state() != RingState::Blocked || cause == RingCause::MissingAgents;
    ring.role.ring.is_some()
        && ((is_agent_absent && is_short) || (ring.has_few_agents() && has_no_other_block))
}

/// The manual payment for a quote; `None` if the route's file cannot be written.
fn payment(directory: &DataDir, ring: &str, quote: &RingQuote) -> Option<RingPayment> {
    let directory = DataDir::new(std::path::absolute(directory.path()).ok()?);
    let file = directory.store_ring_route(ring, &quote.route).ok()?;
    let amount_sat = quote.amount_sat;
    let max_fee_sat = quote.fee_msat.div_ceil(1_000);
    let file = shell_word(file.to_str()?);
    let data = shell_word(directory.path().to_str()?);

    let command = format!(
        "debal ring balance {file} --data-dir {data} \
         --max-amount {amount_sat} --max-fee {max_fee_sat}"
    );
    Some(RingPayment { amount_sat, max_fee_sat, command })
}

impl Status {
    /// The verdict that every view, the metrics and the library show.
    pub(crate) fn verdict(&self, link: &GroupLink) -> Option<RingVerdict> {
        let ring = RingView::new(self, link)?;
        let last_loop = self.monitor.with(link, |record| record.last_loop.clone());
        let findings = ring.findings(&last_loop.unwrap_or_default());

        let kept_since_ms = clock::unix_ms().saturating_sub(ring.cycle_window_ms());
        let cycled = self.records().log.cycled_peers(kept_since_ms);
        let trusted =
            ring.nodes.iter().filter(|node| self.policy.trust.is_trusted_anywhere(**node));
        let mut kept_peers: Vec<String> = trusted.map(ToString::to_string).collect();

        let entries: Vec<String> = ring.list.0.iter().map(ToString::to_string).collect();
        let announces_limits = self.groups.config().announces_limits;
        let aliases = ring.aliases();
        let describe = |shortage| ring.describe(shortage, &aliases);

        self.monitor.with(link, |record| {
            let Finding { cause, reason, remedy, command, .. } =
                record.tracker.verdict(&findings, describe, Instant::now());
            record.needs_quote = needs_quote(&ring, &findings, cause);

            // `kept_peers` are the trusted peers whose channels the ring keeps balanced. That
            // requires the ring to work for this node, and a recent cycle to have moved those
            // channels.
            let state = cause.state();
            let serves_us = cause != RingCause::Trading
                && (state != RingState::Blocked
                    || ring.me.is_some_and(|me| record.tracker.is_blocked_only_for_others(me)));
            kept_peers.retain(|peer| serves_us && cycled.contains(peer));

            Some(RingVerdict {
                state,
                cause,
                title: format!("{} is {}", ring.name(), state.name()),
                reason,
                remedy,
                command,
                partner_message: ring
                    .progress
                    .silent
                    .first()
                    .map(|_| partner_message(&entries, announces_limits)),
                kept_peers,
                payment: record.payment.clone().filter(|_| record.needs_quote),
                week: record.week,
            })
        })
    }

    /// The verdicts of all rings, the oldest first.
    pub(crate) fn verdicts(&self) -> Vec<RingVerdict> {
        self.groups.links.all().iter().filter_map(|link| self.verdict(link)).collect()
    }

    /// The quote behind the payment in a ring's verdict.
    pub(crate) fn ring_quote(&self, ring: &str) -> Result<RingQuote, ApiError> {
        let is_named = |link: &GroupLink| link.ring().is_some_and(|name| name.as_str() == ring);
        let link = self.groups.links.all().into_iter().find(is_named);
        let quote = link.and_then(|link| self.monitor.with(&link, |record| record.quote.clone()));
        quote.ok_or_else(|| ApiError::new("refused", "no payment is offered for this ring now"))
    }

    /// Updates the rings' verdicts until the task is dropped, even if no view requests them.
    pub(crate) async fn monitor_rings(self: Arc<Self>, directory: DataDir) {
        let mut pause = TICK;
        loop {
            tokio::time::sleep(pause).await;
            let links = self.groups.links.all();
            self.monitor.records().retain(|slot, _| links.iter().any(|link| link.slot() == *slot));
            // Skip the tick while the manager holds its lock: if it hangs, a thread that waits for
            // it would delay the agent's exit.
            let has_group = links.iter().any(|link| link.is_member() || link.ring().is_some());
            if !has_group || self.policy.approvals.is_locked() {
                continue;
            }

            let started = Instant::now();
            let status = Arc::clone(&self);
            let directory = directory.clone();
            let tick = move || links.iter().for_each(|link| status.monitor_ring(link, &directory));
            if task::spawn_blocking(tick).await.is_err() {
                // The supervisor reports the end of this task.
                return;
            }
            pause = started.elapsed().saturating_mul(PAUSE_PER_TICK).clamp(TICK, MAX_PAUSE);
        }
    }

    fn monitor_ring(&self, link: &GroupLink, directory: &DataDir) {
        let Some((ring, verdict)) = RingView::new(self, link).zip(self.verdict(link)) else {
            return;
        };
        let RingVerdict { cause, title, reason, remedy, command, .. } = verdict;
        if let Some(kind) = self.monitor.with(link, |record| record.event(cause, Instant::now())) {
            let mut text = format!("{title}. {reason}");
            text.extend(remedy.map(|remedy| format!(". {remedy}")));
            text.extend(command.map(|command| format!(": `{command}`")));
            report(&self.feed, kind, text);
        }

        self.remember_loop(link, &ring, directory);

        let needs_quote = self.monitor.with(link, |record| record.needs_quote);
        let inputs = Inputs {
            pass_s: self.policy.approvals.last_pass(|pass| pass.at_s),
            local_sat: ring.channels.iter().map(|channel| channel.local_sat).collect(),
            needs_quote,
        };
        let is_due = self.monitor.with(link, |record| {
            let previous = record.inputs.replace(inputs);
            let has_changed = previous != record.inputs;
            let had_changed = std::mem::replace(&mut record.has_changed, has_changed);
            had_changed || has_changed
        });
        if is_due {
            self.read_records(link, ring, needs_quote, directory);
        }
    }

    /// Stores the ring's current loop of channels, so that a later verdict can name a closed one.
    fn remember_loop(&self, link: &GroupLink, ring: &RingView<'_>, directory: &DataDir) {
        let (Some(name), Some(links)) = (&ring.role.ring, ring.links()) else { return };
        let known = self.monitor.with(link, |record| record.last_loop.clone());
        let mut last_loop = known.unwrap_or_else(|| LastLoop::read(directory, name.as_str()));

        if last_loop.update(&ring.nodes, &links)
            && let Err(error) = last_loop.write(directory, name.as_str())
        {
            tracing::debug!(%error, "the ring's loop was not stored");
        }
        self.monitor.with(link, |record| record.last_loop = Some(last_loop));
    }

    /// Reads the week's result from the books and the ring's channels from the graph, and renews
    /// the quote for a manual payment.
    fn read_records(
        &self,
        link: &GroupLink,
        ring: RingView<'_>,
        needs_quote: bool,
        directory: &DataDir,
    ) {
        let Some(info) = self.policy.approvals.last_pass(|pass| pass.info.clone()) else {
            return;
        };
        let now_ms = clock::unix_ms();
        // The history is optional, so an error only leaves out the week's result.
        let books = Books::open(directory.path());
        let week = books.and_then(|books| books.ring_week(&ring.nodes, now_ms)).ok();
        let forwards_unix_ms = self.policy.approvals.balances_read_ms().unwrap_or(now_ms);

        let nodes = ring.nodes.iter().copied().collect();
        let edges = self.graph.edges_among(&nodes);
        if let Some(group) = &ring.group {
            let pairs = edges.iter().map(|edge| edge.ends.map(Into::into));
            self.group_record(group.view.id).lock().network.note_graph(pairs);
        }

        let graph = PublicGraph { edges, names: Vec::new() };
        let snapshot = RingSnapshot { info, channels: ring.channels, graph, nodes };
        let quote = needs_quote.then(|| snapshot.quote(now_ms / 1_000)).flatten();
        let payment = quote.as_ref().and_then(|quote| payment(directory, &ring.role.label, quote));
        self.monitor.with(link, |record| {
            record.week = week.map(|week| RingWeek { forwards_unix_ms, ..week });
            record.quote = quote;
            record.payment = payment;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RingCause::{Balanced, Offline, Paused};

    #[test]
    fn the_offered_command_has_its_route_its_node_and_a_fee_limit() {
        let directory = tempfile::tempdir().unwrap();
        let quote = RingQuote { route: vec!["02ab".to_owned()], amount_sat: 9, fee_msat: 1_001 };
        let offered = payment(&DataDir::new(directory.path()), "default", &quote).unwrap();

        let data = directory.path().display();
        let options = format!(" --data-dir {data} --max-amount 9 --max-fee 2");
        let arguments = offered.command.strip_prefix("debal ring balance ").unwrap();
        let file = arguments.strip_suffix(&options).unwrap();
        assert!(std::fs::read_to_string(file).unwrap().contains("02ab"));
    }

    #[test]
    fn a_ring_that_blocks_again_and_again_is_reported_every_quarter_of_an_hour() {
        let start = Instant::now();
        let mut record = Record::default();
        let events =
            [(0, Paused), (1, Offline), (2, Offline), (3, Balanced), (4, Offline), (16, Offline)]
                .map(|(minute, cause)| {
                    record.event(cause, start + Duration::from_secs(60 * minute))
                });

        let blocked = Some(RING_BLOCKED);
        assert_eq!(events, [None, blocked, None, Some(RING_WORKING), None, blocked]);
    }
}
