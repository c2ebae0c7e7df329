//! A member's persistent state, and the journal records that change it.

use crate::cycles::PaymentHash;
use crate::cycles::account::{Account, Bill, Item, Payment};
use crate::cycles::limits::{ACCOUNT_ITEMS, DUE_AFTER_MS};
use crate::cycles::plan::{Cycle, CycleId, Party};
use debal_crypto::Digest;
use debal_types::codec;
use debal_types::{ChannelId, NodeKey, Reject};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The time for which a cycle's forward is remembered. Fee rules look back 90 days at most.
const FORWARDS_KEPT_MS: u64 = 92 * DUE_AFTER_MS;
/// The largest number of forwards that a queue holds.
const FORWARDS_KEPT: usize = 100_000;

/// Whether we send the payment of a cycle, or have consented to forward it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Role {
    Opener { hash: PaymentHash },
    Forwarder { max_expiry: u32 },
}

/// This member's part in one cycle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The cycle's id.
    pub id: CycleId,
    /// The epoch of the cycle's plan.
    pub epoch: u64,
    /// The cycle.
    pub cycle: Cycle,
    /// Our place in the cycle.
    pub party: Party,
    /// The incoming and the outgoing channel.
    pub channels: [ChannelId; 2],
    /// The peers of the incoming and the outgoing channel.
    pub peers: [NodeKey; 2],
    /// The incoming and the outgoing amount.
    pub amounts_msat: [u64; 2],
    /// The quoted cost of moving the amount without the group, by a circular payment of our own;
    /// `None` if no such payment could have moved it.
    pub lone_cost_msat: Option<u64>,
    /// The time at which we consented, or first requested consent, in Unix milliseconds.
    pub started_ms: u64,
    pub(crate) role: Role,
}

/// Converts an amount to a signed one. This never saturates, because amounts are bounded by
/// [`crate::cycles::limits::HOP_MSAT`].
pub(crate) fn signed(msat: u64) -> i64 {
    i64::try_from(msat).unwrap_or(i64::MAX)
}

impl Attempt {
    /// Our cost after rebates; negative if we earn.
    pub fn cost_msat(&self) -> i64 {
        signed(self.party.share_msat).saturating_sub(signed(self.party.price_msat))
    }

    /// The amount charged to the fee budget.
    pub(crate) const fn budget_msat(&self) -> u64 {
        self.party.share_msat.saturating_sub(self.party.price_msat)
    }

    /// Whether we send the payment.
    pub const fn is_opener(&self) -> bool {
        matches!(self.role, Role::Opener { .. })
    }

    pub(crate) fn opener(&self) -> Option<NodeKey> {
        self.cycle.opener().map(|party| party.node)
    }

    /// Each other member's debt to us if the cycle commits; negative if we owe.
    pub(crate) fn rebates(&self) -> impl Iterator<Item = (NodeKey, i64)> {
        let debt_of = |party: &Party| {
            let msat = signed(self.cycle.rebate_msat(party));
            match self.role {
                Role::Opener { .. } => Some((party.node, msat)),
                Role::Forwarder { .. } => {
                    // A forwarder owes only its own rebate, and owes it to the opener.
                    let creditor = self.opener().filter(|_| *party == self.party);
                    creditor.zip(msat.checked_neg())
                }
            }
        };
        self.cycle.forwarders().filter_map(debt_of).filter(|(_, msat)| *msat != 0)
    }
}

/// A forward by our node that was part of a cycle. It is identified by its amounts and time, not by
/// its channels, because a node's interfaces can name one channel by different aliases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CycleForward {
    pub(crate) amounts_msat: [u64; 2],
    /// The settlement time, by the node's clock.
    pub(crate) settled_ms: u64,
}

/// The part of a rebate payment's routing fee that exceeded 1 % of its amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BaseFee {
    pub(crate) creditor: NodeKey,
    pub(crate) msat: u64,
}

/// The state that is stored beside [`State`], because the encoding of [`Change::Snapshot`] must not
/// change. Each entry has the time at which it was booked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Additions {
    pub(crate) forwards: VecDeque<(u64, CycleForward)>,
    /// The base fees of the last day's rebate payments.
    pub(crate) base_fees: VecDeque<(u64, BaseFee)>,
}

/// The state that results from applying all records of the journal in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// Consents given and payments sent.
    pub(crate) open: BTreeMap<CycleId, Attempt>,
    /// The cycles of the last day, with the time at which they committed.
    pub(crate) committed: VecDeque<(u64, Attempt)>,
    /// Time and amount of the last day's routing fees for rebates.
    pub(crate) rebate_fees: VecDeque<(u64, u64)>,
    /// Booking time and amounts of the forwards that were journaled without their settlement time.
    pub(crate) forwards: VecDeque<(u64, [u64; 2])>,
    /// The unsettled rebates between us and each other member.
    pub(crate) accounts: BTreeMap<NodeKey, Account>,
    /// The newest rebates that were written off with each member. They are kept because that member
    /// may still bill them.
    pub(crate) written_off: BTreeMap<NodeKey, Vec<(CycleId, i64)>>,
    #[serde(skip)]
    pub(crate) additions: Additions,
    /// The groups of the open cycles, and of those that have just ended, for their reports.
    #[serde(skip)]
    pub(crate) groups: BTreeMap<CycleId, Digest>,
}

/// A change of the persistent state. Variants are only ever added at the end: journals store their
/// index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    Snapshot(State),
    Opened(Attempt),
    Committed { id: CycleId, at_ms: u64 },
    Released { id: CycleId },
    Issued { member: NodeKey, bill: Bill },
    Withdrawn { member: NodeKey, disputed: Vec<CycleId> },
    Received { member: NodeKey },
    Paying { member: NodeKey, payment: Payment },
    Paid { member: NodeKey, fee_msat: u64, at_ms: u64 },
    PaymentFailed { member: NodeKey },
    WrittenOff { member: NodeKey, cycles: Vec<CycleId> },
    FullSnapshot(State, Additions),
    Forwarded { id: CycleId, at_ms: u64, settled_ms: u64 },
    Expired { member: NodeKey },
    ClockCorrected { now_ms: u64 },
    OpenedIn { group: Digest, attempt: Attempt },
    GroupedSnapshot { state: State, additions: Additions, groups: BTreeMap<CycleId, Digest> },
}

/// An entry of a member's journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record(pub(crate) Change);

impl Record {
    /// Encodes the record for the journal.
    ///
    /// # Errors
    /// None for this type; see [`codec::encode`].
    pub fn encode(&self) -> Result<Vec<u8>, Reject> {
        codec::encode(&self.0)
    }

    /// The record with these bytes.
    ///
    /// # Errors
    /// The bytes are no record of this version.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reject> {
        codec::decode_record(bytes).map(Self)
    }
}

/// Drops the entries at the front of the queue that are older than `kept_ms`.
fn expire<T>(entries: &mut VecDeque<(u64, T)>, kept_ms: u64, now_ms: u64) {
    while entries.front().is_some_and(|(at_ms, _)| at_ms.saturating_add(kept_ms) < now_ms) {
        entries.pop_front();
    }
}

fn remember_forward<T>(forwards: &mut VecDeque<(u64, T)>, at_ms: u64, forward: T) {
    expire(forwards, FORWARDS_KEPT_MS, at_ms);
    if forwards.len() >= FORWARDS_KEPT {
        forwards.pop_front();
    }
    forwards.push_back((at_ms, forward));
}

impl State {
    /// The change that restores the whole state. It includes the groups only if an open cycle has
    /// one.
    pub(crate) fn snapshot(&self) -> Change {
        let mut state = self.clone();
        let additions = std::mem::take(&mut state.additions);
        let mut groups = std::mem::take(&mut state.groups);
        groups.retain(|id, _| self.open.contains_key(id));

        if groups.is_empty() {
            Change::FullSnapshot(state, additions)
        } else {
            Change::GroupedSnapshot { state, additions, groups }
        }
    }

    fn account(&mut self, member: NodeKey) -> &mut Account {
        self.accounts.entry(member).or_default()
    }

    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Snapshot(state) => *self = state,
            Change::FullSnapshot(state, additions) => *self = Self { additions, ..state },
            Change::GroupedSnapshot { state, additions, groups } => {
                *self = Self { additions, groups, ..state };
            }
            Change::OpenedIn { group, attempt } => {
                self.groups.retain(|id, _| self.open.contains_key(id));
                self.groups.insert(attempt.id, group);
                self.open.insert(attempt.id, attempt);
            }
            Change::Opened(attempt) => _ = self.open.insert(attempt.id, attempt),
            Change::Committed { id, at_ms } => self.commit(id, at_ms, None),
            Change::Forwarded { id, at_ms, settled_ms } => self.commit(id, at_ms, Some(settled_ms)),
            Change::Released { id } => _ = self.open.remove(&id),
            Change::Issued { member, bill } => {
                let account = self.account(member);
                // A repeated bill keeps the time of the first one.
                account.billed_ms.get_or_insert(bill.at_ms);
                account.issued = Some(bill);
            }
            Change::Withdrawn { member, disputed } => {
                let account = self.account(member);
                account.issued = None;
                for (_, item) in account.items.iter_mut().filter(|(id, _)| disputed.contains(id)) {
                    item.disputed = item.msat > 0;
                }
                // Forget when we first billed the member if it no longer owes us anything.
                account.billed_ms = account.billed_ms.filter(|_| account.net_msat() > 0);
            }
            Change::Received { member } => {
                let account = self.account(member);
                if let Some(bill) = account.issued.take() {
                    account.clear(&bill.statement.cycles());
                }
            }
            Change::Paying { member, payment } => self.account(member).paying = Some(payment),
            Change::Paid { member, fee_msat, at_ms } => self.paid(member, fee_msat, at_ms),
            Change::PaymentFailed { member } => self.account(member).paying = None,
            Change::WrittenOff { member, cycles } => self.write_off(member, &cycles),
            Change::Expired { member } => _ = self.accounts.remove(&member),
            Change::ClockCorrected { now_ms } => self.limit_times(now_ms),
        }
        self.accounts.retain(|_, account| !account.is_empty());
    }

    /// Books our completed rebate payment to `creditor`, and its routing fee.
    fn paid(&mut self, creditor: NodeKey, fee_msat: u64, at_ms: u64) {
        let account = self.account(creditor);
        if let Some(payment) = account.paying.take() {
            account.clear(&payment.clears);
            let msat = payment.base_fee_msat(fee_msat);
            expire(&mut self.additions.base_fees, DUE_AFTER_MS, at_ms);
            self.additions.base_fees.push_back((at_ms, BaseFee { creditor, msat }));
        }

        expire(&mut self.rebate_fees, DUE_AFTER_MS, at_ms);
        self.rebate_fees.push_back((at_ms, fee_msat));
    }

    /// Moves the rebates of `cycles` from the member's account to `written_off`.
    fn write_off(&mut self, member: NodeKey, cycles: &[CycleId]) {
        let account = self.accounts.entry(member).or_default();
        let kept = self.written_off.entry(member).or_default();
        kept.extend(cycles.iter().filter_map(|id| Some((*id, account.items.get(id)?.msat))));
        kept.drain(..kept.len().saturating_sub(ACCOUNT_ITEMS));
        account.clear(cycles);
    }

    /// Books an open cycle that has succeeded, with its rebates. `settled_ms` is the settlement
    /// time of our forward, if the record has one.
    fn commit(&mut self, id: CycleId, at_ms: u64, settled_ms: Option<u64>) {
        let Some(attempt) = self.open.remove(&id) else { return };
        for (member, msat) in attempt.rebates() {
            self.account(member).items.insert(id, Item { msat, at_ms, disputed: false });
        }

        let amounts_msat = attempt.amounts_msat;
        expire(&mut self.forwards, FORWARDS_KEPT_MS, at_ms);
        if let Some(settled_ms) = settled_ms {
            let forward = CycleForward { amounts_msat, settled_ms };
            remember_forward(&mut self.additions.forwards, at_ms, forward);
        } else if !attempt.is_opener() {
            remember_forward(&mut self.forwards, at_ms, amounts_msat);
        }

        expire(&mut self.committed, DUE_AFTER_MS, at_ms);
        self.committed.push_back((at_ms, attempt));
    }
}
