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

struct Listing<'a> {
    map: &'a RoutingGraph,
    ends: &'a [u32],
    max_ppm: i64,
    found: Vec<(Vec<u32>, i64)>,
}

impl Listing<'_> {
    fn follow(&mut self, path: &mut Vec<u32>, last: &Arc, ppm: i64) {
        for (number, arc) in (0u32..).zip(self.map.arcs()) {
            let fee_ppm = i64::try_from(arc.policy.ppm).unwrap_or(i64::MAX);
            let ppm = ppm.saturating_add(fee_ppm.saturating_add(last.inbound.1).max(0));
            if arc.from != last.to || arc.id == last.id || ppm > self.max_ppm {
                continue;
            }
            let seen = |way: &u32| self.map.arc(*way).is_some_and(|way| way.to == arc.to);
            path.push(number);
            if arc.to == self.map.me() {
                if self.ends.contains(&number) {
                    self.found.push((path.clone(), ppm));
                }
            } else if path.len() < MAX_HOPS && !path.iter().rev().skip(1).any(seen) {
                self.follow(path, arc, ppm);
            }
            path.pop();
        }
    }
}

/// Computes the largest possible rebalance and its lowest cost, knowing every balance. `from` and
/// `to` list the source and target channel directions, each with its maximum amount in sat.
#[must_use]
pub fn best(network: &Network, from: &[(u32, u64)], to: &[(u32, u64)], max_ppm: u64) -> Best {
    let map = network.map();
    let ends: Vec<u32> = to.iter().map(|(arc, _)| *arc).collect();
    let max_ppm = i64::try_from(max_ppm).unwrap_or(i64::MAX);
    let mut listing = Listing { map, ends: &ends, max_ppm, found: Vec::new() };
    for (first, _) in from {
        if let Some(arc) = map.arc(*first) {
            listing.follow(&mut vec![*first], arc, 0);
        }
    }
    let found = listing.found;
    let arcs: BTreeSet<u32> = found.iter().flat_map(|(ways, _)| ways).copied().collect();
    let arcs: Vec<u32> = arcs.into_iter().collect();
    let row = |arc: u32| arcs.binary_search(&arc).ok().and_then(|at| u32::try_from(at).ok());
    let uses = |ways: &Vec<u32>| {
        let there = ways.iter().filter_map(|way| row(*way)).map(|at| (at, 1.0));
        there.chain(ways.iter().filter_map(|way| row(way ^ 1)).map(|at| (at, -1.0))).collect()
    };
    let sendable = network.sendable();
    let limit = |arc: &u32| {
        let end = from.iter().chain(to).find(|(end, _)| end == arc).map(|(_, most)| *most);
        let carries = sendable.get(*arc as usize).copied().unwrap_or(0) / 1_000;
        end.unwrap_or(carries) as f64
    };
    let limits: Vec<f64> = arcs.iter().map(limit).collect();
    let packing = Packing {
        values: found.iter().map(|(_, ppm)| VALUE_PPM - *ppm as f64).collect(),
        uses: found.iter().map(|(ways, _)| uses(ways)).collect(),
    };
    let amounts = packing.solve(&limits).amounts;
    let sat: f64 = amounts.iter().sum();
    let cost: f64 = amounts.iter().zip(&found).map(|(sat, (_, ppm))| sat * *ppm as f64).sum();
    Best { sat, ppm: cost / sat.max(1.0) }
}
