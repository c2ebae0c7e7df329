//! The node's totals and their warnings, as the status has them.

use super::{Scid, Status};
use crate::capacity::{CapacityWarning, Direction, NodeCapacity, UnusableCause};
use crate::thousands;
use serde::{Deserialize, Serialize};

/// Capacity that is left out of a total.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unusable {
    /// Its channel.
    pub channel: Scid,
    /// The total that lacks it.
    pub direction: Direction,
    /// The amount.
    pub amount_msat: u64,
    /// The reason.
    pub cause: UnusableCause,
    /// All of that with the peer's alias, for people.
    pub text: String,
}

/// A total that is low. A webhook receives these fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shortage {
    /// The same until the all-clear.
    pub id: String,
    /// The total.
    pub direction: Direction,
    /// Its amount.
    pub available_sat: u64,
    /// The amount that restores its target.
    pub amount_sat: u64,
    /// The channels for a swap, best first.
    pub channels: Vec<Scid>,
    /// Whether the total has been too small for a usual payment.
    pub exhausted: bool,
    /// The state, for people.
    pub state: String,
    /// The operator's action, for people.
    pub remedy: String,
}

impl From<&CapacityWarning> for Shortage {
    fn from(warning: &CapacityWarning) -> Self {
        Self {
            id: warning.id.clone(),
            direction: warning.direction,
            available_sat: warning.available_sat,
            amount_sat: warning.amount_sat,
            channels: warning.channels.iter().copied().map(Scid).collect(),
            exhausted: warning.is_exhausted,
            state: warning.to_string(),
            remedy: warning.remedy(),
        }
    }
}

impl Status {
    /// Fills in the node's totals.
    pub fn set_capacity(&mut self, capacity: &NodeCapacity) {
        self.can_send_msat = Some(capacity.can_send_sat.saturating_mul(1_000));
        self.can_receive_msat = Some(capacity.can_receive_sat.saturating_mul(1_000));
        self.has_own_payments = capacity.has_own_payments;
        let unusable = capacity.unusable.iter().map(|part| Unusable {
            channel: Scid(part.channel),
            direction: part.direction,
            amount_msat: part.amount_sat.saturating_mul(1_000),
            cause: part.cause,
            text: format!(
                "{} sat to {} through {}: {}",
                thousands(part.amount_sat),
                part.direction.name(),
                part.alias,
                part.cause
            ),
        });
        self.unusable = unusable.collect();
    }

    /// One of the node's totals; `None` before the first pass.
    #[must_use]
    pub const fn available_msat(&self, direction: Direction) -> Option<u64> {
        match direction {
            Direction::Send => self.can_send_msat,
            Direction::Receive => self.can_receive_msat,
        }
    }
}
