//! Accepts the leader's plans, and ends *the group's turn* (F3, F8).
//!
//! The group's turn is the part of an epoch in which this member holds back its own rebalancing
//! payments, because the leader's cycles may do the same work.

use super::{Epoch, EpochEffect};
use crate::cycles::limits::{ROUNDS, START_WITHIN_MS};
use crate::cycles::plan::Plan;
use crate::cycles::refresh::ALL_ROUNDS;
use debal_types::NodeKey;

/// A plan that is held until an election certificate shows whether its sender is the leader.
#[derive(Clone, Debug)]
pub(super) struct Parked {
    arrived_ms: u64,
    plan: Plan,
}

impl Epoch {
    /// Keeps a plan until its epoch's leader is known. An epoch has more than `ROUNDS` rounds only
    /// if lenders have sent refreshes, which update their loans.
    pub(super) fn park(&mut self, from: NodeKey, plan: Plan, now_ms: u64) {
        if plan.round < if self.refreshes.is_empty() { ROUNDS } else { ALL_ROUNDS } {
            self.parked.insert((from, plan.round), Parked { arrived_ms: now_ms, plan });
        }
    }

    /// Accepts each round of a certified leader once.
    pub(super) fn accept_plans(&mut self, now_ms: u64) {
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

    /// Ends the group's turn after its last plan. The member has reserved that plan's cycles by
    /// now, so its own payments leave their channels alone.
    pub(super) fn end_turn_after(&mut self, plan: &Plan) {
        // These rounds answer refreshes, and have no bearing on the group's turn.
        if plan.round >= ROUNDS {
            return self.refreshes.note_plan();
        }
        let is_last = plan.cycles.is_empty() || plan.round == ROUNDS - 1;
        let current = self.current.as_mut().filter(|current| current.epoch == plan.epoch);
        let Some(current) = current.filter(|_| is_last) else { return };
        // If the group is still busy, `EndTurn` is withheld, and our own payments wait for another
        // epoch.
        if !plan.keeps_turn(self.kept_turns) {
            self.end_turn();
        } else if std::mem::take(&mut current.is_groups_turn) {
            self.kept_turns = self.kept_turns.saturating_add(1);
        }
    }

    pub(super) fn end_turn(&mut self) {
        let Some(current) = &mut self.current else { return };
        if std::mem::take(&mut current.is_groups_turn) {
            self.kept_turns = 0;
            self.effects.push(EpochEffect::EndTurn);
        }
    }
}
