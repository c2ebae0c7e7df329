//! Stores the changes of peers' limits at the circuit breaker.
//!
//! A change is stored before it is sent, and is completed exactly once. A unique index allows at
//! most one pending change per peer.

use crate::history::{ChangeId, ChangeState, FeeHistory, HistoryError, RunId};
use rusqlite::{Row, params};
use serde::Serialize;

/// A peer's limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct PeerLimit {
    /// HTLCs per hour; 0 is no limit.
    pub max_hourly_rate: i64,
    /// Pending HTLCs; 0 is no limit.
    pub max_pending: i64,
    /// 0 fail, 1 queue, 2 queue what the peer started, 3 block.
    pub mode: i64,
}

/// A change of a peer's own limit. A limit of `None` means that the default applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LimitChange {
    /// The change's id.
    pub id: ChangeId,
    /// The peer's key.
    pub peer: String,
    /// The change's state.
    pub state: ChangeState,
    /// The limit before.
    pub old: Option<PeerLimit>,
    /// The intended limit.
    pub new: Option<PeerLimit>,
}

impl FeeHistory {
    /// Stores a change of a limit in the state `sent`. Only then may it be sent.
    ///
    /// # Errors
    /// [`HistoryError`]; also if another change of the peer's limit is still open.
    pub fn decide_limit(
        &self,
        run: RunId,
        peer: &str,
        (old, new): (Option<PeerLimit>, Option<PeerLimit>),
        at_s: i64,
    ) -> Result<ChangeId, HistoryError> {
        let sql = "INSERT INTO limit_changes (run_id, peer, state, decided_s, \
                   old_hourly_rate, old_pending, old_mode, \
                   new_hourly_rate, new_pending, new_mode) \
                   VALUES (?1, ?2, 'sent', ?3, ?4, ?5, ?6, ?7, ?8, ?9)";
        let values = params![
            run.0,
            peer,
            at_s,
            old.map(|limit| limit.max_hourly_rate),
            old.map(|limit| limit.max_pending),
            old.map(|limit| limit.mode),
            new.map(|limit| limit.max_hourly_rate),
            new.map(|limit| limit.max_pending),
            new.map(|limit| limit.mode),
        ];
        self.wrap(self.connection.execute(sql, values))?;
        Ok(ChangeId(self.connection.last_insert_rowid()))
    }

    /// Completes a change of a limit as confirmed, refused or abandoned.
    ///
    /// # Errors
    /// [`HistoryError::NotOpen`] if it had ended before.
    pub fn limit_ended(
        &self,
        change: ChangeId,
        state: ChangeState,
        at_s: i64,
        reason: Option<&str>,
    ) -> Result<(), HistoryError> {
        let sql = "UPDATE limit_changes SET state = ?2, ended_s = ?3, reason = ?4 \
                   WHERE change_id = ?1 AND state = 'sent'";
        let values = params![change.0, state.name(), at_s, reason];
        self.expect_one_row(change, self.wrap(self.connection.execute(sql, values))?)
    }

    /// The pending changes of limits, oldest first.
    pub fn open_limit_changes(&self) -> Result<Vec<LimitChange>, HistoryError> {
        let sql = "SELECT change_id, peer, state, old_hourly_rate, old_pending, old_mode, \
                   new_hourly_rate, new_pending, new_mode FROM limit_changes \
                   WHERE state = 'sent' ORDER BY change_id";
        let limit = |row: &Row<'_>, first: usize| -> rusqlite::Result<Option<PeerLimit>> {
            let Some(max_hourly_rate) = row.get(first)? else { return Ok(None) };
            let max_pending = row.get(first + 1)?;
            let mode = row.get(first + 2)?;
            Ok(Some(PeerLimit { max_hourly_rate, max_pending, mode }))
        };
        let read = |row: &Row<'_>| {
            Ok(LimitChange {
                id: ChangeId(row.get(0)?),
                peer: row.get(1)?,
                state: row.get(2)?,
                old: limit(row, 3)?,
                new: limit(row, 6)?,
            })
        };
        self.query(sql, [], read)
    }
}
