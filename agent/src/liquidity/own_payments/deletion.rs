//! Looks for evidence that lnd's payments were deleted. Once the payment of a rebalance is gone,
//! its invoice looks like income from a customer.

use super::traffic::SETTLED_AFTER_S;
use crate::node::{NodeClient, RecordError, Records};
use debal_fees_manager::history::HistoryError;
use debal_fees_manager::history::books::Tables;
use debal_lightning::lnd::records::{LIST_PAYMENTS, ListQuery};
use debal_rebalance::engine::lnd::INVOICE_MEMO;
use debal_rebalance::manager::pass::Deletion;

/// Whether the node still lists a payment made at or before `at_s`. Always true on Core Lightning,
/// whose bookkeeper keeps deleted payments.
async fn has_payments_from(node: &NodeClient, at_s: u64) -> Result<bool, RecordError> {
    let Records::Lnd(lnd) = node.records()? else { return Ok(true) };
    node.check_permission(LIST_PAYMENTS)?;

    let oldest = lnd.payments(ListQuery { limit: Some(1), ..ListQuery::default() }).await?;
    Ok(oldest.items.first().is_some_and(|payment| payment.created_s <= at_s))
}

/// Judges whether payments were deleted that belong to the receipts since `first_receipt_s`.
pub(super) async fn evidence(
    node: &NodeClient,
    tables: Tables<'_>,
    first_receipt_s: u64,
    now_s: u64,
) -> Result<Deletion, HistoryError> {
    // A receipt with the memo of DEBAL's rebalances proves that its payment was deleted. The newest
    // receipts are left out, because a rebalance can settle between the readings of the payments
    // and of the invoices.
    let period_s = first_receipt_s..now_s.saturating_sub(SETTLED_AFTER_S);
    if tables.has_labelled_receipt(INVOICE_MEMO, period_s)? {
        return Ok(Deletion::Certain);
    }

    // A failed query does not rule out a deletion, so it counts as `Possible`.
    Ok(match has_payments_from(node, first_receipt_s).await {
        Ok(true) => Deletion::Excluded,
        Ok(false) | Err(_) => Deletion::Possible,
    })
}
