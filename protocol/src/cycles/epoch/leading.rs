//! Decides when the leader plans each round, and from which inputs (F8, L11).
//!
//! An epoch begins with up to `ROUNDS` ordinary rounds. After them, lenders may update their loans
//! with *refreshes*, and the leader plans further series of `ROUNDS` rounds, called *turns*. Rounds
//! are numbered through the whole epoch, and members accept each number only once.

use super::size::{encoded_bytes, fitted};
use super::{Epoch, EpochEffect, EpochView, Progress};
use crate::cycles::leader::Leader;
use crate::cycles::limits::ROUNDS;
use crate::cycles::message::Message;
use crate::cycles::plan::Plan;
use crate::cycles::refresh::{ALL_ROUNDS, REFRESHES, possible_turns, spacing_ms};
use debal_types::NodeKey;
use std::collections::BTreeSet;

/// The maximum size of one plan, which is within the limit of its gossip topic.
const PLAN_BYTES: usize = 40 << 10;
/// The maximum total size of an epoch's plans, which keeps the leader within its gossip limit. Once
/// it is reached, further plans are empty.
const EPOCH_PLAN_BYTES: usize = 280 << 10;
const EMPTY_PLAN_BYTES: usize = 32;
/// The leader's longest wait for the summaries of members that are online.
const SUMMARY_WAIT_MS: u64 = 20_000;
/// The pause that lets an overloaded planner work off its queue.
const RETRY_MS: u64 = 1_000;

impl Progress {
    /// The number of turns that we may have led in this epoch before a restart, whose round numbers
    /// must be skipped. It is computed when we begin to lead, because the clock may have been
    /// corrected since the process started, even into another epoch.
    fn earlier_turns(&self, view: &EpochView, now_ms: u64) -> u8 {
        let elapsed_ms = view.length_ms.saturating_sub(view.remaining_ms);
        let missed_ms = elapsed_ms.saturating_sub(now_ms.saturating_sub(self.began_ms));

        match possible_turns(view.length_ms, missed_ms) {
            // We were running before this epoch, so a short gap is only a late first tick.
            1 if self.has_predecessor => 0,
            turns => turns,
        }
    }
}

impl Epoch {
    /// Switches to the stand-in that replaces a leader that has left within the epoch (G43).
    pub(super) fn change_leader(&mut self, view: &EpochView) {
        self.refreshes.change_leader();
        self.end_turn();

        // The stand-in continues the round numbers. It may have missed the old leader's last turn
        // and use those numbers again, so we forget which of them we have accepted.
        let turns = (view.epoch, ROUNDS)..=(view.epoch, ALL_ROUNDS);
        let last_round = self.accepted.range(turns.clone()).next_back().map(|(_, round)| *round);
        let earlier_turns = (last_round.unwrap_or(0) / ROUNDS).min(REFRESHES - 1);
        self.accepted.retain(|accepted| !turns.contains(accepted));

        let Some(current) = &mut self.current else { return };
        current.is_planning = false;
        current.leader = (view.leader == Some(self.me)).then(|| Leader::standing_in(earlier_turns));
    }

    /// Requests the next round's plan, if one is due.
    pub(super) fn lead(&mut self, view: &EpochView, now_ms: u64) {
        let announcements = &self.announcements;
        let has_lent = |member: &NodeKey| announcements.has_lent(*member, view.epoch);
        let has_refreshes = self.refreshes.is_plan_due(view, has_lent, now_ms);

        let Some(current) = &mut self.current else { return };
        if current.is_planning || now_ms < current.retry_at_ms {
            return;
        }

        if current.leader.is_none() {
            let summaries = announcements.first_summaries(view.epoch);
            let received: BTreeSet<NodeKey> = summaries.clone().map(|(key, _)| *key).collect();
            let wait_ms = (view.length_ms / 4).min(SUMMARY_WAIT_MS);
            let is_ready = (view.online.is_subset(&received) && !announcements.lacks_loans(view))
                || now_ms.saturating_sub(current.began_ms) >= wait_ms;
            // Planning needs our summary and at least one other. With a single summary, a plan
            // could do nothing that its member cannot do alone.
            let has_summaries = received.contains(&self.me) && received.len() >= 2;
            if !is_ready || !(has_summaries || has_refreshes) {
                return;
            }

            let earlier_turns = current.earlier_turns(view, now_ms);
            let leader = current.leader.insert(Leader::after_turns(earlier_turns));
            summaries.for_each(|(member, summary)| leader.add(*member, summary.clone()));
        }

        let Some(leader) = &mut current.leader else { return };
        if has_refreshes && leader.make_room_for_refreshes(spacing_ms(view.length_ms), now_ms) {
            leader.take_refreshes(self.refreshes.take_for_plan(view));
        }

        let Some(round) = leader.next_round(now_ms) else { return };
        current.is_planning = true;
        self.effects.push(EpochEffect::Plan(announcements.round_request(view, leader, round)));
    }

    /// Requests the same round again after a pause, when the planner has dropped the request.
    /// Publishing an empty plan instead would tell the members to stop waiting for cycles.
    pub(crate) fn retry_plan(&mut self, epoch: u64, now_ms: u64) {
        if let Some(current) = self.current.as_mut().filter(|current| current.epoch == epoch) {
            current.is_planning = false;
            current.retry_at_ms = now_ms.saturating_add(RETRY_MS);
        }
    }

    pub(super) fn publish_plan(&mut self, plan: Plan, now_ms: u64) {
        let current = self.current.as_mut().filter(|current| current.epoch == plan.epoch);
        let Some(Progress { leader: Some(leader), is_planning, plan_bytes, .. }) = current else {
            return;
        };

        let left_bytes = EPOCH_PLAN_BYTES.saturating_sub(*plan_bytes);
        let message = fitted(Message::Plan(plan), left_bytes.clamp(EMPTY_PLAN_BYTES, PLAN_BYTES));
        *plan_bytes = plan_bytes.saturating_add(encoded_bytes(&message));
        let Message::Plan(plan) = message else { return };

        *is_planning = false;
        leader.planned(&plan, now_ms);
        self.effects.push(EpochEffect::Publish(Message::Plan(plan.clone())));
        self.park(self.me, plan, now_ms);
        self.accept_plans(now_ms);
    }
}
