//! The parts of an HTLC that are not amounts: block heights and payment secrets.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Height of a block, and with it a deadline: an HTLC expires when the chain reaches it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Height(pub u32);

impl Height {
    /// The height `blocks` later.
    #[must_use]
    pub const fn plus(self, blocks: u32) -> Self {
        Self(self.0.saturating_add(blocks))
    }

    /// Blocks from `self` until `later`; 0 if it is past.
    #[must_use]
    pub const fn until(self, later: Self) -> u32 {
        later.0.saturating_sub(self.0)
    }
}

impl fmt::Display for Height {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a payee's node demands beside the payment hash (BOLT 4): it travels from payee to payer and
/// is never printed, because whoever knows it can use up the payee's invoice.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentSecret([u8; 32]);

impl PaymentSecret {
    /// Wraps the bytes.
    #[must_use]
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The bytes, for the payer's node only.
    #[must_use]
    pub const fn expose(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for PaymentSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PaymentSecret(..)")
    }
}
