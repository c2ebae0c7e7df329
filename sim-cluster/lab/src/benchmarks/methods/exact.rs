//! The optimal circulation, verified by its certificate so that a solver bug cannot become a
//! result.

use crate::benchmarks::BenchError;
use debal_plan::solver::circulation::{Circulation, ResidualArc, certify, solve};
use debal_plan::solver::score::Score;

/// Solves for the circulation of the highest value over `arcs`, and checks its certificate.
pub fn optimum(nodes: u32, arcs: &[ResidualArc]) -> Result<Circulation, BenchError> {
    let no_penalties = vec![Score::ZERO; arcs.len()];
    let best = solve(nodes, arcs, &no_penalties)?;
    certify(nodes, arcs, &no_penalties, &best.flows_msat, &best.potentials)?;
    Ok(best)
}
