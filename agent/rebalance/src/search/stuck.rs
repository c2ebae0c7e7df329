//! Keeps new payments away from the routes of stuck ones.
//!
//! Any node of a route may be the one that holds the HTLC, for up to a week. The nodes between our
//! two peers are avoided, because a hub would otherwise get an HTLC from every source channel. The
//! peers stay usable, or one remote node could stop two of our channels.

use super::graph::{Hop, RoutingGraph};
use debal_protocol::cycles::Attempt;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most payments that may be pending through one node, as each of them could get stuck.
pub(crate) const MAX_PER_NODE: usize = 2;

/// The route of a payment that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PendingRoute {
    /// The keys in hex, from our first peer to our last.
    nodes: Vec<String>,
    /// The nodes that have forwarded a later payment, and so do not hold every HTLC.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    cleared: BTreeSet<String>,
}

impl PendingRoute {
    fn through(nodes: impl Iterator<Item = NodeKey>) -> Self {
        Self { nodes: nodes.map(|node| node.to_string()).collect(), cleared: BTreeSet::new() }
    }

    /// The route of a circular payment, whose last hop leads to our own node.
    pub(crate) fn of_hops(hops: &[Hop]) -> Self {
        Self::through(hops.iter().take(hops.len().saturating_sub(1)).map(|hop| hop.to))
    }

    /// The route of a cycle that we have opened. It omits a non-member that the graph lacks.
    #[must_use]
    pub fn of_cycle(graph: &RoutingGraph, attempt: &Attempt) -> Self {
        let [last_peer, first_peer] = attempt.peers.map(NodeKey::from);
        let cycle = &attempt.cycle;

        let mut nodes = vec![first_peer];
        for (index, hop) in
            cycle.hops.iter().enumerate().take(cycle.hops.len().saturating_sub(1)).skip(1)
        {
            let party = cycle.parties.iter().find(|party| usize::from(party.hop) == index + 1);
            let receiver = party.map(|party| party.node).or_else(|| {
                let arc = graph.leaving(hop.channel.0, graph.node(nodes.last()?)?)?;
                Some(graph.key(graph.arc(arc)?.to))
            });
            nodes.extend(receiver);
        }

        nodes.push(last_peer);
        nodes.dedup();
        Self::through(nodes.into_iter())
    }

    /// Clears the nodes that `settled` has passed, and returns whether any was still suspected.
    pub(crate) fn clear(&mut self, settled: &Self) -> bool {
        let before = self.cleared.len();
        self.cleared.extend(self.nodes.iter().filter(|node| settled.nodes.contains(node)).cloned());
        self.cleared.len() > before
    }
}

/// The restrictions that stuck payments put on routes, as indices into a [`RoutingGraph`].
#[derive(Clone, Debug, Default)]
pub struct StuckRoutes {
    /// The channel directions that no payment may use.
    pub(crate) barred: BTreeSet<u32>,
    /// The directions into the nodes between our peers. Only a target that has no other route, and
    /// no stuck payment, may use them.
    pub(crate) suspected: BTreeSet<u32>,
    /// The first peers that have not forwarded since. Other source channels are tried first.
    pub(crate) first_peers: BTreeSet<u32>,
    pub(crate) last_peers: BTreeSet<u32>,
    /// The number of stuck payments through each node.
    counts: BTreeMap<u32, usize>,
}

impl StuckRoutes {
    /// Locates the routes of the stuck payments in `graph`.
    pub fn new<'a>(
        graph: &RoutingGraph,
        routes: impl IntoIterator<Item = &'a PendingRoute>,
    ) -> Self {
        let mut stuck = Self::default();
        for route in routes {
            stuck.add(graph, route);
        }

        let full = stuck.counts.iter().filter(|(_, count)| **count >= MAX_PER_NODE);
        stuck.barred.extend(full.flat_map(|(node, _)| graph.entering(*node)));
        stuck
    }

    /// Like `new`, but more lenient with channels between two `trusted` nodes. A stuck payment that
    /// also passes untrusted nodes is no evidence against such a channel. The channel is therefore
    /// avoided only because of a route that is trusted throughout, or of `MAX_PER_NODE`.
    pub fn among(
        graph: &RoutingGraph,
        routes: &[&PendingRoute],
        trusted: &BTreeSet<NodeKey>,
    ) -> Self {
        let is_trusted = |node: &String| node.parse().is_ok_and(|key| trusted.contains(&key));
        let inside = routes.iter().copied().filter(|route| route.nodes.iter().all(is_trusted));
        let inside = Self::new(graph, inside);

        let mut stuck = Self::new(graph, routes.iter().copied());
        let is_excused = |index: &u32| {
            graph.arc(*index).is_some_and(|arc| {
                [arc.from, arc.to].iter().all(|node| trusted.contains(&graph.key(*node)))
                    && stuck.count_through(arc.to) < MAX_PER_NODE
                    && !inside.avoids(*index)
            })
        };

        let excused: BTreeSet<u32> = stuck.avoided().filter(is_excused).collect();
        stuck.barred = &stuck.barred - &excused;
        stuck.suspected = &stuck.suspected - &excused;
        stuck
    }

    fn add(&mut self, graph: &RoutingGraph, route: &PendingRoute) {
        let locate = |key: &String| graph.node(&key.parse().ok()?);
        let suspect = |key: &String| locate(key).filter(|_| !route.cleared.contains(key));

        for node in route.nodes.iter().filter_map(locate) {
            *self.counts.entry(node).or_default() += 1;
        }
        if let [first_peer, between @ .., _] = route.nodes.as_slice() {
            self.first_peers.extend(suspect(first_peer));
            self.suspected
                .extend(between.iter().filter_map(suspect).flat_map(|node| graph.entering(node)));
        }

        // The hop into the last peer stays barred, so that the same payment is never repeated. If
        // that peer is the route's only node, it is the holder, and every hop into it is barred.
        let Some(last_peer) = route.nodes.last().and_then(locate) else { return };
        let previous = route.nodes.iter().nth_back(1).map(locate);
        let is_same_hop =
            |arc: &&u32| previous.is_none_or(|node| graph.arc(**arc).map(|arc| arc.from) == node);
        self.barred.extend(graph.entering(last_peer).iter().filter(is_same_hop));
        self.last_peers.insert(last_peer);
    }

    /// All channel directions that payments avoid.
    pub fn avoided(&self) -> impl Iterator<Item = u32> {
        self.barred.union(&self.suspected).copied()
    }

    /// Whether payments avoid a channel direction.
    pub fn avoids(&self, arc: u32) -> bool {
        self.barred.contains(&arc) || self.suspected.contains(&arc)
    }

    pub(crate) fn count_through(&self, node: u32) -> usize {
        self.counts.get(&node).copied().unwrap_or(0)
    }
}
