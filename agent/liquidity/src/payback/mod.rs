//! The payback limit: automatic rebalancing stops where forwards do not recover its cost.
//!
//! It compares only what was paid with what was earned, and uses no prediction. It therefore bounds
//! a loss whatever its cause. `docs/dev/decisions/040-the-payback-limit.md` gives the reasons.
//!
//! An automatic rebalance is a *purchase* of local balance, and a forward that uses that balance is
//! a *sale*. A peer's purchases form one *trial* until there has been none for [`TRIAL_S`].

mod ledger;
mod mark;
mod rebates;
#[cfg(test)]
mod tests;
mod trial;

pub(crate) use ledger::{Ledger, Purchase};
pub use mark::{Mark, MarkedPayment};
pub use rebates::RebateFee;

use crate::amount::{fee_text, thousands};
use crate::need::Origin;
use debal_types::{DAY_S, NodeKey};
use std::collections::BTreeMap;
use std::fmt;

/// A peer's trial ends this long after its last purchase, and its unrecovered cost is written off.
pub const TRIAL_S: u64 = 45 * DAY_S;
/// The limits grow with the node's fee income, which is summed over this many days.
pub const INCOME_DAYS: u64 = 30;

/// The rebalances that the limit holds back. Manual ones never are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// None. Costs and sales are still recorded.
    #[default]
    Off,
    /// All automatic ones.
    All,
}

impl Scope {
    /// The scope that a value of `rebalancing.payback` names.
    pub fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "off" => Some(Self::Off),
            // `demand` is another name for `all`.
            "all" | "demand" => Some(Self::All),
            _ => None,
        }
    }

    /// The scope's value in `rebalancing.payback`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::All => "all",
        }
    }
}

/// The operator's settings. Both amounts are minimums: the limits in force can be higher, depending
/// on the node's fee income and on the profit from earlier purchases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PaybackLimits {
    /// The rebalances that they apply to.
    pub scope: Scope,
    /// For the channels of one peer.
    pub peer_msat: u64,
    /// For all peers together.
    pub node_msat: u64,
}

impl PaybackLimits {
    /// Limits that start at these amounts.
    #[must_use]
    pub const fn new(scope: Scope, peer_msat: u64, node_msat: u64) -> Self {
        Self { scope, peer_msat, node_msat }
    }
}

/// A settled HTLC out of a channel with `peer`.
#[derive(Clone, Copy, Debug)]
pub struct Outflow<'a> {
    /// The peer's public key.
    pub peer: &'a NodeKey,
    /// When it settled, in Unix seconds by the node's clock.
    pub at_s: u64,
    /// The amount that left.
    pub amount_sat: u64,
    /// The fee that a customer's forward really paid, after inbound discounts. `None` for a payment
    /// of the node, to itself or to another.
    pub fee_msat: Option<u64>,
}

/// The local balance of all channels with one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerBalance {
    /// The part above the reserves.
    pub spendable_sat: u64,
    /// Pending HTLCs in both directions, any of which may end on our side.
    pub pending_sat: u64,
    /// The outgoing ones among them, which are local balance until they settle.
    pub outgoing_sat: u64,
}

/// The node's records and balances, as a pass has read them. Passes read overlapping periods.
#[derive(Clone, Debug, Default)]
pub struct Activity<'a> {
    /// Forwards and payments, in any order.
    pub outflows: Vec<Outflow<'a>>,
    /// The automatic rebalances that the node has on record.
    pub marked: &'a [MarkedPayment],
    /// By the peer's public key, in hex.
    pub balances: BTreeMap<String, PeerBalance>,
    /// All of the node's fees in the last [`INCOME_DAYS`].
    pub income_msat: u64,
}

/// The local balance that a rebalance has bought, and its price.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bought {
    /// The amount.
    pub amount_sat: u64,
    /// The cost to this node, after rebates.
    pub cost_msat: u64,
}

impl Bought {
    /// `amount_sat` for `cost_msat`.
    #[must_use]
    pub const fn new(amount_sat: u64, cost_msat: u64) -> Self {
        Self { amount_sat, cost_msat }
    }
}

/// A group cycle into one of this node's channels, as the cycle journal lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CyclePurchase {
    /// The cycle's id.
    pub id: String,
    /// The peer of the channel that it rebalances.
    pub peer: NodeKey,
    /// The motive for rebalancing that channel.
    pub origin: Origin,
    /// The amount that this node's channel receives, and this node's share of the cost.
    pub bought: Bought,
    /// When it committed, in Unix seconds; `None` while it is in flight.
    pub committed_s: Option<u64>,
}

impl CyclePurchase {
    /// A cycle in flight.
    #[must_use]
    pub const fn new(id: String, peer: NodeKey, origin: Origin, bought: Bought) -> Self {
        Self { id, peer, origin, bought, committed_s: None }
    }
}

/// The owner of an [`Account`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// One peer.
    Peer,
    /// The whole node.
    Node,
}

/// The unrecovered cost of a peer or of the node, and its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// Whether the account is a peer's or the node's.
    pub level: Level,
    /// The cost that forwards have not recovered.
    pub unrecovered_msat: u64,
    /// The maximum price of the rebalances that are in flight.
    pub reserved_msat: u64,
    /// The limit for the sum of both.
    pub limit_msat: u64,
    /// The bought local balance that forwards have not used yet.
    pub unsold_sat: u64,
    /// The bought local balance that has left by anything but a forward.
    pub withdrawn_sat: u64,
    /// The part of the unrecovered cost that is routing fees of rebates.
    pub rebate_fees_msat: u64,
    /// Seconds until an unrecovered cost is written off, if nothing more is bought.
    pub new_trial_in_s: Option<u64>,
}

impl Account {
    /// The most that further rebalances may cost.
    pub const fn remaining_msat(&self) -> u64 {
        self.limit_msat.saturating_sub(self.unrecovered_msat.saturating_add(self.reserved_msat))
    }

    /// Whether the cost is over the limit, and includes routing fees for paying rebates. A rebate
    /// that is owed must be paid regardless, so only staying out of cycles stops those fees.
    pub const fn is_overdrawn_by_rebates(&self) -> bool {
        self.rebate_fees_msat > 0 && self.unrecovered_msat > self.limit_msat
    }

    /// Stable name, for JSON.
    pub const fn code(&self) -> &'static str {
        match self.level {
            Level::Peer => "payback_peer",
            Level::Node => "payback_node",
        }
    }

    /// Advice for the operator on what would let rebalancing continue.
    pub fn remedy(&self) -> String {
        let advice = match (self.unrecovered_msat, self.unsold_sat) {
            (0, _) if self.reserved_msat > 0 => "wait for the rebalance in flight".to_owned(),
            (0, _) => {
                let key = if self.level == Level::Peer { "peer" } else { "node" };
                format!("a higher rebalancing.payback_{key}_sat, which you could lose")
            }
            (msat, 0) if msat == self.rebate_fees_msat => {
                "a higher rebalancing.payback_node_sat, for the routing fees of rebates".to_owned()
            }
            (_, sat) if self.withdrawn_sat > sat => {
                format!(
                    "{} sat of the bought balance left by payments, rebalances or closes, which \
                     earn no fee",
                    thousands(self.withdrawn_sat)
                )
            }
            (_, 0) => {
                "the bought balance was sold at a loss; check fee rates and inbound discounts"
                    .to_owned()
            }
            (_, sat) => {
                format!("wait for forwards to use the {} sat that were bought", thousands(sat))
            }
        };

        match self.new_trial_in_s.map(|seconds| seconds.div_ceil(DAY_S)) {
            None => advice,
            Some(1) => format!("{advice}. A new trial starts within a day"),
            Some(days) => format!("{advice}. A new trial starts in {days} days"),
        }
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owner = if self.level == Level::Peer { "this peer's" } else { "the node's" };
        write!(f, "{owner} payback limit is {}", fee_text(self.limit_msat))?;
        if self.unrecovered_msat > 0 {
            let unrecovered = fee_text(self.unrecovered_msat);
            write!(f, ", and forwards have not recovered {unrecovered} of rebalancing costs")?;
        }
        if self.reserved_msat > 0 {
            write!(f, "; {} is reserved", fee_text(self.reserved_msat))?;
        }
        Ok(())
    }
}
