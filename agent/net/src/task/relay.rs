//! Direct messages between peers without a connection, carried as gossip.
//!
//! The payload is the recipient's key and the message. Every peer can read it. A peer passes it on
//! only if the signer is *known*, which means that the peer's agent has accepted an ordinary gossip
//! message from that signer.

use std::time::Instant;

use libp2p::gossipsub::{Message, MessageAcceptance};

use super::NetworkTask;
use crate::{
    counters, event::NetEvent, key::PeerKey, limits::RELAY_MAX_BYTES, outbox::QueuedMessage,
};

impl NetworkTask {
    /// Sends a direct message. Without a connection, it is also published, because the dial may
    /// fail.
    pub(super) fn send_or_relay(&mut self, to: PeerKey, message: QueuedMessage) {
        if to.to_peer_id().is_some_and(|peer| !self.swarm.is_connected(&peer)) {
            let topic = self.names.relay();
            let payload = [&to.0[..], &message.bytes].concat();
            if let Err(error) = self.swarm.behaviour_mut().gossip.publish(topic, payload) {
                tracing::debug!(%to, %error, "message not relayed");
            }
        }
        self.send_direct(to, message);
    }

    /// Delivers a relayed message if it is for us; returns whether to pass it on.
    pub(super) fn on_relayed(&mut self, message: &Message) -> MessageAcceptance {
        let (Some(signer), Some((to, bytes))) = (message.source, message.data.split_first_chunk())
        else {
            return MessageAcceptance::Reject;
        };

        // The agent's acceptance that makes this signer known may still be queued.
        self.apply_queued_verdicts();
        if message.data.len() > RELAY_MAX_BYTES
            || !self.limiter.is_known_signer(&signer)
            || !self.relay_rates.take(signer, Instant::now())
        {
            return MessageAcceptance::Ignore;
        }

        if PeerKey(*to).to_peer_id().as_ref() != Some(self.swarm.local_peer_id()) {
            return MessageAcceptance::Accept;
        }
        if let Some(from) = PeerKey::from_peer_id(&signer)
            && self.sink.try_send_traffic(NetEvent::Direct { from, bytes: bytes.to_vec() })
        {
            counters::increment(&self.counters.direct_in);
        }
        MessageAcceptance::Ignore
    }
}
