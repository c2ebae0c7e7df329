//! A generated routing node with five weeks of payments and routes.
//!
//! The laws are those of B9, over wider ranges of size, traffic and polling interval, and with
//! routes that can be as scarce as on the public graph. No network or seed of B9 or B11 is used, so
//! all of them are unseen when the policy is evaluated there.

use crate::draw::Draw;

/// Days of history before the month.
pub(super) const HISTORY_DAYS: usize = 7;
const DAYS: usize = HISTORY_DAYS + 30;
/// Routes into each channel.
const ROUTES: usize = 8;

pub(super) struct Channel {
    pub capacity_sat: f64,
    pub local_sat: f64,
    /// Its fee rate when it is empty and when it is full.
    pub fee_ppm: [f64; 2],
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
    /// The same number for each channel in turn, cheapest first.
    pub routes: Vec<Route>,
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

fn channel(draw: &mut Draw, scale: f64, sink: bool, proportional: bool) -> Channel {
    let capacity_sat = scale * draw.between(5e5, 5e6);
    let (local, fixed_ppm) = if sink {
        (draw.between(0.01, 0.05), draw.between(400.0, 1_500.0))
    } else {
        (draw.between(0.92, 0.98), draw.between(1.0, 100.0))
    };
    let local = if draw.uniform() < 0.15 { draw.uniform() } else { local };
    let fee_ppm = if proportional { [1_000.0, 50.0] } else { [fixed_ppm; 2] };
    Channel { capacity_sat, local_sat: capacity_sat * local, fee_ppm }
}

/// The routes into `target`, each with its number of hops.
fn routes_into(draw: &mut Draw, target: usize, count: usize) -> Vec<(Route, usize)> {
    let last_ppm = hop_ppm(draw);
    let route = |_| {
        let (source, hops) = ((target + 1 + draw.below(count - 1)) % count, 1 + draw.below(3));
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
}

impl Demand {
    fn payments(&self, draw: &mut Draw, sinks: &[bool]) -> Vec<Payment> {
        let (mut payments, mut at) = (Vec::new(), draw.exponential(1.0));
        while at < self.per_step {
            at += draw.exponential(1.0);
            let one_way = draw.uniform() < self.one_way;
            let ends = [false, true].map(|sink| {
                let fit = || (0..sinks.len()).filter(|at| !one_way || sinks[*at] == sink);
                fit().nth(draw.below(fit().count().max(1)))
            });
            let probe = draw.uniform() < self.probes;
            let size = (1.2 * draw.normal()).exp().min(66.0) * if probe { 4.0 } else { 1.0 };
            let (sat, max_ppm) = ((self.median_sat * size).round(), draw.exponential(2_000.0));
            if let [Some(from), Some(to)] = ends
                && from != to
            {
                payments.push(Payment { from, to, sat, max_ppm, probe });
            }
        }
        payments
    }
}

impl Case {
    pub fn new(seed: u64, index: u64) -> Self {
        let draw = &mut Draw::new(seed, index);
        let (count, scale) = (5 + draw.below(4), log_uniform(draw, 0.5, 15.0));
        let proportional = draw.uniform() < 0.35;
        let mut sinks: Vec<bool> = (0..count).map(|at| at % 2 == 1).collect();
        let channels = sinks.iter().map(|it| channel(draw, scale, *it, proportional)).collect();
        let (routes, hops): (Vec<_>, Vec<_>) =
            (0..count).flat_map(|target| routes_into(draw, target, count)).unzip();
        let steps_per_day = [2, 4, 4, 8][draw.below(4)];
        let per_step = |daily: f64| daily / steps_per_day as f64;
        let demand = Demand {
            per_step: per_step(log_uniform(draw, 3.0, 120.0)),
            median_sat: scale * log_uniform(draw, 10_000.0, 60_000.0),
            one_way: draw.between(0.1, 0.6),
            probes: if draw.uniform() < 0.25 { draw.between(0.0, 0.15) } else { 0.0 },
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
        Self { channels, routes, steps_per_day, steps }
    }

    /// The indices of the routes into a channel.
    pub const fn routes_into(channel: usize) -> std::ops::Range<usize> {
        channel * ROUTES..(channel + 1) * ROUTES
    }
}
