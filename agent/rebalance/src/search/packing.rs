//! The best allocation of amounts to routes that share channels: a small linear program, solved by
//! the simplex method in dictionary form.
//!
//! The floating-point solution only ranks attempts, and must never be used to price a payment.

/// Values below this count as zero.
const EPSILON: f64 = 1e-7;

/// A packing linear program: each column is a route, and each row a liquidity limit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packing {
    /// The objective coefficients: the value of one unit of each column.
    pub values: Vec<f64>,
    /// The sparse constraint matrix: the (row, coefficient) pairs of each column.
    pub uses: Vec<Vec<(u32, f64)>>,
}

/// The optimal allocation of amounts to routes for one set of liquidity limits.
#[derive(Clone, Debug, Default)]
pub struct Allocation {
    /// The total value of the amounts allocated to the routes.
    pub value: f64,
    /// The amount allocated to each route.
    pub amounts: Vec<f64>,
    /// Each route's reduced cost: the objective value lost by forcing one unit over that route.
    pub reduced_costs: Vec<f64>,
}

impl Packing {
    /// Finds the best allocation to routes within these non-negative liquidity limits. If the cap
    /// on simplex iterations is reached, the result is feasible but may not be optimal.
    #[cfg(any(test, feature = "simulated"))]
    pub fn solve(&self, limits: &[f64]) -> Allocation {
        self.solver(limits.len()).solve(limits)
    }

    /// Builds a reusable solver for this linear program, which has `rows` constraints.
    pub(crate) fn solver(&self, rows: usize) -> Solver<'_> {
        let mut by_row = vec![Vec::new(); rows];
        for (column, uses) in self.uses.iter().enumerate().take(self.values.len()) {
            for (row, coefficient) in uses {
                if let Some(entries) = by_row.get_mut(*row as usize) {
                    entries.push((column, *coefficient));
                }
            }
        }
        Solver { packing: self, by_row }
    }
}

/// A [`Packing`] with its constraint matrix also indexed by row.
pub(crate) struct Solver<'a> {
    packing: &'a Packing,
    /// The (column, coefficient) pairs of each row of the constraint matrix.
    by_row: Vec<Vec<(usize, f64)>>,
}

impl Solver<'_> {
    /// Finds the best allocation to routes within these liquidity limits, by the simplex method.
    pub(crate) fn solve(&self, limits: &[f64]) -> Allocation {
        let mut tableau = Tableau::new(self, limits);
        let mut rates = Rates { by_row: vec![0.0; limits.len()].into(), touched: Vec::new() };

        let max_iterations = 8 * (limits.len() + self.packing.values.len()) + 50;
        // The cap on iterations ensures an end; every intermediate allocation is feasible.
        for _ in 0..max_iterations {
            let Some(column) = tableau.entering() else { break };
            tableau.rates(column, &mut rates);
            let Some((variable, step)) = tableau.leaving(column, &rates) else { break };
            tableau.advance(column, step, &mut rates);
            if tableau.pivot(variable, column, step).is_none() {
                break;
            }
        }
        tableau.into_allocation()
    }

    fn uses(&self, column: usize) -> &[(u32, f64)] {
        self.packing.uses.get(column).map_or(&[], Vec::as_slice)
    }
}

/// The liquidity that one unit of a column consumes in each constraint. Only a few dozen of several
/// hundred rows are affected, so those are listed.
struct Rates<'a> {
    /// All zero between two pivots.
    by_row: Box<[f64]>,
    /// The matrix columns that were added up. Only their rows can be nonzero.
    touched: Vec<&'a [(u32, f64)]>,
}

/// A route in the basis, with its row of the simplex dictionary.
struct BasicRoute {
    route: usize,
    amount: f64,
    cells: Vec<f64>,
}

/// The simplex tableau, with a variable for each route's amount, then a slack variable for each
/// liquidity limit. Few limits are ever reached, so only routes in the basis have a stored row; a
/// slack variable's row is derived from these when needed.
struct Tableau<'a> {
    solver: &'a Solver<'a>,
    basic: Vec<BasicRoute>,
    /// The unused part of each liquidity limit.
    slacks: Box<[f64]>,
    /// For each column: the objective's gain per unit of its variable.
    gains: Vec<f64>,
    value: f64,
    /// For each column of the simplex tableau: the index of its nonbasic (zero-valued) variable.
    nonbasic: Vec<usize>,
    /// Each route's column in the simplex tableau; `None` if the route is in the basis.
    columns: Vec<Option<usize>>,
}

fn at(values: &[f64], index: usize) -> f64 {
    values.get(index).copied().unwrap_or(0.0)
}

/// Subtracts `factor` times the row `others` from the row `cells`.
fn subtract(cells: &mut [f64], factor: f64, others: &[f64]) {
    if factor != 0.0 {
        cells.iter_mut().zip(others).for_each(|(cell, other)| *cell -= factor * other);
    }
}

impl<'a> Tableau<'a> {
    fn new(solver: &'a Solver<'a>, limits: &[f64]) -> Self {
        let width = solver.packing.values.len();
        Self {
            solver,
            basic: Vec::new(),
            slacks: limits.iter().map(|limit| limit.max(0.0)).collect(),
            gains: solver.packing.values.clone(),
            value: 0.0,
            nonbasic: (0..width).collect(),
            columns: (0..width).map(Some).collect(),
        }
    }

    /// The column that enters the simplex basis next: the one with the highest gain per unit.
    fn entering(&self) -> Option<usize> {
        let mut best = None;
        let mut highest_gain = EPSILON;
        for (column, gain) in self.gains.iter().enumerate() {
            if *gain > highest_gain {
                best = Some(column);
                highest_gain = *gain;
            }
        }
        best
    }

    /// Fills `rates` with the liquidity that one unit of `column` consumes in each constraint.
    fn rates(&self, column: usize, rates: &mut Rates<'a>) {
        let entering = self.nonbasic.get(column).map(|variable| (*variable, 1.0));
        let basic = self.basic.iter().map(|basic| (basic.route, -at(&basic.cells, column)));
        for (route, factor) in basic.chain(entering).filter(|(_, factor)| *factor != 0.0) {
            let uses = self.solver.uses(route);
            for (row, coefficient) in uses {
                rates.by_row[*row as usize] += factor * coefficient;
            }
            rates.touched.push(uses);
        }
    }

    /// The simplex ratio test: the basic variable that reaches zero first as the variable of
    /// `column` grows, and the size of that step. A route wins a tie, and otherwise the first row.
    fn leaving(&self, column: usize, rates: &Rates<'_>) -> Option<(usize, f64)> {
        let mut best: Option<(usize, f64)> = None;
        for basic in &self.basic {
            let rate = at(&basic.cells, column);
            if rate > EPSILON && best.is_none_or(|(_, best_step)| basic.amount / rate < best_step) {
                best = Some((basic.route, basic.amount / rate));
            }
        }

        for &uses in &rates.touched {
            for (row, _) in uses {
                let row = *row as usize;
                if rates.by_row[row] <= EPSILON {
                    continue;
                }

                let slack = self.nonbasic.len() + row;
                let step = self.slacks[row] / rates.by_row[row];
                if best.is_none_or(|(other, best_step)| {
                    step < best_step || (step == best_step && slack < other)
                }) {
                    best = Some((slack, step));
                }
            }
        }
        best
    }

    /// Raises the variable of `column` by `step`, and resets `rates` to zero.
    fn advance(&mut self, column: usize, step: f64, rates: &mut Rates<'_>) {
        for &uses in &rates.touched {
            for (row, _) in uses {
                let row = *row as usize;
                self.slacks[row] = (self.slacks[row] - step * rates.by_row[row]).max(0.0);
                rates.by_row[row] = 0.0;
            }
        }
        rates.touched.clear();

        for basic in &mut self.basic {
            basic.amount = (basic.amount - step * at(&basic.cells, column)).max(0.0);
        }
        self.value += step * at(&self.gains, column);
    }

    /// Extracts the simplex tableau's row for a variable that leaves the basis.
    fn take_row(&mut self, variable: usize) -> Option<Vec<f64>> {
        let position = |route: usize| self.basic.iter().position(|basic| basic.route == route);
        let Some(row) = variable.checked_sub(self.nonbasic.len()) else {
            let position = position(variable)?;
            return Some(self.basic.swap_remove(position).cells);
        };

        // A slack variable has no stored row, so derive it from the routes in its constraint.
        let mut cells = vec![0.0; self.nonbasic.len()];
        for (route, coefficient) in self.solver.by_row.get(row)? {
            match self.columns.get(*route)? {
                Some(column) => *cells.get_mut(*column)? += coefficient,
                None => {
                    subtract(&mut cells, *coefficient, &self.basic.get(position(*route)?)?.cells)
                }
            }
        }
        Some(cells)
    }

    /// A simplex pivot: `variable` leaves the basis, and that of `column` enters at `amount`.
    fn pivot(&mut self, variable: usize, column: usize, amount: f64) -> Option<()> {
        let mut cells = self.take_row(variable)?;
        let scale = std::mem::replace(cells.get_mut(column)?, 1.0).recip();
        cells.iter_mut().for_each(|cell| *cell *= scale);

        for row in self.basic.iter_mut().map(|basic| &mut basic.cells).chain([&mut self.gains]) {
            let factor = std::mem::take(row.get_mut(column)?);
            subtract(row, factor, &cells);
        }

        let route = std::mem::replace(self.nonbasic.get_mut(column)?, variable);
        if let Some(position) = self.columns.get_mut(variable) {
            *position = Some(column);
        }
        if let Some(position) = self.columns.get_mut(route) {
            *position = None;
            self.basic.push(BasicRoute { route, amount, cells });
        }
        Some(())
    }

    fn into_allocation(self) -> Allocation {
        let mut amounts = vec![0.0; self.nonbasic.len()];
        for basic in &self.basic {
            if let Some(amount) = amounts.get_mut(basic.route) {
                *amount = basic.amount;
            }
        }
        let reduced_cost =
            |column: &Option<usize>| column.map_or(0.0, |index| -at(&self.gains, index));
        let reduced_costs =
            self.columns.iter().map(|column| reduced_cost(column).max(0.0)).collect();
        Allocation { value: self.value, amounts, reduced_costs }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two routes share a channel with liquidity 10; the first also needs one with liquidity 4.
    fn shared(values: [f64; 2]) -> Allocation {
        let uses = vec![vec![(0, 1.0), (1, 1.0)], vec![(0, 1.0)]];
        Packing { values: values.to_vec(), uses }.solve(&[10.0, 4.0])
    }

    #[test]
    fn the_better_route_is_filled_first() {
        let best = shared([3.0, 2.0]);
        assert_eq!((best.value, best.amounts), (24.0, vec![4.0, 6.0]));
    }

    #[test]
    fn the_best_route_is_unused_if_it_blocks_two_others() {
        let uses = vec![vec![(0, 1.0), (1, 1.0)], vec![(0, 1.0)], vec![(1, 1.0)]];
        let best = Packing { values: vec![3.0, 2.0, 2.0], uses }.solve(&[5.0, 7.0]);
        assert_eq!((best.value, best.amounts), (24.0, vec![0.0, 5.0, 7.0]));
        assert_eq!(best.reduced_costs, [1.0, 0.0, 0.0]);
    }

    #[test]
    fn a_worse_route_has_a_reduced_cost() {
        let best = shared([1.5, 2.0]);
        assert_eq!((best.value, best.amounts), (20.0, vec![0.0, 10.0]));
        assert_eq!(best.reduced_costs, [0.5, 0.0]);
    }
}
