//! Decodes and dispatches the peers' gossip and direct messages, within each peer's budget (G17).

use super::membership::JoinRequest;
use super::replacing::Rejoining;
use super::{Effect, Group, Verdict};
use crate::cycles::Capability;
use crate::group::budgets::Delivery;
use crate::group::election::{Ticket, Vote};
use crate::group::message::Message;
use crate::group::records::Record;
use crate::group::roster::{Member, Merged};
use debal_crypto::NodeId;
use debal_types::Now;

impl From<Merged> for Verdict {
    fn from(merged: Merged) -> Self {
        match merged {
            Merged::New => Self::Accept,
            Merged::Unused => Self::Ignore,
            Merged::Forged => Self::Reject,
        }
    }
}

impl Group {
    /// Notes that a peer has connected, whether or not it is a member.
    pub fn connected(&mut self, peer: NodeId, now: Now) {
        if self.neighbours.is_empty() {
            self.ticket_at = Some(self.soon(now));
        }
        self.neighbours.insert(peer);
        self.motions_changed = true;
        self.advance(now);
        self.greet(peer, now);
        self.introduce_soon(now);
    }

    /// Notes that the last connection to a peer has closed.
    pub fn disconnected(&mut self, peer: &NodeId) {
        self.neighbours.remove(peer);
        self.introductions.retain(|_, introduction| introduction.identity() != *peer);
    }

    /// Decodes a message. A simulated agent without a capability drops its messages, like a real
    /// one.
    fn decode(&self, bytes: &[u8]) -> Option<Message> {
        let reads_all = self.knows_replacement(&self.profile.identity);
        Message::decode(bytes).filter(|message| reads_all || !message.concerns_replacement())
    }

    /// Whether a signed message is current, new and within its author's budget; charges it if so.
    fn admit_signed(
        &mut self,
        author: NodeId,
        epoch: u64,
        delivery: Delivery,
        bytes: &[u8],
    ) -> bool {
        self.election.is_near(epoch) && self.budgets.of(author, epoch, delivery).admit(bytes)
    }

    /// Takes a gossip message that `source` has signed.
    pub fn receive_gossip(&mut self, source: NodeId, bytes: &[u8], now: Now) -> Verdict {
        self.follow_clock(now);
        let Some(sender) = self.roster.member(&source).map(Member::node) else {
            // The sender may be a newcomer whose message has overtaken the record of its admission.
            // Greet the neighbours, so that they send us the records that we lack.
            self.greet_soon(now);
            return Verdict::Ignore;
        };

        let message = self.decode(bytes);
        // Read the sender's clock from its election ticket before the epoch is checked. A ticket of
        // a distant epoch may show that our own clock is wrong.
        if let Some(Message::Ticket { clock_ms, state, .. }) = message {
            self.clock.observe_gossip(source, clock_ms, now);
            if self.neighbours.contains(&source) && state != self.state() {
                self.greet_soon(now);
            }
        }

        let verdict = match message {
            Some(
                Message::Payload { epoch, .. }
                | Message::Ticket { epoch, .. }
                | Message::Vote { epoch, .. },
            ) if !self.admit_signed(source, epoch, Delivery::Gossip, bytes) => Verdict::Ignore,
            Some(Message::Payload { bytes: payload, .. }) => {
                self.take_payload(source, sender, payload, now);
                return Verdict::Accept;
            }
            Some(Message::Ticket { epoch, ticket, .. }) => self.take_ticket(source, epoch, ticket),
            Some(Message::Vote { epoch, vote }) => self.take_vote(source, epoch, vote),
            Some(Message::Record(record)) => self.take_record(source, record, bytes, now),
            _ => Verdict::Ignore,
        };
        self.advance(now);
        verdict
    }

    /// Merges a gossiped record. It names no epoch, so anybody could replay it. It is therefore
    /// charged to its author's budget only if it is new or forged.
    fn take_record(&mut self, author: NodeId, record: Record, bytes: &[u8], now: Now) -> Verdict {
        let epoch = self.epoch();
        if !self.budgets.of(author, epoch, Delivery::Gossip).would_admit(bytes) {
            self.greet_soon(now);
            return Verdict::Ignore;
        }
        let merged = self.merge(record, now);
        if merged != Merged::Unused {
            self.budgets.of(author, epoch, Delivery::Gossip).admit(bytes);
        }
        merged.into()
    }

    fn take_ticket(&mut self, from: NodeId, epoch: u64, ticket: Ticket) -> Verdict {
        let Some(member) = self.roster.member(&from) else { return Verdict::Ignore };
        // The ticket shows that a guest is online, which may make its promotion due.
        self.motions_changed |= !member.voter;
        let group = self.group_id();
        // A member that has joined again may have a new VRF key, so an invalid ticket is ignored
        // and not rejected. A ticket that we have already is still accepted for forwarding, since
        // it may be new to our other neighbours.
        self.election.add_ticket(&self.crypto, (&group, epoch), member, ticket);
        if self.election.has_ticket(epoch, &from) { Verdict::Accept } else { Verdict::Ignore }
    }

    fn take_vote(&mut self, from: NodeId, epoch: u64, vote: Vote) -> Verdict {
        let known =
            self.election.ballots(epoch).and_then(|ballots| ballots.votes.get(&(vote.round, from)));
        if known == Some(&vote) {
            return Verdict::Accept;
        }
        if self.roster.member(&from).is_none() {
            return Verdict::Ignore;
        }
        let group = self.group_id();
        self.election.add_vote(&self.crypto, (&group, epoch), from, vote).into()
    }

    /// Takes a message from the authenticated peer `from`.
    pub fn receive_direct(&mut self, from: NodeId, bytes: &[u8], now: Now) {
        self.follow_clock(now);
        let sender = self.roster.member(&from).map(Member::node);
        let is_inviter = self.joining.is_some_and(|(inviter, _)| inviter == from);
        let is_trusted = sender.is_some() || is_inviter;
        let message = self.decode(bytes);

        // A direct payload may have been relayed by another member, so it could be a replay.
        if let Some(Message::Payload { epoch, bytes: payload, .. }) = message {
            if let Some(sender) = sender
                && self.admit_signed(from, epoch, Delivery::Direct, bytes)
                // A roll call asks a member that seems offline to respond. It is valid only as
                // gossip, because that member would otherwise never receive it.
                && !Capability::RollCall.owns(&payload)
            {
                self.effects.push(Effect::Deliver(sender, payload));
            }
            return;
        }

        if is_trusted && !self.budgets.of(from, self.epoch(), Delivery::Direct).spend(bytes.len()) {
            return;
        }
        let Some(message) = message else { return };
        match message {
            Message::Join { secret, profile } if profile.identity == from => {
                self.answer_join(from, JoinRequest { secret, profile, replacement: None }, now);
            }
            Message::Rejoin { secret, profile, replacement } if profile.identity == from => {
                let replacement = Some(replacement);
                self.answer_join(from, JoinRequest { secret, profile, replacement }, now);
            }
            Message::Hello { decisions, .. } if !is_trusted => self.notify_former(from, decisions),
            _ if !is_trusted => self.receive_from_stranger(from, message, bytes.len(), now),
            Message::Refused(why) if is_inviter => self.refusal = Some(why),
            Message::SignReplacement { replaced } if is_inviter => {
                self.take_replacement_request(replaced, now);
            }
            Message::ReplacementRefused(refusal) if is_inviter => {
                self.rejoining = Some(Rejoining::Refused(refusal));
            }
            Message::Hello { clock_ms, state, undecided, .. } => {
                self.election.heard(from);
                self.clock.observe(from, clock_ms, now);
                self.correct_clock(now);
                self.answer_hello(from, state, undecided);
            }
            Message::Inventory { word, ids, wants_inventory } => {
                self.answer_inventory(from, word, &ids, wants_inventory);
            }
            Message::Page { decisions, records, more } => {
                self.take_page(from, (decisions.into_vec(), records.into_vec()), more, now);
            }
            Message::Tickets { epoch, tickets } => {
                for (member, ticket) in &tickets {
                    self.take_ticket(*member, epoch, *ticket);
                }
            }
            Message::Votes { epoch, votes } => {
                for (member, vote) in &votes {
                    self.take_vote(*member, epoch, *vote);
                }
            }
            _ => {}
        }
        self.advance(now);
    }
}
