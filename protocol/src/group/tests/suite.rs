//! Real keys, where the members of one test verify each valid signature only once between them.

use debal_crypto::{
    Digest, Domain, NodeId, RealSuite, Signature, SignatureError, Suite, VrfError, VrfKey,
    VrfOutput, VrfPreout, VrfProof,
};
use std::cell::RefCell;
use std::collections::BTreeSet;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Signed {
    signature: Signature,
    node: NodeId,
    domain: Domain,
    bytes: Vec<u8>,
}

thread_local! {
    static VERIFIED: RefCell<BTreeSet<Signed>> = RefCell::default();
}

pub(super) struct CachingSuite(pub(super) RealSuite);

impl Suite for CachingSuite {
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
        let signed = Signed { signature: *signature, node: *node, domain, bytes: bytes.to_vec() };
        VERIFIED.with_borrow_mut(|verified| {
            if !verified.contains(&signed) {
                self.0.verify(node, domain, bytes, signature)?;
                verified.insert(signed);
            }
            Ok(())
        })
    }

    fn vrf_prove(&self, input: &Digest, context: &Digest) -> (VrfPreout, VrfProof, VrfOutput) {
        self.0.vrf_prove(input, context)
    }

    fn vrf_verify(
        &self,
        key: &VrfKey,
        input: &Digest,
        context: &Digest,
        preout: &VrfPreout,
        proof: &VrfProof,
    ) -> Result<VrfOutput, VrfError> {
        self.0.vrf_verify(key, input, context, preout, proof)
    }
}
