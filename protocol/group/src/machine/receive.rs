//! Handling of peers' messages, and the limits on each peer (G17).

use super::{Effect, Group, Verdict};
use crate::election::{Ticket, Vote};
use crate::limits::{DIRECT_BYTES_PER_EPOCH, GOSSIP_BYTES_PER_EPOCH};
use crate::message::Message;
use crate::roster::{Member, Merged};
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
    /// A peer is connected, member or not.
    pub fn connected(&mut self, peer: NodeId, now: Now) {
        if self.neighbours.is_empty() {
            self.ticket_at = Some(self.soon(now));
        }
        self.neighbours.insert(peer);
        self.motions_changed = true;
        self.advance(now);
        self.greet(peer, now);
    }

    /// The last connection to a peer is gone.
    pub fn disconnected(&mut self, peer: &NodeId) {
        self.neighbours.remove(peer);
    }

    /// Charges bytes to a peer's budgets for this epoch; false if one is used up.
    pub(super) fn charge(
        &mut self,
        peer: NodeId,
        gossip_bytes: usize,
        direct_bytes: usize,
    ) -> bool {
        let [gossip, direct] = self.spent.entry(peer).or_default();
        *gossip = gossip.saturating_add(gossip_bytes);
        *direct = direct.saturating_add(direct_bytes);
        (gossip_bytes == 0 || *gossip <= GOSSIP_BYTES_PER_EPOCH)
            && (direct_bytes == 0 || *direct <= DIRECT_BYTES_PER_EPOCH)
    }

    /// Takes a gossip message that `source` has signed.
    pub fn receive_gossip(&mut self, source: NodeId, bytes: &[u8], now: Now) -> Verdict {
        self.follow_clock(now);
        let sender = self.roster.member(&source).map(Member::node);
        let Some(sender) = sender.filter(|_| self.charge(source, bytes.len(), 0)) else {
            // A newcomer's ticket can overtake its admission, which a neighbour then has.
            self.greet_soon(now);
            return Verdict::Ignore;
        };
        let verdict = match Message::decode(bytes) {
            Some(Message::Payload { epoch, bytes, .. }) if self.election.is_near(epoch) => {
                self.take_payload(source, sender, bytes);
                return Verdict::Accept;
            }
            Some(Message::Ticket { epoch, ticket, clock_ms, state }) => {
                self.clock.observe_gossip(source, clock_ms, now);
                if self.neighbours.contains(&source) && state != self.state() {
                    self.greet_soon(now);
                }
                self.take_ticket(source, epoch, ticket)
            }
            Some(Message::Vote { epoch, vote }) => self.take_vote(source, epoch, vote),
            Some(Message::Record(record)) => self.merge(record, now).into(),
            // A later version may gossip more.
            _ => Verdict::Ignore,
        };
        self.advance(now);
        verdict
    }

    fn take_ticket(&mut self, from: NodeId, epoch: u64, ticket: Ticket) -> Verdict {
        let Some(member) = self.roster.member(&from) else { return Verdict::Ignore };
        self.motions_changed |= !member.voter;
        let group = self.group_id();
        // A member that has joined again may have a new VRF key, so an invalid ticket is not
        // penalised. A ticket received from one neighbour is still new to the others.
        self.election.add_ticket(&self.crypto, (&group, epoch), member, ticket);
        if self.election.has_ticket(epoch, &from) { Verdict::Accept } else { Verdict::Ignore }
    }

    fn take_vote(&mut self, from: NodeId, epoch: u64, vote: Vote) -> Verdict {
        let known = self.election.ballots(epoch).and_then(|it| it.votes.get(&(vote.round, from)));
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
        let trusted = sender.is_some() || is_inviter;
        if trusted && !self.charge(from, 0, bytes.len()) {
            return;
        }
        let Some(message) = Message::decode(bytes) else { return };
        match message {
            Message::Join { secret, profile } if profile.identity == from => {
                match self.admit(secret, profile, now) {
                    Ok(()) => self.greet(from, now),
                    Err(why) => {
                        self.effects.push(Effect::Send(from, Message::Refused(why).encode()))
                    }
                }
            }
            Message::Hello { decisions, .. } if !trusted => self.notify_former(from, decisions),
            _ if !trusted => {}
            Message::Refused(why) if is_inviter => self.refusal = Some(why),
            Message::Payload { epoch, bytes, .. } if self.election.is_near(epoch) => {
                return self.effects.extend(sender.map(|sender| Effect::Deliver(sender, bytes)));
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
