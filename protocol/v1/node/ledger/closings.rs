//! Ending channels of the embedded ledger: a proposal is withdrawn or refused, a channel is closed
//! by both ends together (C8).
//!
//! A channel may only end with nothing locked in it, and in the very state that both ends have
//! signed. What is said about it travels as a refusal, which members that know nothing of closing
//! pass over.

use super::super::Node;
use crate::amount::Msat;
use crate::channel::ChannelTerms;
use crate::effect::{Answer, OperatorError};
use crate::event::Event;
use crate::ids::{ChannelId, TransferId};
use crate::input::{Ticket, Timer};
use crate::journal::Record;
use crate::message::{Message, Refusal};
use crate::time::Now;
use crate::wire::codec;
use debal_crypto::{Digest, Domain, NodeId};

/// A peer that knows how to close answers within a second or two.
const CLOSE_MAX_MS: u64 = 10_000;

/// "Let us close this channel in this state."
const ASKED: Refusal = Refusal::Disabled;
/// "It is closed."
const CLOSED: Refusal = Refusal::UnknownChannel;
/// "Not now: something is under way in it."
const BUSY: Refusal = Refusal::NoSlots;

/// Who waits for a channel to close, and until when.
#[derive(Clone, Copy, Debug)]
pub(super) struct Closing {
    ticket: Ticket,
    until_tick_ms: u64,
}

/// What a proposal is called when it is refused.
fn name_of_opening(terms: &ChannelTerms, low_msat: Msat) -> Option<TransferId> {
    let bytes = codec::encode(&(terms, low_msat)).ok()?;
    Some(TransferId(Digest::of(Domain::ChannelId, &[&bytes, b"opening"])))
}

impl Node {
    /// Tells whoever proposed a channel that it will not open on these terms.
    pub(super) fn refuse_opening(
        &mut self,
        to: NodeId,
        terms: &ChannelTerms,
        low_msat: Msat,
        now: Now,
    ) {
        // Agreed to, but to other terms: both ends have to name the same ones.
        let known = self.durable.openings.contains_key(&terms.channel)
            || self.durable.channels.contains_key(&terms.channel);
        let reason = if known { Refusal::AmountOutOfRange } else { Refusal::UnknownChannel };
        if let Some(cycle) = name_of_opening(terms, low_msat) {
            self.send_at_once(to, Message::Refuse { cycle, reason }, now);
        }
    }

    /// The operator takes back what was agreed or proposed.
    pub(in crate::node) fn cancel_channel(
        &mut self,
        channel: ChannelId,
    ) -> Result<Answer, OperatorError> {
        if self.durable.openings.contains_key(&channel) {
            self.withdraw(channel, Refusal::Disabled);
            return Ok(Answer::Done);
        }
        if self.durable.channels.contains_key(&channel) {
            return Err(OperatorError::Invalid("the channel is open: close it instead"));
        }
        Err(OperatorError::NoChannel(channel))
    }

    fn withdraw(&mut self, channel: ChannelId, reason: Refusal) {
        self.record(Record::OpeningWithdrawn { channel });
        if let Some(ticket) = self.rail.ledger.openings.remove(&channel) {
            self.answer(ticket, Err(OperatorError::Refused(reason)));
        }
    }

    /// The operator wants a channel closed. Answered when both ends have, or one will not.
    pub(in crate::node) fn close_channel(&mut self, ticket: Ticket, channel: ChannelId, now: Now) {
        let Some(entry) = self.durable.channels.get(&channel) else {
            return self.answer(ticket, Err(OperatorError::NoChannel(channel)));
        };
        let (peer, name) = (entry.peer(), entry.state().name_of_end());
        if !self.rail.peers_up.contains(&peer) {
            let text = "its peer is not connected, and both ends close a channel together";
            return self.answer(ticket, Err(OperatorError::Invalid(text)));
        }
        let Some(cycle) = name.filter(|_| self.is_quiet(channel)) else {
            return self.answer(ticket, Err(OperatorError::Refused(BUSY)));
        };
        let until_tick_ms = now.tick_ms.saturating_add(CLOSE_MAX_MS);
        if let Some(before) =
            self.rail.ledger.closings.insert(channel, Closing { ticket, until_tick_ms })
        {
            self.answer(before.ticket, Err(OperatorError::Refused(Refusal::Expired)));
        }
        self.send(peer, Message::Refuse { cycle, reason: ASKED }, now);
        self.set_timer_in(Timer::Channel(channel), CLOSE_MAX_MS, now);
    }

    /// Nothing is locked, proposed or promised in the channel.
    fn is_quiet(&self, channel: ChannelId) -> bool {
        let Some(entry) = self.durable.channels.get(&channel) else { return false };
        let used = self.durable.open_transfers().any(|(_, transfer)| {
            let legs = [transfer.incoming, transfer.outgoing];
            legs.iter().flatten().any(|leg| leg.channel == channel)
        });
        entry.state().locks.is_empty() && entry.proposal.is_none() && !used
    }

    /// Whether nothing new may begin on it, because we have asked to close it.
    pub(in crate::node) fn is_closing(&self, channel: ChannelId) -> bool {
        self.rail.ledger.closings.contains_key(&channel)
    }

    /// The peer has not answered: it may know nothing of closing.
    pub(super) fn give_up_closing(&mut self, channel: ChannelId, now: Now) {
        let over = |closing: &Closing| now.tick_ms >= closing.until_tick_ms;
        if let Some(closing) = self.rail.ledger.closings.get(&channel).copied().filter(over) {
            self.rail.ledger.closings.remove(&channel);
            self.answer(closing.ticket, Err(OperatorError::Refused(Refusal::Expired)));
        }
    }

    /// Takes a refusal that is about a channel itself; false if it is about something else.
    pub(in crate::node) fn on_channel_refused(
        &mut self,
        from: NodeId,
        name: TransferId,
        reason: Refusal,
        now: Now,
    ) -> bool {
        let proposed = self.durable.openings.iter().find(|(_, opening)| {
            let open = &opening.open;
            let ours = opening.proposed_by_us && open.terms.side_of(&from).is_some();
            ours && name_of_opening(&open.terms, open.low_msat) == Some(name)
        });
        if let Some(channel) = proposed.map(|(channel, _)| *channel) {
            self.withdraw(channel, reason);
            return true;
        }
        let open = self.durable.channels.iter().find(|(_, channel)| {
            channel.peer() == from && channel.state().name_of_end() == Some(name)
        });
        let open = open.map(|(channel, _)| *channel);
        match (open, reason) {
            (Some(channel), ASKED) => {
                let reason = if self.is_quiet(channel) { CLOSED } else { BUSY };
                if reason == CLOSED {
                    self.end_channel(channel);
                }
                self.send(from, Message::Refuse { cycle: name, reason }, now);
                true
            }
            (Some(channel), CLOSED | BUSY) => {
                let Some(closing) = self.rail.ledger.closings.remove(&channel) else { return true };
                // It was asked for in this very state, and nothing has begun since.
                if reason == CLOSED {
                    self.end_channel(channel);
                }
                let busy = Err(OperatorError::Refused(BUSY));
                let answer = if reason == CLOSED { Ok(Answer::Done) } else { busy };
                self.answer(closing.ticket, answer);
                true
            }
            (None, ASKED) if self.durable.closed.values().any(|end| *end == name) => {
                // Our answer was lost.
                self.send(from, Message::Refuse { cycle: name, reason: CLOSED }, now);
                true
            }
            _ => false,
        }
    }

    fn end_channel(&mut self, channel: ChannelId) {
        let Some(entry) = self.durable.channels.get(&channel) else { return };
        let (peer, local_msat, remote_msat) =
            (entry.peer(), entry.local_msat(), entry.remote_msat());
        self.record(Record::ChannelClosed { channel });
        self.rail.ledger.links.remove(&channel);
        self.offers.targets.remove(&channel);
        self.outbox.emit(Event::ChannelClosed { channel, peer, local_msat, remote_msat });
        self.offers.publishing.changed = true;
    }
}
