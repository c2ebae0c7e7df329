//! The inputs, effects and events of a [`Member`](super::Member).
//!
//! A *statement* is a bill for rebates, with one invoice for their sum. A *claim* is a rebate that
//! another member owes us.

use crate::cycles::PaymentHash;
use crate::cycles::conduct::Suspension;
use crate::cycles::message::{Message, Statement};
use crate::cycles::node::NodeState;
use crate::cycles::plan::{Cycle, CycleId, Plan};
use crate::cycles::report::Outcome;
use crate::cycles::state::{Attempt, Record};
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// The most that other members may owe this one, cycles in flight included (D2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreditLimits {
    /// Any one member.
    pub per_member_msat: u64,
    /// All together.
    pub total_msat: u64,
}

impl Default for CreditLimits {
    fn default() -> Self {
        Self { per_member_msat: 2_000_000, total_msat: 10_000_000 }
    }
}

/// The inputs that change between two passes of the liquidity manager. The default allows only free
/// cycles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The remaining fee budget, after [`crate::cycles::Member::spent_msat`]. The member lowers it
    /// as it reserves.
    pub budget_msat: u64,
    /// The peers whose channels are being refilled by other means than cycles.
    pub busy: BTreeSet<NodeKey>,
    /// Whether no new cycle may begin.
    pub paused: bool,
    /// Whether invoices for rebates may be neither created nor paid.
    pub read_only: bool,
    /// The members that are online, and the former members that a statement can reach (D9).
    pub online: BTreeSet<NodeKey>,
    /// The remainder of the payback limit. The member lowers it as it reserves.
    pub payback: PaybackRoom,
    /// Whether the node has recently lost an earlier journal (D10).
    pub has_lost_records: bool,
    /// The members to which this agent has no connection of its own (F11).
    pub disconnected: BTreeSet<NodeKey>,
    /// Whether we open cycles but forward none, because the routing fees for paying rebates have
    /// passed their limit. The offers show that only after the next pass (L8).
    pub opens_only: bool,
    /// Whether the journal must name the group of each cycle (M1).
    pub has_several_groups: bool,
}

/// What is left of the payback limit: the most that further cycles may cost until forwards have
/// earned back the cost of earlier ones (F4).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PaybackRoom {
    /// The room for cycles into each peer's channels. Other peers have no limit.
    pub by_peer_msat: BTreeMap<NodeKey, u64>,
    /// The room for all of those peers together.
    pub total_msat: u64,
}

impl PaybackRoom {
    pub(super) fn allows(&self, peer: NodeKey, cost_msat: u64) -> bool {
        let room_msat = self.by_peer_msat.get(&peer);
        room_msat.is_none_or(|room_msat| cost_msat <= self.total_msat.min(*room_msat))
    }

    pub(super) fn reserve(&mut self, peer: NodeKey, cost_msat: u64) {
        if let Some(room_msat) = self.by_peer_msat.get_mut(&peer) {
            *room_msat = room_msat.saturating_sub(cost_msat);
            self.total_msat = self.total_msat.saturating_sub(cost_msat);
        }
    }
}

/// A rebate that this member has paid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RebatePayment {
    /// The time at which the payment succeeded, in Unix milliseconds.
    pub at_ms: u64,
    /// The payment's routing fee.
    pub fee_msat: u64,
    /// The payee; `None` if the payment was journaled without it.
    pub creditor: Option<NodeKey>,
}

/// A cycle that this member opens, checked against its own graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnCycle {
    /// The node that receives each hop.
    pub nodes: Vec<NodeKey>,
    /// The hash of a fresh preimage.
    pub hash: PaymentHash,
    /// Whether the route would repeat a stuck payment of ours, so that we refuse it (F8).
    pub is_blocked: bool,
}

impl OwnCycle {
    /// A checked route.
    #[must_use]
    pub const fn new(nodes: Vec<NodeKey>, hash: PaymentHash) -> Self {
        Self { nodes, hash, is_blocked: false }
    }
}

/// A statement's invoice, as decoded by our node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvoiceTerms {
    /// The node that is paid.
    pub payee: NodeKey,
    /// The payment hash.
    pub hash: PaymentHash,
    /// The amount.
    pub amount_msat: u64,
    /// Expiry time, in Unix seconds.
    pub expires_s: u64,
    /// Whether our node has neither a payment nor an invoice with this hash.
    pub unused: bool,
}

impl InvoiceTerms {
    /// The terms of an invoice whose hash is not known to be unused.
    #[must_use]
    pub const fn new(payee: NodeKey, hash: PaymentHash, amount_msat: u64, expires_s: u64) -> Self {
        Self { payee, hash, amount_msat, expires_s, unused: false }
    }
}

/// An input of a member.
#[derive(Clone, Debug)]
pub enum Input {
    /// Time has passed. Expected about once a second.
    Tick,
    /// The node was read.
    Node(NodeState),
    /// The certified leader's plan, with those of our own cycles whose routes fit our graph. A
    /// fresh [`Input::Node`] comes before it.
    Plan(Plan, BTreeMap<CycleId, OwnCycle>),
    /// A member's message. Summaries, plans and statements are ignored here.
    Message(NodeKey, Message),
    /// A member's statement.
    Statement(NodeKey, Statement, InvoiceTerms),
    /// The result of [`Effect::Pay`] or [`Task::ResolveCycle`].
    CycleEnded(CycleId, Outcome),
    /// The result of [`Task::CreateInvoice`]: the member, the hash and the invoice.
    InvoiceCreated(NodeKey, PaymentHash, String),
    /// The invoice with this hash was paid.
    InvoicePaid(PaymentHash),
    /// The invoice with this hash was not paid, and never can be.
    InvoiceCancelled(PaymentHash),
    /// The result of [`Task::PayInvoice`]: the hash and the routing fee.
    RebatePaid(PaymentHash, u64),
    /// The payment with this hash failed, and no attempt is left that could succeed.
    RebateFailed(PaymentHash),
    /// The operator wants all accounts settled now.
    SettleAll,
    /// The operator gives up the disputed claims on a member, and all others if they are overdue.
    WriteOff(NodeKey),
}

/// An action for the caller, once the records of the same [`Step`] are on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a message to one member.
    Send(NodeKey, Message),
    /// Send a message to all.
    Publish(Message),
    /// Send the payment of a cycle, once. It must fail unless it is back by the Unix millisecond
    /// given: the other members' consents lapse after that.
    Pay(CycleId, u64),
    /// An event for the books, the estimator and the operator.
    Event(Event),
}

/// Work that the caller must have the node do. A task is derived from the state, and stays listed
/// until its result is passed in, even across a restart. So no separate recovery is needed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    /// Cancel the invoice of a cycle that we have opened, and find out how its payment ended. Skip
    /// this while the payment is still being sent.
    ResolveCycle(CycleId, PaymentHash),
    /// Create an invoice for so many msat from a member.
    CreateInvoice(NodeKey, u64),
    /// Find out whether an invoice was paid or has expired.
    WatchInvoice(PaymentHash),
    /// Cancel an invoice, unless it was paid.
    CancelInvoice(PaymentHash),
    /// Pay an invoice, or find out how its payment ended.
    PayInvoice {
        /// The payment hash.
        hash: PaymentHash,
        /// The invoice.
        invoice: String,
        /// The cap on routing fees.
        max_fee_msat: u64,
        /// Expiry time, in Unix seconds.
        expires_s: u64,
    },
}

/// A result that the member reports to its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// An opener has reported on a planned cycle; we need not be part of it.
    Reported(CycleId, Cycle, Outcome),
    /// Our own node shows that a cycle has moved our liquidity.
    Committed(Attempt),
    /// A cycle of ours has ended without moving it.
    Released(Attempt),
    /// A member has paid so many msat.
    RebateReceived(NodeKey, u64),
    /// We have paid a member so many msat, and so many for routing.
    RebatePaid(NodeKey, u64, u64),
    /// No route within the fee cap was found for so many msat that we owe a member.
    Unroutable(NodeKey, u64),
    /// A member disputes so many msat of our claims.
    Disputed(NodeKey, u64),
    /// A member bills so many msat for forwards that our node does not show.
    StatementRejected(NodeKey, u64),
    /// A member has not paid so many msat in time.
    Overdue(NodeKey, u64),
    /// A net claim of so many msat was given up, by the operator or because it has expired.
    WrittenOff(NodeKey, i64),
    /// This forwarder has published that it will not forward the cycle for its opener (F10).
    Declined(CycleId, NodeKey),
    /// A member is suspended, because it has too often caused cycles to fail that had reserved our
    /// offers.
    Suspended(Suspension),
    /// A member bills so many msat from before the journal was lost. The operator must decide.
    DebtUnverified(NodeKey, u64),
}

impl Effect {
    /// The one cycle that the effect is about, if any. Only that cycle's group may learn of it
    /// (M1).
    pub const fn cycle(&self) -> Option<CycleId> {
        match self {
            Self::Send(_, message) | Self::Publish(message) => message.cycle(),
            Self::Pay(id, _) | Self::Event(Event::Reported(id, ..) | Event::Declined(id, _)) => {
                Some(*id)
            }
            Self::Event(Event::Committed(attempt) | Event::Released(attempt)) => Some(attempt.id),
            Self::Event(_) => None,
        }
    }
}

/// The result of one input.
#[derive(Debug, Default)]
#[must_use]
pub struct Step {
    /// The records to append to the journal, and to flush first.
    pub records: Vec<Record>,
    /// The effects to run after that, in order.
    pub effects: Vec<Effect>,
}
