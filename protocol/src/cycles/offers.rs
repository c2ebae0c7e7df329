//! The amounts that a member would send and receive in cycles, and their prices. The liquidity
//! manager makes these offers, and they are published only in rounded form.

use crate::cycles::limits::PLAN_CYCLES;
use crate::cycles::summary::{Tier, Tiers};
use crate::cycles::tag::AmountTag;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// A quote for meeting a need alone, without the group: by the node's own circular payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoneQuote {
    /// The amount.
    pub amount_sat: u64,
    /// The payment's routing fees, and the opportunity cost of its source channel.
    pub cost_ppm: u32,
    /// The probability that the payment succeeds.
    pub probability_ppm: u32,
}

impl LoneQuote {
    /// A quote.
    #[must_use]
    pub const fn new(amount_sat: u64, cost_ppm: u32, probability_ppm: u32) -> Self {
        Self { amount_sat, cost_ppm, probability_ppm }
    }
}

impl Tier {
    /// The bids for a need: the lesser of its value and the expected cost of meeting it without the
    /// group (F1).
    ///
    /// `max_ppm` is the most that the node would pay, by the need's value and its fee limit. The
    /// first tier bids `max_ppm` for the amount that `quotes` are not expected to serve. The second
    /// bids the quotes' mean cost for the rest.
    pub fn bids(amount_sat: u64, max_ppm: u32, quotes: &[LoneQuote]) -> [Self; 2] {
        let mut served_sat = 0_u64;
        let mut cost = 0_u64;
        for quote in quotes.iter().filter(|quote| quote.cost_ppm <= max_ppm) {
            let part_sat =
                quote.amount_sat.saturating_mul(quote.probability_ppm.into()) / 1_000_000;
            served_sat = served_sat.saturating_add(part_sat);
            cost = cost.saturating_add(part_sat.saturating_mul(quote.cost_ppm.into()));
        }

        let mean_ppm = u32::try_from(cost.checked_div(served_sat).unwrap_or(0)).unwrap_or(max_ppm);
        let served_sat = served_sat.min(amount_sat);

        // Meeting a need brings the channel nearer to its target.
        let wanted = true;
        [
            Self::new(amount_sat.saturating_sub(served_sat), max_ppm, wanted),
            Self::new(served_sat, mean_ppm, wanted),
        ]
    }
}

/// The offer for all public channels with one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    /// The channels.
    pub channels: Vec<ChannelId>,
    /// The channels' local balance when the offer was made. Later changes use up its tiers.
    pub local_sat: u64,
    /// The channels' capacity when the offer was made. A splice that changes it voids the offer.
    pub capacity_sat: Option<u64>,
    /// The amounts to receive, highest bid first.
    pub receive: Tiers,
    /// The amounts to send, lowest price first.
    pub send: Tiers,
    /// The routing fees of the node's own circular payments into these channels, for reporting a
    /// cycle's savings.
    pub lone: Tiers,
}

impl Offer {
    /// Whether a cycle into these channels can cost anything.
    pub fn has_bid(&self) -> bool {
        self.receive.iter().any(|tier| tier.price_ppm > 0)
    }
}

/// All offers of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offers {
    /// The time at which the balances were read, in Unix milliseconds.
    pub made_ms: u64,
    /// The offer for each peer.
    pub peers: BTreeMap<NodeKey, Offer>,
    /// The smallest cycle.
    pub min_amount_sat: u64,
    /// The largest cycle.
    pub max_amount_sat: u64,
    /// The most cycles of one plan.
    pub max_cycles: usize,
    /// Whether this member opens cycles.
    pub opens: bool,
    /// Whether this member refuses to forward cycles (L8).
    pub opens_only: bool,
    /// The digits in which the amount of a cycle must end for this member to forward it; draw new
    /// ones for each summary. Without them a dishonest leader can pass off a customer's payment as
    /// a cycle, and collect its fee.
    pub tag: Option<AmountTag>,
    /// Maps the node's own id of each shared private channel to its *name*, the substitute id by
    /// which the group knows it. The node's own ids are never published (U1).
    pub private_names: BTreeMap<ChannelId, ChannelId>,
    /// The group's members. A summary may mention only debtors from this set (M5); `None` allows
    /// all.
    pub roster: Option<BTreeSet<NodeKey>>,
}

impl Default for Offers {
    fn default() -> Self {
        Self {
            made_ms: 0,
            peers: BTreeMap::new(),
            min_amount_sat: 1_000,
            max_amount_sat: 10_000_000,
            max_cycles: PLAN_CYCLES,
            opens: true,
            opens_only: false,
            tag: None,
            private_names: BTreeMap::new(),
            roster: None,
        }
    }
}

impl Offers {
    /// The id by which the group knows one of our channels.
    pub fn published_id(&self, own: ChannelId) -> ChannelId {
        self.private_names.get(&own).copied().unwrap_or(own)
    }

    /// Translates a channel id in a plan to the node's own id. Returns `None` if the plan uses the
    /// node's own id of a private channel instead of its name.
    pub fn own_id(&self, published: ChannelId) -> Option<ChannelId> {
        let named = self.private_names.iter().find(|(_, name)| **name == published);
        let is_public = !self.private_names.contains_key(&published);
        named.map(|(own, _)| *own).or(is_public.then_some(published))
    }

    /// The peer of an offered channel.
    pub(crate) fn peer_of(&self, channel: ChannelId) -> Option<NodeKey> {
        self.peers
            .iter()
            .find(|(_, offer)| offer.channels.contains(&channel))
            .map(|(peer, _)| *peer)
    }
}
