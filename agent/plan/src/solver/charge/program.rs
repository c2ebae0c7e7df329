//! The linear relaxation with cuts, and the exact bound that its dual values prove.
//!
//! A link that is used carries an amount between its minimum and its capacity. It therefore has two
//! columns, the shares of carrying either amount, and a row that limits their sum, its *use*, to
//! one. Branching fixes that row. A link without a charge or a minimum needs only one column.
//!
//! The program is solved in floating point. Its dual values then serve as Lagrange multipliers in
//! integer arithmetic. Any multipliers give a valid bound, so rounding errors can only weaken it.

use std::rc::Rc;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::ChargeProblem;
use super::inequality::{Inequality, Share, Term};
use super::relax::State;
use crate::solver::linear::{Bounds, Entry, LinearProgram, Status};

/// Costs are scaled so that the objective is about this, which the simplex's tolerances assume.
const TYPICAL_OBJECTIVE: f64 = 1_000.0;
/// Costs are raised at random by up to this share, because equal costs make the simplex stall.
const RELATIVE_PERTURBATION: f64 = 1e-6;
const ABSOLUTE_PERTURBATION: f64 = 2e-6;
/// The relative margin for rounding errors. The floating-point objective must exceed a cutoff by
/// this much before the exact bound can be expected to exceed it too.
const CUTOFF_MARGIN: f64 = 1e-5;
/// Exact costs are scaled to this many bits, which leaves room for large multipliers.
const EXACT_BITS: u32 = 96;

/// The place of a link in the linear program.
#[derive(Debug, Clone, Copy, Default)]
struct Indices {
    at_minimum: Option<u32>,
    at_capacity: Option<u32>,
    use_row: Option<u32>,
}

/// A row for the flow through a node, or for a cut.
struct Row {
    inequality: Rc<Inequality>,
    /// The factor by which the linear program's row is larger.
    scale: f64,
    /// The number of consecutive solutions in which the cut was slack.
    idle: u32,
}

pub(super) struct Program<'a> {
    /// The problem, with its capacities reduced to what an acyclic flow can use.
    tight: &'a ChargeProblem,
    linear: LinearProgram,
    indices: Vec<Indices>,
    /// The rows that follow those of the links: one equation for each node, and then the cuts.
    rows: Vec<Row>,
    /// The linear program's index of the first of `rows`.
    first_row: usize,
    /// The cost that one unit of the linear program's objective stands for.
    cost_unit: f64,
    /// Exact costs are in units of `2^-fraction_bits`.
    fraction_bits: u32,
}

/// A Lagrangian bound, in which each link is used or not, whichever is cheaper.
pub(super) struct DualBound {
    total: i128,
    /// The reduced cost of using each link.
    use_costs: Vec<i128>,
    fraction_bits: u32,
}

impl DualBound {
    /// The lower bound on the cost of every flow in this branch-and-bound node.
    pub fn value(&self) -> i128 {
        self.rounded_up(self.total)
    }

    /// The more expensive decision about an undecided link, and the bound after it.
    pub fn worse_decision(&self, link: usize) -> (State, i128) {
        let use_cost = self.use_costs[link];
        let state = if use_cost > 0 { State::On } else { State::Off };
        (state, self.rounded_up(self.total.saturating_add(use_cost.saturating_abs())))
    }

    /// Converts a cost in units of `2^-fraction_bits` to a whole cost, rounding up.
    fn rounded_up(&self, scaled: i128) -> i128 {
        (scaled.saturating_sub(1) >> self.fraction_bits) + 1
    }
}

impl<'a> Program<'a> {
    /// `typical_cost` is the order of magnitude of the optimum.
    pub fn new(tight: &'a ChargeProblem, typical_cost: i128) -> Program<'a> {
        let cost_unit = typical_cost.max(1) as f64 / TYPICAL_OBJECTIVE;
        let mut rng = ChaCha8Rng::seed_from_u64(0);
        let mut costs = Vec::new();
        let mut add_column = |cost: i128| {
            let cost = cost as f64 / cost_unit;
            let perturbation = cost * RELATIVE_PERTURBATION + ABSOLUTE_PERTURBATION;
            costs.push(cost + perturbation * rng.random::<f64>());
            Some(costs.len() as u32 - 1)
        };

        let mut indices = vec![Indices::default(); tight.links.len()];
        for (indices, link) in indices.iter_mut().zip(&tight.links) {
            if link.capacity > 0 {
                indices.at_capacity = add_column(link.cost_if_used(link.capacity));
            }
            if link.capacity > 0 && link.needs_decision() {
                indices.at_minimum = add_column(link.cost_if_used(link.minimum));
            }
        }

        let mut linear = LinearProgram::new(costs);
        for indices in &mut indices {
            if let (Some(low), Some(high)) = (indices.at_minimum, indices.at_capacity) {
                indices.use_row = Some(linear.row_count() as u32);
                let entries = [low, high].map(|index| Entry { index, value: 1.0 });
                linear.add_row(entries.to_vec(), use_bounds(State::Free));
            }
        }

        let fraction_bits = EXACT_BITS.saturating_sub(tight.max_cost().max(1).ilog2());
        let first_row = linear.row_count();
        let rows = Vec::new();
        let mut program =
            Program { tight, linear, indices, rows, first_row, cost_unit, fraction_bits };
        for equation in conservation(tight) {
            program.add_row(Rc::new(equation));
        }
        program
    }

    /// Adds a cut, or one of the nodes' equations.
    pub fn add_row(&mut self, inequality: Rc<Inequality>) {
        let mut entries = Vec::new();
        let mut max_left_side = 0.0;
        for term in &inequality.terms {
            let Indices { at_minimum, at_capacity, .. } = self.indices[term.link as usize];
            for (column, value) in [(at_minimum, term.at_minimum), (at_capacity, term.at_capacity)]
            {
                if let Some(index) = column.filter(|_| value != 0) {
                    entries.push(Entry { index, value: value as f64 });
                    max_left_side += value.max(0) as f64;
                }
            }
        }

        // Scale the row so that no coefficient exceeds one.
        let largest = entries.iter().fold(1.0, |largest, entry| entry.value.abs().max(largest));
        let scale = 1.0 / largest;
        entries.iter_mut().for_each(|entry| entry.value *= scale);

        // The solver needs both bounds for each row. A cut has only a lower one, so it gets an
        // upper bound that its left side cannot reach.
        let lower = inequality.right_side as f64 * scale;
        let is_equation = self.rows.len() < self.tight.supplies.len();
        let upper = if is_equation { lower } else { lower.max(max_left_side * scale) + 1.0 };
        self.linear.add_row(entries, Bounds { lower, upper });
        self.rows.push(Row { inequality, scale, idle: 0 });
    }

    /// Removes the cuts that more than `max_idle` calls in a row have found slack.
    pub fn remove_idle_cuts(&mut self, max_idle: u32) {
        let nodes = self.tight.supplies.len();
        for (number, row) in self.rows.iter_mut().enumerate().skip(nodes) {
            row.idle = if self.linear.is_slack(self.first_row + number) { row.idle + 1 } else { 0 };
        }

        // Each removal costs a factorisation. So wait until one cut is overdue, and then also
        // remove those that have been slack for over half as long.
        if self.rows.iter().any(|row| row.idle > max_idle) {
            let is_kept = |row: &Row| row.idle <= max_idle / 2;
            let mut keep = vec![true; self.first_row];
            keep.extend(self.rows.iter().map(is_kept));
            self.linear.retain_rows(&keep);
            self.rows.retain(is_kept);
        }
    }

    /// Applies a node's branching decisions to the bounds of the columns and of the use rows.
    pub fn set_states(&mut self, states: &[State]) {
        for (indices, &state) in self.indices.iter().zip(states) {
            let upper = if state == State::Off { 0.0 } else { 1.0 };
            for column in indices.at_minimum.into_iter().chain(indices.at_capacity) {
                self.linear.set_column_bounds(column, Bounds { lower: 0.0, upper });
            }
            if let Some(row) = indices.use_row {
                // The column bounds already keep a link that is off at zero.
                let state = if state == State::Off { State::Free } else { state };
                self.linear.set_row_bounds(row, use_bounds(state));
            }
        }
    }

    /// Continues the simplex for up to `max_pivots`. Stops early once the objective, which is a
    /// lower bound, is clearly above `cutoff`.
    pub fn solve(&mut self, cutoff: i128, max_pivots: usize) -> Status {
        self.linear.solve(self.linear_cutoff(cutoff), max_pivots)
    }

    /// Estimates by how much a decision would raise the objective, up to `cutoff`.
    pub fn probe(&mut self, link: u32, state: State, cutoff: i128, max_pivots: usize) -> f64 {
        let Some(row) = self.indices[link as usize].use_row else { return 0.0 };
        let cutoff = self.linear_cutoff(cutoff);
        let objective = self.linear.probe(row, use_bounds(state), cutoff, max_pivots);
        (objective - self.linear.objective()) * self.cost_unit
    }

    /// Converts a cutoff to the linear program's units, and adds a margin for rounding errors.
    fn linear_cutoff(&self, cutoff: i128) -> f64 {
        let cutoff = cutoff as f64 / self.cost_unit;
        cutoff + (cutoff.abs() + TYPICAL_OBJECTIVE) * CUTOFF_MARGIN
    }

    /// The approximate cost of the last solution.
    pub fn objective(&self) -> f64 {
        self.linear.objective() * self.cost_unit
    }

    /// Whether the last solution costs less than `cost`, by more than its errors explain.
    pub fn is_clearly_below(&self, cost: i128) -> bool {
        self.objective() < cost as f64 * (1.0 - CUTOFF_MARGIN)
    }

    /// The last solution.
    pub fn shares(&self) -> Vec<Share> {
        let value = |column: Option<u32>| column.map_or(0.0, |c| self.linear.value(c).max(0.0));
        let share = |indices: &Indices| Share {
            at_minimum: value(indices.at_minimum),
            at_capacity: value(indices.at_capacity),
        };
        self.indices.iter().map(share).collect()
    }

    pub fn work(&self) -> u64 {
        self.linear.work
    }

    pub fn pivots(&self) -> u64 {
        self.linear.pivots
    }

    /// The bound that the last dual values prove for the flows that follow `states`. `None` on
    /// overflow.
    pub fn dual_bound(&self, states: &[State]) -> Option<DualBound> {
        let links = &self.tight.links;
        let bits = self.fraction_bits;
        let mut at_minimum: Vec<i128> =
            links.iter().map(|link| link.cost_if_used(link.minimum.min(link.capacity))).collect();
        let mut at_capacity: Vec<i128> =
            links.iter().map(|link| link.cost_if_used(link.capacity)).collect();
        at_minimum.iter_mut().chain(&mut at_capacity).for_each(|cost| *cost <<= bits);

        // Move each row into the objective, with its dual value as the multiplier. That of a cut
        // must not be negative.
        let mut total = 0i128;
        let exact_unit = self.cost_unit * (1u128 << bits) as f64;
        for (number, row) in self.rows.iter().enumerate() {
            let dual = self.linear.dual(self.first_row + number);
            let is_cut = number >= self.tight.supplies.len();
            if dual == 0.0 || (is_cut && dual < 0.0) {
                continue;
            }
            let multiplier = (dual * row.scale * exact_unit) as i128;
            total = total.checked_add(multiplier.checked_mul(row.inequality.right_side)?)?;
            for term in &row.inequality.terms {
                let link = term.link as usize;
                let reduced = |cost: i128, coefficient: i64| {
                    cost.checked_sub(multiplier.checked_mul(coefficient.into())?)
                };
                at_minimum[link] = reduced(at_minimum[link], term.at_minimum)?;
                at_capacity[link] = reduced(at_capacity[link], term.at_capacity)?;
            }
        }

        // Without the rows, each link takes its cheapest option that its state allows.
        let use_costs: Vec<i128> =
            at_minimum.into_iter().zip(at_capacity).map(|(low, high)| low.min(high)).collect();
        for (&use_cost, state) in use_costs.iter().zip(states) {
            total = total.checked_add(match state {
                State::Free => use_cost.min(0),
                State::On => use_cost,
                State::Off => 0,
            })?;
        }
        Some(DualBound { total, use_costs, fraction_bits: bits })
    }
}

fn use_bounds(state: State) -> Bounds {
    match state {
        State::Free => Bounds { lower: 0.0, upper: 1.0 },
        State::On => Bounds { lower: 1.0, upper: 1.0 },
        State::Off => Bounds { lower: 0.0, upper: 0.0 },
    }
}

/// For each node, its outflow less its inflow, which must equal its supply.
fn conservation(tight: &ChargeProblem) -> Vec<Inequality> {
    let empty = |&supply: &i64| Inequality { terms: Vec::new(), right_side: supply.into() };
    let mut equations: Vec<Inequality> = tight.supplies.iter().map(empty).collect();
    for (number, link) in (0u32..).zip(&tight.links).filter(|(_, link)| link.capacity > 0) {
        for (node, sign) in [(link.tail, 1), (link.head, -1)] {
            equations[node as usize].terms.push(Term {
                link: number,
                at_minimum: sign * link.minimum,
                at_capacity: sign * link.capacity,
            });
        }
    }
    equations
}
