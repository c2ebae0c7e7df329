//! Stops members, openers and leaders while a ring removes a shortage, and checks that its cycles
//! resume in time (L15).
//!
//! Only the outage loses messages here, so cycles may pause only during a pending HTLC or a
//! suspension.

use super::{EPOCH_MS, MAX_PAUSE_SPACINGS};
use crate::forwarded::group::Seat;
use crate::forwarded::world::{DOWN_MS, MEMBERS, TICK_MS, World, index, key};
use debal_protocol::cycles::refresh::spacing_ms;
use debal_types::NodeKey;
use rand::RngExt;
use std::collections::BTreeSet;

/// The number of outages in one seed. Several fall in the same epoch, so that restarted members
/// have forgotten that epoch's earlier rounds.
const OUTAGES: usize = 6;
/// The chance of a crash, for each agent and tick. It is four times as high between a journal
/// record and its effects.
const CRASH_PER_MILLE: u32 = 20;

/// The member that an outage stops, and when it does so.
#[derive(Clone, Copy)]
enum Victim {
    /// Any member, when the shortage begins or while cycles are removing it.
    Member,
    /// The first group's leader, at the same times.
    Leader,
    /// The opener of a cycle, before its report.
    Opener,
    /// Another party of a cycle in flight.
    Forwarder,
    /// Members that crash at random, possibly between writing a journal record and acting on it.
    Random,
}

const VICTIMS: [Victim; 5] =
    [Victim::Member, Victim::Leader, Victim::Opener, Victim::Forwarder, Victim::Random];

impl World {
    pub(super) fn check_outages(&mut self) {
        self.rings.iter_mut().for_each(|rings| rings.has_outages = true);

        for _ in 0..OUTAGES {
            self.advance_up_to(2 * spacing_ms(EPOCH_MS));
            let victim = VICTIMS[self.rng.random_range(0..VICTIMS.len())];
            self.drain_and_stop(victim);

            self.advance_until(EPOCH_MS, |world| (0..MEMBERS).all(|member| world.is_up(member)));
            self.rings.iter_mut().for_each(|rings| rings.channels.stopped_node = None);
            self.log_event(0, "all members are back");
            self.check_recovery();
        }

        self.rings.iter_mut().for_each(|rings| rings.has_outages = false);
    }

    /// Advances the clock by a random time of at most `limit_ms`.
    fn advance_up_to(&mut self, limit_ms: u64) {
        let span_ms = self.rng.random_range(0..=limit_ms);
        self.advance(span_ms);
    }

    /// Causes a shortage, and stops the victim while the members are removing it.
    fn drain_and_stop(&mut self, victim: Victim) {
        self.drain_rings();
        let spacing_ms = spacing_ms(EPOCH_MS);

        match victim {
            Victim::Member | Victim::Leader => {
                if self.rng.random() {
                    self.advance_up_to(spacing_ms);
                }
                let leader = self.first_leader().filter(|_| matches!(victim, Victim::Leader));
                let member = leader.unwrap_or_else(|| self.rng.random_range(0..MEMBERS));
                self.stop(member, if leader.is_some() { "leader stops" } else { "member stops" });
            }
            Victim::Opener | Victim::Forwarder => {
                let is_opener = matches!(victim, Victim::Opener);
                self.advance_until(2 * spacing_ms, |world| {
                    world.party_in_flight(is_opener).is_some()
                });
                let Some(member) = self.party_in_flight(is_opener) else { return };
                self.advance_up_to(3 * TICK_MS);
                self.stop(member, if is_opener { "opener stops" } else { "forwarder stops" });
            }
            Victim::Random => {
                self.faults.crash = CRASH_PER_MILLE;
                self.advance_up_to(spacing_ms);
                self.faults.crash = 0;
            }
        }
    }

    fn first_leader(&self) -> Option<usize> {
        index(self.memberships.values().next()?.group.leader()?)
    }

    /// The first member that has a cycle in flight, as its opener if `is_opener`, and otherwise as
    /// a forwarder.
    fn party_in_flight(&self, is_opener: bool) -> Option<usize> {
        let mut members = self.agents.iter().map(|agent| &agent.member);
        members
            .position(|member| member.in_flight().any(|attempt| attempt.is_opener() == is_opener))
    }

    /// Stops a member's agent, its node, or both. An agent without its node keeps its state, but
    /// can neither read nor send.
    fn stop(&mut self, member: usize, event: &str) {
        self.log_event(member, event);
        let stops_node = self.rng.random_ratio(1, 3);

        if stops_node {
            self.log_event(member, "node stops");
            self.rings.iter_mut().for_each(|rings| rings.channels.stopped_node = Some(member));
        }
        if !stops_node || self.rng.random() {
            return self.crash(member);
        }

        // Only the node stops, so the agent is cut off but does not restart.
        self.agents[member].down_until_ms = self.now_ms + self.rng.random_range(DOWN_MS);
        let own = self.memberships.iter_mut().filter(|(seat, _)| seat.member == member);
        own.for_each(|(_, membership)| membership.is_connected = false);
    }

    /// Checks that cycles resume after an outage, and then do not pause for too long. If members
    /// may lock only small amounts, the cycles may never catch up with the customers. So the check
    /// does not wait for the shortage to end, but stops at the first cycle after half an epoch.
    fn check_recovery(&mut self) {
        let max_pause_ms = MAX_PAUSE_SPACINGS * spacing_ms(EPOCH_MS);
        let end_ms = self.now_ms + EPOCH_MS / 2;
        let mut last_pending_ms = self.now_ms;

        while let Some(rings) = self.rings.as_ref().filter(|rings| rings.channels.has_shortage()) {
            if !rings.channels.locked.is_empty() {
                last_pending_ms = self.now_ms;
            }
            let idle_since_ms = rings.settled_ms.max(last_pending_ms);

            if self.has_suspension() {
                return self.count("recovery not timed during a suspension");
            }
            if self.now_ms > idle_since_ms + max_pause_ms {
                return self.report_no_progress("cycles have not resumed after an outage");
            }
            if idle_since_ms > end_ms {
                break;
            }
            self.advance(TICK_MS);
        }
        self.count("recovery in time");
    }

    /// The members that are down, as the agents of a ring see them. In the market scenario, the set
    /// is empty.
    pub(in crate::forwarded) fn disconnected_members(&self) -> BTreeSet<NodeKey> {
        let is_down = |member: &usize| self.rings.is_some() && !self.is_up(*member);
        (0..MEMBERS).filter(is_down).map(key).collect()
    }

    /// Tells a ring member's participant which of its peers have an inactive channel with it.
    pub(in crate::forwarded) fn report_offline_peers(&mut self, seat: Seat) {
        let Some(rings) = &self.rings else { return };
        let channels = rings.channels.of_node(seat.member).into_iter();
        let offline = channels.filter(|channel| !channel.online).map(|channel| channel.peer);

        if let Some(membership) = self.memberships.get_mut(&seat) {
            membership.participant.set_offline_peers(offline.collect());
        }
    }
}
