//! Runs a lending group tick by tick, so that cycles and rebates take time, and members can refresh
//! (L9 to L11).
//!
//! A *refresh* is an update of a member's loans within an epoch. It can ask the member's *circle*,
//! a set of lenders that all trust each other, to refresh too.

use super::{Manager, ROUND_S, Run};
use crate::train::Error;
use crate::train::group::{EPOCH_S, START_S};
use debal_protocol::cycles::refresh::{Refresh, spacing_ms};
use debal_protocol::cycles::{CycleId, Input, PaymentHash, Plan};
use std::collections::{BTreeMap, VecDeque};

/// The time between two ticks, and so the delay of gossip.
const TICK_S: u64 = 5;
/// The time from billing a rebate to its payment. It is as long as a round of cycles.
const REBATE_S: u64 = ROUND_S;

/// The cycles of one plan, while their HTLCs are in flight.
struct Round {
    ends_s: u64,
    cycles: Vec<CycleId>,
    /// The indices of its parties.
    parties: Vec<usize>,
}

/// A member whose refresh is due.
#[derive(Clone, Copy)]
struct DueRefresh {
    index: usize,
    asks_circle: bool,
}

/// The cycles, rebates and refreshes that are under way.
#[derive(Default)]
pub(super) struct Timeline {
    /// The rounds in flight, oldest first. The last epoch's can overlap the first of this epoch.
    rounds: VecDeque<Round>,
    /// The cycles that were sent, with the indices of their openers.
    openers: BTreeMap<CycleId, usize>,
    /// The times at which the rebates in flight end.
    rebates_s: BTreeMap<PaymentHash, u64>,
    due: Vec<DueRefresh>,
    /// The number of refreshes in the batch being published that ask the circle to refresh too.
    circle_requests: usize,
    /// Keyed by member index: the time of the member's last refresh.
    refreshed_s: BTreeMap<usize, u64>,
    /// The last time at which a round ended, or a member refreshed or wanted to.
    active_s: u64,
    needs_offers: bool,
}

impl Timeline {
    pub(super) fn send_cycle(&mut self, id: CycleId, opener: usize) {
        self.openers.insert(id, opener);
    }

    fn take_ended_round(&mut self, now_s: u64) -> Option<Round> {
        self.rounds.front().filter(|round| round.ends_s <= now_s)?;
        self.rounds.pop_front()
    }

    /// The time of the next tick. Only rebates can happen in a quiet group, so its ticks are
    /// further apart.
    fn next_tick_s(&self, now_s: u64) -> u64 {
        let quiet_s = now_s.saturating_sub(self.active_s);
        let is_quiet = self.rounds.is_empty() && quiet_s * 1_000 > spacing_ms(EPOCH_S * 1_000);
        (now_s + 1).next_multiple_of(if is_quiet { REBATE_S } else { TICK_S })
    }
}

/// The reasons for which a tick wakes the liquidity managers.
pub(crate) struct Wakeup {
    /// The group has finished its plans for this epoch's summaries.
    pub(crate) is_turn_over: bool,
    /// The next epoch is near.
    pub(crate) needs_offers: bool,
}

impl<M: Manager> Run<'_, M> {
    fn timeline(&mut self) -> &mut Timeline {
        self.timeline.get_or_insert_default()
    }

    /// Does what is due at [`Self::now_s`]. Lenders call this instead of [`Self::run_epoch`].
    pub(crate) fn tick(&mut self) -> Result<Wakeup, Error> {
        self.settle_rebates();
        // The first call switches the run to tick-by-tick mode, in which rounds and rebates take
        // time.
        self.timeline.get_or_insert_default();

        let epoch = (self.now_s - START_S) / EPOCH_S;
        let is_new_epoch = std::mem::replace(&mut self.epoch, epoch) != epoch;
        let leader = self.current_leader();

        // The leader ticks after the others. At the start of an epoch it also ticks with them,
        // because it must have begun the epoch before their summaries reach it.
        self.tick_members((0..self.agents.len()).filter(|index| is_new_epoch || *index != leader))?;
        // A real agent refreshes in the same tick in which that becomes due, so refreshes go out
        // before the leader can make another plan.
        self.publish_refreshes();

        while self.tick_members([leader])? {}
        self.publish_refreshes();

        Ok(Wakeup {
            is_turn_over: std::mem::take(&mut self.is_turn_over),
            needs_offers: std::mem::take(&mut self.timeline().needs_offers),
        })
    }

    /// Moves the clock to the next tick, and ends the rounds before it.
    pub(crate) fn advance(&mut self) {
        let now_s = self.now_s;
        let next_s = self.timeline().next_tick_s(now_s);

        while let Some(round) = self.timeline().take_ended_round(next_s) {
            self.now_s = round.ends_s;
            self.end_round(round);
        }
        self.now_s = next_s;
    }

    /// Whether a member's last refresh is long enough ago. Until then, a large group saves time by
    /// not looking for a reason to refresh.
    pub(super) fn may_refresh(&self, index: usize) -> bool {
        let Some(timeline) = &self.timeline else { return false };
        let is_spaced = |at_s: &u64| (self.now_s - at_s) * 1_000 >= spacing_ms(EPOCH_S * 1_000);
        timeline.refreshed_s.get(&index).is_none_or(is_spaced)
    }

    /// Keeps the ticks close together while a member waits to refresh.
    pub(super) fn note_wish_to_refresh(&mut self, index: usize) {
        // In an epoch's first tick, every lender wants to refresh, because it has no summary yet.
        let has_summary = !(self.now_s - START_S).is_multiple_of(EPOCH_S);
        if has_summary && self.agents[index].participant.wants_refresh() {
            self.timeline().active_s = self.now_s;
        }
    }

    pub(super) const fn request_offers(&mut self) {
        if let Some(timeline) = &mut self.timeline {
            timeline.needs_offers = true;
        }
    }

    pub(super) fn queue_refresh(&mut self, index: usize, asks_circle: bool) {
        self.timeline().due.push(DueRefresh { index, asks_circle });
    }

    fn publish_refreshes(&mut self) {
        let now_s = self.now_s;
        self.timeline().circle_requests = 0;

        for DueRefresh { index, asks_circle } in std::mem::take(&mut self.timeline().due) {
            self.tally.refreshes += 1;
            let timeline = self.timeline();
            timeline.circle_requests += usize::from(asks_circle);
            timeline.active_s = now_s;
            timeline.refreshed_s.insert(index, now_s);

            let terms = self.terms(index);
            let work = self.call_participant(index, |participant, member, now| {
                participant.refresh(member, terms, asks_circle, now)
            });
            self.execute(work);
        }
    }

    /// Whether a refresh must be delivered to every member, and not only to the leader. The other
    /// members only need to know that somebody else has asked the circle to refresh. All are in one
    /// circle here, so two such requests tell everybody, including the two senders. Skipping the
    /// rest saves most of a large group's gossip.
    pub(super) fn concerns_all(&self, refresh: &Refresh) -> bool {
        refresh.asks_circle()
            && self.timeline.as_ref().is_some_and(|timeline| timeline.circle_requests <= 2)
    }

    /// Starts a round whose parties have consented. Its payments end [`ROUND_S`] later.
    pub(super) fn begin_round(&mut self, plan: &Plan, parties: Vec<usize>) {
        if !plan.cycles.is_empty() {
            let cycles = plan.identified().map(|(id, _)| id).collect();
            // The round ends a second before a tick. If it ended on the tick, a member would deduct
            // a committed cycle from loans with the same timestamp, although they already reflect
            // it.
            let ends_s = self.now_s + ROUND_S - 1;
            self.timeline().rounds.push_back(Round { ends_s, cycles, parties });
            self.tally.rounds += 1;
        }
    }

    fn end_round(&mut self, round: Round) {
        for id in &round.cycles {
            if let Some(opener) = self.timeline().openers.remove(id) {
                let outcome = self.pay(*id, opener);
                self.apply_input(opener, Input::CycleEnded(*id, outcome));
            }
        }

        for index in round.parties {
            self.read_node(index);
        }
        self.planned.retain(|id, _| !round.cycles.contains(id));
        self.timeline().active_s = round.ends_s;
    }

    /// Whether a rebate has been in flight for its whole time. The first call starts that time.
    pub(super) fn has_rebate_ended(&mut self, hash: PaymentHash) -> bool {
        let Some(timeline) = &mut self.timeline else { return true };
        let ends_s = *timeline.rebates_s.entry(hash).or_insert(self.now_s + REBATE_S);

        let has_ended = ends_s <= self.now_s;
        if has_ended {
            timeline.rebates_s.remove(&hash);
        }
        has_ended
    }

    /// Ends the rounds in flight. Rebates take no time from here on.
    pub(super) fn end_timeline(&mut self) {
        let rounds = self.timeline.as_mut().map(|timeline| std::mem::take(&mut timeline.rounds));
        for round in rounds.unwrap_or_default() {
            self.end_round(round);
        }
        self.timeline = None;
    }
}
