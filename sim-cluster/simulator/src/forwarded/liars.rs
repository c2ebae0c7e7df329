//! Dishonest members. Each runs the real protocol, and alters its output. A *statement* is a
//! creditor's bill for rebates, with an invoice.

use super::group::Seat;
use super::market::{Side, channel, peer};
use super::world::{World, index, key};
use crate::streams::happens;
use debal_protocol::cycles::{
    Attempt, Cycle, CycleId, Input, Message, Outcome, PaymentHash, Statement,
};
use debal_types::Bounded;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// The interval at which a dishonest creditor repeats an unpaid bill for a single rebate.
const REPEAT_BILL_MS: u64 = 30_000;

/// The roles in which a member cheats, and how often, per mille.
#[derive(Clone, Copy)]
pub(super) struct Cheat {
    /// A bit set of the constants below.
    roles: u8,
    per_mille: u32,
    /// Whether the member outbids all others, and never pays a cycle that it opens.
    stalls: bool,
}

/// A separate statement for a single rebate, which a dishonest creditor will send. Many small
/// invoices raise the debtor's routing fees.
pub(super) struct SingleBill {
    at_ms: u64,
    creditor: usize,
    debtor: usize,
    cycle: CycleId,
    msat: u64,
}

impl Cheat {
    pub(super) const LEADER: u8 = 1;
    const OPENER: u8 = 2;
    const CREDITOR: u8 = 4;
    const DEBTOR: u8 = 8;
    /// Holds a statement back, and later sends it with an item for a cycle that has not begun.
    const DELAYED_STATEMENT: u8 = 16;
    /// As the leader, plans a cycle with a customer's amounts.
    pub(super) const COPIER: u8 = 32;
    /// Bills each rebate separately.
    const SINGLE_BILLS: u8 = 64;

    /// Draws a non-empty set of roles, and how often the member cheats in them.
    pub(super) fn draw(rng: &mut ChaCha8Rng) -> Self {
        Self {
            roles: rng.random_range(1..128),
            stalls: happens(rng, 150),
            per_mille: [300, 700, 1_000][rng.random_range(0..3)],
        }
    }
}

impl World {
    /// Draws whether a member cheats in this role now.
    pub(super) fn cheats(&mut self, member: usize, role: u8) -> bool {
        let cheat = self.agents[member].cheat.filter(|cheat| cheat.roles & role != 0);
        cheat.is_some_and(|cheat| happens(&mut self.rng, cheat.per_mille))
    }

    pub(super) fn stalls(&self, member: usize) -> bool {
        self.agents[member].cheat.is_some_and(|cheat| cheat.stalls)
    }

    /// Whether a member bids above all others. The highest bidder opens a cycle, and two kinds of
    /// cheat depend on that: never paying the cycle, and billing each rebate separately.
    pub(super) fn outbids(&self, member: usize) -> bool {
        let cheat = self.agents[member].cheat;
        cheat.is_some_and(|cheat| cheat.stalls || cheat.roles & Cheat::SINGLE_BILLS != 0)
    }

    /// Lets a dishonest opener schedule a separate bill for each rebate of a cycle, for a time when
    /// the debtor has booked it.
    pub(super) fn plan_single_bills(&mut self, creditor: usize, attempt: &Attempt) {
        if !attempt.is_opener() || !self.cheats(creditor, Cheat::SINGLE_BILLS) {
            return;
        }
        for party in attempt.cycle.forwarders() {
            let Some(debtor) = index(party.node) else { continue };
            let at_ms = self.now_ms + self.rng.random_range(4_000..60_000);
            let msat = attempt.cycle.rebate_msat(party);
            self.single_bills.push(SingleBill { at_ms, creditor, debtor, cycle: attempt.id, msat });
        }
    }

    /// Sends the single bills that are due. Each is repeated until it is paid, because a debtor
    /// ignores statements while it pays one.
    pub(super) fn send_single_bills(&mut self) {
        for bill in std::mem::take(&mut self.single_bills) {
            if !self.is_market_open() || self.truth.is_cleared(bill.debtor, bill.cycle) {
                continue;
            }
            if bill.at_ms > self.now_ms {
                self.single_bills.push(bill);
                continue;
            }

            self.log_event(bill.creditor, "lie: creditor bills one rebate");
            let (_, invoice) = self.create_invoice(key(bill.creditor), bill.msat);
            let item = (bill.cycle, i64::try_from(bill.msat).unwrap_or(0));
            self.statement_arrived(bill.creditor, bill.debtor, Statement::new([item], &invoice));
            self.single_bills.push(SingleBill { at_ms: self.now_ms + REPEAT_BILL_MS, ..bill });
        }
    }

    /// Lets a dishonest opener report a success for a payment that it has not made as agreed, or
    /// hide a real success. Returns whether the opener has cheated.
    pub(super) fn open_dishonestly(&mut self, opener: usize, id: CycleId, cycle: &Cycle) -> bool {
        // This cycle copies a customer's amounts, so the customer's forward stands in for it.
        if self.copies.contains(cycle) {
            self.apply_input(opener, Input::CycleEnded(id, Outcome::Committed));
            return true;
        }
        if self.stalls(opener) {
            self.log_event(opener, "lie: opener outbids and never pays");
            self.open_without_paying(opener, id);
            return true;
        }
        if !self.cheats(opener, Cheat::OPENER) {
            return false;
        }

        let (lie, payment_count, incoming_side) = match self.rng.random_range(0..4) {
            0 => ("lie: opener sends nothing", 0, Side::In),
            1 => ("lie: opener uses other channels", 1, Side::Other),
            2 => ("lie: opener pays twice", 2, Side::In),
            _ => ("lie: opener reports a failure and bills", 1, Side::In),
        };
        self.log_event(opener, lie);
        if lie.ends_with("bills") {
            let refused = debal_protocol::cycles::Refusal::Unavailable;
            self.send(
                Seat { member: opener, group: 0 },
                None,
                Message::Report(id, Outcome::Refused { node: key(opener), reason: refused }),
            );
        }
        (0..payment_count).for_each(|_| self.settle(cycle, incoming_side));
        self.apply_input(opener, Input::CycleEnded(id, Outcome::Committed));
        true
    }

    /// Returns the messages that are really sent in place of `message`. A dishonest creditor may
    /// hold a statement back, or send a forged one before the true one.
    pub(super) fn tamper(
        &mut self,
        from: usize,
        to: Option<usize>,
        message: Message,
    ) -> Vec<Message> {
        let is_withheld = to.is_some_and(|to| {
            self.cheats(from, Cheat::DELAYED_STATEMENT)
                && self.withhold_statement(from, to, &message)
        });
        if is_withheld {
            return Vec::new();
        }

        let (Message::Statement(statement), Some(to)) = (&message, to) else {
            return vec![message];
        };
        if !self.cheats(from, Cheat::CREDITOR) {
            return vec![message];
        }

        let mut items = statement.items.to_vec();
        let mut payee = key(from);
        let mut extra_msat = 0;
        let lie = match self.rng.random_range(0..7) {
            0 => {
                items.iter_mut().for_each(|(_, msat)| *msat += 5_000);
                "lie: creditor raises the rebates"
            }
            1 => {
                let others =
                    self.cycles.keys().filter(|id| items.iter().all(|(billed, _)| billed != *id));
                let invented: Vec<_> = others.take(2).map(|id| (*id, 300_000)).collect();
                items.extend(invented);
                "lie: creditor invents rebates"
            }
            2 => {
                items.extend(self.truth.paid_items(to, from));
                "lie: creditor bills paid rebates again"
            }
            3 => {
                payee = peer(channel(from, Side::Other));
                "lie: creditor names another payee"
            }
            4 => {
                items.retain(|(_, msat)| *msat > 0);
                "lie: creditor omits its own debts"
            }
            5 => {
                extra_msat = 50_000;
                "lie: creditor inflates the invoice"
            }
            _ => "lie: creditor sends a second invoice",
        };

        self.log_event(from, lie);
        let no_invoice = "";
        let msat = Statement::new(items.clone(), no_invoice).total_msat().unwrap_or(1) + extra_msat;
        let (_, invoice) = self.create_invoice(payee, msat);
        let forged = Statement::new(items, &invoice);
        vec![Message::Statement(forged), message]
    }

    /// Holds a creditor's statement back until the creditor consents to one of the debtor's cycles,
    /// and then sends it with an item for that cycle. Returns whether `message` is held back.
    fn withhold_statement(&mut self, from: usize, to: usize, message: &Message) -> bool {
        match message {
            Message::Statement(statement) => {
                _ = self.held_back.insert((from, to), statement.clone())
            }
            Message::Consent(consent) => {
                let Some(held) = self.held_back.remove(&(from, to)) else { return false };
                self.log_event(from, "lie: creditor names a cycle that has not begun");
                let items = held.items.iter().copied().chain([(consent.cycle, -1)]);
                let msat = held.total_msat().unwrap_or(1) - 1;
                let (_, invoice) = self.create_invoice(key(from), msat);
                self.statement_arrived(from, to, Statement::new(items, &invoice));
            }
            _ => {}
        }
        matches!(message, Message::Statement(_))
    }

    /// Lets a dishonest debtor ignore a statement, or dispute all of it. Returns whether it has
    /// done so.
    pub(super) fn refuses_statement(
        &mut self,
        debtor: usize,
        creditor: usize,
        statement: &Statement,
        hash: PaymentHash,
    ) -> bool {
        if !self.cheats(debtor, Cheat::DEBTOR) {
            return false;
        }
        if self.rng.random() {
            self.log_event(debtor, "lie: debtor disputes everything");
            let all = Bounded::first_of(statement.items.iter().map(|(id, _)| *id));
            self.send(
                Seat { member: debtor, group: 0 },
                Some(creditor),
                Message::Unpaid(hash, all),
            );
        } else {
            self.count("lie: debtor ignores a statement");
        }
        true
    }
}
