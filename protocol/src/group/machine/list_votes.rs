//! Turns changes of the operator's list into votes: to promote listed guests, and to remove members
//! whose keys were deleted (G31, G32).
//!
//! A vote to remove a member is kept against its node, so that it still applies if the node returns
//! with a new *profile*, the record that identifies one membership of a node. `Group::wishes` holds
//! the votes that apply to one profile only. "The list invites" a node when the agent does so
//! automatically, because the node is listed.

use super::{Group, Standing};
use crate::group::list::MemberList;
use crate::group::records::{Admission, Change, Departure};
use crate::group::roster::Member;
use debal_crypto::Digest;
use debal_types::{NodeKey, Now};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Votes for removals: for each node, the newest of its profiles that we have voted against.
type Votes = BTreeMap<NodeKey, Digest>;

/// The part of a member's stored state that concerns its list.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListState {
    /// The list that the group last followed. Empty if it never had one.
    pub(super) keys: BTreeSet<NodeKey>,
    /// The one node that each invitation of the list admits, by the digest of the invitation's
    /// secret.
    pub(super) invited: BTreeMap<Digest, NodeKey>,
    /// The nodes whose keys were deleted from the list. A key that is listed again stays here,
    /// which lets the list invite its node after the removal.
    deleted: Votes,
    /// The nodes that the operator has voted against by a command.
    opposed: Votes,
}

impl ListState {
    /// Records the operator's vote against a node, if the group has ever followed a list.
    pub(super) fn oppose(&mut self, node: NodeKey, profile: Digest) {
        if !self.keys.is_empty() {
            self.opposed.insert(node, profile);
        }
    }

    pub(super) fn is_deleted(&self, node: NodeKey) -> bool {
        self.deleted.contains_key(&node) && !self.keys.contains(&node)
    }

    pub(super) fn removals(&self) -> impl Iterator<Item = Change> {
        let deleted = self.deleted.iter().filter(|(node, _)| self.is_deleted(**node));
        deleted.chain(&self.opposed).map(|(_, profile)| Change::Remove(*profile))
    }
}

impl Group {
    /// Votes to remove the members whose keys were deleted since the last call, and to promote the
    /// listed guests. It also publishes our answers to proposals. Call it about once a second.
    pub fn follow_list(&mut self, list: &MemberList, now: Now) {
        if self.standing() != Standing::Member || !list.keys().contains(&self.profile.node) {
            return;
        }

        if *list.keys() != self.list.keys {
            self.set_list(list.keys().clone());
        }
        self.follow_proposals(now);
        if self.motions_changed {
            self.advance(now);
        }
        self.promote_listed(now);
    }

    /// The members that [`Self::follow_list`] would begin to vote against.
    pub fn members_deleted_by(&self, list: &MemberList) -> BTreeSet<NodeKey> {
        if !list.keys().contains(&self.profile.node) {
            return BTreeSet::new();
        }

        let deleted = self.list.keys.difference(list.keys()).copied();
        deleted.filter(|node| self.roster.member_of_node(*node).is_some()).collect()
    }

    /// Replaces the stored list, and casts or ends votes for the keys that differ.
    fn set_list(&mut self, keys: BTreeSet<NodeKey>) {
        let removed = self.removed_nodes();
        let earlier = std::mem::replace(&mut self.list.keys, keys);

        for (node, profile) in self.newest_profiles() {
            // With the first list, the operator's earlier votes become votes against the node.
            if earlier.is_empty() && self.wishes.contains(&Change::Remove(profile)) {
                self.list.oppose(node, profile);
            }

            // Deleting and restoring the key of a removed node must not undo its removal.
            let is_deleted = earlier.contains(&node) && !self.list.keys.contains(&node);
            if is_deleted && !removed.contains(&node) {
                self.list.deleted.insert(node, profile);
            }

            // Listing a present member again also ends a vote that was cast by a command.
            let is_restored = self.list.keys.contains(&node) && !earlier.contains(&node);
            if is_restored && !earlier.is_empty() && self.roster.member_of_node(node).is_some() {
                self.list.opposed.remove(&node);
                self.wishes.retain(|wish| *wish != Change::Remove(profile));
            }
        }
        self.unsaved = true;
        self.motions_changed = true;
    }

    /// Votes to promote each listed guest that is online, unless its node has had a seat before.
    fn promote_listed(&mut self, now: Now) {
        let is_due = |member: &&Member| {
            !member.voter
                && self.list.keys.contains(&member.node())
                && self.is_online(&member.identity())
                && !self.wishes.contains(&member.admitted.promotion())
                && !self.votes_against(member.admitted.id)
                // A node could otherwise return under one new identity after another, each of which
                // would count as an independent voter and get further guests promoted (G7).
                && !self.roster.council.is_returning(&member.admitted.admission)
        };
        let guests: Vec<NodeKey> =
            self.roster.members().iter().filter(is_due).map(Member::node).collect();

        for guest in guests {
            // This fails if we are a guest ourselves, and so have no vote.
            let _ = self.promote(guest, now);
        }
    }

    pub(super) fn votes_against(&self, profile: Digest) -> bool {
        let mut votes = self.wishes.iter().copied().chain(self.list.removals());
        votes.any(|vote| vote == Change::Remove(profile))
    }

    /// Whether we vote against a member, or would not invite a former one.
    pub(super) fn keeps_out(&self, node: NodeKey) -> bool {
        match self.roster.member_of_node(node) {
            Some(member) => self.votes_against(member.admitted.id),
            None => self.removed_nodes().contains(&node),
        }
    }

    /// Ends our votes against a listed node, and lets the list invite it after its removal (G41).
    pub(super) fn end_votes_against(&mut self, node: NodeKey) {
        // There is nothing to end unless we keep the node out.
        let profile = self.newest_profiles().remove(&node).filter(|_| self.keeps_out(node));
        let Some(profile) = profile else { return };

        self.wishes.retain(|wish| *wish != Change::Remove(profile));
        self.list.opposed.remove(&node);
        self.list.deleted.insert(node, profile);
        self.unsaved = true;
        self.motions_changed = true;
    }

    /// The profile of each member, and the last known one of each former member.
    fn newest_profiles(&self) -> BTreeMap<NodeKey, Digest> {
        let is_former =
            |admission: &&Admission| self.roster.member_of_node(admission.profile.node).is_none();
        let mut former: Vec<_> = self.roster.known_admissions().filter(is_former).collect();
        former.sort_by_key(|admission| admission.admitted_ms);

        let members = self.roster.members().iter();
        let mut profiles: BTreeMap<_, _> =
            members.map(|member| (member.node(), member.admitted.id)).collect();
        for Admission { profile, .. } in former {
            profiles.insert(profile.node, profile.id());
        }
        profiles
    }

    /// The former members that our operator has voted to remove.
    pub(super) fn opposed_nodes(&self) -> BTreeSet<NodeKey> {
        let opposed = self.list.opposed.keys().copied();
        opposed.filter(|node| self.roster.member_of_node(*node).is_none()).collect()
    }

    /// The former members that have left by their own notice.
    pub fn departed_nodes(&self) -> BTreeSet<NodeKey> {
        let mut profiles = self.newest_profiles();
        profiles.retain(|node, profile| {
            self.roster.departure(profile).is_some() && self.roster.member_of_node(*node).is_none()
        });
        profiles.into_keys().collect()
    }

    /// The former members that the list must not invite: those that our operator opposes, and those
    /// that the voters have removed. A node is exempt from the latter if we had deleted its key and
    /// have listed it again.
    pub(super) fn removed_nodes(&self) -> BTreeSet<NodeKey> {
        let mut profiles = self.newest_profiles();
        profiles.retain(|node, profile| {
            self.roster.council.ended.contains_key(profile)
                && self.roster.departure(profile).is_none()
                && (self.list.deleted.get(node) != Some(profile) || self.list.is_deleted(*node))
        });
        profiles.into_keys().chain(self.opposed_nodes()).collect()
    }

    /// Ends our votes against a former member that presents an invitation of our operator, who
    /// evidently wants it back. An invitation of the list ends no vote.
    pub(super) fn end_votes_by_invitation(&mut self, secret: &Digest, node: NodeKey) {
        if !self.list.invited.contains_key(secret) && self.roster.member_of_node(node).is_none() {
            self.list.deleted.remove(&node);
            self.list.opposed.remove(&node);
        }
    }

    /// Moves the votes against a node to its present profile. Otherwise a member could end the
    /// votes on its removal by leaving and returning.
    pub(super) fn pass_on_votes_against_nodes(&mut self) {
        let mut list = std::mem::take(&mut self.list);
        let new_profile_of = |node: NodeKey, profile: Digest| {
            let member = self.roster.member_of_node(node)?;
            Some(member.admitted.id).filter(|present| *present != profile)
        };

        // A node that is listed again and has returned needs its entry no longer. Every other vote
        // moves to the new profile, unless the voters have removed the old one, which fulfilled it.
        let ListState { keys, deleted, opposed, .. } = &mut list;
        deleted.retain(|node, profile| {
            !keys.contains(node) || new_profile_of(*node, *profile).is_none()
        });
        for votes in [deleted, opposed] {
            votes.retain(|node, profile| match new_profile_of(*node, *profile) {
                Some(present) => {
                    let previous = std::mem::replace(profile, present);
                    !self.was_voted_out(previous)
                }
                None => true,
            });
        }
        self.list = list;
    }

    /// Whether a decision has removed this profile, other than after its departure.
    fn was_voted_out(&self, member: Digest) -> bool {
        let mut decisions = self.roster.council.decisions.iter();
        let Some(removal) = decisions.find(|decision| decision.change == Change::Remove(member))
        else {
            return false;
        };

        // A voter that was offline finds the departure only among the decision's approvals.
        let has_approved = |admission: &Admission| {
            removal.approvals.iter().any(|&(_, signature)| {
                let departure = Departure { member, signature };
                departure.verify(&self.crypto, &self.group_id(), &admission.profile.identity)
            })
        };
        let admission = self.roster.known_admissions().find(|known| known.profile.id() == member);
        self.roster.departure(&member).is_none() && !admission.is_some_and(has_approved)
    }
}
