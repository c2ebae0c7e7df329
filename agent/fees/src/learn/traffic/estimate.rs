//! Estimates each channel's expected demand from the tallies of all channels.
//!
//! The node's channels together give a prior, which each channel's own bursts then update.
//!
//! A *tally* holds the running sums of one channel's history. A *burst* is a group of payments that
//! arrive close together, a *sale* is an outgoing forward, and a channel is *in stock* while it has
//! enough balance to forward. The *window* is the period of history that is read.

use super::ChannelState;
use super::flow::{Burst, Flow};
use super::own::{OwnDemand, OwnTally};
use super::tally::{Blockage, RateTrial, RecentFlow, Silence, Tally};
use std::collections::BTreeMap;

/// Bursts a day on a channel of a node without data, and the weight of that guess in days.
const USUAL_BURSTS: f64 = 0.1;
const USUAL_DAYS: f64 = 20.0;
/// The amount of a burst on such a node.
const USUAL_BURST_SAT: f64 = 150_000.0;
/// How much the burst rates of a node's channels differ, as the standard deviation of their
/// logarithms.
const CHANNEL_SPREAD: f64 = 1.2;
/// In a channel's mean burst amount, the node's mean has the weight of this many bursts.
const BORROWED_BURSTS: f64 = 6.0;
/// Before any data, this many failed bursts stand for one that would have settled. Most failures
/// are probes, or would have failed further on.
const FAILURES_PER_SALE: f64 = 2.0;
/// A channel's sales in stock suggest how many bursts it has lost while out of stock. Its failures
/// count for at most this multiple of that number, plus one burst.
const MISSED_PER_LOST: f64 = 2.0;
/// The posterior is approximated on a grid of `RATES` burst rates, which begins at `LOWEST_RATE`
/// and grows by `RATE_FACTOR`.
const LOWEST_RATE: f64 = 0.002;
const RATE_FACTOR: f64 = 1.35;
const RATES: usize = 40;
/// Forecasts borrow sizes from at most this many of the node's bursts.
const POOLED_BURSTS: usize = 512;

/// The expected payments in one direction of a channel that always has the balance for them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Expectation {
    /// The mean number of bursts a day.
    pub bursts_per_day: f64,
    /// The standard deviation of that mean, relative to it.
    pub uncertainty: f64,
    /// The mean amount of a burst.
    pub burst_sat: f64,
    /// The mean of the square of a burst's amount.
    pub burst_squares: f64,
    /// The mean amount a day, capped by the channel's observed payments: a single burst is assumed
    /// to recur at most once a week, and each further burst raises the cap.
    pub proven_sat_per_day: f64,
    /// The size-weighted mean amount of a payment.
    pub payment_sat: f64,
    /// The weight of the channel's own burst sizes, as opposed to the node's.
    pub(super) own_share: f64,
    /// The channel's latest bursts, oldest first.
    pub(super) latest: Vec<Burst>,
}

impl Expectation {
    /// The mean amount.
    pub fn sat_per_day(&self) -> f64 {
        self.bursts_per_day * self.burst_sat
    }

    /// Whether the channel itself has had payments on more than one occasion.
    pub fn has_recurred(&self) -> bool {
        self.latest.len() > 1
    }

    /// The variance of the amount of some days.
    pub fn variance(&self, days: f64) -> f64 {
        let of_mean = (self.uncertainty * self.sat_per_day() * days).powi(2);
        self.bursts_per_day * days * self.burst_squares + of_mean
    }
}

/// The demand of one channel, and the evidence for it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChannelDemand {
    /// The channel, when the estimate was made.
    pub state: ChannelState,
    /// The outgoing forwards.
    pub outgoing: Expectation,
    /// The incoming forwards.
    pub incoming: Expectation,
    /// The node's own payments and receipts.
    pub own: OwnDemand,
    /// The number of settled outgoing forwards in the window.
    pub forwards: u32,
    /// The total amount of those forwards.
    pub sold_sat: u64,
    /// The total fees of those forwards.
    pub fees_msat: u64,
    /// The amount that has failed for lack of balance, without retries.
    pub failed_sat: u64,
    /// The payments that senders did not try in about the last week, because the channel announced
    /// a lowered `max_htlc`. The number is estimated from the sales in stock.
    pub deterred_payments: u32,
    /// The effective sample size of the settled and failed payments, which is lower if their
    /// amounts differ.
    pub effective_payments: f64,
    /// The days in stock in the window.
    pub stocked_days: f64,
    /// The mean rate that the latest customers have paid, after inbound discounts.
    pub paid_ppm: Option<u64>,
    /// Whether all sales fell on one day, at least two weeks ago.
    pub sold_once_long_ago: bool,
    /// Since when the channel has been depleted or full.
    pub blockage: Blockage,
    /// Whether an estimate that was not finite has been replaced by this empty one.
    was_discarded: bool,
    pub(crate) recent: RecentFlow,
    pub(crate) silence: Silence,
    pub(crate) payments_per_burst: f64,
    pub(crate) trials: BTreeMap<usize, RateTrial>,
}

impl ChannelDemand {
    /// Whether the estimate is usable. If not, no fee or bid may be based on it.
    pub fn is_finite(&self) -> bool {
        let forwards = [&self.outgoing, &self.incoming]
            .map(|side| side.variance(1.0) + side.proven_sat_per_day + side.payment_sat);
        let own = [self.own.sent, self.own.received].map(|side| side.needed_sat(1.0));
        let RecentFlow { in_sat, out_sat, scarce_out_sat } = self.recent;
        let Silence { days, missed_bursts } = self.silence;
        let counts = [self.effective_payments, self.stocked_days, self.payments_per_burst];

        let mut figures = forwards
            .into_iter()
            .chain(own)
            .chain(counts)
            .chain([in_sat, out_sat, scarce_out_sat, days, missed_bursts])
            .chain(self.trials.values().map(|trial| trial.days + trial.payments));
        !self.was_discarded && figures.all(f64::is_finite)
    }

    /// Replaces an estimate that is not finite, so that forecasts and reports see a channel without
    /// traffic.
    fn discard_unless_finite(&mut self) {
        if !self.is_finite() {
            *self = Self { state: self.state, was_discarded: true, ..Self::default() };
        }
    }

    /// The number of rates, about 15 % or more apart, at which the channel has sold.
    pub fn rates_with_sales(&self) -> usize {
        self.trials.values().filter(|trial| trial.payments > 0.0).count()
    }

    /// Whether any customer has used the channel or tried to.
    pub fn has_traffic(&self) -> bool {
        self.effective_payments > 0.0 || !self.incoming.latest.is_empty()
    }
}

/// The demand of all channels of a node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeDemand {
    channels: BTreeMap<u64, ChannelDemand>,
    by_alias: BTreeMap<u64, u64>,
    window_days: u32,
    /// The own payments and receipts of the whole node.
    pub own: OwnDemand,
    /// The outgoing bursts a day of a typical channel.
    pub(crate) typical_bursts: f64,
    /// The latest outgoing bursts of all channels, from which forecasts draw sizes.
    pub(super) pooled: Vec<Burst>,
}

/// A number of bursts, and the days in which they were observed.
#[derive(Clone, Copy)]
struct Count {
    bursts: f64,
    days: f64,
}

/// The amounts of one channel's forwards in one direction, settled or failed.
#[derive(Clone, Copy)]
struct ObservedAmounts {
    sat: f64,
    squares: f64,
    /// A single burst is assumed to recur at most once in this many days.
    spread_days: f64,
}

/// The mean and the relative standard deviation of a rate.
struct Posterior {
    mean: f64,
    uncertainty: f64,
}

/// The prior for one channel in one direction, which is fitted to all of the node's channels.
struct Prior {
    median_bursts: f64,
    burst_sat: f64,
    burst_squares: f64,
}

/// A weighted geometric mean of the bursts a day, so that one busy channel does not dominate.
fn median_bursts(counts: impl Iterator<Item = Count> + Clone) -> f64 {
    let bursts: f64 = counts.clone().map(|count| count.bursts).sum();
    let days: f64 = counts.clone().map(|count| count.days).sum();
    let overall_rate = (bursts + USUAL_BURSTS * USUAL_DAYS) / (days + USUAL_DAYS);
    let mut weighted_log_sum = USUAL_BURSTS.ln();
    let mut weight_sum = 1.0;
    for Count { bursts, days } in counts {
        let expected = bursts.max(overall_rate * days);
        let weight = expected / (expected + 1.0);
        weighted_log_sum += weight * ((bursts + 0.5) / (days + 0.5 / overall_rate)).ln();
        weight_sum += weight;
    }
    (weighted_log_sum / weight_sum).exp()
}

impl Prior {
    fn new<'a>(flows: impl Iterator<Item = &'a Flow> + Clone) -> Self {
        let sum = |of: fn(&Flow) -> f64| flows.clone().map(of).sum::<f64>();
        let bursts = sum(|flow| flow.bursts);
        // The default amount loses its weight as the node's bursts accumulate.
        let default_weight = 1.0 / (1.0 + bursts);
        let total_weight = bursts + default_weight;
        Self {
            median_bursts: median_bursts(flows.clone().map(settled)),
            burst_sat: (sum(|flow| flow.sat) + default_weight * USUAL_BURST_SAT) / total_weight,
            burst_squares: (sum(|flow| flow.squares) + default_weight * USUAL_BURST_SAT.powi(2))
                / total_weight,
        }
    }

    /// The posterior of a channel's burst rate. The prior is log-normal, and its long tail lets a
    /// day of heavy traffic outweigh a quiet node.
    fn posterior(&self, Count { bursts, days }: Count) -> Posterior {
        let log_median = self.median_bursts.ln();
        let log_rate = |index: usize| LOWEST_RATE.ln() + index as f64 * RATE_FACTOR.ln();
        let mut rates = [LOWEST_RATE; RATES];
        let mut rate = LOWEST_RATE;
        let log_densities: [f64; RATES] = std::array::from_fn(|index| {
            let deviation = (log_rate(index) - log_median) / CHANNEL_SPREAD;
            let log_density = bursts * log_rate(index) - rate * days - deviation * deviation / 2.0;
            rates[index] = rate;
            rate *= RATE_FACTOR;
            log_density
        });

        let highest = log_densities.into_iter().fold(f64::MIN, f64::max);
        let weights = log_densities.map(|log_density| (log_density - highest).exp());
        let moment = |power: i32| {
            rates.iter().zip(weights).map(|(rate, weight)| weight * rate.powi(power)).sum::<f64>()
        };
        let total = moment(0);
        let mean = moment(1) / total;
        Posterior { mean, uncertainty: (moment(2) / total / (mean * mean) - 1.0).max(0.0).sqrt() }
    }

    /// A channel's expectation: the posterior of its burst rate, and its burst sizes shrunk towards
    /// the node's.
    fn expect(
        &self,
        flow: &Flow,
        count: Count,
        observed: ObservedAmounts,
        capacity_sat: u64,
    ) -> Expectation {
        let Posterior { mean, uncertainty } = self.posterior(count);
        let total_weight = flow.bursts + BORROWED_BURSTS;
        // A small channel cannot have the bursts of a large one.
        let scale = (capacity_sat as f64 / 2.0 / self.burst_sat).min(1.0);
        let burst_sat = (flow.sat + BORROWED_BURSTS * scale * self.burst_sat) / total_weight;
        let proven_sat_per_day = observed.sat * flow.total_bursts.max(1.0) / observed.spread_days;
        Expectation {
            bursts_per_day: mean,
            uncertainty,
            burst_sat,
            proven_sat_per_day: proven_sat_per_day.min(mean * burst_sat),
            payment_sat: observed.squares / observed.sat.max(1.0),
            burst_squares: (flow.squares + BORROWED_BURSTS * scale * scale * self.burst_squares)
                / total_weight,
            own_share: flow.bursts / total_weight,
            latest: flow.latest.iter().copied().collect(),
        }
    }
}

/// The count of the bursts that have settled, without any failed ones.
const fn settled(flow: &Flow) -> Count {
    Count { bursts: flow.bursts, days: flow.days }
}

/// The number of failed bursts that count as one lost sale.
///
/// A failed probe looks like a failed payment. But the sales in stock show how much the node loses
/// while out of stock, and all its failures together count for no more than that. They only show
/// *where* sales are lost, so causing failures, which is free, cannot create demand.
fn failures_per_sale(tallies: &[(ChannelState, Tally)], prior: &Prior) -> f64 {
    let mut failures = FAILURES_PER_SALE;
    let mut lost = 1.0;
    for (_, tally) in tallies.iter().filter(|(_, tally)| tally.shortage.days > 0.0) {
        failures += tally.shortage.bursts;
        lost += tally.shortage.days * prior.posterior(settled(&tally.outgoing)).mean;
    }
    failures / lost
}

/// The node-wide parameters with which each channel's demand is estimated.
struct Estimator {
    outgoing: Prior,
    incoming: Prior,
    failures_per_sale: f64,
    /// See [`ObservedAmounts::spread_days`].
    spread_days: f64,
}

impl Estimator {
    fn channel_demand(&self, state: &ChannelState, tally: &Tally) -> ChannelDemand {
        let Tally { outgoing: sales, incoming: arrivals, shortage, totals, .. } = tally;
        // Add the bursts that were lost for lack of balance. Senders avoid a channel after a
        // failure, so a low count of failures is weak evidence.
        let mut missed = shortage.bursts / self.failures_per_sale.max(1.0);
        if missed > 1.0 {
            let lost = shortage.days * self.outgoing.posterior(settled(sales)).mean;
            missed = missed.min(1.0 + MISSED_PER_LOST * lost);
        }

        let count = Count {
            bursts: sales.bursts + missed,
            days: sales.days + shortage.days * self.failures_per_sale.min(1.0),
        };

        let requested = ObservedAmounts {
            sat: sales.total_sat + totals.failed_sat,
            squares: sales.total_squares + totals.failed_squares,
            spread_days: self.spread_days,
        };
        let received = ObservedAmounts {
            sat: arrivals.total_sat,
            squares: arrivals.total_squares,
            spread_days: self.spread_days,
        };
        let paid_ppm = 1e6 * tally.paid_fees_sat / tally.paid_sat;
        let sales_per_day = sales.weighted_bursts / (sales.days + 1.0);

        let mut demand = ChannelDemand {
            state: *state,
            outgoing: self.outgoing.expect(sales, count, requested, state.capacity_sat),
            incoming: self.incoming.expect(
                arrivals,
                settled(arrivals),
                received,
                state.capacity_sat,
            ),
            own: OwnDemand::default(),
            forwards: totals.forwards,
            sold_sat: sales.total_sat as u64,
            fees_msat: (1e3 * totals.fees_sat) as u64,
            failed_sat: totals.failed_sat as u64,
            deterred_payments: (shortage.unobserved_days * sales_per_day) as u32,
            effective_payments: requested.sat * requested.sat / requested.squares.max(1.0),
            stocked_days: totals.stocked_days,
            paid_ppm: (tally.paid_sat > 0.0).then_some(paid_ppm.round() as u64),
            sold_once_long_ago: tally.sold_once_long_ago(),
            blockage: tally.blockage_at(state, state.local_sat as f64),
            was_discarded: false,
            recent: tally.recent,
            silence: tally.silence,
            payments_per_burst: (sales.payments + 2.0) / (sales.bursts + 1.0),
            trials: tally.trials(),
        };
        demand.discard_unless_finite();
        demand
    }
}

impl NodeDemand {
    pub(super) fn new(tallies: &[(ChannelState, Tally)], window_days: u32) -> Self {
        let outgoing = Prior::new(tallies.iter().map(|(_, tally)| &tally.outgoing));
        let incoming = Prior::new(tallies.iter().map(|(_, tally)| &tally.incoming));
        let failures_per_sale = failures_per_sale(tallies, &outgoing);
        let spread_days = f64::from(window_days.clamp(1, 7));
        let estimator = Estimator { outgoing, incoming, failures_per_sale, spread_days };
        let demand = |(state, tally): &(ChannelState, Tally)| {
            (state.id, estimator.channel_demand(state, tally))
        };

        let bursts_per_channel = (POOLED_BURSTS / tallies.len().max(1)).max(1);
        let latest = tallies
            .iter()
            .map(|(_, tally)| tally.outgoing.latest.iter().rev().take(bursts_per_channel));
        Self {
            channels: tallies.iter().map(demand).collect(),
            by_alias: tallies
                .iter()
                .filter_map(|(state, _)| Some((state.alias?, state.id)))
                .collect(),
            window_days,
            own: OwnDemand::default(),
            typical_bursts: median_bursts(tallies.iter().map(|(_, tally)| Count {
                bursts: tally.outgoing.weighted_bursts,
                days: tally.outgoing.days,
            })),
            pooled: latest.flatten().copied().collect(),
        }
    }

    /// Adds the node's own payments and receipts. They change no estimate of forwards.
    pub fn add_own_payments(&mut self, tally: &OwnTally, now_s: i64) {
        self.own = tally.of_node(now_s);
        for (id, channel) in &mut self.channels {
            let by_alias = channel.state.alias.and_then(|alias| tally.of_channel(alias, now_s));
            channel.own = by_alias.or_else(|| tally.of_channel(*id, now_s)).unwrap_or_default();
            channel.discard_unless_finite();
        }
    }

    /// The period of history that the estimate is based on.
    pub const fn window_days(&self) -> u32 {
        self.window_days
    }

    /// The mean rate that all open channels have earned in the window.
    pub fn mean_rate_ppm(&self) -> u64 {
        let sum = |of: fn(&ChannelDemand) -> u64| {
            self.channels.values().map(of).fold(0, u64::saturating_add)
        };
        sum(|channel| channel.fees_msat).saturating_mul(1_000)
            / sum(|channel| channel.sold_sat).max(1)
    }

    /// The demand of an open channel.
    pub fn channel(&self, id: u64) -> Option<&ChannelDemand> {
        self.channels.get(&id).or_else(|| self.channels.get(self.by_alias.get(&id)?))
    }
}
