//! One member's progress through each epoch.
//!
//! The member publishes its summary, and then follows the leader's rounds of plans, or leads them.
//! During this time it is *the group's turn*: the member's own payments wait for the cycles (F1,
//! F3, F8). Afterwards, lenders can get further rounds by publishing refreshes (L9 to L11).

mod following;
mod io;
mod leading;
mod size;

pub use io::{EpochEffect, EpochInput, EpochView, PlanRequest};

use crate::cycles::announcements::Announcements;
use crate::cycles::leader::Leader;
use crate::cycles::lending::Lending;
use crate::cycles::message::Message;
use crate::cycles::refresh::{Refresh, Refreshes};
use crate::cycles::summary::Summary;
use debal_types::NodeKey;
use following::Parked;
use size::fitted;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum size of a summary, which is within the limit of its gossip topic.
const SUMMARY_BYTES: usize = 15 << 10;
/// The longest time before an epoch at which its offers are prepared.
const OFFER_AHEAD_MS: u64 = 60_000;
/// Offers stay valid for two epochs, or for this long if that is more.
const OFFER_LIFETIME_MS: u64 = 120_000;

/// Progress within the current epoch.
#[derive(Clone, Debug, Default)]
struct Progress {
    epoch: u64,
    began_ms: u64,
    /// Whether our summary has been requested from the caller.
    summarized: bool,
    /// The time at which we published that summary.
    published_ms: Option<u64>,
    /// Whether our published needs still wait for the plans.
    is_groups_turn: bool,
    prepared_next: bool,
    /// Whether this process has already been running in an earlier epoch.
    has_predecessor: bool,
    /// The leader's bookkeeping, if we lead this epoch.
    leader: Option<Leader>,
    /// Whether the planner has yet to return the round that we have requested.
    is_planning: bool,
    /// The earliest time of the next request, after one has failed.
    retry_at_ms: u64,
    plan_bytes: usize,
}

/// Decides when a member publishes, leads, accepts a plan and rebalances alone.
///
/// An `Epoch` keeps nothing across a restart: the [`crate::cycles::Member`] journals every
/// commitment that must survive one.
#[derive(Clone, Debug)]
pub struct Epoch {
    me: NodeKey,
    /// The progress of this epoch; `None` until the first tick.
    current: Option<Progress>,
    /// Whether the member holds offers that we have published.
    has_offers: bool,
    pub(crate) announcements: Announcements,
    refreshes: Refreshes,
    /// The leaders of this epoch and the last.
    leaders: BTreeMap<u64, NodeKey>,
    /// The plans that wait for their leader's certificate, by sender and round.
    parked: BTreeMap<(NodeKey, u8), Parked>,
    /// The epoch and round of each plan that was accepted.
    accepted: BTreeSet<(u64, u8)>,
    /// Epochs in a row in which our own payments have waited for a busy group.
    kept_turns: u32,
    effects: Vec<EpochEffect>,
}

impl Epoch {
    /// The state of the member `me` before its first epoch.
    #[must_use]
    pub const fn new(me: NodeKey) -> Self {
        Self {
            me,
            current: None,
            has_offers: false,
            announcements: Announcements::new(),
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
            EpochInput::Urgency(from, urgency) => self.announcements.add_urgency(from, urgency),
            EpochInput::Lending(from, lending) => self.receive_lending(from, lending),
            EpochInput::Participation(from, participation) => {
                self.announcements.add_participation(from, participation);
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

    /// Handles an [`EpochInput::Tick`] without taking ownership of the view.
    pub(crate) fn handle_tick(&mut self, view: &EpochView, now_ms: u64) -> Vec<EpochEffect> {
        self.tick(view, now_ms);
        std::mem::take(&mut self.effects)
    }

    /// The certified leader of this epoch or the last.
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

        if let Some(leader) = view.leader
            && self.leaders.insert(view.epoch, leader).is_some_and(|earlier| earlier != leader)
        {
            self.change_leader(view);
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

        // If the last plan has not arrived after half of the epoch, none is coming.
        if now_ms.saturating_sub(current.began_ms) >= view.length_ms / 2 {
            self.end_turn();
        }
    }

    fn begin(&mut self, view: &EpochView, now_ms: u64) {
        self.end_turn();

        let has_predecessor = self.current.as_ref().is_some_and(|last| last.epoch < view.epoch);
        self.current = Some(Progress {
            epoch: view.epoch,
            began_ms: now_ms,
            has_predecessor,
            ..Progress::default()
        });
        self.refreshes.begin_epoch();

        let recent = view.epoch.saturating_sub(1)..=view.epoch;
        self.leaders.retain(|epoch, _| recent.contains(epoch));
        self.accepted.retain(|(epoch, _)| recent.contains(epoch));
        self.announcements.begin_epoch(view);
    }

    /// Requests the summary once in an epoch, if the offers are recent enough. Older offers are
    /// withdrawn.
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

    fn receive_summary(&mut self, from: NodeKey, summary: Summary) {
        let Some(current) = &mut self.current else { return };
        if !self.announcements.add_summary(from, &summary) {
            return;
        }

        if let Some(leader) = current.leader.as_mut().filter(|_| summary.epoch == current.epoch) {
            leader.add(from, summary.clone());
        }
        self.effects.push(EpochEffect::Learn(from, summary));
    }

    fn receive_lending(&mut self, from: NodeKey, lending: Lending) {
        let epoch = lending.epoch();
        if !self.announcements.add_lending(from, lending) {
            return;
        }

        let current = self.current.as_mut().filter(|current| current.epoch == epoch);
        if let Some(leader) = current.and_then(|current| current.leader.as_mut()) {
            leader.note_new_loans();
        }
    }

    fn receive_refresh(&mut self, from: NodeKey, mut refresh: Refresh, now_ms: u64) {
        let current = self.current.as_ref().filter(|current| current.epoch == refresh.epoch());
        let Some(current) = current else { return };

        let leader = current.leader.as_ref();
        // Only the leader needs to know which rounds the refresh's balances already include. It
        // corrects the sender's claim by its own records.
        refresh.next_round =
            leader.map_or(0, |leader| leader.first_unseen_round(from, refresh.next_round));

        if self.refreshes.receive(self.me, from, refresh.clone(), now_ms) {
            self.announcements.add_refresh(from, &refresh);
            self.effects.push(EpochEffect::LearnRefresh(from, refresh));
        }
    }
}
