//! The pivots of the dual simplex method, with steepest-edge pricing and a ratio test that flips
//! variables between their bounds.

use super::factor::NEGLIGIBLE;
use super::{Bounds, Entry, LinearProgram, REFACTOR_INTERVAL, Status};

/// A basic variable may exceed its bounds by this much.
const PRIMAL_TOLERANCE: f64 = 1e-9;
/// A reduced cost may be wrong by this much, if that allows a larger pivot.
const DUAL_TOLERANCE: f64 = 1e-7;
const MIN_PIVOT: f64 = 1e-9;
/// The factorisation is renewed if a pivot's row and column disagree by this share of its value.
const MAX_PIVOT_ERROR: f64 = 1e-6;
const MIN_EDGE_WEIGHT: f64 = 1e-4;

/// The vectors of a pivot, which are kept to save their allocation.
#[derive(Debug, Default)]
pub(super) struct Buffers {
    /// The leaving variable's row of the tableau: an entry for each column, and then its row of
    /// the inverse, which has the entries of the slacks.
    dense_row: Vec<f64>,
    /// The entries of nonbasic variables in that row.
    row: Vec<Entry>,
    breakpoints: Vec<Breakpoint>,
    flipped: Vec<u32>,
    column: Vec<f64>,
}

/// A basic variable that is outside its bounds.
#[derive(Debug, Clone, Copy)]
struct Leaving {
    position: usize,
    variable: usize,
    /// The bound that it exceeds.
    bound: f64,
    /// Its value less that bound.
    excess: f64,
}

/// The length of the dual step at which a nonbasic variable's reduced cost changes its sign.
#[derive(Debug, Clone, Copy)]
struct Breakpoint {
    variable: u32,
    step: f64,
    /// The magnitude of the variable's entry in the pivot row.
    pivot: f64,
}

/// The result of the ratio test.
enum Ratio {
    Entering(usize),
    /// From the dual step `step` on, the objective rises with `slope` for ever.
    Unbounded {
        step: f64,
        slope: f64,
    },
}

impl LinearProgram {
    /// Makes at most `max_pivots` pivots, without a new factorisation.
    pub(super) fn run(&mut self, cutoff: f64, max_pivots: usize) -> Status {
        let mut buffers = std::mem::take(&mut self.buffers);
        let status = self.run_with(cutoff, max_pivots, &mut buffers);
        self.buffers = buffers;
        status
    }

    fn run_with(&mut self, cutoff: f64, max_pivots: usize, buffers: &mut Buffers) -> Status {
        for _ in 0..max_pivots {
            if self.basis.objective > cutoff {
                return Status::CutOff;
            }
            let Some(leaving) = self.choose_leaving() else { return Status::Optimal };

            self.compute_row(leaving.position, buffers);
            match self.ratio_test(leaving, buffers) {
                Ratio::Entering(entering) => {
                    if !self.exchange(leaving, entering, buffers) {
                        // This forces a new factorisation before the next pivot.
                        self.updates = Some(REFACTOR_INTERVAL);
                        break;
                    }
                }
                Ratio::Unbounded { step, slope } => {
                    // There is no solution. Follow the ray until the objective is well past the
                    // cutoff, so that the dual values prove this.
                    let step = step + 2.0 * (cutoff - self.basis.objective) / slope;
                    let ray = buffers.dense_row[self.costs.len()..].iter().enumerate();
                    let step = step.copysign(leaving.excess);
                    let duals = ray.map(|(row, direction)| self.dual(row) + step * direction);
                    self.ray_duals = Some(duals.collect());
                    return Status::CutOff;
                }
            }
        }
        Status::Unfinished
    }

    /// The basic variable with the largest violation of its bounds, relative to its edge weight.
    /// `None` if all are within their bounds.
    fn choose_leaving(&self) -> Option<Leaving> {
        let mut best = None;
        let mut best_score = 0.0;
        for (position, &variable) in self.basis.variables.iter().enumerate() {
            let variable = variable as usize;
            let value = self.basis.values[variable];
            let Bounds { lower, upper } = self.bounds[variable];
            let bound = if value < lower - PRIMAL_TOLERANCE {
                lower
            } else if value > upper + PRIMAL_TOLERANCE {
                upper
            } else {
                continue;
            };

            let excess = value - bound;
            let score = excess * excess / self.basis.edge_weights[variable];
            if score >= best_score {
                best_score = score;
                best = Some(Leaving { position, variable, bound, excess });
            }
        }
        best
    }

    /// Computes the tableau's row at `position` into `buffers.dense_row` and `buffers.row`.
    fn compute_row(&mut self, position: usize, buffers: &mut Buffers) {
        reset(&mut buffers.dense_row, self.bounds.len());
        let (of_columns, inverse_row) = buffers.dense_row.split_at_mut(self.costs.len());
        inverse_row[position] = 1.0;
        self.factor.solve_transposed(inverse_row);
        for (entries, &factor) in self.rows.iter().zip(&*inverse_row) {
            if factor.abs() > NEGLIGIBLE {
                for entry in entries {
                    of_columns[entry.index as usize] += factor * entry.value;
                }
                self.work += entries.len() as u64;
            }
        }

        buffers.row.clear();
        for (index, &value) in (0u32..).zip(&buffers.dense_row) {
            if value.abs() > NEGLIGIBLE && !self.basis.is_basic[index as usize] {
                buffers.row.push(Entry { index, value });
            }
        }
        self.work += (3 * self.bounds.len() + 8 * buffers.row.len()) as u64;
    }

    /// Chooses the entering variable, and collects in `buffers.flipped` the variables that move to
    /// their other bound. Breakpoints are taken in groups of nearly equal step. A group is flipped
    /// if that removes only a part of the leaving variable's excess. Otherwise its variable with
    /// the largest pivot enters.
    fn ratio_test(&self, leaving: Leaving, buffers: &mut Buffers) -> Ratio {
        let Buffers { row, breakpoints, flipped, .. } = buffers;
        flipped.clear();
        breakpoints.clear();
        for entry in row.iter() {
            let variable = entry.index as usize;
            let Bounds { lower, upper } = self.bounds[variable];
            let direction = if self.basis.values[variable] == lower { 1.0 } else { -1.0 };
            let pivot = entry.value * direction * leaving.excess.signum();
            if pivot > MIN_PIVOT && lower < upper {
                let step = self.basis.reduced_costs[variable] * direction / pivot;
                breakpoints.push(Breakpoint { variable: entry.index, step, pivot });
            }
        }

        let mut slope = leaving.excess.abs();
        let mut step = 0.0;
        while !breakpoints.is_empty() {
            let tolerated = |point: &Breakpoint| point.step + DUAL_TOLERANCE / point.pivot;
            step = breakpoints.iter().map(tolerated).fold(f64::INFINITY, f64::min);

            let group_start = flipped.len();
            let mut largest: Option<Breakpoint> = None;
            breakpoints.retain(|point| {
                if point.step > step {
                    return true;
                }
                let Bounds { lower, upper } = self.bounds[point.variable as usize];
                slope -= point.pivot * (upper - lower);
                flipped.push(point.variable);
                largest = largest.filter(|other| other.pivot >= point.pivot).or(Some(*point));
                false
            });
            // `slope` is the excess that would remain if this group were flipped too.
            if let Some(point) = largest.filter(|_| slope <= PRIMAL_TOLERANCE) {
                flipped.truncate(group_start);
                return Ratio::Entering(point.variable as usize);
            }
        }
        Ratio::Unbounded { step: step.max(0.0), slope }
    }

    /// Replaces `leaving` by `entering` in the basis. Returns false if the factorisation is too
    /// inexact for this pivot.
    fn exchange(&mut self, leaving: Leaving, entering: usize, buffers: &mut Buffers) -> bool {
        self.flip_bounds(buffers);
        let column = &mut buffers.column;
        reset(column, self.rows.len());
        self.add_column(entering, 1.0, column);
        self.factor.solve(column);
        let pivot = column[leaving.position];

        // The pivot was computed both from its row and from its column. If the two disagree, a new
        // factorisation helps, unless this one is new already.
        let error = (pivot - buffers.dense_row[entering]).abs();
        if error > MAX_PIVOT_ERROR * pivot.abs() && (self.updates != Some(0) || pivot == 0.0) {
            return false;
        }

        let basis = &mut self.basis;
        let amount = (basis.values[leaving.variable] - leaving.bound) / pivot;
        basis.objective += amount * basis.reduced_costs[entering];
        basis.values[entering] += amount;

        // A reduced cost that was wrong within the tolerance must not reverse the step.
        let step = basis.reduced_costs[entering] / pivot;
        let step = if step * leaving.excess > 0.0 { step } else { 0.0 };
        for entry in &buffers.row {
            basis.reduced_costs[entry.index as usize] -= step * entry.value;
        }
        basis.reduced_costs[entering] = 0.0;
        basis.reduced_costs[leaving.variable] = -step;

        // The update of the steepest-edge weights is that of Forrest and Goldfarb.
        let products = &mut buffers.dense_row[self.costs.len()..];
        let weight: f64 = products.iter().map(|value| value * value).sum();
        self.factor.solve(products);
        for ((&variable, &entry), &product) in basis.variables.iter().zip(&*column).zip(&*products)
        {
            if entry != 0.0 {
                basis.values[variable as usize] -= amount * entry;
                let ratio = entry / pivot;
                let old = &mut basis.edge_weights[variable as usize];
                *old = (*old + ratio * (ratio * weight - 2.0 * product)).max(MIN_EDGE_WEIGHT);
            }
        }
        basis.edge_weights[entering] = (weight / (pivot * pivot)).max(MIN_EDGE_WEIGHT);

        basis.values[leaving.variable] = leaving.bound;
        basis.is_basic[leaving.variable] = false;
        basis.is_basic[entering] = true;
        basis.variables[leaving.position] = entering as u32;
        self.factor.replace(leaving.position as u32, column);
        self.updates = self.updates.map(|updates| updates + 1);
        self.pivots += 1;
        self.work += (2 * self.factor.size() + 6 * self.rows.len()) as u64;
        true
    }

    /// Moves each variable in `buffers.flipped` to its other bound, and updates the basic values.
    fn flip_bounds(&mut self, buffers: &mut Buffers) {
        if buffers.flipped.is_empty() {
            return;
        }
        let changes = &mut buffers.column;
        reset(changes, self.rows.len());
        for variable in buffers.flipped.iter().map(|&variable| variable as usize) {
            let Bounds { lower, upper } = self.bounds[variable];
            let old = self.basis.values[variable];
            let new = if old == lower { upper } else { lower };
            self.basis.values[variable] = new;
            self.basis.objective += (new - old) * self.basis.reduced_costs[variable];
            self.add_column(variable, new - old, changes);
        }

        self.factor.solve(changes);
        for (&variable, change) in self.basis.variables.iter().zip(changes) {
            self.basis.values[variable as usize] -= *change;
        }
    }
}

fn reset(vector: &mut Vec<f64>, length: usize) {
    vector.clear();
    vector.resize(length, 0.0);
}
