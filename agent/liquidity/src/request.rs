//! Rebalancing requests: the thresholds that the node and its channels have crossed.

use crate::amount::scale;
use crate::need::ChannelState;
use debal_types::ChannelId;
use std::time::Duration;

/// The thresholds `policy.kappa`, `policy.theta` and `policy.tau_s`. By default all are zero, which
/// causes no requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Thresholds {
    kappa_ppm: u32,
    theta_ppm: u32,
    tau: Duration,
}

/// A threshold that has been crossed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    pub const fn channel(&self) -> Option<ChannelId> {
        match *self {
            Self::NodeOutbound => None,
            Self::Outbound(id) | Self::Inbound(id) | Self::Depletion(id) => Some(id),
        }
    }

    /// The stable name in JSON.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::NodeOutbound => "node_outbound",
            Self::Outbound(_) => "outbound",
            Self::Inbound(_) => "inbound",
            Self::Depletion(_) => "depletion",
        }
    }
}

fn is_below(part_sat: u64, capacity_sat: u64, threshold_ppm: u32) -> bool {
    capacity_sat > 0 && scale(part_sat, 1_000_000, capacity_sat) < threshold_ppm.into()
}

/// The local balance including pending HTLCs. Anyone can hold an HTLC for free, so a pending one
/// must not be able to cause a request.
const fn outbound_sat(channel: &ChannelState) -> u64 {
    channel.local_sat.saturating_add(channel.pending_sat)
}

impl Thresholds {
    /// Kappa and theta are in ppm of the capacity.
    #[must_use]
    pub const fn new(kappa_ppm: u32, theta_ppm: u32, tau: Duration) -> Self {
        Self { kappa_ppm, theta_ppm, tau }
    }

    /// The least that each side of a channel must hold to make no request.
    pub fn theta_sat(&self, capacity_sat: u64) -> u64 {
        capacity_sat.saturating_mul(self.theta_ppm.into()).div_ceil(1_000_000)
    }

    /// The local balance that lasts for tau, in a channel that uses up `local_sat` in the time
    /// `left`. Below it, the channel makes a request.
    pub fn tau_sat(&self, local_sat: u64, left: Duration) -> u64 {
        local_sat.saturating_mul(self.tau.as_secs()).div_ceil(left.as_secs().max(1))
    }

    /// The node's request first, then at most one for each channel.
    #[must_use]
    pub fn requests(
        &self,
        channels: &[ChannelState],
        time_to_depletion: impl Fn(&ChannelState) -> Option<Duration>,
    ) -> Vec<Request> {
        let sum = |amount: fn(&ChannelState) -> u64| {
            channels.iter().map(amount).fold(0, u64::saturating_add)
        };
        let mut requests = Vec::new();
        if is_below(sum(outbound_sat), sum(|channel| channel.capacity_sat), self.kappa_ppm) {
            requests.push(Request::NodeOutbound);
        }
        for channel in channels {
            let id = ChannelId(channel.id);
            let inbound_sat = channel.capacity_sat.saturating_sub(channel.local_sat);
            if is_below(outbound_sat(channel), channel.capacity_sat, self.theta_ppm) {
                requests.push(Request::Outbound(id));
            } else if is_below(inbound_sat, channel.capacity_sat, self.theta_ppm) {
                requests.push(Request::Inbound(id));
            } else if time_to_depletion(channel).is_some_and(|left| left < self.tau) {
                requests.push(Request::Depletion(id));
            }
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_types::NodeKey;

    const THRESHOLDS: Thresholds = Thresholds::new(100_000, 200_000, Duration::from_secs(7_200));

    /// Channels of 1,000 sat, with their local balance as their id.
    fn channels<const N: usize>(local_sat: [u64; N]) -> [ChannelState; N] {
        local_sat.map(|local_sat| ChannelState::new(local_sat, NodeKey([2; 33]), 1_000, local_sat))
    }

    #[test]
    fn a_channel_requests_below_theta_on_either_side() {
        let requests = THRESHOLDS.requests(&channels([199, 200, 800, 801]), |_| None);
        assert_eq!(requests, [Request::Outbound(ChannelId(199)), Request::Inbound(ChannelId(801))]);
    }

    #[test]
    fn a_channel_requests_when_it_depletes_within_tau() {
        let forecast = |channel: &ChannelState| Some(Duration::from_secs(channel.id * 18));
        let requests = THRESHOLDS.requests(&channels([399, 400]), forecast);
        assert_eq!(requests, [Request::Depletion(ChannelId(399))]);
    }

    #[test]
    fn a_node_requests_below_kappa() {
        let requests = |local_sat| THRESHOLDS.requests(&channels([0, local_sat]), |_| None);
        assert_eq!(requests(199).first(), Some(&Request::NodeOutbound));
        assert_eq!(requests(200), [Request::Outbound(ChannelId(0))]);
        assert_eq!(THRESHOLDS.requests(&[], |_| None), []);
    }

    #[test]
    fn a_pending_htlc_makes_no_request() {
        let [mut channel] = channels([50]);
        channel.pending_sat = 900;
        assert_eq!(THRESHOLDS.requests(&[channel], |_| None), []);
    }
}
