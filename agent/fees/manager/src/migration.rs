//! Brings an SQLite database to the newest schema of its chain of migrations.
//!
//! A reader must not change a file, so it reads an older one through a migrated copy. All other
//! code can therefore assume the newest schema.

use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, Error, Result, Transaction, TransactionBehavior, ffi};

/// One migration.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    sql: &'static str,
    code: fn(&Connection) -> Result<()>,
}

impl Step {
    /// A migration that runs some statements.
    pub const fn sql(sql: &'static str) -> Self {
        Self { sql, code: |_| Ok(()) }
    }

    /// Adds code that runs after the statements, in the same transaction.
    #[must_use]
    pub const fn then(self, code: fn(&Connection) -> Result<()>) -> Self {
        Self { code, ..self }
    }
}

/// The migrations of a database. Step n leads from schema n to n + 1.
#[derive(Clone, Copy, Debug)]
pub struct Chain(pub &'static [Step]);

impl Chain {
    /// The schema that this program writes.
    pub const fn latest(self) -> i64 {
        self.0.len() as i64
    }

    /// The schema of a database.
    pub fn version(connection: &Connection) -> Result<i64> {
        connection.pragma_query_value(None, "user_version", |row| row.get(0))
    }

    /// Runs the missing steps. Each commits together with its number, so a kill loses nothing.
    pub fn migrate(self, connection: &Connection) -> Result<()> {
        let found = Self::version(connection)?;
        for (version, step) in (1..).zip(self.0).filter(|(version, _)| *version > found) {
            let transaction =
                Transaction::new_unchecked(connection, TransactionBehavior::Immediate)?;
            // Another connection may have made this step since the version was read.
            if Self::version(&transaction)? >= version {
                continue;
            }

            transaction.execute_batch(step.sql)?;
            (step.code)(&transaction)?;
            transaction.pragma_update(None, "user_version", version)?;
            transaction.commit()?;
        }
        Ok(())
    }

    /// A private copy of a database with the newest schema. It is deleted with its connection.
    pub fn migrated_copy(self, original: &Connection) -> Result<Connection> {
        // An empty name gives a database that goes to disk only if it grows large.
        let mut copy = Connection::open("")?;
        if Backup::new(original, &mut copy)?.step(-1)? != StepResult::Done {
            return Err(Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_BUSY), None));
        }

        self.migrate(&copy)?;
        Ok(copy)
    }
}
