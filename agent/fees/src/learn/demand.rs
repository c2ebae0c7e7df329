//! A Bayesian estimate of a channel's demand as a function of its fee rate.
//!
//! A demand curve is `D(p) = A / (1 + (p / h)^s)`, where `A` is the demand at a rate of zero, `h`
//! the rate that halves it, and `s` the steepness. For each pair `(h, s)` of a grid, the scale `A`
//! has a gamma posterior in closed form, so the whole posterior is exact and takes a few hundred
//! numbers.
//!
//! Old observations lose weight exponentially, because demand changes. Only *usable* time, in which
//! the channel could forward, is counted, so an empty channel is not mistaken for one without
//! demand.

use crate::learn::DAY_S;
use crate::learn::span::{Forward, Sample, Span, usable_s, within};
use serde::{Deserialize, Serialize};

mod posterior;

pub(crate) use posterior::{Beliefs, Posterior, half_index};

/// The number of values of `h` in the grid. They are evenly spaced on a logarithmic scale.
pub(crate) const HALVES: usize = 32;
/// The range of `h`.
const HALF_RANGE_PPM: (f64, f64) = (5.0, 20_000.0);
/// The values of `s` in the grid.
const STEEPNESS: [f64; 6] = [0.7, 1.0, 1.5, 2.5, 4.0, 8.0];
pub(crate) const CURVES: usize = HALVES * STEEPNESS.len();
/// The weight of the weak prior, in forwards and in usable days.
const PRIOR_FORWARDS: f64 = 0.5;
const PRIOR_DAYS: f64 = 0.05;

/// A period in which a channel had one fee rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RatePeriod {
    /// The period.
    pub span: Span,
    /// The fee rate, ppm.
    pub fee_ppm: u32,
}

/// What a channel forwarded in one period at one rate. The days and the amount are both discounted
/// by the period's age.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Trial {
    /// The fee rate, ppm.
    pub fee_ppm: u32,
    /// Usable days.
    pub days: f64,
    /// The amount forwarded.
    pub sent_msat: f64,
}

/// The parameters with which a channel's history is turned into trials.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct TrialOptions {
    /// The age at which a trial has half its weight.
    pub half_life_s: i64,
    /// Amount a channel must be able to send to count as usable.
    pub least_msat: u64,
}

impl Default for TrialOptions {
    fn default() -> Self {
        Self { half_life_s: 21 * DAY_S, least_msat: 10_000_000 }
    }
}

/// Builds one trial for each rate period with usable time. All inputs must be sorted by time.
pub fn trials(
    options: &TrialOptions,
    periods: &[RatePeriod],
    forwards: &[Forward],
    samples: &[Sample],
    now_s: i64,
) -> Vec<Trial> {
    let half_life = options.half_life_s.max(1) as f64;
    let trial = |period: &RatePeriod| {
        let middle_s = period.span.from_s + period.span.length_s() / 2;
        let weight = (-((now_s - middle_s).max(0) as f64) / half_life).exp2();
        let sent: f64 =
            within(forwards, period.span).iter().map(|forward| forward.amount_msat as f64).sum();
        let usable = usable_s(samples, period.span, options.least_msat);
        let days = usable as f64 / DAY_S as f64;
        Trial { fee_ppm: period.fee_ppm, days: days * weight, sent_msat: sent * weight }
    };
    periods.iter().map(trial).filter(|trial| trial.days > 0.0).collect()
}

/// The size-weighted mean amount of a forward, which is the unit in which forwards are counted. The
/// same volume is weaker evidence if it comes in larger payments.
pub fn grain_msat(forwards: &[Forward]) -> f64 {
    let amounts = || forwards.iter().map(|forward| forward.amount_msat as f64);
    let squares: f64 = amounts().map(|amount| amount * amount).sum();
    let sum: f64 = amounts().sum();
    if sum > 0.0 { squares / sum } else { 1.0 }
}

/// One demand curve of the grid, with its posterior probability.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Curve {
    /// The fee that halves demand, ppm.
    pub half_ppm: f64,
    /// The steepness with which demand falls around that rate.
    pub steepness: f64,
    /// The demand at a rate of zero, per usable day. It is the mean of a gamma posterior.
    pub free_msat_per_day: f64,
    /// The posterior probability. Those of all curves add up to one.
    pub belief: f64,
}

impl Curve {
    /// Demand at a fee, msat per usable day.
    pub(crate) fn demand_msat_per_day(&self, fee_ppm: f64) -> f64 {
        self.free_msat_per_day * remaining_share(fee_ppm, self.half_ppm, self.steepness)
    }
}

/// The value of `h` at an index of the grid.
fn half_ppm(index: usize) -> f64 {
    let (low, high) = HALF_RANGE_PPM;
    low * (high / low).powf(1.0 / (HALVES - 1) as f64).powf(index as f64)
}

/// The share of the demand that remains at a rate.
fn remaining_share(fee_ppm: f64, half_ppm: f64, steepness: f64) -> f64 {
    1.0 / (1.0 + (fee_ppm / half_ppm).powf(steepness))
}

/// The posterior distribution over a channel's demand curves.
#[derive(Debug, Clone, PartialEq)]
pub struct Demand {
    curves: Vec<Curve>,
}

impl Demand {
    /// Computes the posterior from trials. `grain_msat` is the result of [`grain_msat`].
    #[must_use]
    pub fn after(trials: &[Trial], grain_msat: f64) -> Self {
        let grain = grain_msat.max(1.0);
        let halves = (0..HALVES).map(half_ppm);
        let grid = halves.flat_map(|half| STEEPNESS.map(|steepness| (half, steepness)));
        let fitted: Vec<(Curve, f64)> =
            grid.map(|(half, steepness)| fit_curve(trials, grain, half, steepness)).collect();

        // Subtracting the highest log-likelihood keeps the exponentials in range.
        let best = fitted
            .iter()
            .map(|(_, log_likelihood)| *log_likelihood)
            .fold(f64::NEG_INFINITY, f64::max);
        let total: f64 =
            fitted.iter().map(|(_, log_likelihood)| (log_likelihood - best).exp()).sum();
        let normalize = |(curve, log_likelihood): (Curve, f64)| Curve {
            belief: (log_likelihood - best).exp() / total,
            ..curve
        };
        Self { curves: fitted.into_iter().map(normalize).collect() }
    }

    /// All curves, by half-demand fee and then steepness.
    pub fn curves(&self) -> &[Curve] {
        &self.curves
    }

    /// Mean demand at a fee, msat per usable day.
    pub fn mean_msat_per_day(&self, fee_ppm: f64) -> f64 {
        self.curves.iter().map(|curve| curve.belief * curve.demand_msat_per_day(fee_ppm)).sum()
    }

    /// The posterior mean of the price elasticity at a rate: the relative loss of demand per
    /// relative rise of the rate.
    pub fn elasticity(&self, fee_ppm: f64) -> f64 {
        let weighted_elasticity = |curve: &Curve| {
            let lost = 1.0 - remaining_share(fee_ppm, curve.half_ppm, curve.steepness);
            curve.belief * curve.steepness * lost
        };
        self.curves.iter().map(weighted_elasticity).sum()
    }

    /// Mean revenue at a fee, msat a day, if no more than `supply_msat_per_day` can be sent in the
    /// long run.
    pub fn revenue_msat_per_day(&self, fee_ppm: f64, supply_msat_per_day: f64) -> f64 {
        let weighted_revenue = |curve: &Curve| {
            curve.belief * revenue_msat_per_day(curve, fee_ppm, supply_msat_per_day)
        };
        self.curves.iter().map(weighted_revenue).sum()
    }
}

/// Revenue of one curve at a fee, msat a day.
pub fn revenue_msat_per_day(curve: &Curve, fee_ppm: f64, supply_msat_per_day: f64) -> f64 {
    fee_ppm / 1e6 * curve.demand_msat_per_day(fee_ppm).min(supply_msat_per_day)
}

/// Fits the scale of one curve. Returns the curve, and the log-likelihood of the trials under it.
fn fit_curve(trials: &[Trial], grain: f64, half_ppm: f64, steepness: f64) -> (Curve, f64) {
    let mut forwards = PRIOR_FORWARDS;
    let mut days = PRIOR_DAYS;
    let mut log_likelihood = 0.0;
    for trial in trials {
        let remaining = remaining_share(f64::from(trial.fee_ppm), half_ppm, steepness);
        let count = trial.sent_msat / grain;
        forwards += count;
        days += remaining * trial.days;
        log_likelihood += count * remaining.max(f64::MIN_POSITIVE).ln();
    }

    log_likelihood -= forwards * days.ln();
    let free_msat_per_day = grain * forwards / days;
    (Curve { half_ppm, steepness, free_msat_per_day, belief: 0.0 }, log_likelihood)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trial(fee_ppm: u32, days: f64, per_day: f64) -> Trial {
        Trial { fee_ppm, days, sent_msat: per_day * days * 1e9 }
    }

    #[test]
    fn the_half_demand_rate_is_located_between_two_tried_rates() {
        // Ten a day at 100 ppm, one a day at 400.
        let demand = Demand::after(&[trial(100, 30.0, 10.0), trial(400, 30.0, 1.0)], 1e9);
        let probability = |from: f64, to: f64| {
            let inside = |c: &&Curve| (from..to).contains(&c.half_ppm);
            demand.curves().iter().filter(inside).map(|c| c.belief).sum::<f64>()
        };
        assert!(probability(50.0, 400.0) > 0.95, "{}", probability(50.0, 400.0));
        let at = |fee| demand.mean_msat_per_day(fee) / 1e9;
        assert!((at(100.0) - 10.0).abs() < 1.0 && (at(400.0) - 1.0).abs() < 0.5, "{}", at(400.0));
        assert!(
            demand.revenue_msat_per_day(150.0, f64::MAX)
                > demand.revenue_msat_per_day(400.0, f64::MAX)
        );
    }

    #[test]
    fn elasticity_is_the_slope_of_demand() {
        // Ten a day at 100 ppm, five at 200: a fall of one half for twice the fee.
        let demand = Demand::after(&[trial(100, 90.0, 10.0), trial(200, 90.0, 5.0)], 1e9);
        let slope = demand.elasticity(141.0);
        assert!((0.7..1.4).contains(&slope), "{slope}");
        assert!(demand.elasticity(1.0) < 0.2 && demand.elasticity(400.0) > slope);
    }

    #[test]
    fn demand_never_grows_with_the_fee_and_probabilities_sum_to_one() {
        let demand = Demand::after(&[trial(50, 3.0, 2.0), trial(800, 2.0, 3.0)], 1e9);
        let total: f64 = demand.curves().iter().map(|curve| curve.belief).sum();
        assert!((total - 1.0).abs() < 1e-9);
        let mut fees = (0..60).map(|step| 1.15f64.powi(step));
        let mut last = f64::MAX;
        assert!(fees.all(|fee| {
            let now = demand.mean_msat_per_day(fee);
            std::mem::replace(&mut last, now) >= now
        }));
    }

    #[test]
    fn revenue_is_limited_by_supply() {
        let demand = Demand::after(&[trial(100, 30.0, 10.0)], 1e9);
        let scarce = demand.revenue_msat_per_day(100.0, 1e9);
        assert!((scarce - 1e5).abs() < 1e3, "one a day at 100 ppm: {scarce}");
        assert!(demand.revenue_msat_per_day(200.0, 1e9) > 1.2 * scarce);
    }

    #[test]
    fn time_without_liquidity_is_not_counted() {
        let span = Span { from_s: 0, to_s: 10 * DAY_S };
        let periods = [RatePeriod { span, fee_ppm: 100 }];
        let forwards = [Forward { at_s: 1, amount_msat: 7, fee_msat: 1 }];
        let samples = [
            Sample { at_s: 0, outbound_msat: 20_000_000, active: true },
            Sample { at_s: 2 * DAY_S, outbound_msat: 0, active: true },
        ];
        let reading = TrialOptions { half_life_s: 5 * DAY_S, ..TrialOptions::default() };
        let read = trials(&reading, &periods, &forwards, &samples, 10 * DAY_S);
        // The period's middle is one half-life ago.
        assert_eq!(read, [Trial { fee_ppm: 100, days: 1.0, sent_msat: 3.5 }]);
    }

    #[test]
    fn without_trials_all_curves_are_equally_likely() {
        let demand = Demand::after(&[], 1e9);
        let first = demand.curves()[0].belief;
        assert!(demand.curves().iter().all(|curve| (curve.belief - first).abs() < 1e-12));
    }
}
