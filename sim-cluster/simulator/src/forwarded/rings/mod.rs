//! The ring scenario: honest lenders with real balances and the real planner. Some channels are
//! private, some nodes are in two groups, and customers pay during the cycles.
//!
//! Customers' payments add up to a circulation, so every shortage can be removed. The series of
//! cycles that removes it is called a correction. The members must complete one once the faults and
//! suspensions have ended, and again after each outage of a member. After that, all cycles must
//! stop.

mod audit;
mod channels;
mod customers;
mod manager;
mod outages;
mod planning;

use super::Outcome;
use super::group::Seat;
use super::world::{DRAIN_MS, Faults, MEMBERS, START_MS, TICK_MS, World};
use crate::streams::stream;
use channels::Channels;
use customers::RingTraffic;
use debal_protocol::cycles::lending::{REQUEST_EPOCHS, WAIT_EPOCHS};
use debal_protocol::cycles::limits::SUSPENSION_EPOCHS_MAX;
use debal_protocol::cycles::refresh::spacing_ms;
use debal_rebalance::group::CyclePlanner;
use manager::Manager;
use rand::RngExt;
use std::collections::BTreeMap;

/// The default epoch length. Each new epoch restarts planning, so shorter ones would end a stall
/// before the audit notices it.
const EPOCH_MS: u64 = 600_000;
const FAULTY_EPOCHS: u64 = 2;
/// The longest pause of a correction, in multiples of [`spacing_ms`]: one for the members' refresh
/// (an update of their balances between summaries), one for the leader's turn, and two around a
/// summary.
const MAX_PAUSE_SPACINGS: u64 = 4;
/// A slow hop holds cycles for this long on either side of an epoch's start. That is too short for
/// them to count as stuck.
const SLOW_HOP_MS: u64 = 14_000;

/// The members of each group, in the order of its ring.
const LAYOUTS: [&[&[usize]]; 3] = [
    &[&[0, 1, 2, 3]],
    // Two groups that share one channel.
    &[&[0, 1, 2], &[1, 2, 3]],
    // A group inside another, so both leaders can plan the same triangle.
    &[&[0, 1, 2, 3], &[0, 1, 2]],
];

pub(super) struct Rings {
    layout: &'static [&'static [usize]],
    pub(super) channels: Channels,
    managers: [Manager; MEMBERS],
    /// A planner is created at its first use after a start.
    planners: BTreeMap<Seat, CyclePlanner>,
    /// One for each ring.
    traffic: Vec<RingTraffic>,
    /// The time of the last cycle or refresh.
    active_ms: u64,
    /// The time of the last cycle that has settled.
    settled_ms: u64,
    /// Whether the run is in its phase of outages, in which customers go on paying.
    has_outages: bool,
}

impl Rings {
    pub(super) fn restart(&mut self, member: usize) {
        self.planners.retain(|seat, _| seat.member != member);
        self.managers[member].restart();
    }
}

impl World {
    pub(super) fn rings(seed: u64) -> Option<Self> {
        let has_cheats = false;
        let mut world = Self::new(stream(seed, "rings"), has_cheats);
        // A lost forward causes a dispute, which uses up credit until an operator clears it. Only
        // the market simulates that.
        world.faults.forward_lost = 0;

        let layout = LAYOUTS[world.rng.random_range(0..LAYOUTS.len())];
        for (group, members) in layout.iter().enumerate() {
            world.add_group(&format!("{seed}-{group}"), group, members, EPOCH_MS)?;
        }

        let mut channels = Channels::draw(layout, &mut world.rng);
        let remaining_percent = 5;
        channels.drain(layout, remaining_percent);
        world.rings = Some(Rings {
            layout,
            channels,
            managers: std::array::from_fn(|_| Manager::draw(&mut world.rng)),
            planners: BTreeMap::new(),
            traffic: layout.iter().map(|ring| RingTraffic::new(ring)).collect(),
            active_ms: START_MS,
            settled_ms: START_MS,
            has_outages: false,
        });
        Some(world)
    }

    pub(super) fn run_rings(mut self) -> Outcome {
        self.advance(FAULTY_EPOCHS * EPOCH_MS);
        self.faults = Faults::default();
        self.advance(DRAIN_MS);

        self.await_no_shortage();
        self.check_outages();
        self.await_no_shortage();

        self.check_correction();
        self.check_quiescence();
        self.finish()
    }

    /// Waits for the suspensions to end, and reports a violation unless the shortages then end too.
    fn await_no_shortage(&mut self) {
        self.advance_until(SUSPENSION_EPOCHS_MAX * EPOCH_MS, |world| !world.has_suspension());
        if !self.advance_until(WAIT_EPOCHS * EPOCH_MS, Self::is_free_of_shortage) {
            self.report_no_progress("a shortage outlasts the faults");
        }
    }

    /// Whether operators and customers still cause changes.
    const fn is_faulty_period(&self) -> bool {
        self.now_ms < START_MS + FAULTY_EPOCHS * EPOCH_MS
    }

    pub(super) fn tick_rings(&mut self) {
        self.tick_ring_customers();
        (0..MEMBERS).for_each(|member| self.run_manager(member));
    }

    pub(super) const fn record_activity(&mut self) {
        if let Some(rings) = &mut self.rings {
            rings.active_ms = self.now_ms;
        }
    }

    /// Advances the clock until the condition holds. Returns false if `limit_ms` passes first.
    fn advance_until(&mut self, limit_ms: u64, condition: impl Fn(&mut Self) -> bool) -> bool {
        let deadline_ms = self.now_ms + limit_ms;
        while !condition(self) {
            if self.now_ms >= deadline_ms {
                return false;
            }
            self.advance(TICK_MS);
        }
        true
    }

    fn has_suspension(&mut self) -> bool {
        self.memberships.iter().any(|(seat, membership)| {
            self.agents[seat.member].member.in_group(membership.group.group_id(), |member| {
                member.suspensions(membership.group.epoch()).next().is_some()
            })
        })
    }

    /// Whether all customers have paid, and no channel is below theta.
    fn is_free_of_shortage(&mut self) -> bool {
        self.rings.as_ref().is_some_and(|rings| {
            rings.traffic.iter().all(RingTraffic::is_over) && !rings.channels.has_shortage()
        })
    }

    fn epoch_remaining_ms(&self) -> u64 {
        let mut readings = self.memberships.values().flat_map(|membership| &membership.reading);
        readings.next().map_or(0, |reading| reading.remaining_ms)
    }

    fn drain_rings(&mut self) {
        self.log_event(0, "customers drain the rings");
        let Some(rings) = &mut self.rings else { return };
        let remaining_percent = 3;
        rings.channels.drain(rings.layout, remaining_percent);
        rings.settled_ms = self.now_ms;
    }

    /// Drains the rings at a random time of an epoch, and checks that the correction proceeds. It
    /// must not wait for the next epoch, even if a cycle is in flight at a summary (L10).
    fn check_correction(&mut self) {
        // The drain comes `lead_ms` before an epoch ends, and in half of the runs shortly before.
        let is_late = self.rng.random();
        let lead_ms = self.rng.random_range(20_000..if is_late { 70_000 } else { EPOCH_MS });
        self.advance((self.epoch_remaining_ms() + EPOCH_MS - lead_ms) % EPOCH_MS);
        self.advance_until(EPOCH_MS, |world| {
            world.agents.iter().all(|agent| agent.member.in_flight().next().is_none())
        });

        self.drain_rings();

        let max_pause_ms = MAX_PAUSE_SPACINGS * spacing_ms(EPOCH_MS);
        let deadline_ms = self.now_ms + WAIT_EPOCHS * EPOCH_MS;
        while !self.is_free_of_shortage() {
            let settled_ms = self.rings.as_ref().map_or(0, |rings| rings.settled_ms);
            if self.now_ms > deadline_ms.min(settled_ms + max_pause_ms) {
                return self.report_no_progress("a correction has stalled without a fault");
            }

            if self.epoch_remaining_ms() <= SLOW_HOP_MS {
                self.lightning.held_until_ms =
                    self.now_ms + self.epoch_remaining_ms() + SLOW_HOP_MS;
            }
            self.advance(TICK_MS);
        }
        self.count("shortage removed");
    }

    /// Checks that cycles and refreshes stop once the requests have ended (L2), and do not resume
    /// for two epochs.
    fn check_quiescence(&mut self) {
        let is_idle = |world: &mut Self| {
            world.rings.as_ref().is_some_and(|rings| world.now_ms >= rings.active_ms + 2 * EPOCH_MS)
        };
        if !self.advance_until((REQUEST_EPOCHS + WAIT_EPOCHS + 2) * EPOCH_MS, is_idle) {
            self.report_no_progress("the network does not rest");
        } else if !self.is_free_of_shortage() {
            self.report_no_progress("the network rests with a shortage");
        }
    }

    fn report_no_progress(&mut self, what: &str) {
        let balances = self.rings.as_ref().map(|rings| rings.channels.to_string());
        self.log_event(0, what);
        self.report_violation(
            0,
            "progress",
            &format!("finds that {what}: {}", balances.unwrap_or_default()),
        );
    }
}
