//! Binds a Lightning node's key to a member's identity, with one signature from each.
//!
//! With only one signature, a member could claim someone else's node, or a node's owner could claim
//! someone else's membership.
//!
//! In the parameters below, `node` is the member's id and not its Lightning key, and `network` is
//! the digest that identifies its group.

use debal_crypto::signature::{self, SignatureError};
use debal_crypto::{Digest, NodeId, Signature};
use debal_crypto::{Domain, Identity};
use debal_types::NodeKey;
use secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use secp256k1::{Message, Secp256k1};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// The prefix that lnd, Core Lightning and LDK add to a text in `signmessage`.
const PREFIX: &[u8] = b"Lightning Signed Message:";
/// The z-base-32 alphabet, in which `signmessage` prints its signature.
const ZBASE32: &[u8; 32] = b"ybndrfg8ejkmcpqxot1uwisza345h769";

/// Whether the key is a point on the curve secp256k1, as every real node key is. This catches about
/// half of all mistyped keys.
#[must_use]
pub fn is_curve_point(key: NodeKey) -> bool {
    secp256k1::PublicKey::from_slice(&key.0).is_ok()
}

/// The proof that a Lightning node and a member have the same owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyBinding {
    /// The node's key.
    pub key: NodeKey,
    /// The node's signature of [`KeyBinding::text`], as its `signmessage` prints it.
    pub node_signature: String,
    /// The identity's signature over the node's key and the network.
    pub signature: String,
}

/// The reason why a binding is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BindingError {
    /// The node's signature cannot be read.
    #[error("node_signature is not a valid Lightning node signature")]
    Unreadable,
    /// The signature is from another node, or over another text.
    #[error("the Lightning node {key} has not signed for this member and group")]
    OtherNode {
        /// The node that should have signed.
        key: NodeKey,
    },
    /// The identity's signature is wrong.
    #[error("the member has not signed the Lightning key: {0}")]
    Identity(SignatureError),
    /// The identity's signature is not 64 bytes of hex.
    #[error("signature: {0}")]
    Hex(String),
}

impl KeyBinding {
    /// The human-readable text that the Lightning node signs.
    pub fn text(node: &NodeId, network: &Digest) -> String {
        format!("DEBAL member {node} of network {network}")
    }

    /// Binds `key`, whose node has signed [`KeyBinding::text`], to `identity`.
    #[must_use]
    pub fn new(
        identity: &Identity,
        network: &Digest,
        key: NodeKey,
        node_signature: String,
    ) -> Self {
        let signature = identity.sign(Domain::LightningKey, &signed_bytes(&key, network));
        Self { key, node_signature, signature: signature.to_string() }
    }

    /// Checks both signatures.
    ///
    /// # Errors
    /// [`BindingError`] says which one is wrong.
    pub fn verify(&self, node: &NodeId, network: &Digest) -> Result<(), BindingError> {
        let signer = signer(&Self::text(node, network), &self.node_signature);
        if signer.ok_or(BindingError::Unreadable)? != self.key {
            return Err(BindingError::OtherNode { key: self.key });
        }

        let signature: Signature =
            self.signature.parse().map_err(|error| BindingError::Hex(format!("{error}")))?;
        let bytes = signed_bytes(&self.key, network);
        signature::verify(node, Domain::LightningKey, &bytes, &signature)
            .map_err(BindingError::Identity)
    }
}

fn signed_bytes(key: &NodeKey, network: &Digest) -> Vec<u8> {
    [key.0.as_slice(), &network.0].concat()
}

/// Recovers the Lightning key that signed `text`.
fn signer(text: &str, signature: &str) -> Option<NodeKey> {
    let bytes = from_zbase32(signature)?;
    let (head, compact) = bytes.split_first()?;
    // The first byte is the recovery id, plus 27, plus 4 for a compressed key.
    let id = RecoveryId::from_i32(i32::from(*head).checked_sub(31)?).ok()?;
    let signature = RecoverableSignature::from_compact(compact, id).ok()?;

    let once = Sha256::digest([PREFIX, text.as_bytes()].concat());
    let message = Message::from_digest(Sha256::digest(once).into());
    let key = Secp256k1::verification_only().recover_ecdsa(&message, &signature).ok()?;
    Some(NodeKey(key.serialize()))
}

/// Decodes the 65 bytes of a signature; `None` for any other text.
fn from_zbase32(text: &str) -> Option<[u8; 65]> {
    let mut bytes = [0; 65];
    let mut filled = 0_usize;
    // The bits that do not fill a byte yet, and their number.
    let mut bits = 0_u32;
    let mut pending = 0_u32;

    for letter in text.trim().bytes() {
        let value = ZBASE32.iter().position(|known| known.eq_ignore_ascii_case(&letter))?;
        bits = (bits << 5) | u32::try_from(value).ok()?;
        pending += 5;
        if pending >= 8 {
            pending -= 8;
            *bytes.get_mut(filled)? = u8::try_from((bits >> pending) & 0xff).ok()?;
            filled += 1;
            bits &= (1 << pending) - 1;
        }
    }
    (filled == 65 && bits == 0).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use secp256k1::SecretKey;

    /// Signs a text as a node's `signmessage` does.
    fn sign(secret: [u8; 32], text: &str) -> (NodeKey, String) {
        let curve = Secp256k1::new();
        let secret = SecretKey::from_slice(&secret).unwrap();
        let once = Sha256::digest([PREFIX, text.as_bytes()].concat());
        let message = Message::from_digest(Sha256::digest(once).into());
        let (id, compact) = curve.sign_ecdsa_recoverable(&message, &secret).serialize_compact();
        let bytes = [&[31 + u8::try_from(id.to_i32()).unwrap()], compact.as_slice()].concat();

        let mut printed = String::new();
        let mut bits = 0_u32;
        let mut pending = 0;
        for byte in bytes {
            bits = (bits << 8) | u32::from(byte);
            pending += 8;
            while pending >= 5 {
                pending -= 5;
                printed.push(char::from(ZBASE32[(bits >> pending) as usize & 31]));
            }
            bits &= (1 << pending) - 1;
        }
        (NodeKey(secret.public_key(&curve).serialize()), printed)
    }

    #[test]
    fn both_keys_sign_for_one_member_and_one_network() {
        let identity = Identity::from_seed(&[5; 32]).unwrap();
        let node = identity.node();
        let network = Digest([7; 32]);
        let (key, signed) = sign([9; 32], &KeyBinding::text(&node, &network));
        let binding = KeyBinding::new(&identity, &network, key, signed.clone());
        assert_eq!(binding.verify(&node, &network), Ok(()));
        assert_eq!(
            binding.verify(&node, &Digest([8; 32])),
            Err(BindingError::OtherNode { key }),
            "signed for another network"
        );
        let thief = Identity::from_seed(&[6; 32]).unwrap();
        let stolen = KeyBinding::new(&thief, &network, key, signed);
        assert_eq!(stolen.verify(&thief.node(), &network), Err(BindingError::OtherNode { key }));
        assert!(matches!(stolen.verify(&node, &network), Err(BindingError::Identity(_))));
    }

    #[test]
    fn a_malformed_signature_has_no_signer() {
        assert_eq!(signer("text", "yyy"), None);
        assert_eq!(signer("text", &"y".repeat(104)), None);
        assert_eq!(signer("text", "no zbase32, and with a l"), None);
    }
}
