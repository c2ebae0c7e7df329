//! Explains to the operator why a plan has no cycle. No decision depends on the result.

use crate::group::CyclePlanner;
use crate::group::circulation::Circulation;
use crate::group::diagnosis::Diagnosis;
use crate::group::explain::needed_bids;
use crate::group::limit::Limit;
use crate::group::market::{Market, NO_ENTROPY};
use crate::group::plan::CAUTION_PPM;
use crate::group::score::bids;
use crate::group::score::search::{Risks, Search};
use crate::group::stuck::StuckPayments;
use debal_protocol::cycles::lending::WAIT_EPOCHS;
use debal_protocol::cycles::limits::HOPS;
use debal_protocol::cycles::{PlanRequest, Summary, Tier};
use debal_types::{ChannelId, NodeKey};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Each bidder costs a search of the whole graph, so only the highest are examined.
const BIDDERS_EXAMINED: usize = 6;

/// The first condition for a cycle that the members' offers do not meet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
    /// No bidder also offers to send, although a cycle takes as much out of a node as it brings in.
    #[error("the bidders offered no balance in another channel that its peer would accept")]
    NoSource,
    /// Offers and likely channels do not close a cycle.
    #[error(
        "no route leads back to the highest bidders: a cycle passes a member only within its \
         offers, and avoids channels that are known to be empty"
    )]
    NoRoute,
    /// Every cycle costs more than is bid for it. The fields describe the bid that came closest.
    #[error("the cheapest cycle needed about {needed_ppm} ppm, and the bid was {bid_ppm} ppm")]
    TooExpensive {
        /// The member's bid.
        bid_ppm: u32,
        /// Fees and asks, less the other members' bids.
        needed_ppm: u32,
    },
    /// The bids would pay for a cycle, but it is too risky, or exceeds a budget or a credit limit.
    #[error("the affordable cycles were too unlikely, or exceeded a fee budget or a credit limit")]
    Limits,
    /// Only a route beyond the protocol's limit would serve the offers.
    #[error(
        "the shortest useful cycle has {hops} hops, and the limit is {HOPS}; `debal rebalance` and \
         `debal ring` can send longer ones"
    )]
    HopLimit {
        /// The number of hops of the shortest useful cycle.
        hops: usize,
    },
    /// Members would lend, but none has crossed a threshold.
    #[error(
        "the shared channels are balanced within their thresholds, so no member has a request; a \
         higher threshold makes one sooner, as with `debal set policy.theta 0.4`"
    )]
    NoRequest,
    /// A request is still open, but every channel is near half.
    #[error("the network is balanced")]
    Balanced,
    /// A cycle of loans would improve the balances, but these limits prevent it.
    #[error("a cycle would improve the balances, but a limit prevents it")]
    Blocked(Vec<Limit>),
    /// A cycle would help, and our own graph shows no limit that prevents it, yet the leader has
    /// not planned it.
    #[error(
        "a cycle would improve the balances, but the leader may have another graph, have missed a \
         summary, or run a release that plans no loans"
    )]
    Missed,
    /// The only cycles would pay members, and no request is overdue.
    #[error(
        "no free cycle is possible, and a request pays other members only once it has waited \
         {WAIT_EPOCHS} epochs for them to run `debal set goal balance mode act` and `debal group \
         trust`"
    )]
    Waiting,
    /// Neither end of a channel within a circle has published a loan.
    #[error(
        "no cycle over the lent channels improves the balances, and nothing is lent on channel \
         {channel}, which is offline, busy or excluded; `debal why {channel}` at either end has \
         the cause"
    )]
    Unlent {
        /// The first such channel.
        channel: ChannelId,
    },
    /// Our graph lacks a channel on which two members of a circle lend.
    #[error(
        "no cycle over the known channels improves the balances, and channel {channel} is not in \
         this node's graph; a new or spliced channel is announced after six blocks"
    )]
    UnknownChannel {
        /// The first such channel.
        channel: ChannelId,
    },
    /// No cycle of loans improves the balances enough.
    #[error(
        "no cycle over the members' shared channels improves the balances that the last plan saw, \
         and no bid pays for another route; if that lasts, it takes a swap or a channel"
    )]
    NoImprovement,
    /// Cycles of loans would improve the balances, but too little to justify their HTLCs.
    #[error(
        "the remaining cycles would enable too few payments for their HTLCs; a channel with a \
         target is rebalanced regardless"
    )]
    BelowPrice,
    /// Avoiding the routes of stuck payments is the cause: with those routes, the explanation would
    /// be different.
    #[error("a payment is stuck on the best route, which is not used until that has ended")]
    Stuck,
    /// Nobody bids, and we lend, but know of no other loans. That is usual after a restart.
    #[error(
        "no other member's loans had arrived before the last plan; members lend once their agents \
         are connected and have the goal `balance`"
    )]
    NoOtherLoans,
}

impl EmptyPlan {
    /// Formats the reason for the operator of the member `me`. `name` gives the display names of
    /// the other members.
    #[must_use]
    pub fn describe(&self, me: NodeKey, name: &dyn Fn(NodeKey) -> String) -> String {
        match self {
            Self::Blocked(limits) => {
                let limits = Limit::describe(limits, me, name);
                format!("a cycle would improve the balances, but {limits}")
            }
            other => other.to_string(),
        }
    }
}

const fn is_bid(tier: &Tier) -> bool {
    tier.wanted || tier.price_ppm > 0
}

/// The highest bid of an arc's receiver.
fn bid_ppm(market: &Market<'_>, arc: u32) -> Option<u32> {
    let [_, receiver] = market.offers(arc);
    receiver?.receive.iter().find(|tier| is_bid(tier)).map(|tier| tier.price_ppm)
}

/// [`EmptyPlan::HopLimit`], if even the circulation's shortest cycle is too long.
pub(crate) fn hop_limit(circulation: &Circulation) -> Option<EmptyPlan> {
    circulation.fewest_hops().filter(|hops| *hops > HOPS).map(|hops| EmptyPlan::HopLimit { hops })
}

/// The limit that has stopped cycles which the bids would pay for.
fn exceeded_limit(market: &Market<'_>) -> EmptyPlan {
    let [.., caution_ppm] = CAUTION_PPM;
    let subgraph = Search::new(market, Risks::default()).subgraph(market, caution_ppm);
    let scored = bids::score(market, &subgraph, caution_ppm);
    hop_limit(&Circulation::solve(market, &scored)).unwrap_or(EmptyPlan::Limits)
}

impl CyclePlanner {
    /// Explains why `leader` has planned no cycle. If we lend, the explanation is based on the
    /// members' loans, and otherwise on their ordinary offers.
    pub fn explain_request(&self, request: &PlanRequest, leader: NodeKey, now_s: u64) -> EmptyPlan {
        let reason = self.explain_open_routes(request, leader, now_s);
        if self.stuck_arcs(now_s).is_empty() {
            return reason;
        }

        let without_stuck = Self { stuck: StuckPayments::default(), ..self.clone() };
        let has_other_cause = without_stuck.explain_open_routes(request, leader, now_s) == reason;
        if has_other_cause { reason } else { EmptyPlan::Stuck }
    }

    /// The reason for an empty plan, given that the routes of stuck payments are left out.
    fn explain_open_routes(&self, request: &PlanRequest, leader: NodeKey, now_s: u64) -> EmptyPlan {
        if let Some(reason) = Diagnosis::new(self, request, leader, now_s).reason() {
            return reason;
        }

        let own = request.participation.get(&self.me);
        let is_waiting = own.is_some_and(|own| own.requests().iter().any(|open| !open.is_overdue));
        let mut others = request.lending.iter().filter(|(member, _)| **member != self.me);
        let lends_alone = request.lending.contains_key(&self.me)
            && others.all(|(_, lending)| lending.loans().is_empty());

        match self.explain_empty_plan(&request.offers, now_s) {
            EmptyPlan::Limits if is_waiting => EmptyPlan::Waiting,
            EmptyPlan::NoBids if lends_alone => EmptyPlan::NoOtherLoans,
            reason => reason,
        }
    }

    /// The limits that keep our circle's most valuable cycle from being done within an epoch.
    pub fn slowing_limits(&self, request: &PlanRequest, leader: NodeKey, now_s: u64) -> Vec<Limit> {
        Diagnosis::new(self, request, leader, now_s).slowing_limits().unwrap_or_default()
    }

    /// Explains why these offers yield no cycle on our graph. The caller knows that they do not.
    pub fn explain_empty_plan(&self, offers: &BTreeMap<NodeKey, Summary>, now_s: u64) -> EmptyPlan {
        let market = Market::new(self, &self.network, offers, &BTreeSet::new(), NO_ENTROPY, now_s);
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
        // Find the bid that falls least short of what its cheapest cycle needs.
        let closest = (bidders.into_iter().take(BIDDERS_EXAMINED))
            .flat_map(|bidder| needed_bids(&market, bidder))
            .filter_map(|(arc, needed)| Some((bid_ppm(&market, arc)?, needed.ppm)))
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
