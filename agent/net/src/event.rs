//! The events that the network reports to its consumer (the agent), and the reasons for which a
//! message can fail.

use libp2p::Multiaddr;
use thiserror::Error;

use crate::{gossip::GOSSIP_ID_BYTES, key::PeerKey, topic::Topic};

/// An event from the network task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetEvent {
    /// The node accepts connections at this address.
    Listening(Multiaddr),
    /// A peer has connected, and has announced the right network id.
    PeerUp(PeerKey),
    /// The last connection to a peer that was reported by `PeerUp` has closed.
    PeerDown(PeerKey),
    /// A direct message. `from` is authenticated by the connection.
    Direct {
        /// The authenticated sender.
        from: PeerKey,
        /// The message, at most [`crate::limits::DIRECT_MAX_BYTES`] long.
        bytes: Vec<u8>,
    },
    /// A gossip message that is within its topic's size and rate limits. It is forwarded only if
    /// [`crate::NetHandle::verdict`] accepts it within about seven seconds.
    Gossip {
        /// The topic.
        topic: Topic,
        /// The signer of the gossip message. Any peer can publish another's payload under its own
        /// key, so only the payload itself can prove its author.
        source: PeerKey,
        /// The payload.
        bytes: Vec<u8>,
        /// Identifies the message in [`crate::NetHandle::verdict`].
        token: GossipToken,
    },
    /// A direct message did not reach its peer, or its acknowledgement did not reach us.
    SendFailed {
        /// The intended receiver.
        to: PeerKey,
        /// The cause.
        reason: SendFailure,
    },
    /// A problem that the operator should know of. The network keeps running.
    Warning(Warning),
}

/// A problem that does not stop the network.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Warning {
    /// A peer announced a different network id or protocol, and was disconnected.
    #[error("peer {peer} belongs to another network: {stated}")]
    ForeignNetwork {
        /// The peer.
        peer: PeerKey,
        /// The protocol version that it announced, truncated to 128 characters.
        stated: String,
    },
    /// A message that `publish` had queued could not be sent to any peer.
    #[error("publication on {topic} failed: {reason}")]
    PublishFailed {
        /// The topic.
        topic: Topic,
        /// The cause.
        reason: PublishFailure,
    },
    /// A listening address was lost after start.
    #[error("listening stopped: {reason}")]
    ListenerClosed {
        /// The transport's error message, truncated to 256 characters.
        reason: String,
    },
}

/// The reason why a published message reached no peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum PublishFailure {
    /// This node published the same bytes on this topic within the last two minutes.
    #[error("duplicate content")]
    Duplicate,
    /// No connected peer subscribes to the topic.
    #[error("no peer subscribed")]
    NoPeers,
    /// Every peer's queue is full.
    #[error("all peer queues full")]
    QueuesFull,
    /// The message exceeds the topic's size limit, or could not be signed.
    #[error("frame refused")]
    Refused,
}

/// The reason why the handle did not queue a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SendRefused {
    /// The message exceeds the size limit.
    #[error("message of {bytes} bytes exceeds the limit of {cap}")]
    TooLarge {
        /// The message's length.
        bytes: usize,
        /// The limit.
        cap: usize,
    },
    /// The outgoing queue has reached its limit of messages or bytes.
    #[error("outgoing queue full")]
    QueueFull,
    /// This node has reached its rate limit for the topic, above which peers may ignore it.
    #[error("local rate limit for {0} reached")]
    OverRate(Topic),
    /// The recipient is this node.
    #[error("message to self")]
    ToSelf,
    /// The network has been shut down.
    #[error("network shut down")]
    Closed,
}

/// The reason why a queued direct message failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SendFailure {
    /// The queue to this peer is full.
    #[error("queue to this peer full")]
    QueueFull,
    /// No address of the peer is known.
    #[error("no address known")]
    NoAddress,
    /// The peer could not be reached.
    #[error("could not connect")]
    Unreachable,
    /// No acknowledgement in time; the message may have arrived.
    #[error("acknowledgement timed out")]
    Timeout,
    /// The connection closed first; the message may have arrived.
    #[error("connection closed")]
    ConnectionClosed,
    /// The peer does not speak this network's protocol.
    #[error("peer does not support this network's protocol")]
    Unsupported,
    /// The peer dropped the message, because its receive queue is full.
    #[error("peer busy")]
    PeerBusy,
    /// The peer dropped the message, because of its rate limit.
    #[error("the peer's rate limit was exceeded")]
    OverRate,
    /// The peer dropped the message, because its size limit is lower than ours.
    #[error("the peer's size limit was exceeded")]
    TooLarge,
    /// The peer dropped the message, because it arrived too slowly.
    #[error("message arrived too slowly")]
    TooSlow,
    /// The stream broke; the message may have arrived.
    #[error("stream interrupted")]
    Broken,
}

/// The result of the consumer's validation of a gossip message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The message is valid, and is forwarded.
    Accept,
    /// The message is useless or cannot be validated. It is dropped, and its sender is penalised
    /// only for an excess of such messages.
    Ignore,
    /// The message is invalid for every node. It is dropped, and each neighbour that forwarded it
    /// is penalised.
    Reject,
}

/// Identifies a received gossip message in [`crate::NetHandle::verdict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GossipToken {
    pub(crate) id: [u8; GOSSIP_ID_BYTES],
    /// The neighbour that forwarded the message to us; `source` is its signer.
    pub(crate) propagation: PeerKey,
    pub(crate) source: PeerKey,
    pub(crate) topic: Topic,
}
