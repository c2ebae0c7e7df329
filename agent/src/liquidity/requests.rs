//! Rebalancing requests: the thresholds that the node and its channels have crossed.

use super::LiquidityManager;
use crate::config::AgentConfig;
use debal_rebalance::node::Channel;
use debal_types::{ChannelId, Msat};
use std::time::Duration;

/// The thresholds `policy.kappa`, `policy.theta` and `policy.tau_s`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Thresholds {
    kappa_ppm: u32,
    theta_ppm: u32,
    tau: Duration,
}

/// A threshold that has been crossed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// The outbound share of all channels together is below kappa. No circular payment can change
    /// that; it takes a swap, a new channel or incoming payments.
    NodeOutbound,
    /// The channel's local share is below theta.
    Outbound(ChannelId),
    /// The channel's remote share is below theta.
    Inbound(ChannelId),
    /// The channel is forecast to be depleted within tau.
    Depletion(ChannelId),
}

impl Request {
    /// The channel that requests; `None` for the whole node.
    #[must_use]
    pub const fn channel(&self) -> Option<ChannelId> {
        match *self {
            Self::NodeOutbound => None,
            Self::Outbound(id) | Self::Inbound(id) | Self::Depletion(id) => Some(id),
        }
    }

    /// The stable name in JSON.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::NodeOutbound => "node_outbound",
            Self::Outbound(_) => "outbound",
            Self::Inbound(_) => "inbound",
            Self::Depletion(_) => "depletion",
        }
    }
}

fn is_below(part_sat: u64, capacity_sat: u64, threshold_ppm: u32) -> bool {
    Msat(part_sat).ppm_of(Msat(capacity_sat)).is_some_and(|share_ppm| share_ppm < threshold_ppm)
}

impl Thresholds {
    pub(crate) const fn of(config: &AgentConfig) -> Self {
        Self {
            kappa_ppm: config.liquidity.kappa_ppm,
            theta_ppm: config.liquidity.theta_ppm,
            tau: Duration::from_millis(config.liquidity.tau_ms),
        }
    }

    /// The node's request first, then at most one for each channel.
    fn requests(
        &self,
        channels: &[Channel],
        time_to_depletion: impl Fn(ChannelId) -> Option<Duration>,
    ) -> Vec<Request> {
        let sum =
            |amount: fn(&Channel) -> u64| channels.iter().map(amount).fold(0, u64::saturating_add);
        let mut requests = Vec::new();
        if is_below(
            sum(|channel| channel.local_sat),
            sum(|channel| channel.capacity_sat),
            self.kappa_ppm,
        ) {
            requests.push(Request::NodeOutbound);
        }
        for channel in channels {
            let id = ChannelId(channel.id);
            let remote_sat = channel.capacity_sat.saturating_sub(channel.local_sat);
            if is_below(channel.local_sat, channel.capacity_sat, self.theta_ppm) {
                requests.push(Request::Outbound(id));
            } else if is_below(remote_sat, channel.capacity_sat, self.theta_ppm) {
                requests.push(Request::Inbound(id));
            } else if time_to_depletion(id).is_some_and(|left| left < self.tau) {
                requests.push(Request::Depletion(id));
            }
        }
        requests
    }
}

impl LiquidityManager {
    /// The requests as of the last pass.
    pub(crate) fn requests(&self, thresholds: &Thresholds) -> Vec<Request> {
        let channels: Option<Vec<Channel>> = self.approvals().picture(|picture| {
            picture.channels.iter().map(|(channel, _)| channel.clone()).collect()
        });
        thresholds.requests(&channels.unwrap_or_default(), |id| self.time_to_depletion(id))
    }

    /// The median of the forecast; `None` if that is over a week, or if there is no forecast.
    pub(crate) fn time_to_depletion(&self, channel: ChannelId) -> Option<Duration> {
        let [_, median_s, _] = self.forecast(channel)?.depletion_s;
        median_s.map(Duration::from_secs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLDS: Thresholds =
        Thresholds { kappa_ppm: 100_000, theta_ppm: 200_000, tau: Duration::from_secs(7_200) };

    /// Channels of 1,000 sat, with their local balance as their id.
    fn channels<const N: usize>(local_sat: [u64; N]) -> [Channel; N] {
        local_sat.map(|local_sat| Channel {
            id: local_sat,
            peer: [2; 33],
            name: String::new(),
            capacity_sat: 1_000,
            local_sat,
            can_send_sat: local_sat,
            can_receive_sat: 1_000 - local_sat,
            usable: true,
            open: Vec::new(),
        })
    }

    #[test]
    fn a_channel_requests_below_theta_on_either_side() {
        let requests = THRESHOLDS.requests(&channels([199, 200, 800, 801]), |_| None);
        assert_eq!(requests, [Request::Outbound(ChannelId(199)), Request::Inbound(ChannelId(801))]);
    }

    #[test]
    fn a_channel_requests_when_it_depletes_within_tau() {
        let forecast = |id: ChannelId| Some(Duration::from_secs(id.0 * 18));
        let requests = THRESHOLDS.requests(&channels([399, 400]), forecast);
        assert_eq!(requests, [Request::Depletion(ChannelId(399))]);
    }

    #[test]
    fn a_node_requests_below_kappa() {
        let first = |local_sat| THRESHOLDS.requests(&channels([0, local_sat]), |_| None)[0];
        assert_eq!(first(199), Request::NodeOutbound);
        assert_eq!(first(200), Request::Outbound(ChannelId(0)));
        assert_eq!(THRESHOLDS.requests(&[], |_| None), []);
    }
}
