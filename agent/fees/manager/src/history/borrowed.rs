//! A temporary copy of the history, for dry runs and other read-only commands.
//!
//! Such a command can add the node's latest data to the copy, beside a running daemon and without
//! write access. The original file is never changed.

use crate::history::{FeeHistory, HistoryError, schema};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use rusqlite::{Connection, OpenFlags, params};
use std::path::Path;

/// The tables that are not copied in full. No dry run reads the decisions or the daily sums, and
/// the others are copied in part. Every table that is not listed here is copied, so that a new one
/// cannot be forgotten. The exception is the accounting tables, `book_*`.
const LARGE_TABLES: [&str; 6] =
    ["decisions", "daily", "failed_daily", "forwards", "failed_forwards", "samples"];

impl FeeHistory {
    /// Copies the history at `path`, or starts an empty one if there is none. Forwards and balances
    /// are copied only from `since_s` on, and not at all for `i64::MAX`. Writes to the copy are
    /// discarded with it.
    pub fn borrow(path: &Path, since_s: i64) -> Result<Self, HistoryError> {
        // An empty name gives a private database, which goes to disk only if it grows large.
        let flags = OpenFlags::default() | OpenFlags::SQLITE_OPEN_URI;
        let connection = Connection::open_with_flags("", flags)
            .map_err(|source| HistoryError::Database { path: path.to_owned(), source })?;
        let history = Self { connection, path: path.to_owned(), is_persistent: false };
        history.wrap(schema::CHAIN.migrate(&history.connection))?;
        history.wrap(history.drop_triggers())?;
        if !path.exists() {
            return Ok(history);
        }

        let (original, name) = Self::connect_read_only(path)?;
        if original.needs_migration()? {
            return original.migrated_copy();
        }
        drop(original);
        history.wrap(history.copy(&name, since_s))?;
        Ok(history)
    }

    /// Drops all SQL triggers. They only maintain the accounting tables, which are not copied, and
    /// would otherwise run for each daily sum that is written.
    fn drop_triggers(&self) -> rusqlite::Result<()> {
        let sql = "SELECT group_concat('DROP TRIGGER ' || name, ';') FROM sqlite_master \
                   WHERE type = 'trigger'";
        let statements: String = self.connection.query_row(sql, [], |row| row.get(0))?;
        self.connection.execute_batch(&statements)
    }

    fn copy(&self, name: &str, since_s: i64) -> rusqlite::Result<()> {
        self.connection.execute("ATTACH ?1 AS kept", [name])?;
        let without_books = "SELECT name FROM main.sqlite_master WHERE type = 'table' \
                             AND name NOT GLOB 'book_*' ORDER BY rowid";
        let mut names = self.connection.prepare(without_books)?;
        let names: Vec<String> =
            names.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;

        let transaction = self.connection.unchecked_transaction()?;
        for table in names.iter().filter(|name| !LARGE_TABLES.contains(&name.as_str())) {
            let sql = format!("INSERT OR REPLACE INTO main.{table} SELECT * FROM kept.{table}");
            transaction.execute(&sql, [])?;
        }

        if since_s == i64::MAX {
            // The caller needs no forwards or balances.
            transaction.commit()?;
            return self.connection.execute("DETACH kept", []).map(|_| ());
        }

        let since_ns = crate::history::flows::ns(since_s);
        for table in ["forwards", "failed_forwards"] {
            let sql = format!(
                "INSERT INTO main.{table} SELECT * FROM kept.{table} WHERE timestamp_ns >= ?1"
            );
            transaction.execute(&sql, [since_ns])?;
        }

        // A sample is valid until the next one, so the last one before `since_s` is copied too.
        let later = "INSERT INTO main.samples SELECT * FROM kept.samples WHERE at_s > ?1";
        let last = "INSERT INTO main.samples SELECT sample.* FROM (SELECT channel, max(at_s) AS at_s \
                    FROM kept.samples WHERE at_s <= ?1 GROUP BY channel) AS newest \
                    JOIN kept.samples AS sample USING (channel, at_s)";
        for sql in [later, last] {
            transaction.execute(sql, params![since_s])?;
        }
        transaction.commit()?;
        self.connection.execute("DETACH kept", []).map(|_| ())
    }
}

/// The URIs with which to open a file read-only, in the order in which to try them. In a read-only
/// directory SQLite cannot create its log, and must be told that the file is immutable. That is
/// safe only if no writer has it open, which a missing log shows.
pub(crate) fn read_only_names(path: &Path) -> Vec<String> {
    const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'?').add(b'#');
    let name = format!("file:{}", percent_encode(path.as_os_str().as_encoded_bytes(), RESERVED));
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    let mut names = vec![format!("{name}?mode=ro")];
    if !Path::new(&log).exists() {
        names.push(format!("{name}?mode=ro&immutable=1"));
    }
    names
}
