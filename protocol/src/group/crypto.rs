//! Signing and hashing, and the keys used for them.

use crate::group::records::Profile;
use debal_crypto::{Digest, Domain, NodeId, Signature, Suite};
use debal_types::codec;
use serde::Serialize;
use std::sync::Arc;

/// Whether a profile's Lightning node and identity have signed each other for this group. The
/// curve of Lightning nodes is not known to this layer.
pub type VerifyBinding = fn(group: &Digest, profile: &Profile) -> bool;

/// One member's keys, and the means to verify the others'.
#[derive(Clone)]
pub struct Crypto {
    pub(crate) suite: Arc<dyn Suite>,
    pub(crate) verify_binding: VerifyBinding,
}

/// The domain of a signed statement.
#[derive(Clone, Copy, Serialize)]
pub(crate) enum Purpose {
    Charter,
    Profile,
    Admission,
    Departure,
    Contact,
    Motion,
    Roster,
    Seed,
    Vote,
    Certificate,
    Inviter,
    Replacement,
    Withdrawal,
}

/// G1: the beginning of every statement that a member signs.
fn statement(purpose: Purpose, value: &impl Serialize) -> Vec<u8> {
    // Encoding fails only for types that serde cannot size, and none is used here.
    codec::encode(&("debal/2/group;", purpose, value)).unwrap_or_default()
}

pub(crate) fn digest(purpose: Purpose, value: &impl Serialize) -> Digest {
    Digest::of(Domain::RosterDigest, &[&statement(purpose, value)])
}

/// The digest of raw bytes; it is never signed.
pub(crate) fn checksum(bytes: &[u8]) -> Digest {
    Digest::of(Domain::MessageDigest, &[b"debal/2/group;", bytes])
}

impl Crypto {
    /// Signs with `suite`.
    pub fn new(suite: Arc<dyn Suite>, verify_binding: VerifyBinding) -> Self {
        Self { suite, verify_binding }
    }

    pub(crate) fn sign(&self, purpose: Purpose, value: &impl Serialize) -> Signature {
        self.suite.sign(Domain::Envelope, &statement(purpose, value))
    }

    pub(crate) fn verify(
        &self,
        signer: &NodeId,
        purpose: Purpose,
        value: &impl Serialize,
        signature: &Signature,
    ) -> bool {
        self.suite.verify(signer, Domain::Envelope, &statement(purpose, value), signature).is_ok()
    }
}
