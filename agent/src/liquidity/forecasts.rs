//! Forecasts when each channel will be depleted or full, from the demand model and recent drains.

use super::drains::RecentForwards;
use debal_fees::learn::traffic::{DepletionTimes, NodeDemand, Outlook};
use debal_fees_manager::history::ForwardRow;
use debal_liquidity::status::Forecast;
use debal_rebalance::engine::node::LocalChannel;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The horizons for which probabilities are given: ten minutes, one hour and three hours.
const HORIZONS_S: [u64; 3] = [600, 3_600, 10_800];
const QUANTILES: [f64; 3] = [0.1, 0.5, 0.9];
/// The maximum age of the forecast of a channel whose balance and traffic have not changed.
const MAX_AGE_S: u64 = 3_600;
/// The furthest time to which the last hour's drain is extrapolated.
const DRAIN_HORIZON_S: u64 = 86_400;

pub(super) fn median_time_to_depletion(forecast: &Forecast) -> Option<Duration> {
    let [_, median_s, _] = forecast.depletion_s;
    median_s.map(Duration::from_secs)
}

/// The amounts that a channel can send and receive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Balances {
    send_sat: u64,
    receive_sat: u64,
}

impl Balances {
    fn new(channel: &LocalChannel) -> Self {
        // The usable balance excludes the reserve, which is taken to be at most 2 % of the
        // capacity. If the node can move less than that at once, the cause is an HTLC limit, which
        // restricts single payments but not their total.
        let usable_sat = |sat: u64, at_once_sat: u64| {
            sat.saturating_sub(channel.capacity_sat / 50).max(at_once_sat.min(sat))
        };
        let remote_sat = channel.capacity_sat.saturating_sub(channel.local_sat);
        Self {
            send_sat: usable_sat(channel.local_sat, channel.can_send_sat),
            receive_sat: usable_sat(remote_sat, channel.can_receive_sat),
        }
    }
}

/// A channel's forecast, with the inputs from which it was made.
#[derive(Debug)]
struct ChannelForecast {
    outlook: Outlook,
    balances: Balances,
    /// The amount of the settled and failed forwards. A change shows that there is new traffic.
    demanded_sat: u64,
    has_own_payments: bool,
    made_s: u64,
}

/// The forecasts of the last pass. Every view shows these, so that none contradicts another.
#[derive(Clone, Default)]
pub struct Forecasts {
    channels: BTreeMap<u64, Arc<ChannelForecast>>,
    recent: RecentForwards,
    installed_s: Option<u64>,
    /// The time until each channel is empty at the rate of its drain, which is the steady net
    /// outflow of the last hour.
    drained_in_s: BTreeMap<u64, u64>,
    /// The channels whose recent drain is shown to the operator, but raises no request.
    only_shown: BTreeSet<u64>,
}

impl Forecasts {
    /// Forecasts the channels that have had any traffic.
    pub fn update(&mut self, demand: &NodeDemand, channels: &[LocalChannel], now_s: u64) {
        let forecast = |channel: &LocalChannel| {
            let traffic = demand.channel(channel.id)?;
            let has_own_payments = traffic.own.has_traffic();
            if !traffic.has_traffic() && !has_own_payments {
                return None;
            }

            let balances = Balances::new(channel);
            let demanded_sat = traffic.sold_sat.saturating_add(traffic.failed_sat);
            let cached = self.channels.get(&channel.id).filter(|cached| {
                let is_recent =
                    now_s.checked_sub(cached.made_s).is_some_and(|age_s| age_s < MAX_AGE_S);
                is_recent
                    && cached.balances == balances
                    && cached.demanded_sat == demanded_sat
                    && cached.has_own_payments == has_own_payments
            });
            let renewed = || {
                let outlook = demand.outlook(traffic, balances.send_sat, balances.receive_sat);
                Arc::new(ChannelForecast {
                    outlook,
                    balances,
                    demanded_sat,
                    has_own_payments,
                    made_s: now_s,
                })
            };
            Some((channel.id, cached.map_or_else(renewed, Arc::clone)))
        };
        self.channels = channels.iter().filter_map(forecast).collect();
    }

    /// Sets the time of the installation. Earlier forwards do not count as a drain, because no
    /// record says which of them were a ring's cycles.
    pub(super) const fn set_installed(&mut self, installed_s: Option<u64>) {
        self.installed_s = installed_s;
    }

    /// Takes the newest forwards, and shortens the forecasts of the `channels` that they drain.
    pub(super) fn note_drains(
        &mut self,
        forwards: &[ForwardRow],
        channels: &[LocalChannel],
        only_shown: BTreeSet<u64>,
        now_s: u64,
    ) {
        self.recent.add(forwards, now_s);
        if let Some(installed_s) = self.installed_s.filter(|installed_s| *installed_s <= now_s) {
            self.recent.forget_before(installed_s);
        }

        let drains = self.recent.drains_sat_per_hour(now_s);
        let left_s = |channel: &LocalChannel| {
            let left_s =
                Balances::new(channel).send_sat.saturating_mul(3_600) / drains.get(&channel.id)?;
            (left_s < DRAIN_HORIZON_S).then_some((channel.id, left_s))
        };
        self.drained_in_s = channels.iter().filter_map(left_s).collect();
        self.only_shown = only_shown;
    }

    /// The median time to depletion of each channel for which that is within a week.
    pub fn times_to_depletion(&self) -> BTreeMap<u64, Duration> {
        let median = |id: &u64| {
            let forecast =
                if self.only_shown.contains(id) { self.modelled(*id) } else { self.current(*id) };
            Some((*id, median_time_to_depletion(&forecast?)?))
        };
        self.channels.keys().filter_map(median).collect()
    }

    /// A channel's forecast, including its recent drain; `None` if it has had no traffic.
    pub fn current(&self, channel: u64) -> Option<Forecast> {
        let mut forecast = self.modelled(channel)?;
        if let Some(drained_s) = self.drained_in_s.get(&channel).copied() {
            let [early_s, median_s, _] = &mut forecast.depletion_s;
            for time_s in [early_s, median_s] {
                *time_s = Some(time_s.map_or(drained_s, |time_s| time_s.min(drained_s)));
            }
        }
        Some(forecast)
    }

    /// A channel's forecast from the demand model alone, without its recent drain.
    fn modelled(&self, channel: u64) -> Option<Forecast> {
        let Outlook { depletion, saturation, .. } = &self.channels.get(&channel)?.outlook;
        let times_s = |times: &DepletionTimes| QUANTILES.map(|quantile| times.quantile_s(quantile));
        let probabilities_ppm = |times: &DepletionTimes| {
            HORIZONS_S.map(|ahead_s| (1e6 * times.probability(ahead_s)) as u32)
        };
        Some(Forecast {
            depletion_s: times_s(depletion),
            saturation_s: times_s(saturation),
            depleted_ppm: probabilities_ppm(depletion),
            saturated_ppm: probabilities_ppm(saturation),
            by: "rule".to_owned(),
        })
    }

    /// The probability that a channel is depleted within some time of at most a week.
    pub fn depletion_probability(&self, channel: u64, within_s: u64) -> f64 {
        let forecast = self.channels.get(&channel);
        forecast.map_or(0.0, |forecast| forecast.outlook.depletion.probability(within_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_fees::learn::traffic::{ChannelState, DemandModel, RecordedHistory};
    use debal_types::NodeKey;

    const NOW_S: i64 = 2 * 86_400;

    fn channel(id: u64, local_sat: u64) -> LocalChannel {
        LocalChannel {
            id,
            peer: NodeKey([2; 33]),
            name: String::new(),
            capacity_sat: 6_000_000,
            local_sat,
            commitment_sat: 0,
            can_send_sat: local_sat - 60_000,
            can_receive_sat: 5_940_000 - local_sat,
            usable: true,
            closing: false,
            htlcs: Vec::new(),
            splice: None,
        }
    }

    /// For two days, 100,000 sat an hour have come in through channel 1 and left through 2.
    fn forecasts(channels: &[LocalChannel]) -> Forecasts {
        let mut history = RecordedHistory::default();
        for hour in 0..48 {
            let forward = debal_fees::state::Forward {
                timestamp: hour * 3_600,
                chan_id_in: 1,
                chan_id_out: 2,
                amt_in_sat: 100_000,
                amt_out_sat: 100_000,
                fee_msat: None,
            };
            debal_fees::demand::record_forward(&mut history, &forward);
        }
        let state = |channel: &LocalChannel| {
            let mut state = ChannelState::new(channel.id, channel.capacity_sat, channel.local_sat);
            state.opened_s = Some(0);
            state
        };
        let states: Vec<ChannelState> = channels.iter().map(state).collect();
        let Ok(demand) = DemandModel::default().estimate(&states, &history, NOW_S);
        let mut forecasts = Forecasts::default();
        forecasts.update(&demand, channels, NOW_S.unsigned_abs());
        forecasts
    }

    #[test]
    fn a_steady_flow_empties_one_channel_and_fills_the_other() {
        let forecasts =
            forecasts(&[channel(1, 4_940_000), channel(2, 1_060_000), channel(3, 1_060_000)]);
        let drained = forecasts.current(2).unwrap();
        let filled = forecasts.current(1).unwrap();
        for times_s in [drained.depletion_s, filled.saturation_s] {
            let [early, median, late] = times_s.map(|time_s| time_s.unwrap() / 3_600);
            assert!(early < median && median < late && (8..=16).contains(&median), "{times_s:?}");
        }
        assert_eq!(drained.saturation_s, [None; 3]);
        assert!(forecasts.current(3).is_none());
    }

    #[test]
    fn a_channel_at_its_reserve_is_depleted_now() {
        let forecasts = forecasts(&[channel(2, 60_000)]);
        assert_eq!(forecasts.times_to_depletion(), [(2, Duration::ZERO)].into());
    }
}
