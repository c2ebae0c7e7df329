//! The wallet's transactions that have a label. Only a program with lnd's macaroon can set one.

use super::Records;
use crate::lnd::error::Result;
use crate::lnd::permission::GET_TRANSACTIONS;
use crate::lnd::proto::lnrpc::GetTransactionsRequest;
use crate::lnd::proto::records::{Transaction, Transactions};
use debal_text::printable;

const LABEL_MAX_CHARS: usize = 100;

/// A transaction with a label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelledTransaction {
    /// The transaction id.
    pub txid: String,
    /// The beginning of its label.
    pub label: String,
    /// The time of its block, or else of its publication, in Unix seconds.
    pub at_s: u64,
    /// Whether the wallet has seen it in a block.
    pub is_confirmed: bool,
    /// The change of the wallet's balance, including the fee.
    pub change_sat: i64,
    /// Zero unless the wallet owns all inputs.
    pub fee_sat: u64,
    /// The number of inputs.
    pub inputs: usize,
}

pub(super) fn labelled(wallet: &Transactions) -> Vec<LabelledTransaction> {
    let read = |raw: &Transaction| LabelledTransaction {
        txid: printable(&raw.tx_hash, 64),
        label: printable(&raw.label, LABEL_MAX_CHARS),
        at_s: raw.time_stamp.unsigned_abs(),
        is_confirmed: raw.num_confirmations > 0,
        change_sat: raw.amount,
        fee_sat: raw.total_fees.unsigned_abs(),
        inputs: raw.previous_outpoints.len(),
    };
    wallet.transactions.iter().filter(|raw| !raw.label.is_empty()).map(read).collect()
}

impl Records {
    /// The labelled transactions from `from_height` on, including unconfirmed ones.
    pub async fn labelled_transactions(
        &self,
        from_height: u32,
    ) -> Result<Vec<LabelledTransaction>> {
        let start_height = i32::try_from(from_height).unwrap_or(i32::MAX);
        let request = GetTransactionsRequest { start_height, end_height: -1 };
        let wallet: Transactions = self.lnd.call(GET_TRANSACTIONS, &request).await?;
        Ok(labelled(&wallet))
    }
}
