//! Fixed-charge flows: a link may cost something as soon as it carries anything, or have a minimum
//! amount. They are solved by branch and cut.
//!
//! A linear program in floating point steers the search. Flows and bounds are computed in integers
//! and without a tolerance, so its rounding errors can cost time but cannot make a result wrong.
//!
//! Throughout these modules, `tight` is the problem after `prepare` has tightened its capacities.

mod acyclic;
mod anneal;
mod ascent;
mod branch;
mod improve;
mod inequality;
mod neighbourhood;
pub(crate) mod plain;
mod pool;
mod prepare;
mod presolve;
mod program;
mod refine;
mod relax;
mod round;
mod search;
mod sets;

use thiserror::Error;

use presolve::Presolved;
use relax::Scale;
use search::Ties;
pub(crate) use search::grid;

/// A directed link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChargedLink {
    /// The node that the link leaves.
    pub tail: u32,
    /// The node that the link enters.
    pub head: u32,
    /// The maximum flow.
    pub capacity: i64,
    /// The smallest flow other than zero.
    pub minimum: i64,
    /// The cost per unit, which is not negative.
    pub unit_cost: i128,
    /// The charge for carrying anything, which is not negative.
    pub fixed_cost: i128,
}

impl ChargedLink {
    /// The end of the link that is not `node`.
    fn other_end(&self, node: u32) -> u32 {
        if self.tail == node { self.head } else { self.tail }
    }

    /// Whether using the link has consequences: a charge, or a minimum.
    fn needs_decision(&self) -> bool {
        self.fixed_cost > 0 || self.minimum > 0
    }

    /// The cost of carrying `flow`, with the charge.
    fn cost_if_used(&self, flow: i64) -> i128 {
        self.unit_cost * i128::from(flow) + self.fixed_cost
    }

    /// Whether `flow` uses the link, but is below its minimum.
    fn is_short(&self, flow: i64) -> bool {
        flow > 0 && flow < self.minimum
    }
}

/// A fixed-charge flow problem.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChargeProblem {
    /// Each node's supply (positive) or demand (negative). The sum is zero.
    pub supplies: Vec<i64>,
    /// The links. Results list their flows in the same order.
    pub links: Vec<ChargedLink>,
}

impl ChargeProblem {
    /// The total cost of `flows`.
    pub fn cost(&self, flows: &[i64]) -> i128 {
        let cost = |(link, &flow): (&ChargedLink, &i64)| {
            if flow > 0 { link.cost_if_used(flow) } else { 0 }
        };
        self.links.iter().zip(flows).map(cost).sum()
    }

    /// An upper bound on the cost of any flow. The capacities must have been tightened, or this may
    /// overflow.
    fn max_cost(&self) -> i128 {
        self.links.iter().map(|link| link.cost_if_used(link.capacity)).sum()
    }

    fn has_minimums(&self) -> bool {
        self.links.iter().any(|link| link.minimum > 0)
    }
}

/// The state of a running search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The cost of the best flow so far.
    pub objective: Option<i128>,
    /// A lower bound on the cost of any flow.
    pub bound: i128,
    /// The number of branch-and-bound nodes processed.
    pub nodes: u64,
    /// The number of simplex pivots.
    pub pivots: u64,
}

/// Receives the progress of a search, and returns whether to continue.
type Watch<'w> = &'w mut dyn FnMut(&Progress) -> bool;

/// The best flow found, with a proven lower bound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Best {
    /// The flow on every link; it has no cycle.
    pub flows: Vec<i64>,
    /// The cost of the flow.
    pub objective: i128,
    /// No flow without cycles costs less; equal to the objective if it is proven optimal.
    pub bound: i128,
    /// The number of branch-and-bound nodes processed.
    pub nodes: u64,
    /// The number of simplex pivots.
    pub pivots: u64,
}

impl Best {
    /// Whether the flow is proven optimal.
    pub fn is_proven(&self) -> bool {
        self.bound >= self.objective
    }
}

/// The reason for which there is no [`Best`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ChargeError {
    /// No flow meets the supplies within capacities and minimums.
    #[error("no flow meets the supplies within capacities and minimums")]
    Infeasible,
    /// The watcher ended the search before any flow was found.
    #[error("stopped after {nodes} branching nodes, before any flow was found")]
    Stopped {
        /// The number of branch-and-bound nodes processed.
        nodes: u64,
    },
    /// Costs times amounts do not fit 128 bits.
    #[error("costs times amounts overflow 128 bits")]
    Range,
}

/// Solves `problem`. `start` is an acyclic flow to improve on, if one is known. `watch` receives
/// the progress at least once per node, and stops the search by returning false. Unless it does,
/// the same problem always gives the same result.
///
/// The caller must have checked the supplies, as [`crate::solver::simplex::solve`] does, and that
/// the links' node indices are in range.
pub fn solve(
    problem: &ChargeProblem,
    start: Option<&[i64]>,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<Best, ChargeError> {
    if start.is_none() && problem.is_plain() {
        return plain::solve(problem, watch).map(|found| found.best);
    }
    presolve_and_search(problem, start, Ties::Ignore, watch).map(|outcome| outcome.best)
}

/// The result of a search. With `support`, a second search can optimise another objective among the
/// optimal flows.
pub(crate) struct Outcome {
    pub best: Best,
    /// For each link, whether an optimal flow may use it. `None` if that was not determined.
    pub support: Option<Vec<bool>>,
    /// An estimate of the operations that the search took.
    pub work: u64,
}

/// Like [`solve`], but goes on after the proof to find the links that optimal flows can use.
pub(crate) fn solve_with_support(
    problem: &ChargeProblem,
    start: Option<&[i64]>,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<Outcome, ChargeError> {
    presolve_and_search(problem, start, Ties::Postpone, watch)
}

/// Searches the presolved problem, and translates its progress and result back to `original`.
fn presolve_and_search(
    original: &ChargeProblem,
    start: Option<&[i64]>,
    ties: Ties,
    watch: Watch<'_>,
) -> Result<Outcome, ChargeError> {
    prepare::check_range(original)?;
    let presolved = Presolved::new(original);
    let problem = &presolved.problem;
    let offset = presolved.offset;
    let start = start.map(|flows| presolved.restrict(flows));
    let start = start.as_deref();
    let watch = &mut |progress: &Progress| {
        let objective = progress.objective.map(|cost| cost + offset);
        watch(&Progress { objective, bound: progress.bound + offset, ..*progress })
    };

    let tight = prepare::tighten(problem, watch);
    let Outcome { mut best, support, work } =
        match Scale::choose(&tight).ok_or(ChargeError::Range)? {
            Scale::Narrow(scale) => search::run::<i64>(problem, &tight, scale, start, ties, watch)?,
            Scale::Wide(scale) => search::run::<i128>(problem, &tight, scale, start, ties, watch)?,
        };

    best.flows = presolved.expand(&best.flows);
    best.objective += offset;
    best.bound += offset;
    let support = support.map(|support| presolved.expand_support(&support));
    Ok(Outcome { best, support, work })
}

#[cfg(test)]
mod tests;
