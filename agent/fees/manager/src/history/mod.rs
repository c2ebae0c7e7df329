//! The fee manager's SQLite database: decisions with their reasons, changes with the whole old and
//! new policy, settled and failed forwards, and balances.
//!
//! [`FeeHistory`] is also a write-ahead journal. A change is stored before it is sent, pending
//! changes are checked against the node after a crash, and the old policy is kept for rollbacks.
//!
//! Amounts are in msat, times in Unix seconds, and channels are 64-bit short ids. Every method
//! fails with a [`HistoryError`], which names the file and the reason.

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
#[cfg(test)]
mod query_plans;
mod reports;
mod rows;
mod schema;
mod seen;

pub use changes::{Intent, LastDecision, Part};
pub use error::HistoryError;
pub use failed::FAILED_PER_DAY;
pub use failed::INSUFFICIENT_BALANCE;
pub use kept::{Bounds, OpeningRow, Owner};
pub use limits::{LimitChange, PeerLimit};
pub use reports::Earning;
pub use rows::{
    Change, ChangeId, ChangeState, Decided, FailedForward, ForwardRow, Origin, Policy, RunEnd,
    RunId, SampleRow,
};

use crate::migration::Chain;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, MAIN_DB, OpenFlags, Params, Row, TransactionBehavior};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The time for which one process waits for another's lock.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// Only the owner may read the file, because it shows balances.
const FILE_MODE: u32 = 0o600;

/// An open history.
#[derive(Debug)]
pub struct FeeHistory {
    connection: Connection,
    path: PathBuf,
    is_persistent: bool,
}

impl FeeHistory {
    /// Opens or creates the history for writing. Every commit is synced to disk, so that a change
    /// that was sent is still recorded after a power failure.
    pub fn open(path: &Path) -> Result<Self, HistoryError> {
        let mut history = Self::connect_for_writing(path)?;
        // Take the write lock when a transaction begins. One that reads first would fail at once,
        // instead of waiting, if another connection, such as that of the books, has written
        // meanwhile.
        history.connection.set_transaction_behavior(TransactionBehavior::Immediate);
        let pragma = |name, value| history.connection.pragma_update(None, name, value);
        history.wrap(pragma("journal_mode", "WAL"))?;
        history.wrap(pragma("synchronous", "FULL"))?;
        history.wrap(history.connection.pragma_update(None, "foreign_keys", true))?;

        if history.needs_migration()? {
            history.wrap(schema::CHAIN.migrate(&history.connection))?;
        }
        Ok(history)
    }

    /// Opens an existing history for reading, also while a daemon writes it.
    pub fn open_read_only(path: &Path) -> Result<Self, HistoryError> {
        let (history, _) = Self::connect_read_only(path)?;
        if !history.needs_migration()? {
            return Ok(history);
        }

        let copy = history.migrated_copy()?;
        copy.wrap(copy.connection.pragma_update(None, "query_only", true))?;
        Ok(copy)
    }

    /// Whether writes are persistent, which is false for a [temporary copy](Self::borrow).
    pub const fn is_persistent(&self) -> bool {
        self.is_persistent
    }

    /// The path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn connect(path: &Path, access: OpenFlags) -> Result<Self, HistoryError> {
        let flags = access | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)
            .map_err(|source| HistoryError::Database { path: path.to_owned(), source })?;
        let history = Self { connection, path: path.to_owned(), is_persistent: true };
        history.wrap(history.connection.busy_timeout(BUSY_TIMEOUT))?;

        // By default SQLite plans some queries for the values of their parameters, and so compiles
        // a cached statement again for each channel.
        let stable_plans = DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG;
        history.wrap(history.connection.set_db_config(stable_plans, true))?;
        Ok(history)
    }

    /// Lets SQLite open the file, and opens it directly only if that fails. Closing a descriptor of
    /// our own on a file that is in use would release the POSIX locks of all this process's
    /// connections, and another process could then delete their write-ahead log.
    fn connect_for_writing(path: &Path) -> Result<Self, HistoryError> {
        if let Ok(history) = Self::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)
            && history.connection.is_readonly(MAIN_DB) == Ok(false)
        {
            return Ok(history);
        }

        // This creates the file with `FILE_MODE`, or gives the reason why it cannot be written.
        std::fs::File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)
            .map_err(|source| HistoryError::Create { path: path.to_owned(), source })?;

        Self::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)
    }

    /// Opens a file read-only. Also returns the URI that worked.
    fn connect_read_only(path: &Path) -> Result<(Self, String), HistoryError> {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
        let mut first_error = None;
        for name in borrowed::read_only_names(path) {
            let opened = Self::connect(Path::new(&name), flags)
                .map(|history| Self { path: path.to_owned(), ..history })
                .and_then(|history| history.version().map(|_| history));
            match opened {
                Ok(history) => return Ok((history, name)),
                // The first failure is the most informative.
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| HistoryError::Corrupt {
            path: path.to_owned(),
            reason: "it cannot be opened".to_owned(),
        }))
    }

    /// Whether the file's schema is older than ours. A newer one is an error.
    fn needs_migration(&self) -> Result<bool, HistoryError> {
        let found = self.version()?;
        let known = schema::CHAIN.latest();
        if found > known {
            return Err(HistoryError::Newer { path: self.path.clone(), found, known });
        }
        Ok(found < known)
    }

    fn migrated_copy(&self) -> Result<Self, HistoryError> {
        let connection = self.wrap(schema::CHAIN.migrated_copy(&self.connection))?;
        Ok(Self { connection, path: self.path.clone(), is_persistent: false })
    }

    fn version(&self) -> Result<i64, HistoryError> {
        self.wrap(Chain::version(&self.connection))
    }

    fn wrap<T>(&self, result: rusqlite::Result<T>) -> Result<T, HistoryError> {
        result.map_err(|source| HistoryError::of(&self.path, source))
    }

    /// Runs a query, and collects the rows as `read` converts them.
    fn query<T, C: FromIterator<T>>(
        &self,
        sql: &str,
        values: impl Params,
        read: impl FnMut(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<C, HistoryError> {
        let rows = || self.connection.prepare_cached(sql)?.query_map(values, read)?.collect();
        self.wrap(rows())
    }
}
