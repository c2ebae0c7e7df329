//! Estimates that explain a plan to a member's operator: how likely each hop is to succeed, and how
//! much the member would have to bid for a cycle to refill each of its channels.

use crate::group::CyclePlanner;
use crate::group::diagnosis::Diagnosis;
use crate::group::market::{Market, NO_ENTROPY};
use crate::group::network::fee_ppm;
use crate::group::score::search::risk_steps;
use debal_protocol::cycles::{Cycle, PlanRequest, Summary, Tiers};
use debal_types::{ChannelId, NodeKey};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

/// The cheapest route from this member to a node.
#[derive(Clone, Copy, Default)]
struct Reached {
    /// Fees and asks.
    cost_ppm: f64,
    /// The bids of the other members on the route, which bear a part of the cost.
    bids_ppm: f64,
    /// Whether the route has passed a node that is no party.
    passes_others: bool,
    /// The first such node that is a member of the group.
    bystander: Option<u32>,
}

/// The cheapest cycle into one of a member's channels.
#[derive(Clone, Copy)]
pub(crate) struct NeededBid {
    /// The bid that pays for the cycle.
    pub(crate) ppm: u32,
    /// Whether the cycle passes a node that is no party.
    pub(crate) passes_others: bool,
    pub(crate) bystander: Option<u32>,
}

fn first_price_ppm(tiers: &Tiers) -> f64 {
    tiers.iter().next().map_or(0.0, |tier| tier.price_ppm.into())
}

/// The ask or the fee of an arc; `None` if no plan would use it.
fn cost_ppm(market: &Market<'_>, index: u32) -> Option<f64> {
    let arc = market.network.arc(index);
    let is_usable = if market.is_member[arc.from as usize] || market.is_member[arc.to as usize] {
        market.offered.contains(&index)
    } else {
        risk_steps(market, index).next().is_some()
    };
    let [sender, _] = market.offers(index);
    is_usable.then(|| sender.map_or_else(|| fee_ppm(arc), |offer| first_price_ppm(&offer.send)))
}

/// The cheapest route from `start` to each node, by Dijkstra's algorithm.
fn cheapest_routes(market: &Market<'_>, start: u32) -> Vec<Option<Reached>> {
    let mut reached = vec![None::<Reached>; market.network.graph.nodes()];
    reached[start as usize] = Some(Reached::default());

    // Floats that are not negative sort like their bits, which the heap can compare.
    let mut queue = BinaryHeap::from([Reverse((0_u64, start))]);
    while let Some(Reverse((bits, node))) = queue.pop() {
        let is_current = |here: &Reached| here.cost_ppm.to_bits() == bits;
        let Some(here) = reached[node as usize].filter(is_current) else { continue };
        for link in &market.network.leaving[node as usize] {
            let known_ppm = reached[link.other as usize].map_or(f64::INFINITY, |far| far.cost_ppm);
            if known_ppm <= here.cost_ppm {
                continue;
            }

            let cost = cost_ppm(market, link.arc).map(|ppm| here.cost_ppm + ppm);
            let Some(cost_ppm) = cost.filter(|ppm| *ppm < known_ppm) else { continue };
            let [_, receiver] = market.offers(link.arc);
            let bid_ppm = receiver.map_or(0.0, |offer| first_price_ppm(&offer.receive));
            reached[link.other as usize] = Some(Reached {
                cost_ppm,
                bids_ppm: here.bids_ppm + bid_ppm,
                passes_others: here.passes_others || !market.is_member[link.other as usize],
                bystander: here.bystander.or(market.is_bystander(link.other).then_some(link.other)),
            });
            queue.push(Reverse((cost_ppm.to_bits(), link.other)));
        }
    }
    reached
}

/// The bid that each arc into `member` needs for its cheapest cycle.
pub(crate) fn needed_bids(market: &Market<'_>, member: u32) -> BTreeMap<u32, NeededBid> {
    let reached = cheapest_routes(market, member);
    let needed = |index: &u32| {
        let arc = market.network.arc(*index);
        let route = reached[arc.from as usize].filter(|_| arc.to == member)?;
        let ppm = route.cost_ppm + cost_ppm(market, *index)? - route.bids_ppm;
        let Reached { passes_others, bystander, .. } = route;
        Some((*index, NeededBid { ppm: ppm.max(0.0).ceil() as u32, passes_others, bystander }))
    };
    market.offered.iter().filter_map(needed).collect()
}

impl CyclePlanner {
    /// For each of our channels that can receive: about the bid, in ppm, that its cheapest cycle
    /// needs, given the other members' `offers`. A channel without any cycle is left out.
    pub(crate) fn needed_bids_ppm(
        &self,
        offers: &BTreeMap<NodeKey, Summary>,
        now_s: u64,
    ) -> BTreeMap<ChannelId, u32> {
        let market = Market::new(self, &self.network, offers, &BTreeSet::new(), NO_ENTROPY, now_s);
        let me = self.network.node(self.me).filter(|node| market.is_member[*node as usize]);
        let Some(me) = me else { return BTreeMap::new() };
        let needed = needed_bids(&market, me).into_iter();
        needed.map(|(arc, needed)| (ChannelId(self.network.arc(arc).id), needed.ppm)).collect()
    }

    /// Like [`Self::needed_bids_ppm`], but from all the inputs of `leader`'s plan, including loans.
    /// If we lend, and a channel can be refilled through the members that lend with us, that route
    /// sets its price.
    pub fn needed_bids_in(
        &self,
        request: &PlanRequest,
        leader: NodeKey,
        now_s: u64,
    ) -> BTreeMap<ChannelId, u32> {
        let mut needed_ppm = self.needed_bids_ppm(&request.offers, now_s);
        needed_ppm.extend(Diagnosis::new(self, request, leader, now_s).needed_bids_ppm());
        needed_ppm
    }

    /// Our own estimate that each hop carries its amount, in ppm. A hop that a party has offered
    /// needs none. Empty if our graph lacks the route.
    pub fn hop_probabilities_ppm(&self, cycle: &Cycle, now_s: u64) -> Vec<Option<u32>> {
        let is_party = |node: u32| cycle.party(self.network.graph.key(node)).is_some();
        let estimate = |(index, hop): (u32, &debal_protocol::cycles::Hop)| {
            let arc = self.network.arc(index);
            if is_party(arc.from) || is_party(arc.to) {
                return None;
            }
            let sat = hop.amount_msat.div_ceil(1_000);
            Some((self.beliefs.chance(self.network.direction(index), sat, now_s) * 1e6) as u32)
        };
        self.arcs(cycle).unwrap_or_default().into_iter().zip(&cycle.hops).map(estimate).collect()
    }
}
