//! Reconstructs the swaps between channels and the chain from the stored records.
//!
//! Memos are ignored, because customers choose them. `docs/spec/warnings.md` has the rules.

mod out;

#[cfg(test)]
mod tests;

use super::DAY_S;
use crate::store::reader::signed;
use debal_fees_manager::history::HistoryError;
use debal_fees_manager::history::books::{EntryKind, SwapStep, SwapTransaction, Tables};
use debal_liquidity::capacity::Direction;
use std::collections::BTreeMap;

/// The longest time between the Lightning side and the on-chain side of a swap. Loop's contracts
/// expire within 1,000 blocks.
pub(crate) const LONGEST_S: u64 = 14 * DAY_S;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    UnderWay,
    Succeeded,
    Failed,
    /// The node has deleted its payment.
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Swap {
    /// The hash of its main payment, or its funding transaction.
    pub(crate) id: String,
    /// The direction of the Lightning payment: `Send` for a swap out.
    pub(crate) direction: Direction,
    pub(crate) outcome: Outcome,
    /// False for a mere payment to a provider, which may be a customer's withdrawal.
    pub(crate) is_own: bool,
    /// The hashes of its payments or of its receipt.
    pub(crate) hashes: Vec<String>,
    /// The amount for the provider, including its fee.
    pub(crate) amount_msat: u64,
    /// The routing fees of a swap out, or the fee of a confirmed funding transaction.
    pub(crate) fee_msat: u64,
    /// The total spent minus the total received; `None` while one side is not on record.
    pub(crate) cost_msat: Option<i64>,
    pub(crate) started_s: u64,
    pub(crate) ended_s: u64,
}

impl Swap {
    const fn spent_msat(&self) -> u64 {
        self.amount_msat.saturating_add(self.fee_msat)
    }
}

/// Whether `received_msat` can be the proceeds of a swap, which are at least three quarters of
/// `spent_msat`. Loop spends up to a fifth on the fee of a sweep.
fn is_proceeds(received_msat: u64, spent_msat: u64) -> bool {
    (spent_msat / 4 * 3..=spent_msat).contains(&received_msat)
}

pub(crate) fn read(tables: Tables<'_>) -> Result<Vec<Swap>, HistoryError> {
    let transactions = tables.swap_transactions()?;
    let of_step = |step| transactions.iter().filter(move |transaction| transaction.step == step);
    let sweeps: Vec<_> = of_step(SwapStep::Sweep).collect();
    let refunds: Vec<_> = of_step(SwapStep::Refund).collect();

    let mut swaps = out::swaps(&tables.provider_payments()?, &sweeps);
    for funding in of_step(SwapStep::Funding) {
        swaps.push(swap_in(tables, funding, &refunds)?);
    }
    Ok(swaps)
}

fn swap_in(
    tables: Tables<'_>,
    funding: &SwapTransaction,
    refunds: &[&SwapTransaction],
) -> Result<Swap, HistoryError> {
    let mut swap = Swap {
        id: funding.txid.clone(),
        direction: Direction::Receive,
        outcome: Outcome::UnderWay,
        is_own: true,
        hashes: Vec::new(),
        amount_msat: funding.amount_msat.saturating_sub(funding.fee_msat),
        fee_msat: if funding.is_confirmed { funding.fee_msat } else { 0 },
        cost_msat: None,
        started_s: funding.at_s,
        ended_s: funding.at_s,
    };
    let cost_msat = |received_msat| signed(funding.amount_msat) - signed(received_msat);

    // The funding transaction's label has only six digits of the payment hash, which other receipts
    // of a busy shop may share. So time and amount must fit too.
    let mut receipts_msat = BTreeMap::<String, u64>::new();
    for htlc in tables.entries_of(&funding.hash_prefix)? {
        if htlc.kind == EntryKind::Received && htlc.at_s.abs_diff(funding.at_s) < LONGEST_S {
            let sum_msat = receipts_msat.entry(htlc.reference).or_default();
            *sum_msat = sum_msat.saturating_add(htlc.amount_msat);
        }
    }
    let receipt = receipts_msat.into_iter().find(|(_, msat)| is_proceeds(*msat, swap.amount_msat));
    let refund = refunds.iter().find(|refund| refund.hash_prefix == funding.hash_prefix);

    if let Some((hash, received_msat)) = receipt {
        swap.outcome = Outcome::Succeeded;
        swap.hashes.push(hash);
        swap.cost_msat = Some(cost_msat(received_msat));
    } else if let Some(refund) = refund.filter(|refund| refund.is_confirmed) {
        swap.outcome = Outcome::Failed;
        swap.ended_s = refund.at_s;
        swap.cost_msat = Some(cost_msat(refund.amount_msat));
    }
    Ok(swap)
}
