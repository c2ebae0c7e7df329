//! Finds out why cycles of loans do not rebalance a lender's channels, or do so only slowly.
//!
//! The results only serve as explanations for the operator, except for `needed_bids_ppm`. That
//! tells our node when to bid a higher price for a smaller amount (L2).
//!
//! A circle is a set of members that trust and lend to each other. A bystander is a member that a
//! route passes without making it a party.

use crate::group::CyclePlanner;
use crate::group::circle::{self, Circle};
use crate::group::circulation::Circulation;
use crate::group::cut::CycleFlow;
use crate::group::empty::{EmptyPlan, hop_limit};
use crate::group::explain::needed_bids;
use crate::group::forecast::Forecast;
use crate::group::limit::{Limit, LimitKind};
use crate::group::market::{Market, NO_ENTROPY};
use crate::group::price;
use crate::group::relax::Relaxation;
use crate::group::score::loans::LoanArcs;
use debal_protocol::cycles::lending::{Lending, Loan};
use debal_protocol::cycles::limits::ROUNDS;
use debal_protocol::cycles::private::is_private_name;
use debal_protocol::cycles::{PlanRequest, Summary};
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A network is balanced if each channel is within this many percentage points of half.
const BALANCED_POINTS: u64 = 10;
/// The most routes and requesters that are examined. Each route costs a copy of the graph, and each
/// requester a search of it.
const MAX_EXAMINED: usize = 4;

/// One lender's view of an epoch's first plan.
pub(crate) struct Diagnosis<'a> {
    planner: &'a CyclePlanner,
    request: &'a PlanRequest,
    leader: NodeKey,
    /// The circles that the leader forms, as far as they include our node.
    circles: Vec<Circle<'a>>,
    /// Our own forecast of demand. It equals the leader's if both have the same counts of forwards
    /// and the same settings.
    forecast: Rc<Forecast>,
    now_s: u64,
}

/// Whether a search for helpful cycles respects the members' bands: the ranges of balance within
/// which they lend.
#[derive(Clone, Copy)]
enum Bands {
    Kept,
    Lifted,
}

fn is_near_half(loan: &Loan) -> bool {
    let distance_sat = loan.local_sat.abs_diff(loan.capacity_sat / 2);
    distance_sat <= loan.capacity_sat / 100 * BALANCED_POINTS
}

impl<'a> Diagnosis<'a> {
    pub(crate) fn new(
        planner: &'a CyclePlanner,
        request: &'a PlanRequest,
        leader: NodeKey,
        now_s: u64,
    ) -> Self {
        let mut circles = Circle::all(&request.lending, leader, &planner.network);
        circles.retain(|circle| circle.members.contains_key(&planner.me));
        Self {
            planner,
            request,
            leader,
            circles,
            forecast: planner.forecast(request).into(),
            now_s,
        }
    }

    fn market<'m>(
        &'m self,
        circle: &Circle<'_>,
        offers: &'m BTreeMap<NodeKey, Summary>,
    ) -> Market<'m> {
        let network = &self.planner.network;
        let mut market =
            Market::new(self.planner, network, offers, &BTreeSet::new(), NO_ENTROPY, self.now_s);
        market.forecast = &self.forecast;
        market.follow_lenders(self.request);
        market.lend_within(circle);
        market
    }

    /// The cycles that a circle would want if nothing limited them. Those that gain enough to
    /// justify their HTLCs come first, and among them those that pass our node.
    fn ideal_cycles(&self, circle: &Circle<'_>) -> Result<Vec<CycleFlow>, EmptyPlan> {
        let offers = circle.offers(&self.request.offers);
        let mut market = self.market(circle, &offers);
        market.ignore_limits();

        let circulation = Circulation::solve(&market, &LoanArcs::new(&market).by_worth());
        if let Some(reason) = hop_limit(&circulation) {
            return Err(reason);
        }

        let me = self.planner.network.node(self.planner.me);
        let is_ours = |arc: &u32| Some(self.planner.network.arc(*arc).from) == me;
        let mut cycles = circulation.worthwhile_cycles(&market);
        cycles.sort_by_cached_key(|cycle| {
            (price::min_sat(&market, cycle).is_none(), !cycle.arcs.iter().any(is_ours))
        });
        cycles.truncate(MAX_EXAMINED);
        Ok(cycles)
    }

    /// The reason that none of the cycles that `circle` would want was planned; `None` if it wants
    /// none.
    fn blocked(&self, circle: &Circle<'_>) -> Option<EmptyPlan> {
        let cycles = match self.ideal_cycles(circle) {
            Ok(cycles) => cycles,
            Err(reason) => return Some(reason),
        };
        let offers = circle.offers(&self.request.offers);
        let market = self.market(circle, &offers);
        let cycles: Vec<_> = cycles
            .iter()
            .filter_map(|cycle| Some((cycle, price::min_sat(&market, cycle)?)))
            .collect();

        let limits = cycles.iter().find_map(|(cycle, min_sat)| {
            let relaxation = Relaxation::new(self.planner, self.request, circle, cycle, self.now_s);
            relaxation.binding_limits(*min_sat).filter(|limits| !limits.is_empty())
        });
        limits.map(EmptyPlan::Blocked).or((!cycles.is_empty()).then_some(EmptyPlan::Missed))
    }

    /// The limits that prevent our most valuable cycle from being completed in the rounds of one
    /// epoch.
    pub(crate) fn slowing_limits(&self) -> Option<Vec<Limit>> {
        let circle = self.circles.first()?;
        let cycle = self.ideal_cycles(circle).ok()?.into_iter().next()?;
        let summaries = circle.members.keys().filter_map(|member| self.request.offers.get(member));
        let max_sat = summaries.map(|summary| summary.max_amount_sat).fold(cycle.sat, u64::min);

        let relaxation = Relaxation::new(self.planner, self.request, circle, &cycle, self.now_s);
        relaxation.binding_limits(max_sat / u64::from(ROUNDS))
    }

    /// Finds a lender that blocks a helpful cycle, because it does not trust another party or the
    /// leader.
    fn missing_trust(&self) -> Option<Limit> {
        let lending = &self.request.lending;
        let network = &self.planner.network;
        let completed = circle::completed(lending, network);

        self.ideal_cycles(&Circle::of(&completed)).ok()?.iter().find_map(|cycle| {
            let parties = || cycle.arcs.iter().map(|arc| network.sender(*arc));
            parties().find_map(|member| {
                let own = lending.get(&member)?;
                let mut others = parties().chain([self.leader]).filter(|other| *other != member);
                let other = others.find(|other| !own.trusts(*other))?;
                Some(Limit { member, kind: LimitKind::Trust { other } })
            })
        })
    }

    /// The reason that no member's bid pays for a route through nodes outside `circle`.
    fn unpaid_route(&self, circle: &Circle<'_>) -> Option<EmptyPlan> {
        let offers = circle.offers(&self.request.offers);
        let mut market = self.market(circle, &offers);
        let mut requesters: Vec<NodeKey> = circle.members.keys().copied().collect();
        requesters.retain(|member| self.request.participation.contains_key(member));
        requesters.sort_by_key(|member| *member != self.planner.me);
        requesters.truncate(MAX_EXAMINED);

        let reason = |market: &Market<'_>| {
            requesters.iter().find_map(|member| unpaid_request(market, *member))
        };
        reason(&market).or_else(|| market.admit_bystanders().then(|| reason(&market))?)
    }

    /// The members outside `circle` whose loans would close a cycle, and that cycle's other limits.
    fn unpaid_bystanders(&self, circle: &Circle<'_>, bands: Bands) -> Option<EmptyPlan> {
        let network = &self.planner.network;
        let request = circle::with_bystanders(self.request, circle, network)?;
        let lending = match bands {
            Bands::Kept => request.lending.clone(),
            Bands::Lifted => circle::unbounded(&Circle::of(&request.lending), network),
        };
        let group = Circle::of(&lending);
        let diagnosis = Diagnosis {
            request: &request,
            circles: Vec::new(),
            forecast: Rc::clone(&self.forecast),
            ..*self
        };
        let is_outside = |member: &NodeKey| !circle.members.contains_key(member);

        diagnosis.ideal_cycles(&group).ok()?.iter().find_map(|cycle| {
            let bystanders = cycle.arcs.iter().map(|arc| network.sender(*arc)).filter(is_outside);
            let kind = LimitKind::UnpaidBystander;
            let mut limits: Vec<Limit> = bystanders.map(|member| Limit { member, kind }).collect();
            if limits.is_empty() {
                return None;
            }

            let min_sat = 1;
            let relaxation = Relaxation::new(self.planner, &request, &group, cycle, self.now_s);
            limits.extend(relaxation.binding_limits(min_sat)?);
            Some(EmptyPlan::Blocked(limits))
        })
    }

    /// The bid that each of our channels needs for its cheapest cycle in a circle.
    pub(crate) fn needed_bids_ppm(&self) -> BTreeMap<ChannelId, u32> {
        let mut needed_ppm = BTreeMap::new();
        let network = &self.planner.network;
        let Some((circle, me)) = self.circles.first().zip(network.node(self.planner.me)) else {
            return needed_ppm;
        };

        let offers = circle.offers(&self.request.offers);
        let mut market = self.market(circle, &offers);
        let direct = needed_bids(&market, me);
        let through_bystanders = market.admit_bystanders().then(|| needed_bids(&market, me));
        // The direct routes come last, so that they replace those through bystanders.
        for (arc, needed) in through_bystanders.into_iter().flatten().chain(direct) {
            needed_ppm.insert(ChannelId(network.arc(arc).id), needed.ppm);
        }
        needed_ppm
    }

    /// A channel between two members of a circle on which neither lends.
    fn unlent_channel(&self, circle: &Circle<'_>) -> Option<ChannelId> {
        let network = &self.planner.network;
        let peers = circle::peers(circle.members.iter().map(|(key, own)| (*key, *own)), network);
        circle.members.keys().find_map(|member| {
            let mut entering = network.graph.entering(network.node(*member)?).iter();
            let unlent = entering.find(|arc| {
                let peer = network.sender(**arc);
                circle.members.contains_key(&peer) && !peers.contains(&(*member, peer))
            });
            Some(ChannelId(network.arc(*unlent?).id))
        })
    }

    /// A public channel that our graph lacks, although two members of a circle lend on it.
    fn unknown_channel(&self, circle: &Circle<'_>) -> Option<ChannelId> {
        let is_unknown = |channel: &ChannelId| {
            !is_private_name(*channel) && self.planner.network.forward_arc(channel.0).is_none()
        };
        let loans = circle.members.values().flat_map(|lending| lending.loans());

        // A channel that appears a second time has a loan at both ends.
        let mut seen = BTreeSet::new();
        loans.map(|loan| loan.channel).filter(is_unknown).find(|channel| !seen.insert(*channel))
    }

    /// The reason for the empty plan; `None` if loans have nothing to do with it.
    pub(crate) fn reason(&self) -> Option<EmptyPlan> {
        let me = self.planner.me;
        let own = self.request.lending.get(&me)?;
        let lenders = self.request.lending.iter();
        let partners: Vec<&Lending> = lenders
            .filter(|(member, _)| **member == me || own.trusts(**member))
            .map(|(_, lending)| lending)
            .collect();
        let loans = || partners.iter().flat_map(|lending| lending.loans());
        if self.request.lending.len() < 2 || loans().next().is_none() {
            return None;
        }
        if !partners.iter().any(|lending| lending.has_request()) {
            return Some(EmptyPlan::NoRequest);
        }

        if let Some(reason) = self.circles.iter().find_map(|circle| self.blocked(circle)) {
            return Some(reason);
        }
        if let Some(limit) = self.missing_trust() {
            return Some(EmptyPlan::Blocked(vec![limit]));
        }
        let mut requests = self.request.participation.values().flat_map(|own| own.requests());
        if loans().all(is_near_half) && requests.all(|open| open.target_sat.is_none()) {
            return Some(EmptyPlan::Balanced);
        }

        let circle = self.circles.first()?;
        if let Some(channel) = self.unknown_channel(circle) {
            return Some(EmptyPlan::UnknownChannel { channel });
        }

        let beyond_bands = || {
            let unbounded = circle::unbounded(circle, &self.planner.network);
            self.blocked(&Circle::of(&unbounded))
        };
        let below_price = || self.ideal_cycles(circle).ok()?.first().map(|_| EmptyPlan::BelowPrice);
        let unlent = || Some(EmptyPlan::Unlent { channel: self.unlent_channel(circle)? });
        let reason = (self.unpaid_route(circle))
            .or_else(|| self.unpaid_bystanders(circle, Bands::Kept))
            .or_else(below_price)
            .or_else(beyond_bands)
            .or_else(unlent)
            .or_else(|| self.unpaid_bystanders(circle, Bands::Lifted));
        Some(reason.unwrap_or(EmptyPlan::NoImprovement))
    }
}

/// The reason that the cheapest paid route for one of a member's requests was not planned.
fn unpaid_request(market: &Market<'_>, member: NodeKey) -> Option<EmptyPlan> {
    let network = market.network;
    let needed = needed_bids(market, network.node(member)?).into_iter();
    let paid = needed.filter(|(arc, route)| route.passes_others && market.request(*arc).is_some());
    let (arc, route) = paid.min_by_key(|(_, route)| route.ppm)?;

    let request = market.request(arc)?;
    if let Some(bystander) = route.bystander.filter(|_| !request.is_overdue) {
        let member = network.graph.key(bystander);
        return Some(EmptyPlan::Blocked(vec![Limit { member, kind: LimitKind::Bystander }]));
    }

    let [_, receiver] = market.offers(arc);
    let bid_ppm = receiver?.receive.iter().next().map_or(0, |tier| tier.price_ppm);
    let kind = LimitKind::Bid { channel: request.channel, bid_ppm, needed_ppm: route.ppm };
    (route.ppm > bid_ppm).then(|| EmptyPlan::Blocked(vec![Limit { member, kind }]))
}
