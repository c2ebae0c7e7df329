//! The optimal rebalance on a simulated network, given every balance: the benchmark for planners.
//!
//! All circular routes within the fee limit are enumerated, so this suits small networks only. Base
//! fees are ignored, so the result is an upper bound, slightly above the true optimum.

use super::Network;
use crate::search::graph::{Arc, RoutingGraph};
use crate::search::packing::Packing;
use std::collections::BTreeSet;

/// The maximum number of hops in a route.
const MAX_HOPS: usize = 7;
/// The value of moving a sat, in ppm: high enough that the amount takes priority over fees.
const VALUE_PPM: f64 = 100_000.0;

/// The maximum amount that a rebalance can move on a simulated network, and its minimum cost.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Best {
    /// The amount moved, in sat.
    pub sat: f64,
    /// The average fee rate, in ppm.
    pub ppm: f64,
}

/// A depth-first search for all circular routes within the fee limit.
struct RouteFinder<'a> {
    graph: &'a RoutingGraph,
    targets: &'a [u32],
    max_ppm: i64,
    /// The arcs of each route, with its fee rate in ppm.
    found: Vec<(Vec<u32>, i64)>,
}

impl RouteFinder<'_> {
    /// Tries every continuation of `path`, which ends with `last` and costs `ppm` so far.
    fn extend(&mut self, path: &mut Vec<u32>, last: &Arc, ppm: i64) {
        for (index, arc) in (0u32..).zip(self.graph.arcs()) {
            let fee_ppm = i64::try_from(arc.policy.ppm).unwrap_or(i64::MAX);
            let ppm = ppm.saturating_add(fee_ppm.saturating_add(last.inbound.1).max(0));
            if arc.from != last.to || arc.id == last.id || ppm > self.max_ppm {
                continue;
            }

            let is_visited = |earlier: &u32| {
                self.graph.arc(*earlier).is_some_and(|earlier| earlier.to == arc.to)
            };
            path.push(index);
            if arc.to == self.graph.me() {
                if self.targets.contains(&index) {
                    self.found.push((path.clone(), ppm));
                }
            } else if path.len() < MAX_HOPS && !path.iter().rev().skip(1).any(is_visited) {
                self.extend(path, arc, ppm);
            }
            path.pop();
        }
    }
}

/// Computes the largest possible rebalance and its lowest cost, knowing every balance. `from` and
/// `to` list the source and target channel directions, each with its maximum amount in sat.
pub fn best(network: &Network, from: &[(u32, u64)], to: &[(u32, u64)], max_ppm: u64) -> Best {
    let graph = network.routing_graph();
    let targets: Vec<u32> = to.iter().map(|(arc, _)| *arc).collect();
    let max_ppm = i64::try_from(max_ppm).unwrap_or(i64::MAX);
    let mut finder = RouteFinder { graph, targets: &targets, max_ppm, found: Vec::new() };
    for (first, _) in from {
        if let Some(arc) = graph.arc(*first) {
            finder.extend(&mut vec![*first], arc, 0);
        }
    }
    let found = finder.found;

    // The linear program has one constraint for each arc, which is one direction of a channel. A
    // payment uses up balance on its arcs, and adds as much to the opposite arcs (`index ^ 1`).
    let arcs: BTreeSet<u32> = found.iter().flat_map(|(route, _)| route).copied().collect();
    let arcs: Vec<u32> = arcs.into_iter().collect();
    let row = |arc: u32| arcs.binary_search(&arc).ok().and_then(|row| u32::try_from(row).ok());
    let uses = |route: &Vec<u32>| {
        let forward = route.iter().filter_map(|arc_index| row(*arc_index)).map(|row| (row, 1.0));
        forward
            .chain(route.iter().filter_map(|arc_index| row(arc_index ^ 1)).map(|row| (row, -1.0)))
            .collect()
    };

    let sendable = network.sendable();
    let limit = |arc: &u32| {
        let end_limit_sat =
            from.iter().chain(to).find(|(end, _)| end == arc).map(|(_, max_sat)| *max_sat);
        let balance_sat = sendable.get(*arc as usize).copied().unwrap_or(0) / 1_000;
        end_limit_sat.unwrap_or(balance_sat) as f64
    };
    let limits: Vec<f64> = arcs.iter().map(limit).collect();

    let packing = Packing {
        values: found.iter().map(|(_, ppm)| VALUE_PPM - *ppm as f64).collect(),
        uses: found.iter().map(|(route, _)| uses(route)).collect(),
    };
    let amounts = packing.solve(&limits).amounts;
    let sat: f64 = amounts.iter().sum();
    let cost: f64 = amounts.iter().zip(&found).map(|(sat, (_, ppm))| sat * *ppm as f64).sum();
    Best { sat, ppm: cost / sat.max(1.0) }
}
