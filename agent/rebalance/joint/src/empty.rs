//! The reason for a plan without a cycle. No decision depends on it.

use crate::Planner;
use crate::explain::needed_bids;
use crate::market::Market;
use debal_cycles::{NodeKey, Summary, Tier};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Each bidder costs a search of the whole graph, so only the highest are examined.
const BIDDERS_EXAMINED: usize = 6;

/// The first condition for a cycle that the members' offers do not meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EmptyPlan {
    /// No summary has an offer.
    #[error("no member offered anything")]
    NoOffers,
    /// Members would move liquidity, but none wants to.
    #[error("no member bid for liquidity; a request leads to a bid only where it is worth a fee")]
    NoBids,
    /// No bid is as large as a cycle must be.
    #[error("no bid fits a cycle: each is too small, or its peer offers nothing on that channel")]
    UnusableBids,
    /// A cycle takes as much out of a node as it brings in.
    #[error("the bidders offered no balance in another channel that its peer would accept")]
    NoSource,
    /// Offers and likely channels do not close a cycle.
    #[error(
        "no route leads back to the highest bidders: a cycle passes a member only within its \
         offers, and avoids channels that are known to be empty"
    )]
    NoRoute,
    /// The bid that came closest.
    #[error("the cheapest cycle needed about {needed_ppm} ppm, and the bid was {bid_ppm} ppm")]
    TooExpensive {
        /// The member's bid.
        bid_ppm: u32,
        /// Fees and asks, less the other members' bids.
        needed_ppm: u32,
    },
    /// A cycle is within the prices.
    #[error("the affordable cycles were too unlikely, or exceeded a fee budget or a credit limit")]
    Limits,
}

const fn is_bid(tier: &Tier) -> bool {
    tier.wanted || tier.price_ppm > 0
}

/// The highest bid of an arc's receiver.
fn bid_ppm(market: &Market<'_>, arc: u32) -> Option<u32> {
    let [_, receiver] = market.offers(arc);
    receiver?.receive.iter().find(|tier| is_bid(tier)).map(|tier| tier.price_ppm)
}

impl Planner {
    /// Why these offers yield no cycle on our graph, given that they do not.
    #[doc(hidden)]
    #[must_use]
    pub fn explain_empty_plan(&self, offers: &BTreeMap<NodeKey, Summary>, now_s: u64) -> EmptyPlan {
        let market = Market::new(self, &self.network, offers, &BTreeSet::new(), 0, now_s);
        if market.members.is_empty() {
            return EmptyPlan::NoOffers;
        }
        let channels = offers.values().flat_map(|summary| summary.channels.iter());
        if !channels.flat_map(|channel| channel.receive.iter()).any(is_bid) {
            return EmptyPlan::NoBids;
        }
        let offered = || market.offered.iter().copied();
        let bid_arcs = offered().filter(|arc| bid_ppm(&market, *arc).is_some());
        let receivers: BTreeSet<u32> = bid_arcs.map(|arc| self.network.arc(arc).to).collect();
        if receivers.is_empty() {
            return EmptyPlan::UnusableBids;
        }
        let senders: BTreeSet<u32> = offered().map(|arc| self.network.arc(arc).from).collect();
        let mut bidders: Vec<u32> = receivers.intersection(&senders).copied().collect();
        if bidders.is_empty() {
            return EmptyPlan::NoSource;
        }
        bidders
            .sort_by_key(|node| Reverse(market.members.get(node).map(|member| member.top_bid_ppm)));
        let closest = (bidders.into_iter().take(BIDDERS_EXAMINED))
            .flat_map(|bidder| needed_bids(&market, bidder))
            .filter_map(|(arc, needed_ppm)| Some((bid_ppm(&market, arc)?, needed_ppm)))
            .min_by_key(|(bid_ppm, needed_ppm)| needed_ppm.saturating_sub(*bid_ppm));
        match closest {
            None => EmptyPlan::NoRoute,
            Some((bid_ppm, needed_ppm)) if needed_ppm > bid_ppm => {
                EmptyPlan::TooExpensive { bid_ppm, needed_ppm }
            }
            Some(_) => EmptyPlan::Limits,
        }
    }
}
