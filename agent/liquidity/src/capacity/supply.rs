//! Sums the capacity that the node's own payments can use in one direction.
//!
//! A channel's balance counts only if its peer's policy lets a usual payment through, and only up
//! to what the peer's other channels can carry onward. The sum is that direction's *total*, whose
//! bounds are in a [`Supply`].

use super::role::DUST_SAT;
use super::{Access, Direction, Reading, UnusableCause};
use crate::amount::scale;
use std::collections::BTreeMap;

/// A channel with this fee rate is unusable, as wallets pay about 5,000 ppm for a whole route.
const PROHIBITIVE_PPM: u64 = 4_000;
/// Wallets accept the same fee for a smaller payment as for one of this amount.
const SMALL_PAYMENT_SAT: u64 = 10_000;
/// LDK's default limit for a whole route, and half of lnd's.
const PROHIBITIVE_CLTV_DELTA: u64 = 1_008;

/// The peer's terms for one direction of a channel. The default lets every payment through.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerTerms {
    /// Whether the peer has disabled this direction.
    pub is_disabled: bool,
    /// The base fee.
    pub base_fee_msat: u64,
    /// The fee rate.
    pub fee_ppm: u64,
    /// The smallest HTLC.
    pub min_htlc_sat: u64,
    /// The largest HTLC, if there is a limit.
    pub max_htlc_sat: Option<u64>,
    /// The CLTV delta, in blocks.
    pub cltv_delta: u64,
}

impl Access {
    /// The part of the peer's policy that stops a payment of this amount.
    pub(super) fn obstacle(&self, direction: Direction, payment_sat: u64) -> Option<UnusableCause> {
        let terms = self.peer_terms?.get(direction);
        let base_ppm = scale(terms.base_fee_msat, 1_000, payment_sat.max(SMALL_PAYMENT_SAT));
        let fee_ppm = terms.fee_ppm.saturating_add(base_ppm);

        // Peers also disable a channel that is offline. That case has its own grace period.
        if terms.is_disabled && self.channel.online {
            Some(UnusableCause::Disabled)
        } else if fee_ppm >= PROHIBITIVE_PPM {
            Some(UnusableCause::FeeRate { fee_ppm })
        } else if terms.min_htlc_sat > payment_sat.max(DUST_SAT) {
            Some(UnusableCause::MinHtlc { min_htlc_sat: terms.min_htlc_sat })
        } else if terms.cltv_delta >= PROHIBITIVE_CLTV_DELTA {
            Some(UnusableCause::CltvDelta { blocks: terms.cltv_delta })
        } else {
            // Some peers lower the limit with their balance, which makes nothing unusable.
            let needed_sat = payment_sat.min(self.balance_sat(direction) / 4);
            let max_htlc_sat = terms.max_htlc_sat.filter(|sat| *sat < needed_sat)?;
            Some(UnusableCause::MaxHtlc { max_htlc_sat })
        }
    }

    pub(super) const fn balance_sat(&self, direction: Direction) -> u64 {
        match direction {
            Direction::Send => self.channel.can_send_sat,
            Direction::Receive => self.channel.can_receive_sat,
        }
    }

    /// The channel's usable balance on both sides, including pending HTLCs.
    const fn liquidity_sat(&self) -> u64 {
        let channel = &self.channel;
        let balances_sat = channel.can_send_sat.saturating_add(channel.can_receive_sat);
        balances_sat.saturating_add(channel.pending_sat)
    }
}

/// A channel's part in one direction's total, while its peer is online.
pub(super) struct Share<'a> {
    pub(super) access: &'a Access,
    direction: Direction,
    /// The largest balance of the channel that would count towards the total.
    limit_sat: u64,
    /// The part of `limit_sat` that is certain even while the graph is incomplete.
    certain_limit_sat: u64,
    /// The reason why any balance above `limit_sat` does not count.
    pub(super) cause: Option<UnusableCause>,
}

impl Share<'_> {
    /// The channel's part in the total that the status shows.
    pub(super) fn usable_sat(&self) -> u64 {
        let balance_sat = self.access.balance_sat(self.direction);
        if self.access.channel.online { balance_sat.min(self.limit_sat) } else { 0 }
    }
}

/// Each channel's part in the total of a direction, in the order of the reading.
pub(super) fn shares(reading: &Reading, direction: Direction) -> Vec<Share<'_>> {
    let Reading { channels, is_graph_syncing, .. } = reading;
    let payment_sat = reading.usage.get(direction).usual_payment_sat();

    // If no peer has other public channels, payments use route hints, and no peer is a dead end.
    let checks_dead_ends = *is_graph_syncing || channels.iter().any(|access| access.onward_sat > 0);
    // Parallel channels share their peer's other channels, half of whose capacity faces each way.
    let mut onward_left_sat = BTreeMap::new();

    let mut shares = Vec::with_capacity(channels.len());
    for access in channels {
        let mut cause = access.obstacle(direction, payment_sat);
        let mut limit_sat = if cause.is_some() { 0 } else { access.liquidity_sat() };
        let mut certain_limit_sat = limit_sat;

        if *is_graph_syncing && access.peer_terms.is_none() {
            certain_limit_sat = 0;
        } else if cause.is_none() && checks_dead_ends && !access.is_used.get(direction) {
            // Count no more than the peer's other channels can pass on.
            let onward_sat = access.onward_sat;
            let left_sat = onward_left_sat.entry(access.channel.peer).or_insert(onward_sat / 2);
            certain_limit_sat = limit_sat.min(*left_sat);
            if !access.is_long_offline {
                *left_sat -= access.balance_sat(direction).min(certain_limit_sat);
            }
            if !is_graph_syncing {
                limit_sat = certain_limit_sat;
                cause = Some(UnusableCause::DeadEnd { onward_sat });
            }
        }
        shares.push(Share { access, direction, limit_sat, certain_limit_sat, cause });
    }
    shares
}

/// The amount that a swap could add to a total through one channel, and take from the other total.
#[derive(Clone, Copy)]
pub(super) struct Room<'a> {
    pub(super) access: &'a Access,
    pub(super) sat: u64,
}

/// The lower and upper bounds of one total. Only a fall of the upper bound raises a warning, and
/// only a rise of the lower one ends it, so that a temporary uncertainty does neither.
#[derive(Default)]
pub(super) struct Supply<'a> {
    /// The lower bound: the amount that can be used now.
    pub(super) certain_sat: u64,
    /// The upper bound, which includes pending HTLCs, peers that have only just disconnected, and
    /// peers that the graph lacks so far.
    pub(super) expected_sat: u64,
    /// The largest amount to which swaps could raise the total.
    pub(super) total_sat: u64,
    /// The balance of the channels that have been offline for long.
    pub(super) offline_sat: u64,
    /// The amount that cycles could add, by moving balance that does not count to where it would.
    pub(super) borrowable_sat: u64,
    /// The usable channels that can carry a swap, best first.
    pub(super) rooms: Vec<Room<'a>>,
}

impl<'a> Supply<'a> {
    pub(super) fn new(reading: &'a Reading, direction: Direction) -> Self {
        let add = |sum_sat: &mut u64, sat: u64| *sum_sat = sum_sat.saturating_add(sat);
        let mut supply = Self::default();

        // In the lent channels: the balance that does not count, and the room where it would.
        let mut lent_excess_sat = 0;
        let mut lent_room_sat = 0;

        let opposite = direction.opposite();
        let share_pairs = shares(reading, direction).into_iter().zip(shares(reading, opposite));
        for (Share { access, limit_sat, certain_limit_sat, .. }, opposite_share) in share_pairs {
            let balance_sat = access.balance_sat(direction);
            let expected_sat =
                balance_sat.saturating_add(access.pending_sat.get(direction)).min(limit_sat);
            if access.is_long_offline {
                add(&mut supply.offline_sat, expected_sat);
                continue;
            }

            add(&mut supply.expected_sat, expected_sat);
            if access.channel.online {
                add(&mut supply.total_sat, certain_limit_sat);
                add(&mut supply.certain_sat, balance_sat.min(certain_limit_sat));
                if reading.lent.contains(&access.channel.id) {
                    add(&mut lent_excess_sat, balance_sat.saturating_sub(limit_sat));
                    add(&mut lent_room_sat, limit_sat.saturating_sub(expected_sat));
                }
            } else {
                // After our restart, a peer that is gone for good also seems to have just
                // disconnected. Count only the balance, and not the whole channel, because the
                // threshold for a warning grows with `total_sat`.
                add(&mut supply.total_sat, expected_sat.min(certain_limit_sat));
            }

            // A swap raises this total by paying through the channel in the opposite direction.
            if certain_limit_sat > 0 && access.obstacle(opposite, super::swap::MIN_SAT).is_none() {
                let room_sat = certain_limit_sat.saturating_sub(expected_sat);
                supply.rooms.push(Room { access, sat: room_sat.min(opposite_share.usable_sat()) });
            }
        }

        supply.borrowable_sat = lent_excess_sat.min(lent_room_sat);
        supply.rooms.sort_by_key(|room| std::cmp::Reverse(room.sat));
        supply
    }

    pub(super) fn room_sat(&self) -> u64 {
        self.rooms.iter().map(|room| room.sat).fold(0, u64::saturating_add)
    }
}
