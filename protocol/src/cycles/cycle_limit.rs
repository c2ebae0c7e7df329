//! The extension by which a member publishes how many cycles of one plan it accepts (F14).

use crate::cycles::extension::{Capability, Extension};
use serde::{Deserialize, Serialize};

/// A member's limit for one epoch. The member sends it before that epoch's summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CycleLimit {
    pub(crate) epoch: u64,
    pub(crate) max_cycles: u8,
}

impl CycleLimit {
    /// The limit of a member that publishes none. No leader plans more cycles than this for one
    /// member.
    pub const DEFAULT: usize = 32;

    /// The limit to publish; `None` if `max_cycles` is no lower than the default.
    pub fn new(epoch: u64, max_cycles: usize) -> Option<Self> {
        let lower = u8::try_from(max_cycles).ok().filter(|_| max_cycles < Self::DEFAULT)?;
        Some(Self { epoch, max_cycles: lower })
    }
}

impl Extension for CycleLimit {
    const CAPABILITY: Capability = Capability::CycleLimit;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_low_limit_is_published_and_it_keeps_its_encoding() {
        assert_eq!(CycleLimit::new(9, 2).unwrap().to_payload(), [0xff, 5, 9, 2]);
        assert_eq!(CycleLimit::new(9, CycleLimit::DEFAULT), None);
    }
}
