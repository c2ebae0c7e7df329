//! The one connection that writes `history.sqlite`, and the tasks that record events and delete old
//! rows.
//!
//! No decision reads the history. A row that cannot be written waits in memory, and is lost only if
//! the agent ends first.

use super::backlog::Backlog;
use super::reader::{ReadError, signed};
use super::{DataDir, Store};
use crate::events::{self, Entry, Feed};
use crate::store::history::{EventRow, History, HistoryError, HistoryRow, MoveRow};
use crate::supervisor::{Supervisor, Task};
use crate::sync::lock;
use crate::{clock, task};
use debal_fees_manager::history::FeeHistory;
use debal_types::DAY_MS;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The number of stored events that are read to fill the dashboard at the start. It is generous
/// because, in a group, most stored events are elections.
const RECENT_EVENTS: usize = 500;

/// A shared handle that writes the history. The agent keeps working while writes fail.
#[derive(Clone)]
pub(crate) struct HistoryWriter(Arc<Mutex<Backlog>>);

fn now_s() -> u64 {
    clock::unix_ms() / 1_000
}

impl HistoryWriter {
    pub(super) fn open(directory: &DataDir) -> Self {
        Self(Arc::new(Mutex::new(Backlog::open(directory.clone(), now_s()))))
    }

    /// Runs `work` on the connection, if there is one. An error is logged, and becomes `None`.
    fn with_history<T>(
        &self,
        work: impl FnOnce(&mut History) -> Result<T, HistoryError>,
    ) -> Option<T> {
        work(lock(&self.0).history()?)
            .map_err(|error| tracing::warn!(%error, "failed to use the history"))
            .ok()
    }

    pub(crate) fn insert(&self, row: &(impl HistoryRow + Clone + Send + 'static)) {
        self.insert_all(std::slice::from_ref(row));
    }

    pub(crate) fn insert_all(&self, rows: &[impl HistoryRow + Clone + Send + 'static]) {
        if !rows.is_empty() {
            lock(&self.0).write(rows.to_vec(), now_s());
        }
    }

    /// The last error, if the history has long been impossible to write.
    pub(crate) fn lasting_failure(&self) -> Option<String> {
        lock(&self.0).lasting_failure()
    }

    pub(crate) fn insert_event(&self, entry: &Entry) {
        self.insert(&EventRow {
            at_ms: entry.at_unix_ms,
            kind: entry.what.kind().to_owned(),
            detail: entry.what.detail(),
        });
    }

    /// The agent's own newest events, oldest first, as the dashboard shows them.
    pub(crate) fn recent_events(&self) -> Vec<serde_json::Value> {
        let rows = self.with_history(|history| history.last::<EventRow>(RECENT_EVENTS));
        let mut rows = rows.unwrap_or_default();
        rows.sort_by_key(|row| row.at_ms);
        let to_event = |row: &EventRow| {
            Some(events::earlier(&row.kind, row.detail["text"].as_str()?, row.at_ms))
        };
        rows.iter().filter_map(to_event).collect()
    }

    /// The stored events of a period, for totals that are restored at the start.
    pub(crate) fn events(&self, time_ms: Range<u64>) -> Vec<EventRow> {
        self.with_history(|history| history.range(time_ms)).unwrap_or_default()
    }

    /// The stored rebalances since a time; `None` if the history cannot be read.
    pub(crate) fn moves_since(&self, since_ms: u64) -> Option<Vec<MoveRow>> {
        self.with_history(|history| history.range(since_ms..u64::MAX))
    }

    /// Passes the feed's entries to `record` on a thread of its own, at least once a second, until
    /// the feed is closed.
    pub(crate) fn follow(
        &self,
        supervisor: &Supervisor,
        feed: Feed,
        mut record: impl AsyncFnMut(&Self, &[(u64, Entry)]) + Send + 'static,
    ) {
        let writer = self.clone();
        let work = async move || {
            let mut cursor = 0;
            loop {
                let page = events::poll(&feed, cursor).await;
                if page.missed > 0 {
                    tracing::warn!(
                        page.missed,
                        "the history writer fell behind and dropped events"
                    );
                }
                record(&writer, &page.entries).await;
                if page.closed {
                    return lock(&writer.0).flush(now_s());
                }
                lock(&writer.0).flush_if_due(now_s());
                cursor = page.cursor;
            }
        };
        if let Err(error) = supervisor.spawn_thread(Task::History, work) {
            supervisor.fail(Task::History, error);
        }
    }
}

impl Store {
    /// Starts the task that deletes old rows, now and once a day. Forwards, rebalances and events
    /// are deleted only after `keep_days`, which is `history.keep_days`.
    pub(crate) fn prune_daily(
        &self,
        supervisor: &Supervisor,
        keep_days: Option<u64>,
    ) -> JoinHandle<()> {
        let store = self.clone();
        supervisor.spawn(Task::Pruning, async move {
            loop {
                let store = store.clone();
                let work = move || prune(&store, keep_days, clock::unix_ms());
                match task::spawn_blocking(work).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::warn!(%error, "failed to prune the history"),
                    // The work has panicked. The supervisor reports the end of this task.
                    Err(_) => return,
                }
                tokio::time::sleep(Duration::from_millis(DAY_MS)).await;
            }
        })
    }
}

fn prune(store: &Store, keep_days: Option<u64>, now_ms: u64) -> Result<(), ReadError> {
    let before = |days: u64| now_ms.saturating_sub(days.saturating_mul(DAY_MS));
    let Some(before_ms) = keep_days.map(before) else { return Ok(()) };
    store.history.with_history(|history| history.prune(before_ms));

    let path = store.directory.fee_history();
    if !path.exists() {
        return Ok(());
    }
    let forwards = FeeHistory::open(&path)?;
    let end_s = signed(before_ms / 1_000);
    // Deleting one day at a time keeps the transactions small on a node with millions of forwards.
    while let Some(oldest_s) = forwards.oldest_forward_ns()?.map(|ns| ns / 1_000_000_000)
        && oldest_s < end_s
    {
        forwards.forget_forwards(end_s.min(oldest_s + signed(DAY_MS / 1_000)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees_manager::history::ForwardRow;

    #[test]
    fn the_books_are_pruned_only_if_the_operator_sets_a_limit() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(DataDir::new(directory.path()));
        let history = History::open(&store.directory.history()).unwrap();
        let mut fees = FeeHistory::open(&store.directory.fee_history()).unwrap();
        for day in [1, 3, 400] {
            let at_ms = day * DAY_MS;
            let detail = serde_json::Value::Null;
            history.insert(&EventRow { at_ms, kind: "test".to_owned(), detail }).unwrap();
            let forward = ForwardRow {
                timestamp_ns: signed(at_ms * 1_000_000),
                channel_in: 1,
                channel_out: 2,
                in_msat: 2,
                out_msat: 1,
                fee_msat: 1,
            };
            fees.add_forwards(&[forward]).unwrap();
        }
        let kept = |keep_days| {
            prune(&store, keep_days, 401 * DAY_MS).unwrap();
            let events = history.count::<EventRow>();
            (events.unwrap(), fees.forwards_since(0).unwrap().len())
        };
        assert_eq!([None, Some(365)].map(kept), [(3, 3), (1, 1)]);
    }
}
