//! The queries of `status` and `report`. Earnings come from the daily sums, so that they need no
//! scan of the forwards.

use crate::history::{ChangeId, FeeHistory, HistoryError};
use rusqlite::{OptionalExtension, params};
use serde::Serialize;
use std::collections::BTreeMap;

/// A channel's forwards and fees in a period.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Earning {
    /// The channel.
    pub channel: u64,
    /// The number of outgoing forwards.
    pub out_count: i64,
    /// The amount of the outgoing forwards.
    pub out_msat: i64,
    /// The fees of the outgoing forwards.
    pub fee_msat: i64,
    /// The number of incoming forwards.
    pub in_count: i64,
    /// The amount of the incoming forwards.
    pub in_msat: i64,
}

impl FeeHistory {
    /// Each channel's earnings in the days `first..end` since 1970, highest first.
    pub fn earnings(&self, first: i64, end: i64) -> Result<Vec<Earning>, HistoryError> {
        // Listing the channels first lets SQLite read each one's days along the primary key. With
        // the index on the day, it would look up and sort every row.
        let sql = "WITH RECURSIVE known (channel) AS (SELECT min(channel) FROM daily UNION ALL \
                   SELECT (SELECT min(channel) FROM daily WHERE channel > known.channel) \
                   FROM known WHERE known.channel IS NOT NULL) \
                   SELECT channel, sum(out_count), sum(out_msat), sum(fee_msat), sum(in_count), \
                   sum(in_msat) FROM daily WHERE channel IN known AND day >= ?1 AND day < ?2 \
                   GROUP BY channel ORDER BY sum(fee_msat) DESC, channel";
        self.query(sql, params![first, end], |row| {
            Ok(Earning {
                channel: row.get::<_, i64>(0)?.cast_unsigned(),
                out_count: row.get(1)?,
                out_msat: row.get(2)?,
                fee_msat: row.get(3)?,
                in_count: row.get(4)?,
                in_msat: row.get(5)?,
            })
        })
    }

    /// The time at which a run last read the node, in Unix seconds; `None` before the first run.
    ///
    /// This is the later of the stored snapshot's time and the last run's start. Neither is enough
    /// alone: a snapshot is stored only once an hour, and the agent also reads the node without
    /// running the rules.
    pub fn last_read_s(&self) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT began_s FROM runs WHERE NOT dry_run ORDER BY run_id DESC LIMIT 1";
        let run_s = self.wrap(self.connection.query_row(sql, [], |row| row.get(0)).optional())?;
        Ok(self.state_stored_s()?.max(run_s))
    }

    /// For each change that has taken effect since a Unix second, the section of the rule file that
    /// called for it.
    pub fn sections_of_changes(
        &self,
        since_s: i64,
    ) -> Result<BTreeMap<ChangeId, String>, HistoryError> {
        let sql = "SELECT change_id, section FROM changes CROSS JOIN decisions \
                   USING (run_id, channel) \
                   WHERE state = 'confirmed' AND ended_s >= ?1 AND section IS NOT NULL";
        self.query(sql, [since_s], |row| Ok((ChangeId(row.get(0)?), row.get(1)?)))
    }
}
