//! Stores the node's records of swaps: its payments to providers, and Loop's transactions.

use super::payments::ADD_LABEL;
use super::{Result, Tables, signed, unsigned};
use rusqlite::{Row, Transaction, params};
use std::collections::BTreeSet;

/// The label in `book_labels` of the payments and receipts of swaps. The other labels there are
/// invoice memos, and none of those that are stored has this text.
const SWAP_LABEL: &str = "part of a swap";

/// The state of a [`ProviderPayment`]. The numbers are stored in the database, and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PaymentState {
    /// The payment is in flight.
    Pending = 0,
    /// The payment has succeeded.
    Settled = 1,
    /// The payment has failed.
    Failed = 2,
    /// The node deleted it before its outcome was read.
    Deleted = 3,
}

/// A payment to a swap provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderPayment {
    /// The payment hash, in hex.
    pub hash: String,
    /// The payee's key, in hex.
    pub provider: String,
    /// The last known state.
    pub state: PaymentState,
    /// Unix seconds.
    pub created_s: u64,
    /// The time at which the payment reached that state, in Unix seconds.
    pub ended_s: u64,
    /// The amount for the payee.
    pub amount_msat: u64,
    /// The routing fee that was paid.
    pub fee_msat: u64,
}

/// The purpose of a [`SwapTransaction`]. The numbers are stored in the database, and must not
/// change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwapStep {
    /// Claims the on-chain funds of swap-outs. Each input belongs to one swap.
    Sweep = 0,
    /// Pays the on-chain HTLC of a swap-in.
    Funding = 1,
    /// Reclaims that HTLC after its expiry.
    Refund = 2,
}

/// A transaction of a swap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwapTransaction {
    /// The transaction id.
    pub txid: String,
    /// The transaction's purpose.
    pub step: SwapStep,
    /// The first hex digits of the swap's payment hash, from the transaction's label in the wallet;
    /// empty if that label has none.
    pub hash_prefix: String,
    /// Unix seconds.
    pub at_s: u64,
    /// Whether the transaction is in a block.
    pub is_confirmed: bool,
    /// The amount that the wallet has gained or, including the fee, spent.
    pub amount_msat: u64,
    /// The fee, if the wallet has paid it.
    pub fee_msat: u64,
    /// The number of inputs.
    pub inputs: u16,
}

impl Tables<'_> {
    /// The providers' keys, in hex, whose payments were read; `None` before the first reading.
    pub fn swap_providers(self) -> Result<Option<BTreeSet<String>>> {
        let sql = "SELECT keys FROM book_swap_providers";
        let rows: Vec<String> = self.0.query(sql, [], |row| row.get(0))?;
        Ok(rows.first().map(|keys| keys.split_whitespace().map(str::to_owned).collect()))
    }

    /// Replaces the providers. The stored payments do not record their payee, so a new provider
    /// causes all payments to be read from the node again, to find those that went to it.
    pub fn set_swap_providers(self, providers: &BTreeSet<String>) -> Result<()> {
        let before = self.swap_providers()?;
        if before.as_ref() == Some(providers) {
            return Ok(());
        }

        let keys = providers.iter().cloned().collect::<Vec<_>>().join(" ");
        self.write(|transaction| {
            transaction.execute("DELETE FROM book_swap_providers", [])?;
            transaction.execute("INSERT INTO book_swap_providers VALUES (?1)", [keys])?;
            if !providers.is_subset(&before.unwrap_or_default()) {
                let sql = "DELETE FROM book_cursors WHERE list = 'payments' \
                           AND EXISTS (SELECT 1 FROM book_entries WHERE kind = 'sent')";
                transaction.execute(sql, [])?;
            }
            Ok(())
        })
    }

    /// The payments to the present providers, oldest first.
    pub fn provider_payments(self) -> Result<Vec<ProviderPayment>> {
        let sql = "SELECT book_swap_payments.* FROM book_swap_payments, book_swap_providers \
                   WHERE instr(keys, provider) ORDER BY created_s, book_swap_payments.rowid";
        self.0.query(sql, [], payment)
    }

    /// Gives up on the pending payments that the node no longer lists.
    pub fn end_deleted_provider_payments(self) -> Result<()> {
        let sql = "UPDATE book_swap_payments SET state = ?1 WHERE state = ?2 AND hash NOT IN \
                   (SELECT hash FROM book_unfinished WHERE list = 'payments')";
        let states = [PaymentState::Deleted as u8, PaymentState::Pending as u8];
        self.write(|transaction| transaction.execute(sql, states).map(drop))
    }

    /// All transactions of swaps, oldest first.
    pub fn swap_transactions(self) -> Result<Vec<SwapTransaction>> {
        self.0.query(
            "SELECT * FROM book_swap_transactions ORDER BY at_s, txid",
            [],
            swap_transaction,
        )
    }

    /// Stores transactions. Earlier unconfirmed ones may have been replaced, and are dropped.
    pub fn add_swap_transactions(self, listed: &[SwapTransaction]) -> Result<()> {
        self.write(|transaction| {
            transaction.execute("DELETE FROM book_swap_transactions WHERE NOT is_confirmed", [])?;
            let sql = "INSERT OR IGNORE INTO book_swap_transactions \
                       VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
            for row in listed {
                transaction.prepare_cached(sql)?.execute(params![
                    row.txid,
                    row.step as u8,
                    row.hash_prefix,
                    signed(row.at_s),
                    row.is_confirmed,
                    signed(row.amount_msat),
                    signed(row.fee_msat),
                    row.inputs,
                ])?;
            }
            Ok(())
        })
    }

    /// Labels the payments and receipts with these hashes as parts of swaps, and removes that label
    /// from all others.
    pub fn set_swap_labels(self, hashes: &BTreeSet<String>) -> Result<()> {
        self.write(|transaction| {
            transaction.execute("DELETE FROM book_labels WHERE label = ?1", [SWAP_LABEL])?;
            for hash in hashes {
                transaction.prepare_cached(ADD_LABEL)?.execute([hash.as_str(), SWAP_LABEL])?;
            }
            Ok(())
        })
    }
}

/// Stores a payment. A row is updated only when its state changes, so that the time of a failure
/// stays fixed.
pub(super) fn store_payment(
    transaction: &Transaction<'_>,
    payment: &ProviderPayment,
) -> rusqlite::Result<()> {
    let sql = "INSERT INTO book_swap_payments VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) \
               ON CONFLICT DO UPDATE SET state = ?3, ended_s = ?5, amount_msat = ?6, fee_msat = ?7 \
               WHERE state != ?3";
    transaction.prepare_cached(sql)?.execute(params![
        payment.hash,
        payment.provider,
        payment.state as u8,
        signed(payment.created_s),
        signed(payment.ended_s),
        signed(payment.amount_msat),
        signed(payment.fee_msat),
    ])?;
    Ok(())
}

fn payment(row: &Row<'_>) -> rusqlite::Result<ProviderPayment> {
    let state = match row.get(2)? {
        0 => PaymentState::Pending,
        1 => PaymentState::Settled,
        2 => PaymentState::Failed,
        3 => PaymentState::Deleted,
        other => return Err(rusqlite::Error::IntegralValueOutOfRange(2, other)),
    };
    Ok(ProviderPayment {
        hash: row.get(0)?,
        provider: row.get(1)?,
        state,
        created_s: unsigned(row, 3)?,
        ended_s: unsigned(row, 4)?,
        amount_msat: unsigned(row, 5)?,
        fee_msat: unsigned(row, 6)?,
    })
}

fn swap_transaction(row: &Row<'_>) -> rusqlite::Result<SwapTransaction> {
    let step = match row.get(1)? {
        0 => SwapStep::Sweep,
        1 => SwapStep::Funding,
        2 => SwapStep::Refund,
        other => return Err(rusqlite::Error::IntegralValueOutOfRange(1, other)),
    };
    Ok(SwapTransaction {
        txid: row.get(0)?,
        step,
        hash_prefix: row.get(2)?,
        at_s: unsigned(row, 3)?,
        is_confirmed: row.get(4)?,
        amount_msat: unsigned(row, 5)?,
        fee_msat: unsigned(row, 6)?,
        inputs: row.get(7)?,
    })
}
