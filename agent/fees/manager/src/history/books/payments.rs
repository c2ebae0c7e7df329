//! Stores how far the node's payments and invoices have been read, and their labels. A *label*
//! marks a payment hash as part of a rebalance, rebate or swap. The payments without one are the
//! operator's own.

use super::swaps::{ProviderPayment, store_payment};
use super::{Entry, Result, Tables, entry, replace_entries, signed, unsigned};
use rusqlite::{Transaction, params};
use std::collections::BTreeMap;
use std::ops::Range;

pub(super) const ADD_LABEL: &str = "INSERT OR IGNORE INTO book_labels VALUES (?1, ?2)";

/// One of the lists in which lnd gives each record an ascending index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum List {
    /// The payments that lnd has sent.
    Payments,
    /// The invoices.
    Invoices,
}

impl List {
    /// The list's name in the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Payments => "payments",
            Self::Invoices => "invoices",
        }
    }
}

/// Identifies a record of a list. The index alone does not: lnd may reuse that of a deleted one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The position in the list.
    pub index: u64,
    /// The payment hash, in hex.
    pub hash: String,
    /// The creation time, in Unix seconds.
    pub created_s: u64,
}

/// A payment or an invoice, as it was just read.
#[derive(Clone, Debug, Default)]
pub struct ListedRecord {
    /// The record's identity.
    pub cursor: Cursor,
    /// Whether more HTLCs may settle, so that it has to be read again.
    pub is_unfinished: bool,
    /// The settled HTLCs.
    pub entries: Vec<Entry>,
    /// The memo, if it is one of DEBAL's.
    pub label: Option<String>,
    /// Set for a payment to a swap provider.
    pub to_provider: Option<ProviderPayment>,
}

/// An HTLC of a circular payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelledRebalance {
    /// The HTLC.
    pub entry: Entry,
    /// The label of its payment, if one is stored.
    pub label: Option<String>,
}

impl Tables<'_> {
    /// The newest record of a list that has been read.
    pub fn cursor(self, list: List) -> Result<Option<Cursor>> {
        let sql = "SELECT position, hash, created_s FROM book_cursors WHERE list = ?1";
        let mut found: Vec<Cursor> = self.0.query(sql, [list.name()], |row| {
            Ok(Cursor { index: unsigned(row, 0)?, hash: row.get(1)?, created_s: unsigned(row, 2)? })
        })?;
        Ok(found.pop())
    }

    /// The records that have to be read again, by index. One that was migrated from an older schema
    /// may lack its hash and time.
    pub fn unfinished(self, list: List) -> Result<BTreeMap<u64, Cursor>> {
        let sql = "SELECT position, hash, created_s FROM book_unfinished WHERE list = ?1";
        self.0.query(sql, [list.name()], |row| {
            let index = unsigned(row, 0)?;
            Ok((index, Cursor { index, hash: row.get(1)?, created_s: unsigned(row, 2)? }))
        })
    }

    /// Stores records, and moves the cursor in the same transaction.
    pub fn store_records(
        self,
        list: List,
        records: &[ListedRecord],
        cursor: Option<&Cursor>,
    ) -> Result<()> {
        self.write(|transaction| {
            for record in records {
                let hash = &record.cursor.hash;
                // Each payment of an AMP invoice has a reference of its own. Delete any that were
                // stored under the invoice's hash, so that they do not count twice.
                if record.entries.iter().any(|entry| entry.reference != *hash) {
                    let sql = "DELETE FROM book_entries WHERE reference = ?1 AND kind = 'received'";
                    transaction.prepare_cached(sql)?.execute([hash])?;
                }
                replace_entries(transaction, &record.entries)?;
                if let Some(label) = &record.label {
                    transaction.prepare_cached(ADD_LABEL)?.execute([hash, label])?;
                }
                if let Some(payment) = &record.to_provider {
                    store_payment(transaction, payment)?;
                }
                store_progress(transaction, list, record)?;
            }
            if let Some(Cursor { index, hash, created_s }) = cursor {
                let sql = "INSERT OR REPLACE INTO book_cursors VALUES (?1, ?2, ?3, ?4)";
                let values = params![list.name(), signed(*index), hash, signed(*created_s)];
                transaction.execute(sql, values)?;
            }
            Ok(())
        })
    }

    /// Labels the payment with this hash as a rebalance or a rebate. An existing label is kept.
    pub fn add_label(self, hash: &str, label: &str) -> Result<()> {
        self.write(|transaction| transaction.execute(ADD_LABEL, [hash, label]).map(drop))
    }

    /// The circular payments since a Unix second, oldest first.
    pub fn rebalances_since(self, since_s: u64) -> Result<Vec<LabelledRebalance>> {
        let sql = "SELECT book_entries.*, label FROM book_entries \
                   LEFT JOIN book_labels USING (reference) \
                   WHERE kind = 'rebalance' AND at_s >= ?1 ORDER BY at_s";
        self.0.query(sql, [signed(since_s)], |row| {
            Ok(LabelledRebalance { entry: entry(row)?, label: row.get(7)? })
        })
    }

    /// Whether a payment that we received in this period has a label that begins with `prefix`. An
    /// invoice that the node is known to have paid itself is stored as a rebalance, and does not
    /// count.
    pub fn has_labelled_receipt(self, prefix: &str, period_s: Range<u64>) -> Result<bool> {
        let sql = "SELECT 1 FROM book_labels CROSS JOIN book_entries USING (reference) \
                   WHERE instr(label, ?1) = 1 AND kind = 'received' AND at_s >= ?2 AND at_s < ?3 \
                   LIMIT 1";
        let values = params![prefix, signed(period_s.start), signed(period_s.end)];
        let found: Vec<()> = self.0.query(sql, values, |_| Ok(()))?;
        Ok(!found.is_empty())
    }

    /// The HTLCs of the payments with this label, within a period in Unix seconds.
    pub fn labelled_entries(self, label: &str, time_s: Range<u64>) -> Result<Vec<Entry>> {
        let sql = "SELECT book_entries.* FROM book_labels CROSS JOIN book_entries USING (reference) \
                   WHERE label = ?1 AND at_s >= ?2 AND at_s < ?3";
        self.0.query(sql, params![label, signed(time_s.start), signed(time_s.end)], entry)
    }

    /// Passes all HTLCs that the node has sent since a Unix second to `visit`.
    pub fn visit_sent(self, since_s: u64, visit: &mut dyn FnMut(Entry)) -> Result<()> {
        let sql = "SELECT * FROM book_entries WHERE at_s >= ?1 AND kind IN ('sent', 'rebalance')";
        self.0.query(sql, [signed(since_s)], |row| entry(row).map(&mut *visit))
    }

    /// Whether the operator has made any payment that is no rebalance, rebate or swap.
    pub fn has_own_payment(&self) -> Result<bool> {
        let sql = "SELECT 1 FROM book_entries WHERE kind = 'sent' AND NOT EXISTS \
                   (SELECT 1 FROM book_labels WHERE reference = book_entries.reference) LIMIT 1";
        let found: Vec<()> = self.0.query(sql, [], |_| Ok(()))?;
        Ok(!found.is_empty())
    }

    /// Passes the HTLCs of the operator's own payments and receipts since a Unix second to `visit`,
    /// oldest first. Rebalances, rebates and swaps are left out.
    pub fn visit_own_payments(self, since_s: u64, visit: &mut dyn FnMut(Entry)) -> Result<()> {
        let sql = "SELECT * FROM book_entries WHERE at_s >= ?1 AND kind IN ('sent', 'received') \
                   AND NOT EXISTS \
                   (SELECT 1 FROM book_labels WHERE reference = book_entries.reference) \
                   ORDER BY at_s";
        self.0.query(sql, [signed(since_s)], |row| entry(row).map(&mut *visit))
    }
}

/// Notes whether a record has to be read again.
fn store_progress(
    transaction: &Transaction<'_>,
    list: List,
    record: &ListedRecord,
) -> rusqlite::Result<()> {
    let Cursor { index, hash, created_s } = &record.cursor;
    if record.is_unfinished {
        let sql = "INSERT INTO book_unfinished VALUES (?1, ?2, ?3, ?4) \
                   ON CONFLICT DO UPDATE SET hash = ?3, created_s = ?4 WHERE hash != ?3";
        let identity = params![list.name(), signed(*index), hash, signed(*created_s)];
        transaction.prepare_cached(sql)?.execute(identity)?;
    } else {
        let sql = "DELETE FROM book_unfinished WHERE list = ?1 AND position = ?2";
        transaction.prepare_cached(sql)?.execute(params![list.name(), signed(*index)])?;
    }
    Ok(())
}
