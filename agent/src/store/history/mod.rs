//! An SQLite database of past events, for reports and for operators' own queries.
//!
//! No funds depend on the history. The caller retries a failed insert, the file may be
//! deleted at any time, and a journal flush never waits for it.
//!
//! One process writes, and any number may read ([`History::open_read_only`]). Calls block on the
//! disk, and for up to two seconds on another process, so make them from a thread that may block.

mod rows;
mod schema;
#[cfg(test)]
mod tests;

pub(crate) use rows::{
    ChannelPeerRow, Direction, EventRow, HistoryRow, MoveKind, MoveRow, PaymentRow, is_hash,
};

use crate::disk::FILE_MODE;
use debal_fees_manager::migration::Chain;
use rusqlite::{Connection, ErrorCode, OpenFlags, params};
use schema::CHAIN;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The maximum number of rows that a query returns.
pub(crate) const MAX_ROWS: usize = 100_000;
/// How long a writer waits for a reader that is checkpointing.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);

/// An error from opening, writing or reading the history.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HistoryError {
    /// The file is not a database, or is damaged.
    #[error(
        "the history database {} is damaged ({reason}); move it aside (`mv {} {}.damaged`, also \
         -wal and -shm): a new one is created. It holds only reports; no funds \
         depend on it",
        .path.display(), .path.display(), .path.display()
    )]
    Corrupt {
        /// The database.
        path: PathBuf,
        /// SQLite's error.
        reason: String,
    },
    /// The file was written by a newer version of this program.
    #[error(
        "the history database {} has schema {found}, but this version supports up to {known}; run the \
         newer version or move the file aside", .path.display()
    )]
    Newer {
        /// The database.
        path: PathBuf,
        /// Schema in the file.
        found: i64,
        /// Newest schema known here.
        known: i64,
    },
    /// An amount or time does not fit SQLite's signed 64-bit integers, or a count read back is
    /// negative.
    #[error("the history value {column} does not fit: {value}")]
    OutOfRange {
        /// The column.
        column: &'static str,
        /// The value.
        value: String,
    },
    /// The database file could not be made.
    #[error("cannot create the history database {}: {source}", .path.display())]
    Create {
        /// The database.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// Any other error of the database (full disk, locked, read-only).
    #[error("the history database {}: {source}", .path.display())]
    Database {
        /// The database.
        path: PathBuf,
        /// SQLite's error.
        source: rusqlite::Error,
    },
}

impl HistoryError {
    /// Whether the same row would fail in a database that works.
    pub(crate) fn is_fault_of_row(&self) -> bool {
        match self {
            Self::OutOfRange { .. } => true,
            Self::Database { source, .. } => matches!(
                source.sqlite_error_code(),
                None | Some(ErrorCode::ConstraintViolation | ErrorCode::TooBig)
            ),
            Self::Corrupt { .. } | Self::Newer { .. } | Self::Create { .. } => false,
        }
    }
}

/// The history database.
#[derive(Debug)]
pub(crate) struct History {
    connection: Connection,
    path: PathBuf,
}

impl History {
    /// Opens or creates the database for the one process that writes, and brings its schema up to
    /// date.
    pub(crate) fn open(path: &Path) -> Result<Self, HistoryError> {
        // SQLite gives its WAL files the database's mode, so create that first, for its owner only.
        let created = std::fs::File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path);
        created.map_err(|source| HistoryError::Create { path: path.to_owned(), source })?;

        let history = Self::connect(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        history.wrap(history.connection.pragma_update(None, "journal_mode", "WAL"))?;
        // NORMAL survives a crash of the process without a flush per insert; a power cut may lose
        // the last rows.
        history.wrap(history.connection.pragma_update(None, "synchronous", "NORMAL"))?;

        if history.needs_migration()? {
            history.wrap(CHAIN.migrate(&history.connection))?;
        }
        Ok(history)
    }

    /// Opens an existing database for reading, also while the agent writes it.
    pub(crate) fn open_read_only(path: &Path) -> Result<Self, HistoryError> {
        let mut history = Self::connect(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        if history.needs_migration()? {
            history.connection = history.wrap(CHAIN.migrated_copy(&history.connection))?;
        }
        Ok(history)
    }

    #[cfg(test)]
    pub(crate) fn insert<R: HistoryRow>(&self, row: &R) -> Result<(), HistoryError> {
        row.insert(&self.connection).map_err(|error| self.error(error))
    }

    /// Stores rows in one transaction: all or none. A row with the same key is replaced, so a
    /// repeat after a restart does no harm.
    pub(crate) fn insert_all<R: HistoryRow>(&mut self, rows: &[R]) -> Result<(), HistoryError> {
        let result = (|| {
            let transaction = self.connection.transaction()?;
            for row in rows {
                row.insert(&transaction)?;
            }
            transaction.commit()
        })();
        result.map_err(|error| self.error(error))
    }

    /// The newest `count` rows (at most [`MAX_ROWS`]), newest first.
    pub(crate) fn last<R: HistoryRow>(&self, count: usize) -> Result<Vec<R>, HistoryError> {
        let limit = count.min(MAX_ROWS) as i64;
        let sql = format!(
            "SELECT {} FROM {} ORDER BY {} DESC, rowid DESC LIMIT ?1",
            R::COLUMNS,
            R::TABLE,
            R::TIME
        );
        self.query(&sql, params![limit])
    }

    /// Rows with `from <= time < to` in milliseconds since 1970, oldest first, at most
    /// [`MAX_ROWS`]. The time of a row is when it ended, or began while it has not ended.
    pub(crate) fn range<R: HistoryRow>(&self, time_ms: Range<u64>) -> Result<Vec<R>, HistoryError> {
        let sql = format!(
            "SELECT {} FROM {} WHERE {time} >= ?1 AND {time} < ?2 \
             ORDER BY {time}, rowid LIMIT {MAX_ROWS}",
            R::COLUMNS,
            R::TABLE,
            time = R::TIME
        );
        self.query(&sql, params![clamp_to_i64(time_ms.start), clamp_to_i64(time_ms.end)])
    }

    /// Passes all rows in a range of time to `visit`, newest first, until it breaks.
    pub(crate) fn visit<R: HistoryRow>(
        &self,
        time_ms: Range<u64>,
        visit: &mut dyn FnMut(R) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        self.visit_where("TRUE", time_ms, visit)
    }

    /// Like [`Self::visit`], for cycles and circular payments. An index lets it skip the forwards.
    pub(crate) fn visit_rebalances(
        &self,
        time_ms: Range<u64>,
        visit: &mut dyn FnMut(MoveRow) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        self.visit_where("kind != 'forward'", time_ms, visit)
    }

    fn visit_where<R: HistoryRow>(
        &self,
        condition: &str,
        time_ms: Range<u64>,
        visit: &mut dyn FnMut(R) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        let sql = format!(
            "SELECT {} FROM {} WHERE {condition} AND {time} >= ?1 AND {time} < ?2 \
             ORDER BY {time} DESC, rowid DESC",
            R::COLUMNS,
            R::TABLE,
            time = R::TIME
        );
        let mut read = || {
            let mut statement = self.connection.prepare_cached(&sql)?;
            let mut rows =
                statement.query([clamp_to_i64(time_ms.start), clamp_to_i64(time_ms.end)])?;
            while let Some(row) = rows.next()? {
                if visit(R::read(row)?).is_break() {
                    break;
                }
            }
            Ok(())
        };
        self.wrap(read())
    }

    /// The number of rows in a table.
    #[cfg(test)]
    pub(crate) fn count<R: HistoryRow>(&self) -> Result<u64, HistoryError> {
        let sql = format!("SELECT count(*) FROM {}", R::TABLE);
        let count: i64 = self.wrap(self.connection.query_row(&sql, [], |row| row.get(0)))?;
        Ok(count.unsigned_abs())
    }

    /// Deletes every row older than `before_ms` (milliseconds since 1970), in one transaction, and
    /// returns how many.
    pub(crate) fn prune(&mut self, before_ms: u64) -> Result<usize, HistoryError> {
        let before = clamp_to_i64(before_ms);
        let result = (|| {
            let transaction = self.connection.transaction()?;
            let mut deleted = 0;
            for (table, time) in rows::TABLES {
                let sql = format!("DELETE FROM {table} WHERE {time} < ?1");
                deleted += transaction.execute(&sql, [before])?;
            }
            transaction.commit()?;
            Ok(deleted)
        })();
        result.map_err(|error| self.error(error))
    }

    fn connect(path: &Path, access: OpenFlags) -> Result<Self, HistoryError> {
        let flags = access | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)
            .map_err(|source| HistoryError::Database { path: path.to_owned(), source })?;
        let history = Self { connection, path: path.to_owned() };
        history.wrap(history.connection.busy_timeout(BUSY_TIMEOUT))?;
        Ok(history)
    }

    /// Whether the file's schema is older than ours. A newer one is an error.
    fn needs_migration(&self) -> Result<bool, HistoryError> {
        let found = self.wrap(Chain::version(&self.connection))?;
        let known = CHAIN.latest();
        if found > known {
            return Err(HistoryError::Newer { path: self.path.clone(), found, known });
        }
        Ok(found < known)
    }

    fn query<R: HistoryRow>(
        &self,
        sql: &str,
        values: impl rusqlite::Params,
    ) -> Result<Vec<R>, HistoryError> {
        let result = (|| {
            let mut statement = self.connection.prepare_cached(sql)?;
            statement.query_map(values, R::read)?.collect()
        })();
        self.wrap(result)
    }

    fn wrap<T>(&self, result: rusqlite::Result<T>) -> Result<T, HistoryError> {
        result.map_err(|error| self.error(error))
    }

    fn error(&self, source: rusqlite::Error) -> HistoryError {
        let path = self.path.clone();
        match source.sqlite_error_code() {
            Some(ErrorCode::NotADatabase | ErrorCode::DatabaseCorrupt) => {
                HistoryError::Corrupt { path, reason: source.to_string() }
            }
            _ => rows::out_of_range(&source).unwrap_or(HistoryError::Database { path, source }),
        }
    }
}

/// Converts a query's bound. A time beyond SQLite's integers means that there is no limit.
fn clamp_to_i64(time_ms: u64) -> i64 {
    i64::try_from(time_ms).unwrap_or(i64::MAX)
}
