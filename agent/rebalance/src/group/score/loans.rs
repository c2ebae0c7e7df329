//! Scores the arcs between the members of a circle, who lend to each other free of charge.
//!
//! Gains and costs are in units of worth, the `worth` module's measure of how useful a balance is.

use super::{ScoredArc, Segment};
use crate::group::market::{Market, Member};
use crate::group::network::fee_ppm;
use crate::group::worth::{Ends, MIN_GAIN};
use debal_protocol::cycles::lending::LOAN_STEPS;
use debal_protocol::cycles::limits::HOPS;

/// Each channel's capacity is scored in equal steps. This limits the steps of all channels
/// together, so the more channels there are, the more coarsely each is scored.
const STEPS_TOTAL: u64 = 20_000;
/// The number of a channel's steps is a multiple of this, so that one step ends exactly at a 50 %
/// balance.
const FEWEST_STEPS: u64 = 10;
/// The least cost of a hop, so that no detour is taken for a tiny gain.
const LEAST_HOP_COST: f64 = MIN_GAIN / HOPS as f64;
/// The cost of a hop's HTLC when routes are chosen.
const HTLC_COST: f64 = 0.03;
/// The cost of using up a member's credit once, which takes a rebate and another cycle.
const CREDIT_COST_SAT: f64 = 200_000.0;
/// The cap on a hop's cost. Refilling a depleted channel gains more than this, so no fee keeps it
/// from being chosen.
const HIGHEST_HOP_COST: f64 = 0.4;

/// The largest amount that an arc's sender can forward before its fee, which it must rebate,
/// reaches the most that it may owe one opener.
pub(crate) fn credit_room_sat(market: &Market<'_>, index: u32) -> u64 {
    let arc = market.network.arc(index);
    let limit_sat = market.members.get(&arc.from).map_or(u64::MAX, Member::debt_limit_sat);
    (limit_sat as f64 * 1e6 / fee_ppm(arc)) as u64
}

/// The cost of each sat on an arc, for the HTLCs and the credit that it takes.
fn effort(market: &Market<'_>, index: u32) -> f64 {
    let credit_cost = CREDIT_COST_SAT / credit_room_sat(market, index).max(1) as f64;
    (HTLC_COST + credit_cost).min(HIGHEST_HOP_COST)
}

/// The arcs on which a circle can lend, and the precision with which they are scored.
pub(crate) struct LoanArcs<'a> {
    market: &'a Market<'a>,
    arcs: Vec<u32>,
    /// The number of equal parts of a channel's capacity.
    steps: u64,
    /// Every segment ends at a multiple of this.
    unit_sat: u64,
}

impl<'a> LoanArcs<'a> {
    pub(crate) fn new(market: &'a Market<'a>) -> Self {
        let arcs: Vec<u32> =
            market.offered.iter().copied().filter(|arc| market.is_between_members(*arc)).collect();
        let steps = STEPS_TOTAL / arcs.len().max(1) as u64;
        let steps = (steps - steps % FEWEST_STEPS).clamp(FEWEST_STEPS, LOAN_STEPS);
        Self { market, arcs, steps, unit_sat: 1 }
    }

    pub(crate) fn restricted_to(self, arcs: Vec<u32>) -> Self {
        Self { arcs, ..self }
    }

    /// Makes every arc, and so every cycle, carry a multiple of `unit_sat`.
    pub(crate) fn in_units(self, unit_sat: u64) -> Self {
        Self { unit_sat, ..self }
    }

    /// Scores each arc by the worth that it adds.
    pub(crate) fn by_worth(&self) -> Vec<ScoredArc> {
        self.arcs.iter().map(|arc| self.score_arc(*arc, Ends::gain, LEAST_HOP_COST)).collect()
    }

    /// Scores each arc by its forecast gain, less the HTLCs and the credit that it takes.
    pub(crate) fn by_forecast_and_effort(&self) -> Vec<ScoredArc> {
        self.arcs
            .iter()
            .map(|arc| self.score_arc(*arc, Ends::score, effort(self.market, *arc)))
            .collect()
    }

    fn score_arc(&self, arc: u32, gain: fn(&Ends, u64, u64) -> f64, hop_cost: f64) -> ScoredArc {
        let market = self.market;
        let rounded = |sat: u64| sat / self.unit_sat * self.unit_sat;
        let room_sat = rounded(market.room_sat(arc));
        let Some(ends) = Ends::of(market, arc).filter(|_| room_sat >= market.min_sat) else {
            return ScoredArc { arc, segments: Vec::new() };
        };

        let breakpoints = ends.breakpoints_sat(self.steps).map(rounded);
        let mut amounts: Vec<u64> =
            breakpoints.filter(|sat| *sat < room_sat).chain([0, room_sat]).collect();
        amounts.sort_unstable();
        amounts.dedup();

        let segments = amounts.iter().zip(&amounts[1..]).map(|(&start_sat, &end_sat)| Segment {
            end_sat,
            cost: hop_cost - gain(&ends, start_sat, end_sat),
        });
        ScoredArc { arc, segments: segments.collect() }
    }
}
