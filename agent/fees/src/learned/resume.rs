//! Resumes learning after a reinstall, when the current rates were set by an earlier agent.
//!
//! The earlier agent may have raised a rate because of past sales (outgoing forwards). If learning
//! started from that rate, the same sales would raise it a second time. The *resumed start* is
//! therefore lower. It is chosen so that the learned curve gives the present rate, but is never
//! below the rate that those sales paid.
//!
//! If the operator raised the rate instead, the forwards look the same, and a lower start would
//! cost income. So both starts are stored, and the lower one applies only if there is evidence that
//! an earlier agent has set the rates, or if the operator declares so with `learning_start`.

use super::{LearnedFees, Learning, LearningStart, Memory, PeerChannels, RateOrigin, explain};
use crate::learn::DAY_S;
use crate::learn::pricing::{AnchorKind, NotFinite, RateCurve};
use crate::state::NodeState;

/// The smallest factor by which the learner raises a rate. A smaller rise has another cause.
const MIN_RISE_FACTOR: f64 = 1.15;
/// The iterations that fit a resumed start. Few are needed, because a curve is nearly proportional
/// to its start.
const FIT_ITERATIONS: usize = 4;
/// Sales at this many rates indicate automation. One manual rise leaves sales at only two.
const AUTOMATED_RATES: usize = 3;
/// How long rates stay unchanged after a reinstall. The earlier agent's last changes are unknown,
/// and they count towards the daily gossip limit.
const WAIT_S: i64 = DAY_S;
/// How long the operator is asked who has raised a rate.
const QUESTION_S: i64 = 14 * DAY_S;

type PeerCurves = Vec<Result<RateCurve, NotFinite>>;

/// Whether the node's payments show that an agent ran on it before this fee history began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EarlierAgent {
    /// No such payment was found, or the payments cannot be listed.
    #[default]
    NotFound,
    /// The payments are still being read.
    Pending,
    /// A payment was made by an agent.
    Found,
}

/// The start that applies if an earlier agent has set the channel's initial rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumedStart {
    /// The rate that replaces that of the start's anchor.
    pub fee_ppm: u32,
    /// Whether the node's earlier sales show that its rates were changed again and again.
    pub was_automated: bool,
}

impl Learning<'_> {
    fn is_declared_learned(&self) -> bool {
        self.enrolled.terms.start == LearningStart::LearnedRates
    }

    /// Whether the initial rate counts as learned. An earlier agent alone is no evidence of that,
    /// because it may have left the fees to the operator.
    fn has_learned_rate(&self, memory: &Memory) -> bool {
        let was_automated = self.start.resumed.is_some_and(|resumed| resumed.was_automated);
        self.is_declared_learned() || (memory.earlier_agent == EarlierAgent::Found && was_automated)
    }
}

impl PeerChannels<'_> {
    /// The mean rate that the peer's past sales paid, plus the largest inbound discount. Returns
    /// `None` unless learning begins now, at a clearly higher rate of unknown origin.
    fn earlier_ppm(&self, discount_ppm: f64) -> Option<f64> {
        let begins_at_initial_rate =
            self.0.iter().all(|channel| channel.is_new && channel.enrolled.has_initial_rate());
        let sold_sat: f64 = self.0.iter().map(|channel| channel.demand.sold_sat as f64).sum();
        let fees_msat: f64 = self.0.iter().map(|channel| channel.demand.fees_msat as f64).sum();
        (begins_at_initial_rate && self.anchor_kind() == AnchorKind::Operator && sold_sat > 0.0)
            .then(|| 1e3 * fees_msat / sold_sat + discount_ppm)
            .filter(|earlier_ppm| f64::from(self.present_ppm()) > MIN_RISE_FACTOR * earlier_ppm)
    }

    /// A lower starting rate, with which `curve` would come closer to the present rate; `None` if
    /// the start needs no lowering.
    fn lower_start_ppm(&self, curve: &RateCurve, discount_ppm: f64) -> Option<u32> {
        let earlier_ppm = self.earlier_ppm(discount_ppm)?;
        let present_ppm = f64::from(self.present_ppm());
        let start_ppm = self.start()?.anchor.fee_ppm;
        let fitted_ppm = f64::from(start_ppm) * present_ppm / curve.ppm_at(curve.local_sat);
        let lower_ppm = fitted_ppm.max(earlier_ppm).round() as u32;
        (lower_ppm < start_ppm).then_some(lower_ppm)
    }

    /// Whether the peer's rate is kept, because this is the first day after a reinstall.
    pub(super) fn waits_after_reinstall(&self, memory: &Memory, now_s: i64) -> bool {
        let age_s = memory.installed_s.map(|installed_s| now_s.saturating_sub(installed_s));
        let may_be_reinstalled = memory.earlier_agent != EarlierAgent::NotFound
            || self.0.iter().any(Learning::is_declared_learned);
        // Keep only a rate that is still the initial one. The reinstall may be recognized late,
        // after the same sales have raised the rate a second time, and that rate must not stay.
        let is_unchanged = self.0.iter().any(|channel| {
            let rate = channel.enrolled.operator_rate;
            rate.origin == RateOrigin::Initial && rate.fee_ppm == self.present_ppm()
        });
        may_be_reinstalled
            && is_unchanged
            && age_s.is_some_and(|age_s| (0..WAIT_S).contains(&age_s))
    }

    /// Whether to ask the operator who raised the initial rate, because the answer would change the
    /// peer's rate. The question is dropped after `QUESTION_S`.
    fn is_in_doubt(&self, now_s: i64) -> bool {
        self.anchor_kind() == AnchorKind::Operator
            && self.start().is_some_and(|start| {
                let lower_ppm = start.resumed.map_or(start.anchor.fee_ppm, |lower| lower.fee_ppm);
                f64::from(start.anchor.fee_ppm) > MIN_RISE_FACTOR * f64::from(lower_ppm)
                    && now_s.saturating_sub(start.at_s) < QUESTION_S
            })
    }
}

impl LearnedFees {
    /// Adds a resumed start to each new start that could count sales twice.
    pub(super) fn fit_resumed_starts(
        &mut self,
        by_peer: &mut [PeerChannels<'_>],
        state: &NodeState,
        curves_of: impl Fn(&[PeerChannels<'_>]) -> PeerCurves,
    ) {
        // With an inbound discount, customers pay less than a rate that has never changed.
        let inbound = state.channels.iter().map(|channel| channel.local_policy.inbound_fee_ppm);
        let discount_ppm = inbound.fold(0, i64::min).unsigned_abs() as f64;
        if by_peer.iter().all(|channels| channels.earlier_ppm(discount_ppm).is_none()) {
            return;
        }

        let mut all_channels = by_peer.iter().flat_map(|channels| &channels.0);
        let was_automated =
            all_channels.any(|channel| channel.demand.rates_with_sales() >= AUTOMATED_RATES);

        for _ in 0..FIT_ITERATIONS {
            let curves = curves_of(by_peer);
            for (channels, curve) in by_peer.iter_mut().zip(&curves) {
                let Ok(curve) = curve else { continue };
                let Some(fee_ppm) = channels.lower_start_ppm(curve, discount_ppm) else { continue };
                let resumed = Some(ResumedStart { fee_ppm, was_automated });
                for channel in &mut channels.0 {
                    channel.start.resumed = resumed;
                    channel.resumes = true;
                    let stored = self.new_starts.entry(channel.enrolled.channel.chan_id);
                    stored.and_modify(|start| start.resumed = resumed);
                }
            }
        }
    }

    /// Decides which channels use their resumed start, and about which to ask the operator.
    pub(super) fn choose_starts(
        &mut self,
        by_peer: &mut [PeerChannels<'_>],
        memory: &Memory,
        now_s: i64,
    ) {
        for channels in by_peer {
            for channel in &mut channels.0 {
                channel.resumes = channel.has_learned_rate(memory);
            }
            if channels.is_in_doubt(now_s) {
                let ids = channels.0.iter().map(|channel| channel.enrolled.channel.chan_id);
                self.in_doubt.extend(ids);
            }
        }
    }

    /// The question for the operator, while it is unknown who has raised some initial rates.
    pub fn start_question(&self) -> Option<String> {
        explain::start_question(&self.in_doubt)
    }

    /// Like [`Self::start_question`], but only in the pass in which the question arises.
    pub fn new_start_question(&self) -> Option<String> {
        let is_new = self.in_doubt.iter().any(|channel| self.new_starts.contains_key(channel));
        self.start_question().filter(|_| is_new)
    }
}
