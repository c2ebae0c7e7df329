//! The start of a peer whose rate has already risen since its sales, as after a reinstall.
//!
//! Starting at that rate would raise it again for the same sales. Starting at the rate that they
//! paid would undo an operator's recent rise. The start therefore lies between the two, where the
//! curve passes through the present rate.

use super::{LearnedFees, PeerChannels};
use crate::state::NodeState;
use debal_fees_learn::pricing::{AnchorKind, NotFinite, RateCurve};

/// The learner makes no smaller change, so a smaller difference is not its work.
const LEAST_RISE: f64 = 1.15;
/// A curve is nearly proportional to its start, so a few corrections are enough.
const CORRECTIONS: usize = 4;

type PeerCurves = Vec<Result<RateCurve, NotFinite>>;

impl PeerChannels<'_> {
    /// The mean rate of its sales, if learning begins now at a rate of unknown origin.
    fn earlier_ppm(&self) -> Option<f64> {
        let begins =
            self.0.iter().all(|channel| channel.is_new && channel.enrolled.has_initial_rate());
        let sold_sat: f64 = self.0.iter().map(|channel| channel.demand.sold_sat as f64).sum();
        let fees_msat: f64 = self.0.iter().map(|channel| channel.demand.fees_msat as f64).sum();
        (begins && self.anchor_kind() == AnchorKind::Operator && sold_sat > 0.0)
            .then(|| 1e3 * fees_msat / sold_sat)
    }

    /// A start that brings `curve` down towards the present rate.
    fn lower_start_ppm(&self, curve: &RateCurve, discount_ppm: f64) -> Option<u32> {
        let earlier_ppm = self.earlier_ppm()? + discount_ppm;
        let present_ppm = f64::from(self.present_ppm());
        let start_ppm = self.start()?.anchor.fee_ppm;
        let fitted_ppm = f64::from(start_ppm) * present_ppm / curve.ppm_at(curve.local_sat);
        let lower_ppm = fitted_ppm.max(earlier_ppm).round() as u32;
        (present_ppm > LEAST_RISE * earlier_ppm && lower_ppm < start_ppm).then_some(lower_ppm)
    }
}

impl LearnedFees {
    /// Lowers the new starts that would count sales twice, and returns the curves of all peers.
    pub(super) fn fit_starts(
        &mut self,
        by_peer: &mut [PeerChannels<'_>],
        state: &NodeState,
        curves_of: impl Fn(&[PeerChannels<'_>]) -> PeerCurves,
    ) -> PeerCurves {
        // With an inbound discount, customers pay less than a rate that has never changed.
        let inbound = state.channels.iter().map(|channel| channel.local_policy.inbound_fee_ppm);
        let discount_ppm = inbound.fold(0, i64::min).unsigned_abs() as f64;

        let mut curves = curves_of(by_peer);
        for _ in 0..CORRECTIONS {
            let mut has_changed = false;
            for (channels, curve) in by_peer.iter_mut().zip(&curves) {
                let Ok(curve) = curve else { continue };
                let Some(fee_ppm) = channels.lower_start_ppm(curve, discount_ppm) else { continue };
                for channel in &mut channels.0 {
                    channel.start.anchor.fee_ppm = fee_ppm;
                    let stored = self.new_starts.entry(channel.enrolled.channel.chan_id);
                    stored.and_modify(|start| start.anchor.fee_ppm = fee_ppm);
                }
                has_changed = true;
            }
            if !has_changed {
                break;
            }
            curves = curves_of(by_peer);
        }
        curves
    }
}
