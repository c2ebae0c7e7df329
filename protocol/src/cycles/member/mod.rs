//! A member's state machine for cycles and their rebates. It does no IO: [`Member::handle`] takes
//! one input, and returns the records to journal and the effects to run.
//!
//! `consent` checks a plan, and `attempts` runs its cycles. `billing` and `paying` settle the
//! rebates. `view` derives the summary and the node's tasks from the state.

mod attempts;
mod billing;
mod clock;
mod consent;
mod corrections;
mod customers;
mod groups;
mod io;
mod loans;
mod paying;
mod refreshing;
mod unverified;
mod view;
mod waste;

pub use io::{Conditions, CreditLimits, Effect, Event, Input, InvoiceTerms, OwnCycle, Step, Task};
pub use io::{PaybackRoom, RebatePayment};

use crate::cycles::PaymentHash;
use crate::cycles::cycle_limit::CycleLimit;
use crate::cycles::limits::{BATCH, START_WITHIN_MS};
use crate::cycles::message::Message;
use crate::cycles::node::NodeState;
use crate::cycles::offers::Offers;
use crate::cycles::plan::{Cycle, CycleId};
use crate::cycles::report::{Outcome, Refusal};
use crate::cycles::state::{Attempt, Change, Record, State};
use billing::Billing;
use debal_crypto::Digest;
use debal_types::NodeKey;
use groups::GroupState;
use paying::Repayment;
use std::collections::{BTreeMap, BTreeSet};
use unverified::UnverifiedDebt;

/// A cycle of a recent plan.
#[derive(Clone, Debug)]
struct Planned {
    group: Option<Digest>,
    epoch: u64,
    round: u8,
    cycle: Cycle,
    /// The reason that we do not forward the cycle.
    refusal: Option<Refusal>,
    outcome: Option<Outcome>,
    /// Whether a forwarder has published that it refuses to work with the opener (F10).
    is_declined: bool,
    /// Whether we have already blamed a member for wasting this cycle (F11).
    is_wasted: bool,
    /// Whether our connection to the opener was down at some time while our consent was open.
    lost_opener: bool,
    /// The parties that had already reached their limit on cycles in one plan when this cycle was
    /// listed.
    beyond_limit: BTreeSet<NodeKey>,
}

/// A cycle that fits our offers and holds its part of them, but is not binding yet.
#[derive(Clone, Debug)]
struct Reserved {
    attempt: Attempt,
    /// The node that receives each hop. Only the opener uses this field and the next two.
    nodes: Vec<NodeKey>,
    /// The forwarders that have not consented yet.
    missing: BTreeSet<NodeKey>,
    /// The time at which they were last asked.
    asked_ms: u64,
}

/// One member: a deterministic state machine that turns inputs into effects.
#[derive(Clone, Debug)]
pub struct Member {
    me: NodeKey,
    pub(crate) limits: CreditLimits,
    state: State,
    /// The latest time of any input or record.
    latest_ms: u64,
    // A restart loses everything below.
    /// The group whose plans and messages are being handled.
    group: GroupState,
    other_groups: BTreeMap<Option<Digest>, GroupState>,
    conditions: Conditions,
    node: NodeState,
    planned: BTreeMap<CycleId, Planned>,
    reserved: BTreeMap<CycleId, Reserved>,
    /// For each cycle that we agreed to forward and whose deadline has passed, the time since which
    /// the node has shown no sign of its payment.
    quiet_ms: BTreeMap<CycleId, u64>,
    billing: BTreeMap<NodeKey, Billing>,
    repayments: BTreeMap<NodeKey, Repayment>,
    /// The creditors about which the operator has been warned, because a payment failed or we
    /// rejected a statement. The warning is not repeated until a payment succeeds.
    warned: BTreeSet<NodeKey>,
    /// The hash of the last statement that we paid, by creditor.
    last_paid: BTreeMap<NodeKey, PaymentHash>,
    /// The debts that our journal lacks, by creditor (D10).
    unverified: BTreeMap<NodeKey, UnverifiedDebt>,
}

/// The context for handling one input: the member, the time, and the records and effects so far.
struct Turn<'a> {
    member: &'a mut Member,
    now_ms: u64,
    step: Step,
}

impl Member {
    /// The member that `journal` describes. It offers nothing until [`Self::set_offers`].
    #[must_use]
    pub fn new(
        me: NodeKey,
        limits: CreditLimits,
        journal: impl IntoIterator<Item = Record>,
    ) -> Self {
        let mut state = State::default();
        journal.into_iter().for_each(|record| state.apply(record.0));
        Self {
            me,
            limits,
            latest_ms: state.latest_ms(),
            state,
            group: GroupState::default(),
            other_groups: BTreeMap::new(),
            conditions: Conditions::default(),
            node: NodeState::default(),
            planned: BTreeMap::new(),
            reserved: BTreeMap::new(),
            quiet_ms: BTreeMap::new(),
            billing: BTreeMap::new(),
            repayments: BTreeMap::new(),
            warned: BTreeSet::new(),
            last_paid: BTreeMap::new(),
            unverified: BTreeMap::new(),
        }
    }

    /// One record that replaces the whole journal.
    pub fn snapshot(&self) -> Record {
        Record(self.state.snapshot())
    }

    /// Names this node, for a member that was restored before its key was known.
    pub const fn set_key(&mut self, me: NodeKey) {
        self.me = me;
    }

    /// Replaces the offers. Cycles that are reserved or open keep their terms.
    pub fn set_offers(&mut self, offers: Offers) {
        self.group.previous_tag = std::mem::replace(&mut self.group.offers, offers).tag;
        self.group.loans = None;
    }

    /// The offers in force.
    pub const fn offers(&self) -> &Offers {
        &self.group.offers
    }

    /// Takes the limit that a member has published, which may be our own.
    pub(crate) fn set_cycle_limit(&mut self, member: NodeKey, limit: CycleLimit) {
        self.group.cycle_limits.insert(member, limit);
    }

    /// The maximum number of cycles in one plan of `epoch`, for each member that has published a
    /// limit.
    pub fn cycle_limits(&self, epoch: u64) -> BTreeMap<NodeKey, usize> {
        let current = self.group.cycle_limits.iter().filter(|(_, limit)| limit.epoch == epoch);
        current.map(|(member, limit)| (*member, limit.max_cycles.into())).collect()
    }

    /// Replaces the credit limits. Debts above a lower one stay, and allow no further credit.
    pub const fn set_credit_limits(&mut self, limits: CreditLimits) {
        self.limits = limits;
    }

    /// Replaces the conditions.
    pub fn set_conditions(&mut self, conditions: Conditions) {
        self.conditions = conditions;
    }

    /// Handles one input at `now_ms`, Unix milliseconds.
    pub fn handle(&mut self, input: Input, now_ms: u64) -> Step {
        let mut turn = Turn { member: self, now_ms, step: Step::default() };
        turn.follow_clock();
        match input {
            Input::Tick => turn.tick(),
            Input::Node(node) => turn.read_node(node),
            Input::Plan(plan, own) => turn.plan(&plan, own),
            Input::Message(from, message) => turn.message(from, message),
            Input::Statement(from, statement, terms) => turn.statement(from, statement, &terms),
            Input::CycleEnded(id, outcome) => turn.cycle_ended(id, outcome),
            Input::InvoiceCreated(member, hash, invoice) => turn.issue(member, hash, &invoice),
            Input::InvoicePaid(hash) => turn.invoice_paid(hash),
            Input::InvoiceCancelled(hash) => turn.invoice_cancelled(hash),
            Input::RebatePaid(hash, fee_msat) => turn.rebate_paid(hash, fee_msat),
            Input::RebateFailed(hash) => turn.rebate_failed(hash),
            Input::SettleAll => turn.settle_all(),
            Input::WriteOff(member) => turn.write_off(member),
        }
        turn.step
    }
}

impl Turn<'_> {
    /// Applies a change to the state, and adds it to the records to journal.
    fn record(&mut self, change: Change) {
        self.step.records.push(Record(change.clone()));
        self.member.state.apply(change);
    }

    fn send(&mut self, to: NodeKey, message: Message) {
        self.step.effects.push(Effect::Send(to, message));
    }

    fn event(&mut self, event: Event) {
        self.step.effects.push(Effect::Event(event));
    }

    fn tick(&mut self) {
        let now_ms = self.now_ms;
        for group in self.member.groups_mut() {
            group.early.retain(|_, messages| {
                messages.retain(|(at_ms, _)| now_ms.saturating_sub(*at_ms) < START_WITHIN_MS);
                !messages.is_empty()
            });
        }
        self.drive_reserved();
        self.expire_accounts();
        self.request_decided_statements();
        self.drive_billing();
    }

    fn message(&mut self, from: NodeKey, message: Message) {
        if message.cycle().is_some_and(|id| self.member.is_of_other_group(id)) {
            return;
        }

        match message {
            // A message can arrive before its plan, and then waits for it in `early`.
            Message::Request(id) | Message::Report(id, _) | Message::Refuse(id, _)
                if !self.member.knows(id) =>
            {
                let early = self.member.group.early.entry(from).or_default();
                if early.len() < BATCH {
                    early.push((self.now_ms, message));
                }
            }
            Message::Request(id) => self.request(from, id),
            Message::Report(id, outcome) => self.reported(from, id, outcome),
            Message::Consent(consent) => self.consented(from, &consent),
            Message::Refuse(id, reason) => {
                self.refused(from, id, reason);
                if reason == Refusal::Credit {
                    self.note_decline(from, id);
                }
            }
            Message::Unpaid(hash, disputed) => self.unpaid(from, hash, disputed.into_vec()),
            Message::RequestStatement => self.statement_requested(from),
            Message::Summary(_) | Message::Plan(_) | Message::Statement(_) => {}
        }
    }
}
