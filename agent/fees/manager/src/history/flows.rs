//! Stores settled forwards and balance samples, and reads them for the statistics.
//!
//! Pages of a node's history overlap, so a forward that is added twice is stored and counted once.

use crate::history::rows::id;
use crate::history::{Earning, FeeHistory, ForwardRow, HistoryError, SampleRow};
use debal_fees::learn::DAY_S;
use debal_fees::learn::demand::RatePeriod;
use debal_fees::learn::span::{Forward, Sample, Span};
use rusqlite::{Row, Transaction, params};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

pub(crate) const SECOND_NS: i64 = 1_000_000_000;
/// SQLite's default size of the page cache.
const DEFAULT_CACHE_KIB: i64 = 2_000;
/// The page cache for bulk inserts. Each channel appends to its own page of two indexes, so the
/// default cache would write out and read back a large node's pages for almost every row.
const INSERT_CACHE_KIB: i64 = 32 * 1_024;

pub(crate) const FORWARD_COLUMNS: &str =
    "timestamp_ns, channel_in, channel_out, in_msat, out_msat, fee_msat";

/// Finds each channel's newest sample by skipping along the primary key, without a table scan.
pub(crate) const NEWEST_SAMPLES: &str = "WITH RECURSIVE known (channel) AS ( \
    SELECT min(channel) FROM samples UNION ALL \
    SELECT (SELECT min(channel) FROM samples WHERE channel > known.channel) FROM known \
    WHERE known.channel IS NOT NULL) \
    SELECT sample.channel, at_s, capacity_msat, outbound_msat, inbound_msat, active \
    FROM known JOIN samples AS sample ON sample.channel = known.channel AND sample.at_s = \
    (SELECT max(at_s) FROM samples WHERE channel = known.channel)";

impl FeeHistory {
    /// Stores forwards in one transaction. Returns the number of new ones.
    pub fn add_forwards(&mut self, all: &[ForwardRow]) -> Result<usize, HistoryError> {
        let added = (|| {
            self.enlarge_page_cache()?;
            let transaction = self.connection.transaction()?;
            let new = insert_forwards(&transaction, all)?;
            transaction.commit()?;
            self.shrink_page_cache()?;
            Ok(new)
        })();
        self.wrap(added)
    }

    pub(super) fn enlarge_page_cache(&self) -> rusqlite::Result<()> {
        self.connection.pragma_update(None, "cache_size", -INSERT_CACHE_KIB)
    }

    pub(super) fn shrink_page_cache(&self) -> rusqlite::Result<()> {
        // The C allocator can return memory to the system only from the top of the heap. So free
        // the cache before the next statement allocates anything above it.
        self.connection.release_memory()?;
        self.connection.pragma_update(None, "cache_size", -DEFAULT_CACHE_KIB)
    }

    /// Deletes the forwards before a time. Their daily sums stay.
    pub fn forget_forwards(&self, before_s: i64) -> Result<(), HistoryError> {
        let sql = "DELETE FROM forwards WHERE timestamp_ns < ?1";
        self.wrap(self.connection.execute(sql, [ns(before_s)])).map(|_| ())
    }

    /// The time of the newest forward, in Unix nanoseconds.
    pub fn newest_forward_ns(&self) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT max(timestamp_ns) FROM forwards";
        self.wrap(self.connection.query_row(sql, [], |row| row.get(0)))
    }

    /// [`Self::newest_forward_ns`] among the forwards that settled up to a Unix second.
    pub fn newest_forward_until_ns(&self, until_s: i64) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT max(timestamp_ns) FROM forwards WHERE timestamp_ns < ?1";
        let end_ns = until_s.saturating_add(1).saturating_mul(SECOND_NS);
        self.wrap(self.connection.query_row(sql, [end_ns], |row| row.get(0)))
    }

    /// The time of the oldest forward, in Unix nanoseconds.
    pub fn oldest_forward_ns(&self) -> Result<Option<i64>, HistoryError> {
        let sql = "SELECT min(timestamp_ns) FROM forwards";
        self.wrap(self.connection.query_row(sql, [], |row| row.get(0)))
    }

    /// Stores balance samples.
    pub fn add_samples(&mut self, samples: &[SampleRow]) -> Result<(), HistoryError> {
        let sql = "INSERT OR REPLACE INTO samples VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
        let added = (|| {
            let transaction = self.connection.transaction()?;
            for sample in samples {
                transaction.prepare_cached(sql)?.execute(params![
                    id(sample.channel),
                    sample.at_s,
                    sample.capacity_msat,
                    sample.outbound_msat,
                    sample.inbound_msat,
                    sample.active,
                ])?;
            }
            transaction.commit()
        })();
        self.wrap(added)
    }

    /// All forwards since a time, ascending by time.
    pub fn forwards_since(&self, since_s: i64) -> Result<Vec<ForwardRow>, HistoryError> {
        let sql = format!(
            "SELECT {FORWARD_COLUMNS} FROM forwards WHERE timestamp_ns >= ?1 ORDER BY timestamp_ns"
        );
        self.query(&sql, [ns(since_s)], forward_row)
    }

    /// Passes the forwards of a period to `visit`, newest first, without holding them in memory.
    pub fn visit_forwards(
        &self,
        time_ns: Range<i64>,
        visit: &mut dyn FnMut(ForwardRow) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        let sql = format!(
            "SELECT {FORWARD_COLUMNS} FROM forwards WHERE timestamp_ns >= ?1 AND timestamp_ns < ?2 \
             ORDER BY timestamp_ns DESC"
        );
        let mut read = || {
            let mut statement = self.connection.prepare_cached(&sql)?;
            let mut rows = statement.query([time_ns.start, time_ns.end])?;
            while let Some(row) = rows.next()? {
                if visit(forward_row(row)?).is_break() {
                    break;
                }
            }
            Ok(())
        };
        self.wrap(read())
    }

    /// Forwards out through a channel, ascending by time.
    pub fn outgoing_forwards(
        &self,
        channel: u64,
        span: Span,
    ) -> Result<Vec<Forward>, HistoryError> {
        let sql = "SELECT timestamp_ns, out_msat, fee_msat FROM forwards WHERE channel_out = ?1 \
                   AND timestamp_ns >= ?2 AND timestamp_ns < ?3 ORDER BY timestamp_ns";
        self.query(sql, [id(channel), ns(span.from_s), ns(span.to_s)], |row| forward(row, 0))
    }

    /// Forwards out through each channel, ascending by time, in one pass over the span.
    pub fn out_by_channel(&self, span: Span) -> Result<BTreeMap<u64, Vec<Forward>>, HistoryError> {
        let sql = "SELECT channel_out, timestamp_ns, out_msat, fee_msat FROM forwards \
                   WHERE timestamp_ns >= ?1 AND timestamp_ns < ?2 ORDER BY timestamp_ns";
        let mut found: BTreeMap<u64, Vec<Forward>> = BTreeMap::new();
        self.query::<(), ()>(sql, [ns(span.from_s), ns(span.to_s)], |row| {
            let channel = row.get::<_, i64>(0)?.cast_unsigned();
            found.entry(channel).or_default().push(forward(row, 1)?);
            Ok(())
        })?;
        Ok(found)
    }

    /// The times and amounts in msat of a channel's incoming forwards, oldest first.
    pub fn incoming_forwards(
        &self,
        channel: u64,
        span: Span,
    ) -> Result<Vec<(i64, u64)>, HistoryError> {
        let sql = "SELECT timestamp_ns, in_msat FROM forwards WHERE channel_in = ?1 \
                   AND timestamp_ns >= ?2 AND timestamp_ns < ?3 ORDER BY timestamp_ns";
        let values = [id(channel), ns(span.from_s), ns(span.to_s)];
        self.query(sql, values, |row| {
            let at_s = row.get::<_, i64>(0)?.div_euclid(SECOND_NS);
            Ok((at_s, row.get::<_, i64>(1)?.unsigned_abs()))
        })
    }

    /// A channel's balance samples in a span, oldest first. They begin with the last one before the
    /// span, which is still valid at its start.
    pub fn samples(&self, channel: u64, span: Span) -> Result<Vec<Sample>, HistoryError> {
        let sql = "SELECT at_s, outbound_msat, active FROM samples WHERE channel = ?1 \
                   AND at_s >= coalesce((SELECT max(at_s) FROM samples \
                                         WHERE channel = ?1 AND at_s <= ?2), ?2) \
                   AND at_s < ?3 ORDER BY at_s";
        let read = |row: &Row<'_>| {
            Ok(Sample {
                at_s: row.get(0)?,
                outbound_msat: row.get::<_, i64>(1)?.unsigned_abs(),
                active: row.get(2)?,
            })
        };
        self.query(sql, params![id(channel), span.from_s, span.to_s], read)
    }

    /// A channel's known rate periods, oldest first. The first begins when the channel was first
    /// seen, and the last ends at `now_s`.
    pub fn periods(&self, channel: u64, now_s: i64) -> Result<Vec<RatePeriod>, HistoryError> {
        let sql = "SELECT at_s, fee_ppm, 0 AS sequence FROM first_seen WHERE channel = ?1 \
                   UNION ALL \
                   SELECT ended_s, new_fee_ppm, change_id FROM changes WHERE channel = ?1 \
                   AND state = 'confirmed' ORDER BY at_s, sequence";
        let read = |row: &Row<'_>| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?));
        let starts: Vec<(i64, i64)> = self.query(sql, [id(channel)], read)?;

        let ends = starts.iter().skip(1).map(|(at_s, _)| *at_s).chain([now_s]);
        let periods = starts.iter().zip(ends).map(|((from_s, fee_ppm), to_s)| RatePeriod {
            span: Span { from_s: *from_s, to_s },
            fee_ppm: u32::try_from((*fee_ppm).max(0)).unwrap_or(u32::MAX),
        });

        // Merge periods with the same rate, as after a change of only a limit or the status. An
        // empty period is dropped, unless it is the current one.
        Ok(periods.fold(Vec::new(), |mut kept: Vec<RatePeriod>, period| {
            match kept.last_mut().filter(|last| last.fee_ppm == period.fee_ppm) {
                Some(last) => last.span.to_s = period.span.to_s,
                None if period.span.length_s() > 0 || period.span.to_s >= now_s => {
                    kept.push(period)
                }
                None => {}
            }
            kept
        }))
    }

    /// The newest sample of every channel.
    pub fn newest_samples(&self) -> Result<Vec<SampleRow>, HistoryError> {
        let read = |row: &Row<'_>| {
            Ok(SampleRow {
                channel: row.get::<_, i64>(0)?.cast_unsigned(),
                at_s: row.get(1)?,
                capacity_msat: row.get(2)?,
                outbound_msat: row.get(3)?,
                inbound_msat: row.get(4)?,
                active: row.get(5)?,
            })
        };
        self.query(NEWEST_SAMPLES, [], read)
    }
}

/// Time, amount and fee from a row's columns from `first` on.
fn forward(row: &Row<'_>, first: usize) -> rusqlite::Result<Forward> {
    Ok(Forward {
        at_s: row.get::<_, i64>(first)?.div_euclid(SECOND_NS),
        amount_msat: row.get::<_, i64>(first + 1)?.unsigned_abs(),
        fee_msat: row.get::<_, i64>(first + 2)?.unsigned_abs(),
    })
}

pub(crate) fn forward_row(row: &Row<'_>) -> rusqlite::Result<ForwardRow> {
    Ok(ForwardRow {
        timestamp_ns: row.get(0)?,
        channel_in: row.get::<_, i64>(1)?.cast_unsigned(),
        channel_out: row.get::<_, i64>(2)?.cast_unsigned(),
        in_msat: row.get(3)?,
        out_msat: row.get(4)?,
        fee_msat: row.get(5)?,
    })
}

/// Inserts the forwards that are new, and adds them to the daily sums, once per channel and day.
fn insert_forwards(transaction: &Transaction<'_>, all: &[ForwardRow]) -> rusqlite::Result<usize> {
    let sql = "INSERT OR IGNORE INTO forwards VALUES (?1, ?2, ?3, ?4, ?5, ?6)";
    let mut insert = transaction.prepare_cached(sql)?;
    let sql = "INSERT INTO daily VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) \
               ON CONFLICT (channel, day) DO UPDATE SET out_count = out_count + ?3, \
               out_msat = out_msat + ?4, fee_msat = fee_msat + ?5, in_count = in_count + ?6, \
               in_msat = in_msat + ?7";
    let mut add_to_day = transaction.prepare_cached(sql)?;

    let day_of = |forward: &ForwardRow| forward.timestamp_ns.div_euclid(SECOND_NS * DAY_S);
    let mut new_count = 0;
    for forwards in all.chunk_by(|a, b| day_of(a) == day_of(b)) {
        let mut sums: BTreeMap<u64, Earning> = BTreeMap::new();
        for forward in forwards {
            let ForwardRow { timestamp_ns, channel_in, channel_out, in_msat, out_msat, fee_msat } =
                *forward;
            let row = [timestamp_ns, id(channel_in), id(channel_out), in_msat, out_msat, fee_msat];
            if insert.execute(row)? == 0 {
                continue;
            }
            new_count += 1;

            let outgoing = sums.entry(channel_out).or_default();
            outgoing.out_count += 1;
            outgoing.out_msat = outgoing.out_msat.saturating_add(out_msat);
            outgoing.fee_msat = outgoing.fee_msat.saturating_add(fee_msat);
            let incoming = sums.entry(channel_in).or_default();
            incoming.in_count += 1;
            incoming.in_msat = incoming.in_msat.saturating_add(in_msat);
        }

        let day = forwards.first().map_or(0, day_of);
        for (channel, Earning { out_count, out_msat, fee_msat, in_count, in_msat, .. }) in sums {
            add_to_day.execute([
                id(channel),
                day,
                out_count,
                out_msat,
                fee_msat,
                in_count,
                in_msat,
            ])?;
        }
    }
    Ok(new_count)
}

pub(crate) const fn ns(at_s: i64) -> i64 {
    at_s.saturating_mul(SECOND_NS)
}
