//! A solver that keeps its basis for warm starts.
//!
//! Each change is checked when it is made, and applied to the basis by the next [`Solver::solve`].

use super::pivot::{Engine, InputArc};
use super::{Pricing, Problem, Solution, SolveError, check, check_arc, check_supplies};

/// The changes since the last run, which the engine has not seen yet.
#[derive(Debug, Clone, Default)]
struct Changes {
    /// Arcs whose cost changed.
    costs: Vec<u32>,
    /// Arcs whose capacity increased.
    wider: Vec<u32>,
    /// Arcs whose capacity decreased.
    narrower: Vec<u32>,
    /// Whether supplies changed.
    supplies: bool,
}

/// A minimum-cost flow problem with the basis of its last solution.
///
/// ```
/// use debal_plan::solver::simplex::{Arc, Problem, Solver};
/// let arcs = vec![Arc { tail: 0, head: 1, capacity: 9, cost: 2 }];
/// let mut solver = Solver::new(Problem { nodes: 2, supplies: vec![5, -5], arcs })?;
/// assert_eq!(solver.solve()?.objective, 10);
/// solver.set_cost(0, 3)?;
/// solver.set_supplies(&[7, -7])?;
/// assert_eq!(solver.solve()?.objective, 21);
/// # Ok::<(), debal_plan::solver::simplex::SolveError>(())
/// ```
#[derive(Debug, Clone)]
pub struct Solver {
    problem: Problem,
    engine: Engine<i64>,
    budget: u64,
    changes: Changes,
    pricing: Pricing,
    /// The sum of `|cost| * capacity`, so that a change is checked without looking at all arcs.
    max_cost: i128,
    /// The largest `|cost|` that any arc has had.
    largest_cost: i64,
    /// Whether the basis was optimal before the changes.
    optimal: bool,
}

impl Solver {
    /// Checks `problem` and builds the initial basis, in which all supplies flow over artificial
    /// arcs to or from an extra root node.
    ///
    /// # Errors
    /// A named [`SolveError`] for input out of range.
    pub fn new(problem: Problem) -> Result<Solver, SolveError> {
        check(&problem)?;
        let engine = new_engine(&problem);
        let max_cost = problem.arcs.iter().map(max_cost).sum();
        let largest_cost = largest_cost(&problem);
        let budget = u64::MAX;
        let changes = Changes::default();
        let pricing = Pricing::default();
        let optimal = false;
        Ok(Solver { problem, engine, budget, changes, pricing, max_cost, largest_cost, optimal })
    }

    /// Limits the pivots of each call of [`Solver::solve`].
    pub fn set_pivot_budget(&mut self, pivots: u64) {
        self.budget = pivots;
    }

    /// Changes the rule that selects entering arcs.
    pub fn set_pricing(&mut self, rule: Pricing) {
        self.pricing = rule;
        self.engine.set_pricing(rule);
    }

    /// The problem, with all changes so far.
    pub fn problem(&self) -> &Problem {
        &self.problem
    }

    /// Changes the cost per unit of `arc`.
    ///
    /// # Errors
    /// [`SolveError::CostRange`], or [`SolveError::ObjectiveRange`] if the arc does not exist or
    /// the sum of `|cost| * capacity` over all arcs would overflow 128 bits.
    pub fn set_cost(&mut self, arc: u32, cost: i64) -> Result<(), SolveError> {
        if self.change(arc, |a| a.cost = cost)? {
            self.changes.costs.push(arc);
        }
        Ok(())
    }

    /// Changes the capacity of `arc`.
    ///
    /// # Errors
    /// [`SolveError::NegativeCapacity`] or [`SolveError::CapacityRange`], and as
    /// [`Solver::set_cost`].
    pub fn set_capacity(&mut self, arc: u32, capacity: i64) -> Result<(), SolveError> {
        let before = self.problem.arcs.get(arc as usize).map_or(0, |a| a.capacity);
        if self.change(arc, |a| a.capacity = capacity)? {
            let wider = capacity > before;
            let list = if wider { &mut self.changes.wider } else { &mut self.changes.narrower };
            list.push(arc);
        }
        Ok(())
    }

    /// Changes all supplies.
    ///
    /// # Errors
    /// [`SolveError::SuppliesLength`], [`SolveError::SupplyRange`],
    /// [`SolveError::SupplyImbalance`].
    pub fn set_supplies(&mut self, supplies: &[i64]) -> Result<(), SolveError> {
        let nodes = self.problem.nodes;
        let given = supplies.len();
        if given != nodes as usize {
            return Err(SolveError::SuppliesLength { nodes, given });
        }
        check_supplies(supplies)?;
        self.changes.supplies |= self.problem.supplies != supplies;
        self.problem.supplies.copy_from_slice(supplies);
        Ok(())
    }

    /// Solves to proven optimality, from the basis of the last solution where there is one. The
    /// same sequence of calls always gives the same answers.
    ///
    /// # Errors
    /// [`SolveError::Infeasible`] with a cut, [`SolveError::Budget`] when the pivot budget ends
    /// first (solving again goes on from there).
    pub fn solve(&mut self) -> Result<Solution, SolveError> {
        let widening_pivots = self.apply_changes();
        let (pivots, optimal) = self.engine.run(self.budget);
        self.optimal = optimal;
        let pivots = pivots + widening_pivots;
        if !optimal {
            return Err(SolveError::Budget { pivots });
        }

        if let Some(cut) = self.engine.cut() {
            return Err(SolveError::Infeasible(Box::new(cut)));
        }

        let flows = self.engine.flows();
        let potentials = self.engine.potentials();
        let cost = |(a, &f): (&super::Arc, &i64)| i128::from(a.cost) * i128::from(f);
        let objective = self.problem.arcs.iter().zip(&flows).map(cost).sum();
        Ok(Solution { flows, potentials, objective, pivots })
    }

    /// Applies the pending changes to the basis, and returns the number of pivots. Capacities come
    /// first, because raising them needs the potentials of the last solution.
    fn apply_changes(&mut self) -> u64 {
        let Changes { costs, wider, narrower, supplies } = std::mem::take(&mut self.changes);
        let capacity = |arc: u32| self.problem.arcs[arc as usize].capacity;

        // Unless the flow and the tree stay valid under all changes, the basis needs a repair.
        let still_fits = |&arc: &u32| self.engine.fits(arc, capacity(arc));
        let can_widen = wider.is_empty() || self.optimal;
        let keeps_basis = can_widen && !supplies && narrower.iter().all(still_fits);
        for &arc in &narrower {
            self.engine.set_capacity(arc, capacity(arc));
        }

        let mut pivots = 0;
        for &arc in &wider {
            if keeps_basis {
                pivots += u64::from(self.engine.widen(arc, capacity(arc)));
            } else {
                self.engine.set_capacity(arc, capacity(arc));
            }
        }

        for &arc in &costs {
            self.engine.set_cost(arc, self.problem.arcs[arc as usize].cost);
        }

        let artificial = cost_above_any_path(self.largest_cost, self.problem.nodes);
        if !keeps_basis && !self.engine.repair(&self.problem.supplies) {
            self.engine = new_engine(&self.problem);
            self.engine.set_pricing(self.pricing);
        } else if !keeps_basis || !costs.is_empty() {
            self.engine.set_artificial_cost(artificial);
            self.engine.recompute_potentials();
        }
        pivots
    }

    /// Edits an arc. Returns whether it changed.
    fn change(&mut self, arc: u32, edit: impl Fn(&mut super::Arc)) -> Result<bool, SolveError> {
        let slot = self.problem.arcs.get_mut(arc as usize);
        let slot = slot.ok_or(SolveError::ObjectiveRange { arc })?;
        let mut changed = *slot;
        edit(&mut changed);
        if changed == *slot {
            return Ok(false);
        }

        check_arc(self.problem.nodes, arc, &changed)?;
        let rest = self.max_cost - max_cost(slot);
        let sum = rest.checked_add(max_cost(&changed)).ok_or(SolveError::ObjectiveRange { arc })?;
        *slot = changed;
        self.max_cost = sum;
        self.largest_cost = self.largest_cost.max(changed.cost.abs());
        Ok(true)
    }
}

fn new_engine(problem: &Problem) -> Engine<i64> {
    let input_arcs = problem.arcs.iter().map(|a| {
        let tail = a.tail;
        let head = a.head;
        InputArc { tail, head, capacity: a.capacity, cost: a.cost }
    });
    Engine::new(&problem.supplies, input_arcs, artificial_cost(problem))
}

/// The cost of artificial arcs. It exceeds that of any path, so that they are emptied if possible.
/// In a problem without supplies they never carry flow, so they are free; the potentials then have
/// no large constant term.
fn artificial_cost(problem: &Problem) -> i64 {
    if problem.supplies.iter().all(|&supply| supply == 0) {
        return 0;
    }
    cost_above_any_path(largest_cost(problem), problem.nodes)
}

fn largest_cost(problem: &Problem) -> i64 {
    problem.arcs.iter().map(|arc| arc.cost.abs()).max().unwrap_or(0)
}

fn cost_above_any_path(largest_cost: i64, nodes: u32) -> i64 {
    (largest_cost + 1) * (i64::from(nodes) + 1)
}

/// The largest magnitude of an arc's term in the objective.
fn max_cost(arc: &super::Arc) -> i128 {
    i128::from(arc.cost.unsigned_abs()) * i128::from(arc.capacity)
}
