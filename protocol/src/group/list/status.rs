//! Tells the agent how far the group has formed, and why a listed node is not in it.
//!
//! Nothing here changes the formation or sends a message.

use super::{Formation, Peer, Position, Report, Situation};
use debal_crypto::Digest;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// A node that has joined our group should be on our roster after this many rounds of reports.
const ADMISSION_ROUNDS: u8 = 4;
/// A node is assumed to run an agent for this long after its last report, which covers a restart.
const AGENT_KNOWN_MS: u64 = 3_600_000;

/// The reason that a listed node is not in this node's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Absence {
    /// The listed node sends no report: it is unreachable, or runs no agent whose list has our key.
    Silent,
    /// The listed node's list has other keys than ours.
    OtherList,
    /// The listed node is a member of another group.
    OtherGroup,
    /// The listed node keeps reporting our group, but is not on our roster.
    OtherRoster,
    /// The listed node has left, or was removed.
    Withdrawn,
    /// The listed node is a voter, and reports that we were removed.
    HasRemovedUs,
    /// The listed node is in a group, but no member that can invite has reported.
    CannotInvite,
    /// The listed node is in one of several groups, and we are in none.
    Split(Digest),
    /// We have joined the listed node's group, and found mostly unlisted voters.
    AmongStrangers,
}

impl Formation {
    /// Whether the node's bids and its own circular payments should wait, because the group is
    /// about to form, or a listed node is about to join it (G33).
    pub fn is_forming(&self, situation: &Situation, now_ms: u64) -> bool {
        let is_coming = |(key, peer): (&NodeKey, &Peer)| {
            let is_willing =
                matches!(peer.position(now_ms), Some(Position::Outside | Position::Busy));
            is_willing && !situation.members.contains(key) && !situation.removed.contains(key)
        };

        self.is_waiting(now_ms)
            && match situation.position {
                Position::Outside | Position::Busy => self.next_request_ms.is_some(),
                Position::Withdrawn => false,
                Position::Member { .. } => {
                    !situation.has_strangers && self.peers.iter().any(is_coming)
                }
            }
    }

    /// The number of listed agents with a lower key. Agents without a group delay their circular
    /// payments by this rank, so that they do not all pay at once (G37). `None` in a group, or if
    /// no other listed agent has reported lately.
    pub fn payment_rank(&self, situation: &Situation, now_ms: u64) -> Option<usize> {
        let is_known = |report: Report| now_ms.saturating_sub(report.heard_ms) < AGENT_KNOWN_MS;
        let agents = || self.peers.iter().filter(|(_, peer)| peer.report.is_some_and(is_known));

        (situation.position.group().is_none() && agents().next().is_some())
            .then(|| agents().filter(|(key, _)| **key < self.me).count())
    }

    /// The groups that other nodes with an equal list report as this ring's.
    pub fn reported_groups(&self, now_ms: u64) -> BTreeSet<Digest> {
        self.peers.values().filter_map(|peer| peer.group(now_ms)).collect()
    }

    /// The listed nodes that keep the group from being complete.
    pub fn absences(&self, situation: &Situation, now_ms: u64) -> BTreeMap<NodeKey, Absence> {
        let own_group = situation.position.group();
        let is_split = self.other_groups(situation, now_ms).len() > 1;
        let has_inviter =
            self.peers.values().any(|peer| peer.position(now_ms).is_some_and(Position::can_invite));

        let absence = |key: &NodeKey, peer: &Peer| match peer.recent(now_ms) {
            Some(Report { has_equal_list: false, .. }) => Some(Absence::OtherList),
            // The peer may have left our group without our hearing of it.
            _ if situation.members.contains(key) => peer
                .group(now_ms)
                .filter(|group| Some(*group) != own_group)
                .map(|_| Absence::OtherGroup),
            _ if situation.removed.contains(key) => Some(Absence::Withdrawn),
            None => Some(Absence::Silent),
            Some(Report { position: Position::Withdrawn, .. }) => Some(Absence::Withdrawn),
            Some(Report { position: Position::Member { group, .. }, .. }) => match own_group {
                Some(own) if own == group => {
                    (peer.rounds_apart >= ADMISSION_ROUNDS).then_some(Absence::OtherRoster)
                }
                _ if self.avoided.contains_key(&group) => Some(Absence::AmongStrangers),
                Some(_) if !situation.is_lone_founder => Some(Absence::OtherGroup),
                _ if peer.refuses_us(now_ms) => Some(Absence::HasRemovedUs),
                Some(_) => Some(Absence::OtherGroup),
                None if is_split => Some(Absence::Split(group)),
                None => (!has_inviter).then_some(Absence::CannotInvite),
            },
            Some(_) => None,
        };
        self.peers.iter().filter_map(|(key, peer)| Some((*key, absence(key, peer)?))).collect()
    }
}
