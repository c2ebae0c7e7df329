//! The distributions of a balance that need no model: the GNN's baselines and fallbacks.

use std::cmp::Ordering;
use std::sync::LazyLock;

/// Half of all channels count as lying anywhere, the others as pushed to one of their ends: the
/// usual finding, and how lnd's own bimodal estimator thinks.
const ANYWHERE: f64 = 0.5;
/// The typical distance of such a balance from the channel's end, as a share of capacity.
const NEAR: f64 = 0.05;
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

    /// The rule "the dearer side is empty". `fee_rate` compares this end's with the other's.
    pub const fn dearer_side_empty(fee_rate: Ordering) -> Self {
        match fee_rate {
            Ordering::Greater => Self { emptier: DEARER_EMPTY },
            Ordering::Equal => Self::EVEN,
            Ordering::Less => Self { emptier: 1.0 - DEARER_EMPTY },
        }
    }

    /// The probability of at most this share.
    pub fn below(&self, share: f64) -> f64 {
        let even = even_below(share);
        2.0 * (self.emptier * even.min(0.5) + (1.0 - self.emptier) * (even - 0.5).max(0.0))
    }

    /// The inverse of [`Self::below`].
    pub fn quantile(&self, probability: f64) -> f64 {
        let lower = probability.min(self.emptier) / self.emptier;
        let upper = (probability - self.emptier).max(0.0) / (1.0 - self.emptier);
        even_quantile(f64::midpoint(lower, upper))
    }
}

fn even_below(share: f64) -> f64 {
    let far = (-1.0 / NEAR).exp();
    let near = (-share / NEAR).exp();
    let at_an_end = f64::midpoint(1.0 - near, far / near - far) / (1.0 - far);
    ANYWHERE * share + (1.0 - ANYWHERE) * at_an_end
}

/// The inverse of [`even_below`], from a table.
fn even_quantile(probability: f64) -> f64 {
    const STEPS: usize = 2_048;
    static TABLE: LazyLock<Vec<f64>> = LazyLock::new(|| {
        let bisect = |step: usize| {
            let mut range = 0.0..1.0;
            for _ in 0..30 {
                let middle = f64::midpoint(range.start, range.end);
                if even_below(middle) * (STEPS as f64) < step as f64 {
                    range.start = middle;
                } else {
                    range.end = middle;
                }
            }
            range.start
        };
        (0..=STEPS).map(bisect).collect()
    });
    let place = probability * STEPS as f64;
    let step = place as usize;
    match TABLE.get(step..) {
        Some([low, high, ..]) => low + (high - low) * (place - step as f64),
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
