//! What is found out once and holds for good: whose history this is, what openings cost, limits
//! that the node set itself, and how far its lists were read.
//!
//! A history must never serve two nodes: a change of one would be judged by the other's forwards.

use crate::history::rows::id;
use crate::history::{FeeHistory, HistoryError};
use rusqlite::{OptionalExtension, Row, params};
use std::collections::BTreeMap;

/// The node that a history belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// Its key.
    pub pubkey: String,
    /// Its name, as it was last.
    pub alias: String,
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.alias.as_str() {
            "" => f.write_str(&self.pubkey),
            alias => write!(f, "{alias} ({})", self.pubkey),
        }
    }
}

/// What a transaction cost our wallet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpeningRow {
    /// The transaction.
    pub txid: String,
    /// What it paid; nothing where our wallet does not know it.
    pub fee_sat: Option<i64>,
    /// When the node was asked, unix seconds.
    pub asked_s: i64,
}

/// Limits of a channel's policy that the node applied by itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Bounds {
    /// The smallest HTLC cannot be below.
    pub floor_msat: Option<i64>,
    /// The largest HTLC cannot be above.
    pub cap_msat: Option<i64>,
}

impl FeeHistory {
    /// The node that this history belongs to, if it was ever said.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn owner(&self) -> Result<Option<Owner>, HistoryError> {
        let sql = "SELECT pubkey, alias FROM owner";
        let read = |row: &Row<'_>| Ok(Owner { pubkey: row.get(0)?, alias: row.get(1)? });
        self.wrap(self.connection.query_row(sql, [], read).optional())
    }

    /// Binds the history to a node, or refuses another one.
    ///
    /// # Errors
    /// [`HistoryError::OtherNode`] with both names.
    pub fn belongs_to(&self, asking: &Owner) -> Result<(), HistoryError> {
        let known = self.owner()?;
        if let Some(owner) = known.as_ref().filter(|owner| owner.pubkey != asking.pubkey) {
            return Err(HistoryError::OtherNode {
                path: self.path.clone(),
                owner: owner.to_string(),
                asking: asking.to_string(),
            });
        }
        if known.as_ref() == Some(asking) {
            return Ok(());
        }
        let sql = "INSERT OR REPLACE INTO owner VALUES (1, ?1, ?2)";
        self.wrap(self.connection.execute(sql, [&asking.pubkey, &asking.alias])).map(|_| ())
    }

    /// What transactions cost our wallet, by transaction.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn openings(&self) -> Result<BTreeMap<String, OpeningRow>, HistoryError> {
        let read = |row: &Row<'_>| {
            let txid: String = row.get(0)?;
            Ok((txid.clone(), OpeningRow { txid, fee_sat: row.get(1)?, asked_s: row.get(2)? }))
        };
        let all = || {
            let mut statement =
                self.connection.prepare_cached("SELECT txid, fee_sat, asked_s FROM openings")?;
            statement.query_map([], read)?.collect()
        };
        self.wrap(all())
    }

    /// Keeps what a transaction cost.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn keep_opening(&self, row: &OpeningRow) -> Result<(), HistoryError> {
        let sql = "INSERT OR REPLACE INTO openings VALUES (?1, ?2, ?3)";
        let values = params![row.txid, row.fee_sat, row.asked_s];
        self.wrap(self.connection.execute(sql, values)).map(|_| ())
    }

    /// The limits that the node applied by itself, by channel.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn bounds(&self) -> Result<BTreeMap<u64, Bounds>, HistoryError> {
        let read = |row: &Row<'_>| {
            let bounds = Bounds { floor_msat: row.get(1)?, cap_msat: row.get(2)? };
            Ok((row.get::<_, i64>(0)?.cast_unsigned(), bounds))
        };
        let all = || {
            let mut statement = self
                .connection
                .prepare_cached("SELECT channel, floor_msat, cap_msat FROM bounds")?;
            statement.query_map([], read)?.collect()
        };
        self.wrap(all())
    }

    /// Keeps limits that the node applied by itself; what is not told stays as it was.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn keep_bounds(&self, channel: u64, found: Bounds) -> Result<(), HistoryError> {
        let sql = "INSERT INTO bounds VALUES (?1, ?2, ?3) ON CONFLICT (channel) DO UPDATE SET \
                   floor_msat = coalesce(?2, floor_msat), cap_msat = coalesce(?3, cap_msat)";
        let values = params![id(channel), found.floor_msat, found.cap_msat];
        self.wrap(self.connection.execute(sql, values)).map(|_| ())
    }

    /// How far one of the node's lists was read, by its name here.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn mark(&self, name: &str) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT value FROM marks WHERE name = ?1";
        self.wrap(self.connection.query_row(sql, [name], |row| row.get(0)).optional())
    }

    /// Keeps how far one of the node's lists was read.
    ///
    /// # Errors
    /// [`HistoryError`] names file and reason.
    pub fn set_mark(&self, name: &str, value: i64) -> Result<(), HistoryError> {
        let sql = "INSERT OR REPLACE INTO marks VALUES (?1, ?2)";
        self.wrap(self.connection.execute(sql, params![name, value])).map(|_| ())
    }
}
