//! The model of a channel's demand, which fees, valuations, requests and forecasts all use.
//!
//! Payments that arrive close together count as one *burst*. The model counts bursts per day *in
//! stock*, which is the time in which the channel had the balance to forward. A channel that has
//! sold out therefore keeps its demand. Where a channel has little data, the node's other channels
//! supply a prior. `docs/guide/prices.md` has an example.

mod depletion;
mod estimate;
mod flow;
mod own;
mod tally;
#[cfg(test)]
mod tests;

pub use depletion::{DepletionTimes, Outlook};
pub use estimate::{ChannelDemand, Expectation, NodeDemand};
pub(crate) use flow::is_same_burst;
pub use own::{OwnDemand, OwnFlow, OwnPayment, OwnTally};
pub use tally::Blockage;
pub(crate) use tally::{RATE_CLASSES, RateTrial, class_ppm};

use crate::learn::DAY_S;
use crate::learn::demand::RatePeriod;
use crate::learn::span::{Forward, Sample, Span};
use std::collections::BTreeMap;
use std::convert::Infallible;
use tally::Tally;

/// The days that the model reads, unless the operator sets `fees.demand_days`.
pub const WINDOW_DAYS: u32 = 90;
/// Records younger than this are read again in each pass, because a node may still add to them.
const SETTLED_AFTER_S: i64 = 3_600;

/// An open channel, as it is now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChannelState {
    /// The channel's id in the [`History`].
    pub id: u64,
    /// Another id by which the channel's demand can be looked up.
    pub alias: Option<u64>,
    /// The capacity.
    pub capacity_sat: u64,
    /// The local balance, with the reserve.
    pub local_sat: u64,
    /// The part of the local balance that cannot be sent.
    pub reserve_sat: u64,
    /// The Unix second from which the channel was open and its node's forwards are known. A lack of
    /// forwards before that is ignored.
    pub opened_s: Option<i64>,
}

impl ChannelState {
    /// A channel of unknown age, without a reserve.
    #[must_use]
    pub const fn new(id: u64, capacity_sat: u64, local_sat: u64) -> Self {
        Self { id, alias: None, capacity_sat, local_sat, reserve_sat: 0, opened_s: None }
    }
}

/// An incoming forward, or an outgoing one that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// Unix seconds.
    pub at_s: i64,
    /// The amount.
    pub amount_msat: u64,
}

/// A channel's records of some period. Each list is sorted by time.
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// The settled outgoing forwards.
    pub outgoing: Vec<Forward>,
    /// The settled incoming forwards.
    pub incoming: Vec<Transfer>,
    /// The outgoing forwards that the node refused.
    pub failed: Vec<Transfer>,
    /// The observed balances, beginning with the last one before the period.
    pub samples: Vec<Sample>,
    /// The fee rates, beginning with the last one before the period.
    pub rates: Vec<RatePeriod>,
    /// The periods in which the channel announced a lowered `max_htlc`.
    pub lowered: Vec<Span>,
}

impl Records {
    /// The records from `from_s` on, with the last balance and the last rate before that time.
    #[must_use]
    pub fn since(&self, from_s: i64) -> Self {
        fn tail<T: Copy>(all: &[T], earlier: usize, is_old: impl Fn(&T) -> bool) -> Vec<T> {
            let first = all.partition_point(is_old).saturating_sub(earlier);
            all.get(first..).unwrap_or_default().to_vec()
        }
        Self {
            outgoing: tail(&self.outgoing, 0, |forward| forward.at_s < from_s),
            incoming: tail(&self.incoming, 0, |forward| forward.at_s < from_s),
            failed: tail(&self.failed, 0, |failure| failure.at_s < from_s),
            samples: tail(&self.samples, 1, |sample| sample.at_s < from_s),
            rates: tail(&self.rates, 1, |rate| rate.span.from_s < from_s),
            lowered: tail(&self.lowered, 0, |period| period.to_s <= from_s),
        }
    }
}

/// A source of [`Records`].
pub trait History {
    /// The error when records cannot be read.
    type Error;

    /// The records of a channel in a period. Earlier and later ones may be included.
    fn records(&self, channel: u64, period: Span) -> Result<Records, Self::Error>;

    /// Failed forwards are known from this Unix second on.
    fn failures_from_s(&self) -> i64;
}

/// A history in memory.
#[derive(Clone, Debug, Default)]
pub struct RecordedHistory {
    /// By channel.
    pub channels: BTreeMap<u64, Records>,
    /// See [`History::failures_from_s`].
    pub failures_from_s: i64,
}

impl History for RecordedHistory {
    type Error = Infallible;

    fn records(&self, channel: u64, period: Span) -> Result<Records, Infallible> {
        let records = self.channels.get(&channel);
        Ok(records.map(|records| records.since(period.from_s)).unwrap_or_default())
    }

    fn failures_from_s(&self) -> i64 {
        self.failures_from_s
    }
}

/// Estimates demand. The model caches a *tally* of running sums for each channel, so that a pass
/// reads only the last hours.
#[derive(Clone, Debug)]
pub struct DemandModel {
    window_days: u32,
    tallies: BTreeMap<u64, Tally>,
}

impl Default for DemandModel {
    fn default() -> Self {
        Self::new(WINDOW_DAYS)
    }
}

impl DemandModel {
    /// A model that ignores records older than `window_days`.
    #[must_use]
    pub const fn new(window_days: u32) -> Self {
        Self { window_days, tallies: BTreeMap::new() }
    }

    /// Changes the period of history that is used.
    pub fn set_window(&mut self, days: u32) {
        if self.window_days != days {
            *self = Self::new(days);
        }
    }

    /// Makes the next estimate read everything again, because old records have been added.
    pub fn forget(&mut self) {
        self.tallies.clear();
    }

    /// Estimates the demand of all open channels.
    pub fn estimate<H: History>(
        &mut self,
        channels: &[ChannelState],
        history: &H,
        now_s: i64,
    ) -> Result<NodeDemand, H::Error> {
        let mut earlier = std::mem::take(&mut self.tallies);
        let mut current = Vec::with_capacity(channels.len());
        let end_s = now_s.saturating_add(1);
        let oldest_s = now_s.saturating_sub(i64::from(self.window_days) * DAY_S);
        let failures_from_s = history.failures_from_s();

        for channel in channels {
            // A tally is rebuilt daily, so that it drops the records older than `window_days`. It
            // is also rebuilt if the clock has gone back.
            let kept = earlier.remove(&channel.id).filter(|tally| {
                tally.until_s() <= now_s && tally.window_from_s() > oldest_s.saturating_sub(DAY_S)
            });
            let from_s = kept.as_ref().map_or(oldest_s, Tally::until_s);
            let period = Span { from_s, to_s: end_s };
            let mut records = history.records(channel.id, period)?;
            tally::infer_balances(&mut records, channel, period);

            let mut tally = kept.unwrap_or_else(|| Tally::new(channel, &records, oldest_s, now_s));
            // Cache the tally before the latest records are added, because these may still change.
            let settled_s = now_s.saturating_sub(SETTLED_AFTER_S);
            tally.extend(channel, &records, failures_from_s, settled_s);
            self.tallies.insert(channel.id, tally.clone());
            tally.extend(channel, &records, failures_from_s, end_s);
            current.push((*channel, tally));
        }
        Ok(NodeDemand::new(&current, self.window_days))
    }
}
