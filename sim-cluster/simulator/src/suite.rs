//! A fast, deterministic and insecure replacement for the signatures and the VRF, based on a hash.
//!
//! Anyone who knows a public key can sign for it. That is why it is in this crate, which the agent
//! does not depend on.

mod keyed_hash;

pub(crate) use keyed_hash::FastSuite;

use debal_crypto::NodeId;

fn hasher(tag: u8, parts: &[&[u8]]) -> blake3::Hasher {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&[tag]);
    for part in parts {
        hasher.update(&(part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    hasher
}

fn hash32(tag: u8, parts: &[&[u8]]) -> [u8; 32] {
    *hasher(tag, parts).finalize().as_bytes()
}

fn hash64(tag: u8, parts: &[&[u8]]) -> [u8; 64] {
    let mut bytes = [0; 64];
    hasher(tag, parts).finalize_xof().fill(&mut bytes);
    bytes
}

impl FastSuite {
    /// The suite of member `index` in the world of `seed`.
    #[must_use]
    pub fn new(seed: u64, index: usize) -> Self {
        let index = (index as u64).to_be_bytes();
        Self { node: NodeId(hash32(0, &[&seed.to_be_bytes(), &index])) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_crypto::{Domain, SignatureError, Suite};

    #[test]
    fn the_stand_in_refuses_what_another_member_signed() {
        let a = FastSuite::new(1, 0);
        let b = FastSuite::new(1, 1);
        let signature = a.sign(Domain::Envelope, b"x");
        assert_eq!(b.verify(&a.node(), Domain::Envelope, b"x", &signature), Ok(()));
        let wrong = Err(SignatureError::Mismatch);
        assert_eq!(b.verify(&b.node(), Domain::Envelope, b"x", &signature), wrong);
        assert_eq!(b.verify(&a.node(), Domain::LightningKey, b"x", &signature), wrong);
    }
}
