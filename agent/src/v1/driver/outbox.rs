//! Where the driver's released effects go: the network, or a test.
//!
//! What arrives here has passed the journal. Nothing here may hold it back or repeat it.

use debal_net::{GossipToken, NetHandle, PeerKey, Topic};
use debal_protocol::htlc::HtlcRequest;
use debal_protocol::message::Travel;
use debal_protocol::{NodeId, Verdict};
use tokio::sync::mpsc::UnboundedSender;

/// The way out of the driver.
pub trait Outbox: Send {
    /// Sends a sealed envelope to one member; a failure is counted by the network, the core
    /// repeats.
    fn send(&self, to: NodeId, bytes: Vec<u8>);
    /// The same for an envelope that holds no secret: other members may relay it.
    fn send_public(&self, to: NodeId, bytes: Vec<u8>) {
        self.send(to, bytes);
    }
    /// Publishes a sealed envelope.
    fn gossip(&self, travel: Travel, bytes: Vec<u8>);
    /// Says what to do with a gossiped message.
    fn verdict(&self, token: GossipToken, verdict: Verdict);
    /// Keeps a connection to this member: it is a channel counterparty.
    fn keep(&self, peer: NodeId);
    /// Asks the Lightning node. Only a network that settles over Lightning does; an agent without
    /// such a node has nobody to ask, and its core was told of no channels.
    fn htlc(&self, request: HtlcRequest) {
        let _ = request;
    }
}

/// The real network.
pub struct NetOutbox(pub NetHandle);

impl Outbox for NetOutbox {
    fn send(&self, to: NodeId, bytes: Vec<u8>) {
        if let Err(error) = self.0.send(PeerKey(to.0), bytes) {
            tracing::debug!(to = %to.short(), %error, "message not sent; will retry");
        }
    }

    fn send_public(&self, to: NodeId, bytes: Vec<u8>) {
        if let Err(error) = self.0.send_public(PeerKey(to.0), bytes) {
            tracing::debug!(to = %to.short(), %error, "message not sent");
        }
    }

    fn gossip(&self, travel: Travel, bytes: Vec<u8>) {
        let Some(topic) = topic(travel) else { return };
        if let Err(error) = self.0.publish(topic, bytes) {
            tracing::warn!(%topic, %error, "gossip message not published");
        }
    }

    fn verdict(&self, token: GossipToken, verdict: Verdict) {
        let verdict = match verdict {
            Verdict::Accept => debal_net::Verdict::Accept,
            Verdict::Ignore => debal_net::Verdict::Ignore,
            Verdict::Reject => debal_net::Verdict::Reject,
        };
        self.0.verdict(token, verdict);
    }

    fn keep(&self, peer: NodeId) {
        self.0.set_explicit_peer(PeerKey(peer.0));
    }
}

/// The real network, and a Lightning node beside it.
pub struct LightningOutbox {
    /// The network.
    pub net: NetOutbox,
    /// To [`crate::v1::legs::Carrier::run`].
    pub legs: UnboundedSender<HtlcRequest>,
}

impl Outbox for LightningOutbox {
    fn send(&self, to: NodeId, bytes: Vec<u8>) {
        self.net.send(to, bytes);
    }

    fn send_public(&self, to: NodeId, bytes: Vec<u8>) {
        self.net.send_public(to, bytes);
    }

    fn gossip(&self, travel: Travel, bytes: Vec<u8>) {
        self.net.gossip(travel, bytes);
    }

    fn verdict(&self, token: GossipToken, verdict: Verdict) {
        self.net.verdict(token, verdict);
    }

    fn keep(&self, peer: NodeId) {
        self.net.keep(peer);
    }

    fn htlc(&self, request: HtlcRequest) {
        // The carrier ends with the driver. What it did not take is asked for after the next start.
        let _ = self.legs.send(request);
    }
}

/// The topic of a way of travelling; direct messages have none.
const fn topic(travel: Travel) -> Option<Topic> {
    match travel {
        Travel::Summaries => Some(Topic::Summaries),
        Travel::Election => Some(Topic::Election),
        Travel::Plans => Some(Topic::Plans),
        Travel::Receipts => Some(Topic::Receipts),
        Travel::Direct => None,
    }
}

/// The way of travelling of a topic.
pub(super) const fn travel(topic: Topic) -> Travel {
    match topic {
        Topic::Summaries => Travel::Summaries,
        Topic::Election => Travel::Election,
        Topic::Plans => Travel::Plans,
        Topic::Receipts => Travel::Receipts,
    }
}
