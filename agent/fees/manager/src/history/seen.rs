//! Stores each channel's first observed policy, and the latest snapshot of the node.
//!
//! The first policy is never overwritten, because it shows since when the channel's rate is known.

use crate::history::rows::{POLICY, id, policy_values, read_policy};
use crate::history::{FeeHistory, HistoryError, Policy};
use rusqlite::types::Value;
use rusqlite::{OptionalExtension, params, params_from_iter};

impl FeeHistory {
    /// Stores the policy of each channel that has not been seen before.
    pub fn store_first_policies(
        &mut self,
        at_s: i64,
        all: &[(u64, Policy)],
    ) -> Result<(), HistoryError> {
        // The channel, the time, and the eight columns of a policy.
        let placeholders = (1..=10).map(|index| format!("?{index}")).collect::<Vec<_>>().join(", ");
        let sql = format!("INSERT OR IGNORE INTO first_seen VALUES ({placeholders})");
        let result = (|| {
            let transaction = self.connection.transaction()?;
            for (channel, policy) in all {
                let mut values: Vec<Value> = vec![id(*channel).into(), at_s.into()];
                values.extend(policy_values(policy).map(Value::from));
                transaction.prepare_cached(&sql)?.execute(params_from_iter(values))?;
            }
            transaction.commit()
        })();
        self.wrap(result)
    }

    /// The time at which a channel was first seen, in Unix seconds, and its policy then.
    pub fn first_policy(&self, channel: u64) -> Result<Option<(i64, Policy)>, HistoryError> {
        let sql = format!("SELECT at_s, {} FROM first_seen WHERE channel = ?1", POLICY.join(", "));
        let found = || {
            let mut statement = self.connection.prepare_cached(&sql)?;
            let read = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, read_policy(row, 1)?));
            statement.query_row([id(channel)], read).optional()
        };
        self.wrap(found())
    }

    /// The time at which the first channel was seen, in Unix seconds.
    pub fn installed_s(&self) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT min(at_s) FROM first_seen";
        self.wrap(self.connection.query_row(sql, [], |row| row.get(0)))
    }

    /// Replaces the stored snapshot of the node.
    pub fn store_state(&self, at_s: i64, state_json: &str) -> Result<(), HistoryError> {
        let sql = "INSERT OR REPLACE INTO newest_state VALUES (1, ?1, ?2)";
        self.wrap(self.connection.execute(sql, params![at_s, state_json])).map(|_| ())
    }

    /// The time of the stored snapshot, in Unix seconds.
    pub fn state_stored_s(&self) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT at_s FROM newest_state";
        self.wrap(self.connection.query_row(sql, [], |row| row.get(0)).optional())
    }

    /// The stored snapshot, as JSON.
    pub fn newest_state(&self) -> Result<Option<String>, HistoryError> {
        let sql = "SELECT state_json FROM newest_state";
        self.wrap(self.connection.query_row(sql, [], |row| row.get(0)).optional())
    }
}
