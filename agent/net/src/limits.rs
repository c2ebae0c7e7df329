//! The queue capacities, size limits, timeouts and rates of this crate, each with its reason. The
//! *consumer* is the agent, which reads the network's events, and a *verdict* is its validation
//! result for a gossip message.

use std::time::Duration;

use crate::{rate::Rate, topic::Topic};

/// The number of outgoing messages that can wait for the network task.
pub(crate) const COMMAND_QUEUE: usize = 4096;
/// The number of dial, disconnect and score requests that can wait for the network task.
pub(crate) const CONTROL_QUEUE: usize = 1024;
/// The number of verdicts that can wait for the network task. It is larger than [`EVENT_QUEUE`], so
/// that a consumer can answer all queued events at once.
pub(crate) const VERDICT_QUEUE: usize = 8192;
/// The capacity of the receiver that [`crate::start`] returns.
pub const EVENT_QUEUE: usize = 2048;
/// The slots of [`EVENT_QUEUE`] that peer traffic cannot use, so that control events such as
/// `PeerDown` are delivered during a flood.
pub const EVENT_RESERVE: usize = 256;
/// The number of control events that are buffered while even the reserve is full.
pub(crate) const EVENT_BACKLOG: usize = 4096;
/// The total size of the outgoing messages that may be queued or in flight.
pub(crate) const OUTBOUND_BYTES: usize = 32 << 20;
/// The number of direct messages that can be queued for one peer.
pub(crate) const PEER_QUEUE: usize = 512;
/// The number of unacknowledged direct messages to one peer.
pub(crate) const PEER_WINDOW: usize = 32;
/// The number of concurrent request streams on a connection. Both ends may fill their windows.
pub(crate) const STREAMS_PER_CONNECTION: usize = 2 * PEER_WINDOW + 8;
/// The number of open streams of any protocol on a connection.
pub(crate) const YAMUX_STREAMS: usize = 256;
/// The size limit of a direct message. Both ends enforce it, the receiver before it allocates.
pub const DIRECT_MAX_BYTES: usize = 64 << 10;

/// The bytes that a gossip message adds to its payload: source, sequence number, signature and
/// topic.
pub(crate) const GOSSIP_OVERHEAD_BYTES: usize = 512;
/// A margin above the largest gossip message. libp2p compares its whole read buffer with the limit,
/// including up to 8 KiB of the next frame, and would otherwise refuse valid traffic.
pub(crate) const GOSSIP_READ_SLACK_BYTES: usize = 16 << 10;
/// The number of gossip messages in one RPC frame. libp2p's default is 5000.
pub(crate) const GOSSIP_MESSAGES_PER_RPC: usize = 64;
/// The number of IHAVE and IWANT entries per heartbeat. A receiver closes the stream if they exceed
/// 16 KiB, which about 740 entries do.
pub(crate) const GOSSIP_CONTROL_MESSAGES: usize = 700;
/// The number of gossip frames that are buffered for a slow peer. libp2p's default is 5000.
pub(crate) const GOSSIP_PEER_QUEUE: usize = 512;

/// The timeout of a direct message, from opening its stream to the acknowledgement.
pub const STREAM_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for reading a direct message. It is shorter than [`STREAM_TIMEOUT`], because libp2p
/// does not report a stream that it closes before the request is complete.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(12);
/// The timeout for authenticating and multiplexing a new socket. That takes four round trips, and
/// one over Tor can take 3 s.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time within which a connected peer must announce its network id.
pub(crate) const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long `shutdown` waits for direct messages that are already on the wire.
pub(crate) const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

/// How long `shutdown` lets the connections flush gossip, even when no direct message waits.
pub(crate) const SHUTDOWN_FLUSH: Duration = Duration::from_millis(30);

/// Pings can be rare, because regular gossip detects most dead connections earlier.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(600);
/// An unused connection is kept for this long, because a handshake costs more than hours of pings.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
/// Identify requests can be rare, because a peer pushes a change of its addresses at once.
pub(crate) const IDENTIFY_INTERVAL: Duration = Duration::from_secs(6 * 3_600);

/// The largest payload of a frame over Lightning. A custom message can hold 65,533 bytes.
pub(crate) const LIGHTNING_FRAME_BYTES: usize = 16 << 10;
/// The limit on a stream's unacknowledged bytes. It is small because the node's payments share the
/// connection, and have to wait behind those bytes.
pub(crate) const LIGHTNING_WINDOW_BYTES: usize = 32 << 10;
/// The time that an acknowledgement waits for data to piggyback on.
pub(crate) const LIGHTNING_ACK_DELAY: Duration = Duration::from_secs(10);
/// Without an acknowledgement for this long, a frame counts as lost.
pub(crate) const LIGHTNING_LOSS_DEADLINE: Duration = Duration::from_secs(45);
/// The number of streams over Lightning: one in each direction with every member of the largest
/// roster.
pub(crate) const LIGHTNING_STREAMS: usize = 512;
/// Limits the streams that one peer opens, and the resets that it provokes.
pub(crate) const LIGHTNING_OPEN_RATE: Rate = Rate { per_second: 1, burst: 8 };

/// The size limit of a relayed message: 8 KiB and an envelope.
pub(crate) const RELAY_MAX_BYTES: usize = 9 << 10;
/// Limits the messages that are relayed for one signer.
pub(crate) const RELAY_RATE: Rate = Rate { per_second: 1, burst: 320 };
/// Limits the gossip from one neighbour that the consumer ignores. Honest neighbours cause some of
/// it, with records that are known already and with the messages of new members.
pub(crate) const IGNORED_PER_SECOND: u32 = 50;
pub(crate) const IGNORED_BURST: u32 = 2_000;

/// The interval of the network task's housekeeping, such as timeouts and the decay of penalties.
pub const TICK: Duration = Duration::from_millis(100);
/// The number of peers in the address book.
pub(crate) const MAX_KNOWN_PEERS: usize = 1024;
pub(crate) const MAX_PEER_ADDRESSES: usize = 8;
/// The size limit of the tables that peers can add to, such as those of rates and scores.
pub(crate) const MAX_TRACKED_KEYS: usize = 4096;
/// A peer of another network causes at most one warning in this time.
pub(crate) const FOREIGN_WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The size and rate limits of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicLimits {
    /// The size limit of a payload.
    pub max_bytes: usize,
    /// The sustained rate of messages from one signer.
    pub per_second: u32,
    /// The number of messages that one signer may send at once.
    pub burst: u32,
}

/// The configurable limits. The defaults suit 3 to 50 nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetLimits {
    /// The limits of [`Topic::Summaries`].
    pub summaries: TopicLimits,
    /// The limits of [`Topic::Election`].
    pub election: TopicLimits,
    /// The limits of [`Topic::Plans`].
    pub plans: TopicLimits,
    /// The limits of [`Topic::Receipts`].
    pub receipts: TopicLimits,
    /// The sustained rate of direct messages from one peer.
    pub direct_per_second: u32,
    /// The number of direct messages that one peer may send at once.
    pub direct_burst: u32,
    /// The maximum number of established inbound connections.
    pub inbound_connections: u32,
    /// The maximum number of outbound connections. They have their own limit, so that inbound ones
    /// cannot prevent this node from dialling.
    pub outbound_connections: u32,
    /// The maximum number of inbound connections in their handshake.
    pub pending_inbound: u32,
    /// The maximum number of pending and established connections from one IPv4 /24 or IPv6 /48.
    pub inbound_per_prefix: u32,
    /// New connections are refused while the process's resident memory exceeds this.
    pub max_process_bytes: usize,
}

impl Default for NetLimits {
    fn default() -> Self {
        let topic = |max_bytes, per_second, burst| TopicLimits { max_bytes, per_second, burst };
        Self {
            summaries: topic(16 << 10, 4, 16),
            election: topic(24 << 10, 10, 40),
            plans: topic(64 << 10, 2, 8),
            receipts: topic(4 << 10, 100, 400),
            direct_per_second: 2000,
            direct_burst: 4000,
            inbound_connections: 128,
            outbound_connections: 64,
            pending_inbound: 128,
            inbound_per_prefix: 32,
            max_process_bytes: 4 << 30,
        }
    }
}

impl NetLimits {
    /// The limits of one topic.
    pub fn topic(&self, topic: Topic) -> TopicLimits {
        match topic {
            Topic::Summaries => self.summaries,
            Topic::Election => self.election,
            Topic::Plans => self.plans,
            Topic::Receipts => self.receipts,
        }
    }

    pub(crate) fn largest_gossip_bytes(&self) -> usize {
        Topic::ALL.iter().map(|topic| self.topic(*topic).max_bytes).max().unwrap_or(0)
    }
}
