//! The part of a member's state that each of its groups has for itself (M1, M2).

use super::Member;
use super::corrections::Correction;
use super::loans::Loans;
use crate::cycles::conduct::Conduct;
use crate::cycles::cycle_limit::CycleLimit;
use crate::cycles::message::Message;
use crate::cycles::offers::Offers;
use crate::cycles::plan::CycleId;
use crate::cycles::tag::AmountTag;
use debal_crypto::Digest;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// A member's state in one group. A restart loses all of it.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupState {
    /// The group's id, which is the digest of its charter. It is `None` outside
    /// [`Member::in_group`], which a caller with only one group need not use.
    pub(super) id: Option<Digest>,
    pub(super) offers: Offers,
    /// The tag of the previous offers: the random last digits that a cycle's amount must have. It
    /// is kept because a plan for those offers can still arrive.
    pub(super) previous_tag: Option<AmountTag>,
    pub(super) conduct: Conduct,
    /// Messages that overtook their plan, by sender, with their time of arrival.
    pub(super) early: BTreeMap<NodeKey, Vec<(u64, Message)>>,
    /// Each member's newest limit on the number of its cycles in one plan.
    pub(super) cycle_limits: BTreeMap<NodeKey, CycleLimit>,
    pub(super) loans: Option<Loans>,
    /// The progress that cycles have made with each peer's request.
    pub(super) corrections: BTreeMap<NodeKey, Correction>,
    /// The last epoch in which the node as a whole had a request.
    pub(super) request_epoch: Option<u64>,
    /// The last epoch in which we have refreshed the loans.
    pub(super) refreshed_epoch: Option<u64>,
    /// The author of the plan that is being handled.
    pub(super) leader: Option<NodeKey>,
}

impl Member {
    /// Runs `act` with the offers, loans and plans of one of several groups.
    ///
    /// A group's plans and messages must be handled here. All other inputs concern the whole node,
    /// and can be handled anywhere.
    pub fn in_group<T>(&mut self, id: Digest, act: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.group.id;
        self.select_group(Some(id));
        let result = act(self);
        self.select_group(outer);
        result
    }

    fn select_group(&mut self, id: Option<Digest>) {
        if self.group.id != id {
            let selected = self.other_groups.remove(&id);
            let selected = selected.unwrap_or_else(|| GroupState { id, ..GroupState::default() });
            let previous = std::mem::replace(&mut self.group, selected);
            self.other_groups.insert(previous.id, previous);
        }
    }

    /// Forgets a group's offers, plans and reservations. The cycles that we have already consented
    /// to or paid stay, and so do the debts.
    pub fn leave_group(&mut self, id: Digest) {
        self.other_groups.remove(&Some(id));
        self.planned.retain(|_, planned| planned.group != Some(id));
        self.reserved.retain(|cycle, _| self.planned.contains_key(cycle));
    }

    /// The group that has planned a cycle, as far as the recent plans or the journal name it.
    pub fn group_of(&self, cycle: CycleId) -> Option<Digest> {
        let planned = || self.planned.get(&cycle)?.group;
        self.state.groups.get(&cycle).copied().or_else(planned)
    }

    pub(super) fn is_of_other_group(&self, cycle: CycleId) -> bool {
        self.group_of(cycle).is_some_and(|group| Some(group) != self.group.id)
    }

    /// The offers in force in all groups.
    pub fn all_offers(&self) -> impl Iterator<Item = &Offers> {
        self.other_groups.values().chain([&self.group]).map(|group| &group.offers)
    }

    /// Ends the offer and the loan for the channels with one peer.
    pub fn withdraw_offer(&mut self, peer: NodeKey) {
        self.group.offers.peers.remove(&peer);
        self.group.corrections.remove(&peer);
    }

    pub(super) fn groups_mut(&mut self) -> impl Iterator<Item = &mut GroupState> {
        self.other_groups.values_mut().chain([&mut self.group])
    }

    /// Our record of which members have wasted cycles, for the group that planned `cycle`. `None`
    /// if we have left that group.
    pub(super) fn conduct_for(&mut self, cycle: CycleId) -> Option<&mut Conduct> {
        let id = self.group_of(cycle);
        self.groups_mut().find(|group| group.id == id).map(|group| &mut group.conduct)
    }
}
