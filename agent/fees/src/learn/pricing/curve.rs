//! A peer's fee rate as a function of our local balance with it, and the size of one change.
//!
//! The curve passes through an *anchor*: the rate and balance at which learning began. Recent
//! outflow raises it, and the revenue observed at other rates corrects it. Finally, a *markdown*
//! lowers the rate of a full channel that has lost its customers.

use super::{Tuning, USUAL_PPM};
use std::ops::RangeInclusive;

/// The rate rises further near depletion: it is inversely proportional to the balance plus
/// [`SCARCE_SAT`], raised to this power.
const SCARCITY: f64 = 0.2;
const SCARCE_SAT: f64 = 200_000.0;
/// A rise is a multiple not of the anchor's rate, but of a weighted geometric mean of that rate and
/// [`USUAL_PPM`]. This is the weight of the latter. Doubling 5 ppm would protect nothing, and
/// doubling 2,000 ppm would end all sales.
const USUAL_WEIGHT: f64 = 0.7;
/// A smaller change, in the logarithm of the rate, is not worth a gossip message.
const LEAST_CHANGE: f64 = 0.15;
/// One change moves a rate by at most this factor, so that customers can react before the next.
const LARGEST_STEP: f64 = 2.0;
/// A markdown begins at half of the capacity, and applies in full from this share on.
const FULL_SHARE: f64 = 0.9;

/// The reduction for a full channel that has lost its customers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Markdown {
    /// How many times the rate is halved.
    pub(super) halvings: f64,
    /// The markdown's floor, as a share of the rate that the balance alone would give.
    pub(super) lowest_share: f64,
}

/// A peer's rate at each balance, before the limits of the rules.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RateCurve {
    /// The rate at which the curve began.
    pub anchor_ppm: f64,
    /// The correction for the revenue observed at other rates.
    pub learned_factor: f64,
    /// The present local balance of all the peer's channels.
    pub local_sat: f64,
    /// The balance at which the curve began.
    pub anchor_sat: f64,
    /// The capacity of all the peer's channels.
    pub capacity_sat: f64,
    /// The peer's settled forwards in the demand model's window.
    pub forwards: u32,
    /// The rate that rebalancing into the peer's channels has recently cost, or zero.
    pub replacement_ppm: u32,
    /// See [`Tuning::slope`].
    pub(super) slope: f64,
    /// Above the anchor's balance, the curve has only this share of its steepness.
    pub(super) falling_share: f64,
    /// How much the recent outflow adds to the logarithm of the rate's factor.
    pub(super) sell_out: f64,
    /// The share of that outflow which has flowed back.
    pub(super) returned_share: f64,
    pub(super) markdown: Markdown,
}

impl RateCurve {
    /// A curve that no evidence has moved yet.
    #[must_use]
    pub fn new(anchor_ppm: f64, anchor_sat: f64, capacity_sat: f64) -> Self {
        let Tuning { slope, falling_share, .. } = Tuning::default();
        Self {
            anchor_ppm,
            learned_factor: 1.0,
            local_sat: anchor_sat,
            anchor_sat,
            capacity_sat,
            forwards: 0,
            replacement_ppm: 0,
            slope,
            falling_share,
            sell_out: 0.0,
            returned_share: 0.0,
            markdown: Markdown { halvings: 0.0, lowest_share: 1.0 },
        }
    }

    /// The factor on the anchor's rate at a balance. It is 1 at the anchor's balance.
    fn balance_factor(&self, local_sat: f64) -> f64 {
        let local_sat = local_sat.clamp(0.0, self.capacity_sat);
        let scarcity = ((self.anchor_sat + SCARCE_SAT) / (local_sat + SCARCE_SAT)).ln();
        let log =
            self.slope * (self.anchor_sat - local_sat) / self.capacity_sat + SCARCITY * scarcity;
        if log < 0.0 { (self.falling_share * log).exp() } else { log.exp() }
    }

    /// The anchor's rate, raised or lowered by a factor.
    fn scaled_ppm(&self, factor: f64) -> f64 {
        let unit_ppm = if factor > 1.0 {
            self.anchor_ppm * (USUAL_PPM / self.anchor_ppm).powf(USUAL_WEIGHT)
        } else {
            self.anchor_ppm
        };
        self.anchor_ppm + unit_ppm * (factor - 1.0)
    }

    /// The rate that a balance alone would give.
    pub fn balance_ppm(&self, local_sat: f64) -> f64 {
        self.scaled_ppm(self.balance_factor(local_sat))
    }

    /// [`Self::balance_ppm`], raised for the recent outflow. Outflow that has returned counts only
    /// while the balance is low, because a channel that sells whatever arrives is sold out too.
    pub fn sales_ppm(&self, local_sat: f64) -> f64 {
        let stock = (2.0 * local_sat / self.capacity_sat).clamp(0.0, 1.0);
        let sell_out = self.sell_out * (1.0 - self.returned_share * stock);
        self.scaled_ppm(sell_out.exp() * self.balance_factor(local_sat))
    }

    /// [`Self::sales_ppm`], corrected for the revenue observed at other rates.
    pub fn evidence_ppm(&self, local_sat: f64) -> f64 {
        self.learned_factor * self.sales_ppm(local_sat)
    }

    /// The rate at a balance, after any markdown.
    pub fn ppm_at(&self, local_sat: f64) -> f64 {
        let Markdown { halvings, lowest_share } = self.markdown;
        let ppm = self.evidence_ppm(local_sat);
        let fullness = ((local_sat / self.capacity_sat - 0.5) / (FULL_SHARE - 0.5)).clamp(0.0, 1.0);
        let lowest_factor = (lowest_share * self.balance_ppm(local_sat) / ppm).min(1.0);
        ppm * (-halvings).exp2().max(lowest_factor).powf(fullness)
    }

    /// Whether all rates are finite. The curve is monotone, so checking its ends is enough.
    pub(super) fn is_finite(&self) -> bool {
        [self.ppm_at(0.0), self.ppm_at(self.capacity_sat), self.markdown.halvings]
            .into_iter()
            .all(f64::is_finite)
    }

    /// The curve's rate without the limit on one step, to replace a node's default rate at once.
    pub fn first_ppm(&self, limits: &RangeInclusive<u32>) -> u32 {
        clamp_to(self.ppm_at(self.local_sat).round() as u32, limits)
    }

    /// The rate to set after `present_ppm`. It does not fall below the cost of a recent rebalance.
    /// The operator's limits apply at once.
    pub fn next_ppm(&self, present_ppm: u32, limits: &RangeInclusive<u32>) -> u32 {
        let present = f64::from(present_ppm);
        let lowest = (present / LARGEST_STEP).max(present.min(self.replacement_ppm.into()));
        let highest = LARGEST_STEP * present.max(1.0);
        let wanted_ppm =
            clamp_to(self.ppm_at(self.local_sat).max(lowest).min(highest).round() as u32, limits);
        let change = (f64::from(wanted_ppm.max(1)) / present.max(1.0)).ln().abs();
        if change > LEAST_CHANGE { wanted_ppm } else { clamp_to(present_ppm, limits) }
    }
}

/// Clamps a rate without `clamp`, which would panic if the limits of parallel channels conflict.
fn clamp_to(ppm: u32, limits: &RangeInclusive<u32>) -> u32 {
    ppm.min(*limits.end()).max(*limits.start())
}
