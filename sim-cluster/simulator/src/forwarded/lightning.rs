//! A model of the members' Lightning nodes, and of the cycles and rebates that they pay. It serves
//! two scenarios: the *rings*, with real channel balances, and the *market*, in which cycles move
//! no balance.

use super::loans::CAPACITY_SAT;
use super::market::{Side, channel, peer};
use super::world::{World, index, key};
use crate::streams::happens;
use debal_protocol::cycles::limits::{ARRIVE_WITHIN_MS, INVOICE_EXPIRY_S};
use debal_protocol::cycles::{
    ChannelState, Cycle, CycleId, Forward, Hop, HopFailure, Input, InvoiceTerms, NodeState,
    Outcome, PaymentHash, Statement, Task,
};
use debal_types::NodeKey;
use rand::RngExt;
use std::collections::BTreeMap;
use std::ops::Range;

const ROLLED_BACK: Outcome = Outcome::RolledBack { hop: 1, failure: HopFailure::Liquidity };
/// The block height that every node reports.
const HEIGHT: u32 = 800_000;

#[derive(Default)]
pub(super) struct Node {
    pub(super) forwards: Vec<Forward>,
    htlcs: Vec<Htlc>,
}

/// A cycle's HTLC that a node has passed on.
struct Htlc {
    hop: Hop,
    pending_ms: Range<u64>,
}

/// A cycle's payment in flight.
struct Payment {
    opener: usize,
    /// The opener's number of starts when it sent the payment. A restart loses the preimage.
    opener_starts: u32,
    deadline_ms: u64,
    sent_ms: u64,
    /// The time at which it fails, or returns to the opener.
    ends_ms: u64,
    fails: bool,
    /// The time at which it reaches each party.
    reaches_ms: Vec<u64>,
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy)]
struct RebatePayment {
    ends_ms: u64,
    fee_msat: u64,
    /// `None` while it is in flight.
    succeeded: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum InvoiceStatus {
    Open,
    Paid,
    Cancelled,
}

pub(super) struct Invoice {
    pub(super) payee: NodeKey,
    pub(super) msat: u64,
    expires_ms: u64,
    status: InvoiceStatus,
}

struct SettlingForward {
    at_ms: u64,
    member: usize,
    forward: Forward,
}

#[derive(Default)]
pub(super) struct Lightning {
    payments: BTreeMap<CycleId, Payment>,
    /// The time until which a slow hop holds every cycle.
    pub(super) held_until_ms: u64,
    /// Forwards that are not yet in their nodes' histories. A node further on may delay them, by
    /// withholding the preimage.
    settling: Vec<SettlingForward>,
    pub(super) invoices: BTreeMap<PaymentHash, Invoice>,
    /// Keyed by payer and payment hash.
    rebates: BTreeMap<(usize, PaymentHash), RebatePayment>,
}

/// The payment hash of a simulated invoice, whose text is that hash in hex.
fn hash_of(invoice: &str) -> Option<PaymentHash> {
    blake3::Hash::from_hex(invoice).ok().map(Into::into)
}

impl World {
    /// Gives a member's agent a reading of its node: the channels, their pending HTLCs, and the
    /// recent forwards.
    pub(super) fn read_node(&mut self, member: usize) {
        let agent = &self.agents[member];
        let now_ms = self.now_ms;
        let state = |side| {
            let id = channel(member, side);
            ChannelState::new(id, peer(id), CAPACITY_SAT, self.local_sat(member, side))
        };
        let mut channels = match &self.rings {
            Some(rings) => rings.channels.of_node(member),
            None => [Side::In, Side::Out, Side::Other].map(state).into(),
        };
        // In the market, the second channel is the outgoing one.
        channels[1].pending_sat.extend(self.pending_customers_sat(member));

        let pending = agent.node.htlcs.iter().filter(|htlc| htlc.pending_ms.contains(&now_ms));
        for Htlc { hop, .. } in pending {
            let id = self.local_channel_id(hop.channel);
            if let Some(channel) = channels.iter_mut().find(|channel| channel.id == id) {
                channel.pending_sat.push(hop.amount_msat / 1_000);
            }
        }

        // The node's clock is the world's, so it differs from its agent's.
        let since_ms = agent.member.forwards_since_ms(self.clock_ms(member));
        let forwards = agent.node.forwards.iter().filter(|forward| forward.settled_ms >= since_ms);
        let node = NodeState::new(HEIGHT, channels, forwards.copied().collect());
        self.apply_input(member, Input::Node(node));
    }

    /// Sends a cycle's payment. A hop may hold it, on its way out or on its way back.
    pub(super) fn send_cycle(&mut self, opener: usize, id: CycleId, deadline_ms: u64) {
        let Some(cycle) = self.cycles.get(&id).cloned() else { return };
        if self.open_dishonestly(opener, id, &cycle) {
            return;
        }
        if let Err(outcome) = self.lock_cycle(id, &cycle) {
            return self.apply_input(opener, Input::CycleEnded(id, outcome));
        }

        let is_stuck = happens(&mut self.rng, self.faults.held);
        let held_ms = self.rng.random_range(1_000..if is_stuck { 250_000 } else { 4_000 });
        let held_ms = held_ms.max(self.lightning.held_until_ms.saturating_sub(self.now_ms));

        // The parties up to the holder see the payment at once, and the others after the delay.
        let holder = self.rng.random_range(0..cycle.parties.len());
        let sent_ms = self.now_ms;
        let arrival_ms = |position| if position <= holder { sent_ms } else { sent_ms + held_ms };

        let payment = Payment {
            opener,
            opener_starts: self.agents[opener].starts,
            deadline_ms: deadline_ms - self.agents[opener].skew_ms,
            sent_ms,
            ends_ms: sent_ms + held_ms,
            fails: happens(&mut self.rng, self.faults.failed),
            reaches_ms: (0..cycle.parties.len()).map(arrival_ms).collect(),
            outcome: None,
        };

        for (party, from_ms) in cycle.parties.iter().zip(&payment.reaches_ms).skip(1) {
            let Some(member) = index(party.node) else { continue };
            let hop = cycle.hops[usize::from(party.hop)];
            let pending_ms = *from_ms..payment.ends_ms + 2_000;
            self.agents[member].node.htlcs.push(Htlc { hop, pending_ms });
        }
        self.lightning.payments.insert(id, payment);
    }

    /// The opener sends nothing, and reports a failure as late as it can.
    pub(super) fn open_without_paying(&mut self, opener: usize, id: CycleId) {
        let payment = Payment {
            opener,
            opener_starts: self.agents[opener].starts,
            deadline_ms: 0,
            sent_ms: self.now_ms,
            ends_ms: self.now_ms + 100_000,
            fails: true,
            reaches_ms: Vec::new(),
            outcome: None,
        };
        self.lightning.payments.insert(id, payment);
    }

    /// Records the forward at each forwarding member's node, except where colluding hops skip the
    /// node, or its history loses the forward.
    pub(super) fn settle(&mut self, cycle: &Cycle, incoming_side: Side) {
        // The preimage travels backwards, so a delay also affects all earlier forwarders.
        let mut at_ms = self.now_ms;
        for party in cycle.forwarders().collect::<Vec<_>>().into_iter().rev() {
            let Some((member, (into, out))) = index(party.node).zip(cycle.hops_of(party)) else {
                continue;
            };
            if happens(&mut self.rng, self.faults.withheld) {
                at_ms += self.rng.random_range(0..150_000);
            }
            let htlc = Htlc { hop: *out, pending_ms: self.now_ms..at_ms + 2_000 };
            self.agents[member].node.htlcs.push(htlc);

            if happens(&mut self.rng, self.faults.forward_lost) {
                self.log_event(member, "forward skipped or lost");
                continue;
            }

            self.truth.record_debt(member, cycle);
            let incoming = if matches!(incoming_side, Side::In) {
                into.channel
            } else {
                channel(member, incoming_side)
            };
            let channels = [incoming, out.channel].map(|id| self.local_channel_id(id));
            let forward = Forward::new(channels, [into.amount_msat, out.amount_msat], at_ms);
            self.lightning.settling.push(SettlingForward { at_ms, member, forward });
        }
    }

    /// Ends the cycles, forwards and rebates whose time has come.
    pub(super) fn tick_payments(&mut self) {
        let now_ms = self.now_ms;
        let open = self.lightning.payments.iter().filter(|(_, payment)| payment.outcome.is_none());
        for id in open.map(|(id, _)| *id).collect::<Vec<_>>() {
            let payment = &self.lightning.payments[&id];
            if payment.ends_ms > now_ms {
                continue;
            }

            let cycle = self.cycles[&id].clone();
            let opener = payment.opener;
            let has_preimage = self.agents[opener].starts == payment.opener_starts;
            let in_time = now_ms <= payment.deadline_ms.min(payment.sent_ms + ARRIVE_WITHIN_MS);
            let outcome = if has_preimage && in_time && !payment.fails {
                Outcome::Committed
            } else {
                ROLLED_BACK
            };

            self.lightning.payments.entry(id).and_modify(|payment| payment.outcome = Some(outcome));
            self.unlock_cycle(id, outcome == Outcome::Committed);
            if outcome == Outcome::Committed {
                self.truth.record_opened_cycle(opener, &cycle);
                self.settle(&cycle, Side::In);
            }
        }

        for settling in std::mem::take(&mut self.lightning.settling) {
            if settling.at_ms > now_ms {
                self.lightning.settling.push(settling);
            } else {
                let SettlingForward { member, forward, .. } = settling;
                self.truth.record_forward(member, &forward);
                self.agents[member].node.forwards.push(forward);
            }
        }
        self.tick_rebates();
    }

    /// Ends the rebate payments that are due. One succeeds if it finds a route, and its invoice is
    /// still open.
    fn tick_rebates(&mut self) {
        let now_ms = self.now_ms;
        let rebates = self.lightning.rebates.iter();
        let due =
            rebates.filter(|(_, rebate)| rebate.succeeded.is_none() && rebate.ends_ms <= now_ms);
        let due: Vec<_> = due.map(|(key, rebate)| (*key, rebate.fee_msat)).collect();

        for ((payer, hash), fee_msat) in due {
            let routed = !happens(&mut self.rng, self.faults.unroutable);
            let invoice = self.lightning.invoices.get_mut(&hash);
            let open = invoice.filter(|invoice| {
                routed && invoice.status == InvoiceStatus::Open && now_ms < invoice.expires_ms
            });
            let paid = open.map(|invoice| invoice.status = InvoiceStatus::Paid).is_some();
            self.lightning
                .rebates
                .entry((payer, hash))
                .and_modify(|rebate| rebate.succeeded = Some(paid));
            if paid {
                self.audit_payment(payer, hash, fee_msat);
            }
        }
    }

    /// Creates an invoice, and returns its payment hash and its text.
    pub(super) fn create_invoice(&mut self, payee: NodeKey, msat: u64) -> (PaymentHash, String) {
        let hash: PaymentHash = self.rng.random();
        let expires_ms = self.now_ms + u64::from(INVOICE_EXPIRY_S) * 1_000;
        self.lightning
            .invoices
            .insert(hash, Invoice { payee, msat, expires_ms, status: InvoiceStatus::Open });
        (hash, blake3::Hash::from(hash).to_hex().to_string())
    }

    /// Gives a debtor a statement with the terms of its invoice, unless the debtor dishonestly
    /// refuses it.
    pub(super) fn statement_arrived(&mut self, from: usize, to: usize, statement: Statement) {
        let Some(hash) = hash_of(statement.invoice()) else { return };
        let Some(invoice) = self.lightning.invoices.get(&hash) else { return };
        let mut terms =
            InvoiceTerms::new(invoice.payee, hash, invoice.msat, invoice.expires_ms / 1_000);
        terms.unused =
            invoice.payee != key(to) && !self.lightning.rebates.contains_key(&(to, hash));
        if !self.refuses_statement(to, from, &statement, hash) {
            self.truth.record_statement(hash, from, &statement);
            self.apply_input(to, Input::Statement(key(from), statement, terms));
        }
    }

    /// Executes the tasks that a member has for its node, and gives it the results.
    pub(super) fn run_tasks(&mut self, member: usize) {
        let tasks =
            if self.is_up(member) { self.agents[member].member.tasks() } else { Vec::new() };
        for task in tasks {
            match self.run_task(member, &task) {
                Some(input @ Input::RebatePaid(hash, _)) if self.is_up(member) => {
                    let before_msat = self.booked_msat(member);
                    self.apply_input(member, input);
                    self.audit_clearing(member, hash, before_msat);
                }
                Some(input) => self.apply_input(member, input),
                None => {}
            }
        }
    }

    /// Starts or polls a task. Returns `None` while it has no result.
    fn run_task(&mut self, member: usize, task: &Task) -> Option<Input> {
        let now_ms = self.now_ms;
        match *task {
            Task::ResolveCycle(id, _) => {
                let Some(payment) = self.lightning.payments.get(&id) else {
                    return Some(Input::CycleEnded(id, ROLLED_BACK));
                };
                let stuck = (now_ms > payment.sent_ms + ARRIVE_WITHIN_MS).then_some(Outcome::Stuck);
                payment.outcome.or(stuck).map(|outcome| Input::CycleEnded(id, outcome))
            }
            Task::CreateInvoice(debtor, msat) => {
                let (hash, invoice) = self.create_invoice(key(member), msat);
                Some(Input::InvoiceCreated(debtor, hash, invoice))
            }
            Task::WatchInvoice(hash) | Task::CancelInvoice(hash) => {
                let invoice = self.lightning.invoices.get_mut(&hash)?;
                let ends = matches!(task, Task::CancelInvoice(_)) || invoice.expires_ms <= now_ms;
                if ends && invoice.status == InvoiceStatus::Open {
                    invoice.status = InvoiceStatus::Cancelled;
                }
                match invoice.status {
                    InvoiceStatus::Open => None,
                    InvoiceStatus::Paid => Some(Input::InvoicePaid(hash)),
                    InvoiceStatus::Cancelled => Some(Input::InvoiceCancelled(hash)),
                }
            }
            Task::PayInvoice { hash, max_fee_msat, .. } => {
                // A dishonest creditor holds the payment, and takes the whole fee limit.
                let payee = index(self.lightning.invoices.get(&hash)?.payee);
                let held = payee.is_some_and(|payee| self.agents[payee].cheat.is_some());
                let rng = &mut self.rng;
                let max_delay_ms = if held { 90_000 } else { 12_000 };
                let new_payment = || RebatePayment {
                    ends_ms: now_ms + rng.random_range(0..max_delay_ms),
                    fee_msat: if held { max_fee_msat } else { rng.random_range(0..=max_fee_msat) },
                    succeeded: None,
                };

                let RebatePayment { fee_msat, succeeded, .. } =
                    *self.lightning.rebates.entry((member, hash)).or_insert_with(new_payment);
                Some(if succeeded? {
                    Input::RebatePaid(hash, fee_msat)
                } else {
                    Input::RebateFailed(hash)
                })
            }
        }
    }
}
