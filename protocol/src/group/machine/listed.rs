//! A member's part in completing the group of its list: it invites the listed nodes, and checks
//! that the group fits the list (G30, G31, G34).
//!
//! A group *suits* a list while more than half of its online voters are listed. Otherwise it is a
//! group of *strangers*. A voter *lapses* once it has been silent for two whole epochs.

use super::{Group, Standing};
use crate::group::council::is_majority;
use crate::group::crypto::checksum;
use crate::group::error::GroupError;
use crate::group::invitation::Invitation;
use crate::group::list::{INVITATION_MS, MemberList, OpenInvitations, Position, Situation};
use crate::group::roster::Member;
use debal_crypto::Digest;
use debal_types::{NodeKey, Now};
use std::collections::BTreeSet;

/// A newcomer leaves a group of strangers this long after its admission.
const LEAVE_AFTER_MS: u64 = 10_000;
/// A newcomer takes an unlisted voter for offline only after this time, which covers a slow link.
const OFFLINE_AFTER_MS: u64 = 30_000;

fn are_mostly_listed<'a>(voters: impl Iterator<Item = &'a Member>, list: &MemberList) -> bool {
    let voters: BTreeSet<NodeKey> = voters.map(Member::node).collect();
    is_majority(voters.intersection(list.keys()).count(), voters.len())
}

impl Group {
    /// This membership as an input of [`crate::group::list::Formation`].
    pub fn situation(&self, list: &MemberList, now: Now) -> Situation {
        if self.standing() != Standing::Member {
            let is_off_roster = self.standing() == Standing::Unlisted;
            return Situation { is_off_roster, ..Situation::default() };
        }

        let members: BTreeSet<NodeKey> = self.roster.members().iter().map(Member::node).collect();
        let has_strangers = self.present_voters().any(|voter| !list.keys().contains(&voter.node()))
            && !are_mostly_listed(self.counted_voters(list), list);
        let can_invite = self.is_voter() && !has_strangers;
        Situation {
            position: Position::Member { group: self.group_id(), can_invite },
            deleted: members.iter().copied().filter(|node| self.list.is_deleted(*node)).collect(),
            members,
            removed: self.removed_nodes(),
            opposed: self.opposed_nodes(),
            has_strangers,
            is_lone_founder: self.has_admitted_nobody() && self.invitations(now).0 == 0,
            is_off_roster: false,
        }
    }

    /// The keys of the list that this group last followed, if any.
    pub const fn listed_keys(&self) -> &BTreeSet<NodeKey> {
        &self.list.keys
    }

    fn has_admitted_nobody(&self) -> bool {
        self.roster.known_admissions().all(|admission| admission.profile.node == self.profile.node)
    }

    fn present_voters(&self) -> impl Iterator<Item = &Member> {
        let members = self.roster.members().iter();
        members.filter(|member| member.voter && !self.election.has_lapsed(&member.identity()))
    }

    /// The voters that decide whether the group suits the list. A listed one must be online. An
    /// unlisted one is included until it lapses, so that a restart does not hide it.
    fn counted_voters(&self, list: &MemberList) -> impl Iterator<Item = &Member> {
        self.present_voters().filter(|voter| {
            !list.keys().contains(&voter.node()) || self.is_online(&voter.identity())
        })
    }

    /// Whether this node, which was admitted `member_for_ms` ago, should stay in the group. `None`
    /// while that depends on voters from which it may still hear.
    pub fn suits_newcomer(&self, list: &MemberList, member_for_ms: u64) -> Option<bool> {
        // Our own seat says nothing about the group if we have only just been given it. It is
        // counted only if we have taken it over from our earlier identity.
        let has_earlier_seat = self.replaced_at_ms().is_some();
        let counts = |voter: &&Member| has_earlier_seat || voter.node() != self.profile.node;
        let voters = || self.counted_voters(list).filter(counts);
        if are_mostly_listed(voters(), list) {
            return Some(true);
        }

        let heard = voters().filter(|voter| self.is_online(&voter.identity()));
        let suits = are_mostly_listed(heard, list);
        let wait_ms = if suits { OFFLINE_AFTER_MS } else { LEAVE_AFTER_MS };
        (member_for_ms >= wait_ms).then_some(suits)
    }

    /// Whether the ring of `list`, which has no group yet, may take this group as its own (G34).
    /// The answer needs only the stored state.
    pub fn can_be_adopted_by(&self, list: &MemberList) -> bool {
        let mut members = self.roster.members().iter();
        self.can_follow(list) && members.all(|member| list.keys().contains(&member.node()))
    }

    /// Whether this group can serve the ring of `list`, if the operator has joined it for that
    /// ring.
    pub fn can_follow(&self, list: &MemberList) -> bool {
        let is_listed = |member: &Member| list.keys().contains(&member.node());
        // The group must not belong to another ring. Following the new list would otherwise cast
        // votes against the members that only the old list has.
        let is_free = self.list.keys.is_empty()
            || self.list.keys == *list.keys()
            || self.has_admitted_nobody();
        // During an outage of our own node, all other voters lapse, and we alone would be a listed
        // majority. So require another listed voter, unless every member is listed.
        let has_partner = self
            .present_voters()
            .any(|voter| voter.node() != self.profile.node && is_listed(voter));

        is_free
            && are_mostly_listed(self.present_voters(), list)
            && (has_partner || self.roster.members().iter().all(is_listed))
    }

    /// Issues an invitation that admits only `node`, and becomes void if that node is removed.
    ///
    /// # Errors
    /// Those of [`Self::invite`].
    pub fn invite_listed(
        &mut self,
        node: NodeKey,
        secret: [u8; 16],
        addresses: &[String],
        now: Now,
    ) -> Result<Invitation, GroupError> {
        let invitation = self.invite(secret, INVITATION_MS, addresses, now)?;
        let issued = &self.invitations;
        self.list
            .invited
            .retain(|known, _| issued.iter().any(|invitation| invitation.secret == *known));
        self.list.invited.insert(checksum(&secret), node);
        Ok(invitation)
    }

    /// Whether the invitation with this digest of its secret is for `node`, or for anybody.
    pub(super) fn admits(&self, secret: &Digest, node: NodeKey) -> bool {
        let invited = self.list.invited.get(secret);
        invited.is_none_or(|invited| *invited == node && !self.removed_nodes().contains(&node))
    }

    /// The nodes that may ask this member for admission now.
    pub fn open_invitations(&self, now: Now) -> OpenInvitations {
        let mut open = OpenInvitations::default();
        let time_ms = self.clock.time_ms(now);
        for issued in self.invitations.iter().filter(|issued| issued.expires_ms > time_ms) {
            match self.list.invited.get(&issued.secret) {
                Some(node) => open.nodes.extend((!issued.used).then_some(*node)),
                None => open.is_for_anybody = true,
            }
        }
        open
    }
}
