//! A certificate for a plan: one potential for each place, from which anyone can compute a lower
//! bound in one pass.
//!
//! [`Certificate::bound`] is valid for any potentials, so it need not trust their source.
//!
//! With potentials `p`, a plan costs `-sum(supply * p)` plus the cost of each edge's flow at `fee +
//! p(src) - p(dest)` per unit, including its fixed charge. Each edge's term is smallest at zero
//! flow or at full capacity, so the sum of these minima is a lower bound. With the best potentials
//! it equals the optimum if there are no fixed charges, and otherwise the bound of the linear
//! relaxation.

use super::{Mode, Problem};
use crate::solver::charge::ChargeProblem;
use crate::solver::exact::{Decimal, PLACES_MAX};
use crate::solver::simplex::{self, Arc, MAX_COST_SPAN};

/// The most decimal places that are added to costs, so that little is lost to rounding when a fixed
/// charge is divided by a capacity. Fewer are used if the costs would be out of range.
const SHARE_PLACES: u32 = 9;

/// Potentials that prove a lower bound on a mode's first objective.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The value of one unit at each place, in base units or seconds.
    pub potentials: Vec<Decimal>,
}

impl Certificate {
    /// The optimal potentials of the linear relaxation, in which each fixed charge is spread over
    /// its edge's capacity. `None` if the problem is infeasible, the numbers overflow, or the mode
    /// is `earliest`, whose objective is not a sum over edges.
    pub fn of(problem: &Problem) -> Option<Certificate> {
        let (charged, places) = first_objective(problem)?;
        let has_no_charges = charged.links.iter().all(|link| link.fixed_cost == 0);
        let max_extra_places =
            if has_no_charges { 0 } else { SHARE_PLACES.min(PLACES_MAX.saturating_sub(places)) };

        // Use as many extra places as the simplex method's range of costs allows.
        (0..=max_extra_places).rev().find_map(|extra_places| {
            let arcs = relaxed_arcs(&charged, 10i128.pow(extra_places))?;
            let nodes = u32::try_from(charged.supplies.len()).ok()?;
            let supplies = charged.supplies.clone();
            let solution = simplex::solve(&simplex::Problem { nodes, supplies, arcs }).ok()?;
            let price = |&price: &i64| Decimal::new(i128::from(price), places + extra_places);
            Some(Certificate { potentials: solution.potentials.iter().map(price).collect() })
        })
    }

    /// The lower bound that the potentials prove for `problem`. `None` if their number is wrong, or
    /// a sum does not fit 128 bits.
    pub fn bound(&self, problem: &Problem) -> Option<Decimal> {
        let (charged, places) = first_objective(problem)?;
        let potential_places = self.potentials.iter().map(Decimal::places).max().unwrap_or(0);
        let common_places = potential_places.max(places);
        let factor = 10i128.checked_pow(common_places - places)?;
        let prices: Option<Vec<i128>> =
            self.potentials.iter().map(|p| p.scaled(common_places)).collect();
        let prices = prices.filter(|prices| prices.len() == charged.supplies.len())?;

        let mut bound = 0i128;
        for (&supply, &price) in charged.supplies.iter().zip(&prices) {
            bound = bound.checked_sub(price.checked_mul(i128::from(supply))?)?;
        }

        for link in &charged.links {
            let tail = prices[link.tail as usize];
            let head = prices[link.head as usize];
            let reduced_cost = link.unit_cost.checked_mul(factor)?;
            let reduced_cost = reduced_cost.checked_add(tail)?.checked_sub(head)?;
            let variable_cost = reduced_cost.checked_mul(i128::from(link.capacity))?;
            let fixed_cost = link.fixed_cost.checked_mul(factor)?;
            let cost_at_capacity = variable_cost.checked_add(fixed_cost)?;
            bound = bound.checked_add(cost_at_capacity.min(0))?;
        }
        Some(Decimal::new(bound, common_places))
    }
}

/// The flow problem for the mode's first objective, and the decimal places of its costs. `None` if
/// that objective is not a sum over edges, or the costs overflow.
fn first_objective(problem: &Problem) -> Option<(ChargeProblem, u32)> {
    if problem.mode == Mode::Earliest {
        return None;
    }
    super::charge_problem(problem)
}

/// The arcs of the linear relaxation. Costs are multiplied by `factor`, and rounded down.
fn relaxed_arcs(charged: &ChargeProblem, factor: i128) -> Option<Vec<Arc>> {
    let max_cost = i128::from(MAX_COST_SPAN) / (charged.supplies.len() as i128 + 1) - 1;
    let arc = |link: &crate::solver::charge::ChargedLink| {
        let share = link.fixed_cost.checked_mul(factor)? / i128::from(link.capacity.max(1));
        let cost = link.unit_cost.checked_mul(factor)?.checked_add(share)?;
        let cost = i64::try_from(cost).ok().filter(|_| cost <= max_cost)?;
        Some(Arc { tail: link.tail, head: link.head, capacity: link.capacity, cost })
    };
    charged.links.iter().map(arc).collect()
}
