//! Replays a channel's records in chronological order, and accumulates the sums that the demand
//! model needs.
//!
//! A channel is *in stock* while it has enough balance to forward, and a *sale* is an outgoing
//! forward. Payments that arrive close together count as one *burst*.

use super::flow::{FULL_WEIGHT_SAT, Flow, is_same_burst};
use super::{ChannelState, Records};
use crate::learn::DAY_S;
use crate::learn::span::{Sample, Span};
use std::collections::BTreeMap;
use std::f64::consts::LN_2;

/// Fee rates are grouped into classes that differ by this factor, from 1 ppm up.
const CLASS_FACTOR: f64 = 1.15;
pub(crate) const RATE_CLASSES: usize = 76;
/// The half-life of a *trial*, which holds the sales and the time in stock at one class of rates.
const TRIAL_HALF_LIFE_DAYS: f64 = 28.0;
/// The half-life of failed forwards.
const FAILURE_HALF_LIFE_DAYS: f64 = 5.0;
/// In the mean rate that customers have paid, older sales lose weight with the amount sold since:
/// by a factor of e for each such share of the capacity. If they lost it with time, one tiny
/// payment could set that rate after a pause.
const PAID_MEMORY_SHARE: f64 = 0.5;
/// The half-life of a sale in the net outflow, in days in stock.
const OUTFLOW_HALF_LIFE_DAYS: f64 = 6.0;
/// The balance that the commitment's fee and anchors may hold back, beyond the reserve.
const COMMITMENT_SAT: f64 = 10_000.0;
/// In the net outflow, a sale is weighted by `capacity / (stock + STOCK_OFFSET_SAT)` to this power,
/// where `stock` is the spendable balance. A channel that at once sells whatever arrives then shows
/// a net outflow too, although its balance stays the same.
const SCARCE_SALE_POWER: f64 = 0.6;
const STOCK_OFFSET_SAT: f64 = 300_000.0;
/// The age from which [`Tally::sold_once_long_ago`] counts a sale as long ago.
const LONG_AGO_S: i64 = 14 * DAY_S;
/// Retries within this time are one payment.
const RETRY_S: i64 = 60;

pub(crate) fn class_ppm(class: usize) -> f64 {
    CLASS_FACTOR.powf(class as f64)
}

fn rate_class(fee_ppm: u32) -> usize {
    let class = f64::from(fee_ppm.max(1)).ln() / CLASS_FACTOR.ln();
    (class.round() as usize).min(RATE_CLASSES - 1)
}

fn decay_factor(days: f64, half_life_days: f64) -> f64 {
    (-days * LN_2 / half_life_days).exp()
}

/// The sales at one class of fee rates.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct RateTrial {
    /// Days in stock.
    pub(crate) days: f64,
    pub(crate) payments: f64,
}

/// The amounts that a channel has forwarded in its last days in stock, weighted by age.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct RecentFlow {
    pub(crate) in_sat: f64,
    pub(crate) out_sat: f64,
    /// The outflow, weighted by [`SCARCE_SALE_POWER`].
    pub(crate) scarce_out_sat: f64,
}

/// The time in stock without a sale. A burst halves it, so that one customer who comes back at a
/// lower rate does not restore the higher one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Silence {
    pub(crate) days: f64,
    /// The bursts that the channel's own past predicted for that time.
    pub(crate) missed_bursts: f64,
}

/// The payments that a lack of balance has cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shortage {
    /// The time out of stock in which failures would have been seen.
    pub(super) days: f64,
    /// The time out of stock under a lowered `max_htlc`, in which senders did not try.
    pub(super) unobserved_days: f64,
    pub(super) bursts: f64,
    burst_began_s: Option<i64>,
    last_s: Option<i64>,
}

/// Since when a channel has been unable to carry most of its payments, in Unix seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Blockage {
    /// It has lacked local balance.
    pub depleted_since_s: Option<i64>,
    /// It has lacked room for incoming payments.
    pub full_since_s: Option<i64>,
}

/// Sums over the whole window, which do not decay.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) forwards: u32,
    pub(super) fees_sat: f64,
    pub(super) failed_sat: f64,
    pub(super) failed_squares: f64,
    pub(super) stocked_days: f64,
    /// From the first to the last sale that was more than dust.
    pub(super) sales: Option<Span>,
}

/// The running sums of one channel.
#[derive(Clone, Debug)]
pub(super) struct Tally {
    window_from_s: i64,
    /// The records before this time are included.
    until_s: i64,
    local_sat: f64,
    is_usable: bool,
    rate_class: Option<usize>,
    /// The class of the first recorded rate, until the replay reaches that record. Before it, the
    /// rate is inferred from the fees paid, and is taken to be no higher than this class.
    unobserved_class: Option<usize>,
    pub(super) outgoing: Flow,
    pub(super) incoming: Flow,
    pub(super) shortage: Shortage,
    pub(super) totals: Totals,
    /// By class of rates. New entries are multiplied by `trial_weight`, which grows with time, so
    /// that old ones need not be decayed one by one.
    trials: BTreeMap<usize, RateTrial>,
    trial_weight: f64,
    /// The amounts and fees of the latest sales, which give the mean rate that customers have paid.
    pub(super) paid_sat: f64,
    pub(super) paid_fees_sat: f64,
    pub(super) recent: RecentFlow,
    pub(super) silence: Silence,
    blockage: Blockage,
}

/// One record of a channel. Events in the same second are replayed in the order of the variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Rate {
        fee_ppm: u32,
    },
    Incoming {
        amount_msat: u64,
    },
    Outgoing {
        amount_msat: u64,
        fee_msat: u64,
    },
    /// A failed forward, with the next observed balance if there is one.
    Failed {
        amount_msat: u64,
        later_local_msat: Option<u64>,
    },
    Balance {
        local_msat: u64,
        is_usable: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimedEvent {
    at_s: i64,
    event: Event,
}

fn sat(msat: u64) -> f64 {
    msat as f64 / 1e3
}

/// The records of a period, merged in chronological order.
fn events(records: &Records, period: Span) -> Vec<TimedEvent> {
    let mut events = Vec::new();
    let mut add = |at_s: i64, event: Event| {
        if period.holds(at_s) {
            events.push(TimedEvent { at_s, event });
        }
    };
    for rate in &records.rates {
        add(rate.span.from_s, Event::Rate { fee_ppm: rate.fee_ppm });
    }
    for forward in &records.incoming {
        add(forward.at_s, Event::Incoming { amount_msat: forward.amount_msat });
    }
    for forward in &records.outgoing {
        let event =
            Event::Outgoing { amount_msat: forward.amount_msat, fee_msat: forward.fee_msat };
        add(forward.at_s, event);
    }
    for failure in &records.failed {
        let later = records.samples.partition_point(|sample| sample.at_s < failure.at_s);
        let later_local_msat = records.samples.get(later).map(|sample| sample.outbound_msat);
        add(failure.at_s, Event::Failed { amount_msat: failure.amount_msat, later_local_msat });
    }
    for sample in &records.samples {
        let event = Event::Balance { local_msat: sample.outbound_msat, is_usable: sample.active };
        add(sample.at_s, event);
    }
    events.sort();
    events
}

/// Adds the balances before the first observed one, by undoing the forwards.
///
/// Rebalances are unknown. They make an earlier balance look higher than it was, which counts more
/// time as in stock and so understates demand.
pub(super) fn infer_balances(records: &mut Records, channel: &ChannelState, period: Span) {
    let present = Sample {
        at_s: period.to_s,
        outbound_msat: channel.local_sat.saturating_mul(1_000),
        active: true,
    };
    let first = records.samples.first().copied().unwrap_or(present);
    if first.at_s <= period.from_s {
        return;
    }

    let capacity_msat = channel.capacity_sat.saturating_mul(1_000);
    let mut local_msat = first.outbound_msat;
    let mut inferred = Vec::new();
    let before = Span { from_s: period.from_s, to_s: first.at_s.saturating_add(1) };
    for same_second in events(records, before).chunk_by(|a, b| a.at_s == b.at_s).rev() {
        if let Some(TimedEvent { at_s, .. }) =
            same_second.first().filter(|timed| timed.at_s < first.at_s)
        {
            inferred.push(Sample { at_s: *at_s, outbound_msat: local_msat, active: true });
        }
        for TimedEvent { event, .. } in same_second.iter().rev() {
            let earlier_msat = match *event {
                Event::Incoming { amount_msat } => local_msat.saturating_sub(amount_msat),
                Event::Outgoing { amount_msat, .. } => local_msat.saturating_add(amount_msat),
                _ => local_msat,
            };
            local_msat = earlier_msat.min(capacity_msat);
        }
    }

    let at_s = period.from_s.saturating_sub(1);
    inferred.push(Sample { at_s, outbound_msat: local_msat, active: true });
    inferred.reverse();
    records.samples.splice(..0, inferred);
}

impl Tally {
    /// An empty tally, at the channel's opening or at `oldest_s`, whichever is later.
    pub(super) fn new(
        channel: &ChannelState,
        records: &Records,
        oldest_s: i64,
        now_s: i64,
    ) -> Self {
        // The opening time is only estimated from a block height, so an earlier forward overrides
        // it.
        let first_s = [
            channel.opened_s.or(Some(oldest_s)),
            records.outgoing.first().map(|forward| forward.at_s),
            records.incoming.first().map(|forward| forward.at_s),
            records.failed.first().map(|failure| failure.at_s),
        ];
        let from_s = first_s.into_iter().flatten().fold(now_s, i64::min).max(oldest_s);
        let sample = records.samples.iter().rfind(|sample| sample.at_s < from_s);
        let sample = sample.or(records.samples.first());
        let rate = records.rates.iter().rfind(|rate| rate.span.from_s < from_s);
        let class = rate.or(records.rates.first()).map(|rate| rate_class(rate.fee_ppm));
        Self {
            window_from_s: oldest_s,
            until_s: from_s,
            local_sat: sample.map_or(0.0, |sample| sat(sample.outbound_msat)),
            is_usable: sample.is_none_or(|sample| sample.active),
            rate_class: class,
            unobserved_class: class.filter(|_| rate.is_none()),
            outgoing: Flow::default(),
            incoming: Flow::default(),
            shortage: Shortage::default(),
            totals: Totals::default(),
            trials: BTreeMap::new(),
            trial_weight: 1.0,
            paid_sat: 0.0,
            paid_fees_sat: 0.0,
            recent: RecentFlow::default(),
            silence: Silence::default(),
            blockage: Blockage::default(),
        }
    }

    pub(super) const fn until_s(&self) -> i64 {
        self.until_s
    }

    /// Whether all sales, apart from dust, fell within one day, at least `LONG_AGO_S` ago.
    pub(super) fn sold_once_long_ago(&self) -> bool {
        self.totals.sales.is_some_and(|sales| {
            sales.to_s - sales.from_s <= DAY_S && self.until_s - sales.to_s >= LONG_AGO_S
        })
    }

    pub(super) const fn window_from_s(&self) -> i64 {
        self.window_from_s
    }

    pub(super) fn trials(&self) -> BTreeMap<usize, RateTrial> {
        let decayed = |trial: &RateTrial| RateTrial {
            days: trial.days / self.trial_weight,
            payments: trial.payments / self.trial_weight,
        };
        self.trials.iter().map(|(class, trial)| (*class, decayed(trial))).collect()
    }

    /// Adds the records before `to_s`.
    pub(super) fn extend(
        &mut self,
        channel: &ChannelState,
        records: &Records,
        failures_from_s: i64,
        to_s: i64,
    ) {
        for TimedEvent { at_s, event } in events(records, Span { from_s: self.until_s, to_s }) {
            self.advance_to(channel, &records.lowered, failures_from_s, at_s);
            self.apply(channel, event);
        }
        self.advance_to(channel, &records.lowered, failures_from_s, to_s);
    }

    fn spendable_sat(&self, channel: &ChannelState) -> f64 {
        self.local_sat - channel.reserve_sat as f64
    }

    /// The blockage if the local balance is `local_sat` from now on.
    pub(super) fn blockage_at(&self, channel: &ChannelState, local_sat: f64) -> Blockage {
        let reserve_sat = channel.reserve_sat as f64;
        let since_s = |flow: &Flow, available_sat: f64, known_s: Option<i64>| {
            (flow.served_share(available_sat) < 0.5).then(|| known_s.unwrap_or(self.until_s))
        };

        let Blockage { depleted_since_s, full_since_s } = self.blockage;
        let room_sat = channel.capacity_sat as f64 - reserve_sat - local_sat;
        Blockage {
            depleted_since_s: since_s(&self.outgoing, local_sat - reserve_sat, depleted_since_s),
            full_since_s: since_s(&self.incoming, room_sat, full_since_s),
        }
    }

    /// Advances the time, in steps of at most a day.
    fn advance_to(
        &mut self,
        channel: &ChannelState,
        lowered: &[Span],
        failures_from_s: i64,
        to_s: i64,
    ) {
        while self.until_s < to_s {
            let step_s = to_s.saturating_sub(self.until_s).min(DAY_S);
            let days = step_s as f64 / DAY_S as f64;
            let usable = f64::from(self.is_usable);
            let served = usable * self.outgoing.served_share(self.spendable_sat(channel));
            let room_sat =
                (channel.capacity_sat as f64 - channel.reserve_sat as f64) - self.local_sat;

            self.blockage = self.blockage_at(channel, self.local_sat);
            self.outgoing.advance(days, served);
            self.incoming.advance(days, usable * self.incoming.served_share(room_sat));
            self.totals.stocked_days += served * days;
            self.silence.days += served * days;
            self.silence.missed_bursts +=
                served * days * self.outgoing.weighted_bursts / (self.outgoing.days + 1.0);

            // Time out of stock counts towards the shortage only if failures could be seen in it.
            let decay = decay_factor(days, FAILURE_HALF_LIFE_DAYS);
            self.shortage.bursts *= decay;
            self.shortage.days *= decay;
            self.shortage.unobserved_days *= decay;
            let step = Span { from_s: self.until_s, to_s: self.until_s.saturating_add(step_s) };
            let lowered_days = step.covered_s(lowered) as f64 / DAY_S as f64;
            self.shortage.unobserved_days += (usable - served) * lowered_days;
            if self.until_s >= failures_from_s {
                self.shortage.days += (usable - served) * (days - lowered_days);
            }

            // Add the time in stock to the current rate's trial.
            let weight = self.trial_weight / decay_factor(days, TRIAL_HALF_LIFE_DAYS);
            if let Some(class) = self.rate_class.filter(|_| served > 0.0) {
                let weighted_days = (weight - self.trial_weight) * TRIAL_HALF_LIFE_DAYS / LN_2;
                self.trials.entry(class).or_default().days += served * weighted_days;
            }
            self.trial_weight = weight;

            let decay = decay_factor(served * days, OUTFLOW_HALF_LIFE_DAYS);
            self.recent.in_sat *= decay;
            self.recent.out_sat *= decay;
            self.recent.scarce_out_sat *= decay;
            self.until_s = self.until_s.saturating_add(step_s);
        }
    }

    fn apply(&mut self, channel: &ChannelState, event: Event) {
        match event {
            Event::Rate { fee_ppm } => {
                self.rate_class = Some(rate_class(fee_ppm));
                self.unobserved_class = None;
            }
            Event::Incoming { amount_msat } => {
                let amount_sat = sat(amount_msat);
                self.incoming.add(self.until_s, amount_sat);
                self.recent.in_sat += amount_sat;
                if amount_sat >= FULL_WEIGHT_SAT {
                    self.blockage.full_since_s = None;
                }
                self.local_sat = (self.local_sat + amount_sat).min(channel.capacity_sat as f64);
                self.is_usable = true;
            }
            Event::Outgoing { amount_msat, fee_msat } => {
                self.add_sale(channel, sat(amount_msat), sat(fee_msat));
            }
            // A node also refuses HTLCs when its slots are taken, so a failure counts only if the
            // balance was too low. The next sample counts too, because the node's own payments may
            // have lowered the balance since the last one.
            Event::Failed { amount_msat, later_local_msat } => {
                let amount_sat = sat(amount_msat);
                let could_fit = amount_sat <= channel.capacity_sat as f64;
                let later_sat = later_local_msat.map_or(channel.local_sat as f64, sat);
                let lowest_sat = self.local_sat.min(later_sat) - channel.reserve_sat as f64;
                // The commitment fee and the anchors reduce the spendable balance beyond the
                // reserve.
                let is_lacking = amount_sat + COMMITMENT_SAT > lowest_sat;
                if self.is_usable && could_fit && is_lacking {
                    self.add_failure(amount_sat);
                }
            }
            Event::Balance { local_msat, is_usable } => {
                self.local_sat = sat(local_msat);
                self.is_usable = is_usable;
            }
        }
    }

    fn add_sale(&mut self, channel: &ChannelState, amount_sat: f64, fee_sat: f64) {
        let bursts_before = self.outgoing.weighted_bursts;
        self.outgoing.add(self.until_s, amount_sat);
        // Each full burst halves the silence.
        let decay = (bursts_before - self.outgoing.weighted_bursts).exp2();
        self.silence.days *= decay;
        self.silence.missed_bursts *= decay;

        if amount_sat >= FULL_WEIGHT_SAT {
            self.blockage.depleted_since_s = None;
        }
        self.totals.forwards = self.totals.forwards.saturating_add(1);
        self.totals.fees_sat += fee_sat;
        if amount_sat >= FULL_WEIGHT_SAT {
            let now = Span { from_s: self.until_s, to_s: self.until_s };
            // Extend the period of sales to this one, or begin it.
            self.totals.sales.get_or_insert(now).to_s = self.until_s;
        }

        let decay = (-amount_sat / (PAID_MEMORY_SHARE * channel.capacity_sat.max(1) as f64)).exp();
        self.paid_sat = decay * self.paid_sat + amount_sat;
        self.paid_fees_sat = decay * self.paid_fees_sat + fee_sat;

        let stock_sat = self.spendable_sat(channel).max(amount_sat) + STOCK_OFFSET_SAT;
        let scarcity = (channel.capacity_sat as f64 / stock_sat).max(1.0);
        self.recent.out_sat += amount_sat;
        self.recent.scarce_out_sat += amount_sat * scarcity.powf(SCARCE_SALE_POWER);

        // While no rate is recorded, infer it from the fee. Skip small forwards, whose fee is
        // mostly the base fee.
        if let Some(highest) = self.unobserved_class.filter(|_| amount_sat >= FULL_WEIGHT_SAT) {
            self.rate_class = Some(rate_class((1e6 * fee_sat / amount_sat) as u32).min(highest));
        }
        if let Some(class) = self.rate_class {
            let weight = self.trial_weight * self.outgoing.evidence(amount_sat);
            self.trials.entry(class).or_default().payments += weight;
        }

        // A forward proves that the channel works. One above the known balance also proves a
        // rebalance, after which the channel is assumed to have stock for another such payment.
        self.is_usable = true;
        self.local_sat = if amount_sat <= self.local_sat {
            self.local_sat - amount_sat
        } else {
            channel.reserve_sat as f64 + amount_sat
        };
    }

    fn add_failure(&mut self, amount_sat: f64) {
        let at_s = self.until_s;
        let Shortage { bursts, burst_began_s, last_s, .. } = &mut self.shortage;
        if !burst_began_s.is_some_and(|began_s| is_same_burst(began_s, at_s)) {
            *burst_began_s = Some(at_s);
            *bursts += 1.0;
        }
        if last_s.is_none_or(|last_s| at_s.saturating_sub(last_s) >= RETRY_S) {
            *last_s = Some(at_s);
            self.totals.failed_sat += amount_sat;
            self.totals.failed_squares += amount_sat * amount_sat;
        }
    }
}
