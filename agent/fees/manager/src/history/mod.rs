//! The fee manager's memory in SQLite: every decision with its reasons, every change with the
//! whole old and new policy, forwards, failed forwards and balances.
//!
//! Unlike the agent's history this one is read back: a change is decided here before it is sent,
//! and after a crash the open ones are asked about. It must never hold a change that was sent
//! without having been decided first, and never forget the policy that a rollback needs. Amounts
//! are millisatoshi, times unix seconds, channels LND's 64-bit numbers.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod announced;
pub mod books;
mod borrowed;
mod changes;
mod channel_ids;
mod error;
mod failed;
mod flows;
mod kept;
mod learning;
mod limits;
mod manager_lock;
mod reports;
mod rows;
mod schema;
mod seen;

pub use changes::{DecidedLast, Intent, Part};
pub use error::HistoryError;
pub use failed::FAILED_PER_DAY;
pub use failed::INSUFFICIENT_BALANCE;
pub use kept::{Bounds, OpeningRow, Owner};
pub use limits::{LimitChange, PeerLimit};
pub use manager_lock::ManagerLock;
pub use reports::Earning;
pub use rows::{
    Change, ChangeId, ChangeState, Decided, FailedForward, ForwardRow, Origin, Policy, RunEnd,
    RunId, SampleRow,
};

use rusqlite::{Connection, MAIN_DB, OpenFlags, TransactionBehavior};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long one process waits for another.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// The file is its owner's alone: it shows balances.
const FILE_MODE: u32 = 0o600;

/// An open history.
#[derive(Debug)]
pub struct FeeHistory {
    connection: Connection,
    path: PathBuf,
    lasts: bool,
}

impl FeeHistory {
    /// Opens or makes the history for writing. Every commit is on disk before it returns: what was
    /// decided must survive a power cut that comes after it was sent.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn open(path: &Path) -> Result<Self, HistoryError> {
        let mut history = Self::connect_for_writing(path)?;
        // A transaction that reads first would fail without waiting if the books write meanwhile.
        history.connection.set_transaction_behavior(TransactionBehavior::Immediate);
        let pragma = |name, value| history.connection.pragma_update(None, name, value);
        history.wrap(pragma("journal_mode", "WAL"))?;
        history.wrap(pragma("synchronous", "FULL"))?;
        history.wrap(history.connection.pragma_update(None, "foreign_keys", true))?;
        let found = history.version()?;
        if found > schema::VERSION {
            return Err(history.newer(found));
        }
        history.wrap(schema::migrate(&history.connection, found))?;
        Ok(history)
    }

    /// Opens an existing history for reading, also while a daemon writes it.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn open_read_only(path: &Path) -> Result<Self, HistoryError> {
        let (history, _) = Self::connect_read_only(path)?;
        history.readable()?;
        Ok(history)
    }

    /// Whether what is written here lasts; not so in a [`borrow`](Self::borrow)ed one.
    #[must_use]
    pub const fn lasts(&self) -> bool {
        self.lasts
    }

    /// How SQLite would answer the questions of every pass, one line a step: for tests, which must
    /// not find a scan of a table that grows.
    pub fn plan(&self, sql: &str) -> Result<Vec<String>, HistoryError> {
        let read = || {
            let mut statement = self.connection.prepare(&format!("EXPLAIN QUERY PLAN {sql}"))?;
            statement.query_map([], |row| row.get(3))?.collect()
        };
        self.wrap(read())
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn connect(path: &Path, access: OpenFlags) -> Result<Self, HistoryError> {
        let flags = access | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)
            .map_err(|source| HistoryError::Database { path: path.to_owned(), source })?;
        let history = Self { connection, path: path.to_owned(), lasts: true };
        history.wrap(history.connection.busy_timeout(BUSY_TIMEOUT))?;
        Ok(history)
    }

    /// Only SQLite may open a file that is in use. Closing any other descriptor would release the
    /// locks of this process's connections, and another process could then delete their log.
    fn connect_for_writing(path: &Path) -> Result<Self, HistoryError> {
        if let Ok(history) = Self::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)
            && history.connection.is_readonly(MAIN_DB) == Ok(false)
        {
            return Ok(history);
        }

        // This creates the file with our mode, or names the reason why it cannot be written.
        std::fs::File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)
            .map_err(|source| HistoryError::Create { path: path.to_owned(), source })?;

        Self::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)
    }

    /// Opens a file for reading; also the name by which SQLite takes it.
    fn connect_read_only(path: &Path) -> Result<(Self, String), HistoryError> {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
        let mut last = None;
        for name in borrowed::read_only_names(path) {
            let opened = Self::connect(Path::new(&name), flags)
                .map(|history| Self { path: path.to_owned(), ..history })
                .and_then(|history| history.version().map(|_| history));
            match opened {
                Ok(history) => return Ok((history, name)),
                // The first failure says what is wrong.
                Err(error) => last = last.or(Some(error)),
            }
        }
        Err(last.unwrap_or_else(|| HistoryError::Corrupt {
            path: path.to_owned(),
            reason: "it cannot be opened".to_owned(),
        }))
    }

    /// Whether reports can be read from this schema.
    fn readable(&self) -> Result<(), HistoryError> {
        let (path, known) = (self.path.clone(), schema::VERSION);
        match self.version()? {
            found if found > known => Err(self.newer(found)),
            found if found < schema::LEAST_READ => Err(HistoryError::Older { path, found, known }),
            _ => Ok(()),
        }
    }

    fn version(&self) -> Result<i64, HistoryError> {
        self.wrap(self.connection.pragma_query_value(None, "user_version", |row| row.get(0)))
    }

    fn newer(&self, found: i64) -> HistoryError {
        HistoryError::Newer { path: self.path.clone(), found, known: schema::VERSION }
    }

    fn wrap<T>(&self, result: rusqlite::Result<T>) -> Result<T, HistoryError> {
        result.map_err(|source| HistoryError::of(&self.path, source))
    }
}
