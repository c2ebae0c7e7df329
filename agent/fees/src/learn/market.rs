//! Simulates one channel's customers, each with a maximum fee rate, and the inflow that refills it.
//!
//! All payments are drawn before any fee is set, so every pricing method meets the same customers.
//! The demand deliberately does not follow the curves of [`crate::learn::demand`], so that the
//! learner is tested outside its own model.

use crate::learn::DAY_S;
use crate::learn::span::{Forward, Sample};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

/// The kind of demand in a market.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Payers have alternatives at a similar price.
    Elastic,
    /// Payers differ widely in what they would pay.
    Inelastic,
    /// The payers' maximum rates follow a random walk, with one jump.
    Drifting,
    /// The outgoing demand exceeds the inflow.
    Scarce,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Elastic, Self::Inelastic, Self::Drifting, Self::Scarce];
}

/// An attempted forward.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// An outgoing forward, which is made only if the rate is at most `max_fee_ppm`.
    Out { amount_msat: u64, max_fee_ppm: f64 },
    /// An incoming forward, which refills the channel.
    In { amount_msat: u64 },
}

/// A channel and all its future payment attempts.
#[derive(Debug, Clone)]
pub struct Market {
    capacity_msat: u64,
    days: i64,
    events: Vec<(i64, Event)>,
}

/// The data from which a pricing method chooses a rate.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    /// The seconds since the start.
    pub now_s: i64,
    /// The current rate.
    pub fee_ppm: u32,
    /// The channel's capacity.
    pub capacity_msat: u64,
    /// The share of the capacity that can be sent, 0 to 1.
    pub ratio: f64,
    /// Forwards out so far.
    pub forwards: &'a [Forward],
    /// The times and amounts in msat of the incoming forwards so far.
    pub incoming: &'a [(i64, u64)],
    /// The balance after each change.
    pub samples: &'a [Sample],
}

/// The result of a pricing method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Earned {
    /// Fees, msat.
    pub revenue_msat: u64,
    /// The number of rate changes.
    pub changes: u32,
}

impl Market {
    /// Draws a market of `days` days.
    #[must_use]
    pub fn draw(kind: Kind, days: i64, seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let capacity_msat = rng.random_range(2_000_000_000..=20_000_000_000u64);

        // The customers' maximum rates are log-normal, with `spread` as the deviation of the
        // logarithm. Their median is drawn log-uniformly from a range.
        let (lowest_median_ppm, highest_median_ppm, spread) = match kind {
            Kind::Elastic => (60.0, 900.0, 0.35),
            Kind::Inelastic => (200.0, 1_500.0, 1.3),
            Kind::Drifting => (80.0, 900.0, 0.45),
            Kind::Scarce => (100.0, 900.0, 0.7),
        };
        let mut median_ppm: f64 =
            lowest_median_ppm * f64::powf(highest_median_ppm / lowest_median_ppm, rng.random());

        let per_day = rng.random_range(4.0..=40.0);
        // The typical amount is between 0.1 % and 2 % of the capacity.
        let amount_msat = capacity_msat as f64 * rng.random_range(0.001..=0.02);
        let inflow_ratio = match kind {
            Kind::Scarce => rng.random_range(0.1..=0.4),
            _ => rng.random_range(0.8..=1.2),
        };
        let jump_day = rng.random_range(days / 3..=(2 * days / 3).max(days / 3));

        let mut events = Vec::new();
        for day in 0..days {
            if kind == Kind::Drifting {
                // The median moves by about 3 % a day, and once by a factor of about 2.5.
                let jump = if day == jump_day { normal(&mut rng).signum() * 0.9 } else { 0.0 };
                median_ppm = (median_ppm * (0.03 * normal(&mut rng) + jump).exp()).clamp(20.0, 4e3);
            }
            for _ in 0..poisson(&mut rng, per_day) {
                let max_fee_ppm = median_ppm * (spread * normal(&mut rng)).exp();
                let amount_msat = amount(&mut rng, amount_msat);
                let out = Event::Out { amount_msat, max_fee_ppm };
                events.push((day * DAY_S + rng.random_range(0..DAY_S), out));
            }
            for _ in 0..poisson(&mut rng, per_day * inflow_ratio * 0.6) {
                let incoming = Event::In { amount_msat: amount(&mut rng, amount_msat) };
                events.push((day * DAY_S + rng.random_range(0..DAY_S), incoming));
            }
        }

        events.sort_by_key(|(at_s, _)| *at_s);
        Self { capacity_msat, days, events }
    }

    /// Runs the market, and lets `method` set the rate at the end of each day.
    pub fn play(&self, first_ppm: u32, mut method: impl FnMut(&View<'_>) -> u32) -> Earned {
        let mut local_msat = self.capacity_msat / 2;
        let mut forwards = Vec::new();
        let mut incoming = Vec::new();
        let mut samples = vec![Sample { at_s: 0, outbound_msat: local_msat, active: true }];
        let mut fee_ppm = first_ppm;
        let mut earned = Earned { revenue_msat: 0, changes: 0 };
        let mut events = self.events.iter().peekable();

        for day in 1..=self.days {
            let end_s = day * DAY_S;
            while let Some((at_s, event)) = events.next_if(|(at_s, _)| *at_s < end_s) {
                match *event {
                    Event::Out { amount_msat, max_fee_ppm } => {
                        if max_fee_ppm < f64::from(fee_ppm) || amount_msat > local_msat {
                            continue;
                        }
                        local_msat -= amount_msat;
                        let fee_msat = amount_msat * u64::from(fee_ppm) / 1_000_000;
                        earned.revenue_msat += fee_msat;
                        forwards.push(Forward { at_s: *at_s, amount_msat, fee_msat });
                    }
                    Event::In { amount_msat } => {
                        let amount_msat = amount_msat.min(self.capacity_msat - local_msat);
                        local_msat += amount_msat;
                        incoming.push((*at_s, amount_msat));
                    }
                }
                samples.push(Sample { at_s: *at_s, outbound_msat: local_msat, active: true });
            }

            let view = View {
                now_s: end_s,
                fee_ppm,
                capacity_msat: self.capacity_msat,
                ratio: local_msat as f64 / self.capacity_msat as f64,
                forwards: &forwards,
                incoming: &incoming,
                samples: &samples,
            };
            let next_ppm = method(&view);
            earned.changes += u32::from(next_ppm != fee_ppm);
            fee_ppm = next_ppm;
        }
        earned
    }
}

/// Draws a log-normal amount around its median.
fn amount(rng: &mut ChaCha8Rng, median_msat: f64) -> u64 {
    // The amount is at least one sat and far below 2^60, so the cast is safe.
    (median_msat * (0.8 * normal(rng)).exp()).max(1_000.0) as u64
}

/// A standard normal draw (Box and Muller).
pub(crate) fn normal(rng: &mut ChaCha8Rng) -> f64 {
    let radius = (-2.0 * f64::ln(1.0 - rng.random::<f64>())).sqrt();
    radius * (std::f64::consts::TAU * rng.random::<f64>()).cos()
}

/// A Poisson draw that sums exponential waiting times, which is fast enough for small means.
fn poisson(rng: &mut ChaCha8Rng, mean: f64) -> u32 {
    let mut count = 0;
    let mut waited = 0.0;
    loop {
        waited -= f64::ln(1.0 - rng.random::<f64>());
        if waited > mean {
            return count;
        }
        count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_market_is_deterministic_and_its_balance_stays_within_the_capacity() {
        let market = Market::draw(Kind::Elastic, 60, 4);
        let play = |fee: u32| market.play(fee, |_| fee);
        assert_eq!(play(100), Market::draw(Kind::Elastic, 60, 4).play(100, |_| 100));
        assert_eq!(play(100).changes, 0);
        assert_eq!(play(100_000).revenue_msat, 0, "nobody pays that");
        assert!(play(100).revenue_msat > 0);
        market.play(100, |view| {
            assert!((0.0..=1.0).contains(&view.ratio));
            view.fee_ppm
        });
    }

    #[test]
    fn draws_have_the_expected_moments() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let poissons: u32 = (0..20_000).map(|_| poisson(&mut rng, 7.0)).sum();
        assert!((f64::from(poissons) / 20_000.0 - 7.0).abs() < 0.1);
        let draws: Vec<f64> = (0..20_000).map(|_| normal(&mut rng)).collect();
        let mean = draws.iter().sum::<f64>() / 20_000.0;
        let square = draws.iter().map(|x| x * x).sum::<f64>() / 20_000.0;
        assert!(mean.abs() < 0.03 && (square - 1.0).abs() < 0.04, "{mean} {square}");
    }
}
