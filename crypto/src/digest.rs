//! Domain-separated digests.
//!
//! A digest must never be taken of bytes without a [`Domain`] in front, and variable-length parts
//! are length-prefixed so that two different lists never hash alike.

use crate::bytes::{HexError, decode_hex, encode_hex, public_bytes};
use crate::domain::Domain;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

public_bytes!(
    /// A BLAKE3 digest under one [`Domain`].
    Digest,
    32
);

impl Digest {
    /// The digest of `parts` under `domain`; each part is length-prefixed.
    #[must_use]
    pub fn of(domain: Domain, parts: &[&[u8]]) -> Self {
        let mut hasher = blake3::Hasher::new();
        for part in [domain.label().as_bytes()].iter().chain(parts) {
            hasher.update(&u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
            hasher.update(part);
        }
        Self(*hasher.finalize().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moving_a_byte_between_parts_changes_the_digest() {
        let a = Digest::of(Domain::RosterDigest, &[b"ab", b"c"]);
        let b = Digest::of(Domain::RosterDigest, &[b"a", b"bc"]);
        assert_ne!(a, b);
    }

    #[test]
    fn the_domain_changes_the_digest() {
        assert_ne!(Digest::of(Domain::CycleId, &[b"x"]), Digest::of(Domain::RosterDigest, &[b"x"]));
    }
}
