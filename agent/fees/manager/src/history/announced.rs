//! The records of announced limits, and the periods in which each was lowered.

use crate::history::rows::id;
use crate::history::{FeeHistory, HistoryError, Policy};
use debal_fees::announced::{LimitRecord, is_marked};
use debal_fees::learn::DAY_S;
use debal_fees::learn::span::Span;
use rusqlite::types::Type;
use rusqlite::{Error, Row, params};
use std::collections::BTreeMap;

/// No demand model reads older periods.
const PERIODS_KEPT_S: i64 = 366 * DAY_S;
/// The number of a channel's changes that are searched for the one that set its limit.
const CHANGES_SEARCHED: u32 = 10_000;

impl FeeHistory {
    /// The records of announced limits, by key.
    pub fn limit_records(&self) -> Result<BTreeMap<String, LimitRecord>, HistoryError> {
        self.query("SELECT key, record FROM announced_limits", [], |row| {
            let record = serde_json::from_str(&row.get::<_, String>(1)?)
                .map_err(|error| Error::FromSqlConversionFailure(1, Type::Text, error.into()))?;
            Ok((row.get(0)?, record))
        })
    }

    /// Replaces a channel's record. If the limit has just been lowered or restored, this also
    /// begins or ends a row of `lowered_periods`.
    pub fn store_limit_record(
        &self,
        key: &str,
        record: &LimitRecord,
        now_s: i64,
    ) -> Result<(), HistoryError> {
        let channel = id(record.channel);
        let store = || {
            let text = serde_json::to_string(record)
                .map_err(|error| Error::ToSqlConversionFailure(error.into()))?;
            let transaction = self.connection.unchecked_transaction()?;

            // After a splice, the period goes on under the new id.
            let end = "UPDATE lowered_periods SET to_s = ?2 WHERE to_s IS NULL AND channel IN \
                       (SELECT json_extract(record, '$.channel') FROM announced_limits \
                       WHERE key = ?1) AND NOT (?3 AND channel = ?4)";
            transaction.execute(end, params![key, now_s, record.is_lowered(), channel])?;
            let begin = "INSERT OR REPLACE INTO lowered_periods SELECT ?1, ?2, NULL WHERE ?3 AND \
                         NOT EXISTS (SELECT 1 FROM lowered_periods \
                         WHERE channel = ?1 AND to_s IS NULL)";
            transaction.execute(begin, params![channel, now_s, record.is_lowered()])?;
            let prune = "DELETE FROM lowered_periods WHERE channel = ?1 AND to_s < ?2";
            transaction.execute(prune, [channel, now_s.saturating_sub(PERIODS_KEPT_S)])?;

            let replace = "INSERT OR REPLACE INTO announced_limits VALUES (?1, ?2)";
            transaction.execute(replace, [key, &text])?;
            transaction.commit()
        };
        self.wrap(store())
    }

    /// Guesses the operator's own `max_htlc` for a channel whose limit was found lowered to
    /// `lowered_msat`. This is the limit in the last recorded policy, provided that it is higher,
    /// and was not itself set by an agent.
    pub fn last_ceiling_msat(
        &self,
        channel: u64,
        lowered_msat: u64,
    ) -> Result<Option<u64>, HistoryError> {
        let policy = match self.confirmed(channel, 1)?.pop() {
            Some(change) => Some(change.new),
            None => self.first_policy(channel)?.map(|(_, policy)| policy),
        };
        let limit_msat = policy.map(|policy| policy.max_htlc_msat.unsigned_abs());
        Ok(limit_msat.filter(|msat| *msat > lowered_msat && !is_marked(*msat)))
    }

    /// Whether a recorded change has set a channel's limit to this amount.
    pub fn has_set_limit(&self, channel: u64, msat: u64) -> Result<bool, HistoryError> {
        let changes = self.confirmed(channel, CHANGES_SEARCHED)?;
        let has_limit = |policy: Policy| policy.max_htlc_msat.unsigned_abs() == msat;
        Ok(changes.iter().any(|change| has_limit(change.new) && !change.old.is_some_and(has_limit)))
    }

    /// Deletes the record of a closed channel.
    pub fn delete_limit_record(&self, key: &str) -> Result<(), HistoryError> {
        let sql = "DELETE FROM announced_limits WHERE key = ?1";
        self.wrap(self.connection.execute(sql, [key])).map(drop)
    }

    /// The periods since `from_s` in which a channel's limit was lowered, oldest first. One that
    /// has not ended lasts for ever.
    pub fn lowered_periods(&self, channel: u64, from_s: i64) -> Result<Vec<Span>, HistoryError> {
        let sql = "SELECT from_s, to_s FROM lowered_periods \
                   WHERE channel = ?1 AND (to_s IS NULL OR to_s > ?2) ORDER BY from_s";
        let read = |row: &Row<'_>| {
            let to_s: Option<i64> = row.get(1)?;
            Ok(Span { from_s: row.get(0)?, to_s: to_s.unwrap_or(i64::MAX) })
        };
        self.query(sql, [id(channel), from_s], read)
    }
}
