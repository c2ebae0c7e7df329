//! Stores and queries the node's books: its channels, own payments, leases and on-chain fees.
//!
//! [`Tables`] holds these records, and [`Forwards`] reads the forwards that go with them.

mod funds;
mod payments;
mod records;
mod sums;
mod swaps;
mod transfers;

pub use funds::{Account, Check, Funding, Reading, Unexplained, WALLET};
pub use payments::{Cursor, LabelledRebalance, List, ListedRecord};
pub use records::Record;
pub use sums::{Flow, Sales, SalesKey, Sum, Sums};
pub use swaps::{PaymentState, ProviderPayment, SwapStep, SwapTransaction};
pub use transfers::{Transfer, TransferKind};

use crate::history::flows::{FORWARD_COLUMNS, SECOND_NS, forward_row};
use crate::history::rows::id;
use crate::history::{Earning, FeeHistory, ForwardRow, HistoryError};
use crate::signed;
use debal_fees::learn::DAY_S;
use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ValueRef};
use rusqlite::{Row, Transaction, TransactionBehavior, params};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

type Result<T> = std::result::Result<T, HistoryError>;

const MS_NS: u64 = 1_000_000;

/// The kind of an [`Entry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryKind {
    /// An HTLC of a payment to the node itself, by any tool.
    Rebalance,
    /// An HTLC of a payment to another node.
    Sent,
    /// An HTLC of a payment from another node.
    Received,
    /// The fee of a funding transaction.
    Opening,
    /// The fee of a closing transaction or a sweep.
    Closing,
    /// A closing fee of which the node's records do not show our part.
    UnknownClosing,
    /// The fee of any other transaction.
    Wallet,
    /// The fee of a lease; negative if we have earned it.
    Lease,
}

impl EntryKind {
    const NAMES: [(Self, &str); 8] = [
        (Self::Rebalance, "rebalance"),
        (Self::Sent, "sent"),
        (Self::Received, "received"),
        (Self::Opening, "opening"),
        (Self::Closing, "closing"),
        (Self::UnknownClosing, "unknown_closing"),
        (Self::Wallet, "wallet"),
        (Self::Lease, "lease"),
    ];

    fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(kind, _)| *kind == self).map_or("", |(_, name)| name)
    }
}

impl FromSql for EntryKind {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        let text = value.as_str()?;
        let found = Self::NAMES.iter().find(|(_, name)| *name == text);
        found.map(|(kind, _)| *kind).ok_or(FromSqlError::InvalidType)
    }
}

/// A payment or a fee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The node's record from which the entry comes, such as a payment or a transaction.
    pub reference: String,
    /// The kind of entry.
    pub kind: EntryKind,
    /// Unix seconds.
    pub at_s: u64,
    /// The channel, or 0. For a rebalance, this is the target.
    pub channel: u64,
    /// The source channel of a rebalance, or 0.
    pub source: u64,
    /// The amount of a payment, without its fee.
    pub amount_msat: u64,
    /// The fee that we have paid.
    pub fee_msat: i64,
}

/// A channel, open or closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChannelRow {
    /// The peer's key, in hex.
    pub peer: String,
    /// The peer's alias; empty if it has none.
    pub alias: String,
    /// The capacity.
    pub capacity_msat: u64,
    /// Our balance when the channel was last seen open, or else at its close.
    pub local_msat: u64,
    /// The part of `local_msat` that a force close would have cost; `None` if the channel was never
    /// seen open.
    pub commitment_msat: Option<u64>,
    /// Unix seconds.
    pub opened_s: Option<u64>,
    /// Unix seconds; `None` while it is open.
    pub closed_s: Option<u64>,
    /// Whether it is closed and all its costs have been read.
    pub is_final: bool,
}

/// The tables of the books in a fee history.
#[derive(Clone, Copy, Debug)]
pub struct Tables<'a>(&'a FeeHistory);

fn unsigned(row: &Row<'_>, column: usize) -> rusqlite::Result<u64> {
    row.get(column).map(i64::cast_unsigned)
}

fn optional(row: &Row<'_>, column: usize) -> rusqlite::Result<Option<u64>> {
    Ok(row.get::<_, Option<i64>>(column)?.map(i64::cast_unsigned))
}

impl<'a> Tables<'a> {
    /// The books in a history.
    pub const fn of(history: &'a FeeHistory) -> Self {
        Self(history)
    }

    fn write(self, work: impl FnOnce(&Transaction<'_>) -> rusqlite::Result<()>) -> Result<()> {
        let begun = Transaction::new_unchecked(&self.0.connection, TransactionBehavior::Immediate);
        self.0.wrap(begun.and_then(|transaction| {
            work(&transaction)?;
            transaction.commit()
        }))
    }

    /// All channels, by id.
    pub fn channels(self) -> Result<BTreeMap<u64, ChannelRow>> {
        self.0.query("SELECT * FROM book_channels", [], |row| {
            let channel = ChannelRow {
                peer: row.get(1)?,
                alias: row.get(2)?,
                capacity_msat: unsigned(row, 3)?,
                local_msat: unsigned(row, 4)?,
                commitment_msat: optional(row, 5)?,
                opened_s: optional(row, 6)?,
                closed_s: optional(row, 7)?,
                is_final: row.get(8)?,
            };
            Ok((unsigned(row, 0)?, channel))
        })
    }

    /// Whether any entry comes from this record.
    pub fn has_reference(self, reference: &str) -> Result<bool> {
        let sql = "SELECT 1 FROM book_entries WHERE reference = ?1 LIMIT 1";
        Ok(!self.0.query::<(), Vec<()>>(sql, [reference], |_| Ok(()))?.is_empty())
    }

    /// The entries whose reference begins with these hex digits.
    pub fn entries_of(self, prefix: &str) -> Result<Vec<Entry>> {
        // `g` sorts after every hex digit, so this range is a prefix search.
        let sql = "SELECT * FROM book_entries WHERE reference >= ?1 AND reference < ?1 || 'g'";
        self.0.query(sql, [prefix], entry)
    }

    /// Replaces all channels.
    pub fn set_channels(self, channels: &BTreeMap<u64, ChannelRow>) -> Result<()> {
        self.write(|transaction| {
            transaction.execute_batch("DELETE FROM book_channels")?;
            let sql = "INSERT INTO book_channels VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)";
            for (channel, row) in channels {
                transaction.prepare_cached(sql)?.execute(params![
                    id(*channel),
                    row.peer,
                    row.alias,
                    signed(row.capacity_msat),
                    signed(row.local_msat),
                    row.commitment_msat.map(signed),
                    row.opened_s.map(signed),
                    row.closed_s.map(signed),
                    row.is_final,
                ])?;
            }
            Ok(())
        })
    }

    /// Stores entries in place of the earlier ones with the same references. Entries stay even if
    /// the node has deleted their record.
    ///
    /// A payment that is stored as a rebalance is not also stored as received. A payment to another
    /// node can be both sent and received, as when the node wraps an invoice.
    pub fn add_entries(self, entries: &[Entry]) -> Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        self.write(|transaction| replace_entries(transaction, entries))
    }

    /// The entries of a period in Unix seconds, oldest first. `reference` is left empty for all but
    /// rebalances.
    pub fn entries(self, time_s: Range<u64>) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        self.visit_entries(time_s, &mut |entry| entries.push(entry))?;
        Ok(entries)
    }

    /// Like [`Self::entries`], but passes each entry to `visit` instead of holding all in memory.
    pub fn visit_entries(self, time_s: Range<u64>, visit: &mut dyn FnMut(Entry)) -> Result<()> {
        let sql = "SELECT iif(kind = 'rebalance', reference, ''), kind, at_s, channel, source, \
                   amount_msat, fee_msat FROM book_entries \
                   WHERE at_s >= ?1 AND at_s < ?2 ORDER BY at_s";
        let bounds = [signed(time_s.start), signed(time_s.end)];
        self.0.query(sql, bounds, |row| entry(row).map(&mut *visit))
    }
}

fn entry(row: &Row<'_>) -> rusqlite::Result<Entry> {
    Ok(Entry {
        reference: row.get(0)?,
        kind: row.get(1)?,
        at_s: unsigned(row, 2)?,
        channel: unsigned(row, 3)?,
        source: unsigned(row, 4)?,
        amount_msat: unsigned(row, 5)?,
        fee_msat: row.get(6)?,
    })
}

fn replace_entries(transaction: &Transaction<'_>, entries: &[Entry]) -> rusqlite::Result<()> {
    let sql = "SELECT 1 FROM book_entries WHERE reference = ?1 AND kind = 'rebalance'";
    let mut is_rebalance = transaction.prepare_cached(sql)?;
    let sql = "DELETE FROM book_entries WHERE reference = ?1 AND kind IS NOT ?2";
    let mut delete = transaction.prepare_cached(sql)?;
    let sql = "INSERT INTO book_entries VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
    let mut insert = transaction.prepare_cached(sql)?;

    // All deletions come first, because several new entries can have the same reference.
    let mut added = Vec::with_capacity(entries.len());
    for entry in entries {
        let kept_kind = match entry.kind {
            EntryKind::Received if is_rebalance.exists([&entry.reference])? => continue,
            EntryKind::Received => Some(EntryKind::Sent),
            EntryKind::Sent => Some(EntryKind::Received),
            _ => None,
        };
        delete.execute(params![entry.reference, kept_kind.map(EntryKind::name)])?;
        added.push(entry);
    }

    for entry in added {
        insert.execute(params![
            entry.reference,
            entry.kind.name(),
            signed(entry.at_s),
            id(entry.channel),
            id(entry.source),
            signed(entry.amount_msat),
            entry.fee_msat,
        ])?;
    }
    Ok(())
}

impl ForwardRow {
    /// The time of settlement, in Unix milliseconds.
    pub const fn at_ms(&self) -> u64 {
        self.timestamp_ns.unsigned_abs() / MS_NS
    }

    /// The fee earned. For a sale of Taproot Assets, that is not the difference of the amounts.
    pub fn earned_msat(&self) -> u64 {
        self.fee_msat.max(0).unsigned_abs()
    }
}

/// Converts the bounds of a period from milliseconds to nanoseconds, in which forwards are stored.
fn bounds_ns(time_ms: &Range<u64>) -> [i64; 2] {
    [time_ms.start, time_ms.end].map(|at_ms| signed(at_ms.saturating_mul(MS_NS)))
}

/// The forwards of a fee history, as the books read them.
#[derive(Clone, Copy, Debug)]
pub struct Forwards<'a>(pub &'a FeeHistory);

impl Forwards<'_> {
    /// The days since 1970 from the first forward to the last; empty if there is none.
    pub fn days(self) -> Result<Range<u64>> {
        let sql = "SELECT (SELECT min(day) FROM daily), (SELECT max(day) + 1 FROM daily)";
        let read =
            |row: &Row<'_>| Ok(optional(row, 0)?.unwrap_or(0)..optional(row, 1)?.unwrap_or(0));
        self.0.wrap(self.0.connection.query_row(sql, [], read))
    }

    /// Whether old forwards have been deleted, so that only their daily sums remain. Such a
    /// forward would count twice if it were added again.
    pub fn are_pruned(self) -> Result<bool> {
        let day = signed(self.days()?.start);
        let sql = "SELECT coalesce((SELECT sum(out_count) FROM daily WHERE day = ?1), 0) > \
                   (SELECT count(*) FROM forwards WHERE timestamp_ns < ?2)";
        let end_ns = day.saturating_add(1).saturating_mul(DAY_S * SECOND_NS);
        self.0.wrap(self.0.connection.query_row(sql, [day, end_ns], |row| row.get(0)))
    }

    /// Sets the fees of all forwards out of a channel to zero.
    pub fn clear_fees(self, channel: u64) -> Result<()> {
        Tables(self.0).write(|transaction| {
            let sql = "UPDATE forwards SET fee_msat = 0 WHERE channel_out = ?1 AND fee_msat != 0";
            transaction.execute(sql, [id(channel)])?;
            let sql = "UPDATE daily SET fee_msat = 0 WHERE channel = ?1 AND fee_msat != 0";
            transaction.execute(sql, [id(channel)]).map(drop)
        })
    }

    /// The last day since 1970 on which each channel has forwarded, in either direction.
    pub fn last_days(self) -> Result<BTreeMap<u64, u64>> {
        let sql = "SELECT channel, max(day) FROM daily GROUP BY channel";
        self.0.query(sql, [], |row| Ok((unsigned(row, 0)?, unsigned(row, 1)?)))
    }

    /// Passes the forwards since a time to `visit`, oldest first, without holding them in memory.
    pub fn visit_since(self, since_ns: i64, visit: &mut dyn FnMut(ForwardRow)) -> Result<()> {
        let sql = format!(
            "SELECT {FORWARD_COLUMNS} FROM forwards WHERE timestamp_ns >= ?1 ORDER BY timestamp_ns"
        );
        self.0.query(&sql, [since_ns], |row| forward_row(row).map(&mut *visit))
    }

    /// Passes the forwards of a period to `visit`, in no particular order.
    fn visit(self, time_ms: &Range<u64>, visit: &mut dyn FnMut(ForwardRow)) -> Result<()> {
        let [start_ns, end_ns] = bounds_ns(time_ms);
        self.0.visit_forwards(start_ns..end_ns, &mut |forward| {
            visit(forward);
            ControlFlow::Continue(())
        })
    }

    /// Passes the forwards into or out of a channel to `visit`, in no particular order.
    pub fn visit_channel(
        self,
        channel: u64,
        time_ms: &Range<u64>,
        visit: &mut dyn FnMut(ForwardRow),
    ) -> Result<()> {
        let in_time = "timestamp_ns >= ?2 AND timestamp_ns < ?3";
        let sql = format!(
            "SELECT {FORWARD_COLUMNS} FROM forwards WHERE channel_out = ?1 AND {in_time} \
             UNION ALL SELECT {FORWARD_COLUMNS} FROM forwards \
             WHERE channel_in = ?1 AND channel_out != ?1 AND {in_time}"
        );
        let [start_ns, end_ns] = bounds_ns(time_ms);
        let values = [id(channel), start_ns, end_ns];
        self.0.query(&sql, values, |row| forward_row(row).map(&mut *visit))
    }

    /// The first forwards of a period out of any of `channels`, oldest first. They add up to at
    /// least `amount_msat` if the period has that much. The list never ends in the middle of a
    /// millisecond.
    pub fn first_outgoing(
        self,
        channels: &[u64],
        time_ms: &Range<u64>,
        amount_msat: u64,
    ) -> Result<Vec<ForwardRow>> {
        let sql = format!(
            "SELECT {FORWARD_COLUMNS} FROM forwards WHERE channel_out = ?1 \
             AND timestamp_ns >= ?2 AND timestamp_ns < ?3 ORDER BY timestamp_ns"
        );
        let [start_ns, end_ns] = bounds_ns(time_ms);

        let mut forwards = Vec::new();
        // The earliest millisecond at which one channel alone has reached the amount.
        let mut last_ms = u64::MAX;
        let mut read = |channel: &u64| {
            let mut statement = self.0.connection.prepare_cached(&sql)?;
            let mut rows = statement.query([id(*channel), start_ns, end_ns])?;
            let mut left_msat = amount_msat;
            while let Some(row) = rows.next()? {
                let forward = forward_row(row)?;
                if forward.at_ms() > last_ms {
                    break;
                }
                forwards.push(forward);
                left_msat = left_msat.saturating_sub(forward.out_msat.unsigned_abs());
                if left_msat == 0 {
                    last_ms = forward.at_ms();
                }
            }
            Ok(())
        };
        self.0.wrap(channels.iter().try_for_each(&mut read))?;

        // A later channel may have reached the amount sooner than an earlier one.
        forwards.retain(|forward| forward.at_ms() <= last_ms);
        forwards
            .sort_by_key(|row| (row.timestamp_ns, row.channel_in, row.channel_out, row.in_msat));
        Ok(forwards)
    }

    /// A channel's daily sums from a day since 1970 on, by day.
    pub fn daily_sums(self, channel: u64, first_day: u64) -> Result<BTreeMap<u64, Earning>> {
        let sql = "SELECT day, out_count, out_msat, fee_msat, in_count, in_msat FROM daily \
                   WHERE channel = ?1 AND day >= ?2";
        self.0.query(sql, [id(channel), signed(first_day)], |row| {
            let earning = Earning {
                channel,
                out_count: row.get(1)?,
                out_msat: row.get(2)?,
                fee_msat: row.get(3)?,
                in_count: row.get(4)?,
                in_msat: row.get(5)?,
            };
            Ok((unsigned(row, 0)?, earning))
        })
    }

    /// Runs `work` in one transaction, so that it sees one snapshot of the history. Its queries
    /// then also need not lock the file one by one.
    pub fn in_transaction<T>(self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let begun = Transaction::new_unchecked(&self.0.connection, TransactionBehavior::Deferred);
        let transaction = self.0.wrap(begun)?;
        let result = work()?;
        self.0.wrap(transaction.commit())?;
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(reference: &str, kind: EntryKind, fee_msat: i64) -> Entry {
        let reference = reference.to_owned();
        Entry { reference, kind, at_s: 5, channel: u64::MAX, source: 0, amount_msat: 9, fee_msat }
    }

    #[test]
    fn a_wrapped_invoice_and_its_payment_are_both_kept() {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::of(&history);
        let both = [EntryKind::Sent, EntryKind::Received];
        for kind in both.repeat(2) {
            tables.add_entries(&[entry("a", kind, 0)]).unwrap();
        }
        let stored = tables.entries(0..6).unwrap();
        assert_eq!(stored.iter().map(|entry| entry.kind).collect::<Vec<_>>(), both);
    }

    #[test]
    fn a_record_that_is_read_again_counts_once() {
        let directory = tempfile::tempdir().unwrap();
        let history = FeeHistory::open(&directory.path().join("fees.sqlite")).unwrap();
        let tables = Tables::of(&history);
        let parts = [1, 2].map(|fee_msat| entry("a", EntryKind::Rebalance, fee_msat));
        let received = [entry("a", EntryKind::Received, 0)];
        let wallet = [entry("b", EntryKind::Wallet, 7)];
        for entries in [&received[..], &parts, &wallet, &parts, &received] {
            tables.add_entries(entries).unwrap();
        }
        tables.add_entries(&[entry("b", EntryKind::Opening, 8)]).unwrap();
        let stored = tables.entries(0..6).unwrap();
        assert_eq!(stored.iter().map(|entry| entry.fee_msat).collect::<Vec<_>>(), [1, 2, 8]);
        assert_eq!(stored[0].channel, u64::MAX);
    }
}
