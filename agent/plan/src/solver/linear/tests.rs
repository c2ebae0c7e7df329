//! Compares the dual simplex with another solver, on random programs.

use microlp::{ComparisonOp, OptimizationDirection, Problem, SolveOutcome};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const COLUMNS: u32 = 12;
const NO_CUTOFF: f64 = 1e6;

fn random_row(rng: &mut ChaCha8Rng) -> (Vec<Entry>, Bounds) {
    let entries = (0..COLUMNS).map(|index| Entry { index, value: rng.random_range(-2..=3).into() });
    let entries = entries.filter(|entry| entry.value != 0.0).collect();
    let lower = f64::from(rng.random_range(-2..=4));
    (entries, Bounds { lower, upper: lower + f64::from(rng.random_range(0..=9)) })
}

fn expected_optimum(costs: &[f64], rows: &[(Vec<Entry>, Bounds)]) -> Option<f64> {
    let mut problem = Problem::new(OptimizationDirection::Minimize);
    let columns: Vec<_> = costs.iter().map(|&cost| problem.add_var(cost, (0.0, 1.0))).collect();
    for (entries, bounds) in rows {
        let terms: Vec<_> =
            entries.iter().map(|entry| (columns[entry.index as usize], entry.value)).collect();
        problem.add_constraint(&terms, ComparisonOp::Ge, bounds.lower);
        problem.add_constraint(&terms, ComparisonOp::Le, bounds.upper);
    }
    match problem.solve() {
        Ok(SolveOutcome::Solution(solution)) => Some(solution.objective()),
        Err(microlp::Error::Infeasible) => None,
        other => panic!("the linear program is not solved: {other:?}"),
    }
}

#[test]
fn the_optimum_is_right_while_rows_are_added_probed_and_removed() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut optima = 0;
    for _ in 0..100 {
        let costs: Vec<f64> = (0..COLUMNS).map(|_| rng.random_range(0.0..9.0)).collect();
        let mut program = LinearProgram::new(costs.clone());
        let mut rows = Vec::new();
        for round in 0..16 {
            let (entries, bounds) = random_row(&mut rng);
            program.add_row(entries.clone(), bounds);
            rows.push((entries, bounds));
            let status = program.solve(NO_CUTOFF, 1_000);
            let Some(expected) = expected_optimum(&costs, &rows) else {
                assert_eq!(status, Status::CutOff);
                break;
            };
            assert_eq!(status, Status::Optimal);
            assert!((program.objective() - expected).abs() < 1e-5);
            optima += 1;

            let mut probed = rows.clone();
            probed[0].1.lower = probed[0].1.upper;
            let expected = expected_optimum(&costs, &probed).unwrap_or(NO_CUTOFF);
            assert!((program.probe(0, probed[0].1, NO_CUTOFF, 1_000) - expected).abs() < 1e-5);

            if round % 4 == 3 {
                let keep: Vec<bool> = (0..rows.len()).map(|row| !program.is_slack(row)).collect();
                program.retain_rows(&keep);
                let mut flags = keep.iter();
                rows.retain(|_| flags.next() == Some(&true));
            }
        }
    }
    assert!(optima > 500, "{optima}");
}
