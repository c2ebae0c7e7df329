//! Reads forwards, entries and transfers as one stream in the order of time.

use super::transfers::{Transfer, transfer};
use super::{Entry, Forwards, Result, bounds_ns, entry, signed};
use crate::history::ForwardRow;
use crate::history::flows::{FORWARD_COLUMNS, forward_row};
use std::iter::Peekable;
use std::ops::{ControlFlow, Range};

/// A stored record that changes a balance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A forward.
    Forward(ForwardRow),
    /// A payment or a fee.
    Entry {
        /// The entry, with its reference.
        entry: Entry,
        /// The label of its payment, if one is stored.
        label: Option<String>,
    },
    /// Any other change.
    Transfer(Transfer),
}

impl Record {
    /// The time in Unix milliseconds.
    #[must_use]
    pub const fn at_ms(&self) -> u64 {
        match self {
            Self::Forward(forward) => forward.at_ms(),
            Self::Entry { entry, .. } => entry.at_s.saturating_mul(1_000),
            Self::Transfer(transfer) => transfer.at_s.saturating_mul(1_000),
        }
    }
}

type Stream<'a> = Peekable<Box<dyn Iterator<Item = rusqlite::Result<Record>> + 'a>>;

fn stream<'a>(rows: impl Iterator<Item = rusqlite::Result<Record>> + 'a) -> Stream<'a> {
    (Box::new(rows) as Box<dyn Iterator<Item = _>>).peekable()
}

/// Takes the earliest record of any stream. An error counts as the earliest.
fn earliest(streams: &mut [Stream<'_>]) -> Option<rusqlite::Result<Record>> {
    let heads = streams.iter_mut().filter_map(|stream| {
        let at_ms = stream.peek()?.as_ref().map_or(0, Record::at_ms);
        Some((at_ms, stream))
    });
    heads.min_by_key(|(at_ms, _)| *at_ms)?.1.next()
}

impl Forwards<'_> {
    /// Passes all records within a period in Unix milliseconds to `visit`, oldest first, without
    /// holding them in memory.
    pub fn visit_records(
        self,
        time_ms: &Range<u64>,
        visit: &mut dyn FnMut(Record) -> ControlFlow<()>,
    ) -> Result<()> {
        let connection = &self.0.connection;
        let bounds_s = [time_ms.start, time_ms.end].map(|at_ms| signed(at_ms.div_ceil(1_000)));

        let mut read = || {
            let mut forwards = connection.prepare(&format!(
                "SELECT {FORWARD_COLUMNS} FROM forwards \
                 WHERE timestamp_ns >= ?1 AND timestamp_ns < ?2 ORDER BY timestamp_ns"
            ))?;
            let sql = "SELECT book_entries.*, label FROM book_entries \
                       LEFT JOIN book_labels USING (reference) \
                       WHERE at_s >= ?1 AND at_s < ?2 ORDER BY at_s";
            let mut entries = connection.prepare(sql)?;
            let sql = "SELECT * FROM book_transfers WHERE at_s >= ?1 AND at_s < ?2 ORDER BY at_s";
            let mut transfers = connection.prepare(sql)?;

            let forward = |row: &rusqlite::Row<'_>| forward_row(row).map(Record::Forward);
            let mut streams = [
                stream(forwards.query_map(bounds_ns(time_ms), forward)?),
                stream(entries.query_map(bounds_s, |row| {
                    Ok(Record::Entry { entry: entry(row)?, label: row.get(7)? })
                })?),
                stream(transfers.query_map(bounds_s, |row| transfer(row).map(Record::Transfer))?),
            ];

            while let Some(record) = earliest(&mut streams) {
                if visit(record?).is_break() {
                    break;
                }
            }
            Ok(())
        };
        self.0.wrap(read())
    }
}
