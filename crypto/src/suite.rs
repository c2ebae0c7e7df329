//! The trait through which the protocol signs and verifies.
//!
//! The daemon uses [`RealSuite`]. The simulator has a faster substitute based on keyed hashes,
//! which is kept in the simulator's crate so that it is never linked into the daemon.

use crate::bytes::{NodeId, VrfKey};
use crate::digest::Digest;
use crate::domain::Domain;
use crate::identity::Identity;
use crate::signature::{self, Signature, SignatureError};
use crate::vrf::{self, VrfError, VrfOutput, VrfPreout, VrfProof};

/// Signs and verifies on behalf of one member. The same call always returns the same bytes.
pub trait Suite: Send + Sync {
    /// The member this suite signs for.
    fn node(&self) -> NodeId;
    /// The member's public VRF key.
    fn vrf_key(&self) -> VrfKey;
    /// Signs `(domain, bytes)`.
    fn sign(&self, domain: Domain, bytes: &[u8]) -> Signature;
    /// Verifies `signature` of `node` over `(domain, bytes)`.
    ///
    /// # Errors
    /// [`SignatureError`] says what is wrong.
    fn verify(
        &self,
        node: &NodeId,
        domain: Domain,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<(), SignatureError>;
    /// Proves the VRF output for `input` with `context` bound into the proof.
    fn vrf_prove(&self, input: &Digest, context: &Digest) -> (VrfPreout, VrfProof, VrfOutput);
    /// Verifies a VRF claim of `key` and returns its output.
    ///
    /// # Errors
    /// [`VrfError`] says what is wrong.
    fn vrf_verify(
        &self,
        key: &VrfKey,
        input: &Digest,
        context: &Digest,
        preout: &VrfPreout,
        proof: &VrfProof,
    ) -> Result<VrfOutput, VrfError>;
}

/// Real curves: ed25519 and schnorrkel.
#[derive(Debug)]
pub struct RealSuite(Identity);

impl RealSuite {
    /// A suite that signs with `identity`.
    #[must_use]
    pub const fn new(identity: Identity) -> Self {
        Self(identity)
    }

    /// The identity behind the suite.
    pub const fn identity(&self) -> &Identity {
        &self.0
    }
}

impl Suite for RealSuite {
    fn node(&self) -> NodeId {
        self.0.node()
    }
    fn vrf_key(&self) -> VrfKey {
        self.0.vrf_key()
    }
    fn sign(&self, domain: Domain, bytes: &[u8]) -> Signature {
        self.0.sign(domain, bytes)
    }
    fn verify(
        &self,
        node: &NodeId,
        domain: Domain,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<(), SignatureError> {
        signature::verify(node, domain, bytes, signature)
    }
    fn vrf_prove(&self, input: &Digest, context: &Digest) -> (VrfPreout, VrfProof, VrfOutput) {
        self.0.prove(input, context)
    }
    fn vrf_verify(
        &self,
        key: &VrfKey,
        input: &Digest,
        context: &Digest,
        preout: &VrfPreout,
        proof: &VrfProof,
    ) -> Result<VrfOutput, VrfError> {
        vrf::verify(key, input, context, preout, proof)
    }
}
