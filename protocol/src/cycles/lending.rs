//! The extension by which a member lends to those that it trusts (L1 to L8).
//!
//! A request for liquidity concerns all channels with one peer together. It makes *progress* while
//! cycles move their balance towards the request's target.

use crate::cycles::extension::{Capability, Extension};
use crate::cycles::limits::SUMMARY_CHANNELS;
use crate::cycles::plan::Cycle;
use crate::cycles::summary::Summary;
use debal_types::{Bounded, ChannelId, NodeKey};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of equal parts of the capacity in which a loan is published.
pub const LOAN_STEPS: u64 = 100;
/// The epochs for which a request stays open without progress (L2).
pub const REQUEST_EPOCHS: u64 = 3;
/// The epochs within which cycles must make progress (L2, L6).
pub const WAIT_EPOCHS: u64 = 3;
/// The size of the largest group.
const TRUSTED_MEMBERS: usize = 256;

/// The range within which loans must keep our local balance with one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Band {
    /// The lowest balance that a loan to the peer may leave.
    pub floor_sat: u64,
    /// The highest balance that a loan from the peer may bring.
    pub ceiling_sat: u64,
}

/// The balance that ends the request for the channels with one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestTarget {
    /// The local balance of all those channels together.
    pub local_sat: u64,
    /// Whether the operator has set the target. Reaching it then takes priority over balancing
    /// other channels.
    pub is_operators: bool,
}

/// An open request, as the liquidity manager needs to know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CorrectionState {
    /// Whether cycles are moving the balance, so that the bid stays open above theta (L2).
    pub is_progressing: bool,
    /// Whether the node's own payments must wait (L6).
    pub awaits_cycles: bool,
    /// Whether the channels have more than their target.
    pub is_surplus: bool,
    /// The bid that would have paid for the cheapest cycle, the last time that a plan had no cycle
    /// for this request.
    pub needed_ppm: Option<u32>,
}

/// The liquidity manager's limits for lending. Other members see only rounded values that are
/// derived from them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LendingLimits {
    /// The other members that the operator trusts.
    pub trusted: BTreeSet<NodeKey>,
    /// The band of each peer's channels.
    pub bands: BTreeMap<NodeKey, Band>,
    /// The peers whose shared and usable channels have a request now.
    pub requests: BTreeMap<NodeKey, RequestTarget>,
    /// Whether the shared and usable channels have a request as a whole.
    pub has_request: bool,
    /// The most that open cycles may lock with one peer, in each direction.
    pub exposure_sat: Option<u64>,
    /// The recent payments to forward to each peer. Empty to publish no counts (L13).
    pub forward_counts: BTreeMap<NodeKey, u32>,
}

/// A member's offer to lend on all channels with one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    /// The first of these channels in the summary.
    pub channel: ChannelId,
    /// The capacity of these channels.
    pub capacity_sat: u64,
    /// The local balance of these channels, rounded down to a step.
    pub local_sat: u64,
    /// The most that the member sends to the peer.
    pub send_sat: u64,
    /// The most that the member receives from the peer.
    pub receive_sat: u64,
}

impl Loan {
    /// The rounded loan that takes a balance to the edges of `band`.
    #[must_use]
    pub fn new(channel: ChannelId, capacity_sat: u64, local_sat: u64, band: Band) -> Self {
        let step_sat = capacity_sat.div_ceil(LOAN_STEPS);
        let rounded = |sat: u64| sat.saturating_sub(sat.checked_rem(step_sat).unwrap_or(0));
        // A quarter of a step is held back. Without that margin, any small payment would make the
        // member refuse a cycle that uses the whole loan.
        let offered = |room_sat: u64| rounded(room_sat.saturating_sub(step_sat / 4));
        Self {
            channel,
            capacity_sat,
            local_sat: rounded(local_sat),
            send_sat: offered(local_sat.saturating_sub(band.floor_sat)),
            receive_sat: offered(band.ceiling_sat.saturating_sub(local_sat)),
        }
    }

    /// The most that the local balance can have been before it was rounded.
    pub const fn highest_local_sat(&self) -> u64 {
        self.local_sat.saturating_add(self.capacity_sat.div_ceil(LOAN_STEPS))
    }

    /// Notes a cycle that has sent this amount to the peer.
    pub const fn sent(&mut self, amount_msat: u64) {
        let sat = amount_msat.div_ceil(1_000);
        self.local_sat = self.local_sat.saturating_sub(sat);
        self.send_sat = self.send_sat.saturating_sub(sat);
    }

    /// Notes a cycle that has received this amount from the peer.
    pub const fn received(&mut self, amount_msat: u64) {
        let sat = amount_msat.div_ceil(1_000);
        self.local_sat = self.local_sat.saturating_add(sat);
        self.receive_sat = self.receive_sat.saturating_sub(sat);
    }
}

/// A member's loans for one epoch. The member sends them before that epoch's summary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lending {
    epoch: u64,
    has_request: bool,
    trusted: Bounded<[u8; 8], TRUSTED_MEMBERS>,
    loans: Bounded<Loan, SUMMARY_CHANNELS>,
}

fn short_key(member: NodeKey) -> [u8; 8] {
    member.0.last_chunk().copied().unwrap_or_default()
}

impl Lending {
    /// A member's loans. Entries beyond the limits are dropped.
    #[must_use]
    pub fn new(
        epoch: u64,
        has_request: bool,
        trusted: &BTreeSet<NodeKey>,
        loans: impl IntoIterator<Item = Loan>,
    ) -> Self {
        let trusted = Bounded::first_of(trusted.iter().copied().map(short_key));
        Self { epoch, has_request, trusted, loans: Bounded::first_of(loans) }
    }

    /// The epoch that the loans are for.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Whether the member has an open request.
    pub const fn has_request(&self) -> bool {
        self.has_request
    }

    /// Whether the lender lists `member` as trusted. This compares shortened keys, so it only
    /// guides the leader. Before a member consents to a cycle, it checks the full keys.
    pub fn trusts(&self, member: NodeKey) -> bool {
        self.trusted.contains(&short_key(member))
    }

    /// The loans.
    pub fn loans(&self) -> &[Loan] {
        &self.loans
    }

    /// Notes a cycle that has moved the balances of `member`, which has published `summary`.
    pub(crate) fn use_up(&mut self, cycle: &Cycle, member: NodeKey, summary: &Summary) {
        let Some((into, out)) = cycle.party(member).and_then(|party| cycle.hops_of(party)) else {
            return;
        };
        self.change_loan(summary.first_parallel(into.channel), |loan| {
            loan.received(into.amount_msat)
        });
        self.change_loan(summary.first_parallel(out.channel), |loan| loan.sent(out.amount_msat));
    }

    /// Adds the loans that the same member has published in another group. A channel can then have
    /// several different loans, because each group deducts only its own cycles.
    pub fn merge(&mut self, other: &Self) {
        let added = other.loans.iter().filter(|loan| !self.loans.contains(loan));
        self.loans = Bounded::first_of(self.loans.iter().chain(added).copied());
    }

    pub(crate) fn change_loan(&mut self, channel: ChannelId, change: impl FnOnce(&mut Loan)) {
        let mut loans = std::mem::take(&mut self.loans).into_vec();
        if let Some(loan) = loans.iter_mut().find(|loan| loan.channel == channel) {
            change(loan);
        }
        self.loans = Bounded::first_of(loans);
    }
}

impl Extension for Lending {
    const CAPABILITY: Capability = Capability::Lending;
}

/// A lender's notice that its loans omit the channels of its other groups (M7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartialLoans {
    /// The epoch of the loans.
    pub epoch: u64,
}

impl PartialLoans {
    /// Whether the notice describes these loans. The two are gossiped separately, so either can be
    /// ahead.
    #[must_use]
    pub(crate) const fn applies_to(self, lending: &Lending) -> bool {
        self.epoch.abs_diff(lending.epoch) <= 1
    }
}

impl Extension for PartialLoans {
    const CAPABILITY: Capability = Capability::Rings;
}
