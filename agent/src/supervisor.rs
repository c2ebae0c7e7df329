//! Starts every long-lived task and thread, and reports the one that panics, hangs or ends early.
//!
//! No task is restarted: a panic may have left shared state half changed, and a new process
//! recovers from the journals.

use crate::events::{AGENT_FAILED, Feed, TASK_FAILED, report};
use crate::sync::lock;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::any::Any;
#[cfg(test)]
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A task that has not returned to its runtime for this long hangs: on a lock, on the disk, or in a
/// loop. Its waits for the node and the network have timeouts of their own.
const HANGS_AFTER: Duration = Duration::from_secs(600);

/// A long-lived task or thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    Manager,
    Limits,
    Watchdog,
    Marker,
    Cycles,
    Planner,
    Membership,
    GroupSession,
    GroupMessages,
    GroupDialer,
    GroupMarker,
    DirectLink,
    MemberList,
    RingMonitor,
    ControlSocket,
    Card,
    Dashboard,
    Notifications,
    Baking,
    History,
    Books,
    Pruning,
    Metrics,
    Migration,
}

impl Task {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Manager => "liquidity manager",
            Self::Limits => "limit announcer",
            Self::Watchdog => "watchdog",
            Self::Marker => "node marker",
            Self::Cycles => "cycle service",
            Self::Planner => "planner",
            Self::Membership => "membership service",
            Self::GroupSession => "group session",
            Self::GroupMessages => "custom message reader",
            Self::GroupDialer => "group dialer",
            Self::GroupMarker => "group's node marker",
            Self::DirectLink => "rebate link",
            Self::MemberList => "member list",
            Self::RingMonitor => "ring monitor",
            Self::ControlSocket => "control socket",
            Self::Card => "card server",
            Self::Dashboard => "dashboard",
            Self::Notifications => "notification service",
            Self::Baking => "macaroon bakery",
            Self::History => "history writer",
            Self::Books => "bookkeeping",
            Self::Pruning => "history pruning",
            Self::Metrics => "metrics server",
            Self::Migration => "migration",
        }
    }

    /// Whether the agent can neither work nor be controlled safely without it.
    pub(crate) const fn is_core(self) -> bool {
        !matches!(self, Self::Pruning | Self::Metrics | Self::RingMonitor)
    }

    /// Whether the task may return without that being a failure, because its job is done or the
    /// node does not support it.
    const fn may_finish(self) -> bool {
        matches!(
            self,
            Self::Marker
                | Self::Planner
                | Self::GroupSession
                | Self::GroupMessages
                | Self::GroupDialer
                | Self::GroupMarker
                | Self::DirectLink
                | Self::MemberList
                | Self::Baking
                | Self::Books
                | Self::Migration
        )
    }
}

/// The unexpected end of one of the daemon's tasks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {} has stopped: {reason}", .task.name())]
#[non_exhaustive]
pub struct TaskFailure {
    pub(crate) task: Task,
    reason: String,
}

struct Shared {
    feed: Feed,
    is_stopping: AtomicBool,
    failures: watch::Sender<Vec<TaskFailure>>,
    /// The tasks that are being polled now, each with the time at which the poll began. A `Task`
    /// can occur more than once, because each group runs its own instances.
    heartbeats: Mutex<BTreeSet<(Task, Instant)>>,
    /// Each task that has started, with the signal that makes it panic.
    #[cfg(test)]
    started: Mutex<BTreeMap<Task, Arc<tokio::sync::Notify>>>,
}

#[derive(Clone)]
pub(crate) struct Supervisor(Arc<Shared>);

impl Supervisor {
    /// Creates a supervisor. Its owner must shut down when [`Self::core_failure`] returns.
    pub(crate) fn new(feed: Feed) -> Self {
        Self(Arc::new(Shared {
            feed,
            is_stopping: AtomicBool::new(false),
            failures: watch::Sender::default(),
            heartbeats: Mutex::default(),
            #[cfg(test)]
            started: Mutex::default(),
        }))
    }

    /// Spawns a supervised task. Aborting the task does not count as a failure.
    pub(crate) fn spawn(
        &self,
        task: Task,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        tokio::spawn(self.supervised(task, work))
    }

    /// Wraps a future in supervision, for an owner that spawns it in a set.
    pub(crate) fn supervised(
        &self,
        task: Task,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        self.clone().run(task, work.boxed()).boxed()
    }

    /// Runs `work` on a thread with a runtime of its own, for futures that block or are not `Send`.
    pub(crate) fn spawn_thread(
        &self,
        task: Task,
        work: impl AsyncFnOnce() + Send + 'static,
    ) -> std::io::Result<()> {
        let supervisor = self.clone();
        let name = format!("debal-{task:?}").to_lowercase();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run = move || runtime.block_on(supervisor.run(task, work().boxed_local()));
        std::thread::Builder::new().name(name).spawn(run).map(drop)
    }

    async fn run(self, task: Task, work: impl Future<Output = ()>) {
        #[cfg(test)]
        let work = self.with_injected_panic(task, work);
        let result = self.with_heartbeat(task, AssertUnwindSafe(work).catch_unwind()).await;
        let must_run = !self.0.is_stopping.load(Ordering::SeqCst);
        match result {
            Err(panic) => self.fail(task, panic_message(&*panic)),
            Ok(()) if must_run && !task.may_finish() => self.fail(task, "it ended unexpectedly"),
            Ok(()) => {}
        }
    }

    async fn with_heartbeat<T>(&self, task: Task, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        std::future::poll_fn(|context| {
            let heartbeat = (task, Instant::now());
            lock(&self.0.heartbeats).insert(heartbeat);
            let progress = work.as_mut().poll(context);
            lock(&self.0.heartbeats).remove(&heartbeat);
            progress
        })
        .await
    }

    /// Returns a warning for the operator if a core task hangs. The liquidity manager is not
    /// checked here, because its passes have their own deadline.
    pub(crate) fn hanging_task(&self) -> Option<String> {
        self.hanging_task_at(Instant::now())
    }

    fn hanging_task_at(&self, now: Instant) -> Option<String> {
        let heartbeats = lock(&self.0.heartbeats);
        let (task, _) = heartbeats.iter().find(|(task, resumed)| {
            task.is_core() && *task != Task::Manager && now.duration_since(*resumed) > HANGS_AFTER
        })?;
        Some(format!("The {} hangs. Check the disk, and restart the agent", task.name()))
    }

    /// Reports a task that cannot go on. Only its first failure counts.
    pub(crate) fn fail(&self, task: Task, reason: impl ToString) {
        let failure = TaskFailure { task, reason: reason.to_string() };
        self.0.failures.send_if_modified(|failures| {
            if failures.iter().any(|known| known.task == task) {
                return false;
            }
            let kind = if failure.task.is_core() { AGENT_FAILED } else { TASK_FAILED };
            report(&self.0.feed, kind, self.describe(&failure));
            failures.push(failure);
            true
        });
    }

    /// The failure and its consequence, for the operator.
    pub(crate) fn describe(&self, failure: &TaskFailure) -> String {
        if failure.task.is_core() {
            format!("The agent has failed and must be restarted, because {failure}")
        } else {
            format!("Until the agent is restarted, {failure}")
        }
    }

    pub(crate) fn failures(&self) -> Vec<TaskFailure> {
        self.0.failures.borrow().clone()
    }

    pub(crate) async fn core_failure(&self) -> TaskFailure {
        let mut changes = self.0.failures.subscribe();
        loop {
            let mut failures = self.failures().into_iter();
            if let Some(failure) = failures.find(|failure| failure.task.is_core()) {
                return failure;
            }
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    /// Marks the start of a shutdown, after which a task that ends has not failed.
    pub(crate) fn begin_shutdown(&self) {
        self.0.is_stopping.store(true, Ordering::SeqCst);
    }
}

pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> String {
    let formatted = || panic.downcast_ref::<String>().map(String::as_str);
    let text = panic.downcast_ref::<&str>().copied().or_else(formatted).unwrap_or("a panic");
    format!("internal error ({})", text.chars().take(200).collect::<String>())
}

#[cfg(test)]
impl Supervisor {
    async fn with_injected_panic(&self, task: Task, work: impl Future<Output = ()>) {
        let signal = Arc::clone(self.0.started.lock().unwrap().entry(task).or_default());
        tokio::select! {
            () = work => {}
            () = signal.notified() => panic!("injected"),
        }
    }

    pub(crate) fn started(&self) -> Vec<Task> {
        self.0.started.lock().unwrap().keys().copied().collect()
    }

    pub(crate) fn inject_panic(&self, task: Task) {
        self.0.started.lock().unwrap()[&task].notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_hangs_while_it_blocks_but_not_while_it_waits_for_work() {
        let supervisor = Supervisor::new(Feed::new(8));
        let (release, released) = std::sync::mpsc::channel();
        let work = async move || {
            let () = released.recv().unwrap();
            std::future::pending::<()>().await;
        };
        supervisor.spawn_thread(Task::Planner, work).unwrap();

        let later = || supervisor.hanging_task_at(Instant::now() + 2 * HANGS_AFTER);
        let message = debal_test_support::wait_for("the hang", HANGS_AFTER, later);
        assert!(message.starts_with("The planner hangs"), "{message}");
        assert_eq!(supervisor.hanging_task(), None);

        release.send(()).unwrap();
        debal_test_support::wait_for("its end", HANGS_AFTER, || later().is_none());
    }

    #[tokio::test]
    async fn a_task_may_end_only_with_its_job_or_at_a_shutdown() {
        let supervisor = Supervisor::new(Feed::new(8));
        supervisor.spawn(Task::Baking, async {}).await.unwrap();
        supervisor.spawn(Task::Manager, async {}).await.unwrap();
        supervisor.begin_shutdown();
        supervisor.spawn(Task::Cycles, async {}).await.unwrap();
        let failures: Vec<_> = supervisor.failures().iter().map(ToString::to_string).collect();
        assert_eq!(failures, ["the liquidity manager has stopped: it ended unexpectedly"]);
    }
}
