//! The debtor's side of an account: checking a statement and paying it once.

use super::view::used;
use super::{Event, InvoiceTerms, Member, Turn};
use crate::PaymentHash;
use crate::account::{Account, Bill, Payment};
use crate::key::NodeKey;
use crate::limits::INVOICE_EXPIRY_S;
use crate::message::{Message, Statement};
use crate::mutant::{Mutant, planted};
use crate::plan::CycleId;
use crate::state::Change;
use debal_types::Bounded;
use std::collections::BTreeSet;

/// A payment may cost this much and 1 % of its amount. The creditor chooses the last hops, so
/// without a cap it would choose the fee.
const BASE_FEE_CAP_MSAT: u64 = 3_000;

const fn fee_cap_msat(msat: u64) -> u64 {
    BASE_FEE_CAP_MSAT.saturating_add(msat / 100)
}

impl Member {
    /// The budget for new cycles. Routing our debts comes first, or they would fall overdue.
    pub(super) fn cycle_budget_msat(&self) -> u64 {
        let unpaid = self.state.accounts.values().filter(|it| it.paying.is_none());
        let debts = unpaid.map(Account::net_msat).filter(|msat| *msat < 0);
        let fees = debts.map(|msat| fee_cap_msat(msat.unsigned_abs()));
        fees.fold(self.conditions.budget_msat, u64::saturating_sub)
    }

    fn paying(&self, hash: PaymentHash) -> Option<(NodeKey, u64)> {
        self.state.accounts.iter().find_map(|(member, account)| {
            let payment = account.paying.as_ref().filter(|it| it.bill.hash == hash)?;
            Some((*member, payment.bill.statement.total_msat().unwrap_or(0)))
        })
    }

    fn accepts_invoice(&self, from: NodeKey, msat: u64, terms: &InvoiceTerms, now_ms: u64) -> bool {
        let latest_s = (now_ms / 1_000).saturating_add(u64::from(2 * INVOICE_EXPIRY_S));
        (terms.payee == from || planted(Mutant::AnyPayee))
            && terms.amount_msat == msat
            && terms.unused
            && terms.expires_s <= latest_s
            && self.paying(terms.hash).is_none()
    }

    /// Paying a statement that leaves out our own claims must not lend beyond the limit (D4).
    fn can_part_with(&self, member: NodeKey, account: &Account, clears: &[CycleId]) -> bool {
        let more_msat = account.at_risk_without(clears).saturating_sub(account.at_risk_msat());
        self.has_credit(&self.at_risk(), member, more_msat)
    }
}

impl Turn<'_> {
    /// A statement that we cannot judge yet gets no answer; the creditor sends it again (D4).
    pub(super) fn statement(&mut self, from: NodeKey, statement: Statement, terms: &InvoiceTerms) {
        let account = self.member.state.accounts.get(&from).cloned().unwrap_or_default();
        let ids: BTreeSet<CycleId> = statement.items.iter().map(|(id, _)| *id).collect();
        let total_msat = statement.total_msat().filter(|_| ids.len() == statement.items.len());
        let undecided = ids.iter().any(|id| self.member.state.open.contains_key(id));
        let busy = account.paying.is_some() && !planted(Mutant::PayTwice);
        let Some(total_msat) = total_msat.filter(|_| !undecided && !busy) else { return };
        // A member that returns bills the whole account that we have written off, our debts with
        // our claims. Those debts are not disputed as long as the claims come with them.
        let written_off = self.member.state.written_off.get(&from).cloned().unwrap_or_default();
        let unbooked = statement.items.iter().filter(|(id, _)| !account.items.contains_key(id));
        let offset = unbooked.map(|(_, msat)| i128::from(*msat)).sum::<i128>() <= 0;
        let wrong = statement.items.iter().filter(|(id, msat)| match account.items.get(id) {
            Some(item) => item.msat.checked_neg() != Some(*msat),
            None => {
                let returned = offset && written_off.contains(&(*id, msat.saturating_neg()));
                *msat > 0 && !returned && !planted(Mutant::PayUnknownItems)
            }
        });
        if wrong.clone().next().is_some() {
            let msat = wrong.clone().map(|(_, msat)| used(*msat)).fold(0, u64::saturating_add);
            self.send(from, Message::Unpaid(terms.hash, Bounded::first_of(wrong.map(|it| it.0))));
            // A statement that we have just paid comes again until the creditor sees the payment.
            if terms.unused && self.member.warned.insert(from) {
                self.event(Event::StatementRejected(from, msat));
            }
            return;
        }
        if account.issued.is_some() {
            // Both have billed each other. The larger key gives way.
            if self.member.me > from {
                self.member.billing.entry(from).or_default().withdrawing.get_or_insert_default();
            }
            return;
        }
        if !self.member.accepts_invoice(from, total_msat, terms, self.now_ms) {
            return self.send(from, Message::Unpaid(terms.hash, Bounded::new()));
        }
        let mut clears = statement.cycles();
        clears.retain(|id| account.items.contains_key(id) || planted(Mutant::ClearsLaterItems));
        if !self.member.conditions.read_only && self.member.can_part_with(from, &account, &clears) {
            let budget_msat = &mut self.member.conditions.budget_msat;
            let max_fee_msat = fee_cap_msat(total_msat).min(*budget_msat);
            *budget_msat = budget_msat.saturating_sub(max_fee_msat);
            let bill = Bill { statement, hash: terms.hash, at_ms: self.now_ms };
            let payment = Payment { bill, clears, max_fee_msat, expires_s: terms.expires_s };
            // Persisted before it is sent to the node, so a restart tracks this payment (D5).
            self.record(Change::Paying { member: from, payment });
        }
    }

    pub(super) fn rebate_paid(&mut self, hash: PaymentHash, fee_msat: u64) {
        let Some((member, msat)) = self.member.paying(hash) else { return };
        self.member.warned.remove(&member);
        self.record(Change::Paid { member, fee_msat, at_ms: self.now_ms });
        self.event(Event::RebatePaid(member, msat, fee_msat));
    }

    pub(super) fn rebate_failed(&mut self, hash: PaymentHash) {
        let Some((member, msat)) = self.member.paying(hash) else { return };
        self.record(Change::PaymentFailed { member });
        self.send(member, Message::Unpaid(hash, Bounded::new()));
        if self.member.warned.insert(member) {
            self.event(Event::Unroutable(member, msat));
        }
    }
}
