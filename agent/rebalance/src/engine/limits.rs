//! The floors and ceilings of local balances that a circular payment must respect.
//!
//! Customers pay while a rebalance runs, so [`super::pay::pay`] tests these limits against a fresh
//! reading of the node before it sends, and again before it settles. A pending HTLC or splice may
//! end either way, so it counts towards a ceiling and never towards a floor.

use super::node::LocalChannel;
use std::collections::BTreeMap;

/// A limit on the total local balance of some channels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bound {
    /// One channel, or the parallel channels that are managed as one.
    pub channels: Vec<u64>,
    /// The floor or ceiling. Payments are sized so that the balance does not cross it.
    pub local_sat: u64,
    /// How far the balance may end up beyond the limit, because of concurrent payments, before our
    /// payment is given up.
    pub tolerance_sat: u64,
}

impl Bound {
    /// A limit on one channel, without tolerance.
    #[must_use]
    pub fn strict(channel: u64, local_sat: u64) -> Self {
        Self { channels: vec![channel], local_sat, tolerance_sat: 0 }
    }

    fn total_sat(&self, channels: &[LocalChannel], balance: impl Fn(&LocalChannel) -> u64) -> i128 {
        let covered = channels.iter().filter(|channel| self.channels.contains(&channel.id));
        covered.map(|channel| i128::from(balance(channel))).sum()
    }

    fn room(&self, distance_sat: i128) -> Room {
        Room {
            planned_sat: distance_sat,
            permitted_sat: distance_sat + i128::from(self.tolerance_sat),
        }
    }
}

/// The distance from a balance to its nearest limit; negative beyond that limit.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    planned_sat: i128,
    permitted_sat: i128,
}

impl Room {
    const UNLIMITED: Self = Self { planned_sat: u64::MAX as i128, permitted_sat: u64::MAX as i128 };

    /// Permits no payment at all. Zero would not be low enough, because a payment's outflow can be
    /// negative when the source channel regains a commitment fee.
    const NONE: Self = Self { planned_sat: i64::MIN as i128, permitted_sat: i64::MIN as i128 };

    /// The amount for which to size a payment.
    #[must_use]
    pub fn sat(self) -> u64 {
        u64::try_from(self.planned_sat).unwrap_or(0)
    }

    /// The largest amount that `BalanceLimits::check` accepts, which includes the tolerance.
    pub(crate) fn tolerated_sat(self) -> u64 {
        u64::try_from(self.permitted_sat).unwrap_or(0)
    }

    fn narrower(self, other: Self) -> Self {
        Self {
            planned_sat: self.planned_sat.min(other.planned_sat),
            permitted_sat: self.permitted_sat.min(other.permitted_sat),
        }
    }
}

/// The limit that a payment would break.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Breach {
    /// The source channel's floor.
    #[error("other payments were draining the source channel at the same time")]
    Floor,
    /// The target channel's ceiling.
    #[error("other payments were filling the channel at the same time")]
    Ceiling,
}

/// The part of a payment's effect that a reading of the node does not show yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BalanceChange {
    pub(crate) source: u64,
    /// Negative if the source channel will regain more than it has yet to lose.
    pub(crate) outflow_sat: i128,
    pub(crate) target: u64,
    pub(crate) inflow_sat: u64,
}

/// The limits of a run's source and target channels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceLimits {
    /// The lowest balances of the source channels.
    pub floors: Vec<Bound>,
    /// The highest balances of the target channels.
    pub ceilings: Vec<Bound>,
    /// By channel: the capacity from which these balances were computed.
    pub capacities_sat: BTreeMap<u64, u64>,
}

impl BalanceLimits {
    /// Returns no room if the channel was spliced or closed since its limits were computed, which
    /// makes them obsolete. Otherwise the room is unlimited.
    fn room_while_unchanged(&self, channels: &[LocalChannel], id: u64) -> Room {
        let Some(capacity_sat) = self.capacities_sat.get(&id) else { return Room::UNLIMITED };
        let is_same =
            |channel: &LocalChannel| channel.id == id && channel.capacity_sat == *capacity_sat;
        if channels.iter().any(is_same) { Room::UNLIMITED } else { Room::NONE }
    }

    /// The amount that `source` can send, routing fees included.
    pub fn room_to_send(&self, channels: &[LocalChannel], source: u64) -> Room {
        let room = |floor: &Bound| {
            let lowest_sat = floor.total_sat(channels, |channel| channel.local_sat);
            floor.room(lowest_sat - i128::from(floor.local_sat))
        };

        let floors = self.floors.iter().filter(|floor| floor.channels.contains(&source));
        floors.map(room).fold(self.room_while_unchanged(channels, source), Room::narrower)
    }

    /// The amount that `target` can receive.
    pub fn room_to_receive(&self, channels: &[LocalChannel], target: u64) -> Room {
        let room = |ceiling: &Bound| {
            let highest_sat = ceiling.total_sat(channels, LocalChannel::highest_local_sat);
            ceiling.room(i128::from(ceiling.local_sat) - highest_sat)
        };

        let ceilings = self.ceilings.iter().filter(|ceiling| ceiling.channels.contains(&target));
        ceilings.map(room).fold(self.room_while_unchanged(channels, target), Room::narrower)
    }

    /// Tests both ends of a payment against a reading of the node.
    ///
    /// If two nodes rebalance one ring at once, the node whose HTLC returns later sees the other
    /// HTLC in its channel, pending or settled. So at most one of the two is settled.
    pub(crate) fn check(
        &self,
        channels: &[LocalChannel],
        change: BalanceChange,
    ) -> Result<(), Breach> {
        if self.room_to_receive(channels, change.target).permitted_sat < change.inflow_sat.into() {
            return Err(Breach::Ceiling);
        }
        if self.room_to_send(channels, change.source).permitted_sat < change.outflow_sat {
            return Err(Breach::Floor);
        }
        Ok(())
    }
}

/// The largest payment that fits into `sat` together with a routing fee of `max_ppm`.
pub fn net_of_fee(sat: u64, max_ppm: u64) -> u64 {
    let net_sat = u128::from(sat) * 1_000_000 / (u128::from(max_ppm) + 1_000_000);
    u64::try_from(net_sat).unwrap_or(sat)
}
