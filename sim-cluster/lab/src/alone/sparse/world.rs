//! Generates a quiet routing node with 75 channels, whose payments come in bursts, and whose
//! channels open and close.
//!
//! The constants were fitted to aggregate figures of one real node. They are fixed: a change makes
//! all earlier results incomparable. No random draw depends on what the node does.

use crate::alone::job::NOW_S;
use crate::alone::networks::{LogNormal, simulated_channel};
use crate::alone::node::{Htlc, RoutingNode};
use crate::alone::run::Customers;
use crate::alone::{DAY_S, HOUR_S, networks};
use crate::benchmarks::BenchError;
use debal_plan::topology::random::{Weighted, beta, exponential, normal, open_unit, stream};
use rand::RngExt;
use sim_cluster::cli::SparseVariant as Variant;
use std::ops::Range;

const CHANNELS: usize = 75;
/// The days before the measured ones, in which traffic skews the balances.
pub const HISTORY_DAYS: u64 = 180;
/// Probes are generated only from this day on. They matter only as failed forwards, which the agent
/// records once it is installed.
const FIRST_PROBE_DAY: u64 = HISTORY_DAYS - 7;

const CAPACITY_SAT: LogNormal = LogNormal { median: 3e6, sigma: 0.65 };
/// The share of new channels that lead to a *sink*, a peer that receives much and sends little.
const SINK_SHARE: f64 = 0.3;
/// The share of the other new channels that the node funds.
const FUNDED_SHARE: f64 = 0.3;
const TWO_WAY: Profile = Profile {
    life_days: 400.0,
    outflow: 1.0,
    inflow: 1.0,
    fee_ppm: LogNormal { median: 300.0, sigma: 0.7 },
    half_ppm: 500.0,
    peer_ppm: LogNormal { median: 27.0, sigma: 1.5 },
};
const SINK: Profile = Profile {
    life_days: 150.0,
    outflow: 2.5,
    inflow: 0.02,
    fee_ppm: LogNormal { median: 800.0, sigma: 0.7 },
    half_ppm: 2_000.0,
    peer_ppm: LogNormal { median: 490.0, sigma: 1.5 },
};

/// The bursts of payments per channel and day, before prices and balances reduce them.
const DAILY_BURSTS: f64 = 0.17;
/// The spread of the channels' lasting traffic weights, on a logarithmic scale.
const WEIGHT_SIGMA: f64 = 1.1;
/// The correlation between the weights of a channel's two directions.
const DIRECTIONS_CORRELATION: f64 = 0.85;
/// The spread of a channel's demand over time, on a logarithmic scale.
const TREND_SIGMA: f64 = 0.9;
/// The correlation of that trend from one week to the next.
const WEEKS_CORRELATION: f64 = 0.6;
/// A new channel gets this many times its usual traffic in addition, which decays exponentially.
const NEW_CHANNEL_BOOST: f64 = 3.0;
const BOOST_DECAY_DAYS: f64 = 20.0;
/// The chance that a burst has a further payment.
const CONTINUE_PROBABILITY: f64 = 0.6;
/// The time between two payments of a burst.
const GAP_S: LogNormal = LogNormal { median: 40.0, sigma: 3.0 };
/// The quantiles at which a burst's typical amount has the values of `AMOUNTS_SAT`.
const QUANTILES: [f64; 8] = [0.0, 0.1, 0.25, 0.5, 0.75, 0.9, 0.99, 1.0];
const AMOUNTS_SAT: [f64; 8] = [1.0, 400.0, 8e3, 36e3, 95e3, 22e4, 1e6, 4e6];
/// A payment's amount, relative to the typical amount of its burst.
const AMOUNT_FACTOR: LogNormal = LogNormal { median: 1.65, sigma: 0.5 };
/// The number of probes per burst: HTLCs that could never settle.
const PROBES_PER_BURST: usize = 12;
/// Demand at a rate is `1 / (1 + (rate / half_ppm) ^ STEEPNESS)`.
const STEEPNESS: f64 = 1.1;
/// With a constant elasticity, no rate sells more than this many times as much as the operator's.
const MAX_GROWTH: f64 = 4.0;

/// The number of hubs, which connect the node's peers. Each peer has channels with two of them.
const HUBS: usize = 6;
const HUB_CHANNEL_SAT: u64 = 10_000_000;
/// A hub's rate towards a peer, relative to that peer's `half_ppm`.
const HUB_RATE: LogNormal = LogNormal { median: 0.22, sigma: 1.0 };

/// A kind of channel.
struct Profile {
    life_days: f64,
    /// The relative weights of the channel as a payment's exit and as its entry.
    outflow: f64,
    inflow: f64,
    /// The operator's rate.
    fee_ppm: LogNormal,
    /// The rate that halves demand.
    half_ppm: f64,
    /// The peer's rate towards the node.
    peer_ppm: LogNormal,
}

struct Channel {
    profile: &'static Profile,
    /// The days on which the channel is open. They begin with 0 if it is older than the run.
    days: Range<u64>,
    capacity_sat: u64,
    local_share: f64,
    outflow: f64,
    inflow: f64,
    fee_ppm: f64,
    /// The highest rate that customers pay under [`Variant::PriceLimit`].
    limit_ppm: f64,
    /// The operator's rate under [`Variant::WrongRates`].
    wrong_ppm: f64,
}

/// A standard normal value with the given correlation to another.
fn correlated(other: f64, correlation: f64, rng: &mut impl RngExt) -> f64 {
    correlation * other + (1.0 - correlation * correlation).sqrt() * normal(rng)
}

/// Draws an amount by interpolating logarithmically between [`AMOUNTS_SAT`].
fn amount_sat(rng: &mut impl RngExt) -> f64 {
    let quantile = open_unit(rng);
    let high = QUANTILES.partition_point(|point| *point < quantile);
    let share = (quantile - QUANTILES[high - 1]) / (QUANTILES[high] - QUANTILES[high - 1]);
    AMOUNTS_SAT[high - 1] * (AMOUNTS_SAT[high] / AMOUNTS_SAT[high - 1]).powf(share)
}

impl Channel {
    fn draw(first_day: u64, rng: &mut impl RngExt) -> Self {
        let is_old = first_day == 0;
        // Sinks close sooner, so they are rarer among open channels than among new ones.
        let sink_days = SINK_SHARE * SINK.life_days;
        let open_sink_share = sink_days / (sink_days + (1.0 - SINK_SHARE) * TWO_WAY.life_days);
        let is_sink = rng.random_bool(if is_old { open_sink_share } else { SINK_SHARE });
        let profile = if is_sink { &SINK } else { &TWO_WAY };

        let size = normal(rng);
        let fee_ppm = profile.fee_ppm.draw(rng).round();
        Self {
            profile,
            days: first_day..first_day + 1 + (profile.life_days * exponential(rng)) as u64,
            capacity_sat: CAPACITY_SAT.draw(rng) as u64,
            local_share: if is_old {
                // A U-shaped distribution, so that many old channels are skewed.
                beta(rng, 0.7)
            } else {
                // A new channel's whole balance is on the side that has funded it.
                f64::from(is_sink || rng.random_bool(FUNDED_SHARE))
            },
            outflow: profile.outflow * (WEIGHT_SIGMA * (size - WEIGHT_SIGMA / 2.0)).exp(),
            inflow: profile.inflow
                * (WEIGHT_SIGMA * correlated(size, DIRECTIONS_CORRELATION, rng)).exp(),
            fee_ppm,
            limit_ppm: fee_ppm * rng.random_range(1.1..2.0),
            wrong_ppm: if rng.random() { fee_ppm * 3.0 } else { fee_ppm / 3.0 },
        }
    }

    /// The factor by which the channel's traffic is raised because it is new.
    fn boost(&self, day: u64) -> f64 {
        if self.days.start == 0 {
            return 1.0;
        }
        1.0 + NEW_CHANNEL_BOOST * (-((day - self.days.start) as f64) / BOOST_DECAY_DAYS).exp()
    }

    /// The bursts that would come at a rate of zero, relative to the base variant. At the
    /// operator's rate, all variants have the same demand.
    fn market_size(&self, variant: Variant) -> f64 {
        let at_own_rate = 1.0 / (1.0 + (self.fee_ppm / self.profile.half_ppm).powf(STEEPNESS));
        match variant {
            Variant::Base | Variant::WrongRates => 1.0,
            Variant::Inelastic | Variant::Elastic => MAX_GROWTH * at_own_rate,
            Variant::PriceLimit => at_own_rate,
        }
    }

    /// Draws the highest rate that a burst pays.
    fn max_ppm(&self, variant: Variant, rng: &mut impl RngExt) -> u64 {
        let quantile = open_unit(rng);
        let with_elasticity =
            |elasticity: f64| self.fee_ppm * (MAX_GROWTH * quantile).powf(-1.0 / elasticity);
        let ppm = match variant {
            Variant::Base | Variant::WrongRates => {
                self.profile.half_ppm * (1.0 / quantile - 1.0).powf(1.0 / STEEPNESS)
            }
            Variant::Inelastic => with_elasticity(0.3),
            Variant::Elastic => with_elasticity(1.0),
            Variant::PriceLimit => self.limit_ppm,
        };
        ppm as u64
    }
}

/// An HTLC, and the channels by which its sender tries to reach the node.
struct Payment {
    at_s: u64,
    incoming: [usize; 3],
    outgoing: usize,
    sat: u64,
    max_ppm: u64,
    can_settle: bool,
}

/// Everything that happens to the node in one run.
pub struct World {
    seed: u64,
    variant: Variant,
    /// The channels, in the order of their opening.
    channels: Vec<Channel>,
    /// The payments, oldest first.
    payments: Vec<Payment>,
}

impl World {
    /// The variants of a seed have the same channels. A longer run begins as a shorter one does.
    pub fn new(variant: Variant, seed: u64, measured_days: u64) -> Self {
        let rng = &mut stream(seed, "sparse channels", 0);
        let channels: Vec<Channel> = (0..CHANNELS).map(|_| Channel::draw(0, rng)).collect();
        let mut trends: Vec<f64> = (0..CHANNELS).map(|_| normal(rng)).collect();
        let mut open: Vec<usize> = (0..CHANNELS).collect();
        let mut world = Self { seed, variant, channels, payments: Vec::new() };

        for day in 0..HISTORY_DAYS + measured_days {
            for (index, trend) in open.iter_mut().zip(&mut trends) {
                *trend = correlated(*trend, WEEKS_CORRELATION.powf(1.0 / 7.0), rng);
                // A new channel replaces each one that closes.
                if world.channels[*index].days.end == day {
                    *index = world.channels.len();
                    *trend = normal(rng);
                    world.channels.push(Channel::draw(day, rng));
                }
            }
            world.add_payments(day, &open, &trends);
        }

        world.payments.sort_by_key(|payment| payment.at_s);
        world
    }

    /// Draws one day's bursts and probes for each open channel. Bursts arrive as a Poisson process.
    fn add_payments(&mut self, day: u64, open: &[usize], trends: &[f64]) {
        let rng = &mut stream(self.seed, "sparse payments", day);
        let inflow =
            |index: &usize| self.channels[*index].inflow * self.channels[*index].boost(day);
        let by_inflow = Weighted::new(open.iter().map(inflow));
        let day_s = NOW_S + day * DAY_S..NOW_S + (day + 1) * DAY_S;

        for (outgoing, trend) in open.iter().copied().zip(trends) {
            let channel = &self.channels[outgoing];
            let bursts = DAILY_BURSTS
                * channel.outflow
                * channel.boost(day)
                * channel.market_size(self.variant)
                * (TREND_SIGMA * (trend - TREND_SIGMA / 2.0)).exp();

            let mut elapsed_days = exponential(rng) / bursts;
            while elapsed_days < 1.0 {
                let incoming = [(); 3].map(|()| open[by_inflow.draw(rng).unwrap_or(0)]);
                let max_ppm = channel.max_ppm(self.variant, rng);
                let mut add = |at_s: u64, sat: f64, can_settle: bool| {
                    let sat = sat.ceil() as u64;
                    self.payments.push(Payment {
                        at_s,
                        incoming,
                        outgoing,
                        sat,
                        max_ppm,
                        can_settle,
                    });
                };

                let typical_sat = amount_sat(rng);
                let mut at_s = day_s.start + (elapsed_days * DAY_S as f64) as u64;
                while at_s < day_s.end {
                    let can_settle = true;
                    add(at_s, typical_sat * AMOUNT_FACTOR.draw(rng), can_settle);
                    let continues = rng.random_bool(CONTINUE_PROBABILITY);
                    // Adding a whole day ends the burst.
                    at_s += if continues { GAP_S.draw(rng) as u64 + 1 } else { DAY_S };
                }

                let probes = if day < FIRST_PROBE_DAY { 0 } else { PROBES_PER_BURST };
                for _ in 0..probes {
                    let can_settle = false;
                    add(rng.random_range(day_s.clone()), amount_sat(rng), can_settle);
                }
                elapsed_days += exponential(rng) / bursts;
            }
        }
    }

    /// The days on which each channel is open, in the order of the node's channels.
    pub fn lifetimes(&self) -> impl Iterator<Item = Range<u64>> {
        self.channels.iter().map(|channel| channel.days.clone())
    }

    /// The node before its history, with `rules` as its rule file.
    pub fn node(&self, rules: &str) -> Result<RoutingNode, BenchError> {
        let rng = &mut stream(self.seed, "sparse graph", 0);
        let mut own = Vec::new();
        let mut others = Vec::new();

        for (index, channel) in self.channels.iter().enumerate() {
            let Channel { profile, capacity_sat, local_share, .. } = channel;
            let peer = format!("peer {index}");
            let is_wrong = self.variant == Variant::WrongRates;
            let own_ppm = if is_wrong { channel.wrong_ppm } else { channel.fee_ppm };
            let rates_ppm = [own_ppm, profile.peer_ppm.draw(rng)];
            own.push(simulated_channel(
                ["me".to_owned(), peer.clone()],
                *capacity_sat,
                *local_share,
                rates_ppm,
            ));

            let first = rng.random_range(0..HUBS);
            for hub in [first, (first + rng.random_range(1..HUBS)) % HUBS] {
                let ends = [peer.clone(), format!("hub {hub}")];
                let rates_ppm = [TWO_WAY.peer_ppm.draw(rng), profile.half_ppm * HUB_RATE.draw(rng)];
                others.push(simulated_channel(
                    ends,
                    HUB_CHANNEL_SAT,
                    networks::share(rng),
                    rates_ppm,
                ));
            }
        }

        let mut node = RoutingNode::new(&[own, others].concat(), rules)?;
        // The channels after the initial ones open during the run.
        let is_open = false;
        (CHANNELS..self.channels.len()).for_each(|index| node.set_open(index, is_open));
        Ok(node)
    }
}

impl Customers for &World {
    fn hour(&mut self, node: &mut RoutingNode, now_s: u64) {
        let until = |end_s: u64| self.payments.partition_point(|payment| payment.at_s < end_s);
        for payment in &self.payments[until(now_s - HOUR_S)..until(now_s)] {
            let Payment { at_s, outgoing, sat, max_ppm, can_settle, .. } = *payment;
            for incoming in payment.incoming.into_iter().filter(|index| *index != outgoing) {
                let htlc = Htlc { at_s, incoming, outgoing, sat, max_ppm, attempts: 1, can_settle };
                if node.forward(&htlc) {
                    break;
                }
            }
        }

        let day = (now_s - NOW_S) / DAY_S;
        if day >= HISTORY_DAYS {
            node.redraw_other_balances(&mut stream(self.seed, "sparse balances", now_s));
        }

        if (now_s - NOW_S).is_multiple_of(DAY_S) {
            for (index, days) in self.lifetimes().enumerate() {
                if days.start == day {
                    node.open(index, now_s);
                } else if days.end == day {
                    node.close(index, now_s);
                }
            }
        }
    }
}
