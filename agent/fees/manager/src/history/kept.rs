//! Stores long-lived facts: the node that owns the history, the channels' opening fees, the HTLC
//! limits that the node has imposed, and named values such as read positions.
//!
//! A history serves only one node, because otherwise one node's changes would be evaluated against
//! the other's forwards.

use crate::history::rows::id;
use crate::history::{FeeHistory, HistoryError};
use rusqlite::{OptionalExtension, Row, params};
use std::collections::BTreeMap;

/// The node that a history belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// The node's public key.
    pub pubkey: String,
    /// The node's last known alias.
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

/// The cached fee of a funding transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpeningRow {
    /// The transaction.
    pub txid: String,
    /// The fee; `None` if our wallet does not know the transaction.
    pub fee_sat: Option<i64>,
    /// The time of the query, in Unix seconds.
    pub asked_s: i64,
}

/// The HTLC limits that the node has imposed on a channel's policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Bounds {
    /// The lowest accepted `min_htlc_msat`.
    pub floor_msat: Option<i64>,
    /// The highest accepted `max_htlc_msat`.
    pub cap_msat: Option<i64>,
}

impl FeeHistory {
    /// The node that this history belongs to; `None` before its first use.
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

    /// The cached fees of funding transactions, by transaction id.
    pub fn openings(&self) -> Result<BTreeMap<String, OpeningRow>, HistoryError> {
        let read = |row: &Row<'_>| {
            let txid: String = row.get(0)?;
            Ok((txid.clone(), OpeningRow { txid, fee_sat: row.get(1)?, asked_s: row.get(2)? }))
        };
        self.query("SELECT txid, fee_sat, asked_s FROM openings", [], read)
    }

    /// Caches the fee of a funding transaction.
    pub fn store_opening(&self, row: &OpeningRow) -> Result<(), HistoryError> {
        let sql = "INSERT OR REPLACE INTO openings VALUES (?1, ?2, ?3)";
        let values = params![row.txid, row.fee_sat, row.asked_s];
        self.wrap(self.connection.execute(sql, values)).map(|_| ())
    }

    /// The limits that the node applied by itself, by channel.
    pub fn bounds(&self) -> Result<BTreeMap<u64, Bounds>, HistoryError> {
        let read = |row: &Row<'_>| {
            let bounds = Bounds { floor_msat: row.get(1)?, cap_msat: row.get(2)? };
            Ok((row.get::<_, i64>(0)?.cast_unsigned(), bounds))
        };
        self.query("SELECT channel, floor_msat, cap_msat FROM bounds", [], read)
    }

    /// Stores the limits that the node has imposed. A `None` keeps the stored value.
    pub fn store_bounds(&self, channel: u64, found: Bounds) -> Result<(), HistoryError> {
        let sql = "INSERT INTO bounds VALUES (?1, ?2, ?3) ON CONFLICT (channel) DO UPDATE SET \
                   floor_msat = coalesce(?2, floor_msat), cap_msat = coalesce(?3, cap_msat)";
        let values = params![id(channel), found.floor_msat, found.cap_msat];
        self.wrap(self.connection.execute(sql, values)).map(|_| ())
    }

    /// Reads a named value, such as the position up to which one of the node's lists was read.
    pub fn mark(&self, name: &str) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT value FROM marks WHERE name = ?1";
        self.wrap(self.connection.query_row(sql, [name], |row| row.get(0)).optional())
    }

    /// The named values whose names begin with `prefix`.
    pub(crate) fn marks_with_prefix(
        &self,
        prefix: &str,
    ) -> Result<BTreeMap<String, i64>, HistoryError> {
        let read = || {
            let sql = "SELECT name, value FROM marks WHERE name GLOB ?1 || '*'";
            let mut query = self.connection.prepare(sql)?;
            query.query_map([prefix], |row| Ok((row.get(0)?, row.get(1)?)))?.collect()
        };
        self.wrap(read())
    }

    /// Replaces all named values whose names begin with `prefix`, in one transaction.
    pub(crate) fn replace_marks_with_prefix(
        &self,
        prefix: &str,
        marks: &BTreeMap<String, i64>,
    ) -> Result<(), HistoryError> {
        let replace = || {
            let transaction = self.connection.unchecked_transaction()?;
            transaction.execute("DELETE FROM marks WHERE name GLOB ?1 || '*'", [prefix])?;
            for (name, value) in marks {
                transaction.execute("INSERT INTO marks VALUES (?1, ?2)", params![name, value])?;
            }
            transaction.commit()
        };
        self.wrap(replace())
    }

    /// Stores a named value.
    pub fn set_mark(&self, name: &str, value: i64) -> Result<(), HistoryError> {
        let sql = "INSERT OR REPLACE INTO marks VALUES (?1, ?2)";
        self.wrap(self.connection.execute(sql, params![name, value])).map(|_| ())
    }
}
