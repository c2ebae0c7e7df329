//! Stores the forwards that failed on our own channels, and the periods in which they were
//! monitored.
//!
//! lnd does not store failures, so a time without monitoring is unknown, and not free of failures.
//! Each channel keeps a limited number per day; further ones are only counted.

use crate::history::flows::{SECOND_NS, ns};
use crate::history::rows::id;
use crate::history::{FailedForward, FeeHistory, HistoryError};
use debal_fees::learn::DAY_S;
use debal_fees::learn::span::Span;
use rusqlite::{OptionalExtension, Row, Transaction, params};
use std::collections::BTreeMap;

/// The number of failures that are stored per channel and day.
pub const FAILED_PER_DAY: i64 = 500;
/// lnd's failure detail for a lack of local balance.
pub const INSUFFICIENT_BALANCE: &str = "INSUFFICIENT_BALANCE";
/// The maximum number of failures that one query returns. The newest are preferred.
const READ_MAX: i64 = 1_000_000;

impl FeeHistory {
    /// Stores failed forwards, without duplicates. Returns the number of new ones.
    pub fn add_failed(&mut self, forwards: &[FailedForward]) -> Result<usize, HistoryError> {
        let added = (|| {
            let transaction = self.connection.transaction()?;
            let mut new = 0;
            for forward in forwards {
                new += add(&transaction, forward)?;
            }
            transaction.commit()?;
            Ok(new)
        })();
        self.wrap(added)
    }

    /// Failed forwards since a time, ascending by time.
    pub fn failed_since(&self, since_s: i64) -> Result<Vec<FailedForward>, HistoryError> {
        let sql = "SELECT timestamp_ns, channel_in, channel_out, htlc_in, amount_msat, \
                   offered_msat, reason FROM failed_forwards WHERE timestamp_ns >= ?1 \
                   ORDER BY timestamp_ns DESC LIMIT ?2";
        let read = |row: &Row<'_>| {
            Ok(FailedForward {
                timestamp_ns: row.get(0)?,
                channel_in: row.get::<_, i64>(1)?.cast_unsigned(),
                channel_out: row.get::<_, i64>(2)?.cast_unsigned(),
                htlc_in: row.get::<_, i64>(3)?.cast_unsigned(),
                amount_msat: row.get(4)?,
                offered_msat: row.get(5)?,
                reason: row.get(6)?,
            })
        };
        let mut failed: Vec<FailedForward> = self.query(sql, [ns(since_s), READ_MAX], read)?;
        failed.reverse();
        Ok(failed)
    }

    /// The number of a channel's failed outgoing forwards on a day, and the number that are stored.
    pub fn failed_on(&self, channel: u64, day: i64) -> Result<(i64, i64), HistoryError> {
        let sql = "SELECT count, kept FROM failed_daily WHERE channel = ?1 AND day = ?2";
        let read = |row: &Row<'_>| Ok((row.get(0)?, row.get(1)?));
        let found = self.connection.query_row(sql, params![id(channel), day], read).optional();
        Ok(self.wrap(found)?.unwrap_or_default())
    }

    /// The number of failed forwards on all channels, from day `first` on.
    pub fn failed_from(&self, first: i64) -> Result<i64, HistoryError> {
        let sql = "SELECT coalesce(sum(count), 0) FROM failed_daily WHERE day >= ?1";
        self.wrap(self.connection.query_row(sql, [first], |row| row.get(0)))
    }

    /// Adds forwards that failed for lack of balance to the daily counts. This is for a node that
    /// stores its failures itself, so they get no rows of their own here. Only failures since the
    /// previous call are counted. The cause of a failure can be inferred only from recent balances,
    /// so the first call counts none.
    pub fn count_kept_failures(
        &self,
        failures: &[debal_fees::state::FailedForward],
        now_s: i64,
    ) -> Result<(), HistoryError> {
        let counted = self.watched_since(0)?.pop().unwrap_or(Span { from_s: now_s, to_s: now_s });
        let uncounted = Span { from_s: counted.to_s, to_s: now_s };
        let sql = "INSERT INTO failed_daily VALUES (?1, ?2, 1, ?3, 0) ON CONFLICT (channel, day) \
                   DO UPDATE SET count = count + 1, amount_msat = amount_msat + ?3";

        let transaction = self.wrap(self.connection.unchecked_transaction())?;
        for failure in failures.iter().filter(|failure| uncounted.holds(failure.timestamp)) {
            let day = failure.timestamp.div_euclid(DAY_S);
            self.wrap(transaction.execute(sql, [id(failure.chan_id_out), day, failure.amt_msat]))?;
        }
        self.watched(Span { to_s: now_s, ..counted })?;
        self.wrap(transaction.commit())
    }

    /// The number of each channel's forwards that failed for lack of balance on these days. Only
    /// [`FAILED_PER_DAY`] failures are stored with their reason, so the day's other failures are
    /// assumed to have the same mix of reasons.
    pub fn balance_failures(
        &self,
        days: std::ops::Range<i64>,
    ) -> Result<BTreeMap<u64, u64>, HistoryError> {
        // `kept` is the number of stored rows. It is zero for the days of `count_kept_failures`,
        // which counts only failures for lack of balance.
        let sql = "SELECT channel, sum(CASE kept WHEN 0 THEN count ELSE count * ( \
                   SELECT count(*) FROM failed_forwards WHERE channel_out = channel \
                   AND timestamp_ns >= day * ?3 AND timestamp_ns < (day + 1) * ?3 AND reason = ?4 \
                   ) / kept END) FROM failed_daily WHERE day >= ?1 AND day < ?2 GROUP BY channel";
        let values = params![days.start, days.end, ns(DAY_S), INSUFFICIENT_BALANCE];
        let read = |row: &Row<'_>| {
            Ok((row.get::<_, i64>(0)?.cast_unsigned(), row.get::<_, i64>(1)?.unsigned_abs()))
        };
        self.query(sql, values, read)
    }

    /// Deletes the failed forwards and the monitored periods before a time.
    pub fn forget_failed(&self, before_s: i64) -> Result<(), HistoryError> {
        let sql = "DELETE FROM failed_forwards WHERE timestamp_ns < ?1";
        self.wrap(self.connection.execute(sql, [ns(before_s)]))?;
        let sql = "DELETE FROM watched WHERE to_s < ?1";
        self.wrap(self.connection.execute(sql, [before_s]))?;
        let sql = "DELETE FROM failed_daily WHERE day < ?1";
        self.wrap(self.connection.execute(sql, [before_s.div_euclid(DAY_S)])).map(|_| ())
    }

    /// Records a period in which failures were monitored. It extends a stored one with the same
    /// start.
    pub fn watched(&self, span: Span) -> Result<(), HistoryError> {
        let sql = "INSERT INTO watched VALUES (?1, ?2) \
                   ON CONFLICT (from_s) DO UPDATE SET to_s = max(to_s, ?2)";
        self.wrap(self.connection.execute(sql, [span.from_s, span.to_s])).map(|_| ())
    }

    /// The monitored periods since a time, oldest first.
    pub fn watched_since(&self, since_s: i64) -> Result<Vec<Span>, HistoryError> {
        let sql = "SELECT max(from_s, ?1), to_s FROM watched WHERE to_s > ?1 ORDER BY from_s";
        let read = |row: &Row<'_>| Ok(Span { from_s: row.get(0)?, to_s: row.get(1)? });
        self.query(sql, [since_s], read)
    }
}

fn add(transaction: &Transaction<'_>, forward: &FailedForward) -> rusqlite::Result<usize> {
    let known = "SELECT 1 FROM failed_forwards \
                 WHERE channel_in = ?1 AND htlc_in = ?2 AND timestamp_ns = ?3";
    let key = params![id(forward.channel_in), id(forward.htlc_in), forward.timestamp_ns];
    if transaction.prepare_cached(known)?.exists(key)? {
        return Ok(0);
    }

    let day = forward.timestamp_ns.div_euclid(SECOND_NS).div_euclid(DAY_S);
    let count = "INSERT INTO failed_daily VALUES (?1, ?2, 1, ?3, 1) \
                 ON CONFLICT (channel, day) DO UPDATE SET count = count + 1, \
                 amount_msat = amount_msat + ?3, kept = min(kept + 1, ?4) RETURNING count";
    let values = params![id(forward.channel_out), day, forward.amount_msat, FAILED_PER_DAY];
    let count: i64 = transaction.prepare_cached(count)?.query_row(values, |row| row.get(0))?;
    if count > FAILED_PER_DAY {
        return Ok(1);
    }

    let sql = "INSERT INTO failed_forwards VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
    transaction.prepare_cached(sql)?.execute(params![
        forward.timestamp_ns,
        id(forward.channel_in),
        id(forward.channel_out),
        id(forward.htlc_in),
        forward.amount_msat,
        forward.offered_msat,
        forward.reason,
    ])?;
    Ok(1)
}
