//! Plans: the amounts to move over each edge, their order, their cost, and a lower bound.
//!
//! Every plan passes [`verify::verify`], and is called optimal only if that is proven.

mod certificate;
mod diagnose;
mod earliest;
mod problem;
mod progress;
mod stages;
pub mod verify;

use thiserror::Error;

use crate::solver::charge::{ChargeError, ChargeProblem};
use crate::solver::exact::Decimal;
use crate::solver::network::{InputError, Network};
use crate::solver::schedule::{self, Move};

pub use certificate::Certificate;
pub use diagnose::{Diagnosis, Raise};
pub use problem::{InFlight, Problem, read_problem};
pub use progress::Progress;

/// The objectives to minimise, in order of priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// The smallest sum of fees; then the fewest steps.
    Cheapest,
    /// The smallest sum of the times of used edges; then the fewest steps.
    Fastest,
    /// The smallest fees; among those the smallest sum of times; then the fewest steps.
    CheapestThenFastest,
    /// The smallest sum of times; among those the smallest fees; then the fewest steps.
    FastestThenCheapest,
    /// The earliest end if every step waits for all steps into its source. This minimises the
    /// duration of the longest chain of used edges.
    Earliest,
}

impl Mode {
    /// All modes, with the names that files and command lines use.
    pub const ALL: [(&'static str, Mode); 5] = [
        ("cheapest", Mode::Cheapest),
        ("fastest", Mode::Fastest),
        ("cheapest-then-fastest", Mode::CheapestThenFastest),
        ("fastest-then-cheapest", Mode::FastestThenCheapest),
        ("earliest", Mode::Earliest),
    ];

    /// Parses a mode's name.
    ///
    /// # Errors
    /// [`InputError::Mode`] with the known names.
    pub fn parse(name: &str) -> Result<Mode, InputError> {
        let entry = Mode::ALL.iter().find(|(known, _)| *known == name);
        let names: Vec<&str> = Mode::ALL.iter().map(|(known, _)| *known).collect();
        let shown: String = name.chars().take(40).collect();
        entry.map(|(_, mode)| *mode).ok_or(InputError::Mode {
            given: format!("{shown:?} is unknown"),
            known: names.join(", "),
        })
    }

    /// The mode's name in files and on the command line.
    pub fn name(&self) -> &'static str {
        Mode::ALL.iter().find(|(_, mode)| mode == self).map_or("", |(name, _)| name)
    }
}

/// One transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The number of the edge.
    pub edge: u32,
    /// The source place.
    pub src: u32,
    /// The destination place.
    pub dest: u32,
    /// The amount, in base units.
    pub amount: u64,
}

/// A plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The mode that was solved.
    pub mode: Mode,
    /// The steps, in an order in which each one is funded.
    pub steps: Vec<Step>,
    /// For each step, the earlier steps whose funds it spends.
    pub after: Vec<Vec<u32>>,
    /// The value of the mode's first objective: fees in base units, or seconds.
    pub objective: Decimal,
    /// A proven lower bound on the objective of any plan.
    pub bound: Decimal,
    /// Whether the plan is proven optimal in all of the mode's objectives, apart from the number of
    /// steps.
    pub proven_optimal: bool,
    /// Whether it is proven that no equally good plan has fewer steps.
    pub fewest_steps: bool,
    /// The sum of all fees.
    pub cost: Decimal,
    /// The sum of the times of used edges.
    pub time_sec: Decimal,
    /// The time until the last step ends, if independent steps run in parallel.
    pub duration_sec: Option<Decimal>,
    /// The number of branch-and-bound nodes processed.
    pub nodes: u64,
    /// The number of simplex pivots.
    pub pivots: u64,
}

impl Plan {
    /// The gap between objective and bound, in millionths of the objective, rounded up. It is zero
    /// for a proven optimum.
    pub fn gap_ppm(&self) -> u64 {
        if self.proven_optimal { 0 } else { progress::gap_ppm(self.objective, self.bound) }
    }
}

/// The reason for which there is no plan.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PlanError {
    /// The input is invalid.
    #[error("{0}")]
    Input(#[from] InputError),
    /// No plan reaches the targets.
    #[error("{0}")]
    Infeasible(Box<Diagnosis>),
    /// The `watch` callback stopped the search before any plan was found.
    #[error("stopped before any plan was found; allow more time")]
    Stopped,
}

/// Finds the best plan. `watch` receives the progress, and stops the search by returning false.
/// Unless it does, the same problem always gives the same plan.
///
/// # Errors
/// [`PlanError::Input`] for fees and amounts whose product does not fit, [`PlanError::Infeasible`]
/// with a [`Diagnosis`], [`PlanError::Stopped`].
pub fn solve(
    problem: &Problem,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<Plan, PlanError> {
    match find(problem, watch) {
        Err(ChargeError::Infeasible) => {
            let diagnosis = diagnose::diagnose(problem, watch);
            Err(PlanError::Infeasible(Box::new(diagnosis)))
        }
        Err(ChargeError::Stopped { .. }) => Err(PlanError::Stopped),
        Err(ChargeError::Range) => Err(PlanError::Input(InputError::network(
            "network.edges",
            "fees or times multiplied by amounts overflow 128 bits; use fewer decimal places",
        ))),
        Ok(plan) => Ok(plan),
    }
}

/// The fixed-charge flow problem for the mode's first objective, and the power of ten by which its
/// costs are scaled. `None` if the costs overflow.
pub fn charge_problem(problem: &Problem) -> Option<(ChargeProblem, u32)> {
    let objective = problem.mode.objectives().first()?;
    let places = objective.places(problem.network.edges());
    Some((objective.charge_problem(problem).ok()?, places))
}

fn find(problem: &Problem, watch: &mut dyn FnMut(&Progress) -> bool) -> Result<Plan, ChargeError> {
    let solved = match problem.mode {
        Mode::Earliest => earliest::find(problem, watch)?,
        _ => stages::find(problem, watch)?,
    };
    Ok(build_plan(problem, solved))
}

/// The result of a search, before it is divided into steps.
pub(crate) struct SolvedFlow {
    pub flows: Vec<i64>,
    pub objective: Decimal,
    pub bound: Decimal,
    pub proven: bool,
    pub fewest_steps: bool,
    pub nodes: u64,
    pub pivots: u64,
}

/// Divides a flow into ordered steps, and adds up its fees and times.
fn build_plan(problem: &Problem, solved: SolvedFlow) -> Plan {
    let network = &problem.network;
    let moves = moves_of(network, &solved.flows);
    // A place's chain is the hub that it belongs to, or the place itself if it is a hub.
    let chain = |place: u32| network.chain(place);
    let schedule = schedule::order(network.places().len(), chain, &problem.funds(), &moves);
    let step = |&index: &usize| {
        let Move { number, src, dest, amount, .. } = moves[index];
        Step { edge: number, src, dest, amount }
    };
    let (cost, time_sec) = verify::totals(network, &solved.flows).unwrap_or_default();
    Plan {
        mode: problem.mode,
        steps: schedule.order.iter().map(step).collect(),
        after: schedule.after,
        objective: solved.objective,
        bound: solved.bound,
        proven_optimal: solved.proven,
        fewest_steps: solved.fewest_steps,
        cost,
        time_sec,
        duration_sec: schedule.duration_sec,
        nodes: solved.nodes,
        pivots: solved.pivots,
    }
}

/// One move for each used edge, or several if the flow exceeds the edge's transfer limit.
fn moves_of(network: &Network, flows: &[i64]) -> Vec<Move> {
    let mut moves = Vec::new();
    for (number, (edge, &flow)) in (0u32..).zip(network.edges().iter().zip(flows)) {
        let mut remaining = flow.unsigned_abs();
        let limit = edge.link.transfer_limit.unwrap_or(u64::MAX);
        while remaining > 0 {
            let amount = remaining.min(limit);
            let src = edge.tail;
            let dest = edge.head;
            let time_sec = edge.link.time_sec;
            moves.push(Move { number, src, dest, amount, time_sec });
            remaining -= amount;
        }
    }
    moves
}

#[cfg(test)]
mod tests;
