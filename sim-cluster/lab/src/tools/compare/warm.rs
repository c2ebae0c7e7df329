//! Measures how much faster the simplex solver is when it starts from its previous solution after a
//! small change (warm) than when it starts anew (cold).
//!
//! The warm time includes applying the change.

use debal_plan::solver::simplex::{Arc, Solution, SolveError, Solver, solve};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::flows::Times;
use super::{Failure, Options, clock, flow_families};
use crate::tools::table::{Column, Table, milliseconds};

/// A kind of change between two solves.
#[derive(Clone, Copy)]
struct Change {
    name: &'static str,
    /// The largest change of a cost, on 1 % of the arcs. At 100, the cost is drawn anew.
    cost_percent: i64,
    /// The largest change of a capacity, on the same arcs.
    capacity_percent: i64,
}

const CHANGES: [Change; 5] = [
    Change { name: "costs by up to 10 %", cost_percent: 10, capacity_percent: 0 },
    Change { name: "capacities by up to 20 %", cost_percent: 0, capacity_percent: 20 },
    Change { name: "both by up to 20 %", cost_percent: 20, capacity_percent: 20 },
    Change { name: "costs drawn anew", cost_percent: 100, capacity_percent: 0 },
    Change { name: SUPPLIES, cost_percent: 0, capacity_percent: 0 },
];

/// The name of the change that moves supplies. That may make the problem infeasible, which both
/// starts must then report.
const SUPPLIES: &str = "supplies, 1 % of nodes";

const COLUMNS: [Column; 7] = [
    Column::text("family", 8),
    Column::text("1 % of arcs change", 25),
    Column::number("warm_ms", 8),
    Column::number("cold_ms", 8),
    Column::number("times", 6),
    Column::number("pivots", 7),
    Column::number("cold", 7),
];

/// Prints one row for each family and kind of change. Each run applies a further change.
pub fn run(options: &Options) -> Result<(), Failure> {
    let arcs = options.arcs.unwrap_or(100_000);
    let nodes = (arcs * 3 / 20) as u32;
    let title = format!("Solving again, {nodes} nodes, {arcs} arcs, {} runs each", options.runs);
    let table = Table::start(options.json, "warm", &title, &COLUMNS);

    for family in flow_families::FAMILIES {
        let problem = flow_families::flow(family, nodes, arcs, options.seed);
        for change in CHANGES {
            let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
            let mut solver = Solver::new(problem.clone())?;
            solver.solve()?;

            let mut warm = Times::default();
            let mut cold = Times::default();
            let mut warm_pivots = 0_u64;
            let mut cold_pivots = 0_u64;
            for _ in 0..options.runs {
                let changed = changed_arcs(&solver, family, change, &mut rng);
                let supplies =
                    (change.name == SUPPLIES).then(|| changed_supplies(&solver, &mut rng));

                let start = clock::seconds();
                for (number, arc) in changed {
                    solver.set_cost(number, arc.cost)?;
                    solver.set_capacity(number, arc.capacity)?;
                }
                if let Some(supplies) = &supplies {
                    solver.set_supplies(supplies)?;
                }
                let warm_result = solver.solve();
                warm.add(clock::seconds() - start);

                let problem = solver.problem().clone();
                let start = clock::seconds();
                let cold_result = solve(&problem);
                cold.add(clock::seconds() - start);

                // If either start fails, both must report the same infeasibility.
                let (Ok(warm_result), Ok(cold_result)) = (&warm_result, &cold_result) else {
                    if excess(&warm_result).is_none()
                        || excess(&warm_result) != excess(&cold_result)
                    {
                        return Err("warm and cold starts give different results".into());
                    }
                    continue;
                };
                if warm_result.objective != cold_result.objective {
                    return Err("warm and cold starts give different results".into());
                }
                warm_pivots += warm_result.pivots;
                cold_pivots += cold_result.pivots;
            }

            let runs = options.runs as u64;
            table.row(&[
                family.to_owned(),
                change.name.to_owned(),
                milliseconds(warm.best()),
                milliseconds(cold.best()),
                format!("{:.1}", cold.median() / warm.median()),
                (warm_pivots / runs).to_string(),
                (cold_pivots / runs).to_string(),
            ]);
        }
    }
    Ok(())
}

/// The shortfall of an infeasible problem.
fn excess(answer: &Result<Solution, SolveError>) -> Option<i64> {
    match answer {
        Err(SolveError::Infeasible(cut)) => Some(cut.excess),
        _ => None,
    }
}

/// The supplies after small transfers between 1 % of the nodes.
fn changed_supplies(solver: &Solver, rng: &mut ChaCha8Rng) -> Vec<i64> {
    let mut supplies = solver.problem().supplies.clone();
    for _ in 0..supplies.len() / 100 {
        let one = rng.random_range(0..supplies.len());
        let other = rng.random_range(0..supplies.len());
        let amount = rng.random_range(0..=20);
        supplies[one] += amount;
        supplies[other] -= amount;
    }
    supplies
}

/// Draws 1 % of the arcs, with their new costs and capacities.
fn changed_arcs(
    solver: &Solver,
    family: &str,
    Change { cost_percent, capacity_percent, .. }: Change,
    rng: &mut ChaCha8Rng,
) -> Vec<(u32, Arc)> {
    let arcs = &solver.problem().arcs;
    let max_cost = arcs.iter().map(|arc| arc.cost).max().unwrap_or(0);
    // Only the `payment` family may lose capacity. In the others, some arcs have just enough for
    // the problem to be feasible.
    let min_percent = if family == "payment" { 100 - capacity_percent } else { 100 };

    (0..arcs.len() / 100)
        .map(|_| {
            let number = rng.random_range(0..arcs.len());
            let Arc { capacity, cost, .. } = arcs[number];
            let cost = match cost_percent {
                100 => rng.random_range(0..=max_cost),
                _ => cost * rng.random_range(100 - cost_percent..=100 + cost_percent) / 100,
            };
            let capacity = capacity * rng.random_range(min_percent..=100 + capacity_percent) / 100;
            (number as u32, Arc { cost, capacity, ..arcs[number] })
        })
        .collect()
}
