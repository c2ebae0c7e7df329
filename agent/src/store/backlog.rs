//! Owns the connection to the history database, and queues the rows that cannot be written while
//! the disk is full or the database is locked.

use super::DataDir;
use super::history::{History, HistoryError, HistoryRow};
use debal_liquidity::FailureStreak;
use std::collections::VecDeque;

/// An attempt can wait seconds for a lock, so a failing database is not tried for every row.
const RETRY_AFTER_S: u64 = 30;
const REPORT_AFTER_S: u64 = 600;
/// The most rows that are queued, about 50 MB. Beyond this, the oldest are dropped.
const MAX_ROWS: usize = 250_000;

type Insert = Box<dyn Fn(&mut History) -> Result<(), HistoryError> + Send>;

/// Rows that are written in one transaction.
struct Batch {
    rows: usize,
    insert: Insert,
}

pub(super) struct Backlog {
    directory: DataDir,
    /// `None` after a failure, so that a database which was moved aside is created anew.
    history: Option<History>,
    /// Oldest first.
    batches: VecDeque<Batch>,
    rows: usize,
    failures: FailureStreak<String>,
}

impl Backlog {
    pub(super) fn open(directory: DataDir, now_s: u64) -> Self {
        let mut backlog = Self {
            directory,
            history: None,
            batches: VecDeque::new(),
            rows: 0,
            failures: FailureStreak::default(),
        };
        backlog.flush(now_s);
        backlog
    }

    pub(super) const fn history(&mut self) -> Option<&mut History> {
        self.history.as_mut()
    }

    pub(super) fn write(&mut self, rows: Vec<impl HistoryRow + Send + 'static>, now_s: u64) {
        self.rows += rows.len();
        let count = rows.len();
        let insert = Box::new(move |history: &mut History| history.insert_all(&rows));
        self.batches.push_back(Batch { rows: count, insert });

        self.flush_if_due(now_s);
        while self.rows > MAX_ROWS {
            self.remove_oldest();
        }
    }

    pub(super) fn flush_if_due(&mut self, now_s: u64) {
        if self.failures.age_s(now_s).is_none_or(|age_s| age_s >= RETRY_AFTER_S) {
            self.flush(now_s);
        }
    }

    pub(super) fn flush(&mut self, now_s: u64) {
        let Err(error) = self.write_batches() else { return self.failures.succeed() };

        if self.failures.age_s(now_s).is_none() {
            tracing::warn!(%error, "failed to write the history, will retry");
        }
        self.failures.fail(error.to_string(), now_s);
    }

    pub(super) fn lasting_failure(&self) -> Option<String> {
        self.failures.lasting(REPORT_AFTER_S).cloned()
    }

    fn write_batches(&mut self) -> Result<(), HistoryError> {
        let mut history = self.history.take().map_or_else(|| self.directory.open_history(), Ok)?;

        while let Some(batch) = self.batches.front() {
            match (batch.insert)(&mut history) {
                // A row that the database will never accept is dropped with its batch, or it would
                // hold up all others for ever.
                Err(error) if error.is_fault_of_row() => {
                    tracing::error!(%error, "the history has refused a row");
                }
                result => result?,
            }
            self.remove_oldest();
        }
        self.history = Some(history);
        Ok(())
    }

    fn remove_oldest(&mut self) {
        self.rows -= self.batches.pop_front().map_or(0, |batch| batch.rows);
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::EventRow;
    use super::*;

    fn event(at_ms: u64) -> Vec<EventRow> {
        vec![EventRow { at_ms, kind: "test".to_owned(), detail: serde_json::Value::Null }]
    }

    #[test]
    fn rows_wait_for_a_database_that_cannot_be_opened_and_the_failure_is_reported() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDir::new(temporary.path());
        std::fs::write(directory.history(), [7; 4_096]).unwrap();

        let mut backlog = Backlog::open(directory.clone(), 0);
        backlog.write(event(1), 10);
        backlog.write(event(u64::MAX), 20);
        assert_eq!(backlog.lasting_failure(), None);
        backlog.write(event(2), REPORT_AFTER_S);
        assert!(backlog.lasting_failure().unwrap().contains("is damaged"));

        std::fs::remove_file(directory.history()).unwrap();
        backlog.flush_if_due(REPORT_AFTER_S + RETRY_AFTER_S);
        assert_eq!(backlog.lasting_failure(), None);
        assert_eq!(backlog.history().unwrap().count::<EventRow>().unwrap(), 2);
    }
}
