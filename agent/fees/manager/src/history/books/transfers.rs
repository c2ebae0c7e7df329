//! Changes of the node's balances that are neither payments nor fees.

use super::{Result, Tables, id, signed, unsigned};
use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ValueRef};
use rusqlite::{Row, Transaction, params};
use std::ops::Range;

/// The kind of a [`Transfer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransferKind {
    /// A funding, close or sweep, which only moves funds between the wallet and a channel.
    Internal,
    /// A deposit into the wallet, or a withdrawal from it.
    Wallet,
    /// A funding with another wallet's coins. Its fee is unknown.
    ForeignFunding,
    /// A close that paid to another wallet.
    ForeignPayout,
    /// The amount that a channel's opener gave to the other side.
    Push,
    /// An HTLC whose outcome on chain differs from what the node's payments and forwards record.
    Htlc,
    /// HTLCs or a balance that were too small for an output of a close.
    Dust,
    /// The fractions of a sat that a close has rounded away.
    Rounding,
    /// A group's cycle. If we sent it, it is booked as a circular payment, and the transfer's
    /// amounts are zero.
    Cycle,
}

impl TransferKind {
    const NAMES: [(Self, &str); 9] = [
        (Self::Internal, "internal"),
        (Self::Wallet, "wallet"),
        (Self::ForeignFunding, "foreign_funding"),
        (Self::ForeignPayout, "foreign_payout"),
        (Self::Push, "push"),
        (Self::Htlc, "htlc"),
        (Self::Dust, "dust"),
        (Self::Rounding, "rounding"),
        (Self::Cycle, "cycle"),
    ];

    fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(kind, _)| *kind == self).map_or("", |(_, name)| name)
    }
}

impl FromSql for TransferKind {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        let text = value.as_str()?;
        let found = Self::NAMES.iter().find(|(_, name)| *name == text);
        found.map(|(kind, _)| *kind).ok_or(FromSqlError::InvalidType)
    }
}

/// A change of one balance, or a move between two. The wallet is channel 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The node's record, such as a transaction. Transfers that share one are replaced together.
    pub reference: String,
    /// The kind of transfer.
    pub kind: TransferKind,
    /// Unix seconds.
    pub at_s: u64,
    /// The channel to whose balance both `change_msat` and `moved_msat` are added.
    pub channel: u64,
    /// The amount that enters the node from outside; negative if it leaves.
    pub change_msat: i64,
    /// The channel that loses `moved_msat`.
    pub source: u64,
    /// The amount that moves from `source` to `channel`, and so stays within the node.
    pub moved_msat: i64,
}

impl Transfer {
    /// A change of one channel's balance, or of the wallet's.
    #[must_use]
    pub const fn change(
        reference: String,
        kind: TransferKind,
        at_s: u64,
        channel: u64,
        change_msat: i64,
    ) -> Self {
        Self { reference, kind, at_s, channel, change_msat, source: 0, moved_msat: 0 }
    }

    /// A move from the wallet into a channel; negative for the opposite direction.
    #[must_use]
    pub const fn internal(reference: String, at_s: u64, channel: u64, moved_msat: i64) -> Self {
        let kind = TransferKind::Internal;
        Self { reference, kind, at_s, channel, change_msat: 0, source: 0, moved_msat }
    }
}

pub(super) fn transfer(row: &Row<'_>) -> rusqlite::Result<Transfer> {
    Ok(Transfer {
        reference: row.get(0)?,
        kind: row.get(1)?,
        at_s: unsigned(row, 2)?,
        channel: unsigned(row, 3)?,
        change_msat: row.get(4)?,
        source: unsigned(row, 5)?,
        moved_msat: row.get(6)?,
    })
}

impl Tables<'_> {
    /// The transfers with this reference, in the order in which they were stored.
    pub fn transfers_of(self, reference: &str) -> Result<Vec<Transfer>> {
        let sql = "SELECT * FROM book_transfers WHERE reference = ?1 ORDER BY rowid";
        self.0.query(sql, [reference], transfer)
    }

    /// Passes the transfers within a period in Unix seconds to `visit`.
    pub fn visit_transfers(
        self,
        time_s: Range<u64>,
        visit: &mut dyn FnMut(Transfer),
    ) -> Result<()> {
        let sql = "SELECT * FROM book_transfers WHERE at_s >= ?1 AND at_s < ?2";
        let bounds = [signed(time_s.start), signed(time_s.end)];
        self.0.query(sql, bounds, |row| transfer(row).map(&mut *visit))
    }

    /// Stores transfers in place of the earlier ones with the same references.
    pub fn add_transfers(self, transfers: &[Transfer]) -> Result<()> {
        if transfers.is_empty() {
            return Ok(());
        }
        self.write(|transaction| replace_transfers(transaction, transfers))
    }
}

pub(super) fn replace_transfers(
    transaction: &Transaction<'_>,
    transfers: &[Transfer],
) -> rusqlite::Result<()> {
    let mut delete =
        transaction.prepare_cached("DELETE FROM book_transfers WHERE reference = ?1")?;
    for transfer in transfers {
        delete.execute([&transfer.reference])?;
    }

    let sql = "INSERT INTO book_transfers VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
    let mut insert = transaction.prepare_cached(sql)?;
    for transfer in transfers {
        insert.execute(params![
            transfer.reference,
            transfer.kind.name(),
            signed(transfer.at_s),
            id(transfer.channel),
            transfer.change_msat,
            id(transfer.source),
            transfer.moved_msat,
        ])?;
    }
    Ok(())
}
