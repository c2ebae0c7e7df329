//! A held HTLC, and the state of both HTLCs that a node has under one hash.

use debal_crypto::{LockHash, Secret};
use debal_types::{ChannelId, Height, Msat};

/// An HTLC to take and hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// Its payment hash.
    pub hash: LockHash,
    /// It must come by this channel.
    pub channel: ChannelId,
    /// Exactly so much.
    pub amount_msat: Msat,
    /// It must not expire before this height.
    pub expiry: Height,
}

/// Both HTLCs of one node under one hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LegState {
    /// The HTLC that pays this node.
    pub incoming: Incoming,
    /// The HTLC that this node pays.
    pub outgoing: Outgoing,
}

/// Where the HTLC that pays us stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incoming {
    /// The node was never told of it.
    Unknown,
    /// Ready; nothing has come yet.
    Waiting,
    /// Held: it came by the right channel, with exactly the amount and an expiry far enough.
    Held {
        /// By this channel.
        channel: ChannelId,
        /// So much.
        amount_msat: Msat,
        /// It expires here; the node gives it back some blocks earlier.
        expiry: Height,
    },
    /// Ours.
    Claimed,
    /// Given back, or refused for ever.
    GivenBack,
}

/// Where the HTLC that we pay stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outgoing {
    /// The node knows of none. **It may still be on its way to the node's disk**: this never means
    /// that it failed.
    Unknown,
    /// On its way, or held by the payee.
    InFlight,
    /// Claimed by the payee: here is what opened it.
    Paid {
        /// The secret.
        secret: Secret,
    },
    /// Back with us for good.
    Failed {
        /// As the node says it.
        reason: String,
    },
}
