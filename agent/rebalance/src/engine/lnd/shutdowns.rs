//! Recognises the channels whose cooperative close lnd is negotiating.
//!
//! lnd lists such a channel as inactive and sets no flag, so it looks like one whose peer is
//! offline. But its uptime keeps growing, because that counts the time for which the peer is
//! connected. Unlike the list of peers, the uptime is readable with every macaroon.

use debal_lightning::lnd::Channel;
use std::collections::BTreeMap;

/// lnd rounds a channel's lifetime and uptime down to seconds, so they can drift apart by this
/// much.
const ROUNDING_S: i64 = 1;
/// Readings that are closer together cannot tell a connected peer from rounding.
const MIN_INTERVAL_S: i64 = 3;

/// A channel's counters at the reading that last decided its state.
#[derive(Clone, Copy, Debug)]
struct Sample {
    lifetime_s: i64,
    uptime_s: i64,
    is_active: bool,
    is_negotiating: bool,
}

/// Compares each reading of the channels with an earlier one.
#[derive(Debug, Default)]
pub(super) struct Shutdowns {
    samples: BTreeMap<u64, Sample>,
}

impl Shutdowns {
    pub(super) fn observe<'a>(&mut self, channels: impl Iterator<Item = &'a Channel>) {
        let sample = |channel: &Channel| {
            let earlier = self.samples.get(&channel.channel_id);
            (channel.channel_id, next_sample(earlier, channel))
        };
        self.samples = channels.map(sample).collect();
    }

    /// Whether the channel is inactive although its peer has stayed connected.
    pub(super) fn is_negotiating(&self, channel: &Channel) -> bool {
        self.samples.get(&channel.channel_id).is_some_and(|sample| sample.is_negotiating)
    }
}

fn next_sample(earlier: Option<&Sample>, channel: &Channel) -> Sample {
    let Channel { lifetime_s, uptime_s, active, .. } = *channel;
    let present = Sample { lifetime_s, uptime_s, is_active: active, is_negotiating: false };
    // The channel must be inactive in both readings: if its peer has only just disconnected, the
    // uptime has grown for the whole interval too. A lower lifetime means that lnd has restarted
    // and reset the counters.
    let is_comparable = |earlier: &&Sample| !earlier.is_active && earlier.lifetime_s <= lifetime_s;
    let Some(earlier) = earlier.filter(|_| !active).filter(is_comparable) else {
        return present;
    };

    let elapsed_s = lifetime_s.saturating_sub(earlier.lifetime_s);
    if elapsed_s < MIN_INTERVAL_S {
        return *earlier;
    }

    let connected_s = uptime_s.saturating_sub(earlier.uptime_s);
    Sample { is_negotiating: connected_s >= elapsed_s - ROUNDING_S, ..present }
}
