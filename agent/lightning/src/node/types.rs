//! A node's identity and channels, independent of its implementation.
//!
//! Amounts are in msat. lnd reports balances in whole satoshis, so they are rounded down.

use debal_types::Height;
use debal_types::{ChannelId, Msat, NodeKey};
use serde::Serialize;

/// A node's identity and status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LightningNode {
    /// The node's public key.
    pub key: NodeKey,
    /// The node's alias.
    pub alias: String,
    /// The implementation and its version, as the node reports them.
    pub implementation: String,
    /// `mainnet`, `testnet`, `signet`, `regtest`, ...
    pub chain: String,
    /// The node's block height.
    pub height: Height,
    /// Whether the node is synced to the chain.
    pub synced: bool,
}

/// All channels at one height.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Channels {
    /// The block height at which the channels were read.
    pub height: Height,
    /// The channels, in ascending order of id.
    pub channels: Vec<LightningChannel>,
}

/// An open channel, with the amounts that it can carry now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LightningChannel {
    /// The short channel id that both ends share, which is the confirmed one if there is one.
    pub channel: ChannelId,
    /// The other end.
    pub peer: NodeKey,
    /// The channel's capacity.
    pub capacity_msat: Msat,
    /// Our balance, without pending HTLCs.
    pub local_msat: Msat,
    /// The peer's balance, without pending HTLCs.
    pub remote_msat: Msat,
    /// The largest HTLC that can be sent now, after the reserve, the commitment fee and the limits.
    pub can_send_msat: Msat,
    /// The largest HTLC that can arrive now, as far as this end knows.
    pub can_receive_msat: Msat,
    /// The peer is connected and the channel takes HTLCs.
    pub usable: bool,
    /// The number of pending HTLCs in both directions.
    pub open_htlcs: u32,
}
