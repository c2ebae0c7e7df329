//! The members' offers on the graph, less the amounts used by the cycles planned so far.

use crate::group::CyclePlanner;
use crate::group::circle::Circle;
use crate::group::forecast::{self, Forecast};
use crate::group::lenders::Lenders;
use crate::group::network::Network;
use crate::group::rebates::RebateRoutes;
use crate::group::refusals::Refusals;
use crate::group::scoring::Scoring;
use crate::search::estimator::{Beliefs, Reporter};
use debal_protocol::cycles::limits::{DEBT_MSAT, PLAN_CYCLES};
use debal_protocol::cycles::{Cycle, CycleLimit, Scorer, Summary, Tiers, Urgency};
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// If a cycle is less likely than this to pass a channel, no further cycle of the plan uses that
/// channel: both would fail for the same reason.
const MIN_CHANCE_TO_REUSE: f64 = 0.9;
/// The random seed for a market whose cycles are never sent, so that their amounts need not vary.
pub(crate) const NO_ENTROPY: u64 = 0;

pub(crate) struct Member<'a> {
    pub(crate) key: NodeKey,
    pub(crate) summary: &'a Summary,
    /// The fees that the member may still pay in this plan.
    pub(crate) budget_msat: u64,
    /// The rebates that this plan's cycles owe the member.
    owed_msat: BTreeMap<NodeKey, u64>,
    /// The member's highest bid for any peer.
    pub(crate) top_bid_ppm: u32,
    /// The further cycles that the member accepts in this plan.
    cycles_left: usize,
    /// The probability that the member's offers hold.
    reliability: f64,
}

impl Member<'_> {
    /// How much more in rebates the member, as an opener, lets `debtor` owe it. With `None`, the
    /// same for all members together.
    pub(crate) fn credit_msat(&self, debtor: Option<&Self>) -> u64 {
        let Some(credit) = &self.summary.credit else { return 0 };
        let (limit_sat, owed_msat) = match debtor {
            Some(debtor) => {
                let limit_sat = credit.for_member_sat(debtor.key).min(debtor.debt_limit_sat());
                (limit_sat, self.owed_msat.get(&debtor.key).copied().unwrap_or(0))
            }
            None => (credit.total_sat, self.owed_msat.values().sum()),
        };
        limit_sat.saturating_mul(1_000).saturating_sub(owed_msat)
    }

    /// The most that the member may owe one opener: as much as it would let another member owe it,
    /// but at least `DEBT_MSAT`.
    pub(crate) fn debt_limit_sat(&self) -> u64 {
        let own_sat = self.summary.credit.as_ref().map_or(0, |own| own.per_member_sat);
        own_sat.max(DEBT_MSAT / 1_000)
    }

    /// The debt that `debtor` already has with the member, rounded up, plus that of this plan.
    pub(crate) fn claim_msat(&self, debtor: NodeKey) -> u64 {
        let published_sat = self.summary.credit.as_ref().and_then(|credit| {
            let (_, left_sat) = credit.reduced.iter().find(|(member, _)| *member == debtor)?;
            Some(credit.per_member_sat.saturating_sub(*left_sat))
        });
        let planned_msat = self.owed_msat.get(&debtor).copied().unwrap_or(0);
        published_sat.unwrap_or(0).saturating_mul(1_000).saturating_add(planned_msat)
    }
}

/// A member's offer for one peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offer {
    pub(crate) receive: Tiers,
    pub(crate) send: Tiers,
    /// Whether the member has marked its bids as urgent.
    pub(crate) is_urgent: bool,
    /// The arcs to the peer that the summary lists.
    arcs: Vec<u32>,
}

/// The state of planning, which each added cycle changes. Nodes and arcs are indices into
/// `network`, and `arc ^ 1` is the reverse direction of `arc`.
pub(crate) struct Market<'a> {
    pub(crate) network: &'a Network,
    pub(crate) beliefs: &'a Beliefs,
    pub(crate) refusals: &'a Refusals,
    pub(crate) now_s: u64,
    pub(crate) scorer: Scorer,
    /// Whether each node has an offer. Such a node is a party of every cycle that passes it.
    pub(crate) is_member: Vec<bool>,
    pub(crate) members: BTreeMap<u32, Member<'a>>,
    /// The offers, by member and peer.
    pub(crate) offers: BTreeMap<(u32, u32), Offer>,
    /// The arcs with a member at either end that cycles use: one per peer and direction.
    pub(crate) offered: BTreeSet<u32>,
    /// Whether searches value every bid of a member like its highest. A bid is capped by the cost
    /// of rebalancing without the group, so a low bid may belong to the need with the most to gain.
    /// If needs were ranked by their bids, more expensive ones would take its sources.
    pub(crate) lifts_bids: bool,
    /// The smallest amount that any member accepts.
    pub(crate) min_sat: u64,
    /// By arc: the limit that recent failures have set.
    pub(crate) limits_sat: BTreeMap<u32, u64>,
    ignores_limits: bool,
    /// By arc: the amount that the cycles planned so far send over it.
    held_sat: BTreeMap<u32, u64>,
    /// Arcs that no further cycle of this plan uses.
    pub(crate) banned: BTreeSet<u32>,
    pub(crate) lenders: Lenders,
    pub(crate) forecast: &'a Forecast,
    pub(crate) scoring: &'a Scoring,
    pub(crate) rebate_routes: RebateRoutes,
    /// The circles: sets of members that lend to each other. A cycle whose parties are all in one
    /// of these is not planned in this market, because each circle has a market of its own.
    pub(crate) circles: &'a [Circle<'a>],
    /// The most cycles of the plan, including those of earlier markets.
    pub(crate) max_cycles: usize,
    /// Varies the last digits of the cycles' amounts; see [`Self::odd_msat`].
    entropy: u64,
    pub(crate) cycles: Vec<Cycle>,
}

impl<'a> Market<'a> {
    pub(crate) fn new(
        planner: &'a CyclePlanner,
        network: &'a Network,
        summaries: &'a BTreeMap<NodeKey, Summary>,
        avoid: &BTreeSet<ChannelId>,
        entropy: u64,
        now_s: u64,
    ) -> Self {
        let CyclePlanner { beliefs, failures, refusals, scoring, .. } = planner;
        let avoided = avoid.iter().filter_map(|channel| network.forward_arc(channel.0));
        let limits = failures
            .limits_sat(now_s)
            .into_iter()
            .filter_map(|(side, sat)| Some((network.arc_index(side)?, sat)));

        let mut market = Self {
            network,
            beliefs,
            refusals,
            now_s,
            scorer: if beliefs.calibration().model_in_use { Scorer::Model } else { Scorer::Bounds },
            is_member: vec![false; network.graph.nodes()],
            members: BTreeMap::new(),
            offers: BTreeMap::new(),
            offered: BTreeSet::new(),
            lifts_bids: false,
            min_sat: 1,
            limits_sat: limits.collect(),
            ignores_limits: false,
            held_sat: BTreeMap::new(),
            banned: avoided
                .flat_map(|arc| [arc, arc ^ 1])
                .chain(planner.stuck_arcs(now_s))
                .collect(),
            lenders: Lenders::default(),
            forecast: &forecast::UNIFORM,
            scoring,
            rebate_routes: RebateRoutes::default(),
            circles: &[],
            max_cycles: PLAN_CYCLES,
            entropy,
            cycles: Vec::new(),
        };

        for (key, summary) in summaries {
            let mut tiers =
                summary.channels.iter().flat_map(|channel| [&channel.receive, &channel.send]);
            let takes_part = tiers.any(|tiers| tiers.total_sat() > 0);
            let Some(node) = network.node(*key) else { continue };
            if takes_part {
                market.admit(node, summary);
            } else if summary.channels.is_empty() {
                // Avoid a member that lists no channel at all: its node may reject forwards, which
                // the graph does not show (F14).
                market.ban_node(node);
            }
        }

        let lowest_minimum =
            market.members.values().map(|member| member.summary.min_amount_sat).min();
        market.min_sat = lowest_minimum.unwrap_or(1).clamp(1, u64::from(u32::MAX));
        market.update_offered();
        market
    }

    /// Adds a member and its offers.
    fn admit(&mut self, node: u32, summary: &'a Summary) {
        for channel in &summary.channels {
            let Some(arc) = self.network.leaving_by(channel.channel, node) else { continue };
            let offer = self.offers.entry((node, self.network.arc(arc).to)).or_default();
            offer.arcs.push(arc);
            if offer.receive.total_sat() == 0 && offer.send.total_sat() == 0 {
                offer.receive = channel.receive.clone();
                offer.send = channel.send.clone();
            }
        }

        let key = self.network.graph.key(node);
        let bids = summary.channels.iter().flat_map(|channel| channel.receive.iter());
        let member = Member {
            key,
            summary,
            budget_msat: summary.budget_sat.saturating_mul(1_000),
            owed_msat: BTreeMap::new(),
            cycles_left: CycleLimit::DEFAULT,
            top_bid_ppm: bids.map(|bid| bid.price_ppm).max().unwrap_or(0),
            // Even a member whose reports have no credibility keeps a reliability of 0.3.
            reliability: 0.3 + 0.7 * self.beliefs.credibility(Reporter::of(&key), self.now_s),
        };
        self.is_member[node as usize] = true;
        self.members.insert(node, member);
    }

    pub(crate) fn ban_node(&mut self, node: u32) {
        let arcs = self.network.graph.entering(node).iter();
        self.banned.extend(arcs.flat_map(|arc| [*arc, arc ^ 1]));
    }

    /// Lets only the offers limit the room of an arc from now on. This serves to explain a plan.
    pub(crate) fn ignore_limits(&mut self) {
        self.ignores_limits = true;
        self.min_sat = 1;
        self.update_offered();
    }

    pub(crate) fn is_between_members(&self, arc_index: u32) -> bool {
        let arc = self.network.arc(arc_index);
        self.is_member[arc.from as usize] && self.is_member[arc.to as usize]
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.cycles.len() >= self.max_cycles
    }

    /// Marks the offers that `urgency` lists as urgent, if they are the member's own.
    pub(crate) fn mark_urgent(&mut self, member: NodeKey, urgency: &Urgency) {
        let network = self.network;
        let Some(node) = network.node(member) else { return };
        for arc in urgency.channels().iter().filter_map(|id| network.leaving_by(*id, node)) {
            if let Some(offer) = self.offers.get_mut(&(node, network.arc(arc).to)) {
                offer.is_urgent = true;
            }
        }
    }

    pub(crate) fn limit_cycles(&mut self, member: NodeKey, max_cycles: usize) {
        let Some(node) = self.network.node(member) else { return };
        let Some(member) = self.members.get_mut(&node) else { return };
        member.cycles_left = member.cycles_left.min(max_cycles);
        if member.cycles_left == 0 {
            self.offers.retain(|(owner, _), _| *owner != node);
        }
    }

    /// Recomputes `offered`. Of parallel channels, it keeps the one with the most room in each
    /// direction.
    pub(crate) fn update_offered(&mut self) {
        let mut offered = BTreeSet::new();
        for ((_, peer), offer) in &self.offers {
            // With a non-member, both directions are offered, and a `flip` of 1 reverses the arcs.
            // Between two members, each direction comes from its sender's summary.
            let flips = if self.is_member[*peer as usize] { 0..1 } else { 0..2 };
            for flip in flips {
                let arcs = offer.arcs.iter().map(|arc| arc ^ flip);
                offered.extend(arcs.max_by_key(|arc| self.room_sat(*arc)));
            }
        }
        offered.retain(|arc| self.room_sat(*arc) >= self.min_sat);
        self.offered = offered;
    }

    /// The offers of an arc's sender and receiver, where they are members that have one.
    pub(crate) fn offers(&self, arc_index: u32) -> [Option<&Offer>; 2] {
        let arc = self.network.arc(arc_index);
        [(arc.from, arc.to), (arc.to, arc.from)]
            .map(|ends| self.is_member[ends.0 as usize].then(|| self.offers.get(&ends)).flatten())
    }

    /// The graph's capacity of an arc and of the parallel channels that either end has listed.
    pub(crate) fn parallel_capacity_sat(&self, arc_index: u32) -> u64 {
        let listed = self.offers(arc_index).into_iter().flatten().flat_map(|offer| &offer.arcs);
        // Clearing the lowest bit gives both directions of a channel the same index.
        let channels: BTreeSet<u32> = listed.chain([&arc_index]).map(|arc| arc & !1).collect();
        channels.iter().map(|arc| self.network.arc(*arc).capacity_sat).fold(0, u64::saturating_add)
    }

    /// The value of a member's bid in a route search.
    pub(crate) fn value_ppm(&self, node: u32, bid_ppm: u32) -> f64 {
        let member = self.members.get(&node).filter(|_| self.lifts_bids && bid_ppm > 0);
        member.map_or(bid_ppm, |member| member.top_bid_ppm).into()
    }

    /// The arcs with less usable capacity than in the graph.
    pub(crate) fn restricted(&self) -> impl Iterator<Item = u32> + '_ {
        let limited = self.banned.iter().chain(self.limits_sat.keys()).chain(self.held_sat.keys());
        limited.copied().chain(self.bystander_arcs())
    }

    pub(crate) fn held_sat(&self, arc_index: u32) -> u64 {
        self.held_sat.get(&arc_index).copied().unwrap_or(0)
    }

    /// The most that one plan can send over an arc, given its policy and its recent failures.
    fn usable_sat(&self, arc_index: u32) -> u64 {
        let arc = self.network.arc(arc_index);
        if self.ignores_limits {
            return arc.capacity_sat;
        }
        // A disabled direction is unusable, unless its sender lends on it: that lender can open the
        // cycle, and a first hop may be disabled (L8).
        if arc.policy.disabled && self.loans(arc_index)[0].is_none() {
            return 0;
        }
        // `max_htlc` also stands for the limit on the amount in flight, which no graph shows.
        let limit_sat = self.limits_sat.get(&arc_index).copied().unwrap_or(u64::MAX);
        (arc.policy.max_msat / 1_000).min(arc.capacity_sat).min(limit_sat)
    }

    /// The most that further cycles can send over an arc, by HTLC limits, offers and failures.
    pub(crate) fn room_sat(&self, arc_index: u32) -> u64 {
        let arc = self.network.arc(arc_index);
        let mut room_sat = self.usable_sat(arc_index);
        if room_sat == 0 || self.banned.contains(&arc_index) {
            return 0;
        }

        let offers @ [sender, receiver] = self.offers(arc_index);
        if offers.iter().flatten().any(|offer| offer.arcs.len() > 1) {
            // The offer covers all parallel channels, but an HTLC takes only one. So assume that
            // this one has its known balance, plus a quarter of the uncertain range.
            let bound = self.beliefs.bound(self.network.direction(arc_index), self.now_s);
            room_sat =
                room_sat.min(bound.low_sat + (bound.high_sat.saturating_sub(bound.low_sat)) / 4);
        }

        let offered_sat = |node: u32, tiers: Option<&Tiers>| {
            if self.is_member[node as usize] { tiers.map_or(0, Tiers::total_sat) } else { u64::MAX }
        };
        let sent_sat = offered_sat(arc.from, sender.map(|offer| &offer.send));
        let received_sat = offered_sat(arc.to, receiver.map(|offer| &offer.receive));
        let free_sat = room_sat.saturating_sub(self.held_sat(arc_index));
        free_sat.min(sent_sat).min(received_sat).min(self.bystander_room_sat(arc_index))
    }

    /// The probability that an arc carries `sat` besides the cycles planned so far.
    pub(crate) fn chance(&self, arc_index: u32, sat: u64) -> f64 {
        let arc = self.network.arc(arc_index);
        let member_ends = [arc.from, arc.to].into_iter().filter_map(|node| self.members.get(&node));
        member_ends.map(|member| member.reliability).reduce(f64::max).unwrap_or_else(|| {
            self.beliefs.chance(
                self.network.direction(arc_index),
                sat + self.held_sat(arc_index),
                self.now_s,
            )
        })
    }

    /// A number below 1,000 that differs between the cycles of a plan, and between plans.
    pub(crate) fn odd_msat(&self) -> u64 {
        // This is a multiplicative hash, so that similar entropies give unrelated numbers.
        let mixed = (self.entropy ^ self.entropy >> 31).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        (mixed + 7 * self.cycles.len() as u64) % 1_000
    }

    /// Adds a cycle to the plan; `arcs` are its hops.
    pub(crate) fn add(&mut self, arcs: &[u32], cycle: Cycle) {
        for (arc_index, hop) in arcs.iter().zip(&cycle.hops) {
            let arc = self.network.arc(*arc_index);
            let sat = hop.amount_msat.div_ceil(1_000);
            if self.chance(*arc_index, sat) < MIN_CHANCE_TO_REUSE {
                self.banned.insert(*arc_index);
            }
            *self.held_sat.entry(*arc_index).or_default() += sat;
            if let Some(offer) = self.offers.get_mut(&(arc.from, arc.to)) {
                offer.send.take(hop.amount_msat);
            }
            if let Some(offer) = self.offers.get_mut(&(arc.to, arc.from)) {
                offer.receive.take(hop.amount_msat);
            }
            if let Some(loan) = self.lenders.loans.get_mut(&(arc.from, arc.to)) {
                loan.sent(hop.amount_msat);
            }
            if let Some(loan) = self.lenders.loans.get_mut(&(arc.to, arc.from)) {
                loan.received(hop.amount_msat);
            }
        }

        let network = self.network;
        let sender = |hop: u8| network.arc(arcs[usize::from(hop)]).from;
        for party in &cycle.parties {
            if let Some(member) = self.members.get_mut(&sender(party.hop)) {
                let cost_msat = party.share_msat.saturating_sub(party.price_msat);
                member.budget_msat = member.budget_msat.saturating_sub(cost_msat);
                let cycles_left = member.cycles_left.saturating_sub(1);
                self.limit_cycles(party.node, cycles_left);
            }
            if let Some(opener) = self.members.get_mut(&sender(0)) {
                *opener.owed_msat.entry(party.node).or_default() += cycle.rebate_msat(party);
            }
        }
        self.cycles.push(cycle);
    }
}
