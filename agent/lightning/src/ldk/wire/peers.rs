//! Requests about a node's peers and their custom messages.

use bitcoin::hex::{DisplayHex as _, FromHex as _};
use debal_types::NodeKey;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The custom message type (BOLT 1) of *frames*, the messages that DEBAL agents send to each other.
/// The node ignores all other custom messages.
pub const FRAME_TYPE: u16 = 0xdebd;

/// A request about the node's peers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum PeerRequest {
    /// Lists the peers that are connected.
    ConnectedPeers {},
    /// Sends a custom message to a peer.
    SendFrame(Frame),
    /// The node responds with a line for each [`Frame`] that arrives.
    SubscribeFrames {},
}

/// A custom message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    /// The recipient of an outgoing frame, or the sender of an incoming one.
    pub peer: NodeKey,
    /// The bytes of the message.
    #[serde(serialize_with = "to_hex", deserialize_with = "from_hex")]
    pub payload: Vec<u8>,
}

fn to_hex<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&bytes.to_lower_hex_string())
}

fn from_hex<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    Vec::from_hex(&String::deserialize(deserializer)?).map_err(de::Error::custom)
}
