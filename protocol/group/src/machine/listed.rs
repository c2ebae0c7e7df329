//! A member's part in completing the group of its list (G31, G32).

use super::{Group, Standing};
use crate::list::{MemberList, Position, Situation};
use crate::records::Change;
use crate::roster::Member;
use debal_cycles::NodeKey;
use debal_types::Now;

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
            removed: self.roster.removed_nodes(),
        }
    }

    /// Votes to promote the listed guests that are online, unless the operator has voted on them.
    #[doc(hidden)]
    pub fn promote_listed(&mut self, list: &MemberList, now: Now) {
        let is_due = |member: &&Member| {
            let votes = [member.admitted.promotion(), Change::Remove(member.admitted.id)];
            !member.voter
                && list.keys().contains(&member.node())
                && self.is_online(&member.identity())
                && !votes.iter().any(|vote| self.wishes.contains(vote))
        };
        let guests: Vec<NodeKey> =
            self.roster.members().iter().filter(is_due).map(Member::node).collect();

        for guest in guests {
            // A guest has no vote.
            let _ = self.promote(guest, now);
        }
    }
}
