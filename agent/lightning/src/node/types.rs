//! A node's key, its identity and its channels.
//!
//! Only data: nothing here may decide, and no type may print a secret. Amounts are msat; a node
//! that tells satoshi only has its own balances rounded down.

use debal_types::Height;
use debal_types::{ChannelId, Msat, NodeKey};
use serde::Serialize;

/// The node behind the port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LightningNode {
    /// Its key.
    pub key: NodeKey,
    /// The name it gives itself.
    pub alias: String,
    /// Implementation and version, as it says them.
    pub implementation: String,
    /// `mainnet`, `testnet`, `signet`, `regtest`, ...
    pub chain: String,
    /// The newest block it knows.
    pub height: Height,
    /// Whether it follows the chain.
    pub synced: bool,
}

/// All channels at one height.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Channels {
    /// The newest block known when they were read.
    pub height: Height,
    /// Ascending by id.
    pub channels: Vec<LightningChannel>,
}

/// One channel as its owner can use it now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LightningChannel {
    /// The short channel id that both ends have for it: for a confirmed channel the confirmed one.
    pub channel: ChannelId,
    /// The other end.
    pub peer: NodeKey,
    /// Total.
    pub capacity_msat: Msat,
    /// Ours, open HTLCs left out.
    pub local_msat: Msat,
    /// The peer's, open HTLCs left out.
    pub remote_msat: Msat,
    /// The largest HTLC that can leave now: reserve, commitment fee and limits taken off.
    pub can_send_msat: Msat,
    /// The largest HTLC that can arrive now, as far as this end knows.
    pub can_receive_msat: Msat,
    /// The peer is connected and the channel takes HTLCs.
    pub usable: bool,
    /// HTLCs open in it, both ways.
    pub open_htlcs: u32,
}
