//! Generates an ordinary routing node, with its neighbours and its customers. A *sink* is a channel
//! over which payments mostly leave the node, and a *source* one over which they mostly arrive.
//!
//! The parameter ranges were chosen before any method was measured, and are fixed: a change makes
//! all earlier results incomparable. No random draw depends on what the node does.

use crate::alone::job::NOW_S;
use crate::alone::networks::{self, LogNormal, simulated_channel};
use crate::alone::node::{Htlc, RoutingNode};
use crate::alone::run::Customers;
use crate::alone::{DAY_S, HOUR_S};
use crate::benchmarks::BenchError;
use crate::train::inputs::FIXED_FEES;
use debal_plan::topology::random::{Weighted, exponential, stream};
use debal_rebalance::engine::simulated::SimulatedChannel;
use rand::RngExt;
use rand::seq::IndexedRandom;
use std::ops::Range;

pub const HISTORY_DAYS: u64 = 30;

const CHANNELS: Range<f64> = 4.0..25.0;
const LOCAL_SHARE: Range<f64> = 0.1..0.9;
const MEDIAN_CAPACITY_SAT: Range<f64> = 1e6..8e6;
const MEDIAN_PAYMENT_SAT: Range<f64> = 2e4..15e4;
/// The demand of 30 days, as a multiple of the node's capacity.
const TURNOVER: Range<f64> = 0.3..3.0;
const SINK_PPM: Range<f64> = 200.0..1_500.0;
/// The cost of a refill, as a share of the refilled channel's rate.
const PRICE_SHARE: Range<f64> = 0.15..0.9;
/// The share of the nodes that also make payments of their own.
const PAYER_SHARE: f64 = 0.25;
/// A node that pays spends this share of its initial balance in 30 days, in this many payments.
const OWN_SPENDING_SHARE: f64 = 0.08;
const OWN_PAYMENTS: u64 = 15;

/// A bursty channel has traffic in only this share of the periods, with the same mean volume.
const BUSY_SHARE: f64 = 0.2;
const PERIOD_S: u64 = 8 * HOUR_S;
const WEEK_S: u64 = 7 * DAY_S;
/// The number of incoming channels that a customer tries, unless it is limited to one.
const ENTRY_ATTEMPTS: usize = 3;

/// The number of hubs, which connect the node's peers. Each peer has channels with two of them.
const HUBS: usize = 4;
const HUB_CHANNEL_SAT: u64 = 20_000_000;
const TRANSIT_PPM: LogNormal = LogNormal { median: 15.0, sigma: 1.0 };

/// A kind of channel.
#[derive(Clone, Copy)]
struct Role {
    /// The relative weights of the channel as a payment's exit and as its entry.
    outflow: f64,
    inflow: f64,
    /// The operator's rate, relative to that towards a sink.
    fee_share: f64,
}

const SINK: Role = Role { outflow: 1.0, inflow: 0.05, fee_share: 1.0 };
const SOURCE: Role = Role { outflow: 0.05, inflow: 1.0, fee_share: 0.03 };
const TWO_WAY: Role = Role { outflow: 0.5, inflow: 0.5, fee_share: 0.3 };
const IDLE: Role = Role { outflow: 0.02, inflow: 0.02, fee_share: 0.5 };
/// A node's first channel is a sink, and its second a source. The others draw their roles from this
/// list, in which a role that appears twice is twice as likely.
const ROLES: [Role; 7] = [SINK, SOURCE, SINK, SOURCE, TWO_WAY, TWO_WAY, IDLE];

fn log_uniform(range: Range<f64>, rng: &mut impl RngExt) -> f64 {
    rng.random_range(range.start.ln()..range.end.ln()).exp()
}

/// A random factor with a median of one.
fn factor(sigma: f64, rng: &mut impl RngExt) -> f64 {
    LogNormal { median: 1.0, sigma }.draw(rng)
}

/// The properties by which the report groups nodes.
#[derive(Clone, Copy, Debug)]
pub struct Traits {
    pub channels: usize,
    pub local_share: f64,
    pub turnover: f64,
    /// See [`PRICE_SHARE`].
    pub price_share: f64,
    /// Whether each customer can come in by only one channel.
    pub is_captive: bool,
    pub is_bursty: bool,
    pub also_pays: bool,
}

struct Channel {
    capacity_sat: u64,
    fee_ppm: f64,
    outflow: f64,
    inflow: f64,
    /// A random factor on the smaller side of the channel's balance; see [`local_shares`].
    tilt: f64,
}

impl Channel {
    fn draw(role: Role, median_sat: f64, sink_ppm: f64, rng: &mut impl RngExt) -> Self {
        let size = factor(0.6, rng);
        Self {
            capacity_sat: (median_sat * size).clamp(5e5, 2e7) as u64,
            fee_ppm: sink_ppm * role.fee_share * factor(0.3, rng),
            outflow: role.outflow * size.sqrt() * factor(0.8, rng),
            inflow: role.inflow * size.sqrt() * factor(0.8, rng),
            tilt: factor(0.5, rng),
        }
    }
}

/// A payment that leaves the node. Channels are given by their index.
pub struct Payment {
    pub at_s: u64,
    pub sat: u64,
    pub outgoing: usize,
    /// The incoming channels, in the order in which the customer tries them. Empty for a payment of
    /// the node's own.
    pub ways_in: Vec<usize>,
}

impl Payment {
    pub fn send(&self, node: &mut RoutingNode) {
        let Self { at_s, sat, outgoing, .. } = *self;
        if self.ways_in.is_empty() {
            return node.pay(outgoing, sat, at_s);
        }

        for incoming in self.ways_in.iter().copied() {
            let max_ppm = u64::MAX;
            let htlc =
                Htlc { at_s, incoming, outgoing, sat, max_ppm, attempts: 1, can_settle: true };
            if node.forward(&htlc) {
                return;
            }
        }
    }
}

pub struct World {
    seed: u64,
    pub traits: Traits,
    /// The node's own channels come first.
    network: Vec<SimulatedChannel>,
    /// Oldest first.
    payments: Vec<Payment>,
}

impl World {
    pub fn new(seed: u64, measured_days: u64) -> Self {
        let rng = &mut stream(seed, "ordinary node", 0);
        let traits = Traits {
            channels: log_uniform(CHANNELS, rng) as usize,
            local_share: rng.random_range(LOCAL_SHARE),
            turnover: log_uniform(TURNOVER, rng),
            price_share: rng.random_range(PRICE_SHARE),
            is_captive: rng.random(),
            is_bursty: rng.random(),
            also_pays: rng.random_bool(PAYER_SHARE),
        };

        let median_sat = log_uniform(MEDIAN_CAPACITY_SAT, rng);
        let sink_ppm = log_uniform(SINK_PPM, rng);
        let draw_channel = |index: usize| {
            let role = if index < 2 { ROLES.get(index) } else { ROLES.choose(rng) };
            Channel::draw(*role.unwrap_or(&IDLE), median_sat, sink_ppm, rng)
        };
        let channels: Vec<Channel> = (0..traits.channels).map(draw_channel).collect();

        let period = NOW_S..NOW_S + (HISTORY_DAYS + measured_days) * DAY_S;
        let network = draw_network(&traits, &channels, rng);
        let payment_sat = log_uniform(MEDIAN_PAYMENT_SAT, rng);
        let mut payments = draw_forwards(&traits, &channels, payment_sat, period.clone(), rng);
        if traits.also_pays {
            let own = &network[..channels.len()];
            payments.extend(draw_own_payments(own, period, &mut stream(seed, "own payments", 0)));
        }
        payments.sort_by_key(|payment| payment.at_s);
        Self { seed, traits, network, payments }
    }

    pub fn node(&self) -> Result<RoutingNode, BenchError> {
        RoutingNode::new(&self.network, FIXED_FEES)
    }

    pub fn payments(&self, period: Range<u64>) -> &[Payment] {
        let position = |at_s| self.payments.partition_point(|payment| payment.at_s < at_s);
        &self.payments[position(period.start)..position(period.end)]
    }

    /// Moves the other nodes' balances, and returns the payments of the hour that ends at `now_s`.
    pub fn begin_hour(&self, node: &RoutingNode, now_s: u64) -> &[Payment] {
        node.redraw_other_balances(&mut stream(self.seed, "ordinary hubs", now_s));
        self.payments(now_s - HOUR_S..now_s)
    }
}

impl Customers for &World {
    fn hour(&mut self, node: &mut RoutingNode, now_s: u64) {
        self.begin_hour(node, now_s).iter().for_each(|payment| payment.send(node));
    }
}

/// Each channel's local balance as a share of its capacity, such that the node as a whole has about
/// `share` of its capacity as local balance.
fn local_shares(share: f64, channels: &[Channel]) -> Vec<f64> {
    let capacity = |channel: &Channel| channel.capacity_sat as f64;
    let weighted_tilt: f64 = channels.iter().map(|channel| channel.tilt * capacity(channel)).sum();
    let mean_tilt = weighted_tilt / channels.iter().map(capacity).sum::<f64>();

    // The random factor scales the smaller side of the balance, because that rarely takes a channel
    // beyond its capacity.
    let smaller = |channel: &Channel| (share.min(1.0 - share) * channel.tilt / mean_tilt).min(0.98);
    channels.iter().map(smaller).map(|side| if share < 0.5 { side } else { 1.0 - side }).collect()
}

/// Draws the node's own channels, followed by those between its peers and the hubs, and among the
/// hubs.
fn draw_network(
    traits: &Traits,
    channels: &[Channel],
    rng: &mut impl RngExt,
) -> Vec<SimulatedChannel> {
    let hub = |index: usize| format!("hub{}", index % HUBS);
    let shares = local_shares(traits.local_share, channels);
    let mut own = Vec::new();
    let mut others = Vec::new();

    for (index, (channel, share)) in channels.iter().zip(shares).enumerate() {
        // `price_ppm` is the cost of refilling this channel. The peer charges a quarter of it, and
        // the hub before the peer the rest.
        let peer = format!("peer{index}");
        let price_ppm = channel.fee_ppm * traits.price_share * factor(0.3, rng);
        let rates_ppm = [channel.fee_ppm, price_ppm / 4.0];
        let ends = ["me".to_owned(), peer.clone()];
        own.push(simulated_channel(ends, channel.capacity_sat, share, rates_ppm));

        let first_hub = rng.random_range(0..HUBS);
        for number in [first_hub, first_hub + rng.random_range(1..HUBS)] {
            let rates_ppm = [TRANSIT_PPM.draw(rng), 0.75 * price_ppm * factor(0.3, rng)];
            let ends = [peer.clone(), hub(number)];
            others.push(simulated_channel(ends, HUB_CHANNEL_SAT, networks::share(rng), rates_ppm));
        }
    }

    for first in 0..HUBS {
        for second in first + 1..HUBS {
            let rates_ppm = [TRANSIT_PPM.draw(rng), TRANSIT_PPM.draw(rng)];
            let ends = [hub(first), hub(second)];
            others.push(simulated_channel(ends, HUB_CHANNEL_SAT, networks::share(rng), rates_ppm));
        }
    }
    own.extend(others);
    own
}

/// The arrivals of a Poisson process with this mean number in the period.
fn arrivals(mean: f64, period: &Range<u64>, rng: &mut impl RngExt) -> Vec<u64> {
    let mut times_s = Vec::new();
    let mut clock = exponential(rng);
    while clock < mean {
        times_s.push(period.start + (clock / mean * (period.end - period.start) as f64) as u64);
        clock += exponential(rng);
    }
    times_s
}

/// Draws the customers' payments. In each period, a channel's outgoing payments are a Poisson
/// process, whose rate follows the channel's weight and a weekly trend.
fn draw_forwards(
    traits: &Traits,
    channels: &[Channel],
    median_sat: f64,
    period: Range<u64>,
    rng: &mut impl RngExt,
) -> Vec<Payment> {
    let amount = LogNormal { median: median_sat, sigma: 0.8 };
    let mean_sat = median_sat * (amount.sigma.powi(2) / 2.0).exp();
    let capacity_sat: u64 = channels.iter().map(|channel| channel.capacity_sat).sum();
    let periods_per_month = (30 * DAY_S / PERIOD_S) as f64;
    let payments_per_period = traits.turnover * capacity_sat as f64 / mean_sat / periods_per_month;
    let per_weight =
        payments_per_period / channels.iter().map(|channel| channel.outflow).sum::<f64>();

    let entries = Weighted::new(channels.iter().map(|channel| channel.inflow));
    let ways = if traits.is_captive { 1 } else { ENTRY_ATTEMPTS };
    let busy_share = if traits.is_bursty { BUSY_SHARE } else { 1.0 };
    let mut trends = vec![1.0; channels.len()];
    let mut payments = Vec::new();

    for start_s in period.step_by(PERIOD_S as usize) {
        if (start_s - NOW_S).is_multiple_of(WEEK_S) {
            trends.fill_with(|| factor(0.5, rng));
        }

        for (outgoing, channel) in channels.iter().enumerate() {
            let is_busy = rng.random_bool(busy_share);
            let rate = per_weight * channel.outflow * trends[outgoing] / busy_share;
            for at_s in arrivals(f64::from(is_busy) * rate, &(start_s..start_s + PERIOD_S), rng) {
                let drawn = (0..ways).filter_map(|_| entries.draw(rng));
                let ways_in: Vec<usize> = drawn.filter(|way| *way != outgoing).collect();
                let sat = amount.draw(rng).min(2e6) as u64;
                payments.extend((!ways_in.is_empty()).then_some(Payment {
                    at_s,
                    sat,
                    outgoing,
                    ways_in,
                }));
            }
        }
    }
    payments
}

/// Draws the node's own payments. They leave over its second channel, which is a source that
/// rebalancing would like to empty.
fn draw_own_payments(
    own: &[SimulatedChannel],
    period: Range<u64>,
    rng: &mut impl RngExt,
) -> Vec<Payment> {
    let local_sat: u64 = own.iter().map(|channel| channel.local_sat).sum();
    let median = OWN_SPENDING_SHARE * local_sat as f64 / OWN_PAYMENTS as f64;
    let count = OWN_PAYMENTS * (period.end - period.start) / (30 * DAY_S);

    let times_s = arrivals(count as f64, &period, rng);
    let payment = |at_s| {
        let sat = LogNormal { median, sigma: 0.5 }.draw(rng) as u64;
        Payment { at_s, sat, outgoing: 1, ways_in: Vec::new() }
    };
    times_s.into_iter().map(payment).collect()
}
