//! How far the node's payments and invoices have been read, and which of them are DEBAL's own.

use super::{Entry, Result, Tables, entry, replace_entries, signed, unsigned};
use rusqlite::params;
use std::collections::BTreeSet;

const TABLES: &str = "
CREATE TABLE IF NOT EXISTS book_cursors (
    list      TEXT PRIMARY KEY,
    position  INTEGER NOT NULL,
    hash      TEXT NOT NULL,
    created_s INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS book_unfinished (
    list     TEXT NOT NULL,
    position INTEGER NOT NULL,
    PRIMARY KEY (list, position)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS book_labels (reference TEXT PRIMARY KEY, label TEXT NOT NULL);
CREATE INDEX IF NOT EXISTS book_rebalances ON book_entries (at_s) WHERE kind = 'rebalance';
";
const ADD_LABEL: &str = "INSERT OR IGNORE INTO book_labels VALUES (?1, ?2)";

/// One of lnd's numbered lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum List {
    /// The payments that it has sent.
    Payments,
    /// Its invoices.
    Invoices,
}

impl List {
    /// Its stored name.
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
    /// Its place in the list.
    pub index: u64,
    /// Its payment hash, in hex.
    pub hash: String,
    /// When it was created, in Unix seconds.
    pub created_s: u64,
}

/// A payment or an invoice, as it was just read.
#[derive(Clone, Debug, Default)]
pub struct ListedRecord {
    /// Its identity.
    pub cursor: Cursor,
    /// Whether more HTLCs may settle, so that it has to be read again.
    pub is_unfinished: bool,
    /// Its settled HTLCs.
    pub entries: Vec<Entry>,
    /// Its memo, if that is one of DEBAL's.
    pub label: Option<String>,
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
    pub(super) fn create_payment_tables(self) -> Result<()> {
        let sql = "SELECT 1 FROM sqlite_master WHERE name = 'book_labels'";
        let found: Vec<()> = self.query(sql, [], |_| Ok(()))?;
        if found.is_empty() {
            self.write(|transaction| transaction.execute_batch(TABLES))?;
        }
        Ok(())
    }

    /// The newest record of a list that has been read.
    pub fn cursor(self, list: List) -> Result<Option<Cursor>> {
        let sql = "SELECT position, hash, created_s FROM book_cursors WHERE list = ?1";
        let mut found: Vec<Cursor> = self.query(sql, [list.name()], |row| {
            Ok(Cursor { index: unsigned(row, 0)?, hash: row.get(1)?, created_s: unsigned(row, 2)? })
        })?;
        Ok(found.pop())
    }

    /// The indexes of the records that have to be read again.
    pub fn unfinished(self, list: List) -> Result<BTreeSet<u64>> {
        let sql = "SELECT position FROM book_unfinished WHERE list = ?1";
        self.query(sql, [list.name()], |row| unsigned(row, 0))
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
                let Cursor { index, hash, .. } = &record.cursor;
                // 0.1.2 stored the payments of an AMP invoice under the invoice's hash.
                if record.entries.iter().any(|entry| entry.reference != *hash) {
                    let sql = "DELETE FROM book_entries WHERE reference = ?1 AND kind = 'received'";
                    transaction.prepare_cached(sql)?.execute([hash])?;
                }
                replace_entries(transaction, &record.entries)?;
                if let Some(label) = &record.label {
                    transaction.prepare_cached(ADD_LABEL)?.execute([hash, label])?;
                }
                let sql = if record.is_unfinished {
                    "INSERT OR IGNORE INTO book_unfinished VALUES (?1, ?2)"
                } else {
                    "DELETE FROM book_unfinished WHERE list = ?1 AND position = ?2"
                };
                transaction.prepare_cached(sql)?.execute(params![list.name(), signed(*index)])?;
            }
            if let Some(Cursor { index, hash, created_s }) = cursor {
                let sql = "INSERT OR REPLACE INTO book_cursors VALUES (?1, ?2, ?3, ?4)";
                let values = params![list.name(), signed(*index), hash, signed(*created_s)];
                transaction.execute(sql, values)?;
            }
            Ok(())
        })
    }

    /// Records that the payment with a hash is a rebalance or a rebate. Its first label stays.
    pub fn add_label(self, hash: &str, label: &str) -> Result<()> {
        self.write(|transaction| transaction.execute(ADD_LABEL, [hash, label]).map(drop))
    }

    /// The circular payments since a Unix second, oldest first.
    pub fn rebalances_since(self, since_s: u64) -> Result<Vec<LabelledRebalance>> {
        let sql = "SELECT book_entries.*, label FROM book_entries \
                   LEFT JOIN book_labels USING (reference) \
                   WHERE kind = 'rebalance' AND at_s >= ?1 ORDER BY at_s";
        self.query(sql, [signed(since_s)], |row| {
            Ok(LabelledRebalance { entry: entry(row)?, label: row.get(7)? })
        })
    }

    /// Passes all HTLCs that the node has sent since a Unix second to `visit`.
    pub fn visit_sent(self, since_s: u64, visit: &mut dyn FnMut(Entry)) -> Result<()> {
        let sql = "SELECT * FROM book_entries WHERE at_s >= ?1 AND kind IN ('sent', 'rebalance')";
        self.query(sql, [signed(since_s)], |row| entry(row).map(&mut *visit))
    }

    /// Passes the HTLCs of the operator's own payments and receipts since a Unix second to `visit`,
    /// oldest first. Rebalances and rebates are left out.
    pub fn visit_own_payments(self, since_s: u64, visit: &mut dyn FnMut(Entry)) -> Result<()> {
        let sql = "SELECT * FROM book_entries WHERE at_s >= ?1 AND kind IN ('sent', 'received') \
                   AND NOT EXISTS \
                   (SELECT 1 FROM book_labels WHERE reference = book_entries.reference) \
                   ORDER BY at_s";
        self.query(sql, [signed(since_s)], |row| entry(row).map(&mut *visit))
    }
}
