//! Solves *plain* problems, which have no fixed charges or minimums, as a single minimum-cost flow.
//!
//! The flow's potentials also show on which links optimal flows can differ. A secondary objective
//! that breaks ties between optimal flows then needs to consider only those links.

use super::acyclic::cancel_cycles;
use super::{Best, ChargeError, ChargeProblem, Progress};
use crate::solver::simplex::{Cost, Engine, InputArc};

const PIVOTS_PER_REPORT: u64 = 20_000;
/// When `watch` asks to stop, the solver may continue up to this multiple of the pivots so far.
const OVERRUN_FACTOR: u64 = 2;
/// Replaces `OVERRUN_FACTOR` while there is no feasible flow yet.
const INFEASIBLE_OVERRUN_FACTOR: u64 = 4;

/// A minimum-cost flow, with its potentials.
pub(crate) struct PlainSolution {
    pub best: Best,
    potentials: Vec<i128>,
}

impl ChargeProblem {
    /// Whether no usable link has a fixed charge or a minimum.
    pub(crate) fn is_plain(&self) -> bool {
        let plain = |link: &super::ChargedLink| link.fixed_cost == 0 && link.minimum <= 1;
        self.links.iter().all(|link| link.capacity == 0 || plain(link))
    }
}

/// Solves a plain problem. If `watch` stops it, the result is the current flow with its bound.
///
/// # Errors
/// As [`super::solve`].
pub(crate) fn solve(
    problem: &ChargeProblem,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<PlainSolution, ChargeError> {
    let nodes = problem.supplies.len() as i128 + 2;
    let usable = || problem.links.iter().filter(|link| link.capacity > 0);
    let max_cost = usable().map(|link| link.unit_cost).max().unwrap_or(0) + 1;

    // `span` bounds every number in the simplex. A potential is a sum over at most `nodes` arcs,
    // each of which costs at most `prohibitive` (below). The factor 64 leaves room for sums of
    // potentials and costs, such as reduced costs.
    let span = max_cost.checked_mul(nodes).and_then(|span| span.checked_mul(nodes * 64));
    let span = span.filter(|span| *span < 1 << 126).ok_or(ChargeError::Range)?;

    // The objective must fit 128 bits, with 8 bits to spare.
    let max_objective = usable().try_fold(0i128, |sum, link| {
        sum.checked_add(link.unit_cost.checked_mul(i128::from(link.capacity))?)
    });
    max_objective.filter(|cost| *cost < i128::MAX >> 8).ok_or(ChargeError::Range)?;

    // The prohibitive cost exceeds that of any path. Use 64-bit costs if the potentials fit them.
    let prohibitive = max_cost * nodes;
    if span < 1 << 62 {
        run::<i64>(problem, prohibitive, watch)
    } else {
        run::<i128>(problem, prohibitive, watch)
    }
}

fn run<C: Cost>(
    problem: &ChargeProblem,
    prohibitive: i128,
    watch: &mut dyn FnMut(&Progress) -> bool,
) -> Result<PlainSolution, ChargeError> {
    let arc = |link: &super::ChargedLink| {
        let tail = link.tail;
        let head = link.head;
        let cost = C::narrow(link.unit_cost);
        InputArc { tail, head, capacity: link.capacity, cost }
    };
    let arcs = problem.links.iter().map(arc);
    let mut engine = Engine::new(&problem.supplies, arcs, C::narrow(prohibitive));

    let mut pivots = 0;
    let mut stopped_at = None;
    loop {
        let (new_pivots, finished) = engine.run(PIVOTS_PER_REPORT);
        pivots += new_pivots;
        let progress = Progress { objective: None, bound: 0, nodes: 0, pivots };
        if stopped_at.is_none() && !watch(&progress) {
            stopped_at = Some(pivots);
        }

        let factor =
            if engine.has_unmet_supply() { INFEASIBLE_OVERRUN_FACTOR } else { OVERRUN_FACTOR };
        if finished || stopped_at.is_some_and(|stopped_at| pivots >= stopped_at * factor) {
            break;
        }
    }

    // A run without pivots only reports whether the flow is optimal.
    let (_, finished) = engine.run(0);
    if engine.has_unmet_supply() {
        let stopped = ChargeError::Stopped { nodes: 1 };
        return Err(if finished { ChargeError::Infeasible } else { stopped });
    }

    let mut flows = engine.flows();
    // No cost is negative, so cancelling cycles never makes the flow more expensive.
    let _ = cancel_cycles(problem, &mut flows);
    let potentials: Vec<i128> = engine.potentials().into_iter().map(Cost::widen).collect();
    let objective = problem.cost(&flows);
    let bound = if finished { objective } else { bound(problem, &potentials).min(objective) };
    let best = Best { flows, objective, bound, nodes: 1, pivots };
    Ok(PlainSolution { best, potentials })
}

/// The lower bound that any potentials prove, by weak duality.
fn bound(problem: &ChargeProblem, potentials: &[i128]) -> i128 {
    let nodes = problem.supplies.iter().zip(potentials);
    let supply_term = nodes.fold(0i128, |sum, (&supply, potential)| {
        sum.saturating_sub(potential.saturating_mul(i128::from(supply)))
    });
    let link_terms = problem.links.iter().map(|link| {
        reduced_cost(link, potentials).min(0).saturating_mul(i128::from(link.capacity))
    });
    link_terms.fold(supply_term, i128::saturating_add).max(0)
}

fn reduced_cost(link: &super::ChargedLink, potentials: &[i128]) -> i128 {
    link.unit_cost + potentials[link.tail as usize] - potentials[link.head as usize]
}

/// The links on which optimal flows can differ: those with a reduced cost of zero that lie on or
/// between cycles of such links. These links are *open*, and the flow on the others is *settled*.
pub(crate) struct Ties {
    /// For each link, whether its flow can differ.
    open: Vec<bool>,
    /// The flow that every optimum has on the other links.
    settled: Vec<i64>,
    /// The supplies that remain for the open links.
    supplies: Vec<i64>,
}

impl PlainSolution {
    /// The links on which other optimal flows can differ. `None` if the optimum is unique.
    pub fn ties(&self, problem: &ChargeProblem) -> Option<Ties> {
        let links = &problem.links;
        let is_tied = |link: &super::ChargedLink| {
            link.capacity > 0 && link.tail != link.head && reduced_cost(link, &self.potentials) == 0
        };
        let mut open: Vec<bool> = links.iter().map(is_tied).collect();
        close_leaves(problem, &mut open);
        if !open.contains(&true) {
            return None;
        }

        let mut supplies = problem.supplies.clone();
        let mut settled = self.best.flows.clone();
        for ((link, flow), open) in links.iter().zip(&mut settled).zip(&open) {
            if *open {
                *flow = 0;
            } else {
                supplies[link.tail as usize] -= *flow;
                supplies[link.head as usize] += *flow;
            }
        }
        Some(Ties { open, settled, supplies })
    }
}

impl Ties {
    /// Restricts another problem over the same links to the open ones. Also returns the cost of the
    /// settled flow in that problem.
    pub fn restrict(&self, mut problem: ChargeProblem) -> (ChargeProblem, i128) {
        let settled = problem.cost(&self.settled);
        problem.supplies.clone_from(&self.supplies);
        for (link, open) in problem.links.iter_mut().zip(&self.open) {
            if !open {
                link.capacity = 0;
            }
        }
        (problem, settled)
    }

    /// A flow without its settled part.
    pub fn part(&self, flows: &[i64]) -> Vec<i64> {
        flows.iter().zip(&self.settled).map(|(flow, settled)| flow - settled).collect()
    }

    /// The inverse of [`Ties::part`].
    pub fn whole(&self, part: &[i64]) -> Vec<i64> {
        part.iter().zip(&self.settled).map(|(flow, settled)| flow + settled).collect()
    }
}

/// Repeatedly closes each link that is the only open one at one of its ends, because its flow is
/// determined.
fn close_leaves(problem: &ChargeProblem, open: &mut [bool]) {
    let nodes = problem.supplies.len();
    let mut incident: Vec<Vec<u32>> = vec![Vec::new(); nodes];
    for (number, link) in (0u32..).zip(&problem.links).filter(|(n, _)| open[*n as usize]) {
        incident[link.tail as usize].push(number);
        incident[link.head as usize].push(number);
    }

    let mut degrees: Vec<usize> = incident.iter().map(Vec::len).collect();
    let mut leaves: Vec<u32> = (0..nodes as u32).filter(|&v| degrees[v as usize] == 1).collect();
    while let Some(leaf) = leaves.pop() {
        for &number in &incident[leaf as usize] {
            if !std::mem::replace(&mut open[number as usize], false) {
                continue;
            }
            let link = &problem.links[number as usize];
            for node in [link.tail, link.head] {
                degrees[node as usize] -= 1;
                if degrees[node as usize] == 1 {
                    leaves.push(node);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::ChargedLink;
    use super::*;

    fn link(tail: u32, head: u32, capacity: i64, unit_cost: i128) -> ChargedLink {
        ChargedLink { tail, head, capacity, minimum: 0, unit_cost, fixed_cost: 0 }
    }

    /// 0 sends 10 to 3: over 1 for 2 a unit, over 2 for 3, and 4 of them directly for nothing.
    fn problem(by_two: i128) -> ChargeProblem {
        let links = vec![
            link(0, 1, 10, 1),
            link(1, 3, 10, 1),
            link(0, 2, 10, by_two),
            link(2, 3, 10, 1),
            link(0, 3, 4, 0),
        ];
        ChargeProblem { supplies: vec![10, 0, 0, -10], links }
    }

    #[test]
    fn a_unique_optimum_has_no_ties() {
        let problem = problem(2);
        let found = solve(&problem, &mut |_| true).unwrap();
        assert_eq!((found.best.flows.as_slice(), found.best.objective), (&[6, 6, 0, 0, 4][..], 12));
        assert!(found.best.is_proven() && found.ties(&problem).is_none());
    }

    #[test]
    fn only_equally_cheap_paths_are_tied() {
        let problem = problem(1);
        let found = solve(&problem, &mut |_| true).unwrap();
        let ties = found.ties(&problem).unwrap();
        assert_eq!(ties.open, [true, true, true, true, false]);
        assert_eq!(ties.supplies, [6, 0, 0, -6]);
        let part = ties.part(&found.best.flows);
        assert_eq!(ties.whole(&part), found.best.flows);
        let (open, settled) = ties.restrict(problem);
        assert_eq!((open.links.last().unwrap().capacity, settled), (0, 0));
    }

    #[test]
    fn what_cannot_be_sent_is_infeasible_even_if_time_is_up() {
        let mut problem = problem(1);
        problem.links.truncate(1);
        let refused = solve(&problem, &mut |_| false).map(|found| found.best);
        assert_eq!(refused, Err(ChargeError::Infeasible));
    }
}
