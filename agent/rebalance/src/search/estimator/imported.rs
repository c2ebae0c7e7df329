//! Results of the node's other payments: lnd's mission control, or Core Lightning's askrene layers.
//!
//! This data reveals whom the operator pays, so it serves only the node's own circular payments. It
//! changes no bound, trains nothing and is never stored; the node keeps it across restarts.

use super::history::{KEPT_S, Range};
use super::{Beliefs, FADE_S, MAX_BOUNDS, Way};
use crate::engine::node::{HopResult, ResultOf};
use crate::search::graph::RoutingGraph;
use debal_types::NodeKey;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Liquidity ranges from the node's payment history, by channel id and direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Imported(BTreeMap<(u64, bool), Range>);

impl Imported {
    pub(super) fn range(&self, way: Way) -> Option<Range> {
        self.0.get(&(way.id, way.back)).copied()
    }

    /// Adds an HTLC result; call in chronological order. The direction's liquidity range is
    /// narrowed if it is recent and consistent with the result, and replaced otherwise.
    fn add(&mut self, way: Way, result: &HopResult, at_s: u64) {
        let sat = result.amount_msat / 1_000;
        let mut range = if result.passed {
            Range { low_sat: sat, high_sat: way.capacity_sat, at_s }
        } else {
            Range { low_sat: 0, high_sat: sat.max(1), at_s }
        };
        if let Some(earlier) = self.range(way)
            && at_s < earlier.at_s.saturating_add(FADE_S)
            && earlier.low_sat.max(range.low_sat) < earlier.high_sat.min(range.high_sat)
        {
            range.low_sat = range.low_sat.max(earlier.low_sat);
            range.high_sat = range.high_sat.min(earlier.high_sat);
        }
        self.0.insert((way.id, way.back), range);
    }
}

/// The remote channel directions that match each node pair or channel in `results`.
fn directions(map: &RoutingGraph, results: &[&HopResult]) -> HashMap<ResultOf, Vec<Way>> {
    let mut found: HashMap<ResultOf, Vec<Way>> =
        results.iter().map(|result| (result.of, Vec::new())).collect();
    for (number, arc) in (0..).zip(map.arcs()) {
        if arc.from == map.me() || arc.to == map.me() {
            continue;
        }
        let way = map.way(number, arc);
        let [from, to]: [NodeKey; 2] = [arc.from, arc.to].map(|node| map.key(node));
        for of in [ResultOf::Pair { from, to }, ResultOf::Channel { id: way.id, back: way.back }] {
            if let Some(ways) = found.get_mut(&of) {
                ways.push(way);
            }
        }
    }
    found
}

impl Beliefs {
    /// Loads the newest [`MAX_BOUNDS`] results of the node's payment history, replacing any earlier
    /// import. They reveal whom the operator pays, so a group's planner must not call this.
    pub fn import(&mut self, map: &RoutingGraph, results: &[HopResult], now_s: u64) {
        let is_recent = |result: &&HopResult| now_s < result.at_s.saturating_add(KEPT_S);
        let mut results: Vec<&HopResult> = results.iter().filter(is_recent).collect();
        // Newest first. Within one second a failure counts as newer, so it overrides a success.
        results.sort_by_key(|result| std::cmp::Reverse((result.at_s, !result.passed)));
        results.truncate(MAX_BOUNDS);
        let mut imported = Imported::default();
        if !results.is_empty() {
            let directions = directions(map, &results);
            for result in results.into_iter().rev() {
                let Some(ways) = directions.get(&result.of) else { continue };
                // A result for a node pair does not say which parallel channel was used, so apply a
                // failure to all of them and a success to none.
                for way in ways.iter().filter(|_| !result.passed || ways.len() == 1) {
                    imported.add(*way, result, result.at_s.min(now_s));
                }
            }
        }
        self.imported = Arc::new(imported);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{BACK, WAY};
    use super::super::{ModelGraph, Prior, Stored};
    use super::*;
    use crate::search::graph::{Edge, Policy};

    const NOW_S: u64 = 10_000_000;
    const PAIR: ResultOf = ResultOf::Pair { from: NodeKey([1; 33]), to: NodeKey([2; 33]) };

    /// A triangle of our node 0 and the nodes 1 and 2, with these channels between the two.
    fn map(ids: &[u64]) -> RoutingGraph {
        let policy = Some(Policy { max_msat: 990_000_000, ..Policy::default() });
        let edge = |id, ends: [u8; 2]| Edge {
            id,
            capacity_sat: WAY.capacity_sat,
            ends: ends.map(|end| NodeKey([end; 33])),
            policies: [policy; 2],
        };
        let between = ids.iter().map(|id| edge(*id, [1, 2]));
        RoutingGraph::new(
            NodeKey([0; 33]),
            &between.chain([edge(1, [0, 1]), edge(2, [0, 2])]).collect::<Vec<_>>(),
        )
    }

    fn relative_chance(map: &RoutingGraph, results: &[HopResult], way: Way) -> f64 {
        let mut beliefs = Beliefs::default();
        let unknown = beliefs.chance(way, 200_000, NOW_S);
        beliefs.import(map, results, NOW_S);
        beliefs.chance(way, 200_000, NOW_S) / unknown
    }

    #[test]
    fn a_failure_makes_its_direction_unlikely_until_it_ages_or_a_payment_passes() {
        let map = map(&[WAY.id]);
        for of in [PAIR, ResultOf::Channel { id: WAY.id, back: false }] {
            let failed = |age_s| HopResult::failed(of, 100_000_000, NOW_S - age_s);
            assert!((relative_chance(&map, &[failed(0)], WAY) - 0.1).abs() < 1e-6);
            assert_eq!(relative_chance(&map, &[failed(0)], BACK), 1.0);
            assert!((relative_chance(&map, &[failed(7 * 86_400)], WAY) - 0.75).abs() < 1e-6);
            assert_eq!(relative_chance(&map, &[failed(KEPT_S)], WAY), 1.0);
            let small = HopResult::passed(of, 1_000_000, NOW_S);
            assert!(relative_chance(&map, &[small, failed(60)], WAY) < 0.11);
            let large = HopResult::passed(of, 300_000_000, NOW_S);
            assert!(relative_chance(&map, &[large, failed(60)], WAY) > 1.0);
        }
    }

    #[test]
    fn parallel_channels_share_a_failure_but_not_a_success() {
        let map = map(&[WAY.id, 8]);
        let failed = [HopResult::failed(PAIR, 100_000_000, NOW_S)];
        assert!(relative_chance(&map, &failed, Way { id: 8, ..WAY }) < 0.11);
        assert_eq!(relative_chance(&map, &[HopResult::passed(PAIR, 300_000_000, NOW_S)], WAY), 1.0);
    }

    #[test]
    fn nothing_that_is_stored_depends_on_what_was_imported() {
        let map = map(&[WAY.id]);
        let stored = |results: &[HopResult]| {
            let mut beliefs = Beliefs::default();
            beliefs.import(&map, results, NOW_S);
            beliefs.estimate(&ModelGraph::new(&map), Prior::Model, &[], NOW_S);
            beliefs.passed(WAY, 200_000, NOW_S);
            beliefs.refused(WAY, 400_000, NOW_S + 86_400);
            serde_json::to_string(&Stored::from(&beliefs)).unwrap()
        };
        assert_eq!(stored(&[HopResult::failed(PAIR, 100_000_000, NOW_S)]), stored(&[]));
    }
}
