//! Bounds the HTLCs that a run sends to a peer that fails them.
//!
//! A refusal is a peer's failure of an HTLC on its channel with us. It does not tell whether the
//! amount, the previous node or the moment was wrong. The run first tries smaller parts (payments),
//! and then each other route to that peer once.

use super::Session;
use crate::engine::Outcome;
use crate::search::graph::Policy;
use crate::search::report::{Cause, PeerFailures};
use crate::search::selection::Choice;
use debal_liquidity::backoff::{SOURCE_HTLCS, TARGET_HTLCS};
use std::collections::{BTreeMap, BTreeSet};

/// The divisor of the refused amount for each retry. The last retry is the minimum payment.
const RETRY_DIVISORS: [u64; 3] = [2, 4, u64::MAX];
/// A lowered part size doubles after this many settled parts.
const PARTS_BEFORE_GROWTH: u32 = 2;
/// An automatic run gives up a source after this many failures, if the last is unreadable (it does
/// not identify the failing node). Such failures count against the target too, which must keep
/// enough of its `TARGET_HTLCS` for other sources.
const UNREADABLE_HTLCS: u32 = 3;

/// A lowered maximum HTLC on one of our channels.
#[derive(Clone, Copy)]
struct PartLimit {
    sat: u64,
    advertised_msat: u64,
    settled_parts: u32,
}

/// The failures at one source or target channel since its peer last forwarded.
#[derive(Default)]
pub(super) struct ChannelFailures {
    peer: PeerFailures,
    refusals: u32,
    unreadable: u32,
    /// The last refused amount.
    refused_sat: u64,
    /// The refused routes that are still being retried with smaller parts.
    retried_routes: BTreeSet<Vec<u32>>,
    /// Whether the retries with smaller parts have ended, so that further refusals get none.
    has_tried_sizes: bool,
    part_limit: Option<PartLimit>,
}

impl Session<'_> {
    /// Counts a payment's outcome for both its peers, and bars one that fails too many.
    pub(super) fn count_peer_failures(&mut self, choice: &Choice, outcome: &Outcome) {
        let &[source, .., target] = choice.arcs.as_slice() else { return };
        let last_hop = choice.arcs.len() - 1;
        let source_limit = self.source_limit(source).unwrap_or(u32::MAX);

        match outcome {
            Outcome::Paid(_) => {
                for arc in [source, target] {
                    self.note_forward(arc);
                    self.raise_part_limit(arc);
                }
            }
            // An unreadable failure may come from either peer, so it counts against both.
            Outcome::Failed { why, .. } if why.is_unreadable() => {
                self.failures.entry(target).or_default().unreadable += 1;
                let limit = self.source_limit(source).map(|limit| limit.min(UNREADABLE_HTLCS));
                self.note_failure(source, limit.unwrap_or(u32::MAX));
                self.note_failure(target, TARGET_HTLCS);
            }
            // The source's peer failed it, on our channel or on its own next hop.
            Outcome::Failed { at, .. } if *at < last_hop.min(2) => {
                self.note_failure(source, source_limit);
            }
            // A node in between failed it.
            Outcome::Failed { at, .. } if *at < last_hop => self.note_forward(source),
            Outcome::Failed { .. } | Outcome::Refused(_) => {
                self.note_forward(source);
                self.note_failure(target, TARGET_HTLCS);
            }
            // A stuck HTLC counts too, or a peer could escape the limit by delaying each failure.
            Outcome::Stuck => self.note_failure(target, TARGET_HTLCS),
            Outcome::NotSent(_) => {}
        }
    }

    /// The failures in a row that a source's peer may have; `None` if unlimited. A peer that has
    /// forwarded in this run gets the full [`SOURCE_HTLCS`].
    fn source_limit(&self, arc: u32) -> Option<u32> {
        let has_forwarded = self.failures.get(&arc).is_some_and(|known| known.peer.has_forwarded);
        self.rules
            .source_failure_limit
            .map(|limit| if has_forwarded { SOURCE_HTLCS } else { limit })
    }

    /// Resets a channel's failures, because its peer has forwarded an HTLC.
    fn note_forward(&mut self, arc: u32) {
        let failures = self.failures.entry(arc).or_default();
        *failures = ChannelFailures {
            peer: PeerFailures { has_forwarded: true, ..PeerFailures::default() },
            part_limit: failures.part_limit,
            ..ChannelFailures::default()
        };
    }

    /// Counts a failure at a channel's peer, and bars the channel once there are `limit`.
    fn note_failure(&mut self, arc: u32, limit: u32) {
        let failures = &mut self.failures.entry(arc).or_default().peer;
        failures.htlcs += 1;
        if failures.htlcs >= limit {
            self.state.barred.insert(arc);
            self.needs_search = true;
        }
    }

    /// Whether a payment must wait for those in flight, because one of its peers is failing HTLCs.
    pub(super) fn awaits_failing_peer(&self, choice: &Choice) -> bool {
        let &[source, .., target] = choice.arcs.as_slice() else { return false };
        let failed = |arc: u32| self.failures.get(&arc).map_or(0, |failures| failures.peer.htlcs);

        let in_flight = u32::try_from(self.in_flight.len()).unwrap_or(u32::MAX);
        let source_limit = self.source_limit(source).unwrap_or(u32::MAX);
        in_flight > 0
            && (failed(target) > 0 || failed(source).saturating_add(in_flight) >= source_limit)
    }

    /// Handles a refusal on our channel `arc`, by a smaller part or by another route.
    pub(super) fn note_refusal(&mut self, choice: &Choice, arc: u32, may_be_too_large: bool) {
        let min_sat = self.state.goal.min_sat;
        let failures = self.failures.entry(arc).or_default();

        // Even a part of the minimum size gets one retry, as the refusal may be momentary.
        let can_retry = may_be_too_large
            && !failures.has_tried_sizes
            && (choice.sat > min_sat || failures.refusals == 0);
        let divisor = RETRY_DIVISORS.get(failures.refusals as usize).filter(|_| can_retry);
        failures.refusals += 1;
        failures.refused_sat = choice.sat;
        failures.retried_routes.insert(choice.arcs.clone());

        match divisor {
            Some(divisor) => self.set_part_limit(arc, Some((choice.sat / divisor).max(min_sat))),
            None => self.end_retries(arc),
        }
        self.needs_pause = true;
        // A customer may have taken the balance, and then the peer is not at fault.
        self.needs_reading = true;
    }

    /// Forgets the refusals on a channel if its present liquidity explains the last one.
    pub(super) fn excuse_refusals(&mut self, arc: u32, liquidity_sat: u64) {
        if self.failures.get(&arc).is_some_and(|failures| failures.refused_sat > liquidity_sat) {
            self.set_part_limit(arc, None);
            self.failures.remove(&arc);
        }
    }

    /// Ends the retries with smaller parts on all channels, when no smaller part is worth sending.
    /// Returns whether any were under way.
    pub(super) fn end_all_retries(&mut self) -> bool {
        let retried =
            self.failures.iter().filter(|(_, failures)| !failures.retried_routes.is_empty());
        let arcs: Vec<u32> = retried.map(|(arc, _)| *arc).collect();

        for arc in &arcs {
            self.end_retries(*arc);
        }
        !arcs.is_empty()
    }

    /// Bars the routes that were refused on our channel `arc`, and restores its part size.
    fn end_retries(&mut self, arc: u32) {
        self.set_part_limit(arc, None);
        self.needs_search = true;

        let graph = &self.state.graph;
        let failures = self.failures.entry(arc).or_default();
        failures.has_tried_sizes = true;

        for route in std::mem::take(&mut failures.retried_routes) {
            match *route.as_slice() {
                // A source's peer has refused us, so the channel is of no use in this run.
                [source, ..] if source == arc => _ = self.state.barred.insert(source),
                // A target's peer may refuse only HTLCs from the previous node, so avoid that.
                [_, .., into_peer, _] => {
                    let Some(hop) = graph.arc(into_peer) else { continue };
                    self.state.barred.extend(graph.arcs_between(hop.from, hop.to));
                    failures.peer.previous_nodes.insert(graph.key(hop.from));
                }
                // The hop into the peer is our source channel, which other targets may need.
                _ => _ = self.rejected_routes.insert(route),
            }
        }
    }

    /// Counts a settled part, and doubles a lowered part size after [`PARTS_BEFORE_GROWTH`].
    fn raise_part_limit(&mut self, arc: u32) {
        let Some(limit) = &mut self.failures.entry(arc).or_default().part_limit else { return };

        limit.settled_parts += 1;
        if limit.settled_parts >= PARTS_BEFORE_GROWTH {
            let doubled_sat = limit.sat.saturating_mul(2);
            self.set_part_limit(arc, Some(doubled_sat));
        }
    }

    /// Lowers a channel's maximum HTLC in the run's graph to fit parts of `sat`, or restores it.
    fn set_part_limit(&mut self, arc: u32, sat: Option<u64>) {
        let Some(policy) = self.state.graph.arc(arc).map(|arc| arc.policy) else { return };
        let part_limit = &mut self.failures.entry(arc).or_default().part_limit;

        let advertised_msat = part_limit.map_or(policy.max_msat, |limit| limit.advertised_msat);
        *part_limit = sat.map(|sat| PartLimit { sat, advertised_msat, settled_parts: 0 });

        // The search leaves 1 % of a maximum HTLC for fees.
        let max_msat = sat.map_or(u64::MAX, |sat| sat.saturating_mul(1_010)).min(advertised_msat);
        self.needs_search |= self.state.graph.correct(arc, Policy { max_msat, ..policy });
    }

    pub(super) fn unreadable_failures(&self, target: u32) -> u32 {
        self.failures.get(&target).map_or(0, |failures| failures.unreadable)
    }

    /// For each source or target channel that has one, the reason why it may have moved less than
    /// was requested.
    pub(crate) fn causes(&self) -> BTreeMap<u32, Cause> {
        let cause = |(arc, failures): (&u32, &ChannelFailures)| {
            let htlcs = failures.peer.htlcs;
            let cause = match (failures.refusals, failures.unreadable) {
                (0, 0) => None,
                (0, _) => Some(Cause::Unreadable),
                _ => Some(Cause::Refused { htlcs }),
            };
            Some((*arc, cause?))
        };

        let mut causes: BTreeMap<u32, Cause> = self.failures.iter().filter_map(cause).collect();
        causes.extend(self.superseded_channels());
        causes
    }

    /// The failures at the run's peers, by the short channel id of the source or target.
    pub(crate) fn peer_failures(&self) -> BTreeMap<u64, PeerFailures> {
        let by_channel = |(arc, failures): (&u32, &ChannelFailures)| {
            Some((self.state.graph.arc(*arc)?.id, failures.peer.clone()))
        };
        self.failures.iter().filter_map(by_channel).collect()
    }
}
