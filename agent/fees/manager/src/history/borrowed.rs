//! A history for questions: what is asked for is copied into a database of its own, which is gone
//! when the answer is given.
//!
//! So a question can take in what the node tells now and judge by it, beside a running daemon and
//! without a place to write. It must never change the file that it copies from.

use crate::history::{FeeHistory, HistoryError, schema};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use rusqlite::{Connection, OpenFlags, params};
use std::path::Path;

/// Tables that are copied whole, a table before those that point at it. Decisions and daily sums
/// are not among them: no question needs them.
const WHOLE: [&str; 14] = [
    "runs",
    "changes",
    "limit_changes",
    "first_seen",
    "watched",
    "owner",
    "openings",
    "bounds",
    "marks",
    "learning_starts",
    "market_starts",
    "resumed_starts",
    "announced_limits",
    "lowered_periods",
];

impl FeeHistory {
    /// Copies the history at `path`, of what went through only from a second on (`i64::MAX`:
    /// nothing); if there is none, begins an empty one.
    /// Nothing that is written to the copy is ever kept.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn borrow(path: &Path, since_s: i64) -> Result<Self, HistoryError> {
        // A name of no characters is a private file, which goes to disk only if it grows.
        let flags = OpenFlags::default() | OpenFlags::SQLITE_OPEN_URI;
        let connection = Connection::open_with_flags("", flags)
            .map_err(|source| HistoryError::Database { path: path.to_owned(), source })?;
        let history = Self { connection, path: path.to_owned(), lasts: false };
        history.wrap(schema::migrate(&history.connection, 0))?;
        if !path.exists() {
            return Ok(history);
        }
        let (kept, name) = Self::connect_read_only(path)?;
        kept.readable()?;
        let ids = kept.channel_ids()?;
        history.update_channel_ids(|copy| *copy = ids)?;
        drop(kept);
        history.wrap(history.copy(&name, since_s))?;
        Ok(history)
    }

    fn copy(&self, name: &str, since_s: i64) -> rusqlite::Result<()> {
        self.connection.execute("ATTACH ?1 AS kept", [name])?;
        let there = "SELECT count(*) FROM kept.sqlite_master WHERE type = 'table' AND name = ?1";
        let transaction = self.connection.unchecked_transaction()?;
        for table in WHOLE {
            let found: i64 = transaction.query_row(there, [table], |row| row.get(0))?;
            if found > 0 {
                let sql = format!("INSERT INTO main.{table} SELECT * FROM kept.{table}");
                transaction.execute(&sql, [])?;
            }
        }
        if since_s == i64::MAX {
            // Nobody looks at what went through.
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
        // A sample holds until the next one: the newest before that second counts too.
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

/// The names by which SQLite opens a file for reading only, in the order in which to try them.
/// Where nobody may write beside it and nobody has it open, SQLite wants to be told that it does
/// not change.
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
