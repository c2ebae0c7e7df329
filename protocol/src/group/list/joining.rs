//! Chooses the group that an agent joins, and the voter that it asks for an invitation (G30, G31).

use super::{
    Body, Formation, INVITE_EVERY_MS, JoinFailure, ListEffect, Position, ROUND_MS, Situation,
};
use crate::group::invitation::Invitation;
use debal_crypto::Digest;
use debal_types::NodeKey;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The longest wait for all reports, so that the quickest voter does not choose the group.
const REPORTS_WAIT_MS: u64 = 15_000;
/// The wait before this node leaves its group. Meanwhile another founder may join ours instead, or
/// the decision that took us off the roster may be rolled back.
const ABANDON_AFTER_MS: u64 = 2 * ROUND_MS;
/// A group in which at least half of the online voters are unlisted is avoided for this long.
const AVOID_MS: u64 = 3_600_000;
/// The pause after a failed join doubles up to this.
const LONGEST_PAUSE_MS: u64 = 600_000;

/// Tracks since when a condition holds, and returns whether that is long enough to leave a group.
fn has_lasted(since_ms: &mut Option<u64>, holds: bool, now_ms: u64) -> bool {
    *since_ms = holds.then(|| since_ms.unwrap_or(now_ms));
    since_ms.is_some_and(|since_ms| now_ms.saturating_sub(since_ms) >= ABANDON_AFTER_MS)
}

impl Formation {
    /// Notes a failed join (G32).
    pub fn join_failed(&mut self, failure: JoinFailure, now_ms: u64) {
        if let JoinFailure::Strangers(group) = failure {
            self.avoided.insert(group, now_ms.saturating_add(AVOID_MS));
        }
        self.next_request_ms =
            (failure != JoinFailure::Final).then(|| now_ms.saturating_add(self.pause_ms));
        self.pause_ms = self.pause_ms.saturating_mul(2).min(LONGEST_PAUSE_MS);
    }

    /// The groups that this node could join, each with the nodes that report it, in order.
    pub(super) fn other_groups(
        &self,
        situation: &Situation,
        now_ms: u64,
    ) -> BTreeMap<Digest, Vec<NodeKey>> {
        let mut groups = BTreeMap::<Digest, Vec<NodeKey>>::new();
        for (key, peer) in &self.peers {
            if let Some(group) = peer.group(now_ms)
                && Some(group) != situation.position.group()
                && !self.avoided.contains_key(&group)
            {
                groups.entry(group).or_default().push(*key);
            }
        }
        groups
    }

    /// The nodes that report the group to join now, if there is one.
    fn destination(&mut self, situation: &Situation, now_ms: u64) -> Option<Vec<NodeKey>> {
        let groups = self.other_groups(situation, now_ms);
        let is_only = groups.len() == 1;
        let could_move = situation.is_lone_founder && !groups.is_empty();
        let has_waited = has_lasted(&mut self.other_group_ms, could_move, now_ms);

        let nodes = groups
            .into_values()
            .min_by_key(|nodes| (Reverse(nodes.len()), nodes.first().copied()))?;
        // Two lone founders must not each leave for the other's group. So the one with the lower
        // key first waits for the other to come.
        let may_come_here = matches!(nodes.as_slice(), [other] if *other > self.me) && !has_waited;
        let is_due = match situation.position {
            Position::Outside => is_only,
            _ => could_move && !may_come_here,
        };
        let is_opposed = self.peers.values().any(|peer| peer.opposes_us(now_ms));
        (is_due && !is_opposed).then_some(nodes)
    }

    /// Asks one voter at a time for an invitation, so that the newcomer gets only one.
    pub(super) fn request_invitation(&mut self, situation: &Situation, now_ms: u64) {
        let Some(mut voters) = self.destination(situation, now_ms) else { return };
        let has_reports = now_ms.saturating_sub(self.moved_ms) >= REPORTS_WAIT_MS
            || self.peers.values().all(|peer| peer.answered == Some(self.round));
        if !has_reports || self.next_request_ms.is_none_or(|at_ms| at_ms > now_ms) {
            return;
        }

        let position_of = |key: &NodeKey| self.peers.get(key)?.position(now_ms);
        voters.retain(|key| position_of(key).is_some_and(Position::can_invite));
        let place = self.requests.checked_rem(voters.len());
        let Some(voter) = place.and_then(|place| voters.get(place)).copied() else { return };

        self.peers.entry(voter).and_modify(|peer| peer.is_asked = true);
        self.requests = self.requests.wrapping_add(1);
        self.next_request_ms = Some(now_ms.saturating_add(INVITE_EVERY_MS));
        self.send(voter, Body::RequestInvitation);
    }

    pub(super) fn accept(
        &mut self,
        situation: &Situation,
        from: NodeKey,
        mut invitation: Box<Invitation>,
        now_ms: u64,
    ) {
        // A voter could report the ring's group, and invite into another.
        let is_expected = self.peers.get(&from).is_some_and(|peer| {
            peer.is_asked && peer.group(now_ms) == Some(invitation.charter.id())
        });
        let is_wanted =
            self.destination(situation, now_ms).is_some_and(|nodes| nodes.contains(&from));
        if !is_expected || !is_wanted || invitation.inviter_node != from || !invitation.is_usable()
        {
            return;
        }

        for peer in self.peers.values_mut() {
            peer.is_asked = false;
            peer.has_removed_us = false;
        }
        self.next_request_ms = Some(now_ms.saturating_add(INVITE_EVERY_MS));
        if situation.is_lone_founder {
            self.effects.push(ListEffect::Abandon);
        }

        // Drop the invitation's addresses, which would be dialled as if the operator had chosen
        // them, even local ones. They are not needed: the two nodes are connected, and the roster
        // has the inviter's addresses.
        invitation.addresses = Default::default();
        self.effects.push(ListEffect::Join(invitation));
    }

    pub(super) fn abandon_if_off_roster(&mut self, situation: &Situation, now_ms: u64) {
        if has_lasted(&mut self.off_roster_ms, situation.is_off_roster, now_ms) {
            self.off_roster_ms = None;
            self.effects.push(ListEffect::Abandon);
        }
    }
}
