//! The reason for a plan without a cycle. No decision depends on it.

use crate::Planner;
use crate::circle::Circle;
use crate::explain::needed_bids;
use crate::flow::Circulation;
use crate::market::Market;
use crate::round::CAUTION_PPM;
use crate::search::{Risks, Search};
use debal_cycles::limits::HOPS;
use debal_cycles::{NodeKey, PlanRequest, Summary, Tier};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Each bidder costs a search of the whole graph, so only the highest are examined.
const BIDDERS_EXAMINED: usize = 6;

/// The first condition for a cycle that the members' offers do not meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EmptyPlan {
    /// No summary has an offer.
    #[error(
        "no member offered anything; cycles use only public channels, and none in observe mode or \
         during a pause"
    )]
    NoOffers,
    /// Members would move liquidity, but none wants to.
    #[error(
        "no member bid for liquidity; a request leads to a bid only where it is worth a fee, \
         unless members run `debal set goal balance`"
    )]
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
    /// Only a route beyond the protocol's limit would serve the offers.
    #[error(
        "the shortest useful cycle has {hops} hops, and the limit is {HOPS}; `debal rebalance` and \
         `debal ring` can send longer ones"
    )]
    HopLimit {
        /// Its length.
        hops: usize,
    },
    /// Members would lend, but none has crossed a threshold.
    #[error(
        "no member has a request; a higher threshold makes one sooner, as with `debal set \
         policy.theta 0.4`"
    )]
    NoRequest,
    /// The members with a request are in no circle under this leader.
    #[error(
        "members lend only if they trust each other and the leader; each operator confirms \
         those that they know with `debal group trust`"
    )]
    Untrusted,
    /// Only cycles below the members' minimum would add worth.
    #[error(
        "the cycles that would improve the balances are below the minimum of {least_sat} sat; \
         `debal set rebalancing.min_payment_sat` lowers it"
    )]
    TooSmall {
        /// The lowest minimum of any member.
        least_sat: u64,
    },
    /// A cycle of loans would add worth.
    #[error(
        "the cycles that would improve the balances exceed a credit, HTLC or CLTV limit; `debal \
         rebates --settle` frees credit"
    )]
    LoanLimits,
    /// No cycle of loans adds enough worth.
    #[error(
        "no cycle over the members' public channels improves the balances within \
         policy.lend_band, and no bid pays for another route; the rest takes a swap or a channel"
    )]
    NoImprovement,
}

const fn is_bid(tier: &Tier) -> bool {
    tier.wanted || tier.price_ppm > 0
}

/// The highest bid of an arc's receiver.
fn bid_ppm(market: &Market<'_>, arc: u32) -> Option<u32> {
    let [_, receiver] = market.offers(arc);
    receiver?.receive.iter().find(|tier| is_bid(tier)).map(|tier| tier.price_ppm)
}

fn hop_limit(circulation: &Circulation) -> Option<EmptyPlan> {
    circulation.fewest_hops().filter(|hops| *hops > HOPS).map(|hops| EmptyPlan::HopLimit { hops })
}

/// The limit that has stopped cycles which the bids would pay for.
fn exceeded_limit(market: &Market<'_>) -> EmptyPlan {
    let [.., caution_ppm] = CAUTION_PPM;
    let subgraph = Search::new(market, Risks::default()).subgraph(market, caution_ppm);
    hop_limit(&Circulation::solve(market, &subgraph, caution_ppm)).unwrap_or(EmptyPlan::Limits)
}

impl Planner {
    /// Why `leader` has planned no cycle: for the loans if we lend, and otherwise for the offers.
    #[doc(hidden)]
    #[must_use]
    pub fn explain_request(&self, request: &PlanRequest, leader: NodeKey, now_s: u64) -> EmptyPlan {
        let Some(own) = request.lending.get(&self.me).filter(|_| request.lending.len() > 1) else {
            return self.explain_empty_plan(&request.offers, now_s);
        };
        let mut trusted = request.lending.iter().filter(|(member, _)| own.trusts(**member));
        if !own.has_request() && !trusted.any(|(_, lending)| lending.has_request()) {
            return EmptyPlan::NoRequest;
        }

        let circles = Circle::all(&request.lending, leader);
        let mut circles = circles.iter().filter_map(|circle| circle.under(leader));
        let Some(circle) = circles.find(|circle| circle.members.contains_key(&self.me)) else {
            return EmptyPlan::Untrusted;
        };

        let reason = self.explain_circle(&circle, request, now_s);
        if reason != EmptyPlan::NoImprovement {
            return reason;
        }

        let members = request.lending.iter().map(|(member, lending)| (*member, lending)).collect();
        let trust_may_help = self.withholds_loans(request)
            || self.explain_circle(&Circle { members }, request, now_s) == EmptyPlan::LoanLimits;
        if trust_may_help { EmptyPlan::Untrusted } else { reason }
    }

    /// Whether a lender has a channel with another that it does not trust. It publishes no loan
    /// there, so the loans cannot show the cycles that trust would allow.
    fn withholds_loans(&self, request: &PlanRequest) -> bool {
        let are_peers = |one: NodeKey, other: NodeKey| {
            let nodes = self.network.node(one).zip(self.network.node(other));
            nodes.is_some_and(|(one, other)| {
                self.network.leaving[one as usize].iter().any(|link| link.other == other)
            })
        };
        request.lending.iter().any(|(member, lending)| {
            let mut untrusted = request.lending.keys().filter(|other| !lending.trusts(**other));
            untrusted.any(|other| are_peers(*member, *other))
        })
    }

    fn explain_circle(&self, circle: &Circle<'_>, request: &PlanRequest, now_s: u64) -> EmptyPlan {
        if circle.members.values().all(|lending| lending.loans().is_empty()) {
            return EmptyPlan::NoOffers;
        }

        let offers = circle.offers(&request.offers);
        let mut market = Market::new(self, &self.network, &offers, &BTreeSet::new(), 0, now_s);
        market.lend_within(circle, &request.members);
        let circulation = Circulation::of_loans(&market);
        if let Some(reason) = hop_limit(&circulation) {
            return reason;
        }
        if circulation.adds_worth(&market) {
            return EmptyPlan::LoanLimits;
        }

        let least_sat = std::mem::replace(&mut market.least_sat, 1);
        market.lend_within(circle, &request.members);
        if Circulation::of_loans(&market).adds_worth(&market) {
            EmptyPlan::TooSmall { least_sat }
        } else {
            EmptyPlan::NoImprovement
        }
    }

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
            Some(_) => exceeded_limit(&market),
        }
    }
}
