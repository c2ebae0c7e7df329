//! The learned rate of a peer's channels: a curve over their balance, and how far evidence has
//! moved it.
//!
//! The curve begins at the operator's own rate. Selling out raises it. The posterior over demand
//! curves then pulls it towards the rate that earns most, as far as there are forwards. Failed
//! forwards are free to cause, so they are no input.

use crate::demand::{CURVES, HALVES, Posterior, half_index};
use crate::traffic::{ChannelDemand, NodeDemand, RATE_CLASSES, RateTrial, class_ppm};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The logarithm of the rate rises by this much from a full to an empty channel.
const SLOPE: f64 = 0.7;
/// It rises further near the end, with this power of the balance plus [`SCARCE_SAT`].
const SCARCITY: f64 = 0.2;
const SCARCE_SAT: f64 = 200_000.0;
/// Above the starting balance, the curve has this share of that steepness.
const FALLING_SHARE: f64 = 0.35;
/// A rise is measured against a rate between the operator's and [`USUAL_PPM`], which has this
/// weight. Twice 5 ppm would protect nothing, and twice 2,000 ppm would end all sales.
const USUAL_WEIGHT: f64 = 0.7;
/// The rise of the logarithm for a recent outflow of one capacity, and its limit.
const SELL_OUT_GAIN: f64 = 1.2;
const SELL_OUT_MAX: f64 = 3.5;
/// The share of the inflow that offsets that outflow.
const INFLOW_SHARE: f64 = 0.65;
/// With this many bursts, the posterior has half of its full pull.
const HALF_TRUST_BURSTS: f64 = 1.5;
/// The cost, in the logarithm of revenue, of the squared logarithm of a move from the curve.
const RAISING_STIFFNESS: f64 = 0.03;
const LOWERING_STIFFNESS: f64 = 0.01;
/// With less evidence than this many bursts, it has none.
const LEAST_BURSTS: f64 = 1.5;
/// A silence is evidence once a typical channel of the node would have had this many bursts.
const SILENT_BURSTS: f64 = 4.0;
/// A smaller change, in the logarithm of the rate, is not worth a gossip message.
const LEAST_CHANGE: f64 = 0.15;
/// One change lowers a rate by at most this factor. Too low a rate loses liquidity at once, and too
/// high a rate only time.
const STEEPEST_FALL: f64 = 2.0;
/// The posterior's pull ends at this multiple of the highest rate that has sold, and at this part
/// of the lowest that has been tried.
const REACH: f64 = 2.0;
/// A rate has sold if it, or a higher one, has this many faded bursts.
const SOLD_BURSTS: f64 = 0.3;
/// The balance counts as supply over this many days.
const STOCK_DAYS: f64 = 45.0;
/// The share of the missing supply that rebalancing can replace.
const REPLACED_SHARE: f64 = 0.33;
/// A forward brings local balance into another channel. This share of the node's mean rate is
/// credited for that.
const INFLOW_CREDIT: f64 = 0.65;
/// The weight of another peer's evidence on how demand falls above the operator's rate.
const POOLED_WEIGHT: f64 = 0.2;
/// All other peers together count as at most this many bursts, and each as at most its share.
const POOLED_BURSTS: f64 = 100.0;
const POOLED_PEER_BURSTS: f64 = 10.0;
/// Payments of one burst are not independent, but at most this many count as one.
const BURST_PAYMENTS_MAX: f64 = 1.6;
/// The start of a channel that has its node's default rate, at half of its capacity: this rate,
/// moved towards that of the competitors with this exponent.
const USUAL_PPM: f64 = 330.0;
const COMPETITORS_WEIGHT: f64 = 0.3;

/// The point through which a channel's curve passes before any evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Anchor {
    /// The operator's rate.
    pub fee_ppm: u32,
    /// The local balance, in millionths of the capacity.
    pub local_share_ppm: u32,
}

impl Anchor {
    /// The operator's rate at a balance.
    #[must_use]
    pub fn new(fee_ppm: u32, local_sat: u64, capacity_sat: u64) -> Self {
        let share = (local_sat as f64 / capacity_sat.max(1) as f64).min(1.0);
        Self { fee_ppm, local_share_ppm: (1e6 * share) as u32 }
    }

    /// For a channel whose rate nobody has chosen. `competitors_ppm` is the typical rate of other
    /// nodes towards its peer. Anyone can announce such rates, so their effect is small.
    #[must_use]
    pub fn for_default_rate(competitors_ppm: Option<u32>) -> Self {
        let ratio = competitors_ppm.map_or(1.0, |ppm| (f64::from(ppm.min(5_000)) + 100.0) / 400.0);
        let fee_ppm = (USUAL_PPM * ratio.powf(COMPETITORS_WEIGHT)) as u32;
        Self { fee_ppm, local_share_ppm: 500_000 }
    }
}

/// One of a peer's channels.
#[derive(Clone, Copy, Debug)]
pub struct AnchoredChannel<'a> {
    /// Its demand.
    pub demand: &'a ChannelDemand,
    /// Where its curve began.
    pub anchor: Anchor,
}

/// The channels with one peer. Senders and the node use them interchangeably, so they have one
/// rate.
#[derive(Clone, Debug)]
pub struct Peer<'a> {
    /// At least one.
    pub channels: Vec<AnchoredChannel<'a>>,
    /// The lowest rate that the rules allow.
    pub min_ppm: u32,
    /// The rate that rebalancing into these channels has recently cost.
    pub replacement_ppm: Option<u32>,
}

/// A peer's rate at each balance, and its parts. It is not yet within the rules' limits.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct RateCurve {
    /// The rate at which the curve began.
    pub anchor_ppm: f64,
    /// The factor for the recent outflow; at least one.
    pub sell_out_factor: f64,
    /// The factor for what other rates have earned.
    pub learned_factor: f64,
    /// The present local balance of all the peer's channels.
    pub local_sat: f64,
    /// The balance at which the curve began.
    pub anchor_sat: f64,
    /// Their capacity.
    pub capacity_sat: f64,
    /// Their settled forwards in the window.
    pub forwards: u32,
    /// The rate that rebalancing into them has recently cost, or zero.
    pub replacement_ppm: u32,
}

impl RateCurve {
    /// A curve that no evidence has moved yet.
    #[must_use]
    pub const fn new(anchor_ppm: f64, anchor_sat: f64, capacity_sat: f64) -> Self {
        Self {
            anchor_ppm,
            sell_out_factor: 1.0,
            learned_factor: 1.0,
            local_sat: anchor_sat,
            anchor_sat,
            capacity_sat,
            forwards: 0,
            replacement_ppm: 0,
        }
    }

    /// The factor for a balance, relative to the starting one.
    fn balance_factor(&self, local_sat: f64) -> f64 {
        let local_sat = local_sat.clamp(0.0, self.capacity_sat);
        let scarcity = ((self.anchor_sat + SCARCE_SAT) / (local_sat + SCARCE_SAT)).ln();
        let log = SLOPE * (self.anchor_sat - local_sat) / self.capacity_sat + SCARCITY * scarcity;
        if log < 0.0 { (FALLING_SHARE * log).exp() } else { log.exp() }
    }

    /// The operator's rate, raised or lowered by a factor.
    fn scaled_ppm(&self, factor: f64) -> f64 {
        let unit_ppm = if factor > 1.0 {
            self.anchor_ppm * (USUAL_PPM / self.anchor_ppm).powf(USUAL_WEIGHT)
        } else {
            self.anchor_ppm
        };
        self.anchor_ppm + unit_ppm * (factor - 1.0)
    }

    /// The rate that the present balance alone would give.
    #[must_use]
    pub fn balance_ppm(&self) -> f64 {
        self.scaled_ppm(self.balance_factor(self.local_sat))
    }

    /// The rate at a balance.
    #[must_use]
    pub fn ppm_at(&self, local_sat: f64) -> f64 {
        self.learned_factor * self.scaled_ppm(self.sell_out_factor * self.balance_factor(local_sat))
    }

    /// The rate to set after `present_ppm`. It does not fall below what a refill has just cost.
    #[must_use]
    pub fn next_ppm(&self, present_ppm: u32, limits: &RangeInclusive<u32>) -> u32 {
        let within = |ppm: u32| ppm.min(*limits.end()).max(*limits.start());
        let present = f64::from(present_ppm);
        let floor = (present / STEEPEST_FALL).max(present.min(self.replacement_ppm.into()));
        let wanted_ppm = within(self.ppm_at(self.local_sat).max(floor).round() as u32);
        let change = (f64::from(wanted_ppm.max(1)) / present.max(1.0)).ln().abs();
        if change > LEAST_CHANGE { wanted_ppm } else { within(present_ppm) }
    }
}

/// What a peer's own forwards say.
struct Evidence {
    curve: RateCurve,
    posterior: Posterior,
    /// Faded, as are the trials.
    bursts: f64,
    /// The bursts that a typical channel of the node would have had in the same time.
    typical_bursts: f64,
    highest_sold_ppm: f64,
    /// The lowest rate that has been in force long enough to show what it sells.
    lowest_tried_ppm: Option<f64>,
    burst_sat: f64,
    supply_sat_per_day: f64,
}

/// The rate at which the trials, in the given order, add up to `least`.
fn first_with<'a>(
    mut trials: impl Iterator<Item = (&'a usize, &'a RateTrial)>,
    least: f64,
    of: impl Fn(&RateTrial) -> f64,
) -> Option<f64> {
    let mut sum = 0.0;
    let (class, _) = trials.find(|(_, trial)| {
        sum += of(trial);
        sum >= least
    })?;
    Some(class_ppm(*class))
}

impl Peer<'_> {
    fn sum(&self, of: impl Fn(&ChannelDemand) -> f64) -> f64 {
        self.channels.iter().map(|channel| of(channel.demand)).sum()
    }

    fn curve(&self) -> RateCurve {
        let capacity_sat = self.sum(|demand| demand.state.capacity_sat as f64).max(1.0);
        let anchor_sat = self.channels.iter().map(|channel| {
            channel.demand.state.capacity_sat as f64 * f64::from(channel.anchor.local_share_ppm)
        });
        // lnd's senders price a hop at the highest rate of its channels.
        let anchor_ppm = self.channels.iter().map(|channel| channel.anchor.fee_ppm).max();
        let outflow_sat =
            self.sum(|demand| demand.recent_out_sat - INFLOW_SHARE * demand.recent_in_sat);
        let sell_out = SELL_OUT_GAIN * outflow_sat / capacity_sat;
        RateCurve {
            anchor_ppm: f64::from(anchor_ppm.unwrap_or(0).max(self.min_ppm).max(1)),
            sell_out_factor: sell_out.clamp(0.0, SELL_OUT_MAX).exp(),
            learned_factor: 1.0,
            local_sat: self.sum(|demand| demand.state.local_sat as f64),
            anchor_sat: anchor_sat.sum::<f64>() / 1e6,
            capacity_sat,
            forwards: self.sum(|demand| demand.forwards.into()) as u32,
            replacement_ppm: self.replacement_ppm.unwrap_or(0),
        }
    }

    fn evidence(&self, node: &NodeDemand) -> Evidence {
        let count = self.channels.len().max(1) as f64;
        let payments_per_burst = self.sum(|demand| demand.payments_per_burst) / count;
        let grain = payments_per_burst.min(BURST_PAYMENTS_MAX);
        let mut trials: BTreeMap<usize, RateTrial> = BTreeMap::new();
        for (class, trial) in self.channels.iter().flat_map(|channel| &channel.demand.trials) {
            let sum = trials.entry(*class).or_default();
            sum.days += trial.days / count;
            sum.payments += trial.payments / grain;
        }
        let highest_sold_ppm = first_with(trials.iter().rev(), SOLD_BURSTS, |trial| trial.payments);
        let lowest_tried_ppm = first_with(trials.iter(), 1.0, |trial| {
            trial.payments / LEAST_BURSTS + node.typical_bursts * trial.days / SILENT_BURSTS
        });
        let curve = self.curve();
        let stock_sat = self
            .sum(|demand| demand.state.local_sat.saturating_sub(demand.state.reserve_sat) as f64);
        Evidence {
            curve,
            posterior: Posterior::new(&trials, node.typical_bursts),
            bursts: trials.values().map(|trial| trial.payments).sum(),
            typical_bursts: node.typical_bursts
                * trials.values().map(|trial| trial.days).sum::<f64>(),
            highest_sold_ppm: highest_sold_ppm.unwrap_or(0.0),
            lowest_tried_ppm,
            burst_sat: self.sum(|demand| demand.outgoing.burst_sat) / count * grain
                / payments_per_burst,
            supply_sat_per_day: self.sum(|demand| demand.incoming.sat_per_day())
                + stock_sat / STOCK_DAYS,
        }
    }
}

/// The evidence of all peers on how demand falls, relative to the operator's rate of each.
///
/// A quiet channel would take months to show that its customers leave above some rate. The node's
/// channels together show it in days.
struct Pool {
    /// Log-likelihoods, by the distance between a curve's half rate and the anchor.
    logs: Vec<f64>,
    bursts: f64,
}

impl Evidence {
    fn pooled_weight(&self) -> f64 {
        POOLED_WEIGHT * (POOLED_PEER_BURSTS / self.bursts).min(1.0)
    }

    /// The place of this peer's first curve in a [`Pool`].
    fn pool_offset(&self) -> usize {
        (HALVES - 1 - half_index(self.curve.anchor_ppm)) * (CURVES / HALVES)
    }

    /// Its part of each entry of a pool. Beyond its own curves, the nearest one stands in.
    fn pooled_log(&self, entry: usize) -> f64 {
        let shapes = CURVES / HALVES;
        let half = (entry.saturating_sub(self.pool_offset()) / shapes).min(HALVES - 1);
        self.pooled_weight() * self.posterior.response_log(half * shapes + entry % shapes)
    }

    fn learn(&self, peer: &Peer<'_>, pool: &Pool, credit_ppm: f64) -> RateCurve {
        let others = (pool.bursts - self.pooled_weight() * self.bursts).max(0.0);
        let share = (POOLED_BURSTS / others).min(1.0);
        let beliefs = self.posterior.beliefs(self.curve.anchor_ppm, |index| {
            let entry = index + self.pool_offset();
            share * (pool.logs.get(entry).copied().unwrap_or(0.0) - self.pooled_log(entry))
        });
        let log_revenue = |class: usize| {
            let ppm = class_ppm(class) + credit_ppm;
            let margin_ppm = peer.replacement_ppm.map_or(0.0, |cost| ppm - f64::from(cost));
            let revenue = beliefs.mean(class, |bursts_per_day| {
                let wanted_sat = bursts_per_day * self.burst_sat;
                // Bursts make a channel run out before its mean demand reaches its supply.
                let supply_sat = self.supply_sat_per_day;
                let sold_sat = wanted_sat * supply_sat
                    / (wanted_sat * wanted_sat + supply_sat * supply_sat + 1.0).sqrt();
                ppm * sold_sat + REPLACED_SHARE * margin_ppm.max(0.0) * (wanted_sat - sold_sat)
            });
            revenue.max(f64::MIN_POSITIVE).ln()
        };
        let start_ppm = self.curve.ppm_at(self.curve.local_sat);
        let trust = |bursts: f64| bursts / (bursts + HALF_TRUST_BURSTS);
        // Silence, and what others have lost, can lower a rate. Only its own sales raise it.
        let is_raised = start_ppm > self.curve.anchor_ppm;
        let missed = if self.typical_bursts < SILENT_BURSTS { 0.0 } else { self.typical_bursts };
        let doubts = self.bursts.max(missed);
        let highest_ppm = start_ppm.max(REACH * self.highest_sold_ppm);
        let tried_ppm = self.lowest_tried_ppm.map_or(f64::MAX, |ppm| ppm / REACH);
        let lowest_ppm =
            tried_ppm.min(start_ppm).min(self.curve.anchor_ppm).max(peer.min_ppm.into());
        let start = (0..RATE_CLASSES).rfind(|class| class_ppm(*class) <= start_ppm).unwrap_or(0);
        let start_log = log_revenue(start);
        let mut best = Move { factor: 1.0, gain: 0.0 };
        for class in (0..RATE_CLASSES).filter(|class| *class != start) {
            let factor = class_ppm(class) / class_ppm(start);
            let ppm = start_ppm * factor;
            if ppm > highest_ppm || ppm < lowest_ppm / class_ppm(1) {
                continue;
            }
            let bursts = match factor > 1.0 {
                true => self.bursts,
                false if is_raised && ppm >= self.curve.anchor_ppm => doubts + share * others,
                false => doubts,
            };
            if bursts < LEAST_BURSTS {
                continue;
            }
            let gain = trust(bursts) * (log_revenue(class) - start_log);
            let stiffness = if factor > 1.0 { RAISING_STIFFNESS } else { LOWERING_STIFFNESS };
            let gain = gain - stiffness * factor.ln().powi(2);
            if gain > best.gain {
                best = Move { factor, gain };
            }
        }
        RateCurve { learned_factor: best.factor, ..self.curve }
    }
}

struct Move {
    factor: f64,
    gain: f64,
}

/// The curves of a node's peers, in their order.
#[must_use]
pub fn rate_curves(peers: &[Peer<'_>], node: &NodeDemand) -> Vec<RateCurve> {
    let evidence: Vec<Evidence> = peers.iter().map(|peer| peer.evidence(node)).collect();
    let mut pool = Pool { logs: vec![0.0; 2 * CURVES], bursts: 0.0 };
    for peer in &evidence {
        pool.bursts += peer.pooled_weight() * peer.bursts;
        pool.logs.iter_mut().enumerate().for_each(|(entry, log)| *log += peer.pooled_log(entry));
    }
    let sum = |of: fn(&ChannelDemand) -> f64| peers.iter().map(|peer| peer.sum(of)).sum::<f64>();
    let fees = sum(|demand| demand.sold_sat as f64 * demand.paid_ppm.unwrap_or(0) as f64);
    let credit_ppm = INFLOW_CREDIT * fees / sum(|demand| demand.sold_sat as f64).max(1.0);
    evidence.iter().zip(peers).map(|(own, peer)| own.learn(peer, &pool, credit_ppm)).collect()
}
