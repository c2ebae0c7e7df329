//! Payment amounts, taken from a trace or drawn from a distribution.
//!
//! The distribution is a log-normal with different widths below and above the median. It is fitted
//! to the published quantiles of 40,000 Lightning payments of 2021: 2,534 sat at 5 %, 24,999 sat at
//! 50 % and 878,003 sat at 95 %. No third party's trace is shipped.

use crate::random;
use rand_chacha::ChaCha8Rng;

const MEDIAN_SAT: f64 = 24_999.0;
const QUANTILE_05_SAT: f64 = 2_534.0;
const QUANTILE_95_SAT: f64 = 878_003.0;
/// The standard normal's 95 % quantile.
const Z_95: f64 = 1.644_853_626_951_472_2;
/// Drawing gives up after this many consecutive amounts outside the bounds.
const MAX_REJECTIONS: usize = 100_000;
const MIN_AMOUNT_MSAT: u64 = 1_000;

/// The source of payment amounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Amounts {
    /// The fitted distribution.
    Fitted,
    /// A trace's amounts in msat. They are used in order, and repeated when they run out.
    Trace(Vec<u64>),
}

impl Amounts {
    /// Multiplies the amounts by `load`, and leaves out those above `bound_msat`.
    ///
    /// # Errors
    /// No amount is within the bounds.
    pub fn under(&self, bound_msat: u64, load: f64, seed: u64) -> Result<Bounded, String> {
        let none_fits = || {
            format!(
                "no amount times {load} is between 1 and {} sat, half the median capacity; \
                 change --load or the trace",
                bound_msat / 1_000
            )
        };

        let mut source = match self {
            Self::Fitted => {
                let rng = random::stream(seed, "amounts", 0);
                Bounded { fitted: Some(rng), trace_msat: Vec::new(), next: 0, bound_msat, load }
            }
            Self::Trace(raw) => {
                let trace_msat: Vec<u64> =
                    raw.iter().filter_map(|msat| scaled(*msat, load, bound_msat)).collect();
                if trace_msat.is_empty() {
                    return Err(none_fits());
                }
                Bounded { fitted: None, trace_msat, next: 0, bound_msat, load }
            }
        };

        if self == &Self::Fitted && source.draw().is_none() {
            return Err(none_fits());
        }
        Ok(source)
    }
}

/// An endless sequence of amounts within the bounds.
pub struct Bounded {
    /// `None` for a trace.
    fitted: Option<ChaCha8Rng>,
    /// The trace's scaled amounts.
    trace_msat: Vec<u64>,
    next: usize,
    bound_msat: u64,
    load: f64,
}

impl Bounded {
    pub(crate) fn next_msat(&mut self) -> u64 {
        if self.fitted.is_some() {
            return self.draw().unwrap_or(MIN_AMOUNT_MSAT);
        }
        let amount = self.trace_msat.get(self.next % self.trace_msat.len().max(1)).copied();
        self.next = self.next.wrapping_add(1);
        amount.unwrap_or(MIN_AMOUNT_MSAT)
    }

    fn draw(&mut self) -> Option<u64> {
        let rng = self.fitted.as_mut()?;
        (0..MAX_REJECTIONS).find_map(|_| scaled(fitted_msat(rng), self.load, self.bound_msat))
    }
}

fn fitted_msat(rng: &mut ChaCha8Rng) -> u64 {
    let z = random::normal(rng);
    // The ratio between the median and the 5 or 95 % quantile sets the width on each side.
    let tail = if z < 0.0 { MEDIAN_SAT / QUANTILE_05_SAT } else { QUANTILE_95_SAT / MEDIAN_SAT };
    msat(MEDIAN_SAT * (z * tail.ln() / Z_95).exp() * 1_000.0)
}

/// An amount times `load`, rounded down to whole sat. `None` above the bound or below one sat.
pub(crate) fn scaled(raw_msat: u64, load: f64, bound_msat: u64) -> Option<u64> {
    let amount = msat(raw_msat as f64 * load) / 1_000 * 1_000;
    (MIN_AMOUNT_MSAT..=bound_msat).contains(&amount).then_some(amount)
}

/// Describes how [`scaled`] rounds or skips an amount, if it does.
pub(crate) fn change(raw_msat: u64, load: f64, bound_msat: u64) -> Option<&'static str> {
    let exact_msat = msat(raw_msat as f64 * load);
    match scaled(raw_msat, load, bound_msat) {
        Some(sent_msat) if sent_msat == exact_msat => None,
        Some(_) => Some("the amount is rounded down to whole sat"),
        None if exact_msat < MIN_AMOUNT_MSAT => Some("skipped, because the amount is below 1 sat"),
        None => Some("skipped, because the amount exceeds half the median capacity; see --load"),
    }
}

fn msat(value: f64) -> u64 {
    value.max(0.0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fitted_amounts_have_the_published_quantiles() {
        let mut amounts = Amounts::Fitted.under(u64::MAX, 1.0, 1).unwrap();
        let mut drawn: Vec<u64> = (0..40_000).map(|_| amounts.next_msat() / 1_000).collect();
        drawn.sort_unstable();
        for (index, published) in [(2_000, 2_534), (20_000, 24_999), (38_000, 878_003)] {
            let drawn = drawn[index];
            assert!(drawn.abs_diff(published) * 10 < published, "{drawn} {published}");
        }
    }

    #[test]
    fn a_trace_keeps_its_order_skips_what_is_too_large_and_starts_again() {
        let trace = Amounts::Trace(vec![2_000, 90_000, 3_500, 0]);
        let mut amounts = trace.under(20_000, 2.0, 1).unwrap();
        let drawn: Vec<u64> = (0..3).map(|_| amounts.next_msat()).collect();
        assert_eq!(drawn, [4_000, 7_000, 4_000]);
    }

    #[test]
    fn a_bound_no_amount_can_meet_is_refused() {
        assert!(Amounts::Trace(vec![5_000]).under(4_000, 1.0, 1).is_err());
        assert!(Amounts::Fitted.under(0, 1.0, 1).is_err());
    }
}
