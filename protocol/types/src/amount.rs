//! Amounts in millisatoshi.

use serde::{Deserialize, Serialize};
use std::fmt;

/// An amount in millisatoshi, at most [`Msat::MAX`].
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Msat(pub u64);

impl Msat {
    /// The largest amount that the protocol handles: 2^60 msat, or over 11 million bitcoin. The sum
    /// of eight such amounts still fits in 64 bits.
    pub const MAX: Self = Self(1 << 60);

    /// This amount as millionths of `whole`, rounded down; `None` if `whole` is zero.
    #[must_use]
    pub fn ppm_of(self, whole: Self) -> Option<u32> {
        let scaled = u128::from(self.0).saturating_mul(1_000_000);
        scaled.checked_div(u128::from(whole.0)).map(|ppm| u32::try_from(ppm).unwrap_or(u32::MAX))
    }
}

impl fmt::Display for Msat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} msat", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_of_two_to_the_sixty_lose_no_unit() {
        assert_eq!(Msat(1 << 59).ppm_of(Msat::MAX), Some(500_000));
        assert_eq!(Msat(1).ppm_of(Msat(0)), None);
    }
}
