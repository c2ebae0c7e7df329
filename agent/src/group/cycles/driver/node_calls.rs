//! Schedules the calls to the node: polls of its channels and forwards, the tasks that the
//! protocol's `Member` asks for, and the checks of rebate invoices.

use super::actions::AfterPoll;
use super::node::CheckedStatement;
use super::service::{Done, Result, Service};
use super::spans;
use crate::clock;
use debal_protocol::cycles::{Input, NodeState, Statement, Task};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;
use tracing::Span;

/// The pause between polls while an open cycle is younger than `FRESH_MS`.
const POLL_FRESH: Duration = Duration::from_secs(2);
/// The pause between polls once all open cycles are older than [`FRESH_MS`], and so probably stuck.
const POLL_STUCK: Duration = Duration::from_secs(15);
const FRESH_MS: u64 = 180_000;
/// The pause after a failed poll, while work waits for one.
const POLL_AGAIN: Duration = Duration::from_secs(1);
/// The pause before a task runs again doubles from this up to [`LONGEST_RETRY`].
const FIRST_RETRY: Duration = Duration::from_millis(250);
const LONGEST_RETRY: Duration = Duration::from_secs(60);

/// The schedule of one of the member's tasks.
struct Retry {
    /// The time of the next run; `None` while the task runs.
    next: Option<Instant>,
    pause: Duration,
}

impl Retry {
    const fn at(first: Instant) -> Self {
        Self { next: Some(first), pause: FIRST_RETRY }
    }
}

/// The calls that are under way or waiting.
pub(super) struct NodeCalls {
    pub(super) waiting: Vec<AfterPoll>,
    /// When the last poll ended; `None` during one.
    polled_at: Option<Instant>,
    has_poll_failed: bool,
    /// The creditors whose invoices the node is decoding, one at a time for each.
    checking: BTreeSet<NodeKey>,
    tasks: BTreeMap<Task, Retry>,
}

impl NodeCalls {
    /// Schedules the journal's `tasks`. They count as begun, since an earlier process may have run
    /// them.
    pub(super) fn resume(tasks: Vec<Task>) -> Self {
        let now = Instant::now();
        Self {
            waiting: Vec::new(),
            polled_at: Some(now),
            has_poll_failed: false,
            checking: BTreeSet::new(),
            tasks: tasks.into_iter().map(|task| (task, Retry::at(now))).collect(),
        }
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }
}

impl Service<'_> {
    /// Starts the calls that are due, and forgets the payments of cycles that have ended.
    pub(super) fn drive_node(&mut self) {
        self.start_poll();
        self.start_tasks();

        let state = self.policy.state();
        for group in self.groups.values_mut() {
            group.orders.retain(|id, _| state.member.in_flight().any(|attempt| attempt.id == *id));
        }
    }

    /// Starts a poll of the node if one is due for an expected forward, or if work is waiting for
    /// one. Only one poll runs at a time.
    fn start_poll(&mut self) {
        let Some(polled_at) = self.calls.polled_at else { return };
        let now_ms = clock::unix_ms();
        let state = self.policy.state();

        let mut open = state.member.in_flight();
        let is_fresh = open.any(|attempt| now_ms.saturating_sub(attempt.started_ms) < FRESH_MS);
        let pause = if is_fresh { POLL_FRESH } else { POLL_STUCK };
        let is_due = state.member.awaits_forward() && polled_at.elapsed() >= pause;
        let is_pausing = self.calls.has_poll_failed && polled_at.elapsed() < POLL_AGAIN;
        if !is_due && (self.calls.waiting.is_empty() || is_pausing) {
            return;
        }

        let read = self.node.read(state.member.forwards_since_ms(now_ms));
        let waiting = std::mem::take(&mut self.calls.waiting);
        self.calls.polled_at = None;
        self.spawn(async move {
            let log = |error| tracing::debug!(%error, "failed to poll the node for cycles");
            Done::Read { node: read.await.map_err(log).ok(), waiting }
        });
    }

    pub(super) fn finish_poll(
        &mut self,
        node: Option<NodeState>,
        mut waiting: Vec<AfterPoll>,
    ) -> Result {
        self.calls.polled_at = Some(Instant::now());
        self.calls.has_poll_failed = node.is_none();
        let Some(node) = node else {
            // After a failed poll, the work whose deadline allows it waits for the next one.
            let next_poll = (Instant::now() + POLL_AGAIN).into_std();
            waiting.retain(|work| next_poll < work.until);
            waiting.append(&mut self.calls.waiting);
            self.calls.waiting = waiting;
            return Ok(());
        };

        self.apply(Input::Node(node.clone()))?;
        self.reports.poll();

        for AfterPoll { group: id, work, .. } in waiting {
            if let Some(group) = self.groups.get_mut(&id) {
                spans::epoch(id, group.group.view.epoch).in_scope(|| work(group, &node));
            }
            // The actions run now, so that the next work item sees what this one has reserved.
            self.run_actions()?;
        }
        Ok(())
    }

    fn start_tasks(&mut self) {
        let mut tasks: BTreeSet<Task> = self.policy.state().member.tasks().into_iter().collect();
        // A cycle whose payment this process is sending needs no lookup.
        tasks.retain(
            |task| !matches!(task, Task::ResolveCycle(id, _) if self.paying.contains_key(id)),
        );
        self.calls.tasks.retain(|task, retry| tasks.contains(task) || retry.next.is_none());

        let now = Instant::now();
        let node = self.node;
        for task in tasks {
            let is_first = !self.calls.tasks.contains_key(&task);
            let retry = self.calls.tasks.entry(task.clone()).or_insert(Retry::at(now));
            // Skip a task that is running or not yet due. Taking `next` marks it as running.
            if retry.next.take_if(|next| *next <= now).is_none() {
                continue;
            }

            let _span = self.task_span(&task).entered();
            self.spawn(async move {
                let log = |error| tracing::debug!(%error, "a node RPC for cycles failed");
                let input = node.run(&task, is_first).await.map_err(log).ok().flatten();
                Done::Task { task, input }
            });
        }
    }

    fn task_span(&self, task: &Task) -> Span {
        match *task {
            Task::ResolveCycle(id, _) => self.cycle_span(id),
            Task::WatchInvoice(hash)
            | Task::CancelInvoice(hash)
            | Task::PayInvoice { hash, .. } => self.rebate_span(hash),
            _ => Span::none(),
        }
    }

    /// Applies a task's result. `input` is `None` while the node has no certain result; the task
    /// then runs again.
    pub(super) fn finish_task(&mut self, task: &Task, input: Option<Input>) -> Result {
        if let Some(retry) = self.calls.tasks.get_mut(task) {
            retry.next = Some(Instant::now() + retry.pause);
            retry.pause = (retry.pause * 2).min(LONGEST_RETRY);
        }

        let Some(input) = input else { return Ok(()) };
        match *task {
            Task::ResolveCycle(id, hash) => {
                self.end_payment(hash, input)?;
                self.reports.lookup(id);
                Ok(())
            }
            Task::PayInvoice { hash, .. } => self.end_payment(hash, input),
            _ => self.apply(input),
        }
    }

    /// Has the node decode the invoice in a creditor's rebate statement. The statement is dropped
    /// if a check for the same creditor is still running; the creditor will send it again.
    pub(super) fn check_statement(&mut self, creditor: NodeKey, statement: Statement) {
        if !self.calls.checking.insert(creditor) {
            return;
        }

        let checked = self.node.check(creditor, statement);
        self.spawn(async move {
            let log = |error| tracing::info!(%error, "cannot verify a rebate statement");
            Done::Checked { creditor, statement: checked.await.map_err(log).ok() }
        });
    }

    pub(super) fn finish_check(
        &mut self,
        creditor: NodeKey,
        statement: Option<CheckedStatement>,
    ) -> Result {
        self.calls.checking.remove(&creditor);
        let Some(CheckedStatement { input, own_key }) = statement else { return Ok(()) };

        self.policy.state().member.set_key(own_key);
        self.apply(input)
    }
}
