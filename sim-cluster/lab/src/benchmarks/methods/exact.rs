//! The exact optimum, proven: the yardstick, and a leader that is told every balance.
//!
//! An answer without a valid certificate must never become a row.

use crate::benchmarks::BenchError;
use debal_plan::solver::circulation::{Circulation, ResidualArc, certify, solve};
use debal_plan::solver::score::Score;

/// The optimum of `arcs` with its certificate checked.
///
/// # Errors
/// What the solver refuses; a certificate that does not hold.
pub fn optimum(nodes: u32, arcs: &[ResidualArc]) -> Result<Circulation, BenchError> {
    let free = vec![Score::ZERO; arcs.len()];
    let best = solve(nodes, arcs, &free)?;
    certify(nodes, arcs, &free, &best.flows_msat, &best.potentials)?;
    Ok(best)
}
