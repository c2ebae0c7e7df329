//! Linear programs in floating point, solved by the dual simplex method.
//!
//! The results are approximate, so they only steer a search, which computes its bounds exactly.
//! The code uses only operations that IEEE 754 defines to the last bit, in a fixed order, so every
//! machine gets the same numbers.
//!
//! Every column and every row has finite bounds. Any basis is then dual feasible once its nonbasic
//! variables are at the right bounds, so a solve can continue after any change of rows or bounds.

mod factor;
mod pivot;

use factor::Factor;

/// The number of pivots between two factorisations of the basis.
const REFACTOR_INTERVAL: usize = 50;
/// A nonbasic variable moves to its other bound if its reduced cost is wrong by this much.
const FLIP_TOLERANCE: f64 = 1e-6;

/// An entry of a sparse vector.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    pub index: u32,
    pub value: f64,
}

fn dot(entries: &[Entry], dense: &[f64]) -> f64 {
    entries.iter().map(|entry| entry.value * dense[entry.index as usize]).sum()
}

/// The range of a column's value, or of a row's.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Bounds {
    pub lower: f64,
    pub upper: f64,
}

impl Bounds {
    /// The bounds of the slack variable that cancels a row with these bounds.
    fn negated(self) -> Bounds {
        Bounds { lower: -self.upper, upper: -self.lower }
    }
}

/// The reason for which a solve has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Optimal,
    /// The optimum is above the cutoff, or there is no solution.
    CutOff,
    /// The limit on pivots was reached.
    Unfinished,
}

/// The state that a pivot changes. Variables are the columns, and then one slack for each row.
#[derive(Debug, Clone, Default)]
struct Basis {
    /// The basic variable at each position.
    variables: Vec<u32>,
    is_basic: Vec<bool>,
    values: Vec<f64>,
    reduced_costs: Vec<f64>,
    /// For each basic variable, the squared norm of its row of the inverse.
    edge_weights: Vec<f64>,
    objective: f64,
}

/// A minimisation problem, with the basis of its last solve.
#[derive(Debug, Default)]
pub(crate) struct LinearProgram {
    costs: Vec<f64>,
    /// The bounds of each variable.
    bounds: Vec<Bounds>,
    rows: Vec<Vec<Entry>>,
    columns: Vec<Vec<Entry>>,
    basis: Basis,
    factor: Factor,
    /// The number of pivots since the last factorisation. `None` if rows have changed since.
    updates: Option<usize>,
    buffers: pivot::Buffers,
    /// Set if the last solve found the program infeasible, so that its dual is unbounded. Holds
    /// dual values that lie far enough along the unbounded ray to prove a bound above the cutoff.
    ray_duals: Option<Vec<f64>>,
    /// An estimate of the arithmetic operations so far.
    pub work: u64,
    pub pivots: u64,
}

impl LinearProgram {
    /// A program without rows, whose columns have these costs and range from zero to one.
    pub fn new(costs: Vec<f64>) -> LinearProgram {
        let count = costs.len();
        let basis = Basis {
            is_basic: vec![false; count],
            values: vec![0.0; count],
            reduced_costs: costs.clone(),
            edge_weights: vec![1.0; count],
            ..Basis::default()
        };
        let bounds = vec![Bounds { lower: 0.0, upper: 1.0 }; count];
        let columns = vec![Vec::new(); count];
        LinearProgram { costs, bounds, columns, basis, ..LinearProgram::default() }
    }

    pub fn row_count(&self) -> usize {
        self.rows.len()
    }

    pub fn add_row(&mut self, entries: Vec<Entry>, bounds: Bounds) {
        let row = self.rows.len() as u32;
        for entry in &entries {
            self.columns[entry.index as usize].push(Entry { index: row, value: entry.value });
        }
        self.rows.push(entries);
        self.bounds.push(bounds.negated());
        self.basis.is_basic.push(true);
        self.basis.values.push(0.0);
        self.basis.reduced_costs.push(0.0);
        self.basis.edge_weights.push(1.0);
        self.updates = None;
    }

    /// Whether the last solution would stay optimal without this row.
    pub fn is_slack(&self, row: usize) -> bool {
        self.basis.is_basic[self.costs.len() + row]
    }

    /// Removes the rows that are false in `keep`, which must be slack.
    pub fn retain_rows(&mut self, keep: &[bool]) {
        fn retain<T>(items: &mut Vec<T>, first: usize, keep: &[bool]) {
            let mut flags = std::iter::repeat_n(&true, first).chain(keep);
            items.retain(|_| flags.next() == Some(&true));
        }

        let first_slack = self.costs.len();
        retain(&mut self.rows, 0, keep);
        retain(&mut self.bounds, first_slack, keep);
        retain(&mut self.basis.is_basic, first_slack, keep);
        retain(&mut self.basis.values, first_slack, keep);
        retain(&mut self.basis.reduced_costs, first_slack, keep);
        retain(&mut self.basis.edge_weights, first_slack, keep);

        self.columns.iter_mut().for_each(Vec::clear);
        for (row, entries) in (0u32..).zip(&self.rows) {
            for entry in entries {
                self.columns[entry.index as usize].push(Entry { index: row, value: entry.value });
            }
        }
        self.updates = None;
    }

    pub fn set_column_bounds(&mut self, column: u32, bounds: Bounds) {
        self.bounds[column as usize] = bounds;
    }

    pub fn set_row_bounds(&mut self, row: u32, bounds: Bounds) {
        self.bounds[self.costs.len() + row as usize] = bounds.negated();
    }

    /// The objective of the last solve. Even an unfinished one gives a lower bound.
    pub fn objective(&self) -> f64 {
        self.basis.objective
    }

    pub fn value(&self, column: u32) -> f64 {
        self.basis.values[column as usize]
    }

    /// The dual value of a row: the rate at which the objective rises with its bounds.
    pub fn dual(&self, row: usize) -> f64 {
        match &self.ray_duals {
            Some(duals) => duals[row],
            None => -self.basis.reduced_costs[self.costs.len() + row],
        }
    }

    /// Pivots until the solution is optimal or its objective exceeds `cutoff`.
    pub fn solve(&mut self, cutoff: f64, max_pivots: usize) -> Status {
        self.ray_duals = None;
        let mut remaining = max_pivots;
        loop {
            let updates = self.updates.filter(|&updates| updates < REFACTOR_INTERVAL);
            let updates = updates.unwrap_or_else(|| {
                self.refactor();
                0
            });
            self.compute_values();

            let limit = remaining.min(REFACTOR_INTERVAL - updates);
            let status = self.run(cutoff, limit);
            remaining -= limit;
            if status != Status::Unfinished || remaining == 0 {
                return status;
            }
        }
    }

    /// Estimates the objective if `row` had other bounds, and leaves the solution as it was. The
    /// last solve must have been optimal.
    pub fn probe(&mut self, row: u32, bounds: Bounds, cutoff: f64, max_pivots: usize) -> f64 {
        let basis = self.basis.clone();
        let factor_len = self.factor.len();
        let updates = self.updates;
        let slack = self.costs.len() + row as usize;
        let old_bounds = std::mem::replace(&mut self.bounds[slack], bounds.negated());

        if !self.basis.is_basic[slack] {
            self.compute_values();
        }
        let status = self.run(cutoff, max_pivots);
        let objective = if status == Status::CutOff { cutoff } else { self.basis.objective };

        self.bounds[slack] = old_bounds;
        self.basis = basis;
        self.factor.truncate(factor_len);
        self.updates = updates;
        self.ray_duals = None;
        objective
    }

    /// Factorises the basis, and recomputes the reduced costs. Slacks replace dependent columns.
    fn refactor(&mut self) {
        let first_slack = self.costs.len();
        let basis = &mut self.basis;
        let basic: Vec<usize> = (0..first_slack).filter(|&column| basis.is_basic[column]).collect();
        // A row is open if its slack is not in the basis.
        let is_open: Vec<bool> = basis.is_basic[first_slack..].iter().map(|basic| !basic).collect();
        let columns = basic.iter().map(|&column| self.columns[column].as_slice());
        let positions = self.factor.rebuild(columns, &is_open);
        self.updates = Some(0);
        self.work += 20 * self.factor.size() as u64;

        basis.variables = (first_slack as u32..self.bounds.len() as u32).collect();
        let mut duals = vec![0.0; self.rows.len()];
        for (&column, position) in basic.iter().zip(positions) {
            if let Some(position) = position {
                basis.variables[position as usize] = column as u32;
                duals[position as usize] = self.costs[column];
            }
        }
        self.factor.solve_transposed(&mut duals);

        let of_columns =
            self.costs.iter().zip(&self.columns).map(|(cost, column)| cost - dot(column, &duals));
        basis.reduced_costs = of_columns.chain(duals.iter().map(|dual| -dual)).collect();
        basis.is_basic.fill(false);
        for &variable in &basis.variables {
            basis.is_basic[variable as usize] = true;
            basis.reduced_costs[variable as usize] = 0.0;
        }
    }

    /// Puts each nonbasic variable at the bound that its reduced cost favours, and computes the
    /// values of the basic ones.
    fn compute_values(&mut self) {
        let mut residuals = vec![0.0; self.rows.len()];
        for (variable, bounds) in self.bounds.iter().enumerate() {
            if self.basis.is_basic[variable] {
                continue;
            }
            let reduced_cost = self.basis.reduced_costs[variable];
            let stays_at_upper =
                self.basis.values[variable] == bounds.upper && reduced_cost <= FLIP_TOLERANCE;
            let is_at_upper = stays_at_upper || reduced_cost < -FLIP_TOLERANCE;
            let value = if is_at_upper { bounds.upper } else { bounds.lower };
            self.basis.values[variable] = value;
            if value != 0.0 {
                self.add_column(variable, -value, &mut residuals);
            }
        }

        self.factor.solve(&mut residuals);
        for (&variable, &value) in self.basis.variables.iter().zip(&residuals) {
            self.basis.values[variable as usize] = value;
        }
        let costs = self.costs.iter().zip(&self.basis.values);
        self.basis.objective = costs.map(|(cost, value)| cost * value).sum();
        self.work += (4 * self.bounds.len() + self.factor.size()) as u64;
    }

    /// Adds a multiple of a variable's column to a vector with one value for each row.
    fn add_column(&self, variable: usize, factor: f64, vector: &mut [f64]) {
        let Some(column) = self.columns.get(variable) else {
            vector[variable - self.columns.len()] += factor;
            return;
        };
        column.iter().for_each(|entry| vector[entry.index as usize] += factor * entry.value);
    }
}

#[cfg(test)]
mod tests;
