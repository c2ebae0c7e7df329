//! The market scenario, in which the members make fixed offers, and the leader draws cycles at
//! random instead of planning them.
//!
//! Each member has three peers that are not members: one that it wants to receive from, one that it
//! would send to, and one that it offers nothing for.

use super::liars::Cheat;
use super::loans::trusting_members;
use super::world::{World, index, key};
use crate::streams::happens;
use debal_protocol::cycles::participant::{CheckedRoutes, Terms};
use debal_protocol::cycles::{
    Cycle, Hop, Offer, Offers, OwnCycle, Party, Plan, PlanRequest, Scorer, Summary, Tier,
};
use debal_types::{ChannelId, NodeKey};
use rand::RngExt;
use rand::seq::SliceRandom;
use std::cmp::Reverse;

pub(super) const BID_PPM: u32 = 300;
pub(super) const ASK_PPM: u32 = 40;
const OFFER_SAT: u64 = 2_000_000;
/// The chance, for each route, that the opener's graph differs from the leader's.
const OUTDATED_GRAPH_PER_MILLE: u32 = 20;
/// The chance that a cycle consists of loans, under the goal `balance`.
const LOAN_PER_MILLE: u32 = 600;
/// The chance that an unfair cycle pays high fees to non-members.
const HIGH_FEES_PER_MILLE: u32 = 500;
/// The chance that an unfair cycle pays its victim no price.
const NO_PRICE_PER_MILLE: u32 = 300;

/// Which of a member's three channels is meant. The value is the last digit of the channel's id.
#[derive(Clone, Copy)]
pub(super) enum Side {
    In = 1,
    Out = 2,
    Other = 3,
}

pub(super) const fn channel(member: usize, side: Side) -> ChannelId {
    ChannelId(10 * member as u64 + side as u64)
}

pub(super) fn peer(channel: ChannelId) -> NodeKey {
    NodeKey([100 + u8::try_from(channel.0).unwrap_or(0); 33])
}

fn top_bid_ppm(summary: &Summary) -> u32 {
    let bids = summary.channels.iter().flat_map(|channel| channel.receive.iter());
    bids.map(|tier| tier.price_ppm).fold(BID_PPM, u32::max)
}

impl World {
    /// A member's offers, or `None` once the members have stopped making them.
    pub(super) fn market_terms(&self, member: usize) -> Option<Terms> {
        if !self.is_market_open() {
            return None;
        }

        let mut offers = Offers { made_ms: self.clock_ms(member), ..Offers::default() };
        let bid_ppm = if self.outbids(member) { 10 * BID_PPM } else { BID_PPM };
        for (side, ppm) in [(Side::In, bid_ppm), (Side::Out, ASK_PPM)] {
            let mut offer = Offer {
                channels: vec![channel(member, side)],
                local_sat: self.local_sat(member, side),
                ..Offer::default()
            };
            let tiers = if matches!(side, Side::In) { &mut offer.receive } else { &mut offer.send };
            let is_wanted = true;
            *tiers = [Tier::new(OFFER_SAT, ppm, is_wanted)].into_iter().collect();
            offers.peers.insert(peer(channel(member, side)), offer);
        }

        Some(Terms {
            offers,
            lending: self.loans.as_ref().map(|loans| loans.limits(member)),
            urgent: self.outbids(member).then_some(channel(member, Side::In)).into_iter().collect(),
            ..Terms::default()
        })
    }

    /// Draws one to three cycles for a plan. A dishonest leader may add duplicates, and a copy of a
    /// customer's payment.
    pub(super) fn draw_cycles(&mut self, leader: usize, request: &PlanRequest) -> Vec<Cycle> {
        let mut cycles = Vec::new();
        for _ in 0..self.rng.random_range(1..4) {
            let is_unfair = self.cheats(leader, Cheat::LEADER);
            let cycle = self.draw_cycle(leader, request, is_unfair);
            // A dishonest leader repeats the cycle under another id, to get two rebates for one
            // forward.
            let duplicate = cycle.clone().filter(|_| self.cheats(leader, Cheat::LEADER)).map(
                |mut duplicate| {
                    duplicate.probability_ppm += 1;
                    duplicate
                },
            );
            cycles.extend(cycle.into_iter().chain(duplicate));
        }
        if self.cheats(leader, Cheat::COPIER) {
            cycles.extend(self.copy_customer(leader));
        }
        cycles
    }

    /// A cycle through some of the members. An unfair cycle overcharges or underpays one of them,
    /// and takes loans whether or not they trust each other.
    fn draw_cycle(
        &mut self,
        leader: usize,
        request: &PlanRequest,
        is_unfair: bool,
    ) -> Option<Cycle> {
        let mut members: Vec<usize> = request.offers.keys().copied().filter_map(index).collect();
        members.shuffle(&mut self.rng);
        let is_loan = self.loans.is_some() && happens(&mut self.rng, LOAN_PER_MILLE);
        if is_loan && !is_unfair {
            members = trusting_members(request, leader, &members);
        }
        let ask_ppm = if is_loan { 0 } else { u64::from(ASK_PPM) };

        // As in a real plan, the highest bid is served first.
        members.sort_by_key(|member| Reverse(top_bid_ppm(&request.offers[&key(*member)])));
        let can_open = |member: &usize| request.offers[&key(*member)].credit.is_some();
        let opener = members.iter().position(can_open).filter(|_| members.len() >= 2)?;
        members.swap(0, opener);
        members.truncate(self.rng.random_range(2..=members.len()));

        let amount_msat = self.rng.random_range(100_000_000..600_000_000);
        let has_high_fees = is_unfair && happens(&mut self.rng, HIGH_FEES_PER_MILLE);
        let (hops, external_msat) =
            self.draw_hops(request, &members, amount_msat, has_high_fees)?;

        // A party sends the first of its three hops. Unless it lends, it gets just over its ask.
        let party = |(position, member): (usize, &usize)| {
            let hop = 3 * position;
            let price_msat = hops[hop].amount_msat * ask_ppm / 1_000_000 + u64::from(!is_loan);
            Party::new(key(*member), u8::try_from(hop).unwrap_or(0), price_msat, 0)
        };
        let mut parties: Vec<Party> = members.iter().enumerate().map(party).collect();

        let count = parties.len() as u64;
        let victim = self.rng.random_range(0..parties.len());
        if is_unfair && happens(&mut self.rng, NO_PRICE_PER_MILLE) {
            parties[victim].price_msat = 0;
        }

        // An unfair leader without high fees puts the whole cost on the victim.
        let cost_msat = external_msat + parties.iter().map(|party| party.price_msat).sum::<u64>();
        let each_msat = if is_unfair && !has_high_fees { 0 } else { cost_msat / count };
        parties.iter_mut().for_each(|party| party.share_msat = each_msat);
        parties[victim].share_msat += cost_msat - each_msat * count;

        let probability_ppm = 500_000;
        let cycle = Cycle::new(hops, parties, probability_ppm, Scorer::Bounds);
        self.count(if cycle.is_ok() { "cycle planned" } else { "cycle not drawn" });
        cycle.ok()
    }

    /// Draws a route with three hops for each member, whose last hop delivers `msat`. Also returns
    /// the fees that non-members earn.
    fn draw_hops(
        &mut self,
        request: &PlanRequest,
        members: &[usize],
        mut msat: u64,
        has_high_fees: bool,
    ) -> Option<(Vec<Hop>, u64)> {
        let fee_factor = if has_high_fees { 8 } else { 1 };
        let mut hops = Vec::new();
        let mut external_msat = 0;

        // From the last hop back: into a member, between two non-members, out of the member before.
        for (position, member) in members.iter().enumerate().rev() {
            let next = members[(position + 1) % members.len()];
            let between = ChannelId(1_000 + position as u64);
            for id in [channel(next, Side::In), between, channel(*member, Side::Out)] {
                let cltv_delta = 40 * (u32::try_from(hops.len()).ok()? + 1);
                let member_sends = id == channel(*member, Side::Out);
                // The amount that a member sends must end in its tag, the three digits by which it
                // recognises cycles, so the amount is raised until it does.
                if let Some(tag) = request.offers[&key(*member)].tag().filter(|_| member_sends) {
                    external_msat += tag.shortfall_msat(msat);
                    msat += tag.shortfall_msat(msat);
                }
                hops.push(Hop::new(id, msat, cltv_delta));

                let ppm = if member_sends {
                    self.rng.random_range(100..2_500)
                } else {
                    fee_factor * self.rng.random_range(0..80)
                };
                let fee_msat = msat * ppm / 1_000_000;
                external_msat += if member_sends { 0 } else { fee_msat };
                msat += fee_msat;
            }
        }

        hops.reverse();
        Some((hops, external_msat))
    }

    /// Stands in for the check of the routes that `member` is to open in a plan. A few are refused
    /// at random, and each of the others gets a new payment hash.
    pub(super) fn drawn_routes(&mut self, member: usize, plan: &Plan) -> CheckedRoutes {
        let mut routes = CheckedRoutes::default();
        let opened = plan.identified().filter(|(_, cycle)| cycle.parties[0].node == key(member));
        for (id, cycle) in opened {
            if happens(&mut self.rng, OUTDATED_GRAPH_PER_MILLE) {
                routes.refused.push(cycle.hops[1].channel);
                continue;
            }

            // Of each party's three hops, the first leads to its peer, the second to the next
            // party's peer, and the third to that party.
            let receiver = |(position, hop): (usize, &Hop)| match position % 3 {
                0 => peer(hop.channel),
                1 => peer(cycle.hops[position + 1].channel),
                _ => cycle.parties[(position / 3 + 1) % cycle.parties.len()].node,
            };
            let nodes = cycle.hops.iter().enumerate().map(receiver).collect();
            routes.own.insert(id, OwnCycle::new(nodes, self.rng.random()));
        }
        routes
    }
}
