//! The leader's plan: from balance summaries to cycles, with the proof of how good they are.
//!
//! It must give the same cycles for the same summaries on every machine, and never a hop
//! that a summary did not offer.

mod published;

use crate::circulation::{
    CertificateError, Claim, ClaimError, ClaimedCycle, ResidualArc, check_claim, claimed_value,
    dual_bound, solve, split_fees,
};
use crate::cycles::{Caps, Disjoint, Shape, plan_shaped};
use crate::v1::market::PRICE_RULE;
use debal_protocol::config;
use debal_protocol::effect::PlanRequest;
use debal_protocol::limits::{CYCLE_HOPS_MAX, PLAN_FEES_MSAT};
use debal_protocol::market::PriceRule;
use debal_protocol::plan::{CyclePlan, Hop, LeaderPlan, Plan};
use debal_protocol::summary::Summary;
use debal_protocol::{Bounded, Msat, NodeId, Planner};
use published::{Candidate, Published};
use std::collections::BTreeMap;

/// How many arcs the search for more short cycles may look at: well under a second.
const EFFORT: u64 = 20_000_000;

/// The planner of an agent: [`plan_among`], [`plan_check`] and [`PRICE_RULE`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CirculationPlanner {
    /// Limits of its plans.
    pub limits: PlanLimits,
    /// What it assumes of the members' caps.
    pub members: MemberCaps,
}

impl Planner for CirculationPlanner {
    fn plan(&self, request: &PlanRequest) -> LeaderPlan {
        let max_hops_in_all = self.limits.max_hops_in_all.min(request.hops_max);
        let limits = PlanLimits { max_hops_in_all, ..self.limits };
        plan_among(&request.summaries, &limits, &self.members, &request.cooling)
    }

    fn check(&self, summaries: &[(NodeId, Summary)], plan: &Plan) -> Result<(), &'static str> {
        plan_check(summaries, plan)
    }

    fn price_rule(&self) -> PriceRule {
        PRICE_RULE
    }
}

/// Limits of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlanLimits {
    /// Most hops of a cycle.
    pub max_hops: u32,
    /// Smallest amount of a cycle.
    pub min_amount_msat: u64,
    /// Most cycles.
    pub max_cycles: usize,
    /// Most hops of all cycles together.
    pub max_hops_in_all: usize,
}

impl Default for PlanLimits {
    fn default() -> Self {
        Self {
            max_hops: 6,
            min_amount_msat: 1_000_000,
            max_cycles: 48,
            max_hops_in_all: usize::MAX,
        }
    }
}

/// Plans cycles from the freshest summaries of all members: exact maximum-value circulation over
/// the arcs both ends offer, cut into short cycles, and more short cycles where that left a gain.
/// Best first; empty if nothing is worth moving.
/// With them comes the claim that [`check_plan`] checks.
#[must_use]
pub fn plan(summaries: &[(NodeId, Summary)], limits: &PlanLimits) -> LeaderPlan {
    plan_among(summaries, limits, &MemberCaps::default(), &[])
}

/// As [`plan`], with nothing in it that members of these caps refuse, and nothing that moves
/// straight back what `cooling` cycles have moved between two channels of a member.
#[must_use]
pub fn plan_among(
    summaries: &[(NodeId, Summary)],
    limits: &PlanLimits,
    members: &MemberCaps,
    cooling: &[CyclePlan],
) -> LeaderPlan {
    let published = Published::of(summaries);
    planned(&published, limits, members, cooling).unwrap_or_else(|| nothing(&published))
}

/// What a leader takes the caps of members for. They tell none: their offers stay within them, but
/// no offer says of how many cycles it may be part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberCaps {
    /// Most cycles of one plan through one member.
    pub cycles: u32,
    /// Most that one cycle moves.
    pub cycle_msat: u64,
    /// Most that all cycles of a plan together move over one channel. For members whose offers do
    /// not stay within their caps yet.
    pub channel_msat: u64,
    /// Most that all cycles of a plan together cost one member.
    pub fees_msat: u64,
    /// Who leads, and its own most cycles, which it knows.
    pub leader: Option<(NodeId, u32)>,
}

impl MemberCaps {
    /// What `leader` takes them for, who has these caps itself: the usual ones, and as much at
    /// stake as with itself if that is more.
    #[must_use]
    pub fn known_to(leader: NodeId, caps: &config::Caps) -> Self {
        let usual = Self::default();
        let channel_msat = caps.exposure_msat.0.max(usual.channel_msat);
        Self { channel_msat, leader: Some((leader, caps.cycles_per_plan)), ..usual }
    }
}

impl Default for MemberCaps {
    fn default() -> Self {
        let caps = config::Caps::default();
        Self {
            cycles: caps.cycles_per_plan,
            cycle_msat: caps.cycle_max_msat.0,
            channel_msat: caps.exposure_msat.0,
            fees_msat: PLAN_FEES_MSAT.0,
            leader: None,
        }
    }
}

/// [`check_plan`] as the protocol's node takes it: a member's check of a plan that arrived.
///
/// # Errors
/// The name of the first violation.
pub fn plan_check(summaries: &[(NodeId, Summary)], plan: &Plan) -> Result<(), &'static str> {
    let prices = plan.proof.prices.iter();
    let stated = LeaderPlan {
        cycles: plan.cycles.to_vec(),
        potentials: prices.map(|price| (price.node, price.potential_ppm)).collect(),
        value: plan.proof.value,
        bound: plan.proof.bound,
    };
    check_plan(summaries, &stated).map(|_| ()).map_err(|error| error.name())
}

/// Checks a plan against the summaries it was made from, in one pass and without the solver: its
/// cycles move only what was offered, they are worth what it says, and its potentials prove the
/// bound it says. Returns how much more another plan could be worth at most.
///
/// # Errors
/// [`ClaimError`] names the first violation.
pub fn check_plan(summaries: &[(NodeId, Summary)], plan: &LeaderPlan) -> Result<i128, ClaimError> {
    let published = Published::of(summaries);
    let senders = published.nodes.keys();
    if !senders.eq(plan.potentials.iter().map(|(node, _)| node)) {
        let (wanted, found) = (published.nodes.len(), plan.potentials.len());
        return Err(CertificateError::Length { list: "potentials", wanted, found }.into());
    }
    let potentials = plan.potentials.iter().map(|(_, price)| *price).collect();
    let claim = Claim { potentials, value: plan.value, bound: plan.bound };
    let mut cycles: Vec<ClaimedCycle> = Vec::with_capacity(plan.cycles.len());
    for (index, cycle) in plan.cycles.iter().enumerate() {
        let claimed = published.claimed(cycle).ok_or(ClaimError::Stranger { cycle: index })?;
        cycles.push(claimed);
    }
    let Published { arcs, scores, .. } = &published;
    check_claim(published.count(), arcs, scores, &cycles, &claim)
}

/// The empty plan, with the bound of no prices at all.
fn nothing(published: &Published) -> LeaderPlan {
    let potentials: Vec<(NodeId, i64)> = published.nodes.keys().map(|node| (*node, 0)).collect();
    let prices = vec![0; potentials.len()];
    let bound = dual_bound(published.count(), &published.arcs, &published.scores, &prices);
    LeaderPlan { potentials, bound: bound.unwrap_or_default(), ..LeaderPlan::default() }
}

/// `None` if anything leaves the ranges of the solver.
fn planned(
    published: &Published,
    limits: &PlanLimits,
    members: &MemberCaps,
    cooling: &[CyclePlan],
) -> Option<LeaderPlan> {
    let Published { arcs, scores, candidates, .. } = published;
    let nodes = published.count();
    let within = |arc: &ResidualArc| {
        let capacity_msat = arc.capacity_msat.min(members.channel_msat);
        ResidualArc { capacity_msat, ..*arc }
    };
    let usable: Vec<ResidualArc> = arcs.iter().map(within).collect();
    let best = solve(nodes, &usable, scores).ok()?;
    let longest = u32::try_from(CYCLE_HOPS_MAX).unwrap_or(u32::MAX);
    let caps = Caps {
        max_hops: limits.max_hops.min(longest),
        min_amount_msat: limits.min_amount_msat,
        max_cycles: limits.max_cycles,
        disjoint: Disjoint::Nothing,
        effort: EFFORT,
    };
    let cycles_of = |node: &NodeId| match members.leader {
        Some((leader, cycles)) if leader == *node => cycles,
        _ => members.cycles,
    };
    let cycles_of_nodes = published.nodes.keys().map(cycles_of).collect();
    let max_amount_msat = members.cycle_msat;
    let barred = cooling.iter().flat_map(|cycle| published.way_back(cycle)).collect();
    let shape = Shape { cycles_of_nodes, max_amount_msat, barred, ..Shape::default() };
    let capped = plan_shaped(&shape, nodes, &usable, scores, &best, &caps, |_| 0).ok()?;
    let cycles = capped.cycles.iter().filter_map(|cycle| {
        let hops = cycle.directions.iter().map(|&direction| {
            // One arc per direction: the two offers of its ends.
            let arc = capped.directions.arcs(direction).first()?;
            candidates.get(usize::try_from(*arc).ok()?).copied()
        });
        let cycle = to_plan(&hops.collect::<Option<Vec<_>>>()?, cycle.amount_msat)?;
        // Fees make some hops smaller than the cycle.
        let least = Msat(limits.min_amount_msat);
        cycle.hops.iter().all(|hop| hop.amount_msat >= least).then_some(cycle)
    });
    let mut fees = Fees { most: members.fees_msat, paid: BTreeMap::new() };
    let cycles = cycles.filter(|cycle| fees.afford(cycle));
    let mut room = limits.max_hops_in_all;
    let fits = |cycle: &CyclePlan| {
        let left = room.checked_sub(cycle.hops.len());
        room = left.unwrap_or(0);
        left.is_some()
    };
    let cycles: Vec<CyclePlan> = cycles.take_while(fits).collect();
    let claimed: Vec<_> = cycles.iter().filter_map(|cycle| published.claimed(cycle)).collect();
    let value = claimed_value(nodes, arcs, scores, &claimed).ok()?;
    let bound = dual_bound(nodes, arcs, scores, &best.potentials).ok()?;
    let potentials = published.nodes.keys().copied().zip(best.potentials).collect();
    Some(LeaderPlan { cycles, potentials, value, bound })
}

/// What the cycles of a plan cost each member so far.
struct Fees {
    most: u64,
    paid: BTreeMap<NodeId, u64>,
}

impl Fees {
    /// Adds a cycle, unless that costs somebody too much.
    fn afford(&mut self, cycle: &CyclePlan) -> bool {
        let hops = &cycle.hops;
        let before = hops.iter().cycle().skip(hops.len().saturating_sub(1));
        let costs = hops
            .iter()
            .zip(before)
            .map(|(pays, gets)| (pays.payer, pays.amount_msat.minus_or_zero(gets.amount_msat).0));
        let costs: Vec<(NodeId, u64)> = costs.filter(|(_, cost)| *cost > 0).collect();
        let paid = |node: &NodeId| self.paid.get(node).copied().unwrap_or(0);
        if costs.iter().any(|(node, cost)| paid(node).saturating_add(*cost) > self.most) {
            return false;
        }
        for (node, cost) in costs {
            *self.paid.entry(node).or_default() += cost;
        }
        true
    }
}

/// Gives each hop its amount, so that lenders earn their price and those who gain share it. `None`
/// if a channel stands in the cycle twice or the gains do not cover the prices.
fn to_plan(hops: &[Candidate], amount_msat: u64) -> Option<CyclePlan> {
    let twice = |(index, hop): (usize, &Candidate)| {
        hops.iter().skip(index + 1).any(|other| other.channel == hop.channel)
    };
    if hops.iter().enumerate().any(twice) {
        return None;
    }
    let gains = fee_split(hops, amount_msat)?;
    let mut amounts = Vec::with_capacity(hops.len());
    let mut amount = i128::from(amount_msat);
    for gain in &gains {
        // `gain` is what the payer of this hop keeps of what the hop before brought it.
        amount -= gain;
        amounts.push(amount);
    }
    let highest = amounts.iter().max().copied()?;
    let shift = i128::from(amount_msat) - highest;
    let planned = hops.iter().zip(amounts).map(|(hop, amount)| {
        let amount = u64::try_from(amount + shift).ok().filter(|amount| *amount > 0)?;
        Some(Hop {
            channel: hop.channel,
            payer: hop.payer,
            payee: hop.payee,
            amount_msat: Msat(amount),
        })
    });
    let planned: Vec<Hop> = planned.collect::<Option<_>>()?;
    Some(CyclePlan { hops: Bounded::try_from(planned).ok()? })
}

/// What each hop's payer gains, in hop order; sums to zero. A party states the sum of what its two
/// channels state; see [`split_fees`].
fn fee_split(hops: &[Candidate], amount_msat: u64) -> Option<Vec<i128>> {
    let amount = i128::from(amount_msat);
    let before = hops.iter().cycle().skip(hops.len().saturating_sub(1));
    let stated = hops.iter().zip(before).map(|(pays, gets)| {
        (i128::from(pays.payer_states_ppm) + i128::from(gets.payee_states_ppm)) * amount
    });
    split_fees(&stated.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests;
