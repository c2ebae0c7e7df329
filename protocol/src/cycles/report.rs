//! The outcome of an attempt, as its opener reports it to the group.

use crate::cycles::extension::{Capability, Extension};
use crate::cycles::limits::PLAN_CYCLES;
use debal_types::{Bounded, ChannelId, NodeKey};
use serde::{Deserialize, Serialize};

/// The end of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The payment succeeded.
    Committed,
    /// The payment was failed back, and moved nothing.
    RolledBack {
        /// The index of the hop that could not be sent. It equals the number of hops if the payment
        /// came all the way round, and the opener itself failed it back.
        hop: u8,
        /// The cause.
        failure: HopFailure,
    },
    /// A member did not consent, so nothing was sent.
    Refused {
        /// The member.
        node: NodeKey,
        /// The cause.
        reason: Refusal,
    },
    /// The HTLC is still pending. Another outcome follows.
    Stuck,
}

/// The reason that a hop failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HopFailure {
    /// The channel lacks the balance.
    Liquidity,
    /// The channel's policy has changed; the new one, if the failure carried it.
    Policy(Option<FeePolicy>),
    /// The next node is offline, or the channel is disabled.
    Offline,
    /// Anything else, or not known.
    Other,
}

/// A channel policy from a failure message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeePolicy {
    /// The base fee.
    pub base_msat: u64,
    /// The fee rate.
    pub ppm: u64,
    /// The CLTV expiry delta.
    pub cltv_delta: u32,
    /// The smallest HTLC.
    pub min_msat: u64,
    /// The largest HTLC.
    pub max_msat: u64,
    /// Whether the channel is disabled.
    pub disabled: bool,
}

/// A member's reason for refusing consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The member did not respond in time.
    #[error("no response in time")]
    Silent,
    /// The cycle breaks the rules.
    #[error("the cycle is malformed")]
    Malformed,
    /// The opener's graph disagrees with the route or its fees, or a forwarder's amount lacks its
    /// [`crate::cycles::AmountTag`].
    #[error("the route does not match its channel graph or its amount tag")]
    Route,
    /// The member offers less on one of the two channels.
    #[error("the amount was not offered")]
    Amount,
    /// The member's share is too high, or its price too low.
    #[error("the cost exceeds the offer")]
    Price,
    /// The member's fee budget does not cover the cost.
    #[error("the fee budget is used up")]
    Budget,
    /// The member cannot take its role in this cycle. An opener may have reached its credit limit
    /// for another party, or have a payment stuck on the route. A forwarder may refuse to work with
    /// this opener. The member may also have too many unpaid rebates.
    #[error("a credit limit, a stuck payment or another party keeps it from that role")]
    Credit,
    /// Another of the member's cycles has the same amount, so its node could not tell them apart.
    #[error("the amount is not unique")]
    DuplicateAmount,
    /// The HTLC would expire too late.
    #[error("the CLTV expiry is too far in the future")]
    Expiry,
    /// Rebalancing is paused, or the member's node is not ready.
    #[error("it is paused, or its node is not ready")]
    Unavailable,
    /// The plan has more of the member's cycles than it accepts. This is sent as
    /// [`Self::Unavailable`], because an older release cannot decode this variant, and would drop
    /// the whole batch of messages.
    #[error("the plan has more cycles than its caps.cycles_per_plan")]
    CycleLimit,
    /// One of the member's payments is stuck on the route, so another party must open the cycle.
    /// This is sent as [`Self::Credit`], after which a leader of any release still plans the member
    /// as a forwarder.
    #[error("one of its payments is stuck on that route, so it only forwards")]
    StuckPayment,
}

/// The channels at which an opener's graph differs from the routes of a plan (F3). It accompanies
/// the reports of [`Refusal::Route`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedChannels(Bounded<ChannelId, PLAN_CYCLES>);

impl RefusedChannels {
    /// The first [`PLAN_CYCLES`] of `channels`; `None` without a channel.
    pub fn new(channels: impl IntoIterator<Item = ChannelId>) -> Option<Self> {
        let channels = Bounded::first_of(channels);
        (!channels.is_empty()).then_some(Self(channels))
    }

    /// The channels.
    pub fn channels(&self) -> &[ChannelId] {
        &self.0
    }
}

impl Extension for RefusedChannels {
    const CAPABILITY: Capability = Capability::RefusedChannels;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_channels_keep_their_encoding() {
        let refused = RefusedChannels::new([ChannelId(7)]).unwrap();
        assert_eq!(refused.to_payload(), [0xff, 2, 1, 7]);
        assert_eq!(RefusedChannels::from_payload(&refused.to_payload()), Some(refused));
        assert_eq!(RefusedChannels::new([]), None);
    }
}
