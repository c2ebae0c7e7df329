//! A histogram over the share of a channel that one end holds.

use crate::gnn::OUTPUTS;

/// The number of bins in a histogram.
pub const BINS: usize = OUTPUTS;
/// The bins are symmetric, and narrow near both ends, where depleted channels are.
const EDGES: [f64; BINS + 1] = [
    0.0, 0.004, 0.015, 0.04, 0.09, 0.17, 0.27, 0.38, 0.5, 0.62, 0.73, 0.83, 0.91, 0.96, 0.985,
    0.996, 1.0,
];
/// This much probability is spread evenly over the bins, so that no balance is ruled out.
const FLOOR: f32 = 0.01;
/// Cumulative probabilities are stored as integers, with this value for 1.
const SCALE: f64 = u16::MAX as f64;

/// The distribution of a share between 0 and 1; uniform within each bin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Distribution([u16; BINS + 1]);

impl Distribution {
    /// From the relative weights of the bins. Weights that are not finite count as equal.
    pub(crate) fn from_weights(weights: [f32; BINS]) -> Self {
        let total: f32 = weights.iter().sum();
        let (weights, total) =
            if total.is_normal() { (weights, total) } else { ([1.0; BINS], BINS as f32) };

        let mut cumulative = [0; BINS + 1];
        let mut sum = 0.0;
        for (slot, weight) in cumulative[1..].iter_mut().zip(weights) {
            sum += (1.0 - FLOOR) * weight / total + FLOOR / BINS as f32;
            *slot = (sum * SCALE as f32) as u16;
        }
        cumulative[BINS] = u16::MAX;
        Self(cumulative)
    }

    /// The histogram of a cumulative distribution function.
    pub fn from_cdf(cdf: impl Fn(f64) -> f64) -> Self {
        Self::from_weights(std::array::from_fn(|bin| {
            (cdf(EDGES[bin + 1]) - cdf(EDGES[bin])).max(0.0) as f32
        }))
    }

    /// The bin of a share.
    pub fn bin(share: f64) -> usize {
        EDGES[1..BINS].partition_point(|edge| *edge <= share)
    }

    /// The probability of a bin.
    pub fn mass(&self, bin: usize) -> f64 {
        let pair = self.0.get(bin).zip(self.0.get(bin + 1));
        pair.map_or(0.0, |(low, high)| f64::from(high.saturating_sub(*low)) / SCALE)
    }

    /// The probability of at most this share.
    pub fn below(&self, share: f64) -> f64 {
        let bin = Self::bin(share);
        let share = share.clamp(0.0, 1.0);
        let within = (share - EDGES[bin]) / (EDGES[bin + 1] - EDGES[bin]);
        f64::from(self.0[bin]) / SCALE + within * self.mass(bin)
    }

    /// The inverse of [`Self::below`].
    pub fn quantile(&self, probability: f64) -> f64 {
        let bin = self.0[1..BINS].partition_point(|sum| f64::from(*sum) <= probability * SCALE);
        let within = (probability - f64::from(self.0[bin]) / SCALE) / self.mass(bin);
        EDGES[bin] + within.clamp(0.0, 1.0) * (EDGES[bin + 1] - EDGES[bin])
    }

    /// The distribution of the other end's balance.
    #[must_use]
    pub fn mirrored(&self) -> Self {
        Self(std::array::from_fn(|edge| u16::MAX - self.0[BINS - edge]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_invert_probabilities_and_the_other_end_holds_the_rest() {
        let distribution = Distribution::from_cdf(f64::sqrt);
        for step in 0..=100 {
            let share = f64::from(step) / 100.0;
            assert!(
                (distribution.quantile(distribution.below(share)) - share).abs() < 1e-9,
                "{share}"
            );
            assert!(
                (distribution.mirrored().below(1.0 - share) + distribution.below(share) - 1.0)
                    .abs()
                    < 1e-9
            );
            assert!((distribution.below(share) - share.sqrt()).abs() < 0.02, "{share}");
        }
        let broken = Distribution::from_weights([f32::NAN; BINS]);
        assert!((broken.below(0.5) - 0.5).abs() < 1e-3);
    }
}
