//! Generates a training case for the policy that decides when to refill a channel: a routing node
//! with eight weeks of payments and routes. Those weeks are a history without rebalancing, and then
//! the month that is scored.
//!
//! The distributions are those of the benchmark B9, over wider ranges of size, traffic and polling
//! interval, and with routes that can be as scarce as on the public graph. No network or seed of B9
//! or B11 is used, so all of them are unseen when the policy is evaluated there.
//!
//! A sink is a channel through which payments mostly leave, and a source is one through which they
//! mostly arrive.

use crate::train::random::Random;

/// Days of history before the month.
pub(super) const HISTORY_DAYS: usize = 26;
const DAYS: usize = HISTORY_DAYS + 30;
const ROUTES_PER_CHANNEL: usize = 8;

/// On a quiet node, payments come in bursts. This is the probability that a burst continues.
const BURST_CONTINUES: f64 = 0.6;
/// The standard deviation of the logarithm of a payment's amount, with and without bursts.
const BURST_SIGMA: f64 = 1.4;
const STEADY_SIGMA: f64 = 1.2;
/// The limit on a drawn amount, as a multiple of the median. It applies before `PROBE_FACTOR`.
const MAX_AMOUNT_FACTOR: f64 = 66.0;
/// A probe is this many times as large as a payment.
const PROBE_FACTOR: f64 = 4.0;

/// The kind of [`Fees`] that all channels of a node have.
#[derive(Clone, Copy)]
enum FeeStrategy {
    Fixed,
    Proportional,
    Learned,
}

impl FeeStrategy {
    fn random(rng: &mut Random) -> Self {
        match rng.below(5) {
            0 => Self::Proportional,
            1 | 2 => Self::Fixed,
            _ => Self::Learned,
        }
    }
}

/// The policy that sets a channel's rate.
#[derive(Clone, Copy)]
pub(super) enum Fees {
    Fixed {
        ppm: f64,
    },
    /// The rate falls linearly as the local balance grows.
    Proportional,
    /// The fee learner's curve of rate by balance, which has `anchor_ppm` at a local balance of
    /// `anchor_sat`. Here the curve stays the same all month.
    Learned {
        anchor_ppm: f64,
        anchor_sat: f64,
    },
}

pub(super) struct Channel {
    pub capacity_sat: f64,
    pub local_sat: f64,
    pub fees: Fees,
}

pub(super) struct Payment {
    /// The index of the incoming channel.
    pub from: usize,
    /// The index of the outgoing channel.
    pub to: usize,
    pub sat: f64,
    /// The highest fee rate that its sender pays.
    pub max_ppm: f64,
    /// A probe looks like demand when it fails, and never settles.
    pub is_probe: bool,
}

/// A route for circular payments into one channel. Only the channel through which it leaves
/// (`source`) and its total fee rate are kept.
pub(super) struct Route {
    pub source: usize,
    pub ppm: f64,
}

/// The events between two passes of the liquidity manager.
pub(super) struct Step {
    /// The index of each route whose liquidity changes, and its new liquidity in sat.
    pub liquidity: Vec<(usize, f64)>,
    pub payments: Vec<Payment>,
}

/// A node, and all events of its history and its month.
pub(super) struct Case {
    pub channels: Vec<Channel>,
    /// The routes of each channel in turn, cheapest first. All channels have equally many.
    pub routes: Vec<Route>,
    /// The mean amount of a payment.
    pub payment_sat: f64,
    pub steps_per_day: usize,
    pub steps: Vec<Step>,
}

fn log_uniform(rng: &mut Random, low: f64, high: f64) -> f64 {
    rng.between(low.ln(), high.ln()).exp()
}

fn random_hop_ppm(rng: &mut Random) -> f64 {
    if rng.uniform() < 0.5 { log_uniform(rng, 1.0, 1_500.0) } else { rng.between(1.0, 1_500.0) }
}

fn random_capacity_sat(rng: &mut Random, scale: f64) -> f64 {
    scale * rng.between(5e5, 5e6)
}

/// One end's share of a remote channel. Half of all channels are depleted on one side.
fn random_balance_share(rng: &mut Random) -> f64 {
    match rng.below(4) {
        0 => rng.between(0.02, 0.06),
        1 => rng.between(0.94, 0.98),
        _ => rng.between(0.25, 0.75),
    }
}

/// A sink is expensive and usually almost empty. A source is cheap and usually almost full.
fn random_channel(rng: &mut Random, scale: f64, is_sink: bool, strategy: FeeStrategy) -> Channel {
    let capacity_sat = random_capacity_sat(rng, scale);
    let usual_share = if is_sink { rng.between(0.01, 0.05) } else { rng.between(0.92, 0.98) };
    let ppm = if is_sink { rng.between(400.0, 1_500.0) } else { rng.between(1.0, 100.0) };
    let local_share = if rng.uniform() < 0.15 { rng.uniform() } else { usual_share };
    let local_sat = capacity_sat * local_share;

    let fees = match strategy {
        FeeStrategy::Proportional => Fees::Proportional,
        FeeStrategy::Fixed => Fees::Fixed { ppm },
        FeeStrategy::Learned => Fees::Learned { anchor_ppm: ppm.max(50.0), anchor_sat: local_sat },
    };
    Channel { capacity_sat, local_sat, fees }
}

/// The routes into `target`, cheapest first, each with its number of hops before the last one.
fn random_routes(rng: &mut Random, target: usize, channel_count: usize) -> Vec<(Route, usize)> {
    let last_hop_ppm = random_hop_ppm(rng);
    let mut routes = Vec::new();
    for _ in 0..ROUTES_PER_CHANNEL {
        let source = (target + 1 + rng.below(channel_count - 1)) % channel_count;
        let hops = 1 + rng.below(3);
        // A route search prefers cheap hops, so each is the cheaper of two.
        let ppm: f64 = (0..hops).map(|_| random_hop_ppm(rng).min(random_hop_ppm(rng))).sum();
        routes.push((Route { source, ppm: last_hop_ppm + ppm }, hops));
    }

    routes.sort_by(|a, b| a.0.ppm.total_cmp(&b.0.ppm));
    routes
}

/// The smallest balance along a route, in sat.
fn random_bottleneck_sat(rng: &mut Random, scale: f64, hops: usize) -> f64 {
    let balances = (0..hops).map(|_| random_capacity_sat(rng, scale) * random_balance_share(rng));
    balances.fold(f64::MAX, f64::min)
}

/// The distribution of a node's payments, which arrive as a Poisson process.
struct Demand {
    /// The mean number of arrivals in a step.
    per_step: f64,
    median_sat: f64,
    /// The share of payments that go from a source to a sink. The others use any two channels.
    one_way_share: f64,
    probe_share: f64,
    is_bursty: bool,
}

impl Demand {
    /// Draws the payments of one step. `sinks` says for each channel whether it is a sink.
    fn payments(&self, rng: &mut Random, sinks: &[bool]) -> Vec<Payment> {
        let mut payments = Vec::new();
        let mut arrival = rng.exponential(1.0);
        while arrival < self.per_step {
            arrival += rng.exponential(1.0);

            let is_one_way = rng.uniform() < self.one_way_share;
            let ends = [false, true].map(|wants_sink| {
                let eligible =
                    || (0..sinks.len()).filter(|index| !is_one_way || sinks[*index] == wants_sink);
                eligible().nth(rng.below(eligible().count().max(1)))
            });
            let is_probe = rng.uniform() < self.probe_share;
            let sat = self.amount_sat(rng, is_probe);
            let max_ppm = rng.exponential(2_000.0);

            if let [Some(from), Some(to)] = ends
                && from != to
            {
                payments.push(Payment { from, to, sat, max_ppm, is_probe });
                while self.is_bursty && rng.uniform() < BURST_CONTINUES {
                    let sat = (sat * (0.5 * rng.normal()).exp()).round();
                    payments.push(Payment { from, to, sat, max_ppm, is_probe });
                }
            }
        }
        payments
    }

    /// Draws a log-normal amount.
    fn amount_sat(&self, rng: &mut Random, is_probe: bool) -> f64 {
        let sigma = if self.is_bursty { BURST_SIGMA } else { STEADY_SIGMA };
        let factor = (sigma * rng.normal()).exp().min(MAX_AMOUNT_FACTOR);
        let factor = if is_probe { factor * PROBE_FACTOR } else { factor };
        (self.median_sat * factor).round()
    }
}

impl Case {
    /// Generates the case from the random stream `index` of `seed`.
    pub fn new(seed: u64, index: u64) -> Self {
        let rng = &mut Random::new(seed, index);
        let channel_count = 5 + rng.below(4);
        // Multiplies all capacities and amounts.
        let scale = log_uniform(rng, 0.5, 15.0);
        let strategy = FeeStrategy::random(rng);
        let is_quiet = rng.uniform() < 0.4;
        let payments_per_day =
            if is_quiet { log_uniform(rng, 0.3, 4.0) } else { log_uniform(rng, 3.0, 120.0) };

        let mut sinks: Vec<bool> = (0..channel_count).map(|channel| channel % 2 == 1).collect();
        let channels =
            sinks.iter().map(|is_sink| random_channel(rng, scale, *is_sink, strategy)).collect();
        let (routes, route_hops): (Vec<_>, Vec<_>) =
            (0..channel_count).flat_map(|target| random_routes(rng, target, channel_count)).unzip();

        let steps_per_day = [2, 4, 4, 8][rng.below(4)];
        let per_step = |per_day: f64| per_day / steps_per_day as f64;
        let demand = Demand {
            per_step: per_step(payments_per_day),
            median_sat: scale * log_uniform(rng, 10_000.0, 60_000.0),
            one_way_share: rng.between(0.1, 0.6),
            probe_share: if rng.uniform() < 0.25 { rng.between(0.0, 0.15) } else { 0.0 },
            is_bursty: is_quiet,
        };
        let reversal_probability = per_step([0.0, 0.01, 0.03, 0.1][rng.below(4)]);
        let route_availability = [1.0, 1.0, 0.3, 0.1][rng.below(4)];

        let random_step = |step: usize| {
            // A route's liquidity changes about once a day.
            let mut liquidity = Vec::new();
            for (route, hops) in route_hops.iter().enumerate() {
                if step == 0 || rng.uniform() < per_step(1.0) {
                    let is_available = rng.uniform() < route_availability;
                    let bottleneck_sat = random_bottleneck_sat(rng, scale, *hops);
                    liquidity.push((route, if is_available { bottleneck_sat } else { 0.0 }));
                }
            }

            // A sink may become a source, and a source a sink.
            for is_sink in &mut sinks {
                *is_sink ^= rng.uniform() < reversal_probability;
            }
            Step { liquidity, payments: demand.payments(rng, &sinks) }
        };
        let steps = (0..DAYS * steps_per_day).map(random_step).collect();

        Self { channels, routes, payment_sat: 2.0 * demand.median_sat, steps_per_day, steps }
    }

    /// The indices of the routes into a channel.
    pub(crate) const fn routes_into(channel: usize) -> std::ops::Range<usize> {
        channel * ROUTES_PER_CHANNEL..(channel + 1) * ROUTES_PER_CHANNEL
    }
}
