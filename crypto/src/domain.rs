//! Every domain-separation label of the project, in one table.
//!
//! A label must never be written anywhere else, reused for a second purpose, or be a prefix of
//! another one: two statements about different things must never share signed bytes.
//! `debal/1/vrf-binding;` and `debal/1/vrf-seed;` must not be reused either, because protocol
//! version 1 used them.

/// The purpose of a hash or a signature. The label is hashed first, with its length in front.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Domain {
    /// Signature over a message envelope.
    Envelope,
    /// Digest of a roster.
    RosterDigest,
    /// Identifier of a cycle of a plan.
    CycleId,
    /// Input transcript of the election's VRF.
    VrfInput,
    /// VRF output expanded for ranking claims.
    VrfRank,
    /// Nonce derivation of VRF proofs.
    VrfNonce,
    /// Derivation of the ed25519 identity key from the seed file.
    DeriveIdentity,
    /// Derivation of the schnorrkel VRF key from the seed file.
    DeriveVrf,
    /// Derivation of further secrets from the seed file.
    DeriveSecret,
    /// Digest of a message for duplicate detection.
    MessageDigest,
    /// Signature that binds a Lightning node's key to an identity.
    LightningKey,
}

impl Domain {
    /// All domains, for the test that keeps labels unique and prefix-free.
    pub const ALL: [Self; 11] = [
        Self::Envelope,
        Self::RosterDigest,
        Self::CycleId,
        Self::VrfInput,
        Self::VrfRank,
        Self::VrfNonce,
        Self::DeriveIdentity,
        Self::DeriveVrf,
        Self::DeriveSecret,
        Self::MessageDigest,
        Self::LightningKey,
    ];

    /// The label itself. Every label ends in `;`, which makes the table prefix-free.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Envelope => "debal/1/envelope;",
            Self::RosterDigest => "debal/1/roster-digest;",
            Self::CycleId => "debal/1/cycle-id;",
            Self::VrfInput => "debal/1/vrf-input;",
            Self::VrfRank => "debal/1/vrf-rank;",
            Self::VrfNonce => "debal/1/vrf-nonce;",
            Self::DeriveIdentity => "debal/1/derive-identity;",
            Self::DeriveVrf => "debal/1/derive-vrf;",
            Self::DeriveSecret => "debal/1/derive-secret;",
            Self::MessageDigest => "debal/1/message-digest;",
            Self::LightningKey => "debal/1/lightning-key;",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_label_is_a_prefix_of_another() {
        for (i, a) in Domain::ALL.iter().enumerate() {
            for (j, b) in Domain::ALL.iter().enumerate() {
                assert!(i == j || !b.label().starts_with(a.label()), "{a:?} {b:?}");
            }
        }
    }
}
