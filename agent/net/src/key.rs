//! Converts between a peer's ed25519 public key, which is the protocol's node id, and its libp2p
//! peer id.

use std::fmt;

use libp2p::PeerId;

/// The bytes before the key in a peer id: the header of a 36-byte identity multihash, and the
/// protobuf fields for the key's type (ed25519) and length (32).
const PREFIX: [u8; 6] = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20];

/// An ed25519 public key; the protocol's node id.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PeerKey(pub [u8; 32]);

impl PeerKey {
    /// The libp2p peer id of this key. The result is never `None` in practice, but libp2p's
    /// constructor is fallible. The key is not checked to be a curve point until a connection is
    /// made.
    pub fn to_peer_id(self) -> Option<PeerId> {
        let mut bytes = PREFIX.to_vec();
        bytes.extend_from_slice(&self.0);
        PeerId::from_bytes(&bytes).ok()
    }

    /// The key inside a libp2p peer id; `None` when it holds no inlined ed25519 key.
    pub fn from_peer_id(peer: &PeerId) -> Option<Self> {
        let bytes = peer.to_bytes();
        let key = bytes.strip_prefix(PREFIX.as_slice())?;
        key.try_into().ok().map(Self)
    }
}

impl fmt::Display for PeerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for PeerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerKey({self})")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use libp2p::identity::Keypair;

    use super::*;

    #[test]
    fn a_key_survives_the_way_to_a_peer_id_and_back() {
        for seed in 0..32_u8 {
            let pair = Keypair::ed25519_from_bytes([seed; 32]).unwrap();
            let key = PeerKey(pair.public().try_into_ed25519().unwrap().to_bytes());
            assert_eq!(key.to_peer_id().unwrap(), pair.public().to_peer_id());
            assert_eq!(PeerKey::from_peer_id(&pair.public().to_peer_id()), Some(key));
        }
    }

    #[test]
    fn a_hashed_peer_id_holds_no_key() {
        let mut sha256_multihash = vec![0x12, 0x20];
        sha256_multihash.extend_from_slice(&[9; 32]);
        assert_eq!(PeerKey::from_peer_id(&PeerId::from_bytes(&sha256_multihash).unwrap()), None);
    }
}
