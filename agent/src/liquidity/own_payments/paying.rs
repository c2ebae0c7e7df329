//! Finds out whether a node makes payments of its own, if the operator has not declared its role. A
//! lowered announced limit could make such payments fail.

use crate::liquidity::Shared;
use crate::node::Records;
use debal_fees_manager::history::books::Tables;
use debal_fees_manager::history::{FeeHistory, HistoryError};
use debal_lightning::lnd::records::{ListQuery, Payment};

/// The key of the stored time at which a payment was first found.
const HAS_PAID: &str = "limits_has_paid_s";
/// The maximum age of a failed payment. An older one says nothing about the present limits.
const RECENT_S: u64 = 3_600;
/// The number of lnd's newest payments that are searched for one that a lowered limit has refused.
const FAILURES_READ: u64 = 100;

/// Searches for any payment of the node's own. Once one is found, that fact is stored permanently,
/// because the node's records may be deleted.
#[derive(Default)]
pub(super) struct PaymentSearch {
    /// Whether the books' whole history has been searched since the start.
    has_searched: bool,
}

impl PaymentSearch {
    /// Whether the node has ever paid. `has_recent_payment` says whether it has within the period
    /// that the demand model covers.
    pub(super) async fn has_paid(
        &mut self,
        shared: &Shared,
        history: &FeeHistory,
        has_recent_payment: bool,
        now_s: u64,
    ) -> Result<bool, HistoryError> {
        if history.mark(HAS_PAID)?.is_some() {
            return Ok(true);
        }

        let is_first = !std::mem::replace(&mut self.has_searched, true);
        let has_paid = has_recent_payment
            || (is_first && Tables::of(history).has_own_payment()?)
            || has_refused_payment(shared, now_s).await;
        if has_paid {
            history.set_mark(HAS_PAID, now_s.cast_signed())?;
        }
        Ok(has_paid)
    }
}

/// Whether lnd found no route for an amount between a lowered limit and that channel's balance.
/// Other failures prove nothing, because rebalances and probes fail too.
async fn has_refused_payment(shared: &Shared, now_s: u64) -> bool {
    let limits_sat = shared.limits.lowered_sat();
    let lowered = shared.approvals.current_channels(|channel| limits_sat.contains_key(&channel.id));
    if lowered.is_empty() || shared.approvals.policy().role.is_some() {
        return false;
    }
    let Ok(Records::Lnd(lnd)) = shared.context.node.records() else { return false };

    let is_refused = |payment: &Payment| {
        let sat = payment.amount_msat / 1_000;
        let was_never_sent =
            !payment.is_pending && payment.htlcs.is_empty() && payment.payee.is_none();
        was_never_sent
            && now_s.saturating_sub(payment.created_s) < RECENT_S
            && lowered.iter().any(|own| limits_sat[&own.id] < sat && sat <= own.can_send_sat)
    };

    // An error is ignored here, because the update of the books reports it.
    let newest =
        ListQuery { is_reversed: true, limit: Some(FAILURES_READ), ..ListQuery::default() };
    lnd.payments(newest).await.is_ok_and(|page| page.items.iter().any(is_refused))
}
