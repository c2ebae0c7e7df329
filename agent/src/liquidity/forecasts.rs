//! When the channels of a Lightning node run dry, by the forwards that went through them.
//!
//! Forwards, not balances: the node remembers them, so there is a forecast from the first minute,
//! and a refill is never taken for traffic.

use debal_fees_history::ForwardRow;
use debal_learn::forecast::{Drift, Forecast, Settings};
use debal_rebalance::node::Channel;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Only differences count, so a channel's running sum starts where it can fall as well as rise.
const START_MSAT: u64 = 1 << 50;
/// Odds are given for these times: an epoch, an hour, three hours.
const AHEAD_S: [u64; 3] = [600, 3_600, 10_800];
/// The node's clock may be this far ahead of ours.
const FUTURE_MS: u64 = 3_600_000;
/// Beyond a week the past hours say nothing.
const HORIZON_S: u64 = 7 * 86_400;

/// A forecast for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct DepletionForecast {
    /// Seconds until it is empty, at 10, 50 and 90 %; nothing past a week.
    pub depletion_s: [Option<u64>; 3],
    /// Seconds until it is full.
    pub saturation_s: [Option<u64>; 3],
    /// Probability that it is empty within an epoch, tau and three tau, ppm.
    pub depleted_ppm: [u32; 3],
    /// Probability that it is full within the same times, ppm.
    pub saturated_ppm: [u32; 3],
    /// Who forecasts: `learned` or `rule`.
    pub by: &'static str,
}

impl DepletionForecast {
    pub(super) fn time_to_depletion(&self) -> Option<Duration> {
        let [_, median_s, _] = self.depletion_s;
        median_s.map(Duration::from_secs)
    }

    /// Gives a channel of a status the median times. Every view shows these two.
    pub(crate) fn add_to(&self, channel: &mut Value) {
        let median_ms =
            |[_, median_s, _]: [Option<u64>; 3]| median_s.map(|s| s.saturating_mul(1_000));
        channel["depletion_ms"] = json!(median_ms(self.depletion_s));
        channel["saturation_ms"] = json!(median_ms(self.saturation_s));
    }
}

/// The local balance and the capacity without the reserve, in msat.
fn balance(channel: &Channel) -> [u64; 2] {
    // The reserve cannot be sent. More than 2 % is held back only by HTLC limits, which apply to
    // one payment at a time.
    let held_sat = channel.local_sat.saturating_sub(channel.can_send_sat);
    let reserve_sat = held_sat.min(channel.capacity_sat / 50);
    [channel.local_sat, channel.capacity_sat]
        .map(|sat| sat.saturating_sub(reserve_sat).saturating_mul(1_000))
}

/// The flow through each channel.
#[doc(hidden)]
#[derive(Default)]
pub struct Forecasts {
    flows: BTreeMap<u64, (Drift, u64)>,
    newest_ns: i64,
    /// As of the last pass. Every view shows these, so that none contradicts another.
    current: BTreeMap<u64, DepletionForecast>,
}

impl Forecasts {
    /// Takes forwards, oldest first; those that it has seen before are left out.
    pub fn observe(&mut self, forwards: &[ForwardRow]) {
        let known_ns = self.newest_ns;
        for forward in forwards.iter().filter(|forward| forward.timestamp_ns > known_ns) {
            self.newest_ns = self.newest_ns.max(forward.timestamp_ns);
            let at_ms = forward.timestamp_ns.unsigned_abs() / 1_000_000;
            let out = (forward.channel_out, forward.out_msat.saturating_neg());
            for (channel, change_msat) in [(forward.channel_in, forward.in_msat), out] {
                let fresh = || (Drift::new(Settings::default()), START_MSAT);
                let (drift, sum_msat) = self.flows.entry(channel).or_insert_with(fresh);
                drift.observe(at_ms, *sum_msat);
                *sum_msat = sum_msat.saturating_add_signed(change_msat);
                drift.observe(at_ms, *sum_msat);
            }
        }
    }

    /// Forecasts all channels anew.
    pub fn update<'a>(&mut self, channels: impl Iterator<Item = &'a Channel>, now_ms: u64) {
        // The clock was ahead and has been corrected. Its forwards would hide all newer ones.
        if self.newest_ns.unsigned_abs() / 1_000_000 > now_ms.saturating_add(FUTURE_MS) {
            self.flows.clear();
            self.newest_ns = 0;
        }
        let forecast =
            |channel: &Channel| Some((channel.id, self.of(channel.id, balance(channel), now_ms)?));
        self.current = channels.filter_map(forecast).collect();
    }

    /// The median of each channel that is forecast to be depleted within a week.
    pub fn times_to_depletion(&self) -> BTreeMap<u64, Duration> {
        let forecasts = self.current.iter();
        forecasts.filter_map(|(id, forecast)| Some((*id, forecast.time_to_depletion()?))).collect()
    }

    /// Nothing for a channel that has never forwarded.
    pub fn current(&self, channel: u64) -> Option<DepletionForecast> {
        self.current.get(&channel).copied()
    }

    /// The probability that a channel is depleted within some time. The benchmarks score it.
    pub fn depletion_probability(&self, channel: &Channel, within_s: u64, now_ms: u64) -> f64 {
        let forecast = self.forecast(channel.id, balance(channel), now_ms);
        forecast.map_or(0.0, |forecast| forecast.depletion.probability_within(within_s as f64))
    }

    fn forecast(
        &self,
        channel: u64,
        [local_msat, capacity_msat]: [u64; 2],
        now_ms: u64,
    ) -> Option<Forecast> {
        let (mut drift, sum_msat) = self.flows.get(&channel)?.clone();
        // The silence since the last forward counts too.
        drift.observe(now_ms, sum_msat);
        Some(Forecast::new(local_msat, capacity_msat, drift.estimate(), None))
    }

    fn of(&self, channel: u64, balance: [u64; 2], now_ms: u64) -> Option<DepletionForecast> {
        let report = self.forecast(channel, balance, now_ms)?.report(AHEAD_S, HORIZON_S);
        Some(DepletionForecast {
            depletion_s: report.depletion_s,
            saturation_s: report.saturation_s,
            depleted_ppm: report.depleted_ppm,
            saturated_ppm: report.saturated_ppm,
            by: "rule",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_flow_empties_one_channel_and_fills_the_other() {
        // 60,000 sat an hour for two days, against 300,000 sat: five hours, and some more for the
        // forecast's caution.
        let forward = |step: i64| ForwardRow {
            timestamp_ns: step * 600_000_000_000,
            channel_in: 1,
            channel_out: 2,
            in_msat: 10_000_000,
            out_msat: 10_000_000,
            fee_msat: 0,
        };
        let forwards: Vec<_> = (1..=288).map(forward).collect();
        let (half, now_ms) = ([300_000_000, 600_000_000], 288 * 600_000);
        let mut forecasts = Forecasts::default();
        forecasts.observe(&forwards);
        let drained = forecasts.of(2, half, now_ms).unwrap();
        let [early, middle, late] = drained.depletion_s.map(Option::unwrap);
        assert!(
            early < middle && middle < late && (18_000..25_000).contains(&middle),
            "{drained:?}"
        );
        assert_eq!(forecasts.of(1, half, now_ms).unwrap().saturation_s, drained.depletion_s);
        forecasts.observe(&forwards);
        assert_eq!(forecasts.of(2, half, now_ms), Some(drained), "no forward counts twice");
        assert_eq!(forecasts.of(2, half, 3 * now_ms).unwrap().depletion_s, [None; 3]);
        assert_eq!(forecasts.of(3, half, now_ms), None);

        let at_reserve = Channel {
            id: 2,
            peer: [2; 33],
            name: String::new(),
            capacity_sat: 600_000,
            local_sat: 6_000,
            can_send_sat: 0,
            can_receive_sat: 588_000,
            usable: true,
            open: Vec::new(),
        };
        forecasts.update([&at_reserve].into_iter(), now_ms);
        assert_eq!(forecasts.current(2).unwrap().depletion_s[1], Some(0));

        let corrected_ms = now_ms / 2;
        forecasts.update([&at_reserve].into_iter(), corrected_ms);
        assert_eq!(forecasts.current(2), None);
        forecasts.observe(&forwards[..144]);
        assert!(forecasts.of(2, half, corrected_ms).unwrap().depletion_s[1].is_some());
    }
}
