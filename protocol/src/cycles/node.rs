//! The state of a member's own Lightning node.

use debal_types::{ChannelId, NodeKey};

/// One of the node's channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelState {
    /// The channel's id.
    pub id: ChannelId,
    /// The node at the other end.
    pub peer: NodeKey,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// The local balance, without pending HTLCs.
    pub local_sat: u64,
    /// Whether the peer is connected.
    pub online: bool,
    /// The amounts of the channel's pending HTLCs.
    pub pending_sat: Vec<u64>,
}

impl ChannelState {
    /// An online channel without pending HTLCs.
    #[must_use]
    pub const fn new(id: ChannelId, peer: NodeKey, capacity_sat: u64, local_sat: u64) -> Self {
        Self { id, peer, capacity_sat, local_sat, online: true, pending_sat: Vec::new() }
    }
}

/// A settled forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The incoming and the outgoing channel.
    pub channels: [ChannelId; 2],
    /// The incoming and the outgoing amount.
    pub amounts_msat: [u64; 2],
    /// Settlement time, in Unix milliseconds by the node's clock.
    pub settled_ms: u64,
}

impl Forward {
    /// A forward.
    pub const fn new(channels: [ChannelId; 2], amounts_msat: [u64; 2], settled_ms: u64) -> Self {
        Self { channels, amounts_msat, settled_ms }
    }
}

/// One reading of the node. The channels must be read before the forwards: an HTLC that settles
/// in between then appears in both, not in neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeState {
    /// The block height.
    pub height: u32,
    /// All channels of the node.
    pub channels: Vec<ChannelState>,
    /// All forwards since [`crate::cycles::Member::forwards_since_ms`].
    pub forwards: Vec<Forward>,
}

impl NodeState {
    /// A reading.
    #[must_use]
    pub const fn new(height: u32, channels: Vec<ChannelState>, forwards: Vec<Forward>) -> Self {
        Self { height, channels, forwards }
    }

    pub(crate) fn channel(&self, id: ChannelId) -> Option<&ChannelState> {
        self.channels.iter().find(|channel| channel.id == id)
    }
}
