//! Implements the cryptographic [`Suite`] with hashes of public data.

use super::{hash32, hash64};
use debal_crypto::{
    Digest, Domain, NodeId, Signature, SignatureError, Suite, VrfError, VrfKey, VrfOutput,
    VrfPreout, VrfProof,
};

/// Signs by hashing public data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FastSuite {
    pub(super) node: NodeId,
}

impl Suite for FastSuite {
    fn node(&self) -> NodeId {
        self.node
    }

    fn vrf_key(&self) -> VrfKey {
        VrfKey(self.node.0)
    }

    fn sign(&self, domain: Domain, bytes: &[u8]) -> Signature {
        let label = domain.label().as_bytes();
        Signature::from_bytes(&hash64(1, &[&self.node.0, label, bytes]))
    }

    fn verify(
        &self,
        node: &NodeId,
        domain: Domain,
        bytes: &[u8],
        signature: &Signature,
    ) -> Result<(), SignatureError> {
        let is_valid = Self { node: *node }.sign(domain, bytes) == *signature;
        if is_valid { Ok(()) } else { Err(SignatureError::Mismatch) }
    }

    fn vrf_prove(&self, input: &Digest, context: &Digest) -> (VrfPreout, VrfProof, VrfOutput) {
        let key = self.vrf_key();
        let preout = hash32(2, &[&key.0, &input.0]);
        let proof = hash64(3, &[&key.0, &input.0, &context.0]);
        let output = VrfOutput { rank: hash32(4, &[&preout]) };
        (VrfPreout(preout), VrfProof::from_bytes(&proof), output)
    }

    fn vrf_verify(
        &self,
        key: &VrfKey,
        input: &Digest,
        context: &Digest,
        preout: &VrfPreout,
        proof: &VrfProof,
    ) -> Result<VrfOutput, VrfError> {
        let (expected_preout, expected_proof, output) =
            Self { node: NodeId(key.0) }.vrf_prove(input, context);
        let is_valid = expected_preout == *preout && expected_proof == *proof;
        if is_valid { Ok(output) } else { Err(VrfError::Mismatch) }
    }
}
