//! The votes that a list casts, and the votes that follow a node through its returns (G31, G32).

use super::{Group, Standing};
use crate::group::list::MemberList;
use crate::group::records::{Admission, Change, Departure};
use crate::group::roster::Member;
use debal_crypto::Digest;
use debal_types::{NodeKey, Now};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Nodes, each with its newest profile that a vote has been cast against.
type Votes = BTreeMap<NodeKey, Digest>;

/// The part of a member's stored state that concerns its list.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListState {
    /// The list that the group last followed. Empty if it never had one.
    pub(super) keys: BTreeSet<NodeKey>,
    /// The one node that each invitation of the list admits, by the digest of the invitation's
    /// secret.
    pub(super) invited: BTreeMap<Digest, NodeKey>,
    /// The deleted keys. One that is listed again stays here, and lets its node return.
    deleted: Votes,
    /// The operator's votes.
    opposed: Votes,
}

impl ListState {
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

    fn set_list(&mut self, keys: BTreeSet<NodeKey>) {
        let removed = self.removed_nodes();
        let earlier = std::mem::replace(&mut self.list.keys, keys);

        for (node, profile) in self.newest_profiles() {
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

    fn promote_listed(&mut self, now: Now) {
        let is_due = |member: &&Member| {
            !member.voter
                && self.list.keys.contains(&member.node())
                && self.is_online(&member.identity())
                && !self.wishes.contains(&member.admitted.promotion())
                && !self.votes_against(member.admitted.id)
                // Each new identity would start a bloc, with room for further guests (G7).
                && !self.roster.council.is_returning(&member.admitted.admission)
        };
        let guests: Vec<NodeKey> =
            self.roster.members().iter().filter(is_due).map(Member::node).collect();

        for guest in guests {
            // A guest has no vote.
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

    /// The former members that the list must not invite.
    pub(super) fn removed_nodes(&self) -> BTreeSet<NodeKey> {
        let mut profiles = self.newest_profiles();
        profiles.retain(|node, profile| {
            self.roster.council.ended.contains_key(profile)
                && self.roster.departure(profile).is_none()
                && (self.list.deleted.get(node) != Some(profile) || self.list.is_deleted(*node))
        });
        profiles.into_keys().chain(self.opposed_nodes()).collect()
    }

    /// The operator who invites a former member no longer wants it removed.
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
        let returned = |node: NodeKey, profile: Digest| {
            let member = self.roster.member_of_node(node)?;
            Some(member.admitted.id).filter(|present| *present != profile)
        };

        let ListState { keys, deleted, opposed, .. } = &mut list;
        deleted.retain(|node, profile| !keys.contains(node) || returned(*node, *profile).is_none());
        for votes in [deleted, opposed] {
            votes.retain(|node, profile| match returned(*node, *profile) {
                Some(present) => !self.was_voted_out(std::mem::replace(profile, present)),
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
