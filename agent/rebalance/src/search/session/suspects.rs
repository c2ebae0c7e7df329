//! Avoids the routes on which an unknown hop has held an HTLC, or has failed one unreadably, which
//! means with an error that does not identify the failing node.
//!
//! Most hops of such a route are sound. So the suspicion is lifted in steps when nothing else
//! remains, as far as the harm of another attempt is bounded.

use super::{RunState, Session};
use crate::search::selection::Choice;
use crate::search::stuck::{MAX_PER_NODE, StuckRoutes};
use std::collections::{BTreeMap, BTreeSet};

/// A node is avoided once it has been on this many routes that failed unreadably.
const UNREADABLE_PER_NODE: u32 = 2;
/// After this many unreadable failures in a row, a target gets no suspected route.
const UNREADABLE_PER_TARGET: u32 = 4;

#[derive(Default)]
pub(super) struct Suspects {
    pub(super) stuck: StuckRoutes,
    /// The source channels that are used only after all others.
    sources: BTreeSet<u32>,
    /// The remote channels of the routes that failed unreadably.
    channels: BTreeSet<u32>,
    /// By node: the unreadable failures since it last forwarded a payment.
    unreadable: BTreeMap<u32, u32>,
    /// The target channels that have no other route, and so may use the intermediate nodes of other
    /// targets' stuck payments.
    pub(super) last_resort: BTreeSet<u32>,
}

impl Session<'_> {
    /// Derives the restrictions anew from the stuck payments and cycles.
    pub(super) fn update_stuck_routes(&mut self) {
        let RunState { graph, goal, .. } = &self.state;
        let stuck =
            StuckRoutes::new(graph, self.journal.stuck_routes().chain(&self.rules.stuck_cycles));

        let is_suspected =
            |arc: &u32| graph.arc(*arc).is_some_and(|arc| stuck.first_peers.contains(&arc.to));
        self.suspects
            .sources
            .extend(goal.from.iter().map(|source| source.arc).filter(is_suspected));
        self.suspects.last_resort.clear();
        self.suspects.stuck = stuck;
        self.needs_search = true;
    }

    /// The channel directions that a route search must leave out.
    pub(super) fn excluded(&self, is_last_resort: bool) -> BTreeSet<u32> {
        let Suspects { stuck, sources, channels, .. } = &self.suspects;

        let mut excluded = self.state.barred.clone();
        excluded.extend(stuck.barred.iter().chain(sources).chain(channels));
        if !is_last_resort {
            excluded.extend(&stuck.suspected);
        }
        excluded
    }

    /// The nodes of a route in order, without our own.
    pub(super) fn nodes_of(&self, choice: &Choice) -> Vec<u32> {
        choice
            .arcs
            .iter()
            .skip(1)
            .filter_map(|arc_index| Some(self.state.graph.arc(*arc_index)?.from))
            .collect()
    }

    /// Whether every node of a route may get another HTLC beside the pending ones.
    pub(super) fn has_free_slots(&self, choice: &Choice) -> bool {
        self.nodes_of(choice).iter().all(|node| {
            let in_flight =
                self.in_flight_nodes.values().filter(|nodes| nodes.contains(node)).count();
            in_flight + self.suspects.stuck.count_through(*node) < MAX_PER_NODE
        })
    }

    /// Suspects the remote channels of a route that has failed unreadably.
    pub(super) fn suspect_route(&mut self, choice: &Choice) {
        let [source, remote @ .., _] = choice.arcs.as_slice() else { return };
        self.rejected_routes.insert(choice.arcs.clone());
        self.suspects.channels.extend(remote);

        for (index, node) in self.nodes_of(choice).into_iter().take(remote.len()).enumerate() {
            let failures = self.suspects.unreadable.entry(node).or_default();
            *failures += 1;
            if *failures < UNREADABLE_PER_NODE {
                continue;
            }

            if index == 0 {
                self.suspects.sources.insert(*source);
            } else {
                self.suspects.channels.extend(self.state.graph.entering(node));
            }
        }
    }

    /// Clears the nodes of a settled payment of earlier unreadable failures.
    pub(super) fn clear_route(&mut self, choice: &Choice) {
        for node in self.nodes_of(choice) {
            self.suspects.unreadable.remove(&node);
        }
    }

    /// Allows the next kind of suspected route again: first the suspected source channels, then the
    /// remote channels of unreadable failures, and last the intermediate nodes of stuck payments.
    /// Returns false if nothing is left to allow.
    pub(super) fn lift_suspicion(&mut self) -> bool {
        let may_retry = |target: &u32| self.unreadable_failures(*target) < UNREADABLE_PER_TARGET;
        if self.active_targets.iter().any(may_retry) {
            for suspects in [&mut self.suspects.sources, &mut self.suspects.channels] {
                if !std::mem::take(suspects).is_empty() {
                    return true;
                }
            }
        }

        let Suspects { stuck, last_resort, .. } = &mut self.suspects;
        let has_no_other_route = |target: &&u32| {
            let peer = self.state.graph.arc(**target).map(|arc| arc.from);
            !stuck.suspected.is_empty()
                && peer.is_some_and(|peer| !stuck.last_peers.contains(&peer))
                && self.progress.get(*target).is_none_or(|progress| progress.sat == 0)
        };
        let before = last_resort.len();
        last_resort.extend(self.active_targets.iter().filter(has_no_other_route));
        last_resort.len() > before
    }
}
