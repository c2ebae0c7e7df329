//! Spending a contract to our own wallet: the seller's sweep and the buyer's refund.
//!
//! A sweep must confirm before the timeout, so its fee rises, faster as the timeout nears. A refund
//! has no deadline and only follows the fee estimate. Time spent offline raises neither.

use crate::alert::AlertCause;
use crate::contract::{SPEND_WEIGHT, Terms, Unlock, fee_sat};
use crate::error::{Result, invalid};
use crate::swap::{Bid, Outcome, Role, SWEEP_BLOCKS, Stage, Swap, Sweep};
use crate::swapper::Swapper;
use crate::watch::{Spent, Watch};
use bitcoin::consensus::{deserialize, serialize};
use bitcoin::{Amount, OutPoint, TxOut};
use debal_protocol::htlc::Height;

/// Blocks that a fee is given to confirm before it is compared with the estimate.
const TARGET_BLOCKS: u32 = 6;
/// A sweep's fee rises by a quarter after a sixteenth of the blocks left, and at least this often.
const RAISE_BLOCKS: u32 = 36;
/// A replacement must add 1 sat/vB to be relayed.
const MIN_RAISE_SAT: u64 = fee_sat(SPEND_WEIGHT, 253);

/// The inputs to the fee of the next attempt.
struct Attempt<'a> {
    terms: &'a Terms,
    role: Role,
    /// Since when the funds are ours to take.
    since: Height,
    last: Option<Bid>,
}

impl Attempt<'_> {
    fn fee_sat(&self, estimate_sat: u64, height: Height) -> u64 {
        let prepaid_sat = self.terms.sweep_sat;
        let left = (self.role == Role::Seller).then(|| height.until(self.terms.timeout()));
        let fee_sat = if let Some(last) = self.last {
            let waited = last.at.until(height);
            let raised = |by: u64| last.fee_sat.saturating_add(by.max(MIN_RAISE_SAT));
            if left.is_some_and(|left| waited >= (left / 16).clamp(1, RAISE_BLOCKS)) {
                raised(last.fee_sat / 4).max(estimate_sat)
            } else if waited >= TARGET_BLOCKS && estimate_sat > last.fee_sat {
                raised(0).max(estimate_sat)
            } else {
                last.fee_sat
            }
        } else {
            let urgent = left.is_some_and(|left| left <= SWEEP_BLOCKS);
            let fresh = self.since.until(height) < TARGET_BLOCKS;
            if fresh && !urgent { prepaid_sat } else { estimate_sat }
        };
        fee_sat.min(self.terms.locked_sat() / 2).max(prepaid_sat)
    }
}

impl Swapper {
    pub(crate) async fn plan_sweep(&self, coin: OutPoint, since: Height) -> Result<Sweep> {
        Ok(Sweep { coin: serialize(&coin), to: self.wallet.receive().await?.into(), since })
    }

    pub(crate) async fn sweep(
        &mut self,
        swap: &Swap,
        sweep: &Sweep,
        unlock: &Unlock,
        watch: &Watch,
        height: Height,
    ) -> Result<()> {
        let terms = swap.terms();
        if let Some(spent) = watch.spent {
            let ended = swept(swap, spent, height);
            return if watch.is_final(spent.at) { self.book.record(ended) } else { Ok(()) };
        }
        if watch.is_replaced() {
            return self.end(&Swap { fee_sat: 0, ..swap.clone() }, Outcome::Void, height);
        }
        let unfunded = watch.coin.is_none() && watch.is_complete(height);
        if swap.role == Role::Seller && unfunded && height >= terms.timeout() {
            return self.book.record(swap.lost(AlertCause::FundingReversed, height));
        }
        if !self.once_a_block(swap, height) {
            return Ok(());
        }
        // Without its funding a spend fails at any fee.
        if let Some(funding) = watch.unconfirmed_funding() {
            self.publish(funding).await;
        }
        let last = swap.progress.bid;
        let fee_sat = match last {
            Some(last) if unfunded => last.fee_sat,
            _ => {
                // A node without an estimate is no reason to leave the funds.
                let rate = self.wallet.sat_per_kw().await.unwrap_or_default();
                let attempt = Attempt { terms, role: swap.role, since: sweep.since, last };
                attempt.fee_sat(fee_sat(SPEND_WEIGHT, rate), height)
            }
        };
        let coin = match watch.coin {
            Some((coin, _)) => coin,
            None => deserialize(&sweep.coin).map_err(invalid)?,
        };
        let value = Amount::from_sat(terms.locked_sat().saturating_sub(fee_sat));
        let to = TxOut { value, script_pubkey: sweep.to.clone().into() };
        self.publish(&swap.contract.spend(coin, to, &swap.key, unlock)?).await;

        // A rejected attempt counts too: the mempool may demand more than the estimate.
        let mut next = swap.clone();
        if last.is_none_or(|last| last.fee_sat != fee_sat) {
            next.progress.bid = Some(Bid { fee_sat, at: height });
        }
        let late = swap.role == Role::Seller && height.until(terms.timeout()) <= SWEEP_BLOCKS;
        if late && last.is_some() && watch.next > height {
            next = next.alerting(AlertCause::SweepUnconfirmed);
        }
        if next.progress == swap.progress { Ok(()) } else { self.book.record(next) }
    }
}

/// The swap once its contract is spent.
pub(crate) fn swept(swap: &Swap, spent: Spent, height: Height) -> Swap {
    let outcome = match (swap.role, spent.by) {
        (Role::Seller, Role::Seller) => Outcome::Done,
        (Role::Buyer, Role::Buyer) => Outcome::RolledBack,
        (Role::Seller, Role::Buyer) => return swap.lost(AlertCause::RefundedAfterPayment, height),
        (Role::Buyer, Role::Seller) => return swap.lost(AlertCause::SweptWithoutPayment, height),
    };
    let fee_sat = swap.fee_sat.saturating_add(swap.terms().amount_sat.saturating_sub(spent.sat));
    let ended = swap.at(Stage::Ended(outcome, height));
    Swap { fee_sat, ..ended.with(|progress| progress.alert = None) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::tests::contract;

    /// The last fee if nothing confirms from `from` blocks after the request until the timeout.
    fn last_fee_sat(role: Role, from: u32, every: usize) -> u64 {
        let terms = contract().terms;
        let mut attempt = Attempt { terms: &terms, role, since: terms.since, last: None };
        for at in (from..1_008).step_by(every).map(|blocks| terms.since.plus(blocks)) {
            let fee_sat = attempt.fee_sat(1_000, at);
            if attempt.last.is_none_or(|last| last.fee_sat != fee_sat) {
                attempt.last = Some(Bid { fee_sat, at });
            }
        }
        attempt.last.unwrap().fee_sat
    }

    #[test]
    fn a_sweep_reaches_half_the_amount_before_the_timeout_and_a_refund_stays_at_the_estimate() {
        assert_eq!(last_fee_sat(Role::Seller, 3, 1), 200_325);
        assert_eq!(last_fee_sat(Role::Seller, 864, 1), 200_325);
        assert_eq!(last_fee_sat(Role::Buyer, 3, 1), 1_000);
    }

    #[test]
    fn an_absence_counts_as_one_attempt() {
        assert_eq!(last_fee_sat(Role::Seller, 10, 600), 1_250);
    }
}
