//! The extension by which a member marks bids as urgent (F12).

use crate::cycles::extension::{Capability, Extension};
use crate::cycles::limits::URGENT_CHANNELS;
use debal_types::{Bounded, ChannelId};
use serde::{Deserialize, Serialize};

/// A member's channels that have both a bid and a rebalancing request. The member publishes this
/// before its summary of the epoch.
///
/// Urgency is only a claim: the leader uses it to choose between equally good plans, and no price
/// or check depends on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Urgency {
    epoch: u64,
    channels: Bounded<ChannelId, URGENT_CHANNELS>,
}

impl Urgency {
    /// The first [`URGENT_CHANNELS`] of `channels`; `None` without a channel.
    pub fn new(epoch: u64, channels: impl IntoIterator<Item = ChannelId>) -> Option<Self> {
        let channels = Bounded::first_of(channels);
        (!channels.is_empty()).then_some(Self { epoch, channels })
    }

    /// The epoch of the bids.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The channels.
    pub fn channels(&self) -> &[ChannelId] {
        &self.channels
    }
}

impl Extension for Urgency {
    const CAPABILITY: Capability = Capability::Urgency;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_urgency_keeps_its_encoding_and_its_bound() {
        let urgency = Urgency::new(9, [ChannelId(7)]).unwrap();
        assert_eq!(urgency.to_payload(), [0xff, 3, 9, 1, 7]);
        assert_eq!(Urgency::from_payload(&urgency.to_payload()), Some(urgency));
        assert_eq!(Urgency::new(9, []), None);
        let too_long = [&[0xff, 3, 9, 65][..], &[7; 65]].concat();
        assert_eq!(Urgency::from_payload(&too_long), None);
    }
}
