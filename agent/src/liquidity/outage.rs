//! Reports an outage: one warning for each of its causes, and an all-clear at its end.

use super::connectivity::Connectivity;
use super::{Shared, now_s};
use crate::events::{Feed, report};
use crate::node::{Cause, Fault, Probe};
use crate::sync::lock;
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::runner::Event;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

const PROBE_EVERY: Duration = Duration::from_secs(5);
/// The status shows the node as not responding after this long without an answer. A notification is
/// sent only once the call has timed out.
const SILENT_AFTER: Duration = Duration::from_secs(6);
/// With less free space than this, a failed pass is blamed on the disk.
const DISK_FULL_BYTES: u64 = 1 << 20;

#[derive(Default)]
struct State {
    /// The fault that keeps the node from being managed now.
    fault: Option<Fault>,
    /// The causes that were reported in this outage.
    reported: BTreeSet<Cause>,
    /// Whether the probe still finds a fault, which a pass may not notice.
    is_node_faulty: bool,
    /// The start of the first probe since the node last responded.
    unanswered_since: Option<Instant>,
    connectivity: Connectivity,
}

pub(super) struct Outage {
    feed: Feed,
    state: Mutex<State>,
}

impl Outage {
    pub(super) fn new(feed: Feed) -> Self {
        Self { feed, state: Mutex::default() }
    }

    pub(super) fn fault(&self) -> Option<Fault> {
        let state = lock(&self.state);
        let is_silent = state.unanswered_since.is_some_and(|since| since.elapsed() >= SILENT_AFTER);
        let silence =
            || Fault { cause: Cause::Unreachable, text: "it does not respond".to_owned() };
        state.fault.clone().or_else(|| is_silent.then(silence))
    }

    pub(super) fn offline_peers(&self) -> Option<String> {
        lock(&self.state).connectivity.outage()
    }

    pub(super) fn observe_channels(&self, channels: &[LocalChannel]) {
        if let Some(Event { kind, text }) =
            lock(&self.state).connectivity.observe(channels, now_s())
        {
            report(&self.feed, kind, text);
        }
    }

    /// Records a fault, and reports it unless the operator already knows of its cause.
    fn raise(&self, fault: Fault) {
        let mut state = lock(&self.state);
        state.connectivity.restart_timers();

        // Fixing a fault usually means restarting the node, which makes it unreachable for a while.
        // So a generic fault is reported only if it is the first of the outage.
        let is_generic = matches!(fault.cause, Cause::Unreachable | Cause::Other);
        let is_new = state.reported.is_empty() || !is_generic;
        if state.reported.insert(fault.cause) && is_new {
            let text = format!("The Lightning node cannot be managed: {}", fault.text);
            report(&self.feed, "node_away", text);
        }
        state.fault = Some(fault);
    }

    /// Ends the outage after a successful pass.
    pub(super) fn pass_succeeded(&self) {
        let mut state = lock(&self.state);
        if !state.is_node_faulty && state.fault.take().is_some() {
            state.reported.clear();
            report(&self.feed, "node_back", "The Lightning node is managed again".to_owned());
        }
    }
}

/// Reports a failed pass by its real cause.
pub(super) async fn pass_failed(shared: &Shared, probe: &Probe, why: &str) {
    shared.approvals.record_failure(why);
    let node_fault = probe.fault().await;
    shared.heartbeat.pass_failed(node_fault.is_some());
    let was_faulty =
        std::mem::replace(&mut lock(&shared.outage.state).is_node_faulty, node_fault.is_some());
    if was_faulty && node_fault.is_some() {
        // `watch` reports a new cause, once it has lasted for two probes.
        return;
    }

    let fault = node_fault.or_else(|| full_disk(shared.context.store.directory.path()));
    let other = || Fault { cause: Cause::Other, text: why.to_owned() };
    shared.outage.raise(fault.unwrap_or_else(other));
}

/// Notices between passes that the node has gone, and starts a pass when it is back. A new block
/// updates the books.
pub(super) async fn watch(shared: &Shared, probe: &Probe) {
    let mut last_cause = None;
    loop {
        tokio::time::sleep(PROBE_EVERY).await;
        let height = probe.height();
        lock(&shared.outage.state).unanswered_since.get_or_insert_with(Instant::now);
        let fault = probe.fault().await;
        if shared.context.node.is_offline() {
            shared.heartbeat.node_is_offline();
        } else {
            lock(&shared.outage.state).unanswered_since = None;
        }
        if height != 0 && height != probe.height() {
            shared.books_due.notify_one();
        }

        // A fault counts only if two probes in a row find the same cause, because lnd is briefly
        // unsynced after every block, and briefly locked at every start.
        let cause = fault.as_ref().map(|fault| fault.cause);
        let is_lasting = std::mem::replace(&mut last_cause, cause) == cause;
        match fault {
            Some(fault) if is_lasting => {
                lock(&shared.outage.state).is_node_faulty = true;
                shared.outage.raise(fault);
            }
            Some(_) => {}
            None => {
                if std::mem::take(&mut lock(&shared.outage.state).is_node_faulty) {
                    shared.approvals.wake();
                }
            }
        }
    }
}

/// Returns a fault if the disk of `directory` is full. SQLite reports that only as an IO error.
pub(crate) fn full_disk(directory: &Path) -> Option<Fault> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    (disk.f_bavail.saturating_mul(disk.f_frsize) < DISK_FULL_BYTES).then(|| Fault {
        cause: Cause::DiskFull,
        text: format!(
            "the disk with {} is full; nothing is paid until there is space again",
            directory.display()
        ),
    })
}
