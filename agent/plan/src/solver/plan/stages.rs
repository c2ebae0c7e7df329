//! Lexicographic optimisation of a mode's objectives, with one stage for each.
//!
//! A later stage only breaks ties. The earlier objectives are weighted by more than the later one
//! can save, so they never become worse.
//!
//! A *step* is one transfer of the plan. A stage is *plain* if it has no fixed costs or minimum
//! amounts, and so is an ordinary minimum-cost flow. Its *tied links* are those on which its
//! optimal flows may differ. A stage's *support* is the set of links that an optimal flow may use.

use super::progress::{DisplayUnit, Progress};
use super::{Mode, Problem, SolvedFlow};
use crate::solver::charge::{self, Best, ChargeError, ChargeProblem, ChargedLink, Outcome, plain};
use crate::solver::exact::Decimal;
use crate::solver::network::Edge;

/// The branch-and-bound nodes that may be spent on finding fewer steps among equally good plans.
const MAX_NODES_FOR_STEPS: u64 = 8_000;

/// A quantity that is summed over the used edges, and minimised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Objective {
    Cost,
    Time,
    Steps,
}

impl Mode {
    pub(super) fn objectives(&self) -> &'static [Objective] {
        match self {
            Mode::Cheapest | Mode::Earliest => &[Objective::Cost, Objective::Steps],
            Mode::Fastest => &[Objective::Time, Objective::Steps],
            Mode::CheapestThenFastest => &[Objective::Cost, Objective::Time, Objective::Steps],
            Mode::FastestThenCheapest => &[Objective::Time, Objective::Cost, Objective::Steps],
        }
    }
}

impl Objective {
    /// The name in progress reports.
    pub fn name(self) -> &'static str {
        match self {
            Objective::Cost => "fees",
            Objective::Time => "seconds",
            Objective::Steps => "steps",
        }
    }

    /// The most decimal places that this objective has on any edge.
    pub fn places(self, edges: &[Edge]) -> u32 {
        let places = |edge: &Edge| match self {
            Objective::Cost => edge.link.variable_fee.places().max(edge.link.fixed_fee.places()),
            Objective::Time => edge.link.time_sec.places(),
            Objective::Steps => 0,
        };
        edges.iter().map(places).max().unwrap_or(0)
    }

    /// An edge's unit cost and fixed cost, scaled by `10^places`.
    fn costs(self, edge: &Edge, places: u32) -> Option<(i128, i128)> {
        let link = &edge.link;
        Some(match self {
            Objective::Cost => (link.variable_fee.scaled(places)?, link.fixed_fee.scaled(places)?),
            Objective::Time => (0, link.time_sec.scaled(places)?),
            Objective::Steps => (0, 1),
        })
    }

    /// The problem of minimising this objective alone.
    pub fn charge_problem(self, problem: &Problem) -> Result<ChargeProblem, ChargeError> {
        let edges = problem.network.edges();
        let places = self.places(edges);
        let total: i128 = problem.supplies.iter().map(|&s| i128::from(s.max(0))).sum();
        let link = |edge: &Edge| {
            let (unit_cost, fixed_cost) = self.costs(edge, places)?;
            let (capacity, minimum) = limits(edge, total);
            let tail = edge.tail;
            let head = edge.head;
            Some(ChargedLink { tail, head, capacity, minimum, unit_cost, fixed_cost })
        };
        let links: Option<Vec<_>> = edges.iter().map(link).collect();
        let links = links.ok_or(ChargeError::Range)?;
        Ok(ChargeProblem { supplies: problem.supplies.clone(), links })
    }
}

/// An edge's capacity and minimum in a problem that moves `total`. Both are zero if the edge is
/// disabled, or its minimum cannot be reached.
pub(super) fn limits(edge: &Edge, total: i128) -> (i64, i64) {
    let capacity = edge.link.capacity.map_or(total, i128::from).min(total);
    let minimum = i128::from(edge.link.min_amount);
    if edge.link.off || minimum > capacity {
        return (0, 0);
    }
    (i64::try_from(capacity).unwrap_or(i64::MAX), i64::try_from(minimum).unwrap_or(i64::MAX))
}

/// The result of the stages so far.
#[derive(Default)]
struct Stages {
    /// The last stage's problem, whose optimal flows the next stage chooses from.
    weighted: Option<ChargeProblem>,
    /// The best flow of the last stage. If `ties` is set, it covers only the tied links.
    best: Option<Best>,
    /// After a plain first stage, the links on which its optimal flows may differ.
    ties: Option<plain::Ties>,
    /// The value of the first objective, and its bound.
    first: Option<(i128, i128)>,
    /// Whether every stage so far, apart from that for the steps, has proven its optimum.
    proven: bool,
    /// Whether the number of steps is proven to be the smallest.
    fewest_steps: bool,
    nodes: u64,
    pivots: u64,
}

impl Stages {
    /// Optimises one more objective. Returns false if later stages cannot or need not run.
    fn add(
        &mut self,
        objective: Objective,
        problem: &Problem,
        watch: &mut dyn FnMut(&Progress) -> bool,
    ) -> Result<bool, ChargeError> {
        let alone = objective.charge_problem(problem)?;
        let places = objective.places(problem.network.edges());
        let unit = |offset| DisplayUnit { figure: objective.name(), places, offset };

        // A first stage without fixed costs or minimums is a plain minimum-cost flow. The later
        // stages then need to consider only its tied links.
        if self.best.is_none() && alone.is_plain() {
            let unit = unit(0);
            let found = plain::solve(&alone, &mut |p| watch(&unit.convert(p)))?;
            self.record(objective, &found.best);
            self.ties = found.ties(&alone).filter(|_| self.proven);
            let has_ties = self.ties.is_some();
            let part = |ties: &plain::Ties| ties.part(&found.best.flows);
            let flows = self.ties.as_ref().map(part);
            self.best = Some(match flows {
                Some(flows) => Best { flows, ..found.best },
                None => found.best,
            });
            return Ok(has_ties);
        }

        let (alone, fixed_cost) = match &self.ties {
            Some(ties) => ties.restrict(alone),
            None => (alone, 0),
        };
        let stage = match (self.weighted.take(), &self.best) {
            (Some(before), Some(best)) => combine(&before, &alone, best),
            _ => Some((alone, 0)),
        };
        let Some((stage, offset)) = stage else {
            // The weights overflow, so the remaining objectives are not optimised.
            self.proven = self.proven && objective == Objective::Steps;
            self.fewest_steps = false;
            return Ok(false);
        };

        // The search starts from the last stage's flow. The search for the fewest steps stops
        // after `MAX_NODES_FOR_STEPS` nodes.
        let start = self.best.as_ref().map(|b| b.flows.as_slice());
        let unit = unit(offset - fixed_cost);
        let max_nodes = if objective == Objective::Steps { MAX_NODES_FOR_STEPS } else { u64::MAX };
        let mut limited_watch =
            |p: &charge::Progress| p.nodes < max_nodes && watch(&unit.convert(p));
        let outcome = if objective == Objective::Steps {
            charge::solve(&stage, start, &mut limited_watch).map(|best| Outcome {
                best,
                support: None,
                work: 0,
            })
        } else {
            charge::solve_with_support(&stage, start, &mut limited_watch)
        };

        let Outcome { best: found, support, .. } = match outcome {
            Err(ChargeError::Range) if self.best.is_some() => {
                self.proven = self.proven && objective == Objective::Steps;
                self.fewest_steps = false;
                return Ok(false);
            }
            outcome => outcome?,
        };
        self.record(objective, &found);

        self.weighted = Some(restrict_to_support(stage, support));
        self.best = Some(found);
        Ok(self.proven)
    }

    /// Adds a stage's result to the counters and to the flags of what is proven.
    fn record(&mut self, objective: Objective, found: &Best) {
        self.nodes += found.nodes;
        self.pivots += found.pivots;
        if objective == Objective::Steps {
            self.fewest_steps = found.is_proven();
        } else {
            self.proven &= found.is_proven();
        }
        self.first = self.first.or(Some((found.objective, found.bound)));
        self.fewest_steps &= self.proven;
    }
}

/// Closes the links that no optimal flow uses, because later stages only break ties.
fn restrict_to_support(mut stage: ChargeProblem, support: Option<Vec<bool>>) -> ChargeProblem {
    for (link, is_usable) in stage.links.iter_mut().zip(support.unwrap_or_default()) {
        if !is_usable {
            link.capacity = 0;
            link.minimum = 0;
        }
    }
    stage
}

/// Optimises the mode's objectives, one after the other.
pub(super) fn find(
    problem: &Problem,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<SolvedFlow, ChargeError> {
    let objectives = problem.mode.objectives();
    let mut stages = Stages { proven: true, fewest_steps: true, ..Stages::default() };
    for &objective in objectives {
        if !stages.add(objective, problem, watch)? {
            break;
        }
    }

    let Stages { best, ties, first, proven, fewest_steps, nodes, pivots, .. } = stages;
    let (objective, bound) = first.unwrap_or_default();
    let places =
        objectives.first().map_or(0, |objective| objective.places(problem.network.edges()));
    let part = best.map(|best| best.flows).unwrap_or_default();
    let flows = ties.map_or_else(|| part.clone(), |ties| ties.whole(&part));
    let objective = Decimal::new(objective, places);
    let bound = Decimal::new(bound, places);
    Ok(SolvedFlow { flows, objective, bound, proven, fewest_steps, nodes, pivots })
}

/// Returns the problem `weight * before + next`, and the weighted objective of `best`. The weight
/// is so large that `next` only breaks ties. `None` on overflow.
fn combine(
    before: &ChargeProblem,
    next: &ChargeProblem,
    best: &Best,
) -> Option<(ChargeProblem, i128)> {
    // Two costs of `before` differ by at least `step`, and `next` can save at most what it costs
    // for `best`.
    let step = charge::grid(before);
    let weight = next.cost(&best.flows) / step + 1;
    let mut combined = before.clone();
    for (link, other) in combined.links.iter_mut().zip(&next.links) {
        link.unit_cost = link.unit_cost.checked_mul(weight)?.checked_add(other.unit_cost)?;
        link.fixed_cost = link.fixed_cost.checked_mul(weight)?.checked_add(other.fixed_cost)?;
    }
    Some((combined, best.objective.checked_mul(weight)?))
}
