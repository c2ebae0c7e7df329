//! The creditor's side of an account: statements, disputes and write-offs (D3, D6).
//!
//! A *statement* lists the rebates that a member owes us, with one invoice for their sum. It is
//! drafted when it is due, issued once the node has made the invoice, and sent repeatedly until it
//! is paid or withdrawn.

use super::paying::Repayment;
use super::view::positive_part;
use super::{Event, Member, Turn};
use crate::cycles::PaymentHash;
use crate::cycles::account::{Account, Bill, MIN_INVOICE_MSAT, SMALL_MSAT, sum};
use crate::cycles::limits::{ACCOUNT_ITEMS, DUE_AFTER_MS, INVOICE_BYTES};
use crate::cycles::message::{Message, Statement};
use crate::cycles::plan::CycleId;
use crate::cycles::state::Change;
use debal_types::NodeKey;

/// The first pause before a statement is sent again or replaced. It doubles each time.
const RETRY_MS: u64 = 2_000;
const RETRY_MAX_MS: u64 = 1_800_000;
/// The age at which an unpaid statement is replaced, if the account has changed.
const STALE_MS: u64 = 60_000;

/// The progress of billing one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Billing {
    /// A statement that waits for its invoice.
    pub(super) draft: Option<Statement>,
    /// The cycles that the debtor disputes; `Some` while the statement is being withdrawn.
    pub(super) withdrawing: Option<Vec<CycleId>>,
    /// Whether the operator or the debtor has requested a statement.
    requested: bool,
    /// The time to resend the statement, or to make the next one.
    next_ms: u64,
    /// How often this statement was sent. Each time doubles the pause before it is sent again.
    sendings: u32,
    /// How many statements were withdrawn unpaid. Each doubles the pause before the next one.
    failures: u32,
    overdue: bool,
}

/// The time of the next attempt, with exponential back-off.
pub(super) fn retry_time_ms(now_ms: u64, doublings: u32) -> u64 {
    let pause_ms = RETRY_MS.saturating_mul(2_u64.saturating_pow(doublings));
    now_ms.saturating_add(pause_ms.min(RETRY_MAX_MS))
}

impl Member {
    /// Whether a statement is due (D3).
    fn is_due(&self, member: NodeKey, account: &Account, now_ms: u64) -> bool {
        let net_msat = account.net_msat();
        let is_old =
            account.oldest_ms().is_some_and(|ms| now_ms.saturating_sub(ms) >= DUE_AFTER_MS);
        // Many small claims can together use up the total credit that we grant. Once they use half
        // of it, the largest is billed.
        let is_largest_of_many = || {
            let accounts = self.state.accounts.iter();
            let all_msat =
                accounts.clone().map(|(_, account)| positive_part(account.at_risk_msat()));
            let billable = accounts.filter(|(key, account)| {
                self.conditions.online.contains(key) && account.billed_ms.is_none()
            });
            all_msat.fold(0, u64::saturating_add) >= self.limits.total_msat / 2
                && billable.map(|(_, account)| account.net_msat()).max() == Some(net_msat)
        };

        let is_urgent = account.billed_ms.is_some()
            || account.items.len() >= ACCOUNT_ITEMS / 2
            || positive_part(account.at_risk_msat()) >= self.limits.per_member_msat / 2
            || self.billing.get(&member).is_some_and(|billing| billing.requested);
        net_msat >= MIN_INVOICE_MSAT
            && (is_urgent || (net_msat >= SMALL_MSAT && (is_old || is_largest_of_many())))
    }

    /// The debtor and the bill of our open invoice with this hash.
    fn issued(&self, hash: PaymentHash) -> Option<(NodeKey, &Bill)> {
        let accounts = self.state.accounts.iter();
        let mut bills =
            accounts.filter_map(|(key, account)| Some(*key).zip(account.issued.as_ref()));
        bills.find(|(_, bill)| bill.hash == hash)
    }
}

impl Turn<'_> {
    /// Closes the small accounts that have long been inactive (D8).
    pub(super) fn expire_accounts(&mut self) {
        let accounts = self.member.state.accounts.iter();
        let expired = accounts.filter(|(_, account)| account.has_expired(self.now_ms));
        let expired: Vec<_> = expired.map(|(key, account)| (*key, account.net_msat())).collect();
        for (member, net_msat) in expired {
            self.record(Change::Expired { member });
            if net_msat > 0 {
                self.event(Event::WrittenOff(member, net_msat));
            }
        }

        let Member { repayments, state, .. } = &mut *self.member;
        repayments.retain(|member, _| state.accounts.contains_key(member));
    }

    /// Drafts the statements that are due, resends or withdraws the open ones, and reports accounts
    /// that have become overdue.
    pub(super) fn drive_billing(&mut self) {
        let now_ms = self.now_ms;
        let member = &mut *self.member;
        member.billing.retain(|key, _| member.state.accounts.contains_key(key));

        let mut resend = Vec::new();
        let mut overdue = Vec::new();
        for (key, account) in &member.state.accounts {
            let is_due = account.paying.is_none() && member.is_due(*key, account, now_ms);
            let billing = member.billing.entry(*key).or_default();
            let may_send = now_ms >= billing.next_ms && member.conditions.online.contains(key);

            let was_overdue = std::mem::replace(&mut billing.overdue, account.is_overdue(now_ms));
            overdue.extend((billing.overdue && !was_overdue).then(|| (*key, account.net_msat())));

            let Some(bill) = &account.issued else {
                if is_due && may_send && billing.draft.is_none() && !member.conditions.read_only {
                    billing.draft = Some(Statement::new(account.undisputed(), ""));
                }
                continue;
            };

            let has_changed = !account.undisputed().eq(bill.statement.items.iter().copied());
            if has_changed && now_ms.saturating_sub(bill.at_ms) >= STALE_MS {
                // This begins to withdraw the outdated statement, with no cycle disputed.
                billing.withdrawing.get_or_insert_default();
            }
            if may_send && billing.withdrawing.is_none() {
                billing.next_ms = retry_time_ms(now_ms, billing.sendings);
                billing.sendings = billing.sendings.saturating_add(1);
                resend.push((*key, bill.statement.clone()));
            }
        }

        resend.into_iter().for_each(|(to, statement)| self.send(to, Message::Statement(statement)));
        overdue
            .into_iter()
            .for_each(|(key, msat)| self.event(Event::Overdue(key, positive_part(msat))));
    }

    /// Issues the draft with its invoice. If the draft is outdated, the invoice is simply dropped:
    /// nobody has seen it, and it will expire.
    pub(super) fn issue(&mut self, member: NodeKey, hash: PaymentHash, invoice: &str) {
        let Some(billing) = self.member.billing.get_mut(&member) else { return };
        let Some(draft) = billing.draft.take() else { return };
        let Some(account) = self.member.state.accounts.get(&member) else { return };

        let is_current = draft.items.iter().all(|(id, _)| account.items.contains_key(id));
        if invoice.len() > INVOICE_BYTES {
            billing.next_ms = self.now_ms.saturating_add(RETRY_MAX_MS);
        } else if is_current && account.issued.is_none() && account.paying.is_none() {
            billing.next_ms = 0;
            billing.sendings = 0;
            billing.requested = false;

            let statement = Statement::new(draft.items.iter().copied(), invoice);
            self.record(Change::Issued {
                member,
                bill: Bill { statement, hash, at_ms: self.now_ms },
            });
            self.drive_billing();
        }
    }

    pub(super) fn invoice_paid(&mut self, hash: PaymentHash) {
        let Some((member, bill)) = self.member.issued(hash) else { return };
        let msat = bill.statement.total_msat().unwrap_or(0);
        self.member.billing.remove(&member);
        self.record(Change::Received { member });
        self.event(Event::RebateReceived(member, msat));
    }

    /// Withdraws a statement whose invoice was cancelled. The debtor's dispute is recorded only now
    /// that the invoice is known to be unpaid. A debtor that has paid no longer has the items, and
    /// would dispute them too.
    pub(super) fn invoice_cancelled(&mut self, hash: PaymentHash) {
        let Some((member, bill)) = self.member.issued(hash) else { return };
        let items = bill.statement.items.clone();

        let billing = self.member.billing.entry(member).or_default();
        let disputed_ids = billing.withdrawing.take().unwrap_or_default();
        billing.next_ms = retry_time_ms(self.now_ms, billing.failures);
        billing.failures = billing.failures.saturating_add(1);

        let claims = items.iter().filter(|(id, msat)| *msat > 0 && disputed_ids.contains(id));
        let msat =
            claims.clone().map(|(_, msat)| positive_part(*msat)).fold(0, u64::saturating_add);
        self.record(Change::Withdrawn { member, disputed: claims.map(|(id, _)| *id).collect() });
        if msat > 0 {
            self.event(Event::Disputed(member, msat));
        }
    }

    /// Begins to withdraw a statement that its debtor has refused or failed to pay.
    pub(super) fn unpaid(&mut self, from: NodeKey, hash: PaymentHash, disputed: Vec<CycleId>) {
        if self.member.issued(hash).is_some_and(|(member, _)| member == from) {
            self.member.billing.entry(from).or_default().withdrawing = Some(disputed);
        }
    }

    pub(super) fn statement_requested(&mut self, from: NodeKey) {
        if self.member.state.accounts.contains_key(&from) {
            self.member.billing.entry(from).or_default().requested = true;
        }
    }

    /// Bills our debtors now, and requests a statement from each creditor.
    pub(super) fn settle_all(&mut self) {
        let accounts = self.member.state.accounts.iter();
        let nets: Vec<_> = accounts.map(|(key, account)| (*key, account.net_msat())).collect();
        for (member, net_msat) in nets {
            let billing = self.member.billing.entry(member).or_default();
            billing.requested = net_msat > 0;
            billing.next_ms = 0;
            if net_msat < 0 {
                self.member.repayments.insert(member, Repayment::requested());
                self.send(member, Message::RequestStatement);
            }
        }
        self.drive_billing();
    }

    /// Gives up the disputed and overdue claims on a member. Nothing else frees the credit of a
    /// debt that is never paid (D6).
    pub(super) fn write_off(&mut self, member: NodeKey) {
        let Some(account) = self.member.state.accounts.get(&member) else { return };
        let overdue = account.is_overdue(self.now_ms) && account.paying.is_none();
        let (given_up, mut debts): (Vec<_>, Vec<_>) =
            account.items.iter().partition(|(_, item)| item.disputed || overdue);
        let mut cycles: Vec<CycleId> = given_up.iter().map(|(id, _)| **id).collect();
        let mut msat = sum(given_up.into_iter().map(|(_, item)| item));

        // We let claims exceed the credit limit only because we owed the member too. So our debts
        // are written off as well, the largest first, until the loss is within that limit.
        debts.retain(|(id, item)| item.msat < 0 && !account.being_paid().contains(id));
        debts.sort_by_key(|(_, item)| item.msat);
        for (id, debt) in debts {
            if positive_part(msat) > self.member.limits.per_member_msat {
                cycles.push(*id);
                msat = msat.saturating_add(debt.msat);
            }
        }

        if !cycles.is_empty() {
            self.record(Change::WrittenOff { member, cycles });
            self.event(Event::WrittenOff(member, msat));
        }
    }
}
