//! The circulations of loans between the members of a circle. Their costs are in units of worth.

use super::ranking::Ranking;
use super::{Circulation, Costs};
use crate::market::{Market, Member};
use crate::network::fee_ppm;
use crate::worth::{Ends, MIN_GAIN};
use debal_cycles::lending::LOAN_STEPS;
use debal_cycles::limits::HOPS;

/// Circulations in one round. Each takes up what the one before could not cut into cycles.
const CIRCULATIONS: usize = 3;
/// Further ones while limits have blocked every cycle, because an empty plan ends the epoch.
const BLOCKED_CIRCULATIONS: usize = 12;
/// The most steps of all loans together. Many channels are valued more coarsely.
const STEPS_TOTAL: u64 = 20_000;
/// A channel has a multiple of this many steps, so that one ends at half.
const FEWEST_STEPS: u64 = 10;
/// The least cost of a hop, so that no detour is taken for a tiny gain.
const LEAST_HOP_COST: f64 = MIN_GAIN / HOPS as f64;
/// The cost of a hop's HTLC when routes are chosen.
const HTLC_COST: f64 = 0.03;
/// The cost of using up a member's credit once, which takes a rebate and another cycle.
const CREDIT_COST_SAT: f64 = 200_000.0;
/// A depleted channel gains more than this, so no fee keeps it from being chosen.
const HIGHEST_HOP_COST: f64 = 0.4;

/// The amount whose rebate on an arc takes its sender to the limit of its debt to one opener.
pub(super) fn credit_room_sat(market: &Market<'_>, number: u32) -> u64 {
    let arc = market.network.arc(number);
    let limit_sat = market.members.get(&arc.from).map_or(u64::MAX, Member::debt_limit_sat);
    (limit_sat as f64 * 1e6 / fee_ppm(arc)) as u64
}

/// The cost of each sat on an arc, for the HTLCs and the credit that it takes.
fn effort(market: &Market<'_>, number: u32) -> f64 {
    let credit_cost = CREDIT_COST_SAT / credit_room_sat(market, number).max(1) as f64;
    (HTLC_COST + credit_cost).min(HIGHEST_HOP_COST)
}

fn arcs_between_members(market: &Market<'_>) -> Vec<u32> {
    market.offered.iter().copied().filter(|arc| market.is_between_members(*arc)).collect()
}

/// Every amount is a multiple of `unit_sat`.
fn loan_costs(market: &Market<'_>, number: u32, steps: u64, unit_sat: u64, hop_cost: f64) -> Costs {
    let room_sat = market.room_sat(number) / unit_sat * unit_sat;
    let Some(ends) = Ends::of(market, number).filter(|_| room_sat >= market.least_sat) else {
        return Costs::new();
    };

    let rounded = ends.breakpoints_sat(steps).map(|sat| sat / unit_sat * unit_sat);
    let mut amounts: Vec<u64> =
        rounded.filter(|sat| *sat < room_sat).chain([0, room_sat]).collect();
    amounts.sort_unstable();
    amounts.dedup();

    amounts.windows(2).map(|step| (step[1], hop_cost - ends.gain(step[0], step[1]))).collect()
}

impl Circulation {
    /// The circulation between the members of a circle that adds the most worth.
    pub(crate) fn of_loans(market: &Market<'_>) -> Self {
        Self::of_loans_in_units(market, 1)
    }

    /// The best one in which every arc carries a multiple of `unit_sat`, and so does every cycle.
    fn of_loans_in_units(market: &Market<'_>, unit_sat: u64) -> Self {
        Self::of_loans_on(market, &arcs_between_members(market), unit_sat, |_| LEAST_HOP_COST)
    }

    /// The best one on the arcs that are worth their effort.
    fn of_cheap_loans(market: &Market<'_>) -> Self {
        let all = arcs_between_members(market);
        let cheap = Self::of_loans_on(market, &all, 1, |arc| effort(market, arc));

        // The effort only chooses the arcs. If it cut the amounts too, the rest would take
        // further cycles.
        let chosen: Vec<u32> = cheap.edges.iter().map(|edge| edge.arc).collect();
        Self::of_loans_on(market, &chosen, 1, |_| LEAST_HOP_COST)
    }

    fn of_loans_on(
        market: &Market<'_>,
        arcs: &[u32],
        unit_sat: u64,
        hop_cost: impl Fn(u32) -> f64,
    ) -> Self {
        let steps = STEPS_TOTAL / arcs_between_members(market).len().max(1) as u64;
        let steps = (steps - steps % FEWEST_STEPS).clamp(FEWEST_STEPS, LOAN_STEPS);

        let costs = |arc: &u32| (*arc, loan_costs(market, *arc, steps, unit_sat, hop_cost(*arc)));
        Self::cheapest(market, &arcs.iter().map(costs).collect::<Vec<_>>())
    }

    /// A unit that keeps its widest flow in one piece, and leaves the smallest cycle room for fees.
    fn unsplit_unit_sat(&self, least_sat: u64) -> u64 {
        let widest_sat = self.edges.iter().map(|edge| edge.sat).max().unwrap_or(0);
        widest_sat.clamp(least_sat + least_sat / 50, 2 * least_sat)
    }
}

/// Adds the free cycles between the members of a circle.
pub(crate) fn plan_loans(market: &mut Market<'_>) {
    let progress = |market: &Market<'_>| market.cycles.len() + market.banned.len();
    let earlier = market.cycles.len();
    let mut ranking = Ranking::default();

    for _ in 0..CIRCULATIONS {
        let before = progress(market);
        ranking.plan(Circulation::of_cheap_loans(market), market);
        if market.is_full() || progress(market) == before {
            break;
        }
    }
    if market.is_full() || market.cycles.len() > earlier {
        return;
    }

    // With nothing better to do, any cycle that adds enough worth is worth its effort.
    for _ in 0..BLOCKED_CIRCULATIONS {
        let before = progress(market);
        let circulation = Circulation::of_loans(market);
        let unit_sat = circulation.unsplit_unit_sat(market.least_sat);
        ranking.plan(circulation, market);

        // The optimum may spread a flow over routes that each get less than the smallest cycle.
        if progress(market) == before && market.cycles.len() == earlier {
            ranking.plan(Circulation::of_loans_in_units(market, unit_sat), market);
        }

        if market.cycles.len() > earlier || progress(market) == before {
            break;
        }
    }
}
