//! The keys and preimage of a swap, derived so that they can be found again without the journal.
//!
//! Each swap has a nonce that is never used twice, because a seller hands its key to the buyer
//! when a swap is rolled back. The nonce is no secret and is kept with the node.

use crate::contract::random;
use crate::error::Result;
use bitcoin::hashes::{Hash as _, HashEngine as _, Hmac, HmacEngine, sha256};
use debal_protocol::Secret;

pub(crate) type Nonce = [u8; 16];

/// The secret from which all swap keys of a member are derived.
pub struct Seed {
    root: Secret,
    salt: Secret,
    nonces: u64,
}

impl Seed {
    /// `root` must be the same at every start and serve no other purpose.
    ///
    /// # Errors
    /// The operating system provides no randomness.
    pub fn new(root: Secret) -> Result<Self> {
        Ok(Self::with_salt(root, random()?))
    }

    /// For reproducible simulations. **A salt that is used twice repeats keys.**
    #[must_use]
    pub const fn with_salt(root: Secret, salt: Secret) -> Self {
        Self { root, salt, nonces: 0 }
    }

    pub(crate) fn next_nonce(&mut self) -> Nonce {
        self.nonces = self.nonces.wrapping_add(1);
        half(hmac(&self.salt, "nonce", &self.nonces.to_be_bytes()))
    }

    pub(crate) fn key(&self, nonce: &Nonce) -> Secret {
        Secret::new(hmac(&self.root, "key", nonce))
    }

    pub(crate) fn preimage(&self, nonce: &Nonce) -> Secret {
        Secret::new(hmac(&self.root, "preimage", nonce))
    }

    /// The name of a swap's recovery note. Nobody knows a SHA-256 preimage of it.
    pub(crate) fn note_id(&self, nonce: &Nonce) -> [u8; 32] {
        hmac(&self.root, "note id", nonce)
    }

    /// Authenticates a recovery note: on many nodes strangers can choose the memo of an invoice.
    pub(crate) fn tag(&self, note: &[u8]) -> [u8; 16] {
        half(hmac(&self.root, "note tag", note))
    }
}

fn hmac(key: &Secret, purpose: &str, data: &[u8]) -> [u8; 32] {
    let mut engine = HmacEngine::<sha256::Hash>::new(key.expose());
    [purpose.as_bytes(), &[0], data].iter().for_each(|part| engine.input(part));
    Hmac::from_engine(engine).to_byte_array()
}

fn half(bytes: [u8; 32]) -> [u8; 16] {
    bytes.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bitcoin::hex::DisplayHex as _;

    /// Open swaps are recovered by exactly this derivation.
    #[test]
    fn keys_are_hmacs_of_purpose_and_nonce() {
        let seed = Seed::new(Secret::new([1; 32])).unwrap();
        assert_eq!(
            [seed.key(&[2; 16]), seed.preimage(&[2; 16])]
                .map(|secret| secret.expose().to_lower_hex_string()),
            [
                "27b7e89f22e0b1a35e8be6806486e151a03358a174e166c1d43634b3fabfa3a8",
                "a7609853342c565a5c4f77fd2800cc18489f85908870a48df6e8edfa762c7b9f"
            ]
        );
    }

    #[test]
    fn nonces_differ_within_a_run_and_between_runs() {
        let [mut first, mut second] = [(); 2].map(|()| Seed::new(Secret::new([1; 32])).unwrap());
        let nonces = [first.next_nonce(), first.next_nonce(), second.next_nonce()];
        assert_eq!(std::collections::BTreeSet::from(nonces).len(), 3);
    }
}
