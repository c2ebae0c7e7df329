//! The network as the node knows it: who forwards over which channel, and what for.
//!
//! It must never price a hop more cheaply than the node that forwards there asks: an HTLC that
//! carries too little comes back, and has cost time.

use crate::search::adjacency::Links;
use crate::search::estimator::Way;
use std::collections::HashMap;
use std::sync::OnceLock;

/// The longest way around that is looked for, hops. Longer ones take seconds and fail more often.
pub const MAX_HOPS: usize = 8;
const MILLION: u64 = 1_000_000;

/// A node's public key.
pub type Key = [u8; 33];

/// What one end of a channel asks for forwarding over it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Fixed fee.
    pub base_msat: u64,
    /// Proportional fee, millionths.
    pub ppm: u64,
    /// Blocks between the incoming and the outgoing expiry.
    pub delta: u32,
    /// Smallest HTLC.
    pub min_msat: u64,
    /// Largest HTLC.
    pub max_msat: u64,
    /// Switched off.
    pub disabled: bool,
    /// Fixed fee for what comes in here; below zero a discount.
    pub inbound_msat: i64,
    /// Proportional fee for what comes in here, millionths; below zero a discount.
    pub inbound_ppm: i64,
}

impl Policy {
    /// The fee for forwarding this much.
    fn fee(&self, msat: u64) -> u64 {
        let part = u128::from(msat) * u128::from(self.ppm) / u128::from(MILLION);
        self.base_msat.saturating_add(u64::try_from(part).unwrap_or(u64::MAX))
    }

    /// What is added for having come in here; discounts are rounded down.
    fn inbound(&self, msat: u64) -> i64 {
        let part = i128::from(msat) * i128::from(self.inbound_ppm) / i128::from(MILLION);
        self.inbound_msat.saturating_add(i64::try_from(part).unwrap_or(0))
    }
}

/// A channel of the public graph, or one of ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edge {
    /// Its short id.
    pub id: u64,
    /// All of it.
    pub capacity_sat: u64,
    /// Both ends.
    pub ends: [Key; 2],
    /// What each end asks; nothing where it never said.
    pub policies: [Option<Policy>; 2],
}

/// One direction of a channel. The even number is the direction away from the smaller key, the odd
/// one after it the way back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arc {
    /// Who forwards.
    pub from: u32,
    /// To whom.
    pub to: u32,
    /// The channel's short id.
    pub id: u64,
    /// All of the channel.
    pub capacity_sat: u64,
    /// What `from` asks.
    pub policy: Policy,
    /// What `to` adds when it forwards what came in here, fixed (msat) and ppm: the inbound part of
    /// its own policy.
    pub inbound: (i64, i64),
    /// The same, or what the dearest of the parallel channels costs that `from` may take instead.
    pub counted: (i64, i64),
}

impl Arc {
    /// [`Self::counted`] without discounts, which Core Lightning and LDK do not see.
    #[must_use]
    pub fn undiscounted(&self) -> (i64, i64) {
        (self.counted.0.max(0), self.counted.1.max(0))
    }
}

/// One hop of a priced way around.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The channel.
    pub id: u64,
    /// Who receives.
    pub to: Key,
    /// What crosses the channel.
    pub amount_msat: u64,
    /// Blocks from now until this HTLC expires.
    pub delta: u32,
}

/// The network.
#[derive(Clone, Debug, Default)]
pub struct Map {
    keys: Vec<Key>,
    numbers: HashMap<Key, u32>,
    arcs: Vec<Arc>,
    /// By receiving node.
    entering: Vec<Vec<u32>>,
    /// By both ends.
    between: HashMap<(u32, u32), Vec<u32>>,
    /// What searches read; made when the first one asks.
    links: OnceLock<Links>,
    me: u32,
}

impl Map {
    /// Reads the graph for the node with this key. Channels with no policy at all are left out.
    #[must_use]
    pub fn new(me: Key, edges: &[Edge]) -> Self {
        let mut map = Self::default();
        map.me = map.number(me);
        for edge in edges {
            if edge.policies.iter().all(Option::is_none) {
                continue;
            }
            let away = Policy { disabled: true, ..Policy::default() };
            let [one, other] = edge.ends;
            let [of_one, of_other] = edge.policies.map(|policy| policy.unwrap_or(away));
            let ((a, of_a), (b, of_b)) = if one < other {
                ((one, of_one), (other, of_other))
            } else {
                ((other, of_other), (one, of_one))
            };
            let (a, b) = (map.number(a), map.number(b));
            for (from, to, policy, other) in [(a, b, of_a, of_b), (b, a, of_b, of_a)] {
                let number = u32::try_from(map.arcs.len()).unwrap_or(u32::MAX);
                let inbound = (other.inbound_msat, other.inbound_ppm);
                let (id, capacity_sat) = (edge.id, edge.capacity_sat);
                map.arcs.push(Arc {
                    from,
                    to,
                    id,
                    capacity_sat,
                    policy,
                    inbound,
                    counted: inbound,
                });
                if let Some(list) = map.entering.get_mut(to as usize) {
                    list.push(number);
                }
                map.between.entry((from, to)).or_default().push(number);
            }
        }
        let dearest = |number: u32| {
            let alike = map.alike(number).filter_map(|other| map.arc(other)).map(|arc| arc.inbound);
            alike.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1))).unwrap_or_default()
        };
        let counted: Vec<_> = (0u32..).take(map.arcs.len()).map(dearest).collect();
        map.arcs.iter_mut().zip(counted).for_each(|(arc, counted)| arc.counted = counted);
        map
    }

    fn number(&mut self, key: Key) -> u32 {
        let next = u32::try_from(self.keys.len()).unwrap_or(u32::MAX);
        let number = *self.numbers.entry(key).or_insert(next);
        if number == next {
            self.keys.push(key);
            self.entering.push(Vec::new());
        }
        number
    }

    /// Our own node.
    #[must_use]
    pub const fn me(&self) -> u32 {
        self.me
    }

    /// How many nodes there are.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.keys.len()
    }

    /// All directions of all channels.
    #[must_use]
    pub fn arcs(&self) -> &[Arc] {
        &self.arcs
    }

    /// One direction.
    #[must_use]
    pub fn arc(&self, number: u32) -> Option<&Arc> {
        self.arcs.get(number as usize)
    }

    /// A direction as beliefs name it.
    #[must_use]
    pub const fn way(&self, number: u32, arc: &Arc) -> Way {
        Way { id: arc.id, capacity_sat: arc.capacity_sat, back: number % 2 == 1 }
    }

    /// The parallel channels that serve whoever pays for this one: a node takes any channel to the
    /// same peer that has the balance, if it got what that one asks. This one is among them. Our
    /// own node takes exactly what it is told.
    pub fn alike(&self, number: u32) -> impl Iterator<Item = u32> + '_ {
        let this = self.arc(number).copied();
        let head = this.and_then(|arc| self.between.get(&(arc.from, arc.to)));
        head.into_iter().flatten().copied().filter(move |other| {
            let (Some(this), Some(arc)) = (this, self.arc(*other)) else { return false };
            let asks = (arc.policy.ppm, arc.policy.base_msat);
            let covered = asks.0 <= this.policy.ppm && asks.1 <= this.policy.base_msat;
            *other == number || (arc.from != self.me && covered && !arc.policy.disabled)
        })
    }

    /// The directions that reach a node.
    #[must_use]
    pub fn entering(&self, node: u32) -> &[u32] {
        self.entering.get(node as usize).map_or(&[], Vec::as_slice)
    }

    /// The largest payment that a direction takes, with room for the fees of later hops.
    pub(crate) fn largest_sat(&self, number: u32) -> u64 {
        self.arc(number).map_or(0, |arc| arc.policy.max_msat / 1_010)
    }

    pub(crate) fn links(&self) -> &Links {
        self.links.get_or_init(|| Links::new(self))
    }

    /// A node's key.
    #[must_use]
    pub fn key(&self, node: u32) -> Key {
        self.keys.get(node as usize).copied().unwrap_or([0; 33])
    }

    /// The node with this key.
    #[must_use]
    pub fn node(&self, key: &Key) -> Option<u32> {
        self.numbers.get(key).copied()
    }

    /// The direction in which a channel leaves a node.
    #[must_use]
    pub fn leaving(&self, id: u64, node: u32) -> Option<u32> {
        let mut out = self.entering(node).iter().map(|into| into ^ 1);
        out.find(|out| self.arc(*out).is_some_and(|arc| arc.id == id))
    }

    /// Takes over what a node says it asks now, and tells whether that is news. Inbound fees are
    /// not in such a message and stay.
    pub fn correct(&mut self, number: u32, policy: Policy) -> bool {
        let Some(arc) = self.arcs.get_mut(number as usize) else { return false };
        let (inbound_msat, inbound_ppm) = (arc.policy.inbound_msat, arc.policy.inbound_ppm);
        let policy = Policy { inbound_msat, inbound_ppm, ..policy };
        self.links.take();
        std::mem::replace(&mut arc.policy, policy) != policy
    }

    /// What a node keeps of `msat` that leave it by `out`, with what it adds for the way in.
    #[must_use]
    pub fn toll_msat(inbound: (i64, i64), out: &Arc, msat: u64) -> u64 {
        let fee = out.policy.fee(msat);
        let came = Policy { inbound_msat: inbound.0, inbound_ppm: inbound.1, ..out.policy };
        let added = came.inbound(msat.saturating_add(fee));
        fee.saturating_add_signed(added)
    }

    /// Amounts and expiries of a way around on which `msat` arrive, `last` blocks before the last
    /// expiry. `safe` also pays for the dearest parallel channel that a node may take. `None` if a
    /// channel on it does not take such an amount.
    #[must_use]
    pub fn price(&self, ways: &[u32], msat: u64, last: u32, safe: bool) -> Option<Vec<Hop>> {
        self.price_with_extras(ways, msat, last, safe, &[])
    }

    /// The same, where the node that sends hop `i` gets `extras_msat[i]` on top of its fee.
    #[must_use]
    pub fn price_with_extras(
        &self,
        ways: &[u32],
        msat: u64,
        last: u32,
        safe: bool,
        extras_msat: &[u64],
    ) -> Option<Vec<Hop>> {
        let inbound = |arc: &Arc| if safe { arc.counted } else { arc.inbound };
        self.price_by(ways, msat, last, inbound, extras_msat)
    }

    /// The same, with the inbound fee that `inbound` gives for each direction.
    #[must_use]
    pub fn price_by(
        &self,
        ways: &[u32],
        msat: u64,
        last: u32,
        inbound: impl Fn(&Arc) -> (i64, i64),
        extras_msat: &[u64],
    ) -> Option<Vec<Hop>> {
        let (mut amount_msat, mut delta) = (msat, last);
        let mut hops = Vec::with_capacity(ways.len());
        let mut next: Option<&Arc> = None;
        for (hop, number) in ways.iter().enumerate().rev() {
            let arc = self.arc(*number)?;
            if let Some(out) = next {
                amount_msat =
                    amount_msat.checked_add(Self::toll_msat(inbound(arc), out, amount_msat))?;
                amount_msat = amount_msat.checked_add(*extras_msat.get(hop + 1).unwrap_or(&0))?;
                delta = delta.checked_add(out.policy.delta)?;
            }
            let range = arc.policy.min_msat..=arc.policy.max_msat;
            // Our own channels' limits are the peer's business and known as what can be sent.
            if arc.from != self.me && (arc.policy.disabled || !range.contains(&amount_msat)) {
                return None;
            }
            hops.push(Hop { id: arc.id, to: self.key(arc.to), amount_msat, delta });
            next = Some(arc);
        }
        hops.reverse();
        Some(hops)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn key(number: u8) -> Key {
        [number; 33]
    }

    fn policy(base_msat: u64, ppm: u64, inbound_ppm: i64) -> Option<Policy> {
        let max_msat = 1_000_000_000;
        Some(Policy { base_msat, ppm, inbound_ppm, delta: 40, max_msat, ..Policy::default() })
    }

    /// 1 -> 2 -> 3 -> 1.
    fn ring(inbound_ppm: i64) -> Map {
        let edge = |id, a, b, one, two| Edge {
            id,
            capacity_sat: 1_000_000,
            ends: [key(a), key(b)],
            policies: [one, two],
        };
        let edges = [
            edge(10, 1, 2, policy(0, 900, 0), policy(0, 1, inbound_ppm)),
            edge(11, 2, 3, policy(1_000, 100, 0), policy(0, 1, 0)),
            edge(12, 3, 1, policy(0, 50, 0), policy(0, 1, 0)),
        ];
        Map::new(key(1), &edges)
    }

    #[test]
    fn every_node_between_gets_what_it_asks_and_we_charge_nothing() {
        let hops = ring(0).price(&[0, 2, 5], 100_000_000, 30, true).unwrap();
        let amounts: Vec<u64> = hops.iter().map(|hop| hop.amount_msat).collect();
        assert_eq!(amounts, [100_016_000, 100_005_000, 100_000_000]);
        let deltas: Vec<u32> = hops.iter().map(|hop| hop.delta).collect();
        assert_eq!(deltas, [110, 70, 30]);
    }

    #[test]
    fn an_inbound_discount_lowers_a_fee_and_never_below_nothing() {
        let paid = |inbound| {
            let hops = ring(inbound).price(&[0, 2, 5], 100_000_000, 30, true).unwrap();
            hops[0].amount_msat - hops[1].amount_msat
        };
        // 100,005,000 msat leave node 2, which asks 11,000 for it.
        assert_eq!(paid(0), 11_000);
        assert_eq!(paid(-60), 11_000 - 6_000);
        assert_eq!(paid(-500), 0);
    }

    #[test]
    fn amounts_over_a_limit_have_no_price() {
        assert_eq!(ring(0).price(&[0, 2, 5], 2_000_000_000, 30, true), None);
    }
}
