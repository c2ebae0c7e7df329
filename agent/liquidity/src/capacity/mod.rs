//! How much the whole node can send and receive, and the warning when that runs low.
//!
//! The *total* of a direction is the amount that the node can send, or receive, over all its usable
//! channels. No circular payment changes it, so the agent only warns. A warning names a *remedy*,
//! which is the amount to swap or to open a channel with. Operators' scripts make one swap for each
//! warning id, so a new id is issued only when another swap is needed.

mod answer;
mod autoloop;
mod episode;
mod levels;
mod question;
mod role;
mod supply;
mod swap;
#[cfg(test)]
mod tests;
mod warning;
mod watch;

pub use answer::Answer;
pub use question::CapacityQuestion;
pub use role::{Doubt, Role, RoleProposal, Usage};
pub use supply::PeerTerms;
pub use swap::{EndedSwap, LOOP_KEY, Opening, Transfer, Transfers};
pub use warning::CapacityWarning;
pub use watch::CapacityWatch;

use crate::amount::thousands;
use crate::need::ChannelState;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

/// The direction of the node's own payments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// To other nodes.
    Send,
    /// From other nodes.
    Receive,
}

impl Direction {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Send, Self::Receive];

    /// The direction as a verb, which is also its name in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Send => "send",
            Self::Receive => "receive",
        }
    }

    const fn opposite(self) -> Self {
        match self {
            Self::Send => Self::Receive,
            Self::Receive => Self::Send,
        }
    }
}

/// One value for each direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ByDirection<T> {
    /// For payments to other nodes.
    pub send: T,
    /// For payments from other nodes.
    pub receive: T,
}

impl<T: Copy> ByDirection<T> {
    /// Computes both values.
    pub fn from_fn(value: impl Fn(Direction) -> T) -> Self {
        Self { send: value(Direction::Send), receive: value(Direction::Receive) }
    }

    /// The value of one direction.
    pub const fn get(&self, direction: Direction) -> T {
        match direction {
            Direction::Send => self.send,
            Direction::Receive => self.receive,
        }
    }
}

/// A channel's own payments and receipts, and the liquidity that is kept for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnFlows {
    /// The expected payments to other nodes.
    pub sent_sat_per_day: u64,
    /// The expected payments from other nodes.
    pub received_sat_per_day: u64,
    /// The local balance that no rebalance takes.
    pub reserved_send_sat: u64,
    /// The inbound capacity that no rebalance fills.
    pub reserved_receive_sat: u64,
}

impl OwnFlows {
    /// Deducts the reserved amounts from a channel, so that rebalancing cannot use them.
    pub const fn withhold(&self, channel: &mut ChannelState) {
        channel.can_send_sat = channel.can_send_sat.saturating_sub(self.reserved_send_sat);
        channel.can_receive_sat = channel.can_receive_sat.saturating_sub(self.reserved_receive_sat);
    }
}

/// A channel, with the data that decide whether the node's own payments can use it.
#[derive(Clone, Debug)]
pub struct Access {
    /// The channel's balances.
    pub channel: ChannelState,
    /// The pending HTLCs in each direction.
    pub pending_sat: ByDirection<u64>,
    /// Whether the peer has been offline for longer than a restart takes.
    pub is_long_offline: bool,
    /// The id in the node's list of channels, which differs for a zero-conf channel.
    pub listed_id: u64,
    /// Whether it is unannounced.
    pub is_private: bool,
    /// The peer's policy, if it is known. Its inbound fee applies to sending.
    pub peer_terms: Option<ByDirection<PeerTerms>>,
    /// The largest HTLC that the policies and the limits on the amount in flight allow, if known.
    pub max_htlc_sat: ByDirection<Option<u64>>,
    /// The capacity of the peer's public channels with other nodes.
    pub onward_sat: u64,
    /// Whether a good part of the node's own payments use it, whatever the graph suggests.
    pub is_used: ByDirection<bool>,
}

/// The inputs of the totals and their warnings.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The open channels.
    pub channels: Vec<Access>,
    /// Whether the node's graph may still lack channels and policies.
    pub is_graph_syncing: bool,
    /// The settled payments.
    pub usage: ByDirection<Usage>,
    /// The payments in flight, the channels that are opening, and the failed swaps.
    pub transfers: Transfers,
    /// By direction: the reason to doubt that `usage` is real demand, and not swaps or rebalances.
    pub doubts: ByDirection<Option<Doubt>>,
    /// The declared role.
    pub role: Option<Role>,
    /// The totals below which the operator wants a warning, if configured. Zero turns it off.
    pub least_sat: ByDirection<Option<u64>>,
    /// The channels that are lent to trusted members.
    pub lent: BTreeSet<u64>,
    /// The longest that a warning waits for cycles over the lent channels, if those could end it.
    pub loan_wait_s: u64,
    /// Unix seconds.
    pub now_s: u64,
}

impl Reading {
    /// Whether the operator wants warnings in this direction; `None` if nothing is configured, so
    /// that it is inferred from the recorded payments.
    fn declares(&self, direction: Direction) -> Option<bool> {
        let by_role = self.role.map(|role| role.includes(direction));
        self.least_sat.get(direction).map(|sat| sat > 0).or(by_role)
    }

    /// The doubt about a direction's demand. A declared role or an operator's threshold removes it.
    fn doubt(&self, direction: Direction) -> Option<Doubt> {
        self.doubts.get(direction).filter(|_| self.declares(direction).is_none())
    }

    /// The reason to doubt that a shortage needs a warning.
    ///
    /// The doubt ends once a usual payment no longer fits. It stays, however, if the node has real
    /// demand in the other direction. The doubtful payments may then be the operator's swaps for
    /// that demand, and a warning would undo them.
    fn shortage_doubt(&self, direction: Direction, available_sat: u64) -> Option<Doubt> {
        let opposite = direction.opposite();
        let is_exhausted = available_sat < self.usage.get(direction).usual_payment_sat();
        let may_be_intended =
            self.usage.get(opposite).exceeds_dust() && self.doubt(opposite).is_none();
        self.doubt(direction).filter(|_| !is_exhausted || may_be_intended)
    }

    /// Whether the node has channels, and all of them are offline.
    fn is_outage(&self) -> bool {
        !self.channels.is_empty() && self.channels.iter().all(|access| !access.channel.online)
    }
}

/// The reason why a channel's capacity does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum UnusableCause {
    /// The peer is not connected.
    Offline,
    /// Few payers accept the peer's rate.
    FeeRate {
        /// The peer's fee rate, including the base fee on a usual payment.
        fee_ppm: u64,
    },
    /// The peer forwards only small HTLCs.
    MaxHtlc {
        /// The peer's maximum HTLC.
        max_htlc_sat: u64,
    },
    /// The peer's other channels cannot pass the amount on.
    DeadEnd {
        /// The capacity of the peer's other channels.
        onward_sat: u64,
    },
    /// The peer has disabled its side.
    Disabled,
    /// The peer forwards only large HTLCs.
    MinHtlc {
        /// The peer's minimum HTLC.
        min_htlc_sat: u64,
    },
    /// Few payers accept the peer's CLTV delta.
    CltvDelta {
        /// The peer's CLTV delta.
        blocks: u64,
    },
    /// The node's own announced limit is below its balance.
    AnnouncedLimit {
        /// The announced maximum HTLC.
        max_htlc_sat: u64,
    },
}

impl fmt::Display for UnusableCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Offline => f.write_str("the peer is offline"),
            Self::FeeRate { fee_ppm } => write!(f, "the peer charges {} ppm", thousands(fee_ppm)),
            Self::MaxHtlc { max_htlc_sat } => {
                write!(f, "the peer's max_htlc is {} sat", thousands(max_htlc_sat))
            }
            Self::AnnouncedLimit { max_htlc_sat } => {
                write!(f, "your announced limit is {} sat", thousands(max_htlc_sat))
            }
            Self::Disabled => f.write_str("the peer has disabled its side"),
            Self::MinHtlc { min_htlc_sat } => {
                write!(f, "the peer's min_htlc is {} sat", thousands(min_htlc_sat))
            }
            Self::CltvDelta { blocks } => write!(f, "the peer's CLTV delta is {blocks} blocks"),
            Self::DeadEnd { onward_sat: 0 } => f.write_str("the peer has no other public channel"),
            Self::DeadEnd { onward_sat } => {
                write!(
                    f,
                    "the peer can pass on an estimated {} sat, half of its other channels' capacity",
                    thousands(onward_sat / 2)
                )
            }
        }
    }
}

/// Capacity that is left out of a total.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnusableCapacity {
    /// The channel that has this capacity.
    pub channel: u64,
    /// The peer's alias.
    pub alias: String,
    /// The total that lacks it.
    pub direction: Direction,
    /// The amount.
    pub amount_sat: u64,
    /// The reason.
    pub cause: UnusableCause,
}

/// The amounts that the node can send and receive over all its usable channels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCapacity {
    /// To other nodes.
    pub can_send_sat: u64,
    /// From other nodes.
    pub can_receive_sat: u64,
    /// The largest first.
    pub unusable: Vec<UnusableCapacity>,
    /// Whether the node pays or receives more than dust.
    pub has_own_payments: bool,
}

impl NodeCapacity {
    /// The totals of a reading.
    #[must_use]
    pub fn new(reading: &Reading) -> Self {
        let mut unusable = Vec::new();
        let [can_send_sat, can_receive_sat] = Direction::ALL.map(|direction| {
            let mut total_sat = 0_u64;
            for share in supply::shares(reading, direction) {
                let channel = &share.access.channel;
                let balance_sat = share.access.balance_sat(direction);
                let usable_sat = share.usable_sat();
                total_sat = total_sat.saturating_add(usable_sat);

                let amount_sat = balance_sat - usable_sat;
                let cause = if channel.online { share.cause } else { Some(UnusableCause::Offline) };
                if let Some(cause) = cause.filter(|_| amount_sat > 0) {
                    unusable.push(UnusableCapacity {
                        channel: channel.id,
                        alias: channel.alias.clone(),
                        direction,
                        amount_sat,
                        cause,
                    });
                }
            }
            total_sat
        });
        unusable.sort_by_key(|capacity| Reverse(capacity.amount_sat));

        let total_sat = can_send_sat.saturating_add(can_receive_sat);
        let has_own_payments = reading.usage.send.matters(can_send_sat, total_sat)
            || reading.usage.receive.matters(can_receive_sat, total_sat);
        Self { can_send_sat, can_receive_sat, unusable, has_own_payments }
    }
}
