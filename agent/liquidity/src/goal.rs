//! The effects of the operator's goal on the channels with one peer.

use crate::policy::{Goal, Policy};
use debal_types::NodeKey;

/// The channels that are refilled according to the goal `balance`. This scope does not restrict
/// loans, which are made on all channels that the node shares with its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GoalScope {
    /// All channels.
    #[default]
    All,
    /// The channels with trusted members. The others stay under `rebalancing.policy`.
    Members,
}

impl GoalScope {
    /// The configuration key.
    pub const KEY: &str = "rebalancing.goal_scope";

    /// The scope of that name, in any letter case.
    pub fn named(name: &str) -> Option<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "all" => Some(Self::All),
            "members" => Some(Self::Members),
            _ => None,
        }
    }
}

/// The properties that follow from the goal. Decisions read these, and never the goal itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GoalEffects {
    /// Needs follow from requests instead of demand, and are served at any price within the limits.
    pub serves_requests: bool,
    /// A request stays open until it is met, even once the balance is back above the threshold
    /// theta, and it waits for the group's loans.
    pub finishes_requests: bool,
    /// The node's own payments cause requests too. Liquidity is reserved for them only if the
    /// operator has declared a role.
    pub serves_own_payments: bool,
    /// Parallel channels are treated as one channel with their combined balance, as in a loan.
    pub pools_parallel_channels: bool,
    /// A full channel gives its surplus balance away free of charge only to trusted members.
    pub keeps_surplus: bool,
}

impl GoalEffects {
    const BALANCE: Self = Self {
        serves_requests: true,
        finishes_requests: true,
        serves_own_payments: true,
        pools_parallel_channels: true,
        keeps_surplus: true,
    };
}

impl Policy {
    /// Whether the node lends to the members that its operator trusts.
    pub fn lends(&self) -> bool {
        self.goal == Goal::Balance
    }

    /// Whether the goal `balance` decides when the channels with `peer` are refilled.
    pub fn balances(&self, peer: &NodeKey) -> bool {
        self.lends() && (self.goal_scope == GoalScope::All || self.members.contains(peer))
    }

    /// The effects of the goal and of `rebalancing.policy` on the channels with `peer`.
    #[must_use]
    pub fn effects(&self, peer: &NodeKey) -> GoalEffects {
        if self.balances(peer) {
            GoalEffects::BALANCE
        } else {
            GoalEffects { serves_requests: self.serves_requests, ..GoalEffects::default() }
        }
    }
}
