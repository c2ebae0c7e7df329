//! The public key of a Lightning node.

use std::fmt;
use std::str::FromStr;

use debal_crypto::HexError;
use debal_crypto::bytes::{decode_hex, encode_hex};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A Lightning node's compressed public key. Members and their debts are known by it, so an agent
/// cannot shed a debt by taking a new identity.
///
/// The key is 66 hex digits in JSON and other text, and 33 bytes without a length on the wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeKey(pub [u8; 33]);

impl NodeKey {
    /// The first eight hex digits, for logs and tables.
    pub fn short(&self) -> String {
        format!("{:.8}", self.to_string())
    }
}

impl fmt::Display for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&encode_hex(&self.0))
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.short())
    }
}

impl FromStr for NodeKey {
    type Err = HexError;

    fn from_str(text: &str) -> Result<Self, HexError> {
        decode_hex(&text.to_ascii_lowercase()).map(Self)
    }
}

impl Serialize for NodeKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return serializer.collect_str(self);
        }

        // Serde handles arrays of at most 32 elements.
        let [parity, x @ ..] = self.0;
        (parity, x).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for NodeKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            return text.parse().map_err(|_| de::Error::custom("a key must have 66 hex digits"));
        }

        let (parity, x) = <(u8, [u8; 32])>::deserialize(deserializer)?;
        let mut bytes = [parity; 33];
        let [_, rest @ ..] = &mut bytes;
        *rest = x;
        Ok(Self(bytes))
    }
}
