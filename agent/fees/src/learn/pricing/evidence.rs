//! Shifts a peer's curve towards the rate with the highest expected revenue, given its own forwards
//! and those of the other peers.
//!
//! A *sale* is an outgoing forward, and payments that arrive close together count as one *burst*.
//! The *anchor* is the rate from which the peer's learning began. Similar rates are grouped into a
//! *class*, and a *trial* holds the sales and the time at one class. The *posterior* gives the
//! probability of each demand curve in a grid, and a demand curve's *half rate* is the fee rate
//! that halves its demand.

use super::{NotFinite, Peer, RateCurve, Tuning};
use crate::learn::demand::{Beliefs, CURVES, HALVES, Posterior, half_index};
use crate::learn::traffic::{NodeDemand, RATE_CLASSES, RateTrial, class_ppm};
use std::collections::BTreeMap;

/// With this many bursts, half of the gain that the posterior predicts is trusted.
const HALF_TRUST_BURSTS: f64 = 1.5;
/// With fewer bursts, the posterior is not used.
const LEAST_BURSTS: f64 = 1.5;
/// A time without sales is evidence once a typical channel of the node would have had this many
/// bursts in it.
const SILENT_BURSTS: f64 = 4.0;
/// A rate can be raised to this multiple of the highest one that has sold, and lowered to the
/// lowest one that was tried, divided by this factor.
const MAX_EXTRAPOLATION: f64 = 2.0;
/// A rate counts as sold if it and the higher rates together have this many age-weighted bursts.
const SOLD_BURSTS: f64 = 0.3;
/// The balance counts as supply over this many days.
const STOCK_DAYS: f64 = 45.0;
/// The share of the missing supply that rebalancing can replace.
const REPLACED_SHARE: f64 = 0.33;
/// All other peers together count as at most this many bursts.
const POOLED_BURSTS: f64 = 100.0;
/// A single other peer counts as at most this many bursts.
const POOLED_PEER_BURSTS: f64 = 10.0;
/// The payments of one burst are not independent, so the number of payments is divided by the mean
/// number per burst, but by no more than this.
const BURST_PAYMENTS_MAX: f64 = 1.6;

/// The evidence from a peer's own forwards.
pub(super) struct Evidence<'a> {
    peer: &'a Peer<'a>,
    curve: RateCurve,
    posterior: Posterior,
    /// The number of bursts, weighted by age.
    bursts: f64,
    /// The bursts that a typical channel of the node would have had in the same time.
    typical_bursts: f64,
    /// The number of bursts that are required before the rate may go below the anchor.
    bursts_for_cut: f64,
    /// The peer's weight in the [`Pool`].
    pooled_weight: f64,
    highest_sold_ppm: f64,
    /// The lowest rate that has been in force long enough to show what it sells.
    lowest_tried_ppm: Option<f64>,
    burst_sat: f64,
    supply_sat_per_day: f64,
}

/// The rate at which the running sum of `value_of` over the trials first reaches `threshold`.
fn first_rate_reaching<'a>(
    mut trials: impl Iterator<Item = (&'a usize, &'a RateTrial)>,
    threshold: f64,
    value_of: impl Fn(&RateTrial) -> f64,
) -> Option<f64> {
    let mut sum = 0.0;
    let (class, _) = trials.find(|(_, trial)| {
        sum += value_of(trial);
        sum >= threshold
    })?;
    Some(class_ppm(*class))
}

/// The evidence of all peers on how demand falls, relative to the operator's rate of each.
///
/// A quiet channel would take months to show that its customers leave above some rate. The node's
/// channels together show it in days.
pub(super) struct Pool {
    /// Log-likelihoods, by the distance between a curve's half rate and the anchor.
    log_likelihoods: Vec<f64>,
    bursts: f64,
}

impl Pool {
    pub(super) fn new<'a>(peers: impl Iterator<Item = &'a Evidence<'a>>) -> Self {
        let mut pool = Self { log_likelihoods: vec![0.0; 2 * CURVES], bursts: 0.0 };
        for peer in peers {
            pool.bursts += peer.pooled_weight * peer.bursts;
            for (entry, log) in pool.log_likelihoods.iter_mut().enumerate() {
                *log += peer.pooled_log_likelihood(entry);
            }
        }
        pool
    }
}

/// The weight that scales `bursts` down to at most `limit`. Dividing by `bursts` itself would be
/// unsafe, because an empty sum of floats is -0.0, which would give negative infinity.
fn weight_within(bursts: f64, limit: f64) -> f64 {
    limit / bursts.max(limit)
}

impl<'a> Evidence<'a> {
    pub(super) fn new(
        peer: &'a Peer<'a>,
        node: &NodeDemand,
        tuning: &Tuning,
    ) -> Result<Self, NotFinite> {
        if !peer.channels.iter().all(|channel| channel.demand.is_finite()) {
            return Err(NotFinite);
        }

        let count = peer.channels.len().max(1) as f64;
        let payments_per_burst = peer.sum(|demand| demand.payments_per_burst) / count;
        let payments_per_unit = payments_per_burst.min(BURST_PAYMENTS_MAX);
        let mut trials: BTreeMap<usize, RateTrial> = BTreeMap::new();
        for (class, trial) in peer.channels.iter().flat_map(|channel| &channel.demand.trials) {
            let sum = trials.entry(*class).or_default();
            sum.days += trial.days / count;
            sum.payments += trial.payments / payments_per_unit;
        }

        let highest_sold_ppm =
            first_rate_reaching(trials.iter().rev(), SOLD_BURSTS, |trial| trial.payments);
        // A rate counts as tried once its sales and the time in which it could have sold are
        // together enough evidence.
        let lowest_tried_ppm = first_rate_reaching(trials.iter(), 1.0, |trial| {
            trial.payments / LEAST_BURSTS + node.typical_bursts * trial.days / SILENT_BURSTS
        });

        let curve = peer.curve(node, tuning);
        let stock_sat = peer
            .sum(|demand| demand.state.local_sat.saturating_sub(demand.state.reserve_sat) as f64);
        let bursts = trials.values().map(|trial| trial.payments).sum();
        let evidence = Self {
            peer,
            curve,
            posterior: Posterior::new(&trials, node.typical_bursts),
            bursts,
            bursts_for_cut: peer.bursts_for_cut(node, tuning),
            pooled_weight: tuning.pooled_weight * weight_within(bursts, POOLED_PEER_BURSTS),
            typical_bursts: node.typical_bursts
                * trials.values().map(|trial| trial.days).sum::<f64>(),
            highest_sold_ppm: highest_sold_ppm.unwrap_or(0.0),
            lowest_tried_ppm,
            burst_sat: peer.sum(|demand| demand.outgoing.burst_sat) / count * payments_per_unit
                / payments_per_burst,
            supply_sat_per_day: peer.sum(|demand| demand.incoming.sat_per_day())
                + stock_sat / STOCK_DAYS,
        };

        let is_finite = curve.is_finite()
            && evidence.posterior.is_finite()
            && evidence.pooled_weight.is_finite();
        is_finite.then_some(evidence).ok_or(NotFinite)
    }

    /// The index of this peer's first curve in a [`Pool`].
    fn pool_offset(&self) -> usize {
        (HALVES - 1 - half_index(self.curve.anchor_ppm)) * (CURVES / HALVES)
    }

    /// This peer's contribution to an entry of the pool. Outside its own grid, the nearest curve is
    /// used.
    fn pooled_log_likelihood(&self, entry: usize) -> f64 {
        let shapes = CURVES / HALVES;
        let half = (entry.saturating_sub(self.pool_offset()) / shapes).min(HALVES - 1);
        self.pooled_weight * self.posterior.response_log(half * shapes + entry % shapes)
    }

    /// Scales the fee curve to the class of rates with the best gain in log revenue, after a
    /// penalty for its distance from the curve's own rate. A sale also brings balance into the
    /// channel through which it arrived, and `credit_ppm` is the value of that balance.
    pub(super) fn learn(
        &self,
        pool: &Pool,
        credit_ppm: f64,
        tuning: &Tuning,
    ) -> Result<RateCurve, NotFinite> {
        let peer = self.peer;
        let other_bursts = (pool.bursts - self.pooled_weight * self.bursts).max(0.0);
        let pool_weight = weight_within(other_bursts, POOLED_BURSTS);
        // The pool includes this peer, whose own part is subtracted so that it does not count
        // twice.
        let beliefs = self.posterior.beliefs(self.curve.anchor_ppm, |index| {
            let entry = index + self.pool_offset();
            pool_weight
                * (pool.log_likelihoods.get(entry).copied().unwrap_or(0.0)
                    - self.pooled_log_likelihood(entry))
        });
        let beliefs = beliefs.ok_or(NotFinite)?;
        let log_revenue = |class: usize| self.log_revenue(&beliefs, class, credit_ppm);

        let start_ppm = self.curve.sales_ppm(self.curve.local_sat);
        let trust = |bursts: f64| bursts / (bursts + HALF_TRUST_BURSTS);
        // A lack of sales or other peers' losses can lower a rate, but only its own sales raise it.
        let is_raised = start_ppm > self.curve.anchor_ppm;
        let missed_bursts =
            if self.typical_bursts < SILENT_BURSTS { 0.0 } else { self.typical_bursts };
        let lowering_evidence = self.bursts.max(missed_bursts);

        // The range of the search stays near the rates that have been tried.
        let highest_ppm = start_ppm.max(MAX_EXTRAPOLATION * self.highest_sold_ppm);
        let tried_ppm = self.lowest_tried_ppm.map_or(f64::MAX, |ppm| ppm / MAX_EXTRAPOLATION);
        let lowest_ppm =
            tried_ppm.min(start_ppm).min(self.curve.anchor_ppm).max(peer.min_ppm.into());
        let spare_bursts = (self.bursts - self.bursts_for_cut)
            .max(self.typical_bursts - self.bursts_for_cut.max(SILENT_BURSTS));
        let deepest_cut_ppm =
            start_ppm.min(self.curve.anchor_ppm) * tuning.deepest_cut(spare_bursts);

        let start_class =
            (0..RATE_CLASSES).rfind(|class| class_ppm(*class) <= start_ppm).unwrap_or(0);
        let start_log = log_revenue(start_class)?;
        let mut best = Candidate { factor: 1.0, gain: 0.0 };
        for class in (0..RATE_CLASSES).filter(|class| *class != start_class) {
            let factor = class_ppm(class) / class_ppm(start_class);
            let ppm = start_ppm * factor;
            if ppm > highest_ppm || ppm < (lowest_ppm / class_ppm(1)).max(deepest_cut_ppm) {
                continue;
            }

            // Other peers' bursts add trust only for lowering a raised rate towards its anchor.
            let bursts = match factor > 1.0 {
                true => self.bursts,
                false if is_raised && ppm >= self.curve.anchor_ppm => {
                    lowering_evidence + pool_weight * other_bursts
                }
                false => lowering_evidence,
            };
            if bursts < LEAST_BURSTS {
                continue;
            }

            let gain = trust(bursts) * (log_revenue(class)? - start_log);
            let stiffness =
                if factor > 1.0 { tuning.raising_stiffness } else { tuning.lowering_stiffness };
            let gain = gain - stiffness * factor.ln().powi(2);
            if gain > best.gain {
                best = Candidate { factor, gain };
            }
        }
        Ok(RateCurve { learned_factor: best.factor, ..self.curve })
    }

    /// The logarithm of the expected daily revenue at one class of rates, including the margin
    /// on sales that rebalancing makes possible.
    fn log_revenue(
        &self,
        beliefs: &Beliefs,
        class: usize,
        credit_ppm: f64,
    ) -> Result<f64, NotFinite> {
        let ppm = class_ppm(class) + credit_ppm;
        let margin_ppm = self.peer.replacement_ppm.map_or(0.0, |cost| ppm - f64::from(cost));
        let revenue = beliefs.mean(class, |bursts_per_day| {
            let wanted_sat = bursts_per_day * self.burst_sat;
            // A soft minimum: bursts empty a channel before its mean demand reaches its supply.
            let supply_sat = self.supply_sat_per_day;
            let sold_sat = wanted_sat * supply_sat
                / (wanted_sat * wanted_sat + supply_sat * supply_sat + 1.0).sqrt();
            ppm * sold_sat + REPLACED_SHARE * margin_ppm.max(0.0) * (wanted_sat - sold_sat)
        });
        revenue.is_finite().then(|| revenue.max(f64::MIN_POSITIVE).ln()).ok_or(NotFinite)
    }
}

/// A factor for the curve's rates, and its gain in log revenue after the penalty.
struct Candidate {
    factor: f64,
    gain: f64,
}
