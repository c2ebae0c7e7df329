//! Whether the known policies leave a route for a rebate (D11).

use crate::network::Network;
use debal_cycles::rebate_fee_cap_msat;
use debal_rebalance::map::{Arc, Map};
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

        *self.0.borrow_mut().entry(rounded).or_insert_with(|| search(&network.map, rounded))
    }
}

fn accepts(arc: &Arc, msat: u64) -> bool {
    (arc.policy.min_msat..=arc.policy.max_msat).contains(&msat)
}

/// Searches backwards from the creditor, because each fee depends on the amount after it.
fn search(map: &Map, Rebate { debtor, creditor, msat }: Rebate) -> bool {
    let most_msat = msat.saturating_add(rebate_fee_cap_msat(msat));
    let mut first_hops = HashMap::<u32, Vec<&Arc>>::new();
    for arc in map.entering(debtor).iter().filter_map(|into| map.arc(into ^ 1)) {
        first_hops.entry(arc.to).or_default().push(arc);
    }
    if !first_hops.values().flatten().any(|arc| arc.policy.min_msat <= most_msat) {
        return false;
    }
    let is_reached = |node: u32, msat: u64| {
        first_hops.get(&node).is_some_and(|arcs| arcs.iter().any(|arc| accepts(arc, msat)))
    };
    if is_reached(creditor, msat) {
        return true;
    }

    // By node: the least that it must receive.
    let mut needed_msat = HashMap::from([(creditor, msat)]);
    let mut queue = BinaryHeap::from([Reverse((msat, creditor))]);
    let mut searched = 0;
    while let Some(Reverse((msat, node))) = queue.pop() {
        for arc in map.entering(node).iter().filter_map(|number| map.arc(*number)) {
            let received_msat = msat.saturating_add(Map::toll_msat((0, 0), arc, msat));
            let is_usable = !arc.policy.disabled && accepts(arc, msat) && arc.from != debtor;
            let is_cheaper = needed_msat.get(&arc.from).is_none_or(|known| received_msat < *known);
            if !is_usable || !is_cheaper || received_msat > most_msat {
                continue;
            }

            searched += 1;
            if is_reached(arc.from, received_msat) || searched == SEARCHED_ARCS {
                return true;
            }
            needed_msat.insert(arc.from, received_msat);
            queue.push(Reverse((received_msat, arc.from)));
        }
    }
    false
}
