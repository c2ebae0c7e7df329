//! Joins the payment, the prepayment and the sweep of each swap out. lnd records no link between
//! them, so times and amounts decide.

use super::{LONGEST_S, Outcome, Swap, is_proceeds};
use crate::store::reader::signed;
use debal_fees_manager::history::books::{PaymentState, ProviderPayment, SwapTransaction};
use debal_liquidity::capacity::Direction;
use std::collections::BTreeSet;

/// These two bounds tell a prepayment from a main payment. Loop's prepayment is 30,000 sat, and its
/// smallest swap 250,000.
const PREPAYMENT_MAX_MSAT: u64 = 50_000_000;
const PAYMENT_MIN_MSAT: u64 = 150_000_000;
/// loopd starts both payments at once.
const PAIRED_WITHIN_S: u64 = 10;
/// The time of a block can be wrong by this much.
const BLOCK_TIME_ERROR_S: u64 = 2 * 3_600;

/// The swaps out, oldest first. `payments` must be sorted by time.
pub(super) fn swaps(payments: &[ProviderPayment], sweeps: &[&SwapTransaction]) -> Vec<Swap> {
    let (mut small, large): (Vec<_>, Vec<_>) =
        payments.iter().partition(|payment| payment.amount_msat <= PREPAYMENT_MAX_MSAT);

    let mut swaps = Vec::new();
    for payment in large {
        let prepayment = take_prepayment(&mut small, payment);
        swaps.push(swap(payment, prepayment));
    }
    swaps.extend(small.into_iter().map(|payment| swap(payment, None)));
    swaps.sort_by_key(|swap| swap.started_s);

    // One sweep can claim a batch of swaps, with one input for each, and is matched only with
    // consecutive unswept swaps. Smaller batches go first, so that the swaps of a larger one are
    // left next to each other.
    let sizes: BTreeSet<u16> = sweeps.iter().map(|sweep| sweep.inputs).collect();
    for size in sizes {
        let batches = sweeps.iter().copied().filter(|sweep| sweep.inputs == size);
        add_sweeps(&mut swaps, batches);
    }
    swaps
}

/// Removes and returns the small payment that was most likely made together with `payment`.
fn take_prepayment<'a>(
    small: &mut Vec<&'a ProviderPayment>,
    payment: &ProviderPayment,
) -> Option<&'a ProviderPayment> {
    if payment.amount_msat < PAYMENT_MIN_MSAT {
        return None;
    }

    let distance_s = |other: &ProviderPayment| other.created_s.abs_diff(payment.created_s);
    let from_s = payment.created_s.saturating_sub(PAIRED_WITHIN_S);
    let first = small.partition_point(|other| other.created_s < from_s);
    let (index, _) = small
        .iter()
        .enumerate()
        .skip(first)
        .take_while(|(_, other)| distance_s(other) <= PAIRED_WITHIN_S)
        .filter(|(_, other)| other.provider == payment.provider)
        // Autoloop starts several swaps at once, and only some of them may fail.
        .min_by_key(|(_, other)| (distance_s(other), other.state != payment.state))?;
    Some(small.remove(index))
}

/// Builds a swap that has no sweep yet. A failed swap costs only its settled prepayment.
fn swap(payment: &ProviderPayment, prepayment: Option<&ProviderPayment>) -> Swap {
    let parts = || [payment].into_iter().chain(prepayment);
    let outcome = match payment.state {
        PaymentState::Pending => Outcome::UnderWay,
        PaymentState::Settled => Outcome::Succeeded,
        PaymentState::Failed => Outcome::Failed,
        PaymentState::Deleted => Outcome::Unknown,
    };
    let lost_msat = prepayment.map_or(Some(0), |prepayment| match prepayment.state {
        PaymentState::Settled => Some(prepayment.amount_msat.saturating_add(prepayment.fee_msat)),
        PaymentState::Failed => Some(0),
        PaymentState::Pending | PaymentState::Deleted => None,
    });
    Swap {
        id: payment.hash.clone(),
        direction: Direction::Send,
        outcome,
        is_own: prepayment.is_some(),
        hashes: parts().map(|part| part.hash.clone()).collect(),
        amount_msat: parts().map(|part| part.amount_msat).fold(0, u64::saturating_add),
        fee_msat: parts().map(|part| part.fee_msat).fold(0, u64::saturating_add),
        cost_msat: lost_msat.filter(|_| outcome == Outcome::Failed).map(signed),
        started_s: payment.created_s,
        ended_s: payment.ended_s,
    }
}

/// The swaps that a sweep may have claimed.
struct Candidate<'a> {
    sweep: &'a SwapTransaction,
    indexes: &'a [usize],
    cost_msat: u64,
    /// The time between the last of their payments and the sweep.
    distance_s: u64,
}

/// Matches each sweep with the swaps that are nearest in time, and then in amount, and divides
/// the cost evenly among them.
fn add_sweeps<'a>(swaps: &mut [Swap], sweeps: impl Iterator<Item = &'a SwapTransaction>) {
    let is_unswept = |swap: &Swap| {
        swap.outcome == Outcome::Succeeded
            && swap.cost_msat.is_none()
            && swap.amount_msat > PREPAYMENT_MAX_MSAT
    };
    let unswept: Vec<usize> = (0..swaps.len()).filter(|index| is_unswept(&swaps[*index])).collect();
    let started_before = |at_s| unswept.partition_point(|index| swaps[*index].started_s < at_s);

    let mut candidates = Vec::new();
    for sweep in sweeps.filter(|sweep| sweep.is_confirmed) {
        let first = started_before(sweep.at_s.saturating_sub(LONGEST_S));
        let end = started_before(sweep.at_s.saturating_add(BLOCK_TIME_ERROR_S));
        for indexes in unswept[first..end].windows(sweep.inputs.max(1).into()) {
            let batch = indexes.iter().map(|index| &swaps[*index]);
            let spent_msat = batch.clone().map(Swap::spent_msat).fold(0, u64::saturating_add);
            if is_proceeds(sweep.amount_msat, spent_msat) {
                let paid_s = batch.map(|swap| swap.ended_s).fold(0, u64::max);
                let cost_msat = spent_msat - sweep.amount_msat;
                let distance_s = paid_s.abs_diff(sweep.at_s);
                candidates.push(Candidate { sweep, indexes, cost_msat, distance_s });
            }
        }
    }
    // Block times are imprecise, so among candidates about equally near, the lowest cost wins.
    candidates.sort_by_key(|candidate| {
        (candidate.distance_s / BLOCK_TIME_ERROR_S, candidate.cost_msat, candidate.distance_s)
    });

    let mut matched = BTreeSet::new();
    for Candidate { sweep, indexes, mut cost_msat, .. } in candidates {
        if indexes.iter().all(|index| is_unswept(&swaps[*index])) && matched.insert(&sweep.txid) {
            for (swaps_left, index) in (1..=indexes.len() as u64).rev().zip(indexes) {
                let share_msat = cost_msat / swaps_left;
                cost_msat -= share_msat;
                swaps[*index].cost_msat = Some(signed(share_msat));
                swaps[*index].is_own = true;
            }
        }
    }
}
