//! Sums the forwards of a period, at a cost that does not depend on their number.
//!
//! The sums of past UTC days are cached in aligned blocks of 1, 8 and 64 days. A period is covered
//! with the longest blocks that fit. Its partial days, and any day without a block, are summed from
//! the records, so a missing block costs time but changes no figure.
//!
//! The table `daily` has each channel's totals for each day, which remain when old forwards are
//! deleted (*pruned*). Triggers delete a day's blocks in the transaction that changes its row
//! there. Sums are kept under the channel ids of the records, and stay valid when an alias or a
//! splice is discovered.

use super::{Forwards, Result, signed, unsigned};
use crate::history::ForwardRow;
use debal_types::DAY_MS;
use debal_types::codec;
use rusqlite::{Error, ErrorCode, Row, params};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The lengths of the blocks, shortest first. The triggers assume that none is longer than 64.
const BLOCK_DAYS: [u64; 3] = [1, 8, 64];
const BLOCKS_PER_TRANSACTION: usize = 8;

/// Sums by their keys.
pub type Sums<S> = BTreeMap<<S as Sum>::Key, S>;

/// A kind of sum over forwards.
pub trait Sum: Default + Serialize + DeserializeOwned {
    /// The name under which blocks of this kind are cached. It must change when the sum's fields or
    /// meaning change, so that old blocks are not read.
    const KIND: &'static str;
    /// The value by which forwards are grouped.
    type Key: Ord + Serialize + DeserializeOwned;

    /// Adds another sum to this one.
    fn add(&mut self, other: &Self);

    /// Adds one forward to the sums that it belongs to.
    fn add_forward(sums: &mut Sums<Self>, forward: &ForwardRow);

    /// Adds the records of a whole day.
    fn add_day(sums: &mut Sums<Self>, forwards: Forwards<'_>, day: u64) -> Result<()> {
        forwards.add_records(sums, &(day * DAY_MS..(day + 1) * DAY_MS))
    }
}

/// The amount and fees of outgoing forwards. The sums of whole days include pruned forwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sales {
    /// The outgoing amount.
    pub out_msat: i64,
    /// The fees earned.
    pub fee_msat: i64,
}

/// A group of [`Sales`]. Each forward counts once for its channel, and once for its day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SalesKey {
    /// The outgoing channel.
    Channel(u64),
    /// The UTC day since 1970.
    Day(u64),
}

impl Sales {
    fn new(out_msat: i64, fee_msat: i64) -> Self {
        Self { out_msat: out_msat.max(0), fee_msat: fee_msat.max(0) }
    }

    fn add_to(self, sums: &mut Sums<Self>, channel: u64, day: u64) {
        sums.entry(SalesKey::Channel(channel)).or_default().add(&self);
        sums.entry(SalesKey::Day(day)).or_default().add(&self);
    }
}

impl Sum for Sales {
    const KIND: &'static str = "sales";
    type Key = SalesKey;

    fn add(&mut self, other: &Self) {
        self.out_msat = self.out_msat.saturating_add(other.out_msat);
        self.fee_msat = self.fee_msat.saturating_add(other.fee_msat);
    }

    fn add_forward(sums: &mut Sums<Self>, forward: &ForwardRow) {
        let sales = Self::new(forward.out_msat, forward.fee_msat);
        sales.add_to(sums, forward.channel_out, forward.at_ms() / DAY_MS);
    }

    fn add_day(sums: &mut Sums<Self>, forwards: Forwards<'_>, day: u64) -> Result<()> {
        let sql = "SELECT channel, out_msat, fee_msat FROM daily WHERE day = ?1 AND out_count > 0";
        forwards.0.query(sql, [signed(day)], |row| {
            Self::new(row.get(1)?, row.get(2)?).add_to(sums, unsigned(row, 0)?, day);
            Ok(())
        })
    }
}

/// The forwards of one channel, in both directions. Pruned forwards may or may not be included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    /// The number of forwards.
    pub forwards: u64,
    /// The change of the local balance.
    pub inflow_msat: i128,
    /// The sum of each change times its Unix time in ms, which gives the exact mean balance.
    pub inflow_msat_ms: i128,
    /// The fees of the forwards into the channel.
    pub incoming_fees_msat: u64,
    /// The fees of the forwards out of the channel.
    pub outgoing_fees_msat: u64,
}

impl Flow {
    fn count(&mut self, at_ms: u64, inflow_msat: i128) {
        self.forwards += 1;
        self.inflow_msat += inflow_msat;
        self.inflow_msat_ms = self.inflow_msat_ms.saturating_add(inflow_msat * i128::from(at_ms));
    }
}

impl Sum for Flow {
    const KIND: &'static str = "flow";
    /// The channel.
    type Key = u64;

    fn add(&mut self, other: &Self) {
        self.forwards += other.forwards;
        self.inflow_msat += other.inflow_msat;
        self.inflow_msat_ms = self.inflow_msat_ms.saturating_add(other.inflow_msat_ms);
        self.incoming_fees_msat = self.incoming_fees_msat.saturating_add(other.incoming_fees_msat);
        self.outgoing_fees_msat = self.outgoing_fees_msat.saturating_add(other.outgoing_fees_msat);
    }

    fn add_forward(sums: &mut Sums<Self>, forward: &ForwardRow) {
        let at_ms = forward.at_ms();
        let fee_msat = forward.earned_msat();

        let incoming = sums.entry(forward.channel_in).or_default();
        incoming.count(at_ms, forward.in_msat.into());
        incoming.incoming_fees_msat = incoming.incoming_fees_msat.saturating_add(fee_msat);

        let outgoing = sums.entry(forward.channel_out).or_default();
        outgoing.count(at_ms, -i128::from(forward.out_msat));
        outgoing.outgoing_fees_msat = outgoing.outgoing_fees_msat.saturating_add(fee_msat);
    }
}

impl Forwards<'_> {
    /// The sums of a period in Unix milliseconds.
    pub fn sums<S: Sum>(self, time_ms: &Range<u64>) -> Result<Sums<S>> {
        let first_day = time_ms.start.div_ceil(DAY_MS);
        let end_day = (time_ms.end / DAY_MS).max(first_day);
        let stored = self.days()?;
        let mut sums = self.sums_of_days(first_day.max(stored.start)..end_day.min(stored.end))?;

        let head_ms = time_ms.start..first_day.saturating_mul(DAY_MS).min(time_ms.end);
        let tail_ms = end_day.saturating_mul(DAY_MS)..time_ms.end;
        self.add_records(&mut sums, &head_ms)?;
        self.add_records(&mut sums, &tail_ms)?;
        Ok(sums)
    }

    /// The flow of one channel, read from its records without the cache.
    pub fn flow_of(self, channel: u64, time_ms: &Range<u64>) -> Result<Flow> {
        let mut sums = Sums::<Flow>::new();
        self.visit_channel(channel, time_ms, &mut |row| Flow::add_forward(&mut sums, &row))?;
        Ok(sums.remove(&channel).unwrap_or_default())
    }

    /// Caches the blocks that are missing, up to the start of the day of `now_ms`.
    pub fn cache_sums(self, now_ms: u64) -> Result<()> {
        let stored = self.days()?;
        let days = stored.start..stored.end.min(now_ms / DAY_MS);

        self.0.wrap(self.0.enlarge_page_cache())?;
        self.cache_blocks::<Sales>(&days)?;
        self.cache_blocks::<Flow>(&days)?;
        self.0.wrap(self.0.shrink_page_cache())
    }

    fn add_records<S: Sum>(self, sums: &mut Sums<S>, time_ms: &Range<u64>) -> Result<()> {
        self.visit(time_ms, &mut |forward| S::add_forward(sums, &forward))
    }

    fn sums_of_days<S: Sum>(self, mut days: Range<u64>) -> Result<Sums<S>> {
        let mut sums = Sums::<S>::new();
        while !days.is_empty() {
            if let Some(end_day) = self.add_first_block(&mut sums, &days)? {
                days.start = end_day;
            } else {
                S::add_day(&mut sums, self, days.start)?;
                days.start += 1;
            }
        }
        Ok(sums)
    }

    /// Adds the longest cached block that starts on the first of `days` and fits within them, and
    /// returns its end. Returns `None` if there is no such block, or if it cannot be decoded.
    fn add_first_block<S: Sum>(self, sums: &mut Sums<S>, days: &Range<u64>) -> Result<Option<u64>> {
        let sql = "SELECT end_day, sums FROM book_sums \
                   WHERE first_day = ?1 AND end_day <= ?2 AND kind = ?3 \
                   ORDER BY end_day DESC LIMIT 1";
        let values = params![signed(days.start), signed(days.end), S::KIND];
        let read = |row: &Row<'_>| Ok((unsigned(row, 0)?, row.get::<_, Vec<u8>>(1)?));
        let mut found: Vec<_> = self.0.query(sql, values, read)?;
        let Some((end_day, bytes)) = found.pop() else { return Ok(None) };
        let Ok(block) = codec::decode_prefix::<Vec<(S::Key, S)>>(&bytes) else { return Ok(None) };

        for (key, sum) in block {
            sums.entry(key).or_default().add(&sum);
        }
        Ok(Some(end_day))
    }

    /// Caches short blocks before long ones, which are then summed from them.
    fn cache_blocks<S: Sum>(self, days: &Range<u64>) -> Result<()> {
        let sql = "SELECT first_day, end_day FROM book_sums WHERE kind = ?1";
        let read = |row: &Row<'_>| Ok((unsigned(row, 0)?, unsigned(row, 1)?));
        let cached: BTreeSet<(u64, u64)> = self.0.query(sql, [S::KIND], read)?;

        for length in BLOCK_DAYS {
            let missing: Vec<Range<u64>> = (days.start.div_ceil(length)..days.end / length)
                .map(|index| index * length..(index + 1) * length)
                .filter(|block| !cached.contains(&(block.start, block.end)))
                .collect();
            for blocks in missing.chunks(BLOCKS_PER_TRANSACTION) {
                self.store_blocks::<S>(blocks)?;
            }
        }
        Ok(())
    }

    /// Sums the blocks without holding the write lock, so that no other writer has to wait. If one
    /// has written meanwhile, SQLite refuses our write, and the blocks are left to the next call.
    fn store_blocks<S: Sum>(self, blocks: &[Range<u64>]) -> Result<()> {
        self.in_transaction(|| {
            let sums: Vec<Sums<S>> =
                blocks.iter().map(|days| self.sums_of_days(days.clone())).collect::<Result<_>>()?;

            match blocks.iter().zip(&sums).try_for_each(|(days, sums)| self.insert(days, sums)) {
                Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => Ok(()),
                result => self.0.wrap(result),
            }
        })
    }

    fn insert<S: Sum>(self, days: &Range<u64>, sums: &Sums<S>) -> rusqlite::Result<()> {
        let bytes = codec::encode(&Vec::from_iter(sums))
            .map_err(|error| Error::ToSqlConversionFailure(error.to_string().into()))?;
        let sql = "INSERT OR REPLACE INTO book_sums VALUES (?1, ?2, ?3, ?4)";
        let values = params![signed(days.start), signed(days.end), S::KIND, bytes];
        self.0.connection.prepare_cached(sql)?.execute(values).map(drop)
    }
}
