//! Tells the operator when the agent itself no longer works.

use crate::api::DaemonApi;
use crate::events::{PASS_OVERDUE, PASSES_RESUMED, report};
use crate::liquidity::overdue_message;
use crate::metrics::Metrics;
use crate::supervisor::Supervisor;
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Watchdog {
    pub(super) api: Arc<DaemonApi>,
    pub(super) supervisor: Supervisor,
    /// The flag that `/health` reports.
    pub(super) is_unhealthy: Arc<AtomicBool>,
}

impl Watchdog {
    /// Reports once when a pass is overdue, and again when passes resume. Also sends an alarm when
    /// a task starts to hang, and keeps the health flag and the gauges current.
    pub(super) async fn watch_passes(self, metrics: Arc<Metrics>) {
        let overdue_seconds: Gauge = Gauge::default();
        let failed_tasks: Gauge = Gauge::default();
        metrics.with_registry(|registry| {
            let help = "Time since an overdue pass was due; 0 while passes run";
            registry.register("pass_overdue_seconds", help, overdue_seconds.clone());
            registry.register("failed_tasks", "Tasks that have ended early", failed_tasks.clone());
        });

        let mut was_overdue = false;
        let mut was_hanging = false;
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let overdue = self.api.manager.overdue();
            overdue_seconds.set(overdue.unwrap_or_default().as_secs().cast_signed());
            failed_tasks.set(i64::try_from(self.supervisor.failures().len()).unwrap_or(i64::MAX));
            self.is_unhealthy.store(!self.api.manager.is_healthy(), Ordering::Relaxed);

            let feed = &self.api.feed;
            match overdue {
                Some(late) if !was_overdue => report(feed, PASS_OVERDUE, overdue_message(late)),
                None if was_overdue => report(feed, PASSES_RESUMED, "Passes run again".to_owned()),
                _ => {}
            }
            was_overdue = overdue.is_some();

            let hanging = self.supervisor.hanging_task();
            let is_reported = std::mem::replace(&mut was_hanging, hanging.is_some());
            if let Some(message) = hanging.filter(|_| !is_reported) {
                tracing::error!("{message}");
                self.send_alarm(message).await;
            }
        }
    }

    /// Waits for the failure of a core task, stops all automatic work, and notifies.
    pub(super) async fn handle_failure(self) {
        let failure = self.supervisor.core_failure().await;
        self.is_unhealthy.store(true, Ordering::Relaxed);
        self.api.manager.request_stop();
        self.send_alarm(self.supervisor.describe(&failure)).await;
    }

    /// Sends an alarm directly. An ordinary notification passes through two other tasks, and either
    /// may be the one that has failed.
    async fn send_alarm(&self, text: String) {
        let notifier = self.api.notifier.borrow().clone();
        if let Some(notifier) = notifier {
            notifier.send_alarm(text).await;
        }
    }
}
