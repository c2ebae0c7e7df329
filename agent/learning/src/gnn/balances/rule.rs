//! The distributions of a balance that need no model: the GNN's baselines and fallbacks.

use std::cmp::Ordering;
use std::sync::LazyLock;

/// The prior is a mixture of a uniform part with this weight, and of exponential peaks at both
/// ends, like lnd's bimodal estimator.
const UNIFORM_WEIGHT: f64 = 0.5;
/// The mean distance of a peak's balances from its end, as a share of the capacity.
const END_SCALE: f64 = 0.05;
/// On mainnet, the side with the higher fee rate is the emptier one in this share of channels.
const DEARER_EMPTY: f64 = 0.8;

/// A bimodal distribution of the share that one end of a channel holds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bimodal {
    /// The probability that this end holds less than half.
    emptier: f64,
}

impl Bimodal {
    /// The fixed prior: either end is as likely to be the emptier one.
    pub const EVEN: Self = Self { emptier: 0.5 };

    /// Assumes that the end with the higher fee rate is probably the emptier one. `fee_rate`
    /// compares this end's rate with the other's.
    pub const fn dearer_side_empty(fee_rate: Ordering) -> Self {
        match fee_rate {
            Ordering::Greater => Self { emptier: DEARER_EMPTY },
            Ordering::Equal => Self::EVEN,
            Ordering::Less => Self { emptier: 1.0 - DEARER_EMPTY },
        }
    }

    /// The probability of at most this share.
    pub fn below(&self, share: f64) -> f64 {
        let symmetric = symmetric_cdf(share);
        2.0 * (self.emptier * symmetric.min(0.5)
            + (1.0 - self.emptier) * (symmetric - 0.5).max(0.0))
    }

    /// The inverse of [`Self::below`].
    pub fn quantile(&self, probability: f64) -> f64 {
        let lower = probability.min(self.emptier) / self.emptier;
        let upper = (probability - self.emptier).max(0.0) / (1.0 - self.emptier);
        symmetric_quantile(f64::midpoint(lower, upper))
    }
}

fn symmetric_cdf(share: f64) -> f64 {
    let far = (-1.0 / END_SCALE).exp();
    let near = (-share / END_SCALE).exp();
    let near_ends = f64::midpoint(1.0 - near, far / near - far) / (1.0 - far);
    UNIFORM_WEIGHT * share + (1.0 - UNIFORM_WEIGHT) * near_ends
}

/// The inverse of [`symmetric_cdf`], from a table.
fn symmetric_quantile(probability: f64) -> f64 {
    const STEPS: usize = 2_048;
    static TABLE: LazyLock<Vec<f64>> = LazyLock::new(|| {
        let bisect = |step: usize| {
            let mut range = 0.0..1.0;
            for _ in 0..30 {
                let middle = f64::midpoint(range.start, range.end);
                if symmetric_cdf(middle) * (STEPS as f64) < step as f64 {
                    range.start = middle;
                } else {
                    range.end = middle;
                }
            }
            range.start
        };
        (0..=STEPS).map(bisect).collect()
    });
    let position = probability * STEPS as f64;
    let step = position as usize;
    match TABLE.get(step..) {
        Some([low, high, ..]) => low + (high - low) * (position - step as f64),
        _ => 1.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dearer_side_holds_less_than_half_in_four_of_five_channels() {
        let dearer = Bimodal::dearer_side_empty(Ordering::Greater);
        let cheaper = Bimodal::dearer_side_empty(Ordering::Less);
        assert!((dearer.below(0.5) - 0.8).abs() < 1e-9);
        for step in 0..=100 {
            let share = f64::from(step) / 100.0;
            assert!((dearer.below(share) + cheaper.below(1.0 - share) - 1.0).abs() < 1e-9);
            assert!((dearer.quantile(dearer.below(share)) - share).abs() < 1e-4, "{share}");
        }
    }
}
