//! Compares fixed, proportional and learned fees on the same simulated payers.
//!
//! A *market* is one simulated channel with its payers. The fixed and the proportional fee are the
//! baselines. They are tuned on other markets than those on which they are measured, and the
//! learner uses its defaults. The learner sees only what a real node would know.

use crate::learn::demand::RatePeriod;
use crate::learn::learner::{Learner, Past};
use crate::learn::market::{Earned, Kind, Market};
use crate::learn::span::Span;
use crate::learn::supply::Inbound;
use serde::Serialize;

/// The learner's initial rate.
pub(crate) const FIRST_PPM: u32 = 200;
/// The rates over which the baselines are tuned.
const GRID_PPM: [u32; 14] = [10, 20, 40, 60, 90, 130, 190, 280, 400, 600, 900, 1_300, 1_900, 2_800];
/// The first seed of the tuning markets, far from those of the measured ones.
const TUNING_SEED: u64 = 1 << 40;
/// The half-width of a 95 % interval, in standard deviations.
const Z_95: f64 = 1.96;

/// The size of a contest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// Measured markets of each kind.
    pub markets: u64,
    /// The number of markets of each kind on which the baselines are tuned.
    pub tuning: u64,
    /// The length of each market.
    pub days: i64,
    /// The first seed of the measured markets.
    pub seed: u64,
}

/// A mean with the half width of its 95 % interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Mean {
    /// The mean.
    pub mean: f64,
    /// Half the width of the 95 % interval (normal).
    pub ci95: f64,
}

/// Each method's revenue for one kind of demand.
#[derive(Debug, Clone, Serialize)]
pub struct Row {
    /// The kind of demand.
    pub kind: Kind,
    /// The fixed fee that was best on the tuning markets of all kinds, sat a day.
    pub fixed: Mean,
    /// The proportional fee with its tuned rates for a full and an empty channel, sat a day.
    pub proportional: Mean,
    /// The learner, sat a day.
    pub learned: Mean,
    /// The best fixed fee of each market in hindsight, sat a day.
    pub hindsight: Mean,
    /// The learner's total revenue divided by that of the better baseline, with a paired interval.
    pub gain: Mean,
    /// The learner's mean number of rate changes per week.
    pub changes_per_week: f64,
}

/// The baselines' tuned parameters, and the results.
#[derive(Debug, Clone, Serialize)]
pub struct Contest {
    /// The tuned fixed fee, ppm.
    pub fixed_ppm: u32,
    /// The tuned rates of the proportional fee for a full and for an empty channel, ppm.
    pub proportional_ppm: (u32, u32),
    /// One row for each kind.
    pub rows: Vec<Row>,
    /// The learner's revenue divided by that of the fixed fee, over all kinds of demand.
    pub over_fixed: Mean,
    /// The learner's revenue divided by that of the proportional fee, over all kinds of demand.
    pub over_proportional: Mean,
}

/// Runs a contest with the default [`Learner`].
pub fn run(size: Size) -> Contest {
    let channel = 1;
    run_with(size, &|market| learned(&Learner::default(), market, channel))
}

/// Runs a contest in which `learn` sets the learned fees.
#[must_use]
pub(crate) fn run_with(size: Size, learn: &dyn Fn(&Market) -> Earned) -> Contest {
    let draw_markets = |seed: u64, count: u64| {
        Kind::ALL.map(|kind| {
            let seeds = (0..count).map(|market| seed + market);
            seeds.map(|seed| Market::draw(kind, size.days, seed)).collect::<Vec<_>>()
        })
    };

    let tuning = draw_markets(TUNING_SEED, size.tuning).concat();
    let fixed_ppm = best(&GRID_PPM, |fee| total(&tuning, |market| fixed(market, *fee)));
    let pairs: Vec<(u32, u32)> =
        GRID_PPM.iter().flat_map(|full| GRID_PPM.map(|empty| (*full, empty))).collect();
    let best_ends = best(&pairs, |ends| total(&tuning, |market| proportional(market, *ends)));

    let measured = Kind::ALL.into_iter().zip(draw_markets(size.seed, size.markets));
    let revenues: Vec<Revenues> = measured
        .map(|(kind, markets)| Revenues::of(kind, &markets, size.days, fixed_ppm, best_ends, learn))
        .collect();

    let of_all_kinds = |revenues_of: fn(&Revenues) -> &Vec<f64>| {
        revenues.iter().flat_map(revenues_of).copied().collect::<Vec<_>>()
    };
    let learned = of_all_kinds(|revenues| &revenues.learned);
    Contest {
        fixed_ppm,
        proportional_ppm: best_ends,
        over_fixed: ratio(&learned, &of_all_kinds(|revenues| &revenues.fixed)),
        over_proportional: ratio(&learned, &of_all_kinds(|revenues| &revenues.proportional)),
        rows: revenues.iter().map(Revenues::row).collect(),
    }
}

/// The first of the options with the highest revenue.
fn best<T: Copy>(options: &[T], revenue: impl Fn(&T) -> f64) -> T {
    let valued = options.iter().map(|option| (*option, revenue(option)));
    let better = |one: (T, f64), other: (T, f64)| if other.1 > one.1 { other } else { one };
    // The callers' options come from `GRID_PPM`, so there is always a first one.
    valued.reduce(better).map_or(options[0], |(option, _)| option)
}

fn total(markets: &[Market], play: impl Fn(&Market) -> Earned) -> f64 {
    markets.iter().map(|market| play(market).revenue_msat as f64).sum()
}

fn fixed(market: &Market, fee_ppm: u32) -> Earned {
    market.play(fee_ppm, |_| fee_ppm)
}

/// charge-lnd's proportional rule, which interpolates between the rates of a full and an empty
/// channel.
fn proportional(market: &Market, (full, empty): (u32, u32)) -> Earned {
    let fee = |ratio: f64| {
        let full = f64::from(full);
        let empty = f64::from(empty);
        // The result lies between two rates of the grid, so the cast is safe.
        (full + (1.0 - ratio) * (empty - full)).max(0.0) as u32
    };
    market.play(fee(0.5), |view| fee(view.ratio))
}

/// Runs the learner on a market, with one decision a day.
pub fn learned(learner: &Learner, market: &Market, channel: u64) -> Earned {
    let mut periods = vec![RatePeriod { span: Span { from_s: 0, to_s: 0 }, fee_ppm: FIRST_PPM }];
    market.play(FIRST_PPM, |view| {
        if let Some(last) = periods.last_mut() {
            last.span.to_s = view.now_s;
        }
        let past = Past {
            periods: &periods,
            forwards: view.forwards,
            inbound: Inbound { capacity_msat: view.capacity_msat, incoming: view.incoming },
            samples: view.samples,
            now_s: view.now_s,
        };

        let Some(choice) = learner.decide(&past, channel) else { return view.fee_ppm };
        let span = Span { from_s: view.now_s, to_s: view.now_s };
        periods.push(RatePeriod { span, fee_ppm: choice.fee_ppm });
        choice.fee_ppm
    })
}

/// Each method's revenue on each market of one kind, in sat a day.
struct Revenues {
    kind: Kind,
    fixed: Vec<f64>,
    proportional: Vec<f64>,
    learned: Vec<f64>,
    hindsight: Vec<f64>,
    changes_per_week: f64,
}

impl Revenues {
    fn of(
        kind: Kind,
        markets: &[Market],
        days: i64,
        fixed_ppm: u32,
        ends: (u32, u32),
        learn: &dyn Fn(&Market) -> Earned,
    ) -> Self {
        let per_day = |earned: Earned| earned.revenue_msat as f64 / 1_000.0 / days as f64;
        let per_market =
            |play: &dyn Fn(&Market) -> f64| markets.iter().map(play).collect::<Vec<f64>>();
        let learners: Vec<Earned> = markets.iter().map(learn).collect();
        let changes: u32 = learners.iter().map(|earned| earned.changes).sum();
        let best_fixed = |market: &Market| {
            GRID_PPM.map(|fee| per_day(fixed(market, fee))).into_iter().fold(0.0, f64::max)
        };
        Self {
            kind,
            fixed: per_market(&|market| per_day(fixed(market, fixed_ppm))),
            proportional: per_market(&|market| per_day(proportional(market, ends))),
            learned: learners.into_iter().map(per_day).collect(),
            hindsight: per_market(&best_fixed),
            changes_per_week: f64::from(changes) / (days as f64 / 7.0 * markets.len() as f64),
        }
    }

    fn row(&self) -> Row {
        let sum = |values: &[f64]| values.iter().sum::<f64>();
        let fixed_wins = sum(&self.fixed) >= sum(&self.proportional);
        let baseline = if fixed_wins { &self.fixed } else { &self.proportional };
        Row {
            kind: self.kind,
            fixed: mean(&self.fixed),
            proportional: mean(&self.proportional),
            learned: mean(&self.learned),
            hindsight: mean(&self.hindsight),
            gain: ratio(&self.learned, baseline),
            changes_per_week: self.changes_per_week,
        }
    }
}

fn mean(values: &[f64]) -> Mean {
    let count = values.len().max(1) as f64;
    let mean = values.iter().sum::<f64>() / count;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    Mean { mean, ci95: Z_95 * (squares / (count - 1.0).max(1.0) / count).sqrt() }
}

/// The ratio of two sums over the same markets, with the confidence interval of a ratio estimator.
fn ratio(numerators: &[f64], denominators: &[f64]) -> Mean {
    let sum = numerators.iter().sum::<f64>();
    let base = denominators.iter().sum::<f64>().max(f64::MIN_POSITIVE);
    let count = numerators.len().max(1) as f64;
    let ratio = sum / base;

    let residuals =
        numerators.iter().zip(denominators).map(|(a, b)| (a - ratio * b).powi(2)).sum::<f64>();
    let deviation = (residuals / (count - 1.0).max(1.0) / count).sqrt() / (base / count);
    Mean { mean: ratio, ci95: Z_95 * deviation }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_channels_learner_comes_near_the_best_fixed_rate_in_hindsight() {
        for row in run(Size { markets: 10, tuning: 1, days: 90, seed: 5 }).rows {
            assert!(row.learned.mean > 0.8 * row.hindsight.mean, "{row:?}");
        }
    }

    #[test]
    fn a_ratio_of_equal_sums_is_one_and_certain() {
        let same = ratio(&[1.0, 2.0, 3.0], &[1.0, 2.0, 3.0]);
        assert_eq!((same.mean, same.ci95), (1.0, 0.0));
        assert_eq!(mean(&[2.0, 4.0]).mean, 3.0);
    }
}
