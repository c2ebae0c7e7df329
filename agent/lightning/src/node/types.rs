//! A node's key, its identity and its channels.
//!
//! Only data: nothing here may decide, and no type may print a secret. Amounts are msat; a node
//! that tells satoshi only has its own balances rounded down.

use debal_crypto::HexError;
use debal_crypto::bytes::{decode_hex, encode_hex};
use debal_types::Height;
use debal_types::{ChannelId, Msat};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A Lightning node's public key: 33 bytes, compressed secp256k1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LightningKey(pub [u8; 33]);

impl LightningKey {
    /// First eight hex characters, for logs and tables.
    #[must_use]
    pub fn short(&self) -> String {
        self.to_string().chars().take(8).collect()
    }
}

impl fmt::Display for LightningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&encode_hex(&self.0))
    }
}

impl fmt::Debug for LightningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LightningKey({})", self.short())
    }
}

impl FromStr for LightningKey {
    type Err = HexError;

    fn from_str(text: &str) -> std::result::Result<Self, HexError> {
        decode_hex(&text.to_ascii_lowercase()).map(Self)
    }
}

impl TryFrom<String> for LightningKey {
    type Error = HexError;

    fn try_from(text: String) -> std::result::Result<Self, HexError> {
        text.parse()
    }
}

impl From<LightningKey> for String {
    fn from(key: LightningKey) -> Self {
        key.to_string()
    }
}

/// The node behind the port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LightningNode {
    /// Its key.
    pub key: LightningKey,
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
    pub peer: LightningKey,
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
