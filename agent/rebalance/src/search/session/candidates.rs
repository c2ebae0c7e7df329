//! Selects the target channels of a run, and decides when to search for routes to them.
//!
//! A target must be abandoned only after a search that used all results so far.

use super::{RunState, Session};
use crate::engine::Outcome;
use crate::engine::node::FailureReason;
use crate::search::estimator::Beliefs;
use crate::search::routes::{Query, Route, find};
use crate::search::selection::{Choice, EndChannel};
use std::collections::{BTreeMap, BTreeSet};

/// The most target channels rebalanced together; the work per HTLC is quadratic in their number.
const MAX_TARGETS: usize = 8;

/// The terms that the targets of one route search have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SearchTerms {
    max_ppm: u64,
    /// Whether the targets have no other route, and so may use the intermediate nodes of other
    /// targets' stuck payments.
    is_last_resort: bool,
}

impl Session<'_> {
    /// Repeats the route search if the candidate routes are stale.
    pub(super) fn refresh_routes(&mut self) {
        if !std::mem::take(&mut self.needs_search) {
            return;
        }
        self.is_search_current = true;
        self.affected_routes = 0;

        let targets = self.targets();
        self.active_targets = targets.iter().map(|end| end.arc).collect();
        self.routes = self.search(&self.state.beliefs, &targets);
        // Search again without other members' liquidity reports, which may be false.
        if let Some(beliefs) = self.state.beliefs.without_reports() {
            self.unaided_routes = self.search(&beliefs, &targets);
        }
    }

    /// Finds the routes to the active targets that are within their fee limits.
    fn search(&self, beliefs: &Beliefs, targets: &[EndChannel]) -> Vec<Route> {
        let goal = &self.state.goal;
        let is_usable =
            |end: &&EndChannel| end.max_sat > 0 && !self.state.barred.contains(&end.arc);
        let largest_sat =
            |ends: &[EndChannel]| ends.iter().map(|end| end.max_sat).max().unwrap_or(0);
        let whole_sat = largest_sat(&goal.from).min(largest_sat(targets)).min(goal.max_sat).max(1);
        let mut routes: BTreeMap<Vec<u32>, Route> = BTreeMap::new();

        // Targets with the same terms share one search.
        let mut by_terms: BTreeMap<SearchTerms, Vec<u32>> = BTreeMap::new();
        for target in &self.active_targets {
            let max_ppm = self.rules.fees.of_target(*target, goal.max_ppm);
            let is_last_resort = self.suspects.last_resort.contains(target);
            by_terms.entry(SearchTerms { max_ppm, is_last_resort }).or_default().push(*target);
        }

        // The best routes depend on the amount, so search at a small, a medium and the whole one.
        let small_sat = goal.min_sat.min(whole_sat);
        let medium_sat = small_sat.saturating_mul(whole_sat).isqrt().max(whole_sat / 8);
        for sat in BTreeSet::from([small_sat, medium_sat, whole_sat]) {
            let from = goal.from.iter().filter(is_usable).filter(|end| end.max_sat >= sat / 2);
            let from: Vec<u32> = from.map(|end| end.arc).collect();
            for (terms, to) in &by_terms {
                let query = Query {
                    from: &from,
                    to,
                    max_ppm: terms.max_ppm,
                    sat: sat.max(1),
                    barred: &self.excluded(terms.is_last_resort),
                    now_s: self.now_s(),
                };
                for route in find(&self.state.graph, beliefs, &query) {
                    let known = routes.entry(route.arcs.clone()).or_insert_with(|| route.clone());
                    known.rank = known.rank.min(route.rank);
                    known.milli_ppm = known.milli_ppm.min(route.milli_ppm);
                }
            }
        }

        routes.retain(|arcs, route| {
            let limit = self.rules.fees.of_route(arcs, goal.max_ppm);
            limit.is_some_and(|ppm| route.milli_ppm <= ppm.saturating_mul(1_000))
        });
        let routes =
            routes.into_values().filter(|route| !self.rejected_routes.contains(&route.arcs));
        let mut routes: Vec<Route> = routes.collect();
        // Put each target channel's best routes first, so that truncation keeps some for each.
        routes.sort_by_key(|route| (route.rank, route.milli_ppm));
        routes
    }

    /// Relaxes one restriction after a search has found no payment. It first allows amounts that
    /// also fit a channel parallel to a target channel. It then ends the retries with smaller
    /// parts, then allows the routes that were avoided after stuck payments or unreadable failures,
    /// and last moves to the next batch of targets. Returns false if nothing is left to try.
    pub(super) fn widen(&mut self) -> bool {
        // Allow small payments only as a last resort: the peer may forward them over a channel
        // parallel to the target channel, and we then fail them back.
        let open = self.state.goal.to.iter_mut().filter(|end| end.max_sat > 0);
        let open = open.filter(|end| self.active_targets.contains(&end.arc));
        // This clears every such target's minimum, and tests whether any had one.
        if open.map(|end| std::mem::take(&mut end.min_sat)).max().unwrap_or(0) > 0 {
            return true;
        }
        if self.end_all_retries() || self.lift_suspicion() {
            return true;
        }

        self.given_up.extend(std::mem::take(&mut self.active_targets));
        !self.targets().is_empty()
    }

    /// The next batch of target channels, lowest last-hop fee rate first.
    fn targets(&self) -> Vec<EndChannel> {
        let RunState { graph, goal, barred, .. } = &self.state;
        let is_open = |end: &EndChannel| {
            end.max_sat > 0 && !barred.contains(&end.arc) && !self.given_up.contains(&end.arc)
        };
        let mut ends: Vec<EndChannel> = goal.to.iter().copied().filter(is_open).collect();

        // A peer to which a payment is stuck comes last, as it may hold the next one too.
        let stuck_peers = &self.suspects.stuck.last_peers;
        let is_clear = |end: &EndChannel| {
            graph.arc(end.arc).is_none_or(|arc| !stuck_peers.contains(&arc.from))
        };
        if ends.iter().any(is_clear) {
            ends.retain(is_clear);
        }

        ends.sort_by_key(|end| graph.arc(end.arc).map(|arc| arc.policy.ppm));
        ends.truncate(if goal.max_sat == 0 { 0 } else { MAX_TARGETS });
        ends
    }

    /// Marks the candidate routes as stale once payment results have affected about half of them.
    /// Searching again after every result would take too much CPU time.
    pub(super) fn update_staleness(&mut self, choice: &Choice, outcome: &Outcome) {
        // The direction whose liquidity has changed; `None` if any route may be affected.
        let affected = match outcome {
            Outcome::Failed { at, why: FailureReason::Balance } => choice.arcs.get(*at),
            Outcome::Paid(_) => choice.arcs.first(),
            _ => None,
        };
        let is_affected =
            |route: &&Route| affected.is_none_or(|arc_index| route.arcs.contains(arc_index));
        self.affected_routes =
            self.affected_routes.saturating_add(self.routes.iter().filter(is_affected).count());
        self.needs_search |= self.affected_routes >= self.routes.len().div_ceil(2);
    }
}
