//! The balances between each pair of nodes, and the cycles through them.

use crate::measure::ratio;
use debal_plan::topology::Graph;
use std::collections::BTreeMap;

/// The search for cycles ends after this many routes, which only a large network has.
const SEARCHED_ROUTES: usize = 20_000;

/// The direction from one node to its peer, over all channels between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Direction {
    pub(super) from: usize,
    pub(super) to: usize,
}

impl Direction {
    pub(super) const fn new(from: usize, to: usize) -> Self {
        Self { from, to }
    }

    pub(super) const fn reversed(self) -> Self {
        Self::new(self.to, self.from)
    }
}

/// The sender's balance in each direction, in msat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Liquidity(BTreeMap<Direction, u64>);

impl Liquidity {
    /// `first_msat` has the balance of every channel's first end.
    pub(super) fn new(graph: &Graph, first_msat: &[u64]) -> Self {
        let mut balances = BTreeMap::new();
        for (channel, first_msat) in graph.channels.iter().zip(first_msat) {
            let direction = Direction::new(channel.ends[0], channel.ends[1]);
            *balances.entry(direction).or_default() += first_msat;
            *balances.entry(direction.reversed()).or_default() +=
                channel.capacity_msat().saturating_sub(*first_msat);
        }
        Self(balances)
    }

    pub(super) fn directions(&self) -> impl Iterator<Item = Direction> {
        self.0.keys().copied()
    }

    pub(super) fn msat(&self, direction: Direction) -> u64 {
        self.0.get(&direction).copied().unwrap_or(0)
    }

    pub(super) fn capacity_msat(&self, direction: Direction) -> u64 {
        self.msat(direction) + self.msat(direction.reversed())
    }

    /// The sender's share of the capacity.
    pub(super) fn share(&self, direction: Direction) -> f64 {
        ratio(self.msat(direction), self.capacity_msat(direction))
    }

    /// The amount that the sender holds above a share of the capacity.
    pub(super) fn above_msat(&self, direction: Direction, share: f64) -> u64 {
        let kept_msat = self.capacity_msat(direction) as f64 * share;
        self.msat(direction).saturating_sub(kept_msat as u64)
    }

    pub(super) fn send(&mut self, direction: Direction, amount_msat: u64) {
        let sent_msat = amount_msat.min(self.msat(direction));
        *self.0.entry(direction).or_default() -= sent_msat;
        *self.0.entry(direction.reversed()).or_default() += sent_msat;
    }

    /// The largest change of any balance since `earlier`.
    pub(super) fn moved_msat(&self, earlier: &Self) -> u64 {
        let changes =
            self.0.iter().map(|(direction, msat)| msat.abs_diff(earlier.msat(*direction)));
        changes.max().unwrap_or(0)
    }

    /// The cycles through three or more distinct nodes that begin with `first`, and have only
    /// usable hops. The shortest come first.
    pub(super) fn cycles(
        &self,
        first: Direction,
        is_usable: impl Fn(Direction) -> bool,
    ) -> Vec<Vec<Direction>> {
        let usable: Vec<Direction> = self.directions().filter(|hop| is_usable(*hop)).collect();
        let mut routes = if usable.contains(&first) { vec![vec![first]] } else { Vec::new() };
        let mut cycles = Vec::new();

        for index in 0..SEARCHED_ROUTES {
            let Some(route) = routes.get_mut(index).map(std::mem::take) else { break };
            let end = route[route.len() - 1].to;
            for hop in usable.iter().filter(|hop| hop.from == end) {
                let longer = || [route.as_slice(), &[*hop]].concat();
                let is_new = route.iter().all(|earlier| earlier.from != hop.to);
                if hop.to == first.from && route.len() > 1 {
                    cycles.push(longer());
                } else if is_new && route.len() + 1 < debal_protocol::cycles::limits::HOPS {
                    routes.push(longer());
                }
            }
        }
        cycles
    }
}
