//! Stores the fee learner's state: each channel's peer, and its *start*, which is the rate and
//! balance from which its learning began.

use crate::history::rows::id;
use crate::history::{FeeHistory, HistoryError};
use debal_fees::learn::pricing::Anchor;
use debal_fees::learned::{MarketStart, OperatorRate, RateOrigin, ResumedStart, Start};
use rusqlite::{OptionalExtension, Row, params};
use std::collections::{BTreeMap, BTreeSet};

/// How long after a close a new channel with the same peer can inherit the start.
const INHERITED_S: i64 = 90 * debal_fees::learn::DAY_S;

impl FeeHistory {
    /// Records the peer of each `open` channel. Channels that were open before and are now missing
    /// from it are recorded as closed at `now_s`.
    pub fn note_peers(&self, open: &BTreeMap<u64, &str>, now_s: i64) -> Result<(), HistoryError> {
        let update = || {
            let sql = "SELECT channel FROM learning_peers WHERE closed_s IS NULL";
            let read = |row: &Row<'_>| row.get(0).map(i64::cast_unsigned);
            let known: rusqlite::Result<BTreeSet<u64>> =
                self.connection.prepare_cached(sql)?.query_map([], read)?.collect();
            let known = known?;
            if known.iter().eq(open.keys()) {
                return Ok(());
            }

            let transaction = self.connection.unchecked_transaction()?;
            for channel in known.iter().filter(|channel| !open.contains_key(channel)) {
                let sql = "UPDATE learning_peers SET closed_s = ?2 WHERE channel = ?1";
                transaction.execute(sql, params![id(*channel), now_s])?;
            }
            for (channel, peer) in open.iter().filter(|(channel, _)| !known.contains(channel)) {
                let sql = "INSERT OR REPLACE INTO learning_peers VALUES (?1, ?2, NULL)";
                transaction.execute(sql, params![id(*channel), peer])?;
            }
            transaction.commit()
        };
        self.wrap(update())
    }

    /// The peer of each channel that is open, or has closed recently.
    pub fn recent_peers(&self, now_s: i64) -> Result<BTreeMap<u64, String>, HistoryError> {
        let sql =
            "SELECT channel, peer FROM learning_peers WHERE closed_s IS NULL OR closed_s > ?1";
        let read = |row: &Row<'_>| Ok((row.get::<_, i64>(0)?.cast_unsigned(), row.get(1)?));
        let since_s = now_s.saturating_sub(INHERITED_S);
        self.query(sql, [since_s], read)
    }

    /// Each channel's learning start.
    pub fn learning_starts(&self) -> Result<BTreeMap<u64, Start>, HistoryError> {
        let sql = "SELECT channel, fee_ppm, local_share_ppm, is_estimated, configured_ppm, at_s, \
                   market_ppm, market_at_s, resumed_ppm, was_automated FROM learning_starts";
        let read = |row: &Row<'_>| {
            let start = Start {
                anchor: Anchor { fee_ppm: row.get(1)?, local_share_ppm: row.get(2)? },
                is_estimated: row.get(3)?,
                configured_ppm: row.get(4)?,
                at_s: row.get(5)?,
                market: match row.get(6)? {
                    Some(fee_ppm) => Some(MarketStart { fee_ppm, at_s: row.get(7)? }),
                    None => None,
                },
                resumed: match row.get(8)? {
                    Some(fee_ppm) => Some(ResumedStart { fee_ppm, was_automated: row.get(9)? }),
                    None => None,
                },
            };
            Ok((row.get::<_, i64>(0)?.cast_unsigned(), start))
        };
        self.query(sql, [], read)
    }

    /// Replaces the starts of some channels.
    pub fn keep_learning_starts(
        &mut self,
        starts: &BTreeMap<u64, Start>,
    ) -> Result<(), HistoryError> {
        if starts.is_empty() {
            return Ok(());
        }
        let sql = "INSERT OR REPLACE INTO learning_starts \
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)";
        let result = (|| {
            let transaction = self.connection.transaction()?;
            for (channel, start) in starts {
                transaction.prepare_cached(sql)?.execute(params![
                    id(*channel),
                    start.anchor.fee_ppm,
                    start.anchor.local_share_ppm,
                    start.is_estimated,
                    start.configured_ppm,
                    start.at_s,
                    start.market.map(|market| market.fee_ppm),
                    start.market.map(|market| market.at_s),
                    start.resumed.map(|resumed| resumed.fee_ppm),
                    start.resumed.map(|resumed| resumed.was_automated),
                ])?;
            }
            transaction.commit()
        })();
        self.wrap(result)
    }

    /// The fee rate that the operator last chose for a channel, by a rule or outside DEBAL. Learned
    /// rates and changes that were rolled back do not count.
    pub fn operator_rate(&self, channel: u64) -> Result<Option<OperatorRate>, HistoryError> {
        let sql = "SELECT new_fee_ppm, ended_s, origin = 'foreign' FROM changes WHERE channel = ?1 \
                   AND state = 'confirmed' AND origin IN ('rules', 'foreign') \
                   AND new_fee_ppm != old_fee_ppm AND NOT EXISTS (SELECT 1 FROM changes AS undo \
                   WHERE undo.undoes = changes.change_id AND undo.state = 'confirmed') \
                   ORDER BY change_id DESC LIMIT 1";
        let saturate = |ppm: i64| u32::try_from(ppm.max(0)).unwrap_or(u32::MAX);
        let read = |row: &Row<'_>| {
            let origin = if row.get(2)? { RateOrigin::Foreign } else { RateOrigin::Rule };
            Ok(OperatorRate { fee_ppm: saturate(row.get(0)?), origin, at_s: row.get(1)? })
        };

        let read_last_change =
            || self.connection.prepare_cached(sql)?.query_row([id(channel)], read).optional();
        if let Some(rate) = self.wrap(read_last_change())? {
            return Ok(Some(rate));
        }

        // Without such a change, the rate at which the channel was first seen applies.
        Ok(self.first_policy(channel)?.map(|(at_s, policy)| OperatorRate {
            fee_ppm: saturate(policy.fee_ppm),
            origin: RateOrigin::Initial,
            at_s,
        }))
    }

    /// Moves the times of starts that are in the future, after a wrong clock, back to `now_s`. Such
    /// a start would seem newer than any rate that the operator sets later, and take precedence
    /// over it.
    pub(crate) fn limit_start_times(&self, now_s: i64) -> Result<(), HistoryError> {
        let sql = "UPDATE learning_starts SET at_s = ?1 WHERE at_s > ?1";
        self.wrap(self.connection.execute(sql, [now_s]))?;
        let sql = "UPDATE learning_starts SET market_at_s = ?1 WHERE market_at_s > ?1";
        self.wrap(self.connection.execute(sql, [now_s])).map(drop)
    }
}
