//! Keeps cycles away from the routes of stuck payments and cycles (F8).
//!
//! The routes of our own stuck payments and cycles are avoided just as in our own circular
//! payments. A stuck cycle that another member opened weighs less, because that member could be
//! holding it itself, or reporting it falsely. It rules out only the hop into the opener's last
//! peer, and all channels into the non-parties between its first and last peer.
//!
//! In both cases, a channel between two trusted members stays usable if the stuck route also passed
//! an untrusted node.

use crate::group::CyclePlanner;
use crate::group::failures::REPORTED_S;
use crate::search::stuck::{PendingRoute, StuckRoutes};
use debal_protocol::cycles::{Attempt, Cycle, Outcome};
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
struct ReportedCycle {
    cycle: Cycle,
    until_s: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct StuckPayments {
    /// The node's own circular payments, from its journal.
    pub(crate) payments: Vec<PendingRoute>,
    /// The cycles whose HTLC is pending at our node.
    cycles: Vec<Attempt>,
    reported: Vec<ReportedCycle>,
    /// The node itself, and the members that it trusts.
    trusted: BTreeSet<NodeKey>,
}

impl StuckPayments {
    pub(crate) fn note_outcome(&mut self, cycle: &Cycle, outcome: &Outcome, now_s: u64) {
        self.reported.retain(|reported| reported.cycle != *cycle && now_s < reported.until_s);
        if *outcome == Outcome::Stuck {
            let until_s = now_s.saturating_add(REPORTED_S);
            self.reported.push(ReportedCycle { cycle: cycle.clone(), until_s });
        }
    }
}

/// The part of a planned cycle that would repeat a stuck payment of its opener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StuckHop {
    /// A channel to a node that is no party, around which the leader can plan.
    ToOutsider(ChannelId),
    /// A channel to one of the cycle's parties.
    ToParty,
}

impl CyclePlanner {
    /// Replaces the stuck cycles in which the node is a party.
    pub fn set_stuck_cycles(&mut self, cycles: Vec<Attempt>) {
        self.stuck.cycles = cycles;
    }

    /// Replaces the members that the operator trusts.
    pub fn set_trusted(&mut self, members: BTreeSet<NodeKey>) {
        self.stuck.trusted = members.into_iter().chain([self.me]).collect();
    }

    /// The reason not to open a cycle while one of our payments is stuck, if there is one.
    pub(crate) fn stuck_hop(&self, cycle: &Cycle) -> Option<StuckHop> {
        let stuck = self.own_stuck_routes();
        let arc = self.arcs(cycle).ok()?.into_iter().find(|arc| stuck.avoids(*arc))?;

        Some(match cycle.party(self.network.sender(arc ^ 1)) {
            Some(_) => StuckHop::ToParty,
            None => StuckHop::ToOutsider(ChannelId(self.network.arc(arc).id)),
        })
    }

    fn own_stuck_routes(&self) -> StuckRoutes {
        let graph = &self.network.graph;
        let opened = self.stuck.cycles.iter().filter(|attempt| attempt.is_opener());
        let cycles: Vec<PendingRoute> =
            opened.map(|attempt| PendingRoute::of_cycle(graph, attempt)).collect();
        let routes: Vec<&PendingRoute> = self.stuck.payments.iter().chain(&cycles).collect();
        StuckRoutes::among(graph, &routes, &self.stuck.trusted)
    }

    /// The arcs that our plans leave out.
    pub(crate) fn stuck_arcs(&self, now_s: u64) -> BTreeSet<u32> {
        let mut avoided: BTreeSet<u32> = self.own_stuck_routes().avoided().collect();

        let forwarded = self.stuck.cycles.iter().filter(|attempt| !attempt.is_opener());
        let reported = self.stuck.reported.iter().filter(|reported| now_s < reported.until_s);
        let others =
            forwarded.map(|attempt| &attempt.cycle).chain(reported.map(|reported| &reported.cycle));

        let is_inside = |arc: &u32| {
            let ends = [*arc, *arc ^ 1].map(|arc| self.network.sender(arc));
            ends.iter().all(|end| self.stuck.trusted.contains(end))
        };
        for cycle in others {
            let arcs = self.arcs(cycle).unwrap_or_default();
            let [_, between @ .., into_last_peer, _] = arcs.as_slice() else { continue };

            let to_others =
                between.iter().filter(|arc| cycle.party(self.network.sender(*arc ^ 1)).is_none());
            let suspects =
                to_others.flat_map(|arc| self.network.graph.entering(self.network.arc(*arc).to));
            let is_all_inside = arcs.iter().all(is_inside);
            avoided.extend(
                suspects.chain([into_last_peer]).filter(|arc| is_all_inside || !is_inside(arc)),
            );
        }
        avoided
    }
}
