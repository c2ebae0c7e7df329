//! A generated routing node with eight weeks of payments and routes.
//!
//! The laws are those of B9, over wider ranges of size, traffic and polling interval, and with
//! routes that can be as scarce as on the public graph. No network or seed of B9 or B11 is used, so
//! all of them are unseen when the policy is evaluated there.

use crate::train::draw::Draw;

/// Days of history before the month.
pub(super) const HISTORY_DAYS: usize = 26;
const DAYS: usize = HISTORY_DAYS + 30;
/// Routes into each channel.
const ROUTES: usize = 8;

/// On a quiet node: the chance that a burst has a further payment, and the standard deviation of
/// the logarithms of the bursts' amounts.
const BURST_CONTINUES: f64 = 0.6;
const BURST_SIGMA: f64 = 1.4;

/// The policy that sets a channel's rate.
#[derive(Clone, Copy)]
pub(super) enum Fees {
    Fixed {
        ppm: f64,
    },
    Proportional,
    /// The learner's curve through this rate and balance. Evidence does not move it.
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
    pub from: usize,
    pub to: usize,
    pub sat: f64,
    /// The highest fee rate that its sender pays.
    pub max_ppm: f64,
    /// A probe looks like demand when it fails, and never settles.
    pub probe: bool,
}

/// A route for circular payments, reduced to its price and its bottleneck.
pub(super) struct Route {
    pub source: usize,
    pub ppm: f64,
}

/// The time between two passes of the manager.
pub(super) struct Step {
    /// Routes whose liquidity changes, with the new amount.
    pub liquidity: Vec<(usize, f64)>,
    pub payments: Vec<Payment>,
}

pub(super) struct Case {
    pub channels: Vec<Channel>,
    /// The routes of each channel in turn, cheapest first. All channels have equally many.
    pub routes: Vec<Route>,
    /// The mean amount of a payment.
    pub payment_sat: f64,
    pub steps_per_day: usize,
    pub steps: Vec<Step>,
}

fn log_uniform(draw: &mut Draw, low: f64, high: f64) -> f64 {
    draw.between(low.ln(), high.ln()).exp()
}

fn hop_ppm(draw: &mut Draw) -> f64 {
    if draw.uniform() < 0.5 { log_uniform(draw, 1.0, 1_500.0) } else { draw.between(1.0, 1_500.0) }
}

/// One end's share of a channel: half of all channels are depleted on one side.
fn share(draw: &mut Draw) -> f64 {
    match draw.below(4) {
        0 => draw.between(0.02, 0.06),
        1 => draw.between(0.94, 0.98),
        _ => draw.between(0.25, 0.75),
    }
}

fn channel(draw: &mut Draw, scale: f64, sink: bool, fees: usize) -> Channel {
    let capacity_sat = scale * draw.between(5e5, 5e6);
    let (local, fixed_ppm) = if sink {
        (draw.between(0.01, 0.05), draw.between(400.0, 1_500.0))
    } else {
        (draw.between(0.92, 0.98), draw.between(1.0, 100.0))
    };
    let local = if draw.uniform() < 0.15 { draw.uniform() } else { local };
    let local_sat = capacity_sat * local;
    let fees = match fees {
        0 => Fees::Proportional,
        1 | 2 => Fees::Fixed { ppm: fixed_ppm },
        _ => Fees::Learned { anchor_ppm: fixed_ppm.max(50.0), anchor_sat: local_sat },
    };
    Channel { capacity_sat, local_sat, fees }
}

/// The routes into `target`, each with its number of hops.
fn routes_into(draw: &mut Draw, target: usize, count: usize) -> Vec<(Route, usize)> {
    let last_ppm = hop_ppm(draw);
    let route = |_| {
        let source = (target + 1 + draw.below(count - 1)) % count;
        let hops = 1 + draw.below(3);
        let ppm = (0..hops).map(|_| hop_ppm(draw).min(hop_ppm(draw))).sum::<f64>();
        (Route { source, ppm: last_ppm + ppm }, hops)
    };
    let mut routes: Vec<_> = (0..ROUTES).map(route).collect();
    routes.sort_by(|a, b| a.0.ppm.total_cmp(&b.0.ppm));
    routes
}

/// The law of a node's payments.
struct Demand {
    per_step: f64,
    median_sat: f64,
    /// The share that goes from a source to a sink.
    one_way: f64,
    probes: f64,
    is_bursty: bool,
}

impl Demand {
    fn payments(&self, draw: &mut Draw, sinks: &[bool]) -> Vec<Payment> {
        let mut payments = Vec::new();
        let mut at = draw.exponential(1.0);
        while at < self.per_step {
            at += draw.exponential(1.0);
            let one_way = draw.uniform() < self.one_way;
            let ends = [false, true].map(|sink| {
                let fit = || (0..sinks.len()).filter(|at| !one_way || sinks[*at] == sink);
                fit().nth(draw.below(fit().count().max(1)))
            });
            let probe = draw.uniform() < self.probes;
            let sigma = if self.is_bursty { BURST_SIGMA } else { 1.2 };
            let size = (sigma * draw.normal()).exp().min(66.0) * if probe { 4.0 } else { 1.0 };
            let sat = (self.median_sat * size).round();
            let max_ppm = draw.exponential(2_000.0);
            if let [Some(from), Some(to)] = ends
                && from != to
            {
                payments.push(Payment { from, to, sat, max_ppm, probe });
                while self.is_bursty && draw.uniform() < BURST_CONTINUES {
                    let sat = (sat * (0.5 * draw.normal()).exp()).round();
                    payments.push(Payment { from, to, sat, max_ppm, probe });
                }
            }
        }
        payments
    }
}

impl Case {
    pub fn new(seed: u64, index: u64) -> Self {
        let draw = &mut Draw::new(seed, index);
        let count = 5 + draw.below(4);
        let scale = log_uniform(draw, 0.5, 15.0);
        let fees = draw.below(5);
        let is_quiet = draw.uniform() < 0.4;
        let daily =
            if is_quiet { log_uniform(draw, 0.3, 4.0) } else { log_uniform(draw, 3.0, 120.0) };
        let mut sinks: Vec<bool> = (0..count).map(|at| at % 2 == 1).collect();
        let channels = sinks.iter().map(|sink| channel(draw, scale, *sink, fees)).collect();
        let (routes, hops): (Vec<_>, Vec<_>) =
            (0..count).flat_map(|target| routes_into(draw, target, count)).unzip();
        let steps_per_day = [2, 4, 4, 8][draw.below(4)];
        let per_step = |daily: f64| daily / steps_per_day as f64;
        let demand = Demand {
            per_step: per_step(daily),
            median_sat: scale * log_uniform(draw, 10_000.0, 60_000.0),
            one_way: draw.between(0.1, 0.6),
            probes: if draw.uniform() < 0.25 { draw.between(0.0, 0.15) } else { 0.0 },
            is_bursty: is_quiet,
        };
        let reversals = per_step([0.0, 0.01, 0.03, 0.1][draw.below(4)]);
        let route_availability = [1.0, 1.0, 0.3, 0.1][draw.below(4)];
        let step = |step: usize| {
            let mut liquidity = Vec::new();
            for (route, hops) in hops.iter().enumerate() {
                if step == 0 || draw.uniform() < per_step(1.0) {
                    let is_available = draw.uniform() < route_availability;
                    let each = (0..*hops).map(|_| scale * draw.between(5e5, 5e6) * share(draw));
                    let bottleneck_sat = each.fold(f64::MAX, f64::min);
                    liquidity.push((route, if is_available { bottleneck_sat } else { 0.0 }));
                }
            }
            sinks.iter_mut().for_each(|sink| *sink ^= draw.uniform() < reversals);
            Step { liquidity, payments: demand.payments(draw, &sinks) }
        };
        let steps = (0..DAYS * steps_per_day).map(step).collect();
        Self { channels, routes, payment_sat: 2.0 * demand.median_sat, steps_per_day, steps }
    }

    /// The indices of the routes into a channel.
    pub(crate) const fn routes_into(channel: usize) -> std::ops::Range<usize> {
        channel * ROUTES..(channel + 1) * ROUTES
    }
}
