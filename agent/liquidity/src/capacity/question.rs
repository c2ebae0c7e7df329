//! A question to the operator, which replaces a capacity warning if the payments behind the
//! shortage may be swaps or rebalances instead of real demand.
//!
//! A question has neither an id nor an amount to swap, so that no script can act on it.

use super::{Direction, Doubt, Role};
use crate::amount::thousands;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The node can send or receive too little, provided that its recorded payments are real demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapacityQuestion {
    /// The direction of the total that may be low.
    pub direction: Direction,
    /// The amount that the node can move in that direction.
    pub available_sat: u64,
    /// The reason why the records may mislead.
    pub doubt: Doubt,
}

impl CapacityQuestion {
    /// The text that explains the doubt, and says which role the operator should configure to
    /// settle it. It has no final full stop.
    pub fn advice(&self) -> String {
        let (needing, other) = match self.direction {
            Direction::Send => (Role::Payer, Role::Receiver),
            Direction::Receive => (Role::Receiver, Role::Payer),
        };
        format!(
            "{}. If they are real, set the role {} or both to get a warning with the remedy; \
             otherwise {} or router",
            self.doubt.evidence(),
            needing.name(),
            other.name()
        )
    }
}

impl fmt::Display for CapacityQuestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sat = thousands(self.available_sat);
        write!(f, "Does the node need to {} more than {sat} sat?", self.direction.name())
    }
}
