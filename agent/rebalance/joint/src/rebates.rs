//! The route that the known policies leave for a rebate (D11, U5).

use crate::network::Network;
use debal_cycles::{NodeKey, rebate_fee_cap_msat};
use debal_rebalance::map::{Arc, Edge, Hop, Map};
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

/// A creditor that this many directions lead to within the fee cap counts as reachable.
const SEARCHED_ARCS: usize = 5_000;

/// A payment between two nodes of the graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rebate {
    pub(crate) debtor: u32,
    pub(crate) creditor: u32,
    pub(crate) msat: u64,
}

/// The results of one market's searches.
#[derive(Default)]
pub(crate) struct RebateRoutes(RefCell<HashMap<Rebate, bool>>);

impl RebateRoutes {
    pub(crate) fn has_route(&self, network: &Network, rebate: Rebate) -> bool {
        // Two digits let similar amounts share a search. Minimum HTLCs and base fees make a smaller
        // amount the harder one to route.
        let unit_msat = 10_u64.pow(rebate.msat.checked_ilog10().unwrap_or(0).saturating_sub(1));
        let rounded = Rebate { msat: rebate.msat / unit_msat * unit_msat, ..rebate };

        let is_reachable = || {
            let found = search(&network.map, rounded, rebate_fee_cap_msat(rounded.msat));
            !matches!(found, Found::Nothing)
        };
        *self.0.borrow_mut().entry(rounded).or_insert_with(is_reachable)
    }
}

/// A cheap route over `edges` that delivers `msat`. Its CLTV deltas count from the last hop's.
#[must_use]
pub fn rebate_route(
    edges: &[Edge],
    debtor: NodeKey,
    creditor: NodeKey,
    msat: u64,
    max_fee_msat: u64,
) -> Option<Vec<Hop>> {
    let map = Map::new([0; 33], edges);
    let debtor = map.node(&debtor.into())?;
    let creditor = map.node(&creditor.into())?;
    let Found::Route(arcs) = search(&map, Rebate { debtor, creditor, msat }, max_fee_msat) else {
        return None;
    };

    let mut hops = Vec::new();
    let mut amount_msat = msat;
    let mut delta = 0_u32;
    let mut next: Option<&Arc> = None;
    for arc in arcs.into_iter().rev() {
        if let Some(next) = next {
            amount_msat =
                amount_msat.saturating_add(Map::toll_msat(arc.counted, next, amount_msat));
            delta = delta.saturating_add(next.policy.delta);
        }
        hops.insert(0, Hop { id: arc.id, to: map.key(arc.to), amount_msat, delta });
        next = Some(arc);
    }
    // The search leaves out inbound fees.
    (amount_msat.saturating_sub(msat) <= max_fee_msat).then_some(hops)
}

enum Found<'a> {
    /// From the debtor on.
    Route(Vec<&'a Arc>),
    /// The search has reached [`SEARCHED_ARCS`].
    ManyWays,
    Nothing,
}

/// The cheapest known route from a node to the creditor.
struct PartialRoute<'a> {
    /// The amount that the node must receive.
    msat: u64,
    /// `None` at the creditor.
    next: Option<&'a Arc>,
}

fn accepts(arc: &Arc, msat: u64) -> bool {
    (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat)
}

/// Searches backwards from the creditor, because each fee depends on the amount after it.
fn search(map: &Map, Rebate { debtor, creditor, msat }: Rebate, max_fee_msat: u64) -> Found<'_> {
    let most_msat = msat.saturating_add(max_fee_msat);
    let mut first_hops = HashMap::<u32, Vec<&Arc>>::new();
    for arc in map.entering(debtor).iter().filter_map(|into| map.arc(into ^ 1)) {
        first_hops.entry(arc.to).or_default().push(arc);
    }
    if !first_hops.values().flatten().any(|arc| arc.policy.min_msat <= most_msat) {
        return Found::Nothing;
    }
    let first_hop = |node: u32, msat: u64| {
        first_hops.get(&node)?.iter().copied().find(|arc| accepts(arc, msat))
    };
    if let Some(arc) = first_hop(creditor, msat) {
        return Found::Route(vec![arc]);
    }

    let mut routes = HashMap::from([(creditor, PartialRoute { msat, next: None })]);
    let mut queue = BinaryHeap::from([Reverse((msat, creditor))]);
    let mut searched = 0;
    while let Some(Reverse((msat, node))) = queue.pop() {
        for arc in map.entering(node).iter().filter_map(|number| map.arc(*number)) {
            let received_msat = msat.saturating_add(Map::toll_msat((0, 0), arc, msat));
            let is_usable = !arc.policy.disabled && accepts(arc, msat) && arc.from != debtor;
            let is_cheaper = routes.get(&arc.from).is_none_or(|known| received_msat < known.msat);
            if !is_usable || !is_cheaper || received_msat > most_msat {
                continue;
            }

            routes.insert(arc.from, PartialRoute { msat: received_msat, next: Some(arc) });
            if let Some(first) = first_hop(arc.from, received_msat) {
                let route = std::iter::successors(Some(first), |arc| routes.get(&arc.to)?.next);
                return Found::Route(route.collect());
            }
            searched += 1;
            if searched == SEARCHED_ARCS {
                return Found::ManyWays;
            }
            queue.push(Reverse((received_msat, arc.from)));
        }
    }
    Found::Nothing
}
