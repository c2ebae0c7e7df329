//! The distribution of a channel direction's liquidity, as a fraction of the usable capacity: a
//! prior, calibrated on our HTLC results and weighted towards the last measured range.

use super::EPSILON;
use debal_learn::gnn::balances::{Bimodal, Distribution};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The fixed-point scale of the GNN's calibration parameters.
const UNIT: f64 = 1e6;
/// The learning rate of the GNN's calibration, which reflects about the last 200 HTLC results.
const RATE: f64 = 0.02;
/// Limits on the GNN's calibration, so that peers that fail our HTLCs on purpose cannot make all
/// other channels appear depleted.
const SLOPES: RangeInclusive<f64> = 0.5..=1.5;
const SHIFTS: RangeInclusive<f64> = -0.7..=0.7;

fn logit(probability: f64) -> f64 {
    (probability / (1.0 - probability)).ln()
}

fn logistic(logit: f64) -> f64 {
    1.0 / (1.0 + (-logit).exp())
}

/// Platt scaling of the GNN's success probabilities, fitted online to our own results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Correction {
    /// The multiplier of the GNN's log odds of success, as a fixed-point offset from 1.
    slope: i32,
    /// The fixed-point offset added to the GNN's log odds of success.
    shift: i32,
}

impl Correction {
    fn slope(self) -> f64 {
        (1.0 + f64::from(self.slope) / UNIT).clamp(*SLOPES.start(), *SLOPES.end())
    }

    fn shift(self) -> f64 {
        (f64::from(self.shift) / UNIT).clamp(*SHIFTS.start(), *SHIFTS.end())
    }

    fn apply(self, chance: f64) -> f64 {
        if self == Self::default() {
            return chance;
        }
        logistic(self.slope() * logit(chance.clamp(0.0, 1.0)) + self.shift())
    }

    fn invert(self, chance: f64) -> f64 {
        if self == Self::default() {
            return chance;
        }
        logistic((logit(chance.clamp(0.0, 1.0)) - self.shift()) / self.slope())
    }

    /// Updates the calibration with an HTLC result; `chance` is the GNN's raw success probability.
    pub(super) fn learn(&mut self, chance: f64, passed: bool) {
        let chance = chance.clamp(0.02, 0.98);
        let step = RATE * (f64::from(passed) - self.apply(chance));
        self.slope = ((self.slope() - 1.0 + step * logit(chance)) * UNIT) as i32;
        self.shift = ((self.shift() + step) * UNIT) as i32;
    }
}

#[derive(Clone, Copy, Debug)]
enum Base {
    Simple(Bimodal),
    Learned(Distribution, Correction),
}

/// Evidence that, with probability `weight`, a direction's liquidity lies between the quantiles
/// `from` and `to` of its prior distribution.
#[derive(Clone, Copy, Debug)]
struct Emphasis {
    from: f64,
    to: f64,
    weight: f64,
}

impl Emphasis {
    /// Converts `part`, a value of the prior's CDF, to the CDF after the evidence: a mixture of the
    /// prior, and of the prior restricted to `from..to`.
    fn apply(self, part: f64) -> f64 {
        let within = ((part - self.from) / (self.to - self.from)).clamp(0.0, 1.0);
        (1.0 - self.weight) * part + self.weight * within
    }

    fn invert(self, part: f64) -> f64 {
        let start = self.apply(self.from);
        let within = ((part - start) / (self.apply(self.to) - start)).clamp(0.0, 1.0);
        ((part - self.weight * within) / (1.0 - self.weight)).clamp(0.0, 1.0)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    base: Base,
    emphasis: Option<Emphasis>,
}

impl Shape {
    pub(super) const FIXED: Self = Self::simple(Bimodal::EVEN);

    pub(super) const fn simple(bimodal: Bimodal) -> Self {
        Self { base: Base::Simple(bimodal), emphasis: None }
    }

    pub(super) const fn learned(distribution: Distribution, correction: Correction) -> Self {
        Self { base: Base::Learned(distribution, correction), emphasis: None }
    }

    /// Adds evidence that, with probability `weight`, the liquidity lies within `shares` (fractions
    /// of the usable capacity). Computing quantiles requires a weight below 1.
    pub(super) fn with_evidence(self, shares: RangeInclusive<f64>, weight: f64) -> Self {
        let from = self.prior_below(*shares.start());
        let to = self.prior_below(*shares.end());
        Self { emphasis: (to - from > EPSILON).then_some(Emphasis { from, to, weight }), ..self }
    }

    fn prior_below(&self, share: f64) -> f64 {
        match &self.base {
            Base::Simple(bimodal) => bimodal.below(share),
            Base::Learned(distribution, correction) => {
                1.0 - correction.apply(1.0 - distribution.below(share))
            }
        }
    }

    /// The CDF: the probability that the liquidity is at most `share` of the usable capacity.
    pub(super) fn below(&self, share: f64) -> f64 {
        let part = self.prior_below(share);
        self.emphasis.map_or(part, |emphasis| emphasis.apply(part))
    }

    /// The inverse CDF: the liquidity at probability `part`, as a fraction of the usable capacity.
    pub(super) fn quantile(&self, part: f64) -> f64 {
        let part = self.emphasis.map_or(part, |emphasis| emphasis.invert(part));
        match &self.base {
            Base::Simple(bimodal) => bimodal.quantile(part),
            Base::Learned(distribution, correction) => {
                distribution.quantile(1.0 - correction.invert(1.0 - part))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_invert_probabilities_with_a_correction_and_evidence() {
        let correction = Correction { slope: -300_000, shift: 400_000 };
        let shape = Shape::learned(Distribution::from_cdf(f64::sqrt), correction)
            .with_evidence(0.2..=0.4, 0.6);
        assert!(shape.below(0.4) - shape.below(0.2) > 0.6);
        for step in 0..=100 {
            let share = f64::from(step) / 100.0;
            assert!((shape.quantile(shape.below(share)) - share).abs() < 1e-6, "{share}");
        }
    }

    #[test]
    fn a_correction_learns_the_observed_frequencies_within_its_limits() {
        let mut correction = Correction::default();
        for result in 0..2_000 {
            correction.learn(0.9, result * 7 % 10 < 7);
            correction.learn(0.5, result * 4 % 10 < 4);
        }
        assert!((correction.apply(0.9) - 0.7).abs() < 0.03, "{correction:?}");
        assert!((correction.apply(0.5) - 0.4).abs() < 0.03, "{correction:?}");
        (0..10_000).for_each(|_| correction.learn(0.5, false));
        assert!((correction.apply(0.5) - 0.33).abs() < 0.01, "{correction:?}");
    }
}
