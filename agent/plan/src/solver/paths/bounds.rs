//! Lower bounds on the cost from the source to each node, which guide the backward searches.
//!
//! Each arc is priced at the amount that arrives at the target, which is the least that can cross
//! it. Only arcs that no path of the query may use are left out, so a bound never exceeds the true
//! cost.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::front::Criteria;
use super::search::Search;

/// The lowest cost in msat, and the fewest arcs among the paths with that cost.
pub(super) type Bound = (u64, u32);

/// Each node's bound, or `None` if the source cannot reach it.
pub(super) fn from_source(search: &Search<'_>) -> Vec<Option<Bound>> {
    shortest_paths(search, |arc| {
        search.min_fee_and_score(arc).and_then(|(fee, score)| fee.checked_add(score))
    })
}

/// For each node, a separate lower bound on what the path from the source adds to each criterion.
/// `None` if the source cannot reach the node.
pub(super) fn remaining(search: &Search<'_>, times: &[u32]) -> Vec<Option<Criteria>> {
    let costs = |arc: u32| search.min_fee_and_score(arc);
    let fees = shortest_paths(search, |arc| costs(arc).map(|(fee, _)| fee));
    let times = shortest_paths(search, |arc| costs(arc).map(|_| u64::from(times[arc as usize])));
    let scores = shortest_paths(search, |arc| costs(arc).map(|(_, score)| score));
    let hops = shortest_paths(search, |arc| costs(arc).map(|_| 0));

    let bound = |node: usize| {
        Some(Criteria {
            amount_msat: fees[node]?.0,
            time: times[node]?.0,
            unreliability: scores[node]?.0,
            hops: hops[node]?.1,
        })
    };
    (0..fees.len()).map(bound).collect()
}

/// Dijkstra's algorithm from the source. Arcs for which `cost` returns `None` are skipped.
fn shortest_paths(search: &Search<'_>, cost: impl Fn(u32) -> Option<u64>) -> Vec<Option<Bound>> {
    let graph = search.graph();
    let source = search.source();
    let mut bounds: Vec<Option<Bound>> = vec![None; graph.nodes() as usize];
    let mut queue = BinaryHeap::from([Reverse(((0, 0), source))]);
    bounds[source as usize] = Some((0, 0));
    while let Some(Reverse((bound, node))) = queue.pop() {
        if bounds[node as usize] != Some(bound) {
            continue;
        }
        for &arc in graph.leaving(node) {
            let Some(arc_cost) = cost(arc) else { continue };
            let Some(cost) = bound.0.checked_add(arc_cost) else { continue };
            let head = graph.arc(arc).head;
            let further = (cost, bound.1 + 1);
            let known = &mut bounds[head as usize];
            if known.is_none_or(|known| further < known) {
                *known = Some(further);
                queue.push(Reverse((further, head)));
            }
        }
    }
    bounds
}
