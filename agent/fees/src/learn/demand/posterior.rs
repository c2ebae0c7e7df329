//! The posterior over the grid of demand curves, with the priors that the learner uses.
//!
//! Demand is counted in *bursts*: forwards that follow each other closely count as one. Similar fee
//! rates are grouped into a *class*, and a *trial* is what was observed at one class. A curve's
//! *half-demand rate* is the fee rate at which half of its demand remains.

use super::{CURVES, HALF_RANGE_PPM, HALVES, STEEPNESS, half_ppm, remaining_share};
use crate::learn::traffic::{RATE_CLASSES, RateTrial, class_ppm};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The prior guess of the demand at a rate of zero, as a multiple of a typical channel's bursts per
/// day. The guess weighs as much as `FREE_DEMAND_BURSTS` observed bursts.
const FREE_DEMAND: f64 = 2.5;
const FREE_DEMAND_BURSTS: f64 = 0.1;
/// The half-demand rate is guessed as this multiple of the operator's rate, plus [`HALF_PPM`]. In
/// published records of real routing, demand hardly reacts below 400 ppm.
const HALF_PER_ANCHOR: f64 = 0.5;
const HALF_PPM: f64 = 800.0;
/// The prior standard deviation of the logarithm of the half-demand rate.
const HALF_SPREAD: f64 = 3.0;
/// Curves whose probability relative to the best is below this are dropped.
const NEGLIGIBLE: f64 = 0.003;

/// The share of demand that remains at one class of rates under each curve, and its logarithm.
struct Shares {
    remaining: [f64; CURVES],
    logs: [f64; CURVES],
}

static SHARES: LazyLock<Vec<Shares>> = LazyLock::new(|| {
    let shares = |class: usize| {
        let remaining: [f64; CURVES] = std::array::from_fn(|curve| {
            let steepness = STEEPNESS[curve % STEEPNESS.len()];
            remaining_share(class_ppm(class), half_ppm(curve / STEEPNESS.len()), steepness)
        });
        Shares { remaining, logs: remaining.map(f64::ln) }
    };
    (0..RATE_CLASSES).map(shares).collect()
});

/// A rate's fractional index in the grid of half-demand rates.
fn half_position(ppm: f64) -> f64 {
    let (low, high) = HALF_RANGE_PPM;
    (ppm / low).ln() / (high / low).ln() * (HALVES - 1) as f64
}

/// The index of the grid's half-demand rate that is nearest to `ppm`.
pub(crate) fn half_index(ppm: f64) -> usize {
    (half_position(ppm).round() as usize).min(HALVES - 1)
}

/// How well each curve explains some trials.
pub(crate) struct Posterior {
    /// The log-likelihoods.
    logs: Vec<f64>,
    /// The log-likelihoods that judge only how demand differs between rates, and not how high it
    /// is.
    response_logs: Vec<f64>,
    /// The bursts a day at a rate of zero.
    free_bursts: Vec<f64>,
}

struct Belief {
    curve: usize,
    probability: f64,
    free_bursts: f64,
}

/// The probabilities of the plausible curves.
pub(crate) struct Beliefs(Vec<Belief>);

impl Posterior {
    /// `trials` has the bursts and days at each class of rates.
    pub(crate) fn new(trials: &BTreeMap<usize, RateTrial>, typical_bursts: f64) -> Self {
        let mut days = [0.0; CURVES];
        let mut fits = [0.0; CURVES];
        let mut bursts = 0.0;
        for (class, trial) in trials {
            let Some(shares) = SHARES.get(*class) else { continue };
            bursts += trial.payments;
            // If a rate had forwards, the channel could forward for some time, even if the recorded
            // balances deny that. Allow at least a day per 100 bursts.
            let trial_days = trial.days.max(trial.payments / 100.0);
            days.iter_mut()
                .zip(shares.remaining)
                .for_each(|(days, remaining)| *days += remaining * trial_days);
            fits.iter_mut().zip(shares.logs).for_each(|(fit, log)| *fit += trial.payments * log);
        }

        let prior_days = FREE_DEMAND_BURSTS / (FREE_DEMAND * typical_bursts);
        let all_bursts = bursts + FREE_DEMAND_BURSTS;
        let curves = || fits.iter().zip(days);
        Self {
            logs: curves().map(|(fit, days)| fit - all_bursts * (days + prior_days).ln()).collect(),
            response_logs: curves()
                .map(|(fit, days)| fit - bursts * days.max(f64::MIN_POSITIVE).ln())
                .collect(),
            free_bursts: days.iter().map(|days| all_bursts / (days + prior_days)).collect(),
        }
    }

    pub(crate) fn is_finite(&self) -> bool {
        let figures = self.logs.iter().chain(&self.response_logs).chain(&self.free_bursts);
        figures.copied().all(f64::is_finite)
    }

    pub(crate) fn response_log(&self, curve: usize) -> f64 {
        self.response_logs.get(curve).copied().unwrap_or(0.0)
    }

    /// Returns the curves' probabilities, under the prior for the operator's rate `anchor_ppm`.
    /// `borrowed` gives each curve's log-likelihood from other peers, which is added to this
    /// peer's. Returns `None` if a result is not finite.
    pub(crate) fn beliefs(
        &self,
        anchor_ppm: f64,
        borrowed: impl Fn(usize) -> f64,
    ) -> Option<Beliefs> {
        let centre = half_position(HALF_PER_ANCHOR * anchor_ppm + HALF_PPM);
        let spread = half_position(HALF_RANGE_PPM.0 * HALF_SPREAD.exp());
        let log = |(curve, own): (usize, &f64)| {
            let deviation = ((curve / STEEPNESS.len()) as f64 - centre) / spread;
            own + borrowed(curve) - deviation * deviation / 2.0
        };
        let logs: Vec<f64> = self.logs.iter().enumerate().map(log).collect();
        if !logs.iter().all(|log| log.is_finite()) {
            return None;
        }

        let highest = logs.iter().copied().fold(f64::MIN, f64::max);
        let mut beliefs = Vec::new();
        for (curve, (log, free_bursts)) in logs.iter().zip(&self.free_bursts).enumerate() {
            if log - highest > NEGLIGIBLE.ln() {
                let probability = (log - highest).exp();
                beliefs.push(Belief { curve, probability, free_bursts: *free_bursts });
            }
        }

        let total: f64 = beliefs.iter().map(|belief| belief.probability).sum();
        beliefs.iter_mut().for_each(|belief| belief.probability /= total);
        Some(Beliefs(beliefs))
    }
}

impl Beliefs {
    /// The posterior mean of a function of the bursts per day, at one class of rates.
    pub(crate) fn mean(&self, class: usize, of: impl Fn(f64) -> f64) -> f64 {
        let Some(shares) = SHARES.get(class) else { return 0.0 };
        let term = |belief: &Belief| {
            let remaining = shares.remaining.get(belief.curve).copied().unwrap_or(0.0);
            belief.probability * of(belief.free_bursts * remaining)
        };
        self.0.iter().map(term).sum()
    }
}
