//! Updates the books of a running agent: regularly, and whenever the chain or the channels change.

use super::{NewForwards, Result, Update, UpdateError, Updated};
use crate::node::{Identity, NodeClient, RecordError};
use crate::store::DataDir;
use crate::supervisor::{Supervisor, Task};
use crate::{clock, task};
use debal_fees_manager::history::FeeHistory;
use debal_liquidity::FailureStreak;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// The longest pause between two updates that succeed.
const INTERVAL: Duration = Duration::from_secs(600);
/// The limit up to which the pause doubles while the node keeps failing a query.
const MAX_INTERVAL: Duration = Duration::from_secs(4 * 3_600);
/// The shortest pause, and the first one before a retry.
const MIN_INTERVAL: Duration = Duration::from_secs(3);
/// A pause is at least this many times as long as the update before it, which spares a large node.
const PAUSE_PER_UPDATE: u32 = 10;
/// Updates that fail for this long are reported.
const FAILING_FOR_S: u64 = 1_800;

/// The part of the agent that triggers updates, and presents their results to the operator.
pub(crate) trait Follower: Send + Sync + 'static {
    /// Is notified when the node may have a new record.
    fn books_due(&self) -> &Notify;

    /// Receives a finished update. It may block.
    fn books_updated(&self, updated: &Updated, identity: &Identity);

    /// Receives the last error while updates keep failing, and otherwise `None`.
    fn books_failing(&self, error: Option<&str>);
}

/// Keeps the books of an agent up to date, until the returned task is aborted.
pub(crate) fn keep_updated(
    node: NodeClient,
    directory: DataDir,
    supervisor: &Supervisor,
    follower: Arc<dyn Follower>,
) -> JoinHandle<()> {
    // Aborting the returned task drops `running`, which stops the thread.
    let (running, stopped) = oneshot::channel::<()>();
    // The database is written synchronously, so this has a thread of its own.
    let work = async move || {
        tokio::select! {
            () = update_loop(&node, &directory, &*follower) => {}
            _ = stopped => {}
        }
    };
    if let Err(error) = supervisor.spawn_thread(Task::Books, work) {
        supervisor.fail(Task::Books, error);
    }
    task::spawn(async move {
        let _running = running;
        std::future::pending::<()>().await;
    })
}

async fn update_loop(node: &NodeClient, directory: &DataDir, follower: &dyn Follower) {
    // Wait for the agent's first pass, which creates the fee history and reads the recent forwards.
    // An update must not run at the same time.
    let has_state = || FeeHistory::open_read_only(&directory.fee_history())?.state_stored_s();
    while !matches!(has_state(), Ok(Some(_))) {
        sleep(Duration::from_millis(500)).await;
    }

    let mut retry_after = MIN_INTERVAL;
    let mut latency = clock::Latency::default();
    let mut failures = FailureStreak::default();
    loop {
        let started = Instant::now();
        let error = match update_once(node, directory, follower).await {
            Err(UpdateError::Records(RecordError::Unsupported)) => return,
            Err(error) => {
                retry_after = (2 * retry_after).min(INTERVAL);
                Some(error.to_string())
            }
            Ok(updated) if updated.needs_backoff && !node.is_offline() => {
                tracing::warn!(failures = ?updated.failures, "a part of the books was not updated");
                retry_after = (2 * retry_after).clamp(INTERVAL, MAX_INTERVAL);
                updated.failures.into_values().next()
            }
            Ok(Updated { failures, unchecked, .. }) => {
                tracing::debug!(?failures, ?unchecked, "updated the books");
                retry_after = MIN_INTERVAL;
                None
            }
        };

        // An outage of the node has its own alert.
        match error.as_ref().filter(|_| !node.is_offline()) {
            Some(error) => failures.fail(error.clone(), clock::unix_ms() / 1_000),
            None => failures.succeed(),
        }
        follower.books_failing(failures.lasting(FAILING_FOR_S).map(String::as_str));

        if let Some(error) = error {
            tracing::debug!(error, "failed to update the books");
            sleep(retry_after).await;
        } else {
            let pause =
                (latency.usual(started.elapsed()) * PAUSE_PER_UPDATE).clamp(MIN_INTERVAL, INTERVAL);
            sleep(pause).await;
            // Update again as soon as the node may have a new record, or else after `INTERVAL`.
            let _ = timeout(INTERVAL.saturating_sub(pause), follower.books_due().notified()).await;
        }
    }
}

async fn update_once(
    node: &NodeClient,
    directory: &DataDir,
    follower: &dyn Follower,
) -> Result<Updated> {
    let records = node.records()?;
    let identity = records.identity().await?;
    let update = Update {
        node,
        records: &records,
        identity: &identity,
        history: FeeHistory::open(&directory.fee_history())?,
        now_s: clock::unix_ms() / 1_000,
        progress: &|_, _| {},
    };
    let updated = update.run(NewForwards::Return).await?;
    follower.books_updated(&updated, &identity);
    Ok(updated)
}
