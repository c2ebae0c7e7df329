//! Estimates what other fee rates would have earned over a recorded history, with an interval.
//!
//! The demand at untried rates is unknown, so it is sampled from the posterior over demand curves.
//! Each estimate also reports how much of it comes from rates that are more than a factor of two
//! from any tried one. The results compare pricing methods on the same past; they are not a
//! forecast.

use crate::learn::choose::Bounds;
use crate::learn::demand::{Curve, Demand, grain_msat, trials};
use crate::learn::learner::{Learner, Past};
use crate::learn::span::Span;
use crate::learn::supply::supply_msat_per_day;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

/// The number of equal classes into which the balance is divided.
pub const BALANCES: usize = 10;
/// An estimate at a rate within this factor of a tried one is not counted as an extrapolation.
const NEAR_FACTOR: f64 = 2.0;
/// Added to each count of forwards, so that its gamma distribution exists even without any.
const PRIOR_FORWARDS: f64 = 0.5;

/// A pricing method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Method {
    /// The rates that the channel actually had.
    Recorded,
    /// The current rate.
    Present,
    /// The rates of a rule file, by balance.
    Rules,
    /// One fee, ppm.
    Fixed(u32),
    /// charge-lnd's proportional rule.
    Proportional {
        /// At a full channel, ppm.
        full_ppm: u32,
        /// At an empty channel, ppm.
        empty_ppm: u32,
    },
    /// The rates of the learned curve, by balance.
    Learned,
}

/// A method's estimated revenue on all channels.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Estimate {
    /// The method.
    pub method: Method,
    /// Mean revenue, msat a day.
    pub mean_msat_per_day: f64,
    /// The 2.5 % and 97.5 % quantiles of the revenue.
    pub interval_msat_per_day: (f64, f64),
    /// The gain over the current rates on the same draws: the mean, and the 2.5 % and 97.5 %
    /// quantiles.
    pub gain_msat_per_day: (f64, f64, f64),
    /// The share of the mean revenue that comes from rates far from any tried one, 0 to 1.
    pub unknown_ground: f64,
}

/// One channel's inputs to a replay.
#[derive(Debug, Clone, Copy)]
pub struct Case<'a> {
    /// The channel's history.
    pub past: Past<'a>,
    /// The limits of a learned fee, ppm.
    pub limits_ppm: (u32, u32),
    /// The rules' rate for each class of balance, from empty to full; `None` keeps the current
    /// rate.
    pub rules_ppm: Option<[u32; BALANCES]>,
}

impl<'a> Case<'a> {
    /// A case with the learner's own limits and without rules.
    #[must_use]
    pub const fn of(learner: &Learner, past: Past<'a>) -> Self {
        let limits_ppm = (learner.bounds.min_ppm, learner.bounds.max_ppm);
        Self { past, limits_ppm, rules_ppm: None }
    }
}

/// Compares methods on all channels, with `draws` samples from their posteriors. All methods are
/// evaluated on the same samples.
pub fn replay(
    learner: &Learner,
    cases: &[Case<'_>],
    methods: &[Method],
    draws: usize,
    seed: u64,
) -> Vec<Estimate> {
    let channels: Vec<ChannelModel> =
        cases.iter().filter_map(|case| ChannelModel::of(learner, case)).collect();
    let (present, _) = totals(Method::Present, &channels, draws.max(1), seed);
    let estimate_of = |method: &Method| estimate(*method, &channels, &present, seed);
    methods.iter().map(estimate_of).collect()
}

/// A channel's posterior demand, its supply (the amount that it can send per day in the long run),
/// and the rates of each method.
struct ChannelModel {
    demand: Demand,
    /// The amount that counts as one forward.
    grain_msat: f64,
    /// The effective number of outgoing forwards from which the level of demand was estimated.
    forwards: f64,
    supply_msat_per_day: f64,
    /// The number of incoming forwards from which the supply was estimated.
    incoming_forwards: f64,
    /// Share of the usable time at each class of balance, from empty to full.
    balances: [f64; BALANCES],
    /// The rates that were tried, each with its share of the time.
    tried: Vec<(f64, f64)>,
    learned_ppm: Option<[u32; BALANCES]>,
    present_ppm: f64,
    rules_ppm: Option<[u32; BALANCES]>,
}

impl ChannelModel {
    fn of(learner: &Learner, case: &Case<'_>) -> Option<Self> {
        let past = &case.past;
        let first = past.periods.first()?;
        let last = past.periods.last()?;
        let grain = grain_msat(past.forwards);
        let observed =
            trials(&learner.reading, past.periods, past.forwards, past.samples, past.now_s);
        let demand = Demand::after(&observed, grain);

        let span = Span { from_s: first.span.from_s, to_s: past.now_s };
        let supply = supply_msat_per_day(&past.inbound, past.samples, span, learner.stock_days);
        let length = (span.length_s().max(1)) as f64;
        let rate_and_share = |period: &crate::learn::demand::RatePeriod| {
            (f64::from(period.fee_ppm), period.span.length_s() as f64 / length)
        };

        let (low, high) = case.limits_ppm;
        let learner = Learner { bounds: Bounds { min_ppm: low, ..learner.bounds }, ..*learner };
        let channel = 0;
        let learned_ppm = learner.curve(past, span, channel).map(|curve| {
            std::array::from_fn(|class| {
                let local_sat = curve.capacity_sat * (class as f64 + 0.5) / BALANCES as f64;
                (curve.ppm_at(local_sat).round() as u32).min(high).max(low)
            })
        });

        let outgoing: f64 = observed.iter().map(|trial| trial.sent_msat / grain.max(1.0)).sum();
        let incoming = past.inbound.incoming.iter().filter(|(at_s, _)| span.holds(*at_s)).count();
        Some(Self {
            grain_msat: grain,
            forwards: outgoing + PRIOR_FORWARDS,
            supply_msat_per_day: supply,
            incoming_forwards: incoming as f64 + PRIOR_FORWARDS,
            balances: balances(past, span),
            tried: past.periods.iter().map(rate_and_share).collect(),
            learned_ppm,
            present_ppm: f64::from(last.fee_ppm),
            rules_ppm: case.rules_ppm,
            demand,
        })
    }

    /// A method's rates, each with its share of the time.
    fn fees(&self, method: Method) -> Vec<(f64, f64)> {
        let by_balance = |rates: Option<[u32; BALANCES]>| match rates {
            None => vec![(self.present_ppm, 1.0)],
            Some(rates) => rates.map(f64::from).into_iter().zip(self.balances).collect(),
        };
        match method {
            Method::Recorded => self.tried.clone(),
            Method::Fixed(fee_ppm) => vec![(f64::from(fee_ppm), 1.0)],
            Method::Learned => by_balance(self.learned_ppm),
            Method::Present => by_balance(None),
            Method::Rules => by_balance(self.rules_ppm),
            Method::Proportional { full_ppm, empty_ppm } => {
                let full = f64::from(full_ppm);
                let empty = f64::from(empty_ppm);
                let at = |class: usize| {
                    let ratio = (class as f64 + 0.5) / BALANCES as f64;
                    full + (1.0 - ratio) * (empty - full)
                };
                self.balances.iter().enumerate().map(|(class, share)| (at(class), *share)).collect()
            }
        }
    }

    fn is_near_tried(&self, fee_ppm: f64) -> bool {
        let near = |tried: f64| {
            let low = tried.max(1.0) / NEAR_FACTOR;
            let high = tried.max(1.0) * NEAR_FACTOR;
            (low..=high).contains(&fee_ppm.max(1.0))
        };
        self.tried.iter().any(|(tried, _)| near(*tried))
    }

    /// Samples a demand curve and a supply. The curve's shape is drawn from the posterior. Both
    /// scales get gamma noise, which is larger if they rest on few forwards.
    fn draw(&self, rng: &mut ChaCha8Rng) -> Option<(Curve, f64)> {
        let mut remaining_probability: f64 = rng.random();
        let mut curves = self.demand.curves().iter();
        let drawn = curves.find(|curve| {
            remaining_probability -= curve.belief;
            remaining_probability <= 0.0
        });
        let scale = gamma(rng, self.forwards) / self.forwards;
        let curve = drawn.or(self.demand.curves().last())?;
        let supply =
            self.supply_msat_per_day * gamma(rng, self.incoming_forwards) / self.incoming_forwards;
        Some((Curve { free_msat_per_day: curve.free_msat_per_day * scale, ..*curve }, supply))
    }

    /// The revenue of some rates under a sample, in msat a day: the total, and the part at rates
    /// far from any tried one.
    fn revenue(&self, fees: &[(f64, f64)], (curve, supply): &(Curve, f64)) -> (f64, f64) {
        let wanted: f64 =
            fees.iter().map(|(fee, share)| share * curve.demand_msat_per_day(*fee)).sum();
        let served_share = (supply / wanted.max(self.grain_msat * 1e-9)).min(1.0);

        let mut total = 0.0;
        let mut extrapolated = 0.0;
        for (fee, share) in fees {
            let earned = share * fee / 1e6 * curve.demand_msat_per_day(*fee) * served_share;
            total += earned;
            extrapolated += if self.is_near_tried(*fee) { 0.0 } else { earned };
        }
        (total, extrapolated)
    }
}

/// The share of the time that the channel spent in each class of balance.
fn balances(past: &Past<'_>, span: Span) -> [f64; BALANCES] {
    let capacity = past.inbound.capacity_msat.max(1) as f64;
    let mut seconds = [0.0; BALANCES];
    let ends = past.samples.iter().skip(1).map(|next| next.at_s).chain([past.now_s]);
    for (sample, to_s) in past.samples.iter().zip(ends) {
        let held = Span { from_s: sample.at_s, to_s };
        let class = (sample.outbound_msat as f64 / capacity * BALANCES as f64) as usize;
        if let Some(of_class) = seconds.get_mut(class.min(BALANCES - 1)) {
            *of_class += span.shared_s(held) as f64;
        }
    }
    let total: f64 = seconds.iter().sum();
    if total > 0.0 { seconds.map(|part| part / total) } else { [1.0 / BALANCES as f64; BALANCES] }
}

/// A method's revenue under each draw in msat a day, and the sum of the extrapolated parts.
fn totals(method: Method, channels: &[ChannelModel], draws: usize, seed: u64) -> (Vec<f64>, f64) {
    let fees: Vec<Vec<(f64, f64)>> = channels.iter().map(|channel| channel.fees(method)).collect();
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut totals = Vec::with_capacity(draws);
    let mut extrapolated_sum = 0.0;
    for _ in 0..draws {
        let mut total = 0.0;
        for (channel, fees) in channels.iter().zip(&fees) {
            let Some(drawn) = channel.draw(&mut rng) else { continue };
            let (all, extrapolated) = channel.revenue(fees, &drawn);
            total += all;
            extrapolated_sum += extrapolated;
        }
        totals.push(total);
    }
    (totals, extrapolated_sum)
}

fn estimate(method: Method, channels: &[ChannelModel], present: &[f64], seed: u64) -> Estimate {
    let (mut totals, extrapolated_sum) = totals(method, channels, present.len(), seed);
    let pairs = totals.iter().zip(present);
    let mut gains: Vec<f64> = pairs.map(|(own, present)| own - present).collect();
    totals.sort_by(f64::total_cmp);
    gains.sort_by(f64::total_cmp);

    let mean = |values: &[f64]| values.iter().sum::<f64>() / values.len().max(1) as f64;
    let sum: f64 = totals.iter().sum();
    let gain = (mean(&gains), quantile(&gains, 0.025), quantile(&gains, 0.975));
    Estimate {
        method,
        mean_msat_per_day: mean(&totals),
        interval_msat_per_day: (quantile(&totals, 0.025), quantile(&totals, 0.975)),
        gain_msat_per_day: gain,
        unknown_ground: if sum > 0.0 { extrapolated_sum / sum } else { 0.0 },
    }
}

fn quantile(sorted: &[f64], share: f64) -> f64 {
    let at = (share * (sorted.len().saturating_sub(1)) as f64).round() as usize;
    sorted.get(at).copied().unwrap_or_default()
}

/// A gamma draw of scale one (Marsaglia and Tsang 2000).
fn gamma(rng: &mut ChaCha8Rng, shape: f64) -> f64 {
    if shape < 1.0 {
        let boost = rng.random::<f64>().max(f64::MIN_POSITIVE).powf(1.0 / shape);
        return gamma(rng, shape + 1.0) * boost;
    }
    let d = shape - 1.0 / 3.0;
    let c = 1.0 / (9.0 * d).sqrt();
    loop {
        let x = crate::learn::market::normal(rng);
        let v = (1.0 + c * x).powi(3);
        let u: f64 = 1.0 - rng.random::<f64>();
        if v > 0.0 && u.ln() < 0.5 * x * x + d - d * v + d * v.ln() {
            return d * v;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::learn::DAY_S;
    use crate::learn::demand::RatePeriod;
    use crate::learn::market::{Kind, Market, View};
    use crate::learn::supply::Inbound;

    /// Fees of 100, 200 and 400 ppm, ten days each, in turn.
    const TURNS: [u32; 3] = [100, 200, 400];

    fn periods_of(days: i64) -> Vec<RatePeriod> {
        let turn = |index: i64| {
            let span = Span { from_s: index * 10 * DAY_S, to_s: (index + 1) * 10 * DAY_S };
            RatePeriod { span, fee_ppm: TURNS[(index % 3) as usize] }
        };
        (0..days / 10).map(turn).collect()
    }

    /// The estimates after 90 days in which the rates of `TURNS` alternated.
    fn estimates_for(market: &Market, methods: &[Method]) -> Vec<Estimate> {
        let periods = periods_of(90);
        let mut found = Vec::new();
        market.play(TURNS[0], |view: &View<'_>| {
            let past = Past {
                periods: &periods,
                forwards: view.forwards,
                inbound: Inbound { capacity_msat: view.capacity_msat, incoming: view.incoming },
                samples: view.samples,
                now_s: view.now_s,
            };
            if view.now_s == 90 * DAY_S {
                let learner = Learner::default();
                found = replay(&learner, &[Case::of(&learner, past)], methods, 300, 1);
            }
            TURNS[(view.now_s / DAY_S / 10 % 3) as usize]
        });
        found
    }

    #[test]
    fn the_interval_usually_contains_the_true_revenue_of_a_tried_rate() {
        let mut inside = 0;
        for seed in 0..30 {
            let market = Market::draw(Kind::Elastic, 90, 900 + seed);
            let estimates = estimates_for(&market, &[Method::Fixed(200)]);
            let truth = market.play(200, |_| 200).revenue_msat as f64 / 90.0;
            let (low, high) = estimates[0].interval_msat_per_day;
            inside += u32::from((low..=high).contains(&truth));
        }
        println!("{inside} of 30 inside");
        assert!(inside >= 20, "{inside} of 30");
    }

    #[test]
    fn the_learned_rate_is_no_worse_than_the_tried_ones_and_extrapolation_is_reported() {
        let market = Market::draw(Kind::Elastic, 90, 4);
        let methods = [
            Method::Learned,
            Method::Fixed(100),
            Method::Fixed(400),
            Method::Fixed(5_000),
            Method::Recorded,
        ];
        let estimates = estimates_for(&market, &methods);
        let mean = |index: usize| estimates[index].mean_msat_per_day;
        assert!(mean(0) >= 0.95 * mean(1).max(mean(2)), "{estimates:?}");
        assert!(estimates[1].unknown_ground == 0.0 && estimates[3].unknown_ground > 0.999);
        assert!(mean(4) > 0.0);
        // The last rate is 400 ppm, which has no gain over itself.
        let own = estimates_for(&market, &[Method::Present, Method::Rules]);
        assert_eq!(own[0].gain_msat_per_day, (0.0, 0.0, 0.0));
        assert_eq!(own[1].gain_msat_per_day, (0.0, 0.0, 0.0), "no rules: the fee in force");
        let (gain, low, high) = estimates[0].gain_msat_per_day;
        assert!(low <= gain && gain <= high && gain > 0.0, "{estimates:?}");
        assert_eq!(estimates_for(&market, &methods), estimates, "the same draws");
    }

    #[test]
    fn gamma_draws_have_their_mean_and_variance() {
        let mut rng = ChaCha8Rng::seed_from_u64(3);
        for shape in [0.5, 4.0] {
            let draws: Vec<f64> = (0..40_000).map(|_| gamma(&mut rng, shape)).collect();
            let mean = draws.iter().sum::<f64>() / 40_000.0;
            let square = draws.iter().map(|x| (x - mean).powi(2)).sum::<f64>() / 40_000.0;
            assert!((mean / shape - 1.0).abs() < 0.03 && (square / shape - 1.0).abs() < 0.08);
        }
    }
}
