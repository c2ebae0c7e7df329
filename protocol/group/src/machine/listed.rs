//! A member's part in completing the group of its list (G31, G32).

use super::{Group, Standing};
use crate::crypto::checksum;
use crate::error::GroupError;
use crate::invitation::Invitation;
use crate::list::{INVITATION_MS, MemberList, Position, Situation};
use crate::records::{Admission, Change};
use crate::roster::Member;
use debal_crypto::Digest;
use debal_cycles::NodeKey;
use debal_types::Now;
use std::collections::{BTreeMap, BTreeSet};

impl Group {
    /// This membership as an input of [`crate::list::Formation`].
    #[doc(hidden)]
    #[must_use]
    pub fn situation(&self) -> Situation {
        if self.standing() != Standing::Member {
            return Situation::default();
        }
        Situation {
            position: Position::Member { group: self.group_id(), is_voter: self.is_voter() },
            members: self.roster.members().iter().map(Member::node).collect(),
            removed: self.removed_nodes(),
        }
    }

    /// The former members that the voters have removed, or that our operator had voted to remove
    /// when they left.
    fn removed_nodes(&self) -> BTreeSet<NodeKey> {
        let mut newest = BTreeMap::<NodeKey, &Admission>::new();
        for admission in self.roster.known_admissions() {
            if self.roster.member_of_node(admission.profile.node).is_none() {
                let known = newest.entry(admission.profile.node).or_insert(admission);
                *known = std::cmp::max_by_key(*known, admission, |one| one.admitted_ms);
            }
        }

        newest.retain(|_, admission| {
            let id = admission.profile.id();
            let has_ended = self.roster.council.ended.contains_key(&id);
            (has_ended && self.roster.departure(&id).is_none()) || self.has_voted_against(admission)
        });
        newest.into_keys().collect()
    }

    fn has_voted_against(&self, admission: &Admission) -> bool {
        self.wishes.contains(&Change::Remove(admission.profile.id()))
    }

    /// Issues an invitation that admits only `node`, and only until that is removed.
    ///
    /// # Errors
    /// Those of [`Self::invite`].
    #[doc(hidden)]
    pub fn invite_listed(
        &mut self,
        node: NodeKey,
        secret: [u8; 16],
        addresses: &[String],
        now: Now,
    ) -> Result<Invitation, GroupError> {
        let invitation = self.invite(secret, INVITATION_MS, addresses, now)?;
        let issued = &self.invitations;
        self.invited_nodes.retain(|known, _| issued.iter().any(|one| one.secret == *known));
        self.invited_nodes.insert(checksum(&secret), node);
        Ok(invitation)
    }

    /// Whether the invitation with this digest of its secret is for `node`, or for anybody.
    pub(super) fn admits(&self, secret: &Digest, node: NodeKey) -> bool {
        let invited = self.invited_nodes.get(secret);
        invited.is_none_or(|invited| *invited == node && !self.removed_nodes().contains(&node))
    }

    /// Votes to promote the listed guests that are online, unless the operator has voted on them.
    #[doc(hidden)]
    pub fn promote_listed(&mut self, list: &MemberList, now: Now) {
        let is_due = |member: &&Member| {
            // Or a member could end the votes on its removal by leaving and returning.
            let is_opposed = |admission: &Admission| {
                admission.profile.node == member.node() && self.has_voted_against(admission)
            };
            !member.voter
                && list.keys().contains(&member.node())
                && self.is_online(&member.identity())
                && !self.wishes.contains(&member.admitted.promotion())
                && !self.roster.known_admissions().any(is_opposed)
        };
        let guests: Vec<NodeKey> =
            self.roster.members().iter().filter(is_due).map(Member::node).collect();

        for guest in guests {
            // A guest has no vote.
            let _ = self.promote(guest, now);
        }
    }
}
