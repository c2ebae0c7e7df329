//! A trial: the recent automatic rebalances into one peer's channels, and how much of their cost
//! forwards have recovered.
//!
//! The *stock* is the local balance that those rebalances have bought, and a *sale* is a forward
//! that uses it. Any outflow is assumed to use the stock before the peer's other balance.

use super::{Bought, Outflow, PeerBalance, TRIAL_S};
use crate::amount::scale;
use crate::need::Origin;
use crate::record_time::RecordTime;
use serde::{Deserialize, Serialize};

/// Balances and records are not read at one instant, nor dated by one clock. A record within this
/// time of a reading may or may not show in its balances.
pub(super) const READING_SKEW_S: u64 = 60;

/// A series of automatic rebalances (*purchases*) into one peer's channels, each within [`TRIAL_S`]
/// of the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Trial {
    pub(super) unrecovered_msat: u64,
    /// The remaining stock. Only its sales count, or else a channel's other income would keep
    /// paying for rebalances that lose money.
    pub(super) unsold_sat: u64,
    /// The bought balance that has left by anything but a forward.
    pub(super) withdrawn_sat: u64,
    /// The fees that sales have earned beyond the cost.
    pub(super) profit_msat: u64,
    /// Whether the last purchase served a target or a threshold, and not demand.
    pub(super) for_target: bool,
    /// When `unsold_sat` last rose from zero. Earlier forwards did not use that balance.
    stocked_s: u64,
    pub(super) last_purchase: RecordTime,
    /// The unrecovered cost of which the operator was last notified.
    pub(super) notified_msat: u64,
    /// Our balance with the peer apart from the stock. It cannot fall while any stock is left.
    pub(super) base_sat: u64,
    /// Stock that was missing when the balances were last read. An outflow dated up to
    /// `unexplained_until_s` may still account for it.
    unexplained_sat: u64,
    unexplained_until_s: u64,
}

impl Trial {
    pub(super) fn is_open(&self, now_s: u64) -> bool {
        self.last_purchase.is_within(TRIAL_S, now_s)
    }

    /// The time after which an outflow can have used the stock; `None` if there is no stock left to
    /// account for.
    pub(super) fn stocked_since_s(&self) -> Option<u64> {
        let since_s = self.stocked_s.min(self.last_purchase.at_s);
        (self.unsold_sat > 0 || self.unexplained_sat > 0).then_some(since_s)
    }

    pub(super) fn buy(&mut self, bought: Bought, origin: Origin, began_s: u64, ended_s: u64) {
        if self.unsold_sat == 0 {
            self.stocked_s = began_s;
            self.base_sat = 0;
        }
        self.unrecovered_msat = self.unrecovered_msat.saturating_add(bought.cost_msat);
        self.unsold_sat = self.unsold_sat.saturating_add(bought.amount_sat);
        self.for_target = origin == Origin::Target;
        self.last_purchase.advance(ended_s);
    }

    /// Matches an outflow against the stock. Deducts the matched part from both, and returns the
    /// fee that this part has earned.
    pub(super) fn take(&mut self, outflow: &mut Outflow<'_>) -> u64 {
        let Some(since_s) = self.stocked_since_s() else { return 0 };

        // The outflow may explain stock that a recent reading has found missing.
        let mut taken_sat = 0;
        if outflow.at_s <= self.unexplained_until_s {
            taken_sat = outflow.amount_sat.min(self.unexplained_sat);
            self.unexplained_sat -= taken_sat;
            self.withdrawn_sat = self.withdrawn_sat.saturating_sub(taken_sat);
        }

        if outflow.at_s > since_s {
            let stock_sat = (outflow.amount_sat - taken_sat).min(self.unsold_sat);
            self.unsold_sat -= stock_sat;
            taken_sat += stock_sat;
        }

        let whole_sat = outflow.amount_sat;
        outflow.amount_sat -= taken_sat;
        let Some(fee_msat) = &mut outflow.fee_msat else {
            // A payment of the node's own earns nothing.
            self.withdrawn_sat = self.withdrawn_sat.saturating_add(taken_sat);
            return 0;
        };
        let earned_msat = scale(*fee_msat, taken_sat, whole_sat.max(1));
        *fee_msat -= earned_msat;
        earned_msat
    }

    /// Credits a fee against the unrecovered cost, and returns the rest of the fee.
    pub(super) fn recover(&mut self, fee_msat: u64) -> u64 {
        let recovered_msat = fee_msat.min(self.unrecovered_msat);
        self.unrecovered_msat -= recovered_msat;
        if self.unrecovered_msat == 0 {
            self.notified_msat = 0;
        }
        fee_msat - recovered_msat
    }

    /// Removes the stock that has left without a record: by a cycle, a splice or a close, or by a
    /// payment that the agent cannot list.
    pub(super) fn limit_to(&mut self, balance: PeerBalance, now_s: u64) {
        if now_s > self.unexplained_until_s {
            self.unexplained_sat = 0;
        }
        // A purchase that has ended since the reading is not in its balance.
        if self.last_purchase.at_s >= now_s {
            return;
        }

        let max_balance_sat = balance.spendable_sat.saturating_add(balance.pending_sat);
        let max_stock_sat = max_balance_sat.saturating_sub(self.base_sat);
        let missing_sat = self.unsold_sat.saturating_sub(max_stock_sat);
        if missing_sat > 0 {
            self.unsold_sat -= missing_sat;
            self.withdrawn_sat = self.withdrawn_sat.saturating_add(missing_sat);
            // Replace the earlier amount, or repeated small losses would let a later sale be
            // credited for all of them.
            self.unexplained_sat = missing_sat;
            self.unexplained_until_s = now_s.saturating_add(READING_SKEW_S);
        }
    }

    /// Records that our balance with the peer is at least `balance_sat`, stock included.
    pub(super) fn raise_base(&mut self, balance_sat: u64) {
        if self.unsold_sat > 0 {
            self.base_sat = self.base_sat.max(balance_sat.saturating_sub(self.unsold_sat));
        }
    }
}
