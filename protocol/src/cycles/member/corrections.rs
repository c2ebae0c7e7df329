//! Tracks a member's open requests, and the progress that cycles make with them (L2, L6).
//!
//! A *request* arises when the balance with a peer crosses a threshold or misses the operator's
//! target. A *correction* is the series of cycles that serves it. The balance is sampled once in an
//! epoch, and a request stays open for a few epochs, or for as long as the samples show progress.

use super::Member;
use crate::cycles::lending::{
    CorrectionState, LOAN_STEPS, REQUEST_EPOCHS, RequestTarget, WAIT_EPOCHS,
};
use crate::cycles::participation::{OpenRequest, Participation};
use crate::cycles::state::Attempt;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, VecDeque};

/// The channels with a peer at the time of a summary.
#[derive(Clone, Copy, Debug)]
struct Sample {
    /// The balance's distance from the target, as our own node shows it.
    distance_sat: u64,
    /// The amount of all cycles since the correction began.
    cycled_sat: u64,
}

/// The state of one peer's open request.
///
/// Time is counted in our own summaries, so that it passes only while the need is offered.
#[derive(Clone, Debug)]
pub(super) struct Correction {
    target: RequestTarget,
    /// The samples of this epoch and of up to [`WAIT_EPOCHS`] before it, oldest first.
    samples: VecDeque<Sample>,
    sampled_ms: u64,
    /// Epochs since the threshold was last crossed.
    age_epochs: u64,
    /// Epochs in a row that have begun without progress.
    stalled_epochs: u64,
    /// Whether the request has gone without progress for so long that the leader may pay
    /// *bystanders* to serve it: members that are on the route, but are not parties (L2). The flag
    /// stays set, or such a correction would wait again after each step.
    is_overdue: bool,
    /// The bid that the cheapest cycle would need, from [`Member::note_needed_prices`].
    needed_ppm: Option<u32>,
}

impl Correction {
    const fn new(target: RequestTarget, now_ms: u64) -> Self {
        Self {
            target,
            samples: VecDeque::new(),
            sampled_ms: now_ms,
            age_epochs: 0,
            stalled_epochs: 0,
            is_overdue: false,
            needed_ppm: None,
        }
    }

    fn cycled_sat(&self) -> u64 {
        self.samples.back().map_or(0, |sample| sample.cycled_sat)
    }

    /// Adds an epoch's sample, and judges the progress since the oldest one. Both the cycles and
    /// the balance must have moved by `point_sat`. If only the cycles counted, a member could keep
    /// a request open by draining the channel again. If only the balance counted, the node's own
    /// payments would pass as progress.
    fn add_sample(&mut self, sample: Sample, point_sat: u64, now_ms: u64) {
        let is_full = |samples: &VecDeque<Sample>| samples.len() as u64 >= WAIT_EPOCHS;
        let baseline = if is_full(&self.samples) { self.samples.pop_front() } else { None };
        self.samples.push_back(sample);
        self.sampled_ms = now_ms;

        let is_stalled = baseline.is_some_and(|baseline| {
            let net_sat = baseline.distance_sat.saturating_sub(sample.distance_sat);
            net_sat.min(sample.cycled_sat.saturating_sub(baseline.cycled_sat)) < point_sat
        });
        self.stalled_epochs = if is_stalled { self.stalled_epochs.saturating_add(1) } else { 0 };
        self.is_overdue |= is_stalled;
    }

    const fn is_open(&self) -> bool {
        self.age_epochs < REQUEST_EPOCHS || self.stalled_epochs == 0
    }
}

/// The amount that cycles move on the channels with `peer`, in either direction.
fn moved_sat<'a>(attempts: impl Iterator<Item = &'a Attempt>, peer: NodeKey) -> u64 {
    let sides = attempts.flat_map(|attempt| attempt.peers.into_iter().zip(attempt.amounts_msat));
    let amounts = sides.filter(|(side, _)| *side == peer).map(|(_, msat)| msat / 1_000);
    amounts.fold(0, u64::saturating_add)
}

impl Member {
    /// Opens a correction for each new request. The wait starts again if a threshold is crossed
    /// again.
    pub(super) fn open_corrections(
        &mut self,
        requests: &BTreeMap<NodeKey, RequestTarget>,
        now_ms: u64,
    ) {
        self.group.corrections.retain(|peer, correction| {
            let continues = |target| correction.age_epochs == 0 && correction.target == target;
            requests.get(peer).copied().is_none_or(continues)
        });
        for (peer, target) in requests {
            self.group.corrections.entry(*peer).or_insert_with(|| Correction::new(*target, now_ms));
        }
    }

    /// Opens, samples and closes the corrections at the start of an epoch.
    pub(super) fn update_corrections(
        &mut self,
        requests: &BTreeMap<NodeKey, RequestTarget>,
        now_ms: u64,
    ) {
        self.open_corrections(requests, now_ms);
        let mut corrections = std::mem::take(&mut self.group.corrections);
        if self.conditions.paused {
            return;
        }

        for (peer, correction) in &mut corrections {
            if !requests.contains_key(peer) {
                correction.age_epochs = correction.age_epochs.saturating_add(1);
            }
            let local_sat = self.sum_with(*peer, |channel| channel.local_sat);
            let committed_sat = moved_sat(self.committed_since(correction.sampled_ms), *peer);
            let sample = Sample {
                distance_sat: local_sat.abs_diff(correction.target.local_sat),
                cycled_sat: correction.cycled_sat().saturating_add(committed_sat),
            };
            correction.add_sample(sample, self.point_sat(*peer), now_ms);
        }

        corrections.retain(|_, correction| correction.is_open());
        self.group.corrections = corrections;
    }

    /// The peers with an open request, each with the local balance that would meet it.
    pub(super) fn correction_targets_sat(&self) -> impl Iterator<Item = (NodeKey, u64)> {
        self.group.corrections.iter().map(|(peer, correction)| (*peer, correction.target.local_sat))
    }

    /// One percent of the capacity with a peer: the smallest change that counts as progress.
    pub(super) fn point_sat(&self, peer: NodeKey) -> u64 {
        (self.sum_with(peer, |channel| channel.capacity_sat) / LOAN_STEPS).max(1)
    }

    /// The amount of this epoch's cycles, including those in flight.
    fn recently_moved_sat(&self, peer: NodeKey, correction: &Correction) -> u64 {
        let attempts = self.committed_since(correction.sampled_ms).chain(self.in_flight());
        moved_sat(attempts.filter(|attempt| attempt.started_ms >= correction.sampled_ms), peer)
    }

    /// The open requests, by peer.
    pub fn corrections(&self) -> BTreeMap<NodeKey, CorrectionState> {
        let state = |(peer, correction): (&NodeKey, &Correction)| {
            let recent_sat = self.recently_moved_sat(*peer, correction);
            let has_resumed = recent_sat >= self.point_sat(*peer);
            let has_begun = correction.cycled_sat() > 0 || recent_sat > 0;
            let state = CorrectionState {
                is_progressing: has_resumed || (has_begun && correction.stalled_epochs == 0),
                // In the first epoch without progress the request becomes overdue, so the leader
                // tries bystanders. Our own payments keep waiting if that has moved the balance.
                awaits_cycles: correction.stalled_epochs <= u64::from(has_resumed),
                is_surplus: self.sum_with(*peer, |channel| channel.local_sat)
                    > correction.target.local_sat,
                needed_ppm: correction.needed_ppm,
            };
            (*peer, state)
        };
        self.group.corrections.iter().map(state).collect()
    }

    /// Takes the bid that the cheapest cycle into each channel needs, and keeps it for the requests
    /// that this epoch's plans have left unserved.
    pub fn note_needed_prices(&mut self, needed_ppm: &BTreeMap<ChannelId, u32>) {
        let mut corrections = std::mem::take(&mut self.group.corrections);
        for (peer, correction) in &mut corrections {
            let channels =
                self.group.offers.peers.get(peer).into_iter().flat_map(|offer| &offer.channels);
            if self.recently_moved_sat(*peer, correction) == 0 {
                let ids = channels.map(|id| self.group.offers.published_id(*id));
                correction.needed_ppm = ids.filter_map(|id| needed_ppm.get(&id)).min().copied();
            }
        }
        self.group.corrections = corrections;
    }

    /// The extension to publish with the loans of [`Self::lend`]; `None` if it would be empty.
    pub fn participation(&self, epoch: u64) -> Option<Participation> {
        let request = |(peer, correction): (&NodeKey, &Correction)| {
            let RequestTarget { local_sat: target_sat, is_operators } = correction.target;
            let offers = &self.group.offers;
            let channel = offers.published_id(*offers.peers.get(peer)?.channels.first()?);
            let is_short = self.sum_with(*peer, |channel| channel.local_sat) < target_sat;
            is_short.then_some(OpenRequest {
                channel,
                is_overdue: correction.is_overdue,
                target_sat: is_operators.then_some(target_sat),
            })
        };

        // The leader holds back the bids of these requests in favour of free cycles. Without a
        // trusted member there can be none, so no request is published.
        let requests =
            self.group.corrections.iter().filter(|_| self.has_partners()).filter_map(request);
        Participation::new(epoch, self.opens_only(), requests)
    }
}
