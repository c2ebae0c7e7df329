//! Block heights and payment secrets.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A block height, such as the one at which an HTLC expires.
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

    /// The number of blocks from `self` until `later`; 0 if that has passed.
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

/// The secret that a payee's node requires besides the payment hash (BOLT 4). It is never printed,
/// because anyone who knows it can use up the payee's invoice.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentSecret([u8; 32]);

impl PaymentSecret {
    /// Wraps the bytes.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the bytes, which only the payer's node may see.
    pub const fn expose(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for PaymentSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PaymentSecret(..)")
    }
}
