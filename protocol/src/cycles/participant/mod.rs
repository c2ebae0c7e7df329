//! The protocol's driver: one member's part in one group, without IO.
//!
//! The daemon, the fault simulator, the benchmarks and the fuzzers all run a [`Participant`]. They
//! give it payloads, readings and the time, and execute the [`Action`]s that it returns.
//!
//! | step | the caller calls | the participant returns |
//! | --- | --- | --- |
//! | an epoch begins | [`Participant::tick`] | [`Action::Announce`] |
//! | we publish our summary | [`Participant::announce`] | [`Action::Publish`] |
//! | the others' arrive | [`Participant::receive`] | [`Action::Learn`] |
//! | the leader has them all | [`Participant::tick`] | [`Action::Plan`] |
//! | its planner is done | [`Participant::planned`] | [`Action::Publish`] |
//! | the plan has arrived | [`Participant::tick`] | [`Action::CheckPlan`] |
//! | the parties reserve | [`Participant::accept`] | [`Action::Apply`] |
//! | requests, consents, reports | [`Participant::receive`] | [`Action::Apply`] |
//! | the opener pays | [`Member::handle`], whose effects it executes | |
//! | a cycle has ended | [`Participant::on_event`] | [`Action::Learn`] |
//!
//! A participant owns the group's [`Epoch`], and loses it in a restart. All that concerns funds is
//! in the journaled [`Member`], which a node has only once, and lends to each participant (M2).

mod announcing;
mod io;
mod recovery;
mod sharing;

pub use crate::cycles::announcements::Latest;
pub use crate::cycles::payload::Payload;
pub use io::{Action, CheckedRoutes, GroupReading, PassReading, Terms, Update};
pub use sharing::SharedChannels;

use crate::cycles::conduct::PartyRole;
use crate::cycles::demand::{Demand, Forecaster, PlanScores};
use crate::cycles::epoch::{Epoch, EpochEffect, EpochInput, EpochView, PlanRequest};
use crate::cycles::member::{Event, Input, Member};
use crate::cycles::message::Message;
use crate::cycles::offers::Offers;
use crate::cycles::plan::Plan;
use crate::cycles::private::{PrivateChannelBook, is_private_name};
use crate::cycles::report::{Outcome, Refusal, RefusedChannels};
use crate::cycles::urgency::Urgency;
use debal_crypto::Digest;
use debal_types::{NodeKey, Now};
use recovery::Recovery;
use std::collections::BTreeSet;

/// One member's part in one group.
#[derive(Clone, Debug)]
pub struct Participant {
    me: NodeKey,
    group: Option<Digest>,
    epoch: Epoch,
    /// The group and our offers as of the last tick.
    view: EpochView,
    /// The members whose release is too old for cycles (F15).
    older: BTreeSet<NodeKey>,
    book: PrivateChannelBook,
    shared: SharedChannels,
    recovery: Recovery,
    /// The last change of the trusted members, their connections or the private channels, by the
    /// monotonic clock.
    changed_ms: u64,
    /// The data on demand, such as our counts of forwards, that we published with our last summary.
    /// It is kept here because the planner's copy is cleared when a node joins.
    own_demand: Vec<Demand>,
    /// The actions of the call that is under way.
    actions: Vec<Action>,
}

impl Participant {
    /// The participant of the node `me`, from `tick_ms` of the monotonic clock on. A caller whose
    /// members never have a second group may pass `None`, and then needs no [`Member::in_group`].
    #[must_use]
    pub fn new(me: NodeKey, group: Option<Digest>, tick_ms: u64) -> Self {
        Self {
            me,
            group,
            epoch: Epoch::new(me),
            view: EpochView::default(),
            older: BTreeSet::new(),
            book: PrivateChannelBook::new(me),
            shared: SharedChannels::default(),
            recovery: Recovery::default(),
            changed_ms: tick_ms,
            own_demand: Vec::new(),
            actions: Vec::new(),
        }
    }

    /// Returns the actions that are due. Call this as time passes, and after each other input.
    /// `pass` is `None` while the manager has no offers that the present settings allow.
    #[must_use]
    pub fn tick(
        &mut self,
        member: &mut Member,
        group: GroupReading,
        pass: Option<PassReading<'_>>,
        now: Now,
    ) -> Vec<Action> {
        self.step(member, |this, member| {
            let suspensions = member.suspensions(group.epoch);
            let openers = suspensions.filter(|suspension| suspension.role == PartyRole::Opener);

            // Forget the members' counts of forwards when a node joins. The scores that the leader
            // publishes with a plan would reveal them to a newcomer that is not trusted yet (L13).
            if !group.members.is_subset(&this.view.members) {
                this.epoch.announcements.latest.forward_counts.clear();
            }

            this.older = group.older;
            this.view = EpochView {
                epoch: group.epoch,
                length_ms: group.length_ms,
                remaining_ms: group.remaining_ms,
                leader: group.leader.filter(|leader| !this.older.contains(leader)),
                members: group.members,
                online: group.online.difference(&this.older).copied().collect(),
                suspended_openers: openers.map(|suspension| suspension.member).collect(),
                cycle_limits: member.cycle_limits(group.epoch),
                offers_age_ms: pass.map(|pass| now.wall_ms.saturating_sub(pass.made_ms)),
                lender: None,
            };
            let known_leader = this.leader_of(group.epoch);
            if this.view.leader.zip(known_leader).is_some_and(|(present, known)| present != known) {
                // The leader was replaced in mid-epoch. Its stand-in plans only with the refreshes
                // that follow the change (G43).
                this.recovery.require_refresh();
                this.changed_ms = now.tick_ms;
            }
            this.watch_outages(member, pass, now);
            if !group.is_forming {
                this.view.lender = pass.and_then(|pass| this.lender(member, pass, now));
            }

            for effect in this.epoch.handle_tick(&this.view, now.tick_ms) {
                this.run_effect(member, effect);
            }
        })
    }

    /// Takes another member's payload, whose sender the lower layers have authenticated.
    #[must_use]
    pub fn receive(
        &mut self,
        member: &mut Member,
        from: NodeKey,
        payload: Payload,
        now: Now,
    ) -> Vec<Action> {
        let payload = if self.older.contains(&from) { settling_part(payload) } else { payload };
        self.step(member, |this, member| this.dispatch(member, from, payload, now))
    }

    /// Publishes the scores of `plan`, before [`Self::planned`] (L14).
    #[must_use]
    pub fn scored(
        &mut self,
        member: &mut Member,
        plan: &Plan,
        scores: PlanScores,
        now: Now,
    ) -> Vec<Action> {
        // A member may have joined while the planner was using the counts (L13).
        let has_lost_counts =
            scores.forecaster != Forecaster::Uniform && self.latest().forward_counts.is_empty();
        // Scores go by position, so they would not match a plan that loses a cycle (U4).
        if has_lost_counts || !plan.cycles.iter().all(|cycle| self.may_publish(cycle)) {
            return Vec::new();
        }
        self.step(member, |this, member| {
            this.publish(member, Payload::Demand(Demand::Scores(scores)), now)
        })
    }

    /// The leader's scores of `plan`, if they have arrived.
    pub fn scores_of(&self, plan: &Plan) -> Option<&PlanScores> {
        let scores = self.latest().scores.get(&self.leader_of(plan.epoch)?)?;
        (scores.epoch == plan.epoch && scores.round == plan.round).then_some(scores)
    }

    /// Publishes the result of [`Action::Plan`].
    #[must_use]
    pub fn planned(&mut self, member: &mut Member, mut plan: Plan, now: Now) -> Vec<Action> {
        // A guest may have joined while the planner was at work (U4).
        plan.cycles.retain(|cycle| self.may_publish(cycle));
        self.step(member, |this, member| this.drive(member, EpochInput::Planned(plan), now))
    }

    /// Notes that the planner has dropped an [`Action::Plan`] of `epoch`. A later tick repeats it.
    pub fn planning_failed(&mut self, epoch: u64, now: Now) {
        self.epoch.retry_plan(epoch, now.tick_ms);
    }

    /// Takes the result of [`Action::CheckPlan`], and has the member consider the plan.
    #[must_use]
    pub fn accept(
        &mut self,
        member: &mut Member,
        plan: Plan,
        routes: CheckedRoutes,
        now: Now,
    ) -> Vec<Action> {
        self.step(member, |this, member| {
            let public = routes.refused.into_iter().filter(|channel| !is_private_name(*channel));
            if let Some(refused) = RefusedChannels::new(public) {
                this.publish(member, Payload::RefusedChannels(refused), now);
            }

            if !plan.cycles.is_empty() {
                member.set_leader(this.leader_of(plan.epoch));
                this.actions.push(Action::Apply(Input::Plan(plan.clone(), routes.own)));
            }
            this.drive(member, EpochInput::Accepted(plan), now);
        })
    }

    /// Takes the member's event about one of this group's cycles.
    #[must_use]
    pub fn on_event(&mut self, member: &mut Member, event: &Event, now: Now) -> Vec<Action> {
        self.step(member, |this, member| match event {
            Event::Reported(id, cycle, outcome) => {
                this.drive(member, EpochInput::Reported(*id, *outcome), now);
                this.learn(Update::Outcome { cycle: cycle.clone(), outcome: *outcome });

                // The leader leaves us out until we refresh.
                if let Outcome::Refused { node, reason } = *outcome
                    && node == this.me
                    && matches!(reason, Refusal::Silent | Refusal::Unavailable | Refusal::Route)
                {
                    this.recovery.require_refresh();
                }
                if *outcome == Outcome::Committed {
                    this.epoch.announcements.use_up_loans(cycle, this.me);
                    this.actions.extend(member.awaits_forward().then_some(Action::ReadForwards));
                }
            }
            Event::Declined(id, forwarder) => {
                this.drive(member, EpochInput::Declined(*id, *forwarder), now);
            }
            _ => {}
        })
    }

    /// The certified leader of this epoch or the last.
    pub fn leader_of(&self, epoch: u64) -> Option<NodeKey> {
        self.epoch.leader_of(epoch)
    }

    /// The members' newest announcements.
    pub const fn latest(&self) -> &Latest {
        &self.epoch.announcements.latest
    }

    /// The urgency that we have published for `epoch`.
    pub fn own_urgency(&self, epoch: u64) -> Option<&Urgency> {
        self.epoch.announcements.urgency(self.me, epoch)
    }

    /// The counts and notices that we published with our last summary.
    pub fn own_demand(&self) -> &[Demand] {
        &self.own_demand
    }

    /// The planner's inputs as we know them. A plan carries no reasons, so each member derives them
    /// from this.
    pub fn known_request(&self, epoch: u64) -> PlanRequest {
        self.epoch.announcements.latest_request(&self.view, epoch)
    }

    /// Runs `act` on the member's state for our group, and returns the actions that it has caused.
    fn step(
        &mut self,
        member: &mut Member,
        act: impl FnOnce(&mut Self, &mut Member),
    ) -> Vec<Action> {
        match self.group {
            Some(group) => member.in_group(group, |member| act(self, member)),
            None => act(self, member),
        }
        std::mem::take(&mut self.actions)
    }

    /// Publishes a payload. Gossip does not return to its author, so we also take the payload as
    /// the others will.
    fn publish(&mut self, member: &mut Member, payload: Payload, now: Now) {
        self.actions.push(Action::Publish(payload.clone()));
        self.dispatch(member, self.me, payload, now);
    }

    fn dispatch(&mut self, member: &mut Member, from: NodeKey, payload: Payload, now: Now) {
        match payload {
            Payload::Messages(messages) => {
                for message in messages {
                    self.dispatch_message(member, from, message, now);
                }
            }
            Payload::RefusedChannels(refused) => {
                self.learn(Update::RefusedChannels { opener: from, refused });
            }
            Payload::Urgency(urgency) => {
                self.drive(member, EpochInput::Urgency(from, urgency), now)
            }
            Payload::CycleLimit(limit) => member.set_cycle_limit(from, limit),
            Payload::Lending(lending) => {
                self.learn(Update::Loans { member: from, lending: lending.clone() });
                self.drive(member, EpochInput::Lending(from, lending), now);
            }
            Payload::Participation(participation) => {
                self.drive(member, EpochInput::Participation(from, participation), now);
            }
            Payload::Refresh(refresh) => {
                self.drive(member, EpochInput::Refresh(from, *refresh), now)
            }
            Payload::PrivateChannels(channels) => self.book.receive(from, channels, now.wall_ms),
            Payload::Demand(demand) => self.epoch.announcements.add_demand(from, demand),
            Payload::PartialLoans(notice) => {
                self.epoch.announcements.add_partial_loans(from, notice)
            }
        }
    }

    fn dispatch_message(&mut self, member: &mut Member, from: NodeKey, message: Message, now: Now) {
        match message {
            Message::Summary(summary) => {
                self.drive(member, EpochInput::Summary(from, summary), now)
            }
            Message::Plan(plan) => self.drive(member, EpochInput::Plan(from, plan), now),
            Message::Statement(statement) => {
                self.actions.push(Action::CheckStatement { from, statement });
            }
            Message::Request(_)
            | Message::Consent(_)
            | Message::Refuse(..)
            | Message::Report(..)
            | Message::Unpaid(..)
            | Message::RequestStatement => {
                self.actions.push(Action::Apply(Input::Message(from, message)));
            }
        }
    }

    fn drive(&mut self, member: &mut Member, input: EpochInput, now: Now) {
        for effect in self.epoch.handle(input, now.tick_ms) {
            self.run_effect(member, effect);
        }
    }

    fn run_effect(&mut self, member: &mut Member, effect: EpochEffect) {
        let action = match effect {
            EpochEffect::PrepareOffers => Action::PrepareOffers,
            EpochEffect::Summarize => Action::Announce,
            EpochEffect::WithdrawOffers => {
                member.set_offers(Offers::default());
                Action::ForgetOffers
            }
            EpochEffect::Publish(message) => Action::Publish(message.into()),
            EpochEffect::Learn(member, summary) => {
                Action::Learn(Update::Summary { member, summary })
            }
            EpochEffect::Plan(request) => Action::Plan(Box::new(request)),
            EpochEffect::Accept(plan) => Action::CheckPlan(plan),
            EpochEffect::EndTurn => Action::EndTurn,
            EpochEffect::Refresh { asks_circle } => Action::Refresh { asks_circle },
            EpochEffect::LearnRefresh(member, refresh) => {
                let summary = refresh.summary(self.latest().summaries.get(&member));
                self.learn(Update::Loans { member, lending: refresh.lending });
                Action::Learn(Update::Refresh { member, summary })
            }
        };
        self.actions.push(action);
    }

    fn learn(&mut self, update: Update) {
        self.actions.push(Action::Learn(update));
    }
}

/// The part of an older member's payload that ends earlier cycles and settles their rebates (F15).
fn settling_part(payload: Payload) -> Payload {
    let Payload::Messages(mut messages) = payload else { return Payload::Messages(Vec::new()) };
    messages.retain(|message| match message {
        Message::Summary(_) | Message::Plan(_) | Message::Request(_) | Message::Consent(_) => false,
        Message::Refuse(..)
        | Message::Report(..)
        | Message::Unpaid(..)
        | Message::Statement(_)
        | Message::RequestStatement => true,
    });
    Payload::Messages(messages)
}
