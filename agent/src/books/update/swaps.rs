//! Picks the records of swaps from lnd's payments and transactions.

use super::{Result, Update};
use debal_fees_manager::history::books::{
    PaymentState, ProviderPayment, SwapStep, SwapTransaction, Tables,
};
use debal_lightning::lnd::records::{LIST_TRANSACTIONS, LabelledTransaction, Payment, Records};
use debal_liquidity::capacity::LOOP_KEY;
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::time::Duration;

/// The mark (a named number in the fee history) with the block height at which a pass last queried
/// the wallet.
const QUERIED_HEIGHT: &str = "books_swaps_queried_height";
/// Queries overlap by this much, because of reorganisations.
const OVERLAP_BLOCKS: u32 = 6;
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Loop's labels have this many digits of the payment hash.
const PREFIX_DIGITS: usize = 6;

fn hex_keys(keys: &[NodeKey]) -> BTreeSet<String> {
    keys.iter().map(|key| NodeKey(key.0).to_string()).collect()
}

/// Recognises the payments to swap providers.
pub(super) struct Providers {
    keys: BTreeSet<String>,
    /// The hashes of the provider payments that were in flight at the last update.
    pending: BTreeSet<String>,
}

impl Providers {
    /// Loads the providers' keys from the books; the default is Loop's. The agent stores its
    /// configured providers there, so that a CLI command recognises the same payments.
    pub(super) fn load(tables: Tables<'_>) -> Result<Self> {
        let keys = tables.swap_providers()?.unwrap_or_else(|| hex_keys(&[LOOP_KEY]));
        tables.set_swap_providers(&keys)?;

        let payments = tables.provider_payments()?.into_iter();
        let pending = payments.filter(|payment| payment.state == PaymentState::Pending);
        Ok(Self { keys, pending: pending.map(|payment| payment.hash).collect() })
    }

    pub(super) fn had_pending_payments(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn recognise(&self, payment: &Payment, now_s: u64) -> Option<ProviderPayment> {
        let signer = || debal_lightning::node::invoice::payee(&payment.invoice);
        let provider = self.keys.get(&payment.payee.or_else(signer)?.to_string())?.clone();

        let htlcs = payment.htlcs.iter();
        let (state, ended_s) = match htlcs.clone().map(|htlc| htlc.at_s).max() {
            _ if payment.is_pending => (PaymentState::Pending, payment.created_s),
            Some(settled_s) => (PaymentState::Settled, settled_s),
            // lnd keeps no time of a failure, so use the time at which it is noticed.
            None if self.pending.contains(&payment.hash) => (PaymentState::Failed, now_s),
            None => (PaymentState::Failed, payment.created_s),
        };
        let settled_msat = htlcs.clone().map(|htlc| htlc.amount_msat).fold(0, u64::saturating_add);
        Some(ProviderPayment {
            hash: payment.hash.clone(),
            provider,
            state,
            created_s: payment.created_s,
            ended_s,
            amount_msat: payment.amount_msat.max(settled_msat),
            fee_msat: htlcs.map(|htlc| htlc.fee_msat).fold(0, u64::saturating_add),
        })
    }
}

/// Parses the label that loopd gives a transaction. Returns the step of the swap, and the first
/// digits of its payment hash if the label has them.
fn parse_label(label: &str) -> Option<(SwapStep, &str)> {
    if label.starts_with("BatchOutSweepSuccess -- ") {
        return Some((SwapStep::Sweep, ""));
    }

    let (name, prefix) =
        label.strip_prefix("loopd -- ")?.strip_suffix(')')?.split_once("(swap=")?;
    let step = match name {
        "OutSweepSuccess" => SwapStep::Sweep,
        "InHtlc" => SwapStep::Funding,
        "InSweepTimeout" => SwapStep::Refund,
        _ => return None,
    };
    (prefix.len() >= PREFIX_DIGITS).then_some((step, prefix))
}

pub(super) fn store_transactions(tables: Tables<'_>, listed: &[LabelledTransaction]) -> Result {
    let of_swap = |transaction: &LabelledTransaction| {
        let (step, hash_prefix) = parse_label(&transaction.label)?;
        Some(SwapTransaction {
            txid: transaction.txid.clone(),
            step,
            hash_prefix: hash_prefix.to_owned(),
            at_s: transaction.at_s,
            is_confirmed: transaction.is_confirmed,
            amount_msat: transaction.change_sat.unsigned_abs().saturating_mul(1_000),
            fee_msat: transaction.fee_sat.saturating_mul(1_000),
            inputs: transaction.inputs.try_into().ok()?,
        })
    };
    Ok(tables.add_swap_transactions(&listed.iter().filter_map(of_swap).collect::<Vec<_>>())?)
}

impl Update<'_> {
    pub(super) async fn set_swap_providers(&self, keys: &[NodeKey]) -> Result {
        // A new provider resets the cursor of the payments, so that all are read again. The lock
        // keeps a concurrent update from moving that cursor forward again.
        let _payments_lock = self.node.lock_payments().await;
        Ok(self.tables().set_swap_providers(&hex_keys(keys))?)
    }

    /// Reads the transactions of the newest blocks, so that a pass does not mistake a swap-in for a
    /// customer's payment. If the query fails, the full update repeats it and reports the cause.
    pub(super) async fn recent_swap_transactions(&self, lnd: &Records) -> Result {
        if self.node.check_permission(LIST_TRANSACTIONS).is_err() {
            return Ok(());
        }

        let height = self.identity.height;
        let queried = self.mark(QUERIED_HEIGHT)?.and_then(|mark| u32::try_from(mark).ok());
        let from_height = queried.unwrap_or(0).min(height).saturating_sub(OVERLAP_BLOCKS);
        match tokio::time::timeout(QUERY_TIMEOUT, lnd.labelled_transactions(from_height)).await {
            Ok(Ok(listed)) => store_transactions(self.tables(), &listed)?,
            failure => tracing::debug!(?failure, "the newest transactions were not read"),
        }
        if queried != Some(height) {
            self.set_mark(QUERIED_HEIGHT, height.into())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_labels_of_loopd_mark_a_swap() {
        for (label, expected) in [
            ("BatchOutSweepSuccess -- 7", Some((SwapStep::Sweep, ""))),
            ("loopd -- InHtlc(swap=0a1b2c)", Some((SwapStep::Funding, "0a1b2c"))),
            ("loopd -- InSweepTimeout(swap=0a1b2c)", Some((SwapStep::Refund, "0a1b2c"))),
            ("loopd -- InHtlc(swap=)", None),
            ("swap", None),
        ] {
            assert_eq!(parse_label(label), expected);
        }
    }
}
