//! Whether a node sends or receives payments of its own, besides routing. The operator can declare
//! this as a [`Role`]; otherwise it is inferred from the recorded payments, the [`Usage`].

use super::{ByDirection, Direction, swap};
use crate::amount::scale;
use serde::{Deserialize, Serialize};

/// The minimum number of payments that counts as regular use.
const MIN_PAYMENTS: u64 = 3;
/// A single payment below this amount is negligible.
pub(super) const DUST_SAT: u64 = 1_000;
/// Payments whose volume is below this amount are negligible.
const DUST_VOLUME_SAT: u64 = 20_000;
/// A volume below this percentage of the node's liquidity matters only if the node is running out.
/// A large router that buys a coffee is still a router.
const MIN_VOLUME_PERCENT: u64 = 2;
/// The node is running out if the available amount is less than this multiple of the volume.
const RUNNING_OUT_FACTOR: u64 = 3;
/// The assumed size of a usual payment, while there are fewer than [`MIN_PAYMENTS`].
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

/// A reason to doubt that the node's recorded payments are real demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Doubt {
    /// The incoming payments refill the very channels that forwards drain, so they may be
    /// rebalances. Once the node's outgoing payments have been deleted, a rebalance leaves only its
    /// invoice, which looks like a receipt.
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
    /// The amount of a usual payment.
    pub payment_sat: u64,
    /// The number of payments.
    pub payments: u64,
}

impl Usage {
    pub(super) const fn usual_payment_sat(&self) -> u64 {
        if self.payments >= MIN_PAYMENTS { self.payment_sat } else { ASSUMED_PAYMENT_SAT }
    }

    pub(super) const fn exceeds_dust(&self) -> bool {
        self.volume_sat >= DUST_VOLUME_SAT
    }

    /// Whether a usual payment has the size of a swap.
    pub fn has_large_payments(&self, total_sat: u64) -> bool {
        self.payment_sat >= scale(total_sat, LARGE_PAYMENT_PERCENT, 100).min(swap::MIN_SAT)
    }

    /// Whether the payments are significant enough to treat the node as more than a router.
    /// `available_sat` is the total of this direction, and `total_sat` that of both.
    pub fn matters(&self, available_sat: u64, total_sat: u64) -> bool {
        let is_established = self.payments >= MIN_PAYMENTS && self.exceeds_dust();
        let is_large = self.volume_sat >= scale(total_sat, MIN_VOLUME_PERCENT, 100);
        let runs_out = self.payment_sat >= DUST_SAT
            && available_sat < self.volume_sat.saturating_mul(RUNNING_OUT_FACTOR);
        is_established && (is_large || runs_out)
    }
}
