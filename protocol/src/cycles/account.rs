//! The unpaid rebates between this member and one other.
//!
//! A *claim* is a rebate that the other member owes us. The creditor bills the net amount in a
//! *statement*, which lists the cycles and has one Lightning invoice.

use crate::cycles::PaymentHash;
use crate::cycles::limits::{DUE_AFTER_MS, OVERDUE_AFTER_MS};
use crate::cycles::message::Statement;
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::plan::CycleId;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The smallest net claim that is billed merely because it is old. Paying a smaller one would cost
/// about as much in routing fees.
pub(crate) const SMALL_MSAT: i64 = 10_000;

/// The smallest invoice. Many channels refuse smaller HTLCs.
pub(crate) const MIN_INVOICE_MSAT: i64 = 1_000;
/// The time without a cycle after which an account that is too small to fall due is closed.
const EXPIRES_AFTER_MS: u64 = 90 * DUE_AFTER_MS;

/// `SMALL_MSAT` for other crates: a debt of this size gets billed in time, so the debtor needs a
/// route that can pay it (D3, D11).
pub const SMALLEST_DUE_MSAT: u64 = SMALL_MSAT.unsigned_abs();

/// The routing fee that a rebate payment may cost beyond 1 % of its amount. The creditor chooses
/// the last hops, so without a cap it would choose the fee.
pub(crate) const BASE_FEE_CAP_MSAT: u64 = 3_000;

/// The most that a debtor pays to route a debt that is due (D5).
pub const fn rebate_fee_cap_msat(amount_msat: u64) -> u64 {
    BASE_FEE_CAP_MSAT.saturating_add(proportional_fee_msat(amount_msat))
}

/// The part of a rebate payment's fee limit that grows with its amount: 1 %.
pub(crate) const fn proportional_fee_msat(amount_msat: u64) -> u64 {
    amount_msat / 100
}

/// The rebate of one cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Item {
    /// The rebate; positive if the other member owes it.
    pub(crate) msat: i64,
    pub(crate) at_ms: u64,
    pub(crate) disputed: bool,
}

/// A statement with the terms of its invoice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bill {
    pub(crate) statement: Statement,
    pub(crate) hash: PaymentHash,
    pub(crate) at_ms: u64,
}

/// A statement that we pay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Payment {
    pub(crate) bill: Bill,
    /// The items that the payment clears: those that were booked when we accepted the statement. A
    /// statement can also name cycles that commit later, and must not erase those.
    pub(crate) clears: Vec<CycleId>,
    pub(crate) max_fee_msat: u64,
    pub(crate) expires_s: u64,
}

impl Payment {
    /// The part of `fee_msat` beyond the proportional fee.
    pub(crate) fn base_fee_msat(&self, fee_msat: u64) -> u64 {
        let amount_msat = self.bill.statement.total_msat().unwrap_or(0);
        fee_msat.saturating_sub(proportional_fee_msat(amount_msat))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) items: BTreeMap<CycleId, Item>,
    /// Our statement, while its invoice can be paid.
    pub(crate) issued: Option<Bill>,
    /// The time at which we first billed the unpaid claims.
    pub(crate) billed_ms: Option<u64>,
    pub(crate) paying: Option<Payment>,
}

/// An account as the operator sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Balance {
    /// The other member.
    pub member: NodeKey,
    /// The member's debt, net and without disputed claims; negative if we owe.
    pub net_msat: i64,
    /// Our claims that the member disputes.
    pub disputed_msat: u64,
    /// The credit that the member uses, with cycles in flight.
    pub credit_used_msat: u64,
    /// The number of cycles.
    pub cycles: usize,
    /// The time of the oldest cycle, in Unix milliseconds.
    pub oldest_ms: u64,
    /// Whether our claim is overdue.
    pub overdue: bool,
    /// Whether a statement is open, in either direction.
    pub settling: bool,
}

pub(crate) fn sum<'a>(items: impl Iterator<Item = &'a Item>) -> i64 {
    items.map(|item| item.msat).fold(0, i64::saturating_add)
}

impl Account {
    pub(crate) fn undisputed(&self) -> impl Iterator<Item = (CycleId, i64)> {
        self.items.iter().filter(|(_, item)| !item.disputed).map(|(id, item)| (*id, item.msat))
    }

    /// The amount that a statement would bill.
    pub(crate) fn net_msat(&self) -> i64 {
        sum(self.items.values().filter(|item| !item.disputed))
    }

    pub(crate) fn oldest_ms(&self) -> Option<u64> {
        self.items.values().map(|item| item.at_ms).min()
    }

    /// Our loss if the member never pays and we withhold our debts to it. The cycles in `paid` are
    /// left out.
    pub(crate) fn at_risk_without(&self, paid: &[CycleId]) -> i64 {
        let counts = |(id, item): &(&CycleId, &Item)| {
            !(paid.contains(id) || (item.disputed && planted(Mutant::DisputesFree)))
        };
        sum(self.items.iter().filter(counts).map(|(_, item)| item))
    }

    /// The items of the statement that we are paying.
    pub(crate) fn being_paid(&self) -> &[CycleId] {
        self.paying.as_ref().map_or(&[], |payment| &payment.clears)
    }

    /// Our loss if the member never pays. A debt that we are paying can no longer be withheld.
    pub(crate) fn at_risk_msat(&self) -> i64 {
        self.at_risk_without(self.being_paid())
    }

    /// Whether our claim is overdue. A member that is offline gets no statement, so age alone makes
    /// a claim overdue too.
    pub(crate) fn is_overdue(&self, now_ms: u64) -> bool {
        let claims = self.items.values().filter(|item| item.msat > 0 && !item.disputed);
        let due_ms = claims.map(|item| item.at_ms.saturating_add(DUE_AFTER_MS));
        let since_ms = due_ms.chain(self.billed_ms).min();
        self.net_msat() >= SMALL_MSAT
            && since_ms.is_some_and(|ms| now_ms.saturating_sub(ms) >= OVERDUE_AFTER_MS)
    }

    /// Whether the account is small and old enough to close. Both sides apply this rule, so neither
    /// bills an account that the other has closed (D8).
    pub(crate) fn has_expired(&self, now_ms: u64) -> bool {
        let is_old = |item: &Item| now_ms.saturating_sub(item.at_ms) >= EXPIRES_AFTER_MS;
        self.items.values().all(|item| is_old(item) && !item.disputed)
            && self.net_msat().saturating_abs() < SMALL_MSAT
            && self.issued.is_none()
            && self.paying.is_none()
    }

    pub(crate) fn clear(&mut self, cycles: &[CycleId]) {
        self.items.retain(|id, _| !cycles.contains(id));
        self.billed_ms = None;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.issued.is_none() && self.paying.is_none()
    }
}
