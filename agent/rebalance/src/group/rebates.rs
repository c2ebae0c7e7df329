//! Searches for a route on which a rebate can be paid within its fee cap (D11, U5). Only the
//! channels' policies count, and not their balances.

use crate::group::network::Network;
use crate::search::graph::{Arc, Edge, Hop, RoutingGraph};
use debal_protocol::cycles::rebate_fee_cap_msat;
use debal_types::NodeKey;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

/// A search stops once it has found this many partial routes to the creditor within the fee cap.
/// The planner then assumes that a full route exists.
const MAX_SEARCHED_ARCS: usize = 5_000;
/// The longest route that the node clients send.
const MAX_HOPS: usize = 20;
/// An inbound base fee and rate of zero.
const NO_INBOUND_FEE: (i64, i64) = (0, 0);

/// A payment between two nodes of the graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rebate {
    pub(crate) debtor: u32,
    pub(crate) creditor: u32,
    pub(crate) msat: u64,
}

/// A cache of whether each rebate has a route, for one market.
#[derive(Default)]
pub(crate) struct RebateRoutes(RefCell<HashMap<Rebate, bool>>);

impl RebateRoutes {
    pub(crate) fn has_route(&self, network: &Network, rebate: Rebate) -> bool {
        // Round to two significant digits, so that similar amounts share a search. Round down,
        // because minimum HTLCs and base fees make a smaller amount the harder one to route.
        let unit_msat = 10_u64.pow(rebate.msat.checked_ilog10().unwrap_or(0).saturating_sub(1));
        let rounded = Rebate { msat: rebate.msat / unit_msat * unit_msat, ..rebate };

        let is_reachable = || {
            let found = search(&network.graph, rounded, rebate_fee_cap_msat(rounded.msat));
            !matches!(found, Found::Nothing)
        };
        *self.0.borrow_mut().entry(rounded).or_insert_with(is_reachable)
    }
}

/// A cheap route over `edges` that delivers `msat`. Its CLTV deltas count from the last hop's.
pub fn rebate_route(
    edges: &[Edge],
    debtor: NodeKey,
    creditor: NodeKey,
    msat: u64,
    max_fee_msat: u64,
) -> Option<Vec<Hop>> {
    let no_own_node = NodeKey([0; 33]);
    let graph = RoutingGraph::new(no_own_node, edges);
    let debtor = graph.node(&debtor)?;
    let creditor = graph.node(&creditor)?;
    let Found::Route(arcs) = search(&graph, Rebate { debtor, creditor, msat }, max_fee_msat) else {
        return None;
    };

    let mut hops = Vec::new();
    let mut amount_msat = msat;
    let mut delta = 0_u32;
    let mut next: Option<&Arc> = None;
    for arc in arcs.into_iter().rev() {
        if let Some(next) = next {
            amount_msat = amount_msat.saturating_add(RoutingGraph::forwarding_fee_msat(
                arc.highest_inbound,
                next,
                amount_msat,
            ));
            delta = delta.saturating_add(next.policy.delta);
        }
        hops.insert(0, Hop { id: arc.id, to: graph.key(arc.to), amount_msat, delta });
        next = Some(arc);
    }
    // Check the fee again, because the search leaves out inbound fees.
    (amount_msat.saturating_sub(msat) <= max_fee_msat).then_some(hops)
}

enum Found<'a> {
    /// The route's arcs, from the debtor on.
    Route(Vec<&'a Arc>),
    /// The search has reached [`MAX_SEARCHED_ARCS`].
    LimitReached,
    Nothing,
}

/// A route from a node to the creditor.
#[derive(Clone, Copy)]
struct PartialRoute<'a> {
    /// The route's first arc; `None` at the creditor.
    first: Option<&'a Arc>,
    /// The index of the route that continues this one.
    rest: usize,
    hops: usize,
}

/// The order in which a search extends its routes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Cheapest,
    /// Fewest hops first, so that no long route displaces a dearer one that is within [`MAX_HOPS`].
    Shortest,
}

fn accepts(arc: &Arc, msat: u64) -> bool {
    (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat)
}

fn search(graph: &RoutingGraph, rebate: Rebate, max_fee_msat: u64) -> Found<'_> {
    match search_in(Order::Cheapest, graph, rebate, max_fee_msat) {
        Found::Route(arcs) if arcs.len() > MAX_HOPS => {
            search_in(Order::Shortest, graph, rebate, max_fee_msat)
        }
        found => found,
    }
}

/// Searches backwards from the creditor, because each fee depends on the amount after it.
fn search_in(order: Order, graph: &RoutingGraph, rebate: Rebate, max_fee_msat: u64) -> Found<'_> {
    let Rebate { debtor, creditor, msat } = rebate;
    let max_sent_msat = msat.saturating_add(max_fee_msat);

    let mut first_hops = HashMap::<u32, Vec<&Arc>>::new();
    for arc in graph.entering(debtor).iter().filter_map(|into| graph.arc(into ^ 1)) {
        first_hops.entry(arc.to).or_default().push(arc);
    }
    if !first_hops.values().flatten().any(|arc| arc.policy.min_msat <= max_sent_msat) {
        return Found::Nothing;
    }

    let first_hop = |node: u32, msat: u64| {
        first_hops.get(&node)?.iter().copied().find(|arc| accepts(arc, msat))
    };
    if let Some(arc) = first_hop(creditor, msat) {
        return Found::Route(vec![arc]);
    }

    let mut routes = vec![PartialRoute { first: None, rest: 0, hops: 0 }];
    let mut least_msat = HashMap::from([(creditor, msat)]);
    let mut queue = BinaryHeap::from([Reverse((0, msat, creditor, 0))]);
    while let Some(Reverse((_, msat, node, rest))) = queue.pop() {
        let hops = routes.get(rest).map_or(0, |route: &PartialRoute<'_>| route.hops) + 1;
        let rank = if order == Order::Shortest { hops } else { 0 };
        // Stop one hop early, because the debtor's own first hop is still to be added.
        if rank == MAX_HOPS {
            break;
        }

        for arc in graph.entering(node).iter().filter_map(|index| graph.arc(*index)) {
            let received_msat =
                msat.saturating_add(RoutingGraph::forwarding_fee_msat(NO_INBOUND_FEE, arc, msat));
            let is_usable = !arc.policy.disabled && accepts(arc, msat) && arc.from != debtor;
            let is_cheaper = least_msat.get(&arc.from).is_none_or(|known| received_msat < *known);
            if !is_usable || !is_cheaper || received_msat > max_sent_msat {
                continue;
            }

            let route = PartialRoute { first: Some(arc), rest, hops };
            if let Some(own) = first_hop(arc.from, received_msat) {
                let parts = std::iter::successors(Some(&route), |part| routes.get(part.rest));
                let arcs = parts.map_while(|part| part.first);
                return Found::Route(std::iter::once(own).chain(arcs).collect());
            }
            if routes.len() == MAX_SEARCHED_ARCS {
                return Found::LimitReached;
            }
            least_msat.insert(arc.from, received_msat);
            queue.push(Reverse((rank, received_msat, arc.from, routes.len())));
            routes.push(route);
        }
    }
    Found::Nothing
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::graph::Policy;

    fn edge(from: u8, to: u8, base_msat: u64) -> Edge {
        Edge {
            id: u16::from_be_bytes([from, to]).into(),
            capacity_sat: 1_000_000,
            ends: [NodeKey([from; 33]), NodeKey([to; 33])],
            policies: [Some(Policy { base_msat, max_msat: u64::MAX, ..Policy::default() }); 2],
        }
    }

    fn hops(edges: &[Edge], creditor: u8) -> Option<usize> {
        let route = rebate_route(edges, NodeKey([1; 33]), NodeKey([creditor; 33]), 500_000, 5_000);
        route.map(|hops| hops.len())
    }

    #[test]
    fn a_route_has_at_most_twenty_hops_even_if_a_longer_one_is_cheaper() {
        let mut edges: Vec<Edge> = (1..30).map(|node| edge(node, node + 1, 0)).collect();
        assert_eq!(hops(&edges, 21), Some(20));
        assert_eq!(hops(&edges, 22), None);

        edges.push(edge(15, 25, 1_000));
        assert_eq!(hops(&edges, 30), Some(20));
    }
}
