//! Results of the node's other payments: lnd's mission control, or Core Lightning's askrene layers.
//!
//! This data reveals whom the operator pays, so it serves only the node's own circular payments. It
//! changes no bound, trains nothing and is never stored; the node keeps it across restarts.

use super::history::{KEPT_S, Range};
use super::{Beliefs, ChannelDirection, FADE_S, MAX_BOUNDS};
use crate::engine::node::{HopResult, ResultOf};
use crate::search::graph::RoutingGraph;
use debal_types::NodeKey;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Liquidity ranges from the node's payment history, by channel id and direction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Imported(BTreeMap<(u64, bool), Range>);

impl Imported {
    pub(super) fn range(&self, direction: ChannelDirection) -> Option<Range> {
        self.0.get(&(direction.id, direction.back)).copied()
    }

    /// Adds an HTLC result; call in chronological order. The direction's liquidity range is
    /// narrowed if it is recent and consistent with the result, and replaced otherwise.
    fn add(&mut self, direction: ChannelDirection, result: &HopResult, at_s: u64) {
        let sat = result.amount_msat / 1_000;
        let mut range = if result.passed {
            Range { low_sat: sat, high_sat: direction.capacity_sat, at_s }
        } else {
            Range { low_sat: 0, high_sat: sat.max(1), at_s }
        };
        if let Some(earlier) = self.range(direction)
            && at_s < earlier.at_s.saturating_add(FADE_S)
            && earlier.low_sat.max(range.low_sat) < earlier.high_sat.min(range.high_sat)
        {
            range.low_sat = range.low_sat.max(earlier.low_sat);
            range.high_sat = range.high_sat.min(earlier.high_sat);
        }
        self.0.insert((direction.id, direction.back), range);
    }
}

/// The remote channel directions that match each node pair or channel in `results`.
fn directions(
    graph: &RoutingGraph,
    results: &[&HopResult],
) -> HashMap<ResultOf, Vec<ChannelDirection>> {
    let mut found: HashMap<ResultOf, Vec<ChannelDirection>> =
        results.iter().map(|result| (result.of, Vec::new())).collect();
    for (index, arc) in (0..).zip(graph.arcs()) {
        if arc.from == graph.me() || arc.to == graph.me() {
            continue;
        }
        let direction = graph.direction(index, arc);
        let [from, to]: [NodeKey; 2] = [arc.from, arc.to].map(|node| graph.key(node));
        for of in [
            ResultOf::Pair { from, to },
            ResultOf::Channel { id: direction.id, back: direction.back },
        ] {
            if let Some(directions) = found.get_mut(&of) {
                directions.push(direction);
            }
        }
    }
    found
}

impl Beliefs {
    /// Loads the newest [`MAX_BOUNDS`] results of the node's payment history, replacing any earlier
    /// import. They reveal whom the operator pays, so a group's planner must not call this.
    pub fn import(&mut self, graph: &RoutingGraph, results: &[HopResult], now_s: u64) {
        let is_recent = |result: &&HopResult| now_s < result.at_s.saturating_add(KEPT_S);
        let mut results: Vec<&HopResult> = results.iter().filter(is_recent).collect();
        // Newest first. Within one second a failure counts as newer, so it overrides a success.
        results.sort_by_key(|result| std::cmp::Reverse((result.at_s, !result.passed)));
        results.truncate(MAX_BOUNDS);
        let mut imported = Imported::default();
        if !results.is_empty() {
            let directions = directions(graph, &results);
            for result in results.into_iter().rev() {
                let Some(directions) = directions.get(&result.of) else { continue };
                // A result for a node pair does not say which parallel channel was used, so apply a
                // failure to all of them and a success to none.
                for direction in
                    directions.iter().filter(|_| !result.passed || directions.len() == 1)
                {
                    imported.add(*direction, result, result.at_s.min(now_s));
                }
            }
        }
        self.imported = Arc::new(imported);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{BACK, FORWARD};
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
            capacity_sat: FORWARD.capacity_sat,
            ends: ends.map(|end| NodeKey([end; 33])),
            policies: [policy; 2],
        };
        let between = ids.iter().map(|id| edge(*id, [1, 2]));
        RoutingGraph::new(
            NodeKey([0; 33]),
            &between.chain([edge(1, [0, 1]), edge(2, [0, 2])]).collect::<Vec<_>>(),
        )
    }

    fn relative_chance(
        graph: &RoutingGraph,
        results: &[HopResult],
        direction: ChannelDirection,
    ) -> f64 {
        let mut beliefs = Beliefs::default();
        let unknown = beliefs.chance(direction, 200_000, NOW_S);
        beliefs.import(graph, results, NOW_S);
        beliefs.chance(direction, 200_000, NOW_S) / unknown
    }

    #[test]
    fn a_failure_makes_its_direction_unlikely_until_it_ages_or_a_payment_passes() {
        let graph = map(&[FORWARD.id]);
        for of in [PAIR, ResultOf::Channel { id: FORWARD.id, back: false }] {
            let failed = |age_s| HopResult::failed(of, 100_000_000, NOW_S - age_s);
            assert!((relative_chance(&graph, &[failed(0)], FORWARD) - 0.1).abs() < 1e-6);
            assert_eq!(relative_chance(&graph, &[failed(0)], BACK), 1.0);
            assert!((relative_chance(&graph, &[failed(7 * 86_400)], FORWARD) - 0.75).abs() < 1e-6);
            assert_eq!(relative_chance(&graph, &[failed(KEPT_S)], FORWARD), 1.0);
            let small = HopResult::passed(of, 1_000_000, NOW_S);
            assert!(relative_chance(&graph, &[small, failed(60)], FORWARD) < 0.11);
            let large = HopResult::passed(of, 300_000_000, NOW_S);
            assert!(relative_chance(&graph, &[large, failed(60)], FORWARD) > 1.0);
        }
    }

    #[test]
    fn parallel_channels_share_a_failure_but_not_a_success() {
        let graph = map(&[FORWARD.id, 8]);
        let failed = [HopResult::failed(PAIR, 100_000_000, NOW_S)];
        assert!(relative_chance(&graph, &failed, ChannelDirection { id: 8, ..FORWARD }) < 0.11);
        assert_eq!(
            relative_chance(&graph, &[HopResult::passed(PAIR, 300_000_000, NOW_S)], FORWARD),
            1.0
        );
    }

    #[test]
    fn nothing_that_is_stored_depends_on_what_was_imported() {
        let graph = map(&[FORWARD.id]);
        let stored = |results: &[HopResult]| {
            let mut beliefs = Beliefs::default();
            beliefs.import(&graph, results, NOW_S);
            beliefs.estimate(&ModelGraph::new(&graph), Prior::Model, &[], NOW_S);
            beliefs.passed(FORWARD, 200_000, NOW_S);
            beliefs.refused(FORWARD, 400_000, NOW_S + 86_400);
            serde_json::to_string(&Stored::from(&beliefs)).unwrap()
        };
        assert_eq!(stored(&[HopResult::failed(PAIR, 100_000_000, NOW_S)]), stored(&[]));
    }
}
