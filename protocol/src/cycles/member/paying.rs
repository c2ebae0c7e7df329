//! The debtor's side of an account: checks a statement, and pays it once.
//!
//! A *statement* is a creditor's bill for rebates. It has one item for each cycle, and one invoice
//! for their sum.

use super::billing::retry_time_ms;
use super::unverified::Treatment;
use super::view::positive_part;
use super::{Event, InvoiceTerms, Member, Turn};
use crate::cycles::PaymentHash;
use crate::cycles::account::{
    Account, BASE_FEE_CAP_MSAT, Bill, MIN_INVOICE_MSAT, Payment, SMALL_MSAT, proportional_fee_msat,
    rebate_fee_cap_msat,
};
use crate::cycles::limits::{
    ACCOUNT_ITEMS, BASE_FEES_MSAT, BASE_FEES_PER_MEMBER_MSAT, DUE_AFTER_MS, INVOICE_EXPIRY_S,
};
use crate::cycles::message::{Message, Statement};
use crate::cycles::mutant::{Mutant, planted};
use crate::cycles::plan::CycleId;
use crate::cycles::state::{Change, signed};
use debal_types::{Bounded, NodeKey};
use std::collections::BTreeSet;

/// The progress of paying one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Repayment {
    /// Whether our operator wants the debt paid now.
    is_requested: bool,
    failures: u32,
    /// The earliest time at which we accept another statement.
    next_ms: u64,
}

impl Repayment {
    pub(super) fn requested() -> Self {
        Self { is_requested: true, ..Self::default() }
    }
}

impl Member {
    /// The budget for new cycles. The routing fees for paying our debts are set aside first, or
    /// those debts would become overdue. Nothing is set aside for a debt that is too small to fall
    /// due, is long past due, or whose creditor is offline (D8).
    pub(super) fn cycle_budget_msat(&self) -> u64 {
        let recent_ms = self.group.offers.made_ms.saturating_sub(2 * DUE_AFTER_MS);
        let unpaid = self.state.accounts.iter().filter(|(creditor, account)| {
            account.paying.is_none()
                && self.conditions.online.contains(creditor)
                && account.items.values().any(|item| item.at_ms >= recent_ms)
        });
        let debts = unpaid.map(|(_, account)| account.net_msat().saturating_neg());
        let fees = debts
            .filter(|msat| *msat >= SMALL_MSAT)
            .map(|msat| rebate_fee_cap_msat(positive_part(msat)));
        fees.fold(self.conditions.budget_msat, u64::saturating_sub)
    }

    /// The most that we pay in routing fees for a statement. The creditor chooses how often it
    /// bills, so the *base fee*, which does not depend on the amount, has a daily limit (D5).
    fn fee_cap_msat(&self, creditor: NodeKey, statement: &Statement, now_ms: u64) -> u64 {
        let amount_msat = statement.total_msat().unwrap_or(0);
        let is_due = signed(amount_msat) >= SMALL_MSAT
            || statement.items.len() >= ACCOUNT_ITEMS / 2
            || self.repayments.get(&creditor).is_some_and(|repayment| repayment.is_requested);
        let base_msat = match is_due {
            _ if planted(Mutant::UnlimitedBaseFees) => BASE_FEE_CAP_MSAT,
            true => self.base_fees_left_msat(creditor, now_ms).min(BASE_FEE_CAP_MSAT),
            false => 0,
        };
        base_msat.saturating_add(proportional_fee_msat(amount_msat))
    }

    /// The base fees that may still be spent today on payments to a creditor, within the limits for
    /// one creditor and for all (D5).
    fn base_fees_left_msat(&self, creditor: NodeKey, now_ms: u64) -> u64 {
        let mut member_msat = BASE_FEES_PER_MEMBER_MSAT;
        let mut total_msat = BASE_FEES_MSAT;
        for (at_ms, fee) in &self.state.additions.base_fees {
            if now_ms.saturating_sub(*at_ms) < DUE_AFTER_MS {
                total_msat = total_msat.saturating_sub(fee.msat);
                if fee.creditor == creditor {
                    member_msat = member_msat.saturating_sub(fee.msat);
                }
            }
        }

        let paying = self.state.accounts.values().filter_map(|account| account.paying.as_ref());
        let pending = paying.map(|payment| payment.base_fee_msat(payment.max_fee_msat));
        pending.fold(total_msat, u64::saturating_sub).min(member_msat)
    }

    /// The creditor and the amount of our open payment with this hash.
    fn paying(&self, hash: PaymentHash) -> Option<(NodeKey, u64)> {
        self.state.accounts.iter().find_map(|(member, account)| {
            let payment = account.paying.as_ref().filter(|payment| payment.bill.hash == hash)?;
            Some((*member, payment.bill.statement.total_msat().unwrap_or(0)))
        })
    }

    /// Whether an invoice is the creditor's own, is for `msat`, does not expire too late, and has a
    /// new hash (D4).
    fn accepts_invoice(&self, from: NodeKey, msat: u64, terms: &InvoiceTerms, now_ms: u64) -> bool {
        let latest_s = (now_ms / 1_000).saturating_add(u64::from(2 * INVOICE_EXPIRY_S));
        (terms.payee == from || planted(Mutant::AnyPayee))
            && terms.amount_msat == msat
            && terms.unused
            && terms.expires_s <= latest_s
            && self.paying(terms.hash).is_none()
    }

    /// The items of a statement that differ from our account with its sender.
    fn mismatched_items(
        &self,
        from: NodeKey,
        statement: &Statement,
        account: &Account,
    ) -> Vec<(CycleId, i64)> {
        // After we have written off an account, its member may return and bill all of it. We do not
        // dispute our old debts, as long as our old claims come with them and offset them.
        let written_off = self.state.written_off.get(&from).cloned().unwrap_or_default();
        let unbooked = statement.items.iter().filter(|(id, _)| !account.items.contains_key(id));
        let is_offset = unbooked.map(|(_, msat)| i128::from(*msat)).sum::<i128>() <= 0;

        let mismatched = statement.items.iter().filter(|(id, msat)| match account.items.get(id) {
            Some(item) => item.msat.checked_neg() != Some(*msat),
            None => {
                let is_written_off =
                    is_offset && written_off.contains(&(*id, msat.saturating_neg()));
                *msat > 0 && !is_written_off && !planted(Mutant::PayUnknownItems)
            }
        });
        mismatched.copied().collect()
    }

    /// Whether we may pay a statement. If it leaves out what the member owes us, paying it raises
    /// the member's net debt, which must stay within its credit limit (D4).
    fn may_pay(&self, member: NodeKey, account: &Account, clears: &[CycleId]) -> bool {
        let more_msat = account.at_risk_without(clears).saturating_sub(account.at_risk_msat());
        self.has_credit(&self.at_risk(), member, more_msat)
    }
}

impl Turn<'_> {
    /// Checks a statement, and pays or disputes it. One that we cannot judge yet gets no answer;
    /// the creditor sends it again (D4).
    pub(super) fn statement(&mut self, from: NodeKey, statement: Statement, terms: &InvoiceTerms) {
        // Ignore a statement that we have just paid. The creditor repeats it until it sees the
        // payment, and `terms` may be too old to show that the hash is used.
        if self.member.last_paid.get(&from) == Some(&terms.hash) {
            return;
        }

        let account = self.member.state.accounts.get(&from).cloned().unwrap_or_default();
        let ids: BTreeSet<CycleId> = statement.items.iter().map(|(id, _)| *id).collect();
        // A statement is ignored if it lists a cycle twice, if one of its cycles is still open, or
        // while we are paying another.
        let total_msat = statement.total_msat().filter(|_| ids.len() == statement.items.len());
        let has_open_cycle = ids.iter().any(|id| self.member.state.open.contains_key(id));
        let is_paying = account.paying.is_some() && !planted(Mutant::PayTwice);
        let Some(total_msat) = total_msat.filter(|_| !has_open_cycle && !is_paying) else { return };

        let mismatched = self.member.mismatched_items(from, &statement, &account);
        let treatment = if mismatched.is_empty() {
            Treatment::Pay
        } else {
            self.treat_mismatch(from, &statement, &account, terms.unused.then_some(terms.hash))
        };
        if treatment == Treatment::Hold {
            return;
        }
        if treatment == Treatment::Dispute {
            let amounts = mismatched.iter().map(|(_, msat)| positive_part(*msat));
            let msat = amounts.fold(0, u64::saturating_add);
            let disputed = Bounded::first_of(mismatched.iter().map(|(id, _)| *id));
            self.send(from, Message::Unpaid(terms.hash, disputed));
            // A used hash causes no warning, because it means that we paid this statement before a
            // restart, and have cleared its items.
            if terms.unused && self.member.warned.insert(from) {
                self.event(Event::StatementRejected(from, msat));
            }
            return;
        }

        if account.issued.is_some() {
            // Both members have billed each other. The one with the larger key withdraws its own
            // statement, which setting `withdrawing` begins.
            if self.member.me > from {
                self.member.billing.entry(from).or_default().withdrawing.get_or_insert_default();
            }
            return;
        }

        if !self.member.accepts_invoice(from, total_msat, terms, self.now_ms) {
            return self.send(from, Message::Unpaid(terms.hash, Bounded::new()));
        }

        let repayment = self.member.repayments.get(&from);
        let is_pausing = repayment.is_some_and(|repayment| self.now_ms < repayment.next_ms);
        if is_pausing || signed(total_msat) < MIN_INVOICE_MSAT {
            return;
        }

        let mut clears = statement.cycles();
        clears.retain(|id| account.items.contains_key(id) || planted(Mutant::ClearsLaterItems));
        if !self.member.conditions.read_only && self.member.may_pay(from, &account, &clears) {
            let cap_msat = self.member.fee_cap_msat(from, &statement, self.now_ms);
            let budget_msat = &mut self.member.conditions.budget_msat;
            let max_fee_msat = cap_msat.min(*budget_msat);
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
        self.member.close_unverified_debt(member);
        self.member.repayments.remove(&member);
        self.member.last_paid.insert(member, hash);
        self.record(Change::Paid { member, fee_msat, at_ms: self.now_ms });
        self.event(Event::RebatePaid(member, msat, fee_msat));
    }

    pub(super) fn rebate_failed(&mut self, hash: PaymentHash) {
        let Some((member, msat)) = self.member.paying(hash) else { return };
        let repayment = self.member.repayments.entry(member).or_default();
        repayment.next_ms = retry_time_ms(self.now_ms, repayment.failures);
        repayment.failures = repayment.failures.saturating_add(1);
        self.record(Change::PaymentFailed { member });
        self.send(member, Message::Unpaid(hash, Bounded::new()));
        if self.member.warned.insert(member) {
            self.event(Event::Unroutable(member, msat));
        }
    }
}
