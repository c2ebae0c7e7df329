//! Forms a group from a list of node keys that is equal on every host (G29 to G33).
//!
//! [`Formation`] decides only when to found, invite and join. The membership itself is that of
//! [`crate::group::Group`], as if an operator had run the commands.
//!
//! This file exchanges reports in rounds: a node asks the listed nodes for their [`Position`], and
//! tells them its own. From the answers, `founding` and `joining` decide what the node does, and
//! `status` explains a group that is incomplete.

mod founding;
mod joining;
mod status;

pub use status::Absence;

use crate::group::crypto::checksum;
use crate::group::invitation::Invitation;
use crate::group::limits::MESSAGE_BYTES;
use debal_crypto::Digest;
use debal_types::{NodeKey, codec};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The node's bids and its own circular payments wait at most this long for the group to form
/// (G33).
pub const FORMING_MS: u64 = 20 * 60_000;
/// The validity of an invitation that is issued automatically to a listed node.
pub(crate) const INVITATION_MS: u64 = 5 * 60_000;

/// A question is repeated after this time, until it is answered.
const REPEAT_MS: u64 = 10_000;
/// The answers of one round are at most this far apart. It covers a round trip over Tor.
const ROUND_MS: u64 = 30_000;
/// A node that has sent nothing for this long counts as silent, and its report is ignored.
const SILENT_MS: u64 = 100_000;
/// Once the group has formed, a silent node is queried only once in this many rounds. Most such
/// nodes run no agent, and an agent that starts sends its own queries.
const ROUNDS_PER_PROBE: u64 = 10;
/// A newcomer asks the next voter after this time, and a voter invites a node no more often.
const INVITE_EVERY_MS: u64 = 15_000;

/// The keys of the nodes that belong in the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberList {
    keys: BTreeSet<NodeKey>,
    digest: Digest,
}

impl MemberList {
    /// The list of these keys, in any order.
    #[must_use]
    pub fn new(keys: BTreeSet<NodeKey>) -> Self {
        let sorted = keys.iter().copied().flat_map(|key| key.0);
        let bytes: Vec<u8> = b"list;".iter().copied().chain(sorted).collect();
        Self { keys, digest: checksum(&bytes) }
    }

    /// The keys.
    pub const fn keys(&self) -> &BTreeSet<NodeKey> {
        &self.keys
    }

    /// The list's digest, which is equal for two lists with the same keys.
    pub const fn digest(&self) -> Digest {
        self.digest
    }
}

/// Whether a node is in a group, or would join one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// The node is in no group, and would join one.
    Outside,
    /// The node is founding or joining a group, or has one that it cannot take part in now.
    #[default]
    Busy,
    /// The node has left or was removed, and waits for its operator.
    Withdrawn,
    /// The node is a member of a group.
    Member {
        /// The group's id.
        group: Digest,
        /// Whether the node is a voter, in a group that *suits* its list: more than half of the
        /// online voters are listed.
        can_invite: bool,
    },
}

impl Position {
    /// The id of a member's group.
    #[must_use]
    pub const fn group(self) -> Option<Digest> {
        match self {
            Self::Member { group, .. } => Some(group),
            _ => None,
        }
    }

    const fn can_invite(self) -> bool {
        matches!(self, Self::Member { can_invite: true, .. })
    }
}

/// This node's membership at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Situation {
    /// This node's position.
    pub position: Position,
    /// The nodes on this node's roster.
    pub members: BTreeSet<NodeKey>,
    /// The members whose keys were deleted from the list.
    pub deleted: BTreeSet<NodeKey>,
    /// The former members that must not be invited automatically, even if they are listed.
    pub removed: BTreeSet<NodeKey>,
    /// The nodes of `removed` that this node's operator has voted against.
    pub opposed: BTreeSet<NodeKey>,
    /// Whether at least half of the online voters are unlisted.
    pub has_strangers: bool,
    /// Whether this node has admitted nobody to its own group, and awaits nobody.
    pub is_lone_founder: bool,
    /// Whether this node was a guest, and its admission no longer applies.
    pub is_off_roster: bool,
}

/// A member's invitations that have not expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenInvitations {
    /// The listed nodes that were invited automatically, and have not joined yet.
    pub nodes: BTreeSet<NodeKey>,
    /// Whether the operator has issued an invitation, which any node may present. A used one counts
    /// too, so that a second node that presents it is heard and told why it is refused.
    pub is_for_anybody: bool,
}

#[derive(Serialize, Deserialize)]
enum Body {
    Report {
        position: Position,
        /// The sender's round, if it wants a report in return.
        question: Option<u64>,
        /// The round of the question that this answers.
        answer: Option<u64>,
    },
    RequestInvitation,
    Invitation(Box<Invitation>),
    /// The voters have removed the receiver, so it gets no invitation.
    Removed,
    /// The sender's operator has voted against the receiver. Older agents drop this message.
    Opposed,
}

#[derive(Serialize, Deserialize)]
struct Message {
    list: Digest,
    body: Body,
}

/// The digest of the list that a payload is about.
pub fn list_of(payload: &[u8]) -> Option<Digest> {
    codec::decode::<Message>(payload, MESSAGE_BYTES).ok().map(|message| message.list)
}

/// An action for the caller of a [`Formation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListEffect {
    /// Send this payload to a listed node, over the nodes' own connection.
    Send {
        /// The receiver.
        to: NodeKey,
        /// The bytes, which may hold the secret of an invitation.
        payload: Vec<u8>,
    },
    /// Found a group. The position must be [`Position::Busy`] from now until that has ended.
    Found,
    /// Call [`crate::group::Group::invite_listed`], and then [`Formation::send_invitation`].
    Invite(NodeKey),
    /// Join the group of this invitation. As for [`Self::Found`], the position must be busy
    /// meanwhile. Report a failure to [`Formation::join_failed`].
    Join(Box<Invitation>),
    /// Leave the present group without becoming withdrawn, before any further effect.
    Abandon,
}

/// The reason that a join has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinFailure {
    /// Another attempt may succeed.
    Transient,
    /// The group with this id does not suit the list; see [`crate::group::Group::suits_newcomer`].
    Strangers(Digest),
    /// No further attempt can succeed.
    Final,
}

/// A listed node's newest report.
#[derive(Clone, Copy, Debug)]
struct Report {
    has_equal_list: bool,
    position: Position,
    heard_ms: u64,
}

/// Our knowledge of another listed node.
#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    report: Option<Report>,
    /// The last of our rounds that the peer has answered.
    answered: Option<u64>,
    /// The time at which we last invited the peer.
    invited_ms: Option<u64>,
    /// Whether we have asked the peer for an invitation since our last join.
    is_asked: bool,
    /// Whether the peer has answered our request for an invitation with [`Body::Removed`].
    has_removed_us: bool,
    /// The time at which the peer last sent [`Body::Opposed`].
    opposed_ms: Option<u64>,
    /// Consecutive rounds in which the peer has reported our group without being on our roster.
    rounds_apart: u8,
}

impl Peer {
    fn recent(&self, now_ms: u64) -> Option<Report> {
        self.report.filter(|report| now_ms.saturating_sub(report.heard_ms) < SILENT_MS)
    }

    /// The peer's position, if its report is recent and its list equals ours (G29).
    fn position(&self, now_ms: u64) -> Option<Position> {
        self.recent(now_ms).filter(|report| report.has_equal_list).map(|report| report.position)
    }

    fn group(&self, now_ms: u64) -> Option<Digest> {
        self.position(now_ms)?.group()
    }

    /// Whether the peer is in a group, and has recently reported its operator's vote against us.
    fn opposes_us(&self, now_ms: u64) -> bool {
        let is_recent = |opposed_ms| now_ms.saturating_sub(opposed_ms) < SILENT_MS;
        self.opposed_ms.is_some_and(is_recent) && self.group(now_ms).is_some()
    }

    fn refuses_us(&self, now_ms: u64) -> bool {
        self.opposes_us(now_ms) || (self.has_removed_us && self.group(now_ms).is_some())
    }
}

/// One node's part in forming the group of one list. It keeps nothing across a restart.
#[derive(Clone, Debug)]
pub struct Formation {
    me: NodeKey,
    list: MemberList,
    peers: BTreeMap<NodeKey, Peer>,
    began_ms: u64,
    /// The position that we last reported.
    position: Option<Position>,
    /// The time at which `position` last changed.
    moved_ms: u64,
    round: u64,
    round_began_ms: u64,
    /// The time at which we last queried the listed nodes.
    asked_ms: u64,
    /// Whether every node was outside in the round before this one.
    is_confirming: bool,
    /// Consecutive rounds in which most of the list was outside, and nobody in a group.
    majority_rounds: u64,
    /// The time since which this founder, being alone, has known of another group.
    other_group_ms: Option<u64>,
    /// The time since which this node, a guest, has been missing from its group's roster.
    off_roster_ms: Option<u64>,
    /// The groups that did not suit the list, each with the time until which we do not join it.
    avoided: BTreeMap<Digest, u64>,
    /// The earliest time to request an invitation; `None` after a refusal that no further attempt
    /// can change.
    next_request_ms: Option<u64>,
    /// The number of invitations requested so far, which selects the next voter to ask.
    requests: usize,
    /// The back-off after the next failed join.
    pause_ms: u64,
    effects: Vec<ListEffect>,
}

impl Formation {
    /// Starts the formation; `None` if the list lacks `me`. `entropy` is the first round number, so
    /// that answers to an earlier process are not mistaken for answers to this one. All times are
    /// of one monotonic clock.
    pub fn new(me: NodeKey, list: MemberList, entropy: u64, now_ms: u64) -> Option<Self> {
        let others = list.keys.iter().filter(|key| **key != me);
        let peers = others.map(|key| (*key, Peer::default())).collect();
        list.keys.contains(&me).then_some(Self {
            me,
            list,
            peers,
            began_ms: now_ms,
            position: None,
            moved_ms: now_ms,
            round: entropy,
            round_began_ms: now_ms,
            asked_ms: now_ms,
            is_confirming: false,
            majority_rounds: 0,
            other_group_ms: None,
            off_roster_ms: None,
            avoided: BTreeMap::new(),
            next_request_ms: Some(now_ms),
            requests: 0,
            pause_ms: INVITE_EVERY_MS,
            effects: Vec::new(),
        })
    }

    /// The list.
    pub const fn list(&self) -> &MemberList {
        &self.list
    }

    /// Advances the round, and founds or joins a group when that is due. Call it about once a
    /// second.
    #[must_use]
    pub fn tick(&mut self, situation: &Situation, now_ms: u64) -> Vec<ListEffect> {
        self.avoided.retain(|_, until_ms| *until_ms > now_ms);
        let position = self.own_position(situation, now_ms);
        let has_moved = self.position.replace(position) != Some(position);
        if has_moved {
            self.moved_ms = now_ms;
        }

        if has_moved || now_ms.saturating_sub(self.round_began_ms) >= ROUND_MS {
            self.end_round(has_moved, now_ms);
            self.compare_rosters(situation, now_ms);
            self.begin_round(situation, has_moved, now_ms);
        } else if now_ms.saturating_sub(self.asked_ms) >= REPEAT_MS {
            let asks_all = false;
            self.ask(situation, asks_all, now_ms);
        }

        if situation.position == Position::Outside {
            self.found_if_agreed(situation, now_ms);
        }
        self.abandon_if_off_roster(situation, now_ms);
        self.request_invitation(situation, now_ms);
        std::mem::take(&mut self.effects)
    }

    /// The position to report. A removed node that has founded a group of its own reports itself as
    /// withdrawn, so that this second group does not hold up the ring's newcomers.
    fn own_position(&self, situation: &Situation, now_ms: u64) -> Position {
        if situation.is_lone_founder && self.peers.values().any(|peer| peer.refuses_us(now_ms)) {
            return Position::Withdrawn;
        }
        situation.position
    }

    /// Takes a payload from a node that its connection has authenticated.
    #[must_use]
    pub fn receive(
        &mut self,
        situation: &Situation,
        from: NodeKey,
        payload: &[u8],
        now_ms: u64,
    ) -> Vec<ListEffect> {
        if let Ok(Message { list, body }) = codec::decode(payload, MESSAGE_BYTES) {
            let has_equal_list = list == self.list.digest;
            self.handle(situation, from, has_equal_list, body, now_ms);
        }
        self.tick(situation, now_ms)
    }

    fn handle(
        &mut self,
        situation: &Situation,
        from: NodeKey,
        has_equal_list: bool,
        body: Body,
        now_ms: u64,
    ) {
        let own_position = self.own_position(situation, now_ms);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        match body {
            Body::Report { position, question, answer } => {
                // A peer's refusal to invite us applies only to the group that it was in, so forget
                // it once the peer is in none.
                if position != Position::Busy && position.group().is_none() {
                    peer.has_removed_us = false;
                    peer.opposed_ms = None;
                }
                peer.report = Some(Report { has_equal_list, position, heard_ms: now_ms });
                if answer == Some(self.round) {
                    peer.answered = answer;
                }

                if has_equal_list && situation.opposed.contains(&from) {
                    self.send(from, Body::Opposed);
                }
                if question.is_some() {
                    self.report(from, own_position, question);
                }
            }
            _ if !has_equal_list => {}
            Body::RequestInvitation => {
                let is_recent = |invited_ms| now_ms.saturating_sub(invited_ms) < INVITE_EVERY_MS;
                if situation.removed.contains(&from) {
                    self.send(from, Body::Removed);
                } else if own_position.can_invite() && !peer.invited_ms.is_some_and(is_recent) {
                    peer.invited_ms = Some(now_ms);
                    self.effects.push(ListEffect::Invite(from));
                }
            }
            Body::Invitation(invitation) => self.accept(situation, from, invitation, now_ms),
            Body::Opposed => peer.opposed_ms = Some(now_ms),
            // This is believed only as an answer to our own request.
            Body::Removed => peer.has_removed_us = peer.is_asked,
        }
    }

    /// Returns the effect that sends the invitation of a [`ListEffect::Invite`].
    #[must_use]
    pub fn send_invitation(&mut self, to: NodeKey, invitation: Invitation) -> Vec<ListEffect> {
        self.send(to, Body::Invitation(Box::new(invitation)));
        std::mem::take(&mut self.effects)
    }

    /// Counts the rounds in which a peer reports our group without being on our roster. That lasts
    /// if the only members that both know have left, as the two then cannot exchange rosters.
    fn compare_rosters(&mut self, situation: &Situation, now_ms: u64) {
        for (key, peer) in &mut self.peers {
            let is_apart = !situation.members.contains(key)
                && situation.position.group().is_some_and(|own| peer.group(now_ms) == Some(own));
            peer.rounds_apart = if is_apart { peer.rounds_apart.saturating_add(1) } else { 0 };
        }
    }

    fn begin_round(&mut self, situation: &Situation, asks_all: bool, now_ms: u64) {
        self.round = self.round.wrapping_add(1);
        self.round_began_ms = now_ms;
        self.ask(situation, asks_all, now_ms);
    }

    /// Asks for the reports that this round still lacks. Unless `asks_all` is set, members whose
    /// lists agree are not asked, so a complete group sends nothing.
    fn ask(&mut self, situation: &Situation, asks_all: bool, now_ms: u64) {
        self.asked_ms = now_ms;
        let position = self.own_position(situation, now_ms);
        let is_probing =
            self.round.is_multiple_of(ROUNDS_PER_PROBE) && now_ms == self.round_began_ms;
        let asks_silent = is_probing || position.group().is_none() || self.is_waiting(now_ms);

        let is_asked = |(key, peer): &(&NodeKey, &Peer)| {
            let differs = peer.recent(now_ms).is_some_and(|report| !report.has_equal_list);
            let is_absent =
                !situation.members.contains(key) && (asks_silent || peer.recent(now_ms).is_some());
            peer.answered != Some(self.round) && (asks_all || is_absent || differs)
        };
        let asked: Vec<NodeKey> = self.peers.iter().filter(is_asked).map(|(key, _)| *key).collect();
        for key in asked {
            self.report(key, position, None);
        }
    }

    /// Sends our position. The report also asks for the peer's, unless it has answered this round.
    fn report(&mut self, to: NodeKey, position: Position, answer: Option<u64>) {
        let has_answered =
            self.peers.get(&to).is_some_and(|peer| peer.answered == Some(self.round));
        let question = (!has_answered).then_some(self.round);
        self.send(to, Body::Report { position, question, answer });
    }

    fn send(&mut self, to: NodeKey, body: Body) {
        // Encoding fails only for types that serde cannot size.
        let payload = codec::encode(&Message { list: self.list.digest, body }).unwrap_or_default();
        self.effects.push(ListEffect::Send { to, payload });
    }

    /// Whether the time that the group has to form is still running (G33).
    const fn is_waiting(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.began_ms) < FORMING_MS
    }
}
