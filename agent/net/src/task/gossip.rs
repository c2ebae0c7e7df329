//! Publishes and receives gossip. A received message is checked against the limits, passed to the
//! consumer (the agent), and forwarded only after the consumer's verdict has accepted it.

use std::time::Instant;

use libp2p::{
    PeerId,
    gossipsub::{Event, Message, MessageAcceptance, MessageId, PublishError},
};

use super::NetworkTask;
use crate::{
    counters,
    event::{GossipToken, NetEvent, PublishFailure, Verdict, Warning},
    gossip_limiter::Admission,
    key::PeerKey,
    topic::Topic,
};

/// The penalty for each message above a rate limit. Penalties decay by a tenth per second, so a
/// sustained excess of more than 24 messages per second graylists a neighbour.
const OVER_RATE_PENALTY: f64 = 0.5;

impl NetworkTask {
    pub(super) fn publish(&mut self, topic: Topic, bytes: Vec<u8>) {
        let length = bytes.len();
        let name = self.names.gossip(topic);
        let reason = match self.swarm.behaviour_mut().gossip.publish(name, bytes) {
            Ok(_) => {
                counters::increment(&self.counters.gossip_out);
                counters::add(&self.counters.gossip_bytes_out, length);
                return;
            }
            Err(PublishError::Duplicate) => PublishFailure::Duplicate,
            Err(PublishError::NoPeersSubscribedToTopic) => PublishFailure::NoPeers,
            Err(PublishError::AllQueuesFull(_)) => PublishFailure::QueuesFull,
            Err(error) => {
                tracing::warn!(%topic, %error, "publication refused");
                PublishFailure::Refused
            }
        };

        counters::increment(&self.counters.publish_failures);
        let warning = Warning::PublishFailed { topic, reason };
        tracing::debug!(%warning);
        self.sink.send_control(NetEvent::Warning(warning));
    }

    pub(super) fn on_gossip(&mut self, event: Event) {
        match event {
            Event::Message { propagation_source, message_id, message } => {
                self.on_gossip_message(propagation_source, message_id, message);
            }
            Event::SlowPeer { peer_id, .. } => tracing::debug!(peer = %peer_id, "slow peer"),
            _ => {}
        }
    }

    /// Checks a message that `neighbour` has forwarded, and passes it to the consumer.
    fn on_gossip_message(&mut self, neighbour: PeerId, id: MessageId, message: Message) {
        let topic = self.names.topic_of(&message.topic);
        if topic.is_none() && message.topic == self.names.relay().hash() {
            let acceptance = self.on_relayed(&message);
            return self.report(&id, &neighbour, acceptance);
        }

        let signer = message.source;
        let signer_key = signer.as_ref().and_then(PeerKey::from_peer_id);
        let keys = signer_key.zip(PeerKey::from_peer_id(&neighbour));
        let short_id = id.0.as_slice().try_into().ok();
        let (Some(topic), Some(signer), Some((source, propagation)), Some(short_id)) =
            (topic, signer, keys, short_id)
        else {
            return self.report(&id, &neighbour, MessageAcceptance::Reject);
        };

        let length = message.data.len();
        match self.limiter.check(topic, length, signer, neighbour, Instant::now()) {
            Admission::Allow => {}
            Admission::TooLarge => {
                counters::increment(&self.counters.refused_size);
                return self.report(&id, &neighbour, MessageAcceptance::Reject);
            }
            admission => {
                counters::increment(&self.counters.refused_rate);
                if admission == Admission::DropAndPenalise {
                    self.penalise(neighbour, OVER_RATE_PENALTY);
                }
                return self.report(&id, &neighbour, MessageAcceptance::Ignore);
            }
        }

        let token = GossipToken { id: short_id, propagation, source, topic };
        let bytes = message.data;
        if self.sink.try_send_traffic(NetEvent::Gossip { topic, source, bytes, token }) {
            counters::increment(&self.counters.gossip_in);
            counters::add(&self.counters.gossip_bytes_in, length);
        } else {
            self.report(&id, &neighbour, MessageAcceptance::Ignore);
        }
    }

    /// Passes the consumer's verdict on to gossipsub. An accepted message is not forwarded if its
    /// signer has exceeded its rate.
    pub(super) fn apply_verdict(&mut self, token: &GossipToken, verdict: Verdict) {
        let peers = token.source.to_peer_id().zip(token.propagation.to_peer_id());
        let Some((signer, neighbour)) = peers else { return };

        let acceptance = match verdict {
            Verdict::Accept
                if self.limiter.charge_accepted(token.topic, signer, Instant::now()) =>
            {
                MessageAcceptance::Accept
            }
            Verdict::Accept => MessageAcceptance::Ignore,
            Verdict::Ignore => {
                if !self.limiter.charge_ignored(neighbour, Instant::now()) {
                    self.penalise(neighbour, OVER_RATE_PENALTY);
                }
                MessageAcceptance::Ignore
            }
            Verdict::Reject => {
                counters::increment(&self.counters.rejected);
                MessageAcceptance::Reject
            }
        };
        self.report(&MessageId::new(&token.id), &neighbour, acceptance);
    }

    /// Tells gossipsub whether to forward a message. The report is late if its cache has dropped
    /// the message.
    fn report(&mut self, id: &MessageId, neighbour: &PeerId, acceptance: MessageAcceptance) {
        let gossip = &mut self.swarm.behaviour_mut().gossip;
        if !gossip.report_message_validation_result(id, neighbour, acceptance) {
            counters::increment(&self.counters.verdicts_late);
        }
    }

    /// Lowers a peer's score by a penalty that decays.
    pub(super) fn penalise(&mut self, peer: PeerId, amount: f64) {
        let total = self.peers.scores.penalise(peer, amount);
        self.swarm.behaviour_mut().gossip.set_application_score(&peer, total);
    }

    /// Sets the base score that the consumer has chosen for a peer.
    pub(super) fn set_score(&mut self, peer: PeerId, score: f64) {
        let total = self.peers.scores.set_base(peer, score);
        self.swarm.behaviour_mut().gossip.set_application_score(&peer, total);
    }

    /// Applies one second of decay to all penalties.
    pub(super) fn decay_penalties(&mut self) {
        for (peer, total) in self.peers.scores.decay() {
            self.swarm.behaviour_mut().gossip.set_application_score(&peer, total);
        }
    }
}
