//! Shows other threads whether the manager makes progress.
//!
//! A pass is overdue if it has not ended in time. A failed pass has ended, so failures are tracked
//! separately: passes that keep failing make the agent unhealthy, unless the node is the cause.

use super::LiquidityService;
use crate::error::ApiError;
use crate::sync::lock;
use debal_rebalance::manager::ApprovalQueue;
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A pass is overdue after two intervals between passes, but not sooner than this.
const MIN_PASS_TIME: Duration = Duration::from_secs(if cfg!(test) { 2 } else { 60 });
/// The time that a rebalance may take. It tries many routes, and waits for each HTLC.
pub(super) const PAYMENT_TIME: Duration = Duration::from_secs(1_800);
/// The longest wait for the approval queue, which is locked for one disk write at a time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
const LOCK_POLL: Duration = Duration::from_millis(5);

pub(super) struct Heartbeat {
    pass_time: Duration,
    /// The time at which the current or the next pass is due to start.
    due: Mutex<Instant>,
    /// The period in which all passes have failed although the node was working.
    failing: Mutex<Option<Range<Instant>>>,
}

impl Heartbeat {
    pub(super) fn new(interval: Duration) -> Self {
        let pass_time = interval.saturating_mul(2).max(MIN_PASS_TIME);
        Self { pass_time, due: Mutex::new(Instant::now()), failing: Mutex::default() }
    }

    pub(super) fn next_pass_in(&self, wait: Duration) {
        const LONGEST_WAIT: Duration = Duration::from_secs(365 * 86_400);
        *lock(&self.due) = Instant::now() + wait.min(LONGEST_WAIT);
    }

    /// Postpones the deadline, because the time that a pass waits for an offline node does not
    /// count.
    pub(super) fn node_is_offline(&self) {
        let mut due = lock(&self.due);
        *due = Instant::now().max(*due);
    }

    pub(super) fn pass_succeeded(&self) {
        *lock(&self.failing) = None;
    }

    pub(super) fn pass_failed(&self, is_node_faulty: bool) {
        let now = Instant::now();
        let mut failing = lock(&self.failing);
        let since = failing.as_ref().map_or(now, |period| period.start);
        *failing = (!is_node_faulty).then_some(since..now);
    }

    fn lasting_failure(&self) -> Option<String> {
        let duration = lock(&self.failing).as_ref().map(|period| period.end - period.start)?;
        (duration > self.pass_time).then(|| {
            format!(
                "Every pass has failed for {} min although the node responds, so fees and \
                 balances are not being managed",
                duration.as_secs() / 60
            )
        })
    }

    fn overdue(&self) -> Option<Duration> {
        Some(lock(&self.due).elapsed()).filter(|late| *late > self.pass_time)
    }
}

impl LiquidityService {
    /// The time since a pass was due, if it should have ended by now.
    pub(crate) fn overdue(&self) -> Option<Duration> {
        self.shared.heartbeat.overdue()
    }

    /// Whether passes work and no core task has ended or hangs, in any state of the node.
    pub(crate) fn is_healthy(&self) -> bool {
        self.health_problem().is_none()
    }

    pub(super) fn health_problem(&self) -> Option<String> {
        let supervisor = &self.shared.context.supervisor;
        match supervisor.failures().iter().find(|failure| failure.task.is_core()) {
            Some(failure) => Some(supervisor.describe(failure)),
            None => (self.overdue().map(overdue_message))
                .or_else(|| supervisor.hanging_task())
                .or_else(|| self.shared.heartbeat.lasting_failure()),
        }
    }
}

pub(crate) fn overdue_message(late: Duration) -> String {
    format!(
        "A pass is overdue by {} min, so fees and balances are not being managed. Check the log, \
         and restart the agent",
        late.as_secs() / 60
    )
}

/// Waits until the approval queue is unlocked, without blocking a thread. If the manager hangs with
/// the lock, blocked requests would occupy the whole runtime, and stop the notifications too.
pub(crate) async fn wait_for_queue(approvals: &ApprovalQueue) -> Result<(), ApiError> {
    let started = Instant::now();
    while approvals.is_locked() {
        if started.elapsed() > LOCK_TIMEOUT {
            let text = "the liquidity manager hangs; check the disk, and restart the agent";
            return Err(ApiError::new("unavailable", text));
        }
        tokio::time::sleep(LOCK_POLL).await;
    }
    Ok(())
}
