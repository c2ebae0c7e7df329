//! Announces our capabilities, the optional protocol features that this agent supports, and tracks
//! the epoch from which the group applies each (G19, G21).

use super::{Effect, Group, Standing};
use crate::cycles::{Capabilities, Capability, Extension};
use crate::group::announcements::Announcement;
use crate::group::proposals::Statements;
use debal_crypto::NodeId;
use debal_types::{NodeKey, Now};

/// The wait before a repeated announcement, so that one serves all members that start together.
const REPEAT_DELAY_MS: u64 = 1_000;

impl Group {
    /// The epoch from which the rules of `capability` apply; `None` until all members have it.
    /// Once set it stays, even if an agent without the capability joins later.
    pub fn start_epoch(&self, capability: Capability) -> Option<u64> {
        self.announcements.start(capability)
    }

    /// For simulations of mixed groups: acts as an agent that has only these capabilities. Call
    /// it before the first [`Group::tick`].
    pub fn limit_capabilities(&mut self, capabilities: Capabilities) {
        self.announcements.own = capabilities.iter().collect();
    }

    pub(super) fn announce_capabilities(&mut self, now: Now) {
        self.announcement_at = None;
        if let Some(announcement) = self.announcements.own_announcement() {
            let bytes = self.wrap(announcement.to_payload(), now);
            self.effects.push(Effect::Publish(bytes));
        }
    }

    /// Handles a payload here if it is an announcement of capabilities, or a member's statements on
    /// proposals to edit the list. Any other payload is delivered to the layer above.
    pub(super) fn take_payload(
        &mut self,
        identity: NodeId,
        node: NodeKey,
        payload: Vec<u8>,
        now: Now,
    ) {
        if let Some(statements) = Statements::from_payload(&payload) {
            return self.take_statements(node, &statements, now);
        }
        let Some(announcement) = Announcement::from_payload(&payload) else {
            return self.effects.push(Effect::Deliver(node, payload));
        };

        // This is the member's first announcement since we started. It may have been offline since
        // then, and so not know our present capabilities, so announce them again soon.
        if !self.announcements.has_heard(&identity) {
            self.announcement_at.get_or_insert(now.tick_ms.saturating_add(REPEAT_DELAY_MS));
        }
        self.unsaved |= self.announcements.receive(identity, announcement);
    }

    /// Ends the current epoch's announcements, before the election moves on to `next`.
    pub(super) fn review_announcements(&mut self, next: u64) {
        let before = self.announcements.known.clone();
        let ended = self.epoch();
        self.announcements
            .end_epoch(&self.roster, |member| self.election.has_ticket(ended, member));
        self.announcements.follow_clock(ended, next);
        // A node that is still joining has only a part of the roster.
        if self.standing() == Standing::Member {
            self.announcements.agree(&self.roster, next);
        }
        self.unsaved |= self.announcements.known != before;
    }
}
