//! The public key of a Lightning node.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A Lightning node's compressed public key. Members and their debts are known by it, so an agent
/// cannot shed a debt by taking a new identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeKey(u8, [u8; 32]);

impl From<[u8; 33]> for NodeKey {
    fn from([parity, x @ ..]: [u8; 33]) -> Self {
        Self(parity, x)
    }
}

impl From<NodeKey> for [u8; 33] {
    fn from(NodeKey(parity, x): NodeKey) -> Self {
        let mut bytes = [parity; 33];
        let [_, rest @ ..] = &mut bytes;
        *rest = x;
        bytes
    }
}

impl fmt::Display for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(<[u8; 33]>::from(*self)))
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.8}", self.to_string())
    }
}
