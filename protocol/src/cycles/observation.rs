//! Observations of a public channel from a member's own rebalancing HTLCs.

use debal_types::ChannelId;
use serde::{Deserialize, Serialize};

/// Bounds on the amount that the end with the smaller key can send over a public channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    /// The channel.
    pub channel: ChannelId,
    /// The lower bound.
    pub min_sat: u64,
    /// The upper bound.
    pub max_sat: u64,
    /// Seconds between the observation and its publication. An age needs no common clock.
    pub age_s: u32,
    /// The amount that the member's payments have sent from the end with the smaller key, since its
    /// last observation of the channel. Other members shift their own bounds by this much.
    pub moved_sat: i64,
}

impl Observation {
    /// An observation of `channel`.
    #[must_use]
    pub const fn new(channel: ChannelId, min_sat: u64, max_sat: u64, age_s: u32) -> Self {
        Self { channel, min_sat, max_sat, age_s, moved_sat: 0 }
    }

    /// This observation, with the amount that the member's payments have moved over the channel.
    #[must_use]
    pub const fn with_moved(self, moved_sat: i64) -> Self {
        Self { moved_sat, ..self }
    }
}
