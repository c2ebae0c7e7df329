//! Handles debts from before the node lost its journal. They cannot be verified, so only the
//! operator can accept them (D10).
//!
//! A creditor bills them in a *statement*, which has one *item* for each cycle's rebate.

use super::view::positive_part;
use super::{Event, Member, Turn};
use crate::cycles::PaymentHash;
use crate::cycles::account::Account;
use crate::cycles::limits::DEBT_MSAT;
use crate::cycles::message::{Message, Statement};
use crate::cycles::plan::CycleId;
use debal_types::{Bounded, NodeKey};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Pending,
    Approved,
    /// Declined, or paid.
    Closed,
}

/// The items of one creditor that we have no record of.
#[derive(Clone, Debug)]
pub(super) struct UnverifiedDebt {
    /// The amount of each cycle. The items never change, so an approval is for the amount that the
    /// operator has seen.
    items: BTreeMap<CycleId, i64>,
    decision: Decision,
    /// The invoice of the statement that we have not answered yet.
    held: Option<PaymentHash>,
}

/// The net amount that we would owe for these items; zero if they are in our favour.
fn sum_msat(items: &BTreeMap<CycleId, i64>) -> u64 {
    let sum = items.values().map(|msat| i128::from(*msat)).sum::<i128>();
    positive_part(i64::try_from(sum.max(0)).unwrap_or(i64::MAX))
}

/// The treatment of a statement that does not match our records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Treatment {
    Pay,
    Hold,
    Dispute,
}

impl Member {
    /// The amounts that await the operator's decision, by creditor.
    pub fn unverified_debts(&self) -> impl Iterator<Item = (NodeKey, u64)> {
        let pending = self.unverified.iter().filter(|(_, debt)| debt.decision == Decision::Pending);
        pending.map(|(creditor, debt)| (*creditor, sum_msat(&debt.items)))
    }

    /// Approves or declines a creditor's unverified debt. Nothing is journaled, so a restart asks
    /// again.
    pub fn decide_unverified_debt(&mut self, creditor: NodeKey, approve: bool) {
        if let Some(debt) = self.unverified.get_mut(&creditor)
            && debt.decision == Decision::Pending
        {
            debt.decision = if approve { Decision::Approved } else { Decision::Closed };
        }
    }

    /// Closes an unverified debt that our current payment covers. Our account never records these
    /// items, so the creditor could otherwise bill them again.
    pub(super) fn close_unverified_debt(&mut self, creditor: NodeKey) {
        let account = self.state.accounts.get(&creditor);
        if let Some(payment) = account.and_then(|account| account.paying.as_ref())
            && let Some(debt) = self.unverified.get_mut(&creditor)
            && payment.bill.statement.items.iter().any(|(id, _)| debt.items.contains_key(id))
        {
            debt.decision = Decision::Closed;
        }
    }
}

impl Turn<'_> {
    /// Decides on a statement that differs from our records. `hash` is `None` for an invoice that
    /// our node has paid already.
    pub(super) fn treat_mismatch(
        &mut self,
        creditor: NodeKey,
        statement: &Statement,
        account: &Account,
        hash: Option<PaymentHash>,
    ) -> Treatment {
        let mut unknown_items = BTreeMap::new();
        for (id, msat) in &statement.items {
            match account.items.get(id) {
                Some(item) if item.msat.checked_neg() == Some(*msat) => {}
                Some(_) => return Treatment::Dispute,
                None => _ = unknown_items.insert(*id, *msat),
            }
        }

        let msat = sum_msat(&unknown_items);
        let limit_msat = self.member.limits.per_member_msat.max(DEBT_MSAT);
        if !self.member.conditions.has_lost_records || hash.is_none() || msat > limit_msat {
            return Treatment::Dispute;
        }
        if msat == 0 {
            return Treatment::Pay;
        }

        let Some(debt) = self.member.unverified.get_mut(&creditor) else {
            let debt =
                UnverifiedDebt { items: unknown_items, decision: Decision::Pending, held: hash };
            self.member.unverified.insert(creditor, debt);
            self.event(Event::DebtUnverified(creditor, msat));
            return Treatment::Hold;
        };
        match debt.decision {
            Decision::Pending => {
                debt.held = hash;
                Treatment::Hold
            }
            Decision::Approved if debt.items == unknown_items => Treatment::Pay,
            Decision::Approved | Decision::Closed => Treatment::Dispute,
        }
    }

    /// Once the operator has decided, refuses the statement that we left unanswered, so that the
    /// creditor sends a new one soon. It may otherwise take half an hour to repeat the old one.
    pub(super) fn request_decided_statements(&mut self) {
        let mut requests = Vec::new();
        for (creditor, debt) in &mut self.member.unverified {
            if let Some(hash) = debt.held.take_if(|_| debt.decision != Decision::Pending) {
                requests.push((*creditor, Message::Unpaid(hash, Bounded::new())));
            }
        }
        for (creditor, request) in requests {
            self.send(creditor, request);
        }
    }
}
