//! A member's identity: one seed, and the signing key and VRF key that are derived from it.
//!
//! The secret keys stay in this module, with one exception: the network gets the ed25519 seed once,
//! at its start, to build its transport key.

use crate::bytes::{NodeId, VrfKey};
use crate::digest::Digest;
use crate::domain::Domain;
use crate::hashlock::Secret;
use crate::signature::{self, Signature};
use crate::vrf::{VrfError, VrfOutput, VrfPreout, VrfProof, VrfSecret};
use ed25519_dalek::SigningKey;
use std::fmt;
use zeroize::Zeroizing;

/// The keys of one member.
pub struct Identity {
    signing: SigningKey,
    vrf: VrfSecret,
    secrets: Zeroizing<[u8; 32]>,
    node: NodeId,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({})", self.node.short())
    }
}

impl Identity {
    /// Derives both keys from the 32 bytes of a seed file, each under its own label (R1 of the
    /// specification).
    ///
    /// # Errors
    /// [`VrfError::BadKey`] if the VRF key cannot be built (cannot happen for 32 bytes).
    pub fn from_seed(seed: &[u8; 32]) -> Result<Self, VrfError> {
        let derive = |domain| Zeroizing::new(Digest::of(domain, &[seed]).0);
        let signing = SigningKey::from_bytes(&derive(Domain::DeriveIdentity));
        let vrf = VrfSecret::from_seed(&derive(Domain::DeriveVrf))?;
        let node = NodeId(signing.verifying_key().to_bytes());
        Ok(Self { signing, vrf, secrets: derive(Domain::DeriveSecret), node })
    }

    /// The public identity.
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// The public VRF key.
    pub fn vrf_key(&self) -> VrfKey {
        self.vrf.public()
    }

    /// Signs `(domain, bytes)`.
    pub fn sign(&self, domain: Domain, bytes: &[u8]) -> Signature {
        signature::sign(&self.signing, domain, bytes)
    }

    /// Proves the VRF output for `input`, with `context` bound into the proof. The proof's
    /// randomness is derived from the seed and the inputs, so a repeat gives the same bytes.
    pub fn prove(&self, input: &Digest, context: &Digest) -> (VrfPreout, VrfProof, VrfOutput) {
        self.vrf.prove(input, context, &self.secrets)
    }

    /// A secret for `label` that is the same after a restart, and unpredictable without the seed.
    pub fn transfer_secret(&self, label: &Digest) -> Secret {
        Secret::new(Digest::of(Domain::DeriveSecret, &[&*self.secrets, &label.0]).0)
    }

    /// The ed25519 seed for the transport key, wiped when dropped.
    pub fn transport_seed(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.signing.to_bytes())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::signature::SignatureError;

    #[test]
    fn a_signature_of_one_domain_does_not_verify_in_another() {
        let identity = Identity::from_seed(&[5; 32]).unwrap();
        let signature = identity.sign(Domain::Envelope, b"x");
        let node = identity.node();
        assert_eq!(signature::verify(&node, Domain::Envelope, b"x", &signature), Ok(()));
        let refused = signature::verify(&node, Domain::LightningKey, b"x", &signature);
        assert_eq!(refused, Err(SignatureError::Mismatch));
    }

    #[test]
    fn debug_shows_no_secret() {
        let identity = Identity::from_seed(&[5; 32]).unwrap();
        let text = format!("{identity:?} {:?}", identity.vrf);
        assert_eq!(text, format!("Identity({}) VrfSecret(..)", identity.node().short()));
    }
}
