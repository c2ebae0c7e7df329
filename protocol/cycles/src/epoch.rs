//! One member's progress through the epochs: its summary, the leader's rounds, and the end of the
//! group's turn (F1, F3, F8), and then the refreshes (L9 to L11).

use crate::key::NodeKey;
use crate::leader::Leader;
use crate::lending::{Lending, WAIT_EPOCHS};
use crate::limits::{ROUNDS, START_WITHIN_MS};
use crate::message::Message;
use crate::participation::Participation;
use crate::plan::{CycleId, Plan};
use crate::refresh::{ALL_ROUNDS, Lender, Refresh, Refreshes, spacing_ms};
use crate::report::Outcome;
use crate::summary::Summary;
use crate::urgency::Urgency;
use debal_types::{Bounded, ChannelId};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// Sizes within the limits of the gossip topics.
const SUMMARY_BYTES: usize = 15 << 10;
const PLAN_BYTES: usize = 40 << 10;
/// All plans of an epoch together, within the leader's limit on gossip. Later ones are empty.
const EPOCH_PLAN_BYTES: usize = 280 << 10;
const EMPTY_PLAN_BYTES: usize = 32;
/// The leader waits at most this long for the summaries of members that are online.
const SUMMARY_WAIT_MS: u64 = 20_000;
/// Offers are prepared at most this long before an epoch.
const OFFER_AHEAD_MS: u64 = 60_000;
/// Offers hold for two epochs, and at least this long.
const OFFER_LIFETIME_MS: u64 = 120_000;

/// The group and this member's offers at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EpochView {
    /// The current epoch, by the group's clock.
    pub epoch: u64,
    /// The length of an epoch.
    pub length_ms: u64,
    /// The remaining time of this epoch.
    pub remaining_ms: u64,
    /// The certified leader of this epoch.
    pub leader: Option<NodeKey>,
    /// All members, this one included.
    pub members: BTreeSet<NodeKey>,
    /// The members that are online.
    pub online: BTreeSet<NodeKey>,
    /// The members that this one has suspended as openers. As the leader it lets them open nothing.
    pub suspended_openers: BTreeSet<NodeKey>,
    /// The age of this member's newest offers; `None` if it has none that are valid.
    pub offers_age_ms: Option<u64>,
    /// The result of [`crate::Member::cycle_limits`].
    #[doc(hidden)]
    pub cycle_limits: BTreeMap<NodeKey, usize>,
    /// The result of [`crate::Member::lender`], if the leader could plan with a refresh.
    #[doc(hidden)]
    pub lender: Option<Lender>,
    /// Whether every member, online or not, has announced [`crate::Capability::Scarcity`] (L4).
    #[doc(hidden)]
    pub values_scarcity: bool,
}

/// An input of an [`Epoch`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum EpochInput {
    /// Time has passed, or another input was handled. Most effects follow only from this one.
    Tick(EpochView),
    /// The result of [`EpochEffect::Summarize`].
    Summarized(Summary),
    /// The result of [`EpochEffect::Plan`].
    Planned(Plan),
    /// The member has handled the plan of an [`EpochEffect::Accept`].
    Accepted(Plan),
    /// Another member's summary.
    Summary(NodeKey, Summary),
    /// A member's urgency, which may be our own.
    Urgency(NodeKey, Urgency),
    /// Another member's plan. It need not be the leader.
    Plan(NodeKey, Plan),
    /// The member's [`crate::Event::Reported`].
    Reported(CycleId, Outcome),
    /// The member's [`crate::Event::Declined`].
    Declined(CycleId, NodeKey),
    /// A member's loans, which may be our own.
    #[doc(hidden)]
    Lending(NodeKey, Lending),
    /// A lender's participation, which may be our own.
    #[doc(hidden)]
    Participation(NodeKey, Participation),
    /// A lender's refresh, which may be our own.
    #[doc(hidden)]
    Refresh(NodeKey, Refresh),
}

/// The inputs of the planner for one round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlanRequest {
    /// The epoch.
    pub epoch: u64,
    /// The round.
    pub round: u8,
    /// The members' summaries, less the amounts used in earlier rounds.
    pub offers: BTreeMap<NodeKey, Summary>,
    /// The channels of stuck cycles.
    pub avoid: BTreeSet<ChannelId>,
    /// The channels that each member has marked as urgent in this epoch.
    pub urgent: BTreeMap<NodeKey, Urgency>,
    /// The most cycles of the members that accept fewer than the default.
    #[doc(hidden)]
    pub cycle_limits: BTreeMap<NodeKey, usize>,
    /// The members' loans, after the cycles of earlier rounds.
    #[doc(hidden)]
    pub lending: BTreeMap<NodeKey, Lending>,
    /// All members, including those without a summary.
    #[doc(hidden)]
    pub members: BTreeSet<NodeKey>,
    /// The lenders' open requests, and whether they forward.
    #[doc(hidden)]
    pub participation: BTreeMap<NodeKey, Participation>,
    /// The members whose channels free cycles of earlier rounds have refilled, with those channels.
    #[doc(hidden)]
    pub refilled: BTreeSet<(NodeKey, ChannelId)>,
    /// The members that have failed their own hop as forwarders in earlier rounds.
    #[doc(hidden)]
    pub failed_forwarders: BTreeSet<NodeKey>,
    /// See [`EpochView::values_scarcity`].
    #[doc(hidden)]
    pub values_scarcity: bool,
}

/// An action for the caller of an [`Epoch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EpochEffect {
    /// Make fresh offers, because the next epoch is near.
    PrepareOffers,
    /// Give the member the newest offers, and return its summary in [`EpochInput::Summarized`].
    Summarize,
    /// Clear the member's offers, because no newer ones have replaced them.
    WithdrawOffers,
    /// Send this summary or plan to all other members.
    Publish(Message),
    /// Give the estimator a member's summary, which may be our own.
    Learn(NodeKey, Summary),
    /// Plan a round, and return it in [`EpochInput::Planned`].
    Plan(PlanRequest),
    /// Give the member this plan of a certified leader, and then send [`EpochInput::Accepted`].
    Accept(Plan),
    /// Release the needs that the plans have not served to the node's own circular payments.
    EndTurn,
    /// Publish the result of [`crate::Member::refresh`], and send it in [`EpochInput::Refresh`].
    #[doc(hidden)]
    Refresh {
        /// Whether the members that we trust should refresh too.
        asks_circle: bool,
    },
    /// Give the estimator a member's refresh, which may be our own.
    #[doc(hidden)]
    LearnRefresh(NodeKey, Refresh),
}

/// Progress within the current epoch.
#[derive(Clone, Debug, Default)]
struct Progress {
    epoch: u64,
    began_ms: u64,
    summarized: bool,
    published_ms: Option<u64>,
    /// Whether our published needs still wait for the plans.
    is_groups_turn: bool,
    prepared_next: bool,
    leader: Option<Leader>,
    planning: bool,
    plan_bytes: usize,
}

/// The lenders' extensions for one epoch. As with summaries, a member's first one stands.
#[derive(Clone, Debug, Default)]
struct Lenders {
    lending: BTreeMap<NodeKey, Lending>,
    participation: BTreeMap<NodeKey, Participation>,
}

impl Lenders {
    fn refreshed(leader: &Leader) -> Self {
        let mut lenders = Self::default();
        for (member, lending, participation) in leader.refreshed_lenders() {
            lenders.lending.insert(member, lending.clone());
            lenders.participation.extend(participation.map(|terms| (member, terms.clone())));
        }
        lenders
    }
}

/// A plan that waits for its leader's certificate.
#[derive(Clone, Debug)]
struct Parked {
    arrived_ms: u64,
    plan: Plan,
}

/// Decides when a member publishes, leads, accepts a plan and rebalances alone.
///
/// It keeps nothing across a restart: the [`crate::Member`] journals everything that binds.
#[derive(Clone, Debug)]
pub struct Epoch {
    me: NodeKey,
    /// `None` until the first tick.
    current: Option<Progress>,
    /// Whether the member holds offers that we have published.
    has_offers: bool,
    /// Each member's newest summary.
    summaries: BTreeMap<NodeKey, Summary>,
    /// Each member's newest urgency.
    urgent: BTreeMap<NodeKey, Urgency>,
    /// By epoch: this one, the next, and the last few, which show whose loans to expect.
    lenders: BTreeMap<u64, Lenders>,
    refreshes: Refreshes,
    /// The leaders of this epoch and the last.
    leaders: BTreeMap<u64, NodeKey>,
    /// By sender and round.
    parked: BTreeMap<(NodeKey, u8), Parked>,
    /// The epoch and round of each plan that was accepted.
    accepted: BTreeSet<(u64, u8)>,
    /// Epochs in a row in which our own payments have waited for a busy group.
    kept_turns: u32,
    effects: Vec<EpochEffect>,
}

fn encoded_bytes(message: &Message) -> usize {
    Message::encode(std::slice::from_ref(message)).unwrap_or_default().len()
}

/// Drops the last entries of a summary or a plan until it fits its topic.
fn fitted(mut message: Message, max_bytes: usize) -> Message {
    fn cut<T: Clone, const MAX: usize>(list: &mut Bounded<T, MAX>) {
        *list = Bounded::first_of(list.iter().take(list.len().saturating_mul(9) / 10).cloned());
    }
    while encoded_bytes(&message) > max_bytes {
        match &mut message {
            Message::Summary(summary) => cut(&mut summary.channels),
            Message::Plan(plan) => cut(&mut plan.cycles),
            _ => break,
        }
    }
    message
}

impl Epoch {
    /// The state of the member `me` before its first epoch.
    #[must_use]
    pub const fn new(me: NodeKey) -> Self {
        Self {
            me,
            current: None,
            has_offers: false,
            summaries: BTreeMap::new(),
            urgent: BTreeMap::new(),
            lenders: BTreeMap::new(),
            refreshes: Refreshes::new(),
            leaders: BTreeMap::new(),
            parked: BTreeMap::new(),
            accepted: BTreeSet::new(),
            kept_turns: 0,
            effects: Vec::new(),
        }
    }

    /// Handles one input at `now_ms` of a monotonic clock, and returns the effects in their order.
    #[must_use]
    pub fn handle(&mut self, input: EpochInput, now_ms: u64) -> Vec<EpochEffect> {
        match input {
            EpochInput::Tick(view) => self.tick(&view, now_ms),
            EpochInput::Summarized(summary) => self.publish_summary(summary, now_ms),
            EpochInput::Planned(plan) => self.publish_plan(plan, now_ms),
            EpochInput::Accepted(plan) => self.end_turn_after(&plan),
            EpochInput::Summary(from, summary) => self.receive_summary(from, summary),
            EpochInput::Urgency(from, urgency) => _ = self.urgent.insert(from, urgency),
            EpochInput::Lending(from, lending) => self.receive_lending(from, lending),
            EpochInput::Participation(from, participation) => {
                if let Some(lenders) = self.timely_lenders(participation.epoch()) {
                    lenders.participation.entry(from).or_insert(participation);
                }
            }
            EpochInput::Refresh(from, refresh) => self.receive_refresh(from, refresh, now_ms),
            EpochInput::Plan(from, plan) => self.park(from, plan, now_ms),
            EpochInput::Reported(id, outcome) => {
                if let Some(leader) = self.leader() {
                    leader.ended(id, outcome);
                }
            }
            EpochInput::Declined(id, forwarder) => {
                if let Some(leader) = self.leader() {
                    leader.declined(id, forwarder);
                }
            }
        }
        std::mem::take(&mut self.effects)
    }

    /// The certified leader of this epoch or the last.
    #[doc(hidden)]
    #[must_use]
    pub fn leader_of(&self, epoch: u64) -> Option<NodeKey> {
        self.leaders.get(&epoch).copied()
    }

    fn leader(&mut self) -> Option<&mut Leader> {
        self.current.as_mut()?.leader.as_mut()
    }

    fn tick(&mut self, view: &EpochView, now_ms: u64) {
        if self.current.as_ref().is_none_or(|current| current.epoch != view.epoch) {
            self.begin(view, now_ms);
        }
        if let Some(leader) = view.leader {
            self.leaders.insert(view.epoch, leader);
        }
        self.request_summary(view);
        self.accept_plans(now_ms);
        if view.leader == Some(self.me) {
            self.lead(view, now_ms);
        }
        let Some(current) = &mut self.current else { return };
        if let Some(published_ms) = current.published_ms
            && let Some(asks_circle) = self.refreshes.take_due(self.me, view, published_ms, now_ms)
        {
            self.effects.push(EpochEffect::Refresh { asks_circle });
        }
        let is_ending = view.remaining_ms <= (view.length_ms / 4).min(OFFER_AHEAD_MS);
        if is_ending && !std::mem::replace(&mut current.prepared_next, true) {
            self.effects.push(EpochEffect::PrepareOffers);
        }
        // Without a last plan by now, none is coming.
        if now_ms.saturating_sub(current.began_ms) >= view.length_ms / 2 {
            self.end_turn();
        }
    }

    fn begin(&mut self, view: &EpochView, now_ms: u64) {
        self.end_turn();
        self.current =
            Some(Progress { epoch: view.epoch, began_ms: now_ms, ..Progress::default() });
        self.refreshes.begin_epoch();
        let recent = view.epoch.saturating_sub(1)..=view.epoch;
        self.leaders.retain(|epoch, _| recent.contains(epoch));
        self.accepted.retain(|(epoch, _)| recent.contains(epoch));
        self.summaries.retain(|member, _| view.members.contains(member));
        self.urgent.retain(|member, _| view.members.contains(member));
        let kept = view.epoch.saturating_sub(WAIT_EPOCHS)..=view.epoch.saturating_add(1);
        self.lenders.retain(|epoch, _| kept.contains(epoch));
    }

    fn request_summary(&mut self, view: &EpochView) {
        let Some(current) = self.current.as_mut().filter(|current| !current.summarized) else {
            return;
        };
        let lifetime_ms = view.length_ms.saturating_mul(2).max(OFFER_LIFETIME_MS);
        if view.offers_age_ms.is_some_and(|age_ms| age_ms <= lifetime_ms) {
            current.summarized = true;
            self.effects.push(EpochEffect::Summarize);
        } else if std::mem::take(&mut self.has_offers) {
            self.effects.push(EpochEffect::WithdrawOffers);
        }
    }

    fn publish_summary(&mut self, summary: Summary, now_ms: u64) {
        let Some(current) = &mut self.current else { return };
        let Message::Summary(summary) = fitted(Message::Summary(summary), SUMMARY_BYTES) else {
            return;
        };
        current.is_groups_turn = true;
        current.published_ms = Some(now_ms);
        self.has_offers = true;
        self.effects.push(EpochEffect::Publish(Message::Summary(summary.clone())));
        self.receive_summary(self.me, summary);
    }

    /// A member gets one summary an epoch, which bounds the work that it can cause. A member that
    /// restarts publishes again, and its first summary stands until the next epoch.
    fn receive_summary(&mut self, from: NodeKey, summary: Summary) {
        let Some(current) = &mut self.current else { return };
        let timely = current.epoch..=current.epoch.saturating_add(1);
        let known = self.summaries.get(&from).filter(|known| timely.contains(&known.epoch));
        let is_repeated = known.is_some_and(|known| known.epoch >= summary.epoch);
        if is_repeated || !timely.contains(&summary.epoch) {
            return;
        }
        if let Some(leader) = current.leader.as_mut().filter(|_| summary.epoch == current.epoch) {
            leader.add(from, summary.clone());
        }
        self.effects.push(EpochEffect::Learn(from, summary.clone()));
        self.summaries.insert(from, summary);
    }

    /// The record of an epoch, if that is this one or the next.
    fn timely_lenders(&mut self, epoch: u64) -> Option<&mut Lenders> {
        let current = self.current.as_ref()?.epoch;
        let is_timely = (current..=current.saturating_add(1)).contains(&epoch);
        is_timely.then(|| self.lenders.entry(epoch).or_default())
    }

    fn receive_lending(&mut self, from: NodeKey, lending: Lending) {
        let epoch = lending.epoch();
        let Some(lenders) = self.timely_lenders(epoch) else { return };
        let Entry::Vacant(entry) = lenders.lending.entry(from) else { return };
        entry.insert(lending);

        let current = self.current.as_mut().filter(|current| current.epoch == epoch);
        if let Some(leader) = current.and_then(|current| current.leader.as_mut()) {
            leader.note_new_loans();
        }
    }

    fn receive_refresh(&mut self, from: NodeKey, mut refresh: Refresh, now_ms: u64) {
        let current = self.current.as_ref().filter(|current| current.epoch == refresh.epoch());
        let Some(current) = current else { return };

        // A member cannot have seen a round that is not planned yet.
        let rounds = current.leader.as_ref().map_or(0, Leader::rounds);
        refresh.next_round = refresh.next_round.min(rounds);
        if self.refreshes.receive(self.me, from, refresh.clone(), now_ms) {
            self.effects.push(EpochEffect::LearnRefresh(from, refresh));
        }
    }

    /// Whether an online member has lent recently, and its loans for this epoch are missing (L1).
    fn awaits_loans(&self, view: &EpochView) -> bool {
        let current = self.lenders.get(&view.epoch);
        let has_lent = |member| current.is_some_and(|lenders| lenders.lending.contains_key(member));
        let earlier = self.lenders.range(..view.epoch).flat_map(|(_, past)| past.lending.keys());
        earlier.filter(|member| view.online.contains(member)).any(|member| !has_lent(member))
    }

    fn lead(&mut self, view: &EpochView, now_ms: u64) {
        let awaits_loans = self.leader().is_none() && self.awaits_loans(view);
        let lenders = self.lenders.get(&view.epoch);
        let has_lent =
            |member: &NodeKey| lenders.is_some_and(|lenders| lenders.lending.contains_key(member));
        let has_refreshes = self.refreshes.is_plan_due(view, has_lent, now_ms);
        let Some(current) = self.current.as_mut().filter(|current| !current.planning) else {
            return;
        };
        if current.leader.is_none() {
            let summaries =
                self.summaries.iter().filter(|(_, summary)| summary.epoch == view.epoch);
            let received: BTreeSet<NodeKey> = summaries.clone().map(|(key, _)| *key).collect();
            let wait_ms = (view.length_ms / 4).min(SUMMARY_WAIT_MS);
            let is_ready = (view.online.is_subset(&received) && !awaits_loans)
                || now_ms.saturating_sub(current.began_ms) >= wait_ms;
            // With one summary there is nothing that its member could not do alone.
            let has_summaries = received.contains(&self.me) && received.len() >= 2;
            if !is_ready || !(has_summaries || has_refreshes) {
                return;
            }
            let leader = current.leader.insert(Leader::default());
            summaries.for_each(|(member, summary)| leader.add(*member, summary.clone()));
        }
        let Some(leader) = &mut current.leader else { return };
        if has_refreshes && leader.make_room_for_refreshes(spacing_ms(view.length_ms), now_ms) {
            leader.take_refreshes(self.refreshes.take_for_plan(view));
        }
        let Some(round) = leader.next_round(now_ms) else { return };
        current.planning = true;
        self.request_plan(view, round);
    }

    fn request_plan(&mut self, view: &EpochView, round: u8) {
        let Some(Progress { leader: Some(leader), .. }) = &self.current else { return };
        let mut offers = leader.offers().clone();
        for opener in &view.suspended_openers {
            if let Some(summary) = offers.get_mut(opener) {
                summary.credit = None;
            }
        }
        let mut urgent = self.urgent.clone();
        urgent.retain(|_, urgency| urgency.epoch() == view.epoch);
        let Lenders { lending, participation } = if leader.is_refreshing() {
            Lenders::refreshed(leader)
        } else {
            self.lenders.get(&view.epoch).cloned().unwrap_or_default()
        };
        let lending = (lending.into_iter())
            .map(|(member, loans)| (member, leader.remaining_loans(member, loans)))
            .collect();
        self.effects.push(EpochEffect::Plan(PlanRequest {
            epoch: view.epoch,
            round,
            offers,
            avoid: leader.stuck_channels().clone(),
            urgent,
            cycle_limits: view.cycle_limits.clone(),
            lending,
            members: view.members.clone(),
            participation,
            refilled: leader.refilled(),
            failed_forwarders: leader.failed_forwarders(),
            values_scarcity: view.values_scarcity,
        }));
    }

    fn publish_plan(&mut self, plan: Plan, now_ms: u64) {
        let current = self.current.as_mut().filter(|current| current.epoch == plan.epoch);
        let Some(Progress { leader: Some(leader), planning, plan_bytes, .. }) = current else {
            return;
        };
        let left_bytes = EPOCH_PLAN_BYTES.saturating_sub(*plan_bytes);
        let message = fitted(Message::Plan(plan), left_bytes.clamp(EMPTY_PLAN_BYTES, PLAN_BYTES));
        *plan_bytes = plan_bytes.saturating_add(encoded_bytes(&message));
        let Message::Plan(plan) = message else { return };
        *planning = false;
        leader.planned(&plan, now_ms);
        self.effects.push(EpochEffect::Publish(Message::Plan(plan.clone())));
        self.park(self.me, plan, now_ms);
        self.accept_plans(now_ms);
    }

    fn park(&mut self, from: NodeKey, plan: Plan, now_ms: u64) {
        if plan.round < if self.refreshes.is_empty() { ROUNDS } else { ALL_ROUNDS } {
            self.parked.insert((from, plan.round), Parked { arrived_ms: now_ms, plan });
        }
    }

    /// Accepts each round of a certified leader once.
    fn accept_plans(&mut self, now_ms: u64) {
        for ((from, round), parked) in std::mem::take(&mut self.parked) {
            let epoch = parked.plan.epoch;
            match self.leaders.get(&epoch) {
                Some(leader) if *leader == from && self.accepted.insert((epoch, round)) => {
                    self.effects.push(EpochEffect::Accept(parked.plan));
                }
                None if now_ms.saturating_sub(parked.arrived_ms) < START_WITHIN_MS => {
                    self.parked.insert((from, round), parked);
                }
                _ => {}
            }
        }
    }

    /// The member has reserved the cycles of a last plan by now, so its own payments leave their
    /// channels alone.
    fn end_turn_after(&mut self, plan: &Plan) {
        if plan.round >= ROUNDS {
            return self.refreshes.note_plan();
        }
        let is_last = plan.cycles.is_empty() || plan.round == ROUNDS - 1;
        let current = self.current.as_mut().filter(|current| current.epoch == plan.epoch);
        let Some(current) = current.filter(|_| is_last) else { return };
        if !plan.keeps_turn(self.kept_turns) {
            self.end_turn();
        } else if std::mem::take(&mut current.is_groups_turn) {
            self.kept_turns = self.kept_turns.saturating_add(1);
        }
    }

    fn end_turn(&mut self) {
        let Some(current) = &mut self.current else { return };
        if std::mem::take(&mut current.is_groups_turn) {
            self.kept_turns = 0;
            self.effects.push(EpochEffect::EndTurn);
        }
    }
}
