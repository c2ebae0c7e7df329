//! Decides when an agent founds the group of its list (G30).
//!
//! In each *round*, the agent asks the listed nodes whether they are in a group or *outside* any.
//! The node with the lowest key founds the group once all have answered "outside" twice in a row.
//! After `FORMING_MS`, a majority suffices, and a node with a higher key may found it.

use super::{FORMING_MS, Formation, ListEffect, Peer, Position, ROUND_MS, Situation};
use crate::group::council::is_majority;
use debal_types::NodeKey;

/// The rounds in a row in which the nodes must be outside. One round could miss a group: a node may
/// join just after it has answered, and its inviter may lose its data before answering too. The
/// second round finds the node that has joined.
const CONFIRMING_ROUNDS: u64 = 2;
/// The rounds that a node waits for each outside node with a lower key, before it founds the group
/// itself.
const ROUNDS_PER_KEY: u64 = 2;

impl Formation {
    /// This node and those that are outside with an equal list, lowest key first.
    pub fn outsiders(&self, now_ms: u64) -> Vec<NodeKey> {
        let is_outside = |peer: &Peer| peer.position(now_ms) == Some(Position::Outside);
        let keys = self.list.keys.iter().copied();
        keys.filter(|key| self.peers.get(key).is_none_or(is_outside)).collect()
    }

    /// Whether a listed node has a group or is entering one. If its list differs, that can still be
    /// this ring's group, during a change of the list.
    pub fn is_group_reported(&self, now_ms: u64) -> bool {
        let mut reports = self.peers.values().filter_map(|peer| peer.recent(now_ms));
        reports.any(|report| matches!(report.position, Position::Busy | Position::Member { .. }))
    }

    /// The nodes that are outside by their answers to this round, counting this one.
    fn confirmed_outsiders(&self, now_ms: u64) -> usize {
        let is_outside = |peer: &&Peer| {
            peer.answered == Some(self.round) && peer.position(now_ms) == Some(Position::Outside)
        };
        self.peers.values().filter(is_outside).count().saturating_add(1)
    }

    /// Counts the rounds in a row in which a majority was outside. `has_moved` says that our own
    /// position has changed, which restarts the count.
    pub(super) fn end_round(&mut self, has_moved: bool, now_ms: u64) {
        let counts =
            !has_moved && is_majority(self.confirmed_outsiders(now_ms), self.list.keys.len());
        self.majority_rounds = if counts { self.majority_rounds.saturating_add(1) } else { 0 };
        self.is_confirming = false;
    }

    pub(super) fn found_if_agreed(&mut self, situation: &Situation, now_ms: u64) {
        if self.is_group_reported(now_ms) {
            self.majority_rounds = 0;
            return;
        }

        let is_unanimous = self.list.keys.first() == Some(&self.me)
            && self.confirmed_outsiders(now_ms) == self.list.keys.len();
        if is_unanimous && !self.is_confirming {
            self.is_confirming = true;
            self.begin_round(situation, true, now_ms);
        } else if is_unanimous || self.is_late_founder(now_ms) {
            // If founding fails, it is tried again after new rounds.
            self.is_confirming = false;
            self.majority_rounds = 0;
            self.round = self.round.wrapping_add(1);
            self.effects.push(ListEffect::Found);
        }
    }

    /// Whether to found the group with only a majority, because the wait for all listed nodes is
    /// over, and no node with a lower key has founded it.
    fn is_late_founder(&self, now_ms: u64) -> bool {
        let lower_keys = self.outsiders(now_ms).partition_point(|key| *key < self.me);
        let rounds = u64::try_from(lower_keys).unwrap_or(u64::MAX).saturating_mul(ROUNDS_PER_KEY);
        let wait_ms = FORMING_MS.saturating_add(rounds.saturating_mul(ROUND_MS));

        now_ms.saturating_sub(self.began_ms) >= wait_ms
            && self.majority_rounds >= CONFIRMING_ROUNDS.saturating_add(rounds)
    }
}
