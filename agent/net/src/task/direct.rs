//! Sends direct messages through the outbox, and passes received ones to the consumer (the agent)
//! within a rate limit.

use std::time::Instant;

use libp2p::{
    PeerId,
    request_response::{Message, OutboundFailure},
};

use super::{DirectEvent, NetworkTask};
use crate::{
    codec::{Ack, Frame},
    counters,
    event::{NetEvent, SendFailure},
    key::PeerKey,
    outbox::QueuedMessage,
};

/// About twenty oversized messages graylist their sender.
const OVERSIZE_PENALTY: f64 = 6.0;
/// A timeout costs less, because an honest peer on a bad connection can time out too.
const SLOW_PENALTY: f64 = 2.0;
const OVER_RATE_PENALTY: f64 = 0.05;

impl NetworkTask {
    pub(super) fn send_direct(&mut self, to: PeerKey, message: QueuedMessage) {
        let Some(peer) = to.to_peer_id() else {
            return self.send_failed(to, SendFailure::Unreachable);
        };
        if !self.outbox.push(peer, message) {
            return self.send_failed(to, SendFailure::QueueFull);
        }
        if self.swarm.behaviour().direct.is_connected(&peer) {
            self.send_queued(peer);
        } else {
            self.dial(peer);
        }
    }

    /// Sends a connected peer's queued messages, up to the limit on unacknowledged ones.
    pub(super) fn send_queued(&mut self, peer: PeerId) {
        while self.swarm.behaviour().direct.is_connected(&peer) {
            let Some(message) = self.outbox.next(&peer) else { return };
            let frame = Frame::Message(message.bytes);
            let id = self.swarm.behaviour_mut().direct.send_request(&peer, frame);
            self.outbox.mark_sent(id, peer, message.budget);
        }
    }

    pub(super) fn fail_queued(&mut self, peer: PeerId, reason: SendFailure) {
        let count = self.outbox.drop_queued(&peer);
        if let Some(to) = PeerKey::from_peer_id(&peer) {
            (0..count).for_each(|_| self.send_failed(to, reason));
        }
    }

    fn send_failed(&mut self, to: PeerKey, reason: SendFailure) {
        counters::increment(&self.counters.send_failures);
        self.sink.send_control(NetEvent::SendFailed { to, reason });
    }

    pub(super) fn on_direct(&mut self, event: DirectEvent) {
        match event {
            DirectEvent::Message { peer, message, .. } => match message {
                Message::Request { request, channel, .. } => {
                    let ack = self.receive(peer, request);
                    // This fails only if the stream has closed, which the sender notices too.
                    let _ = self.swarm.behaviour_mut().direct.send_response(channel, ack);
                }
                Message::Response { request_id, response } => {
                    let outcome = match response {
                        Ack::Accepted => Ok(()),
                        Ack::Busy => Err(SendFailure::PeerBusy),
                        Ack::OverRate => Err(SendFailure::OverRate),
                        Ack::TooLarge => Err(SendFailure::TooLarge),
                        Ack::TooSlow => Err(SendFailure::TooSlow),
                    };
                    self.finish(peer, request_id, outcome);
                }
            },
            DirectEvent::OutboundFailure { peer, request_id, error, .. } => {
                self.finish(peer, request_id, Err(to_send_failure(&error)));
            }
            DirectEvent::InboundFailure { peer, error, .. } => {
                tracing::debug!(%peer, %error, "acknowledgement lost");
            }
            DirectEvent::ResponseSent { .. } => {}
        }
    }

    fn finish(
        &mut self,
        peer: PeerId,
        id: libp2p::request_response::OutboundRequestId,
        outcome: Result<(), SendFailure>,
    ) {
        if self.outbox.finish(id).is_none() {
            return;
        }

        match (outcome, PeerKey::from_peer_id(&peer)) {
            (Ok(()), _) => counters::increment(&self.counters.direct_out),
            (Err(reason), Some(to)) => self.send_failed(to, reason),
            (Err(_), None) => {}
        }
        self.send_queued(peer);
    }

    fn receive(&mut self, peer: PeerId, frame: Frame) -> Ack {
        let Some(from) = PeerKey::from_peer_id(&peer) else { return Ack::Busy };
        let bytes = match frame {
            Frame::Message(bytes) => bytes,
            Frame::TooLarge => {
                counters::increment(&self.counters.refused_size);
                self.penalise(peer, OVERSIZE_PENALTY);
                return Ack::TooLarge;
            }
            Frame::TooSlow => {
                counters::increment(&self.counters.refused_slow);
                self.penalise(peer, SLOW_PENALTY);
                return Ack::TooSlow;
            }
        };

        if !self.direct_rates.take(peer, Instant::now()) {
            counters::increment(&self.counters.refused_rate);
            self.penalise(peer, OVER_RATE_PENALTY);
            return Ack::OverRate;
        }

        if !self.sink.try_send_traffic(NetEvent::Direct { from, bytes }) {
            return Ack::Busy;
        }
        counters::increment(&self.counters.direct_in);
        Ack::Accepted
    }
}

fn to_send_failure(error: &OutboundFailure) -> SendFailure {
    match error {
        OutboundFailure::DialFailure => SendFailure::Unreachable,
        OutboundFailure::Timeout => SendFailure::Timeout,
        OutboundFailure::ConnectionClosed => SendFailure::ConnectionClosed,
        OutboundFailure::UnsupportedProtocols => SendFailure::Unsupported,
        OutboundFailure::Io(_) => SendFailure::Broken,
    }
}
