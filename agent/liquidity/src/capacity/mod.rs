//! How much the whole node can send and receive, and the warning when that runs low.
//!
//! No circular payment changes these totals, so the agent only warns, and names the amount.

#[cfg(test)]
mod tests;
mod watch;

pub use watch::{Answer, CapacityWarning, CapacityWatch, Usage};

use crate::amount::thousands;
use crate::need::ChannelState;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

/// Wallets pay about 5,000 ppm for a whole route.
const PROHIBITIVE_PPM: u64 = 4_000;
const SMALL_HTLC_SAT: u64 = 100_000;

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

    /// Its verb, and its name in JSON.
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
    const fn get(&self, direction: Direction) -> T {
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
    /// Leaves a channel only the liquidity that rebalancing may use.
    pub const fn withhold(&self, channel: &mut ChannelState) {
        channel.can_send_sat = channel.can_send_sat.saturating_sub(self.reserved_send_sat);
        channel.can_receive_sat = channel.can_receive_sat.saturating_sub(self.reserved_receive_sat);
    }
}

/// A channel, and what decides whether the node's own payments can use it.
#[derive(Clone, Debug)]
pub struct Access {
    /// Its balances.
    pub channel: ChannelState,
    /// The pending HTLCs in each direction.
    pub pending_sat: ByDirection<u64>,
    /// Whether the peer has been offline for longer than a restart takes.
    pub is_long_offline: bool,
    /// The peer's fee rate towards us; zero if it is unknown.
    pub peer_fee_ppm: u64,
    /// The peer's `max_htlc` towards us, if it is known.
    pub peer_max_htlc_sat: Option<u64>,
    /// The capacity of the peer's public channels with other nodes.
    pub onward_sat: u64,
    /// Whether a good part of the node's own payments use it, whatever the graph suggests.
    pub is_used: ByDirection<bool>,
}

/// The reason why a channel's capacity does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum UnusableCause {
    /// The peer is not connected.
    Offline,
    /// Few payers accept the peer's rate.
    FeeRate {
        /// That rate.
        fee_ppm: u64,
    },
    /// The peer forwards only small HTLCs.
    MaxHtlc {
        /// Its limit.
        max_htlc_sat: u64,
    },
    /// The peer's other channels cannot pass the amount on.
    DeadEnd {
        /// Their capacity.
        onward_sat: u64,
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
            Self::DeadEnd { onward_sat: 0 } => f.write_str("the peer has no other public channel"),
            Self::DeadEnd { onward_sat } => {
                write!(f, "the peer's other channels hold only {} sat", thousands(onward_sat))
            }
        }
    }
}

/// Capacity that is left out of a total.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnusableCapacity {
    /// Its channel.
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

/// A channel's part in one direction's total, while its peer is online.
struct Share<'a> {
    access: &'a Access,
    /// Its balance in that direction.
    balance_sat: u64,
    /// The most of a balance that would count.
    limit_sat: u64,
    cause: Option<UnusableCause>,
}

impl Share<'_> {
    fn usable_sat(&self) -> u64 {
        if self.access.channel.online { self.balance_sat.min(self.limit_sat) } else { 0 }
    }
}

impl Access {
    /// All that can move in it, in either direction.
    fn liquidity_sat(&self) -> u64 {
        let ChannelState { can_send_sat, can_receive_sat, pending_sat, .. } = self.channel;
        can_send_sat.saturating_add(can_receive_sat).saturating_add(pending_sat)
    }

    fn policy_obstacle(&self) -> Option<UnusableCause> {
        if self.peer_fee_ppm >= PROHIBITIVE_PPM {
            return Some(UnusableCause::FeeRate { fee_ppm: self.peer_fee_ppm });
        }
        // Some peers lower the limit with their balance, which makes nothing unusable.
        let small_sat = SMALL_HTLC_SAT.min(self.channel.can_receive_sat / 4);
        let max_htlc_sat = self.peer_max_htlc_sat.filter(|sat| *sat < small_sat)?;
        Some(UnusableCause::MaxHtlc { max_htlc_sat })
    }
}

fn shares(channels: &[Access], direction: Direction) -> Vec<Share<'_>> {
    // Without any peer in the public graph, the node is reached by route hints.
    let has_public_peer = channels.iter().any(|access| access.onward_sat > 0);
    // Parallel channels share their peer's other channels, half of whose capacity faces each way.
    let mut onward_left_sat = BTreeMap::new();
    let mut shares = Vec::with_capacity(channels.len());
    for access in channels {
        let Access { channel, onward_sat, .. } = access;
        let balances = ByDirection { send: channel.can_send_sat, receive: channel.can_receive_sat };
        let mut share = Share {
            access,
            balance_sat: balances.get(direction),
            limit_sat: access.liquidity_sat(),
            cause: access.policy_obstacle().filter(|_| direction == Direction::Receive),
        };
        if share.cause.is_some() {
            share.limit_sat = 0;
        } else if has_public_peer && !access.is_used.get(direction) {
            let left_sat = onward_left_sat.entry(channel.peer).or_insert(onward_sat / 2);
            share.limit_sat = share.limit_sat.min(*left_sat);
            share.cause = Some(UnusableCause::DeadEnd { onward_sat: *onward_sat });
            *left_sat -= share.usable_sat();
        }
        shares.push(share);
    }
    shares
}

impl NodeCapacity {
    /// The totals of these channels.
    #[must_use]
    pub fn new(channels: &[Access], usage: &ByDirection<Usage>) -> Self {
        let mut unusable = Vec::new();
        let [can_send_sat, can_receive_sat] = Direction::ALL.map(|direction| {
            let mut total_sat = 0_u64;
            for share in shares(channels, direction) {
                let channel = &share.access.channel;
                total_sat = total_sat.saturating_add(share.usable_sat());
                let amount_sat = share.balance_sat - share.usable_sat();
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
        let has_own_payments = usage.send.matters(can_send_sat, total_sat)
            || usage.receive.matters(can_receive_sat, total_sat);
        Self { can_send_sat, can_receive_sat, unusable, has_own_payments }
    }
}
