//! A group that lends, tick by tick: refreshes (L9 to L11), and cycles and rebates in flight.
//!
//! The first member's [`Epoch`] leads. Every other member has one that only times its refreshes.

use super::{Manager, ROUND_S, Run};
use crate::Error;
use crate::b10::arm::{EPOCH_S, START_S};
use crate::b10::world::key;
use debal_cycles::refresh::{Lender, Refresh, spacing_ms};
use debal_cycles::{
    CycleId, Epoch, EpochEffect, EpochInput, EpochView, Input, PaymentHash, Plan, Summary,
};
use std::collections::{BTreeMap, VecDeque};

/// The time between two ticks, and so the delay of gossip.
const TICK_S: u64 = 5;
/// A rebate takes as long as a round, from its statement to its payment.
const REBATE_S: u64 = ROUND_S;

/// The cycles of one plan, while their HTLCs are in flight.
struct Round {
    ends_s: u64,
    cycles: Vec<CycleId>,
    /// The places of its parties.
    parties: Vec<usize>,
}

/// A member whose refresh is due.
#[derive(Clone, Copy)]
struct DueRefresh {
    place: usize,
    asks_circle: bool,
}

#[derive(Default)]
pub(super) struct Timeline {
    /// By place, without the first member.
    followers: BTreeMap<usize, Epoch>,
    /// Oldest first. One of the last epoch can overlap the first of this one.
    rounds: VecDeque<Round>,
    /// The cycles that were sent, with the places of their openers.
    openers: BTreeMap<CycleId, usize>,
    /// The times at which the rebates in flight end.
    rebates_s: BTreeMap<PaymentHash, u64>,
    due: Vec<DueRefresh>,
    /// By place: the time of the member's last refresh.
    refreshed_s: BTreeMap<usize, u64>,
    /// The last time at which a round ended, or a member refreshed or had a cause to.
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

    /// Nothing but a rebate can happen in a quiet group, so its ticks are further apart.
    fn next_tick_s(&self, now_s: u64) -> u64 {
        let quiet_s = now_s.saturating_sub(self.active_s);
        let is_quiet = self.rounds.is_empty() && quiet_s * 1_000 > spacing_ms(EPOCH_S * 1_000);
        (now_s + 1).next_multiple_of(if is_quiet { REBATE_S } else { TICK_S })
    }
}

/// The reasons for which a tick wakes the liquidity managers.
pub(crate) struct Wakeup {
    /// The plans on the summaries are over.
    pub(crate) is_turn_over: bool,
    /// The next epoch is near.
    pub(crate) needs_offers: bool,
}

impl<M: Manager> Run<'_, M> {
    fn timeline(&mut self) -> &mut Timeline {
        self.timeline.get_or_insert_with(|| {
            let follower = |place: usize| (place, Epoch::new(key(self.agents[place].node)));
            let followers = (1..self.agents.len()).map(follower).collect();
            Timeline { followers, ..Timeline::default() }
        })
    }

    /// Does what is due at [`Self::now_s`]. It takes the place of [`Self::epoch`] for lenders.
    pub(crate) fn tick(&mut self) -> Result<Wakeup, Error> {
        self.settle();

        let now_s = self.now_s;
        let epoch = (now_s - START_S) / EPOCH_S;
        let mut view = self.view(epoch);
        view.remaining_ms -= (now_s - START_S) % EPOCH_S * 1_000;
        self.tick_followers(&view);
        // An agent refreshes in the tick that finds it due, before it can accept another plan.
        self.publish_refreshes(epoch)?;

        loop {
            view.lender = self.lender(0, epoch);
            if !self.drive(epoch, EpochInput::Tick(view.clone()))? {
                break;
            }
        }
        self.publish_refreshes(epoch)?;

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

    fn lender(&mut self, place: usize, epoch: u64) -> Option<Lender> {
        let now_s = self.now_s;
        // Its epoch would not refresh again yet, and the answer takes long in a large group.
        let refreshed_s = self.timeline().refreshed_s.get(&place).copied();
        if refreshed_s.is_some_and(|at_s| (now_s - at_s) * 1_000 < spacing_ms(EPOCH_S * 1_000)) {
            return None;
        }

        let agent = &self.agents[place];
        let pass = agent.lone.lending_pass()?;
        let lender =
            agent.member.lender(epoch, pass.peers, pass.made_ms, pass.limits, now_s * 1_000)?;

        // Before its summary, every lender has news.
        let has_summary = !(now_s - START_S).is_multiple_of(EPOCH_S);
        if has_summary && lender.cause.is_some() {
            self.timeline().active_s = now_s;
        }
        Some(lender)
    }

    fn tick_followers(&mut self, group: &EpochView) {
        let now_ms = self.now_s * 1_000;
        let mut followers = std::mem::take(&mut self.timeline().followers);

        for (&place, follower) in &mut followers {
            let mut view = EpochView::default();
            view.epoch = group.epoch;
            view.length_ms = group.length_ms;
            view.remaining_ms = group.remaining_ms;
            view.offers_age_ms = group.offers_age_ms;
            view.lender = self.lender(place, group.epoch);

            for effect in follower.handle(EpochInput::Tick(view), now_ms) {
                match effect {
                    // The first member's epoch collects the real summaries in this tick.
                    EpochEffect::Summarize => {
                        let _ = follower.handle(EpochInput::Summarized(Summary::default()), now_ms);
                    }
                    EpochEffect::Refresh { asks_circle } => {
                        self.timeline().due.push(DueRefresh { place, asks_circle });
                    }
                    _ => {}
                }
            }
        }
        self.timeline().followers = followers;
    }

    /// Runs an effect of the first member's epoch that only lenders act on.
    pub(super) fn run_timed_effect(&mut self, epoch: u64, effect: &EpochEffect) {
        let Some(timeline) = &mut self.timeline else { return };
        match effect {
            EpochEffect::PrepareOffers => timeline.needs_offers = true,
            EpochEffect::Refresh { asks_circle } => {
                timeline.due.push(DueRefresh { place: 0, asks_circle: *asks_circle });
            }
            // No other planner plans before the next summaries replace these balances.
            EpochEffect::LearnRefresh(member, refresh) => {
                let leader = self.leader(epoch);
                let planner = &mut self.agents[leader].planner;
                planner.learn_balances(*member, &refresh.summary(None), self.now_s);
            }
            _ => {}
        }
    }

    fn make_refresh(&mut self, due: DueRefresh, epoch: u64) -> Option<Refresh> {
        self.read_node(due.place);

        let agent = &mut self.agents[due.place];
        let limits = agent.lone.lending_pass()?.limits.clone();
        let offers = agent.lone.offers(&agent.cheating.view(&self.world), self.now_s);
        Some(agent.member.refresh(epoch, offers, limits, due.asks_circle, self.now_s * 1_000))
    }

    fn publish_refreshes(&mut self, epoch: u64) -> Result<(), Error> {
        let now_s = self.now_s;
        let mut askers = 0;

        for due in std::mem::take(&mut self.timeline().due) {
            let Some(refresh) = self.make_refresh(due, epoch) else { continue };
            let input = EpochInput::Refresh(key(self.agents[due.place].node), refresh);
            self.tally.refreshes += 1;

            // All members trust each other, and a follower notes only whether another has asked.
            // Two askers tell each follower that, which saves a large group most of its gossip.
            askers += usize::from(due.asks_circle);
            let is_for_all = due.asks_circle && askers <= 2;
            let timeline = self.timeline();
            timeline.active_s = now_s;
            timeline.refreshed_s.insert(due.place, now_s);
            for (place, follower) in &mut timeline.followers {
                if is_for_all || *place == due.place {
                    let _ = follower.handle(input.clone(), now_s * 1_000);
                }
            }
            self.drive(epoch, input)?;
        }
        Ok(())
    }

    /// The parties consent now, and the payments end a round later.
    pub(super) fn begin_round(&mut self, plan: &Plan) -> Result<(), Error> {
        let now_s = self.now_s;
        let parties = self.distribute(plan)?;

        for follower in self.timeline().followers.values_mut() {
            let accepted = Plan::new(plan.epoch, plan.round, Vec::new());
            let _ = follower.handle(EpochInput::Accepted(accepted), now_s * 1_000);
        }

        if !plan.cycles.is_empty() {
            let cycles = plan.identified().map(|(id, _)| id).collect();
            // A member would deduct a commit from loans of the same instant, which show it already.
            let ends_s = now_s + ROUND_S - 1;
            self.timeline().rounds.push_back(Round { ends_s, cycles, parties });
            self.tally.rounds += 1;
        }
        Ok(())
    }

    fn end_round(&mut self, round: Round) {
        for id in &round.cycles {
            if let Some(opener) = self.timeline().openers.remove(id) {
                let outcome = self.pay(*id, opener);
                self.give(opener, Input::CycleEnded(*id, outcome));
            }
        }

        for place in round.parties {
            self.read_node(place);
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
