//! The tables of the history, as a list of migrations.
//!
//! Never edit a released migration; add a new one. Amounts are in msat, and times in milliseconds
//! since 1970.

use rusqlite::{Connection, TransactionBehavior};

/// The schema this program writes; kept in SQLite's `user_version`.
pub(crate) const SCHEMA_VERSION: i64 = MIGRATIONS.len() as i64;

/// Entry n migrates a database from version n to n + 1.
const MIGRATIONS: &[&str] = &[
    "
CREATE TABLE epochs (
    epoch        INTEGER PRIMARY KEY,
    leader       TEXT,
    round        INTEGER,
    certified_ms INTEGER NOT NULL,
    outcome      TEXT NOT NULL
);
CREATE INDEX epochs_by_time ON epochs (certified_ms);

CREATE TABLE cycles (
    cycle_id    TEXT PRIMARY KEY,
    epoch       INTEGER NOT NULL,
    opener      TEXT NOT NULL,
    hops        INTEGER NOT NULL,
    amount_msat INTEGER NOT NULL,
    fee_msat    INTEGER NOT NULL,
    outcome     TEXT NOT NULL,
    reason      TEXT,
    planned_ms  INTEGER NOT NULL,
    done_ms     INTEGER
);
CREATE INDEX cycles_by_time ON cycles (coalesce(done_ms, planned_ms));
CREATE INDEX cycles_by_epoch ON cycles (epoch);

CREATE TABLE payments (
    payment_id  TEXT PRIMARY KEY,
    direction   TEXT NOT NULL CHECK (direction IN ('sent', 'received', 'forwarded')),
    amount_msat INTEGER NOT NULL,
    fee_msat    INTEGER NOT NULL,
    hops        INTEGER NOT NULL,
    outcome     TEXT NOT NULL,
    reason      TEXT,
    started_ms  INTEGER NOT NULL,
    done_ms     INTEGER
);
CREATE INDEX payments_by_time ON payments (coalesce(done_ms, started_ms));

CREATE TABLE channel_samples (
    channel       TEXT NOT NULL,
    at_ms         INTEGER NOT NULL,
    local_msat    INTEGER NOT NULL,
    capacity_msat INTEGER NOT NULL,
    PRIMARY KEY (channel, at_ms)
);
CREATE INDEX channel_samples_by_time ON channel_samples (at_ms);

CREATE TABLE events (
    at_ms       INTEGER NOT NULL,
    kind        TEXT NOT NULL,
    detail_json TEXT NOT NULL
);
CREATE INDEX events_by_time ON events (at_ms);
",
    "
CREATE TABLE moves (
    transfer_id TEXT PRIMARY KEY,
    kind        TEXT NOT NULL CHECK (kind IN ('cycle', 'rebalance', 'forward')),
    channel_in  TEXT NOT NULL,
    in_msat     INTEGER NOT NULL,
    channel_out TEXT NOT NULL,
    out_msat    INTEGER NOT NULL,
    done_ms     INTEGER NOT NULL
);
CREATE INDEX moves_by_time ON moves (done_ms);
",
    "
CREATE TABLE channel_peers (
    channel TEXT PRIMARY KEY,
    peer    TEXT NOT NULL,
    alias   TEXT NOT NULL,
    seen_ms INTEGER NOT NULL
);
CREATE INDEX rebalances_by_time ON moves (done_ms) WHERE kind != 'forward';
",
];

/// Applies the missing migrations. Each one commits together with its new version number.
pub(super) fn migrate(connection: &Connection, found: i64) -> rusqlite::Result<()> {
    let done = usize::try_from(found).unwrap_or(0);
    for (index, migration) in MIGRATIONS.iter().enumerate().skip(done) {
        let transaction =
            rusqlite::Transaction::new_unchecked(connection, TransactionBehavior::Immediate)?;
        transaction.execute_batch(migration)?;
        transaction.pragma_update(None, "user_version", index as i64 + 1)?;
        transaction.commit()?;
    }
    Ok(())
}
