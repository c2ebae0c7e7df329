//! The terms of an HTLC that an LDK node should hold, and the state of its incoming and outgoing
//! HTLCs with the same payment hash.

use debal_crypto::{LockHash, Secret};
use debal_types::{ChannelId, Height, Msat};

/// The terms of an incoming HTLC that the node should hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The payment hash.
    pub hash: LockHash,
    /// The channel over which the HTLC must arrive.
    pub channel: ChannelId,
    /// The exact amount.
    pub amount_msat: Msat,
    /// The minimum expiry height.
    pub expiry: Height,
}

/// The incoming and the outgoing HTLC that one node has for a payment hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LegState {
    /// The HTLC that pays this node.
    pub incoming: Incoming,
    /// The HTLC that this node pays.
    pub outgoing: Outgoing,
}

/// The state of the incoming HTLC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incoming {
    /// No hold is registered under this hash.
    Unknown,
    /// The hold is registered, and no HTLC has arrived.
    Waiting,
    /// The node holds an HTLC that meets the terms.
    Held {
        /// The incoming channel.
        channel: ChannelId,
        /// The amount.
        amount_msat: Msat,
        /// The expiry height. The node fails the HTLC back a few blocks earlier.
        expiry: Height,
    },
    /// The HTLC was settled.
    Claimed,
    /// The HTLC was failed back, and any later one is refused.
    GivenBack,
}

/// The state of the outgoing HTLC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outgoing {
    /// The node does not know the payment. **It may not have stored it yet,** so this never means
    /// that the payment has failed.
    Unknown,
    /// The payment is in flight, or held by the payee.
    InFlight,
    /// The payee has settled the HTLC.
    Paid {
        /// The preimage.
        secret: Secret,
    },
    /// The payment has failed, and its HTLC is resolved.
    Failed {
        /// The node's error message.
        reason: String,
    },
}
