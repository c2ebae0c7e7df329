//! The approval queue, in which proposed rebalances and fee changes wait for the operator.
//!
//! An id never names two proposals, so an approval applies only to what the operator saw.

use super::{DAY_S, PROPOSAL_TTL_S, PairEvent, Spending};
use crate::policy::Policy;
use crate::quote::Proposal;
use serde::{Deserialize, Serialize};

/// The operator's decision on a [`FeeChange`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FeeChangeState {
    /// The operator has not decided yet.
    #[default]
    Waiting,
    /// The next pass of the fee rules may apply the change.
    Approved,
    /// Nothing more is proposed for the channel until the change expires.
    Declined,
}

/// A policy update that the fee rules propose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeeChange {
    /// The change's id in the approval queue.
    pub id: String,
    /// The channel.
    pub channel: u64,
    /// The old and the new policy, which only the fee manager reads.
    pub proposal: serde_json::Value,
    /// A human-readable description.
    pub what: String,
    /// The human-readable justification.
    pub why: String,
    /// The digest of the rules that proposed it.
    pub digest: String,
    /// The operator's decision.
    pub state: FeeChangeState,
    /// When the change expires, in Unix seconds.
    pub until_s: u64,
}

impl Proposal {
    /// When the proposal leaves the approval queue, in Unix seconds.
    pub const fn expires_s(&self) -> u64 {
        self.made_s.saturating_add(PROPOSAL_TTL_S)
    }
}

/// Rebalances.
impl Spending {
    /// Updates the queue with the proposals of a pass. A waiting proposal stays as the operator saw
    /// it until it expires or is no longer chosen, or the need has shrunk by a quarter or grown
    /// fourfold.
    pub fn propose(&mut self, chosen: &[Proposal], policy: &Policy, now_s: u64) {
        self.proposals.retain(|old| {
            let smallest_sat = old.quote.amount_sat - old.quote.amount_sat / 4;
            let similar_sat = smallest_sat..old.quote.amount_sat.saturating_mul(4).max(1);
            let is_similar =
                |new: &Proposal| old.is_like(new) && similar_sat.contains(&new.quote.amount_sat);
            let is_wanted = old.approved || chosen.iter().any(is_similar);
            is_wanted && policy.needs_approval(&old.quote) && old.expires_s() > now_s
        });

        for new in chosen.iter().filter(|new| policy.needs_approval(&new.quote)) {
            // Skip a new proposal if a queued one uses the same method between the same channels,
            // or another method for the same target channel.
            let excludes_new = |old: &Proposal| {
                let other_method = old.quote.method != new.quote.method;
                old.is_like(new) || (other_method && old.need.channel == new.need.channel)
            };
            if !self.proposals.iter().any(excludes_new) {
                self.next = self.next.saturating_add(1);
                self.proposals.push(Proposal { id: format!("r{}", self.next), ..new.clone() });
            }
        }
    }

    /// Removes a proposal from the queue.
    pub fn withdraw(&mut self, id: &str) {
        self.proposals.retain(|proposal| proposal.id != id);
    }

    /// The proposals that await approval.
    pub fn waiting(&self) -> impl Iterator<Item = &Proposal> {
        self.proposals.iter().filter(|proposal| !proposal.approved)
    }

    /// The approved proposals that have not begun, oldest first.
    pub fn approved(&self) -> impl Iterator<Item = &Proposal> {
        self.proposals.iter().filter(|proposal| proposal.approved)
    }

    /// Approves or declines a proposal; `None` if no pending one has that id. An approved one can
    /// still be declined until it begins.
    pub fn decide(&mut self, id: &str, approve: bool, now_s: u64) -> Option<Proposal> {
        let is_pending = |proposal: &&mut Proposal| {
            let is_second_approval = approve && proposal.approved;
            proposal.id == id && !is_second_approval && proposal.expires_s() > now_s
        };
        let proposal = self.proposals.iter_mut().find(is_pending)?;
        proposal.approved = approve;
        let proposal = proposal.clone();

        if !approve {
            // Declining also removes the channel's other unapproved proposals of this method.
            let pair = (proposal.quote.source_id(), proposal.need.channel);
            self.note(proposal.quote.method, pair, PairEvent::Declined, now_s);
            self.proposals.retain(|other| {
                other.need.channel != proposal.need.channel
                    || other.quote.method != proposal.quote.method
                    || other.approved
            });
        }
        Some(proposal)
    }
}

/// Fee changes.
impl Spending {
    /// The fee changes in a state that have not expired.
    pub fn fee_changes(
        &self,
        state: FeeChangeState,
        now_s: u64,
    ) -> impl Iterator<Item = &FeeChange> {
        self.fee_changes
            .iter()
            .filter(move |change| change.state == state && now_s < change.until_s)
    }

    /// Removes the fee changes that have expired, and those that `keep` rejects.
    pub fn retain_fee_changes(&mut self, now_s: u64, keep: impl Fn(&FeeChange) -> bool) {
        self.fee_changes.retain(|change| now_s < change.until_s && keep(change));
    }

    /// Whether the queue has a fee change for a channel, decided or not.
    pub fn has_fee_change(&self, channel: u64) -> bool {
        self.fee_changes.iter().any(|change| change.channel == channel)
    }

    /// Queues a fee change in place of its channel's earlier one, and returns its id.
    pub fn propose_fee_change(&mut self, change: FeeChange, now_s: u64) -> String {
        self.fee_changes.retain(|old| old.channel != change.channel);
        self.fee_changes_made = self.fee_changes_made.saturating_add(1);
        let id = format!("f{}", self.fee_changes_made);
        let state = FeeChangeState::Waiting;
        let until_s = now_s.saturating_add(PROPOSAL_TTL_S);
        self.fee_changes.push(FeeChange { id: id.clone(), state, until_s, ..change });
        id
    }

    /// Approves or declines a fee change; `None` if no pending one has that id.
    pub fn decide_fee_change(&mut self, id: &str, approve: bool, now_s: u64) -> Option<&FeeChange> {
        let change = self.fee_changes.iter_mut().find(|change| change.id == id)?;
        let is_withdrawn = change.state == FeeChangeState::Approved && !approve;
        let can_be_decided = change.state == FeeChangeState::Waiting || is_withdrawn;
        if !can_be_decided || change.until_s <= now_s {
            return None;
        }

        let (state, span_s) = if approve {
            (FeeChangeState::Approved, PROPOSAL_TTL_S)
        } else {
            (FeeChangeState::Declined, DAY_S)
        };
        change.state = state;
        change.until_s = now_s.saturating_add(span_s);
        Some(change)
    }
}
