//! Computes the statistics by which the simulated quiet node is compared with a real one.
//!
//! A *sale* is a forward that leaves over a channel, and a *receipt* is one that arrives over it.

use super::world::{HISTORY_DAYS, World};
use crate::alone::job::NOW_S;
use crate::alone::run::Run;
use crate::alone::{DAY_S, HOUR_S};
use std::collections::BTreeMap;
use std::ops::Range;

/// One statistic, with its value for one real node from August 2024 to June 2026.
pub struct Statistic {
    pub metric: &'static str,
    pub title: &'static str,
    pub real: f64,
    /// Computes the statistic for a simulated run.
    pub of: fn(&Books) -> f64,
}

const fn statistic(
    metric: &'static str,
    title: &'static str,
    real: f64,
    of: fn(&Books) -> f64,
) -> Statistic {
    Statistic { metric, title, real, of }
}

#[rustfmt::skip]
pub const STATISTICS: [Statistic; 20] = [
    statistic("forwards_per_day", "forwards a day", 18.0, |books| books.sales().count() as f64 / books.days as f64),
    statistic("turnover_percent", "monthly volume, % of capacity", 18.0, Books::turnover_percent),
    statistic("median_sat", "median amount, sat", 36_000.0, Books::median_sat),
    statistic("mean_sat", "mean amount, sat", 87_000.0, |books| books.volume_sat() / books.sales().count() as f64),
    statistic("mean_ppm", "mean rate, ppm", 406.0, |books| 1e6 * books.fees_sat(|_, _| true) / books.volume_sat()),
    statistic("failed_per_forward", "failures for balance per forward", 3.9, |books| books.failed as f64 / books.sales().count() as f64),
    statistic("next_in_minute_percent", "next sale within a minute, %", 35.0, |books| books.next_sale_percent(60)),
    statistic("next_in_hour_percent", "next sale within an hour, %", 52.0, |books| books.next_sale_percent(HOUR_S)),
    statistic("next_in_day_percent", "next sale within a day, %", 73.0, |books| books.next_sale_percent(DAY_S)),
    statistic("idle_weeks_percent", "channel-weeks without a sale, %", 68.0, |books| books.idle_percent(7)),
    statistic("idle_months_percent", "channel-months without a sale, %", 37.0, |books| books.idle_percent(30)),
    statistic("top_1_percent", "a month's fees from 1 channel, %", 19.0, |books| books.top_percent(1)),
    statistic("top_3_percent", "a month's fees from 3 channels, %", 41.0, |books| books.top_percent(3)),
    statistic("top_10_percent", "a month's fees from 10 channels, %", 72.0, |books| books.top_percent(10)),
    statistic("one_way_percent", "fees from one-way channels, %", 29.0, |books| books.fees_percent(|channel, _| channel.is_one_way)),
    statistic("new_channels_percent", "fees from a channel's first 30 days, %", 31.0, |books| books.fees_percent(Channel::was_new)),
    statistic("returned_week_percent", "outflow that returns in 7 days, %", 36.0, |books| books.returned_percent(7)),
    statistic("returned_month_percent", "outflow that returns in 30 days, %", 55.0, |books| books.returned_percent(30)),
    statistic("depleted_percent", "channel-days below 10 % local, %", 18.0, |books| books.depleted_percent),
    statistic("last_week_error", "error of last week as a forecast", 1.17, |books| books.last_week_error),
];

/// A forward. Times are seconds since the world began.
struct Transfer {
    at_s: u64,
    sat: f64,
    fee_sat: f64,
}

struct Channel {
    open_days: Range<u64>,
    capacity_sat: f64,
    /// Whether more than 80 % of the channel's volume has gone out, over its whole life.
    is_one_way: bool,
    /// The outgoing forwards of the measured days.
    sales: Vec<Transfer>,
    /// The incoming forwards of the measured days.
    receipts: Vec<Transfer>,
}

impl Channel {
    /// Whether the forward was in the first 30 days of a channel that opened during the run.
    fn was_new(&self, sale: &Transfer) -> bool {
        self.open_days.start > 0 && sale.at_s / DAY_S < self.open_days.start + 30
    }
}

/// The transfers of these days.
fn during<'a>(all: &'a [Transfer], days: &Range<u64>) -> impl Iterator<Item = &'a Transfer> {
    all.iter().filter(|transfer| days.contains(&(transfer.at_s / DAY_S)))
}

fn sum_sat<'a>(transfers: impl IntoIterator<Item = &'a Transfer>) -> f64 {
    transfers.into_iter().map(|transfer| transfer.sat).sum()
}

/// The percentage of the values that are true.
fn percent(values: impl Iterator<Item = bool>) -> f64 {
    let values: Vec<bool> = values.collect();
    100.0 * values.iter().filter(|value| **value).count() as f64 / values.len() as f64
}

/// The forwards of each channel in the measured days of a run without rebalancing. A statistic that
/// needs a longer period than the run is NaN.
pub struct Books {
    days: u64,
    channels: Vec<Channel>,
    failed: usize,
    depleted_percent: f64,
    last_week_error: f64,
}

impl Books {
    pub fn new(world: &World, run: &Run, days: u64) -> Self {
        let mut channels = BTreeMap::new();
        for (own, open_days) in run.node.channels.iter().zip(world.lifetimes()) {
            let channel = Channel {
                open_days,
                capacity_sat: own.state.funds.capacity as f64,
                is_one_way: false,
                sales: Vec::new(),
                receipts: Vec::new(),
            };
            channels.insert(own.state.chan_id, channel);
        }

        for forward in &run.node.forwards {
            let transfer = || Transfer {
                at_s: forward.timestamp.unsigned_abs() - NOW_S,
                sat: forward.amt_out_sat as f64,
                fee_sat: forward.fee_msat.unwrap_or(0) as f64 / 1e3,
            };
            channels.entry(forward.chan_id_out).and_modify(|out| out.sales.push(transfer()));
            channels.entry(forward.chan_id_in).and_modify(|into| into.receipts.push(transfer()));
        }

        for channel in channels.values_mut() {
            channel.is_one_way = sum_sat(&channel.sales) > 4.0 * sum_sat(&channel.receipts);
            channel.sales.retain(|sale| sale.at_s >= HISTORY_DAYS * DAY_S);
            channel.receipts.retain(|receipt| receipt.at_s >= HISTORY_DAYS * DAY_S);
        }

        let start_s = (NOW_S + HISTORY_DAYS * DAY_S).cast_signed();
        Self {
            days,
            channels: channels.into_values().collect(),
            failed: run.node.failed.iter().filter(|failed| failed.timestamp >= start_s).count(),
            depleted_percent: run.forecasts.depleted_percent(),
            last_week_error: run.forecasts.last_week_error(),
        }
    }

    /// Splits the measured days into periods of `days`, and drops an incomplete last one.
    fn periods(&self, days: u64) -> impl Iterator<Item = Range<u64>> {
        (0..self.days / days).map(move |number| {
            let first = HISTORY_DAYS + number * days;
            first..first + days
        })
    }

    fn sales(&self) -> impl Iterator<Item = &Transfer> {
        self.channels.iter().flat_map(|channel| &channel.sales)
    }

    fn volume_sat(&self) -> f64 {
        sum_sat(self.sales())
    }

    /// The fees of the sales that `is_counted` selects.
    fn fees_sat(&self, is_counted: fn(&Channel, &Transfer) -> bool) -> f64 {
        let channel_fees_sat = |channel: &Channel| {
            let sales = channel.sales.iter().filter(|sale| is_counted(channel, sale));
            sales.map(|sale| sale.fee_sat).sum::<f64>()
        };
        self.channels.iter().map(channel_fees_sat).sum()
    }

    fn fees_percent(&self, is_counted: fn(&Channel, &Transfer) -> bool) -> f64 {
        100.0 * self.fees_sat(is_counted) / self.fees_sat(|_, _| true)
    }

    /// The volume of 30 days, relative to the capacity that was open.
    fn turnover_percent(&self) -> f64 {
        let sat_days = |channel: &Channel| {
            let open = self.periods(1).filter(|day| channel.open_days.contains(&day.start));
            open.count() as f64 * channel.capacity_sat
        };
        100.0 * 30.0 * self.volume_sat() / self.channels.iter().map(sat_days).sum::<f64>()
    }

    fn median_sat(&self) -> f64 {
        let mut amounts_sat: Vec<f64> = self.sales().map(|sale| sale.sat).collect();
        amounts_sat.sort_by(f64::total_cmp);
        amounts_sat.get(amounts_sat.len() / 2).copied().unwrap_or(f64::NAN)
    }

    /// The share of a channel's sales that follow its previous one within this time.
    fn next_sale_percent(&self, within_s: u64) -> f64 {
        let pairs = self.channels.iter().flat_map(|channel| channel.sales.windows(2));
        percent(pairs.map(|pair| pair[1].at_s - pair[0].at_s < within_s))
    }

    /// The share of the periods in which a channel was open throughout and sold nothing.
    fn idle_percent(&self, days: u64) -> f64 {
        percent(self.channels.iter().flat_map(|channel| {
            let Range { start, end } = channel.open_days;
            let open =
                self.periods(days).filter(move |period| start <= period.start && period.end <= end);
            open.map(|period| during(&channel.sales, &period).next().is_none())
        }))
    }

    /// The share of a month's fees that its `count` best channels earn, as a mean over the months.
    fn top_percent(&self, count: usize) -> f64 {
        let share = |month: Range<u64>| {
            let channel_fees_sat =
                |channel: &Channel| during(&channel.sales, &month).map(|sale| sale.fee_sat).sum();
            let mut fees_sat: Vec<f64> = self.channels.iter().map(channel_fees_sat).collect();
            fees_sat.sort_by(|one, other| other.total_cmp(one));
            fees_sat[..count].iter().sum::<f64>() / fees_sat.iter().sum::<f64>()
        };
        100.0 * self.periods(30).map(share).sum::<f64>() / self.periods(30).count() as f64
    }

    /// The share of the outflow that the same channel's inflow matches within a period.
    fn returned_percent(&self, days: u64) -> f64 {
        let mut sold_sat = 0.0;
        let mut returned_sat = 0.0;
        for period in self.periods(days) {
            for channel in &self.channels {
                let out_sat = sum_sat(during(&channel.sales, &period));
                sold_sat += out_sat;
                returned_sat += out_sat.min(sum_sat(during(&channel.receipts, &period)));
            }
        }
        100.0 * returned_sat / sold_sat
    }
}
