//! The node's view of the channel graph, with routing policies and fee calculation.
//!
//! A hop must never be priced below the forwarding node's fee: the HTLC would fail and waste time.

use crate::search::adjacency::Links;
use crate::search::estimator::ChannelDirection;
use debal_types::NodeKey;
use std::collections::HashMap;
use std::sync::OnceLock;

/// The maximum number of hops of a route. Longer routes take seconds and fail more often.
pub const MAX_HOPS: usize = 8;
const MILLION: u64 = 1_000_000;

/// The routing policy of one end of a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The base fee.
    pub base_msat: u64,
    /// The proportional fee rate.
    pub ppm: u64,
    /// Blocks between the incoming and the outgoing expiry.
    pub delta: u32,
    /// Smallest HTLC.
    pub min_msat: u64,
    /// Largest HTLC.
    pub max_msat: u64,
    /// Whether forwarding in this direction is disabled.
    pub disabled: bool,
    /// The inbound base fee; negative for a discount.
    pub inbound_msat: i64,
    /// The inbound fee rate; negative for a discount.
    pub inbound_ppm: i64,
}

impl Policy {
    /// The outbound fee for forwarding `msat`, in msat.
    fn fee(&self, msat: u64) -> u64 {
        let part = u128::from(msat) * u128::from(self.ppm) / u128::from(MILLION);
        self.base_msat.saturating_add(u64::try_from(part).unwrap_or(u64::MAX))
    }

    /// The inbound fee on `msat`, in msat, rounded towards zero.
    fn inbound(&self, msat: u64) -> i64 {
        let part = i128::from(msat) * i128::from(self.inbound_ppm) / i128::from(MILLION);
        self.inbound_msat.saturating_add(i64::try_from(part).unwrap_or(0))
    }
}

/// A channel of the public graph, or one of ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edge {
    /// The short channel id.
    pub id: u64,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// The public keys of the two nodes.
    pub ends: [NodeKey; 2],
    /// The policy of each end; `None` if it has announced none.
    pub policies: [Option<Policy>; 2],
}

/// One direction of a channel. In [`RoutingGraph::arcs`], the direction that leaves the smaller
/// public key has an even index, and the reverse direction follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arc {
    /// The index of the sending node.
    pub from: u32,
    /// The index of the receiving node.
    pub to: u32,
    /// The channel's short id.
    pub id: u64,
    /// The channel's capacity.
    pub capacity_sat: u64,
    /// The routing policy of `from`.
    pub policy: Policy,
    /// The inbound fee that `to` charges on this channel, as (base fee in msat, rate in ppm).
    pub inbound: (i64, i64),
    /// The highest inbound fee among this channel and the parallel ones that `from` may use
    /// instead.
    pub highest_inbound: (i64, i64),
}

impl Arc {
    /// The highest inbound fee (base msat, ppm) of this channel and its parallel ones. Discounts
    /// count as zero, because Core Lightning and LDK do not read inbound fees from gossip.
    pub fn undiscounted(&self) -> (i64, i64) {
        (self.highest_inbound.0.max(0), self.highest_inbound.1.max(0))
    }
}

/// One hop of a priced route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The short channel id.
    pub id: u64,
    /// The public key of the receiving node.
    pub to: NodeKey,
    /// The HTLC's amount, including the fees of later hops.
    pub amount_msat: u64,
    /// Blocks from now until this HTLC expires.
    pub delta: u32,
}

/// An entry of a linked list of parallel channel directions, in ascending order of their indices.
#[derive(Clone, Copy, Debug)]
struct Parallel {
    first: u32,
    next: Option<u32>,
}

/// The fields of a channel that the liquidity estimator needs.
#[derive(Clone, Copy, Debug)]
struct ChannelSize {
    id: u64,
    capacity_sat: u64,
}

/// The channel graph, with nodes and channel directions addressed by index.
#[derive(Clone, Debug, Default)]
pub struct RoutingGraph {
    keys: Vec<NodeKey>,
    indices: HashMap<NodeKey, u32>,
    arcs: Vec<Arc>,
    /// Each channel's id and capacity, at half the index of either of its directions. Unlike
    /// `arcs`, this fits into the CPU's cache.
    sizes: Vec<ChannelSize>,
    /// The incoming directions of each node.
    entering: Vec<Vec<u32>>,
    /// By direction: its place among the directions with the same sending and receiving node.
    parallel: Vec<Parallel>,
    /// The adjacency lists for pathfinding, built on first use.
    links: OnceLock<Links>,
    me: u32,
}

impl RoutingGraph {
    /// Indexes the channels `edges` that have a routing policy; `me` is our node's key.
    #[must_use]
    pub fn new(me: NodeKey, edges: &[Edge]) -> Self {
        let mut graph = Self { arcs: Vec::with_capacity(2 * edges.len()), ..Self::default() };
        graph.me = graph.add_node(me);
        for edge in edges.iter().filter(|edge| edge.policies.iter().any(Option::is_some)) {
            graph.add_channel(edge);
        }

        graph.link_parallel_arcs();
        // Only a direction that has parallel ones can have a higher inbound fee than its own.
        for index in 0..graph.arcs.len() {
            let Parallel { first, next } = graph.parallel[index];
            if first as usize != index || next.is_some() {
                graph.arcs[index].highest_inbound = graph.highest_inbound(index as u32);
            }
        }
        graph
    }

    /// Returns a node's index, and assigns the next one if the node is new.
    fn add_node(&mut self, key: NodeKey) -> u32 {
        let next = u32::try_from(self.keys.len()).unwrap_or(u32::MAX);
        let index = *self.indices.entry(key).or_insert(next);
        if index == next {
            self.keys.push(key);
            self.entering.push(Vec::new());
        }
        index
    }

    fn add_channel(&mut self, edge: &Edge) {
        let sides = if edge.ends[0] < edge.ends[1] { [0, 1] } else { [1, 0] };
        let nodes = sides.map(|side| self.add_node(edge.ends[side]));
        let unannounced = Policy { disabled: true, ..Policy::default() };
        let policies = sides.map(|side| edge.policies[side].unwrap_or(unannounced));

        self.sizes.push(ChannelSize { id: edge.id, capacity_sat: edge.capacity_sat });
        for (sender, receiver) in [(0, 1), (1, 0)] {
            let index = u32::try_from(self.arcs.len()).unwrap_or(u32::MAX);
            let inbound = (policies[receiver].inbound_msat, policies[receiver].inbound_ppm);
            self.arcs.push(Arc {
                from: nodes[sender],
                to: nodes[receiver],
                id: edge.id,
                capacity_sat: edge.capacity_sat,
                policy: policies[sender],
                inbound,
                highest_inbound: inbound,
            });
            self.entering[nodes[receiver] as usize].push(index);
            self.parallel.push(Parallel { first: index, next: None });
        }
    }

    /// Chains the directions with the same sending and receiving node into the lists of `parallel`.
    fn link_parallel_arcs(&mut self) {
        let senders: Box<[u32]> = self.arcs.iter().map(|arc| arc.from).collect();
        // By sending node: its latest direction into the current receiver.
        let mut latest: Box<[Option<u32>]> = vec![None; self.nodes()].into();

        for entering in &self.entering {
            for &index in entering {
                let sender = senders[index as usize] as usize;
                if let Some(previous) = latest[sender].replace(index) {
                    self.parallel[previous as usize].next = Some(index);
                    self.parallel[index as usize].first = self.parallel[previous as usize].first;
                }
            }
            for &index in entering {
                latest[senders[index as usize] as usize] = None;
            }
        }
    }

    /// The value of [`Arc::highest_inbound`].
    fn highest_inbound(&self, index: u32) -> (i64, i64) {
        let fees =
            self.interchangeable(index).filter_map(|other| self.arc(other)).map(|arc| arc.inbound);
        fees.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1))).unwrap_or_default()
    }

    /// The index of our own node.
    pub const fn me(&self) -> u32 {
        self.me
    }

    /// How many nodes there are.
    pub fn nodes(&self) -> usize {
        self.keys.len()
    }

    /// All directions of all channels.
    pub fn arcs(&self) -> &[Arc] {
        &self.arcs
    }

    /// The channel direction with this index.
    pub fn arc(&self, index: u32) -> Option<&Arc> {
        self.arcs.get(index as usize)
    }

    /// The liquidity estimator's identifier for a direction.
    pub const fn direction(&self, index: u32, arc: &Arc) -> ChannelDirection {
        ChannelDirection { id: arc.id, capacity_sat: arc.capacity_sat, back: index % 2 == 1 }
    }

    /// Like [`Self::direction`], but faster if the direction's [`Arc`] has not been read yet.
    pub(crate) fn direction_at(&self, index: u32) -> ChannelDirection {
        let ChannelSize { id, capacity_sat } = self.sizes[index as usize / 2];
        ChannelDirection { id, capacity_sat, back: index % 2 == 1 }
    }

    /// This direction and the parallel ones that non-strict forwarding may use instead: those that
    /// are enabled and charge no more. Our own node uses only the specified channel.
    pub fn interchangeable(&self, index: u32) -> impl Iterator<Item = u32> + '_ {
        let first = self.parallel.get(index as usize).map(|parallel| parallel.first);
        let parallel = std::iter::successors(first, |other| self.parallel[*other as usize].next);

        parallel.filter(move |other| {
            let own = &self.arcs[index as usize].policy;
            let Arc { from, policy, .. } = &self.arcs[*other as usize];
            let costs_no_more = policy.ppm <= own.ppm && policy.base_msat <= own.base_msat;
            *other == index || (*from != self.me && costs_no_more && !policy.disabled)
        })
    }

    /// The directions of all channels from one node to another.
    pub(crate) fn arcs_between(&self, from: u32, to: u32) -> impl Iterator<Item = u32> {
        let entering = self.entering(to).iter().copied();
        entering.filter(move |index| self.arc(*index).is_some_and(|arc| arc.from == from))
    }

    /// The directions that reach a node.
    pub fn entering(&self, node: u32) -> &[u32] {
        self.entering.get(node as usize).map_or(&[], Vec::as_slice)
    }

    /// A direction's maximum HTLC, less 1 % for the fees of later hops.
    pub(crate) fn largest_sat(&self, index: u32) -> u64 {
        self.arc(index).map_or(0, |arc| arc.policy.max_msat / 1_010)
    }

    pub(crate) fn links(&self) -> &Links {
        self.links.get_or_init(|| Links::new(self))
    }

    /// A node's key.
    pub fn key(&self, node: u32) -> NodeKey {
        self.keys.get(node as usize).copied().unwrap_or(NodeKey([0; 33]))
    }

    /// The node with this key.
    pub fn node(&self, key: &NodeKey) -> Option<u32> {
        self.indices.get(key).copied()
    }

    /// The direction in which a channel leaves a node.
    pub fn leaving(&self, id: u64, node: u32) -> Option<u32> {
        let mut out = self.entering(node).iter().map(|into| into ^ 1);
        out.find(|out| self.arc(*out).is_some_and(|arc| arc.id == id))
    }

    /// Applies the policy from a channel update, and returns whether it changed. The inbound fees
    /// are not in such an update, and are kept.
    pub fn correct(&mut self, index: u32, policy: Policy) -> bool {
        let Some(arc) = self.arcs.get_mut(index as usize) else { return false };
        let inbound_msat = arc.policy.inbound_msat;
        let inbound_ppm = arc.policy.inbound_ppm;
        let policy = Policy { inbound_msat, inbound_ppm, ..policy };
        // The adjacency lists depend on the policy, so they are rebuilt on their next use.
        self.links.take();
        std::mem::replace(&mut arc.policy, policy) != policy
    }

    /// A node's total fee for forwarding `msat` over `out`, including its `inbound` fee.
    pub fn forwarding_fee_msat(inbound: (i64, i64), out: &Arc, msat: u64) -> u64 {
        let fee = out.policy.fee(msat);
        let inbound_policy =
            Policy { inbound_msat: inbound.0, inbound_ppm: inbound.1, ..out.policy };
        let inbound_fee = inbound_policy.inbound(msat.saturating_add(fee));
        fee.saturating_add_signed(inbound_fee)
    }

    /// The hop amounts and expiries of a route that delivers `msat` with the CLTV delta
    /// `final_delta`. With `covers_parallel`, each node is paid the highest inbound fee of any
    /// parallel channel that may be used. `None` if a hop is disabled or the amount is outside its
    /// HTLC limits.
    pub fn price(
        &self,
        arcs: &[u32],
        msat: u64,
        final_delta: u32,
        covers_parallel: bool,
    ) -> Option<Vec<Hop>> {
        self.price_with_extras(arcs, msat, final_delta, covers_parallel, &[])
    }

    /// Computes a route's hop amounts and expiries, paying the sender of hop `i` `extras_msat[i]`
    /// on top of its fee. The other arguments are those of [`Self::price`].
    pub(crate) fn price_with_extras(
        &self,
        arcs: &[u32],
        msat: u64,
        final_delta: u32,
        covers_parallel: bool,
        extras_msat: &[u64],
    ) -> Option<Vec<Hop>> {
        let inbound = |arc: &Arc| if covers_parallel { arc.highest_inbound } else { arc.inbound };
        self.price_by(arcs, msat, final_delta, inbound, extras_msat)
    }

    /// Computes a route's hop amounts and expiries, with `inbound` supplying each inbound fee. The
    /// other arguments are those of [`Self::price_with_extras`].
    #[must_use]
    pub fn price_by(
        &self,
        arcs: &[u32],
        msat: u64,
        final_delta: u32,
        inbound: impl Fn(&Arc) -> (i64, i64),
        extras_msat: &[u64],
    ) -> Option<Vec<Hop>> {
        let mut amount_msat = msat;
        let mut delta = final_delta;
        let mut hops = Vec::with_capacity(arcs.len());
        let mut next: Option<&Arc> = None;
        for (hop, index) in arcs.iter().enumerate().rev() {
            let arc = self.arc(*index)?;
            if let Some(out) = next {
                amount_msat = amount_msat.checked_add(Self::forwarding_fee_msat(
                    inbound(arc),
                    out,
                    amount_msat,
                ))?;
                amount_msat = amount_msat.checked_add(*extras_msat.get(hop + 1).unwrap_or(&0))?;
                delta = delta.checked_add(out.policy.delta)?;
            }
            let range = arc.policy.min_msat..=arc.policy.max_msat;
            // Our own policy does not limit the first hop; the channel's sendable amount does.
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

    const fn key(index: u8) -> NodeKey {
        NodeKey([index; 33])
    }

    fn policy(base_msat: u64, ppm: u64, inbound_ppm: i64) -> Option<Policy> {
        let max_msat = 1_000_000_000;
        Some(Policy { base_msat, ppm, inbound_ppm, delta: 40, max_msat, ..Policy::default() })
    }

    /// A ring of the nodes 1 (ours), 2 and 3. Node 2 charges `inbound_ppm` on HTLCs from us.
    fn ring(inbound_ppm: i64) -> RoutingGraph {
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
        RoutingGraph::new(key(1), &edges)
    }

    #[test]
    fn only_intermediate_nodes_charge_fees() {
        let hops = ring(0).price(&[0, 2, 5], 100_000_000, 30, true).unwrap();
        let amounts: Vec<u64> = hops.iter().map(|hop| hop.amount_msat).collect();
        assert_eq!(amounts, [100_016_000, 100_005_000, 100_000_000]);
        let deltas: Vec<u32> = hops.iter().map(|hop| hop.delta).collect();
        assert_eq!(deltas, [110, 70, 30]);
    }

    #[test]
    fn an_inbound_discount_lowers_a_fee_but_not_below_zero() {
        let paid = |inbound| {
            let hops = ring(inbound).price(&[0, 2, 5], 100_000_000, 30, true).unwrap();
            hops[0].amount_msat - hops[1].amount_msat
        };
        // Node 2 forwards 100,005,000 msat, and charges 11,000 msat.
        assert_eq!(paid(0), 11_000);
        assert_eq!(paid(-60), 11_000 - 6_000);
        assert_eq!(paid(-500), 0);
    }

    #[test]
    fn amounts_over_a_limit_have_no_price() {
        assert_eq!(ring(0).price(&[0, 2, 5], 2_000_000_000, 30, true), None);
    }
}
