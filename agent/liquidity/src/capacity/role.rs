//! A node's role besides routing: the operator's declaration, and the recorded use.

use super::{ByDirection, Direction, swap};
use crate::amount::scale;
use serde::{Deserialize, Serialize};

/// Fewer payments show no use.
const LEAST_PAYMENTS: u64 = 3;
pub(super) const DUST_SAT: u64 = 1_000;
const DUST_VOLUME_SAT: u64 = 20_000;
/// A volume below this percentage of the total matters only once the rest lasts for no more than
/// [`VOLUMES_LEFT`] times as much. A large router that buys a coffee is still a router.
const LEAST_VOLUME_PERCENT: u64 = 2;
const VOLUMES_LEFT: u64 = 3;
/// The usual payment of a node that has made too few.
const ASSUMED_PAYMENT_SAT: u64 = 100_000;
/// On a small node, a payment of this percentage of the total is large, even below Loop's minimum.
const LARGE_PAYMENT_PERCENT: u64 = 5;

/// The directions in which the node has payments of its own. Any node may also route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Neither.
    Router,
    /// The node receives payments, as a shop does.
    Receiver,
    /// The node sends payments.
    Payer,
    /// The node sends and receives payments, as a wallet service does.
    Both,
}

impl Role {
    /// The configuration key that declares the role.
    pub const KEY: &str = "policy.role";

    /// The role of that name, in any letter case.
    pub fn named(name: &str) -> Option<Self> {
        let all = [Self::Router, Self::Receiver, Self::Payer, Self::Both];
        all.into_iter().find(|role| role.name().eq_ignore_ascii_case(name.trim()))
    }

    /// The role's value in the configuration.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Router => "router",
            Self::Receiver => "receiver",
            Self::Payer => "payer",
            Self::Both => "both",
        }
    }

    /// Whether payments in this direction are demand.
    #[must_use]
    pub const fn includes(self, direction: Direction) -> bool {
        match direction {
            Direction::Send => matches!(self, Self::Payer | Self::Both),
            Direction::Receive => matches!(self, Self::Receiver | Self::Both),
        }
    }
}

/// Something that the node's records cannot tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Doubt {
    /// Receipts refill the channels that forwards drain. So do rebalances, which leave only their
    /// invoices once the node's payments have been deleted.
    ReceiptsMayBeRebalances,
    /// The outgoing payments are large, and come less than daily.
    PaymentsMayBeSwaps,
    /// The incoming payments are large, and come less than daily.
    ReceiptsMayBeSwaps,
}

impl Doubt {
    /// The evidence, as a sentence without its full stop.
    #[must_use]
    pub const fn evidence(self) -> &'static str {
        match self {
            Self::ReceiptsMayBeRebalances => {
                "Its receipts look like rebalances whose payments were deleted"
            }
            Self::PaymentsMayBeSwaps => "Its large payments come less than daily, and may be swaps",
            Self::ReceiptsMayBeSwaps => "Its large receipts come less than daily, and may be swaps",
        }
    }
}

/// The role that the records suggest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleProposal {
    /// The suggested role.
    pub role: Role,
    /// The reason why it may be wrong.
    pub doubt: Option<Doubt>,
}

impl RoleProposal {
    /// Proposes a role without the directions that are in doubt. `None` for a node that evidently
    /// only routes.
    pub fn new(is_used: ByDirection<bool>, doubts: ByDirection<Option<Doubt>>) -> Option<Self> {
        let is_certain = |direction| is_used.get(direction) && doubts.get(direction).is_none();
        let doubt = doubts.receive.or(doubts.send);
        let role = match (is_certain(Direction::Send), is_certain(Direction::Receive)) {
            (true, true) => Role::Both,
            (true, false) => Role::Payer,
            (false, true) => Role::Receiver,
            (false, false) => Role::Router,
        };
        (role != Role::Router || doubt.is_some()).then_some(Self { role, doubt })
    }
}

/// The node's own payments in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The total amount of the payments, with a half-life of 30 days.
    pub volume_sat: u64,
    /// The mean amount per day, with the same half-life.
    pub sat_per_day: u64,
    /// The amount of a usual one.
    pub payment_sat: u64,
    /// The number of payments.
    pub payments: u64,
}

impl Usage {
    pub(super) const fn usual_payment_sat(&self) -> u64 {
        if self.payments >= LEAST_PAYMENTS { self.payment_sat } else { ASSUMED_PAYMENT_SAT }
    }

    pub(super) const fn exceeds_dust(&self) -> bool {
        self.volume_sat >= DUST_VOLUME_SAT
    }

    /// Whether a usual one has the size of a swap.
    pub fn has_large_payments(&self, total_sat: u64) -> bool {
        self.payment_sat >= scale(total_sat, LARGE_PAYMENT_PERCENT, 100).min(swap::MIN_SAT)
    }

    /// Whether they are enough to take the node for more than a router.
    pub fn matters(&self, available_sat: u64, total_sat: u64) -> bool {
        let is_established = self.payments >= LEAST_PAYMENTS && self.exceeds_dust();
        let is_large = self.volume_sat >= scale(total_sat, LEAST_VOLUME_PERCENT, 100);
        let runs_out = self.payment_sat >= DUST_SAT
            && available_sat < self.volume_sat.saturating_mul(VOLUMES_LEFT);
        is_established && (is_large || runs_out)
    }
}
