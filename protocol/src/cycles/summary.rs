//! The summary that a member publishes each epoch: bucketed balances, offers, credit and
//! observations.

use crate::cycles::limits::{BUCKETS, OBSERVATIONS, REDUCED_CREDITS, SUMMARY_CHANNELS, TIERS};
use crate::cycles::observation::Observation;
use crate::cycles::tag::AmountTag;
use debal_types::{Bounded, ChannelId, NodeKey};
use serde::{Deserialize, Serialize};

/// An amount at one price.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tier {
    /// The amount.
    pub amount_sat: u64,
    /// For receiving, the most that the member pays. For sending, the least that it charges.
    pub price_ppm: u32,
    /// Whether the move brings the channel nearer to its target. Only such a move justifies a
    /// cycle in which no member pays.
    pub wanted: bool,
}

impl Tier {
    /// A tier.
    #[must_use]
    pub const fn new(amount_sat: u64, price_ppm: u32, wanted: bool) -> Self {
        Self { amount_sat, price_ppm, wanted }
    }
}

/// One direction of an offer. Cycles use up its tiers in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tiers(Bounded<Tier, TIERS>);

impl FromIterator<Tier> for Tiers {
    fn from_iter<I: IntoIterator<Item = Tier>>(tiers: I) -> Self {
        Self(Bounded::first_of(tiers.into_iter().filter(|tier| tier.amount_sat > 0)))
    }
}

impl Tiers {
    /// The tiers, in the order in which they are used.
    pub fn iter(&self) -> impl Iterator<Item = &Tier> {
        self.0.iter()
    }

    /// The amount of all tiers.
    pub fn total_sat(&self) -> u64 {
        self.iter().map(|tier| tier.amount_sat).fold(0, u64::saturating_add)
    }

    /// The price of the first `amount_msat`, rounded down; `None` if less is offered.
    pub fn price_msat(&self, amount_msat: u64) -> Option<u64> {
        let mut left_msat = amount_msat;
        let mut sum = 0_u128;
        for tier in self.iter() {
            let part_msat = left_msat.min(tier.amount_sat.saturating_mul(1_000));
            left_msat = left_msat.saturating_sub(part_msat);
            sum = sum.saturating_add(u128::from(part_msat).saturating_mul(tier.price_ppm.into()));
        }
        u64::try_from(sum / 1_000_000).ok().filter(|_| left_msat == 0)
    }

    /// Uses up the first `amount_msat`, or all if less is offered.
    pub fn take(&mut self, amount_msat: u64) {
        let mut left_sat = amount_msat.div_ceil(1_000);
        let rest = self.iter().map(|tier| {
            let part_sat = left_sat.min(tier.amount_sat);
            left_sat = left_sat.saturating_sub(part_sat);
            Tier { amount_sat: tier.amount_sat.saturating_sub(part_sat), ..*tier }
        });
        *self = rest.collect();
    }

    /// The first `amount_sat` of these tiers.
    #[must_use]
    pub fn limited(&self, amount_sat: u64) -> Self {
        let mut left_sat = amount_sat;
        let cut = |tier: &Tier| {
            let amount_sat = left_sat.min(tier.amount_sat);
            left_sat = left_sat.saturating_sub(amount_sat);
            Tier { amount_sat, ..*tier }
        };
        self.iter().map(cut).collect()
    }

    /// The tiers as they are published (F1). Their running total is rounded down to a multiple of
    /// `step_sat`, or to one significant digit while it is below `step_sat`. They then reveal
    /// little more about the balance than `ChannelSummary::bucket` does.
    pub(crate) fn rounded(&self, step_sat: u64) -> Self {
        let mut exact_sat = 0_u64;
        let mut published_sat = 0_u64;
        let round = |tier: &Tier| {
            exact_sat = exact_sat.saturating_add(tier.amount_sat);
            let digit_sat = 10_u64.saturating_pow(exact_sat.checked_ilog10().unwrap_or(0));
            let unit_sat = if exact_sat < step_sat { digit_sat } else { step_sat };
            let end_sat = exact_sat.saturating_sub(exact_sat.checked_rem(unit_sat).unwrap_or(0));
            let amount_sat = end_sat.saturating_sub(published_sat);
            published_sat = published_sat.max(end_sat);
            Tier { amount_sat, ..*tier }
        };
        self.iter().map(round).collect()
    }
}

/// A public channel of a member.
///
/// Parallel channels form one need: only the first of them has tiers, and those hold for the peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelSummary {
    /// The channel.
    pub channel: ChannelId,
    /// The local balance, as one of [`BUCKETS`] equal parts of the capacity, counted from 0.
    pub bucket: u8,
    /// Whether the channel has the same peer as the one before it.
    pub parallel: bool,
    /// The member's offer to receive from the peer.
    pub receive: Tiers,
    /// The member's offer to send to the peer.
    pub send: Tiers,
}

impl ChannelSummary {
    /// A channel without an offer.
    #[must_use]
    pub fn new(channel: ChannelId, local_sat: u64, capacity_sat: u64) -> Self {
        let bucket = local_sat.saturating_mul(BUCKETS.into()).checked_div(capacity_sat);
        let bucket = u8::try_from(bucket.unwrap_or(0)).unwrap_or(u8::MAX);
        Self {
            channel,
            bucket: bucket.min(BUCKETS - 1),
            parallel: false,
            receive: Tiers::default(),
            send: Tiers::default(),
        }
    }
}

/// The further debt in rebates that a member lets other members run up in the cycles that it opens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credit {
    /// The credit for all members together.
    pub total_sat: u64,
    /// The credit for any one member, except those in `reduced`.
    pub per_member_sat: u64,
    /// The members with the least credit left, each with that credit in sat.
    pub reduced: Bounded<(NodeKey, u64), REDUCED_CREDITS>,
}

impl Credit {
    /// The credit that is left for `member`.
    pub fn for_member_sat(&self, member: NodeKey) -> u64 {
        let reduced = self.reduced.iter().find(|(key, _)| *key == member);
        reduced.map_or(self.per_member_sat, |(_, sat)| *sat).min(self.total_sat)
    }
}

/// A member's published state. A newer summary replaces an older one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The epoch that the summary is for.
    pub epoch: u64,
    /// Orders the summaries of one epoch, and carries the [`Self::tag`].
    pub sequence: u64,
    /// The member's public channels, except those that the operator left out.
    pub channels: Bounded<ChannelSummary, SUMMARY_CHANNELS>,
    /// The most that the member's net costs of all cycles may add up to.
    pub budget_sat: u64,
    /// The smallest cycle in which the member takes part.
    pub min_amount_sat: u64,
    /// The largest cycle in which the member takes part.
    pub max_amount_sat: u64,
    /// The member's credit as an opener; `None` if it opens no cycles.
    pub credit: Option<Credit>,
    /// Observations from the member's own circular payments since its last summary.
    pub observations: Bounded<Observation, OBSERVATIONS>,
}

impl Summary {
    /// The digits in which the amounts that this member forwards must end, if it requires any.
    pub fn tag(&self) -> Option<AmountTag> {
        AmountTag::in_sequence(self.sequence)
    }

    /// This summary, with `tag` in its sequence.
    #[must_use]
    pub fn with_tag(self, tag: AmountTag) -> Self {
        Self { sequence: tag.append_to(self.sequence), ..self }
    }

    /// The channel that carries the offer for the peer of `channel`.
    pub(crate) fn first_parallel(&self, channel: ChannelId) -> ChannelId {
        let mut before = self.channels.iter().rev().skip_while(|listed| listed.channel != channel);
        before.find(|listed| !listed.parallel).map_or(channel, |first| first.channel)
    }

    /// Changes the offer for the peer of `channel`.
    pub(crate) fn change_offer(
        &mut self,
        channel: ChannelId,
        change: impl FnOnce(&mut ChannelSummary),
    ) {
        let mut channels = std::mem::take(&mut self.channels).into_vec();
        let index = channels.iter().position(|entry| entry.channel == channel);
        let before = index.and_then(|index| channels.get_mut(..=index)).unwrap_or_default();
        before.iter_mut().rfind(|entry| !entry.parallel).map(change);
        self.channels = Bounded::first_of(channels);
    }
}
