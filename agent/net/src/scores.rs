//! The application's part of a peer's gossip score: the base score that the consumer (the agent)
//! has set, less a decaying penalty for exceeding limits.
//!
//! Both tables are bounded. When one is full, it records no further peers.

use std::collections::HashMap;

use libp2p::PeerId;

use crate::{
    gossip::{APP_SCORE_MAX, APP_SCORE_MIN},
    limits::MAX_TRACKED_KEYS,
};

/// The share of a penalty that remains after a second. The half-life is about seven seconds.
const PENALTY_DECAY: f64 = 0.9;
/// The largest penalty graylists a peer, and decays in about a minute.
const PENALTY_MAX: f64 = 300.0;
/// Penalties below this are forgotten.
const PENALTY_MIN: f64 = 0.5;

#[derive(Debug, Default)]
pub(crate) struct Scores {
    base: HashMap<PeerId, f64>,
    penalties: HashMap<PeerId, f64>,
}

impl Scores {
    /// Stores the consumer's score and returns the peer's total.
    pub(crate) fn set_base(&mut self, peer: PeerId, score: f64) -> f64 {
        let score = if score.is_nan() { 0.0 } else { score.clamp(APP_SCORE_MIN, APP_SCORE_MAX) };
        if score == APP_SCORE_MIN {
            self.base.remove(&peer);
        } else if self.base.len() < MAX_TRACKED_KEYS || self.base.contains_key(&peer) {
            self.base.insert(peer, score);
        }
        self.total(&peer)
    }

    /// Adds a penalty and returns the peer's total.
    pub(crate) fn penalise(&mut self, peer: PeerId, amount: f64) -> f64 {
        if self.penalties.len() < MAX_TRACKED_KEYS || self.penalties.contains_key(&peer) {
            let penalty = self.penalties.entry(peer).or_insert(0.0);
            *penalty = (*penalty + amount).min(PENALTY_MAX);
        }
        self.total(&peer)
    }

    /// The peer's total score. Without a base score it is the minimum, which excludes the peer from
    /// gossip.
    pub(crate) fn total(&self, peer: &PeerId) -> f64 {
        self.base.get(peer).unwrap_or(&APP_SCORE_MIN) - self.penalties.get(peer).unwrap_or(&0.0)
    }

    /// Applies one second of decay. Returns the peers that had a penalty, with their new totals.
    pub(crate) fn decay(&mut self) -> Vec<(PeerId, f64)> {
        let changed: Vec<PeerId> = self.penalties.keys().copied().collect();
        self.penalties.values_mut().for_each(|penalty| *penalty *= PENALTY_DECAY);
        self.penalties.retain(|_, penalty| *penalty >= PENALTY_MIN);
        changed.into_iter().map(|peer| (peer, self.total(&peer))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_penalty_is_capped_and_decays_to_the_base_score() {
        let mut scores = Scores::default();
        let peer = PeerId::random();
        assert_eq!(scores.set_base(peer, 20.0), 20.0);
        (0..10_000).for_each(|_| {
            scores.penalise(peer, 1.0);
        });
        assert_eq!(scores.total(&peer), 20.0 - PENALTY_MAX);
        let seconds = (1..).find(|_| scores.decay().iter().all(|(_, total)| *total >= 20.0));
        assert!(seconds.is_some_and(|seconds| seconds <= 62), "healed after {seconds:?} s");
        assert!(scores.decay().is_empty());
    }

    #[test]
    fn absurd_scores_are_clamped() {
        let mut scores = Scores::default();
        let peer = PeerId::random();
        assert_eq!(scores.set_base(peer, f64::NAN), 0.0);
        assert_eq!(scores.set_base(peer, f64::INFINITY), APP_SCORE_MAX);
        assert_eq!(scores.set_base(peer, f64::NEG_INFINITY), APP_SCORE_MIN);
    }
}
