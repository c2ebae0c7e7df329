//! What became of this node's bids in an epoch.

use debal_cycles::{GroupId, Member, NodeKey, Offer};
use debal_liquidity::thousands;
use debal_types::ChannelId;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The bid for one peer, at the end of the group's turn.
#[derive(Clone, Debug)]
pub(crate) struct BidResult {
    epoch: u64,
    at_ms: u64,
    pub(crate) channels: Vec<ChannelId>,
    amount_sat: u64,
    price_ppm: u32,
    /// By cycles that have settled or are in flight.
    served_sat: u64,
    /// The bid that the cheapest cycle needed; `None` if there was no cycle at any price.
    needed_ppm: Option<u32>,
}

impl BidResult {
    /// The results of the bids among `offers`, without the needed prices.
    pub(crate) fn all(
        group: GroupId,
        epoch: u64,
        offers: &BTreeMap<NodeKey, Offer>,
        member: &Member,
    ) -> Vec<Self> {
        let attempts = member.committed_since(0).chain(member.in_flight());
        let attempts = attempts.filter(|attempt| member.group_of(attempt.id) == Some(group));
        let mut served_msat: BTreeMap<NodeKey, u64> = BTreeMap::new();
        for attempt in attempts.filter(|attempt| attempt.epoch == epoch) {
            let sum = served_msat.entry(attempt.peers[0]).or_default();
            *sum = sum.saturating_add(attempt.amounts_msat[0]);
        }
        let result = |(peer, offer): (&NodeKey, &Offer)| {
            let bids = || offer.receive.iter().filter(|tier| tier.price_ppm > 0);
            Some(Self {
                epoch,
                at_ms: crate::clock::unix_ms(),
                channels: offer.channels.clone(),
                amount_sat: bids().map(|tier| tier.amount_sat).fold(0, u64::saturating_add),
                price_ppm: bids().map(|tier| tier.price_ppm).max()?,
                served_sat: served_msat.get(peer).map_or(0, |msat| msat / 1_000),
                needed_ppm: None,
            })
        };
        offers.iter().filter_map(result).collect()
    }

    /// Whether the rest waits for the next plans. It takes half, so that a leader cannot keep a
    /// need from the node's own payments with token cycles.
    pub(crate) const fn is_served(&self) -> bool {
        self.served_sat >= self.amount_sat.div_ceil(2)
    }

    /// Whether a free cycle has refilled the channels since, so that the bid no longer matters.
    pub(super) fn is_superseded(&self, member: &Member) -> bool {
        member
            .committed_since(self.at_ms)
            .any(|attempt| attempt.cycle.is_free() && self.channels.contains(&attempt.channels[0]))
    }

    pub(crate) fn set_needed(&mut self, needed_ppm: &BTreeMap<ChannelId, u32>) {
        self.needed_ppm = self.channels.iter().filter_map(|id| needed_ppm.get(id)).min().copied();
    }

    fn text(&self) -> String {
        let Self { epoch, price_ppm, .. } = self;
        let amount = thousands(self.amount_sat);
        let bid = format!("In epoch {epoch} you bid {price_ppm} ppm for {amount} sat");
        let moved = thousands(self.served_sat);
        match self.needed_ppm {
            _ if self.is_served() => format!("{bid}, and cycles moved {moved} sat"),
            _ if self.served_sat > 0 => format!("{bid}, and cycles moved only {moved} sat"),
            None => format!("{bid}; the members' offers left no cycle at any price"),
            Some(ppm) if ppm > *price_ppm => {
                format!("{bid}; the cheapest cycle needed about {ppm} ppm")
            }
            Some(ppm) => format!(
                "{bid}; the cheapest cycle needed about {ppm} ppm, but it failed, was too \
                 unlikely, or exceeded a budget, a credit limit or the remaining offers"
            ),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "epoch": self.epoch,
            "channels": self.channels.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "amount_sat": self.amount_sat,
            "price_ppm": self.price_ppm,
            "served_sat": self.served_sat,
            "needed_ppm": self.needed_ppm,
            "text": self.text(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNSERVED: BidResult = BidResult {
        epoch: 7,
        at_ms: 0,
        channels: Vec::new(),
        amount_sat: 50_000,
        price_ppm: 250,
        served_sat: 0,
        needed_ppm: Some(410),
    };

    #[test]
    fn half_of_a_bid_keeps_the_rest_for_the_next_plans() {
        let is_served = |served_sat| BidResult { served_sat, ..UNSERVED }.is_served();
        assert_eq!([0, 24_999, 25_000, 49_900].map(is_served), [false, false, true, true]);
    }

    #[test]
    fn an_unserved_bid_stands_beside_the_price_that_was_needed() {
        let bid = "In epoch 7 you bid 250 ppm for 50,000 sat";
        assert_eq!(UNSERVED.text(), format!("{bid}; the cheapest cycle needed about 410 ppm"));
        let partly = BidResult { served_sat: 10_000, ..UNSERVED };
        assert_eq!(partly.text(), format!("{bid}, and cycles moved only 10,000 sat"));
    }
}
