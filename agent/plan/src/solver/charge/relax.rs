//! The exact relaxation: a minimum-cost flow in which the charge of each undecided link is spread
//! over its capacity. The branch-and-bound search uses it to finish its leaves without floating
//! point, and the heuristics use it to find the cheapest flow at costs of their own.
//!
//! A link's *charge* is its fixed cost for carrying anything. The caller may have moved part of the
//! charges into a constant, by dual ascent, and then only the *remaining* charges are spread.
//! `tight` is the problem with its capacities reduced to what an acyclic flow can use.
//!
//! Every division rounds down, in units of `1 / scale`, so that the result is a lower bound.

use super::ascent::Charges;
use super::{ChargeProblem, ChargedLink};
use crate::solver::simplex::{Cost, Engine, InputArc};

/// The branching decision about a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum State {
    /// The link is undecided.
    #[default]
    Free,
    /// The link pays its charge, and carries at least its minimum.
    On,
    /// The link carries nothing.
    Off,
}

impl State {
    /// A link's state before any decision.
    pub fn initial(link: &ChargedLink) -> State {
        if link.capacity == 0 { State::Off } else { State::Free }
    }
}

/// A heuristic may give a link this many times the highest cost of the relaxation.
const COST_HEADROOM: i128 = 4;
/// One solve is estimated to take this many operations per link, plus `WORK_PER_PIVOT` per pivot.
const WORK_PER_LINK: u64 = 40;
const WORK_PER_PIVOT: u64 = 300;

/// The integer type for costs, and the factor by which they are scaled. Scaling keeps the rounding
/// loss small when a charge is divided by a capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// 64 bits.
    Narrow(i128),
    /// 128 bits.
    Wide(i128),
}

impl Scale {
    /// Chooses the largest scale at which nothing can overflow. Prefers 64 bits if their scale
    /// loses next to nothing. `None` if even 128 bits are too few.
    pub fn choose(tight: &ChargeProblem) -> Option<Scale> {
        let nodes = tight.supplies.len() as i128 + 2;
        let usable = tight.links.iter().filter(|link| link.capacity > 0);
        let max_unit_cost = usable
            .map(|link| link.unit_cost + link.fixed_cost / i128::from(link.capacity) + 1)
            .max()
            .unwrap_or(1);

        // `span` bounds every unscaled number in the simplex. A potential sums at most `nodes`
        // arcs, each with at most the prohibitive cost, which is about `nodes` times the highest
        // one. The last factor covers the five terms of a reduced cost, and `COST_HEADROOM`.
        let span = max_unit_cost.checked_mul(nodes)?.checked_mul(nodes)?.checked_mul(64)?;
        let total_supply: i128 = tight.supplies.iter().map(|&s| i128::from(s.max(0))).sum();
        let narrow = power_below((1 << 62) / span).min(1 << 40);
        // Rounding loses less than `1 / scale` per unit of flow, so with this scale the whole
        // supply loses at most about 64 units of cost on a link.
        if narrow >= 1 && narrow >= total_supply / 64 {
            return Some(Scale::Narrow(narrow));
        }

        // Charges are scaled before they are divided, so their scaled sum must fit too.
        let max_charge = tight.links.iter().map(|link| link.fixed_cost).max().unwrap_or(0) + 1;
        let charge_span = max_charge.checked_mul(tight.links.len() as i128 + 1)?.checked_mul(64)?;
        let max_scale = ((1i128 << 126) / span).min((1i128 << 126) / charge_span);
        let wide = power_below(max_scale).min(1 << 70);
        (wide >= 1).then_some(Scale::Wide(wide))
    }
}

/// The largest power of two that is not above `limit`, or zero if `limit` is below one.
fn power_below(limit: i128) -> i128 {
    if limit < 1 { 0 } else { 1 << limit.ilog2() }
}

/// The solution of a relaxation.
#[derive(Debug, Clone)]
pub(super) struct Relaxed {
    /// The lower bound on the cost of every flow in this branch-and-bound node.
    pub bound: i128,
    /// The flow that attains the bound.
    pub flows: Vec<i64>,
}

/// The arcs that represent one link in the network simplex.
#[derive(Clone, Copy)]
struct LinkArcs {
    /// Carries the flow up to the link's minimum, or all of it if there is no minimum.
    first: u32,
    /// Carries the flow above the minimum, if the link has one.
    second: Option<u32>,
}

/// A network simplex that is solved again for each branch-and-bound node, with that node's costs.
pub(super) struct Relaxation<'a, C> {
    tight: &'a ChargeProblem,
    engine: Engine<C>,
    /// The arcs of each link.
    arcs: Vec<LinkArcs>,
    states: Vec<State>,
    charges: Charges,
    scale: i128,
    /// The cap on a link's scaled unit cost.
    max_cost: i128,
    /// A cost above that of any path, so that an arc with it is used only if nothing else works.
    prohibitive: C,
    pub pivots: u64,
    /// An estimate of the operations so far.
    pub work: u64,
}

impl<'a, C: Cost> Relaxation<'a, C> {
    pub fn new(tight: &'a ChargeProblem, scale: i128) -> Relaxation<'a, C> {
        let nodes = tight.supplies.len() as i128 + 1;
        let mut input_arcs = Vec::new();
        let mut arcs = Vec::new();
        let mut max_cost = 0;
        for link in &tight.links {
            let tail = link.tail;
            let head = link.head;
            let cost = free_cost(link.unit_cost, link.fixed_cost, link.capacity, scale);
            max_cost = max_cost.max(cost);

            let first = input_arcs.len() as u32;
            let cost = C::narrow(cost);
            let minimum = link.minimum.min(link.capacity);
            if minimum > 0 {
                input_arcs.push(InputArc { tail, head, capacity: minimum, cost });
                input_arcs.push(InputArc { tail, head, capacity: link.capacity - minimum, cost });
                arcs.push(LinkArcs { first, second: Some(first + 1) });
            } else {
                input_arcs.push(InputArc { tail, head, capacity: link.capacity, cost });
                arcs.push(LinkArcs { first, second: None });
            }
        }

        let max_cost = (max_cost + 1) * COST_HEADROOM;
        let prohibitive = C::narrow((max_cost + 1) * nodes);
        let engine = Engine::new(&tight.supplies, input_arcs.into_iter(), prohibitive);
        let states = vec![State::Free; tight.links.len()];
        let charges = Charges::new(tight, scale);
        Relaxation {
            tight,
            engine,
            arcs,
            states,
            charges,
            scale,
            max_cost,
            prohibitive,
            pivots: 0,
            work: 0,
        }
    }

    /// Solves the relaxation with these decisions and remaining charges. `None` if it is
    /// infeasible.
    pub fn solve(&mut self, states: &[State], charges: Charges) -> Option<Relaxed> {
        self.charges = charges;
        self.states.copy_from_slice(states);
        for link in 0..self.arcs.len() as u32 {
            self.set_cost(link, states[link as usize], self.unit_cost(link));
        }

        self.optimise();
        if !self.is_feasible() {
            return None;
        }

        let flows = self.flows();
        let mut variable_cost = 0i128;
        let mut scaled_charges = self.charges.constant;
        for (index, (link, &flow)) in self.tight.links.iter().zip(&flows).enumerate() {
            variable_cost += link.unit_cost * i128::from(flow);
            scaled_charges += match states[index] {
                State::Free => self.slope(index as u32) * i128::from(flow),
                State::On => self.charges.remaining[index],
                State::Off => 0,
            };
        }

        // Every flow has a whole cost, so the bound may be rounded up.
        let bound = variable_cost + (scaled_charges + self.scale - 1).div_euclid(self.scale);
        Some(Relaxed { bound, flows })
    }

    /// The cheapest flow at the given scaled unit costs, which are capped so that nothing
    /// overflows. The flow follows `states` as far as it can.
    pub fn solve_with(&mut self, states: &[State], costs: &[i128]) -> Option<Vec<i64>> {
        for (link, (&state, &cost)) in (0u32..).zip(states.iter().zip(costs)) {
            self.set_cost(link, state, cost.min(self.max_cost));
        }
        self.optimise();
        (!self.engine.has_unmet_supply()).then(|| self.flows())
    }

    /// The scaled unit costs of the last call of [`Relaxation::solve`].
    pub fn unit_costs(&self) -> Vec<i128> {
        (0..self.arcs.len() as u32).map(|link| self.unit_cost(link)).collect()
    }

    fn unit_cost(&self, link: u32) -> i128 {
        let slope = if self.states[link as usize] == State::Free { self.slope(link) } else { 0 };
        self.tight.links[link as usize].unit_cost * self.scale + slope
    }

    fn optimise(&mut self) {
        self.engine.recompute_potentials();
        let (pivots, _) = self.engine.run(u64::MAX);
        self.pivots += pivots;
        self.work += WORK_PER_LINK * self.arcs.len() as u64 + WORK_PER_PIVOT * pivots;
    }

    fn set_cost(&mut self, link: u32, state: State, cost: i128) {
        let LinkArcs { first, second } = self.arcs[link as usize];
        let (below, above) = match state {
            // Filling the part up to the minimum is worth more than anything else.
            State::On if second.is_some() => (C::narrow(cost) - self.prohibitive, C::narrow(cost)),
            State::On | State::Free => (C::narrow(cost), C::narrow(cost)),
            State::Off => (self.prohibitive, self.prohibitive),
        };
        self.engine.set_cost(first, below);
        if let Some(second) = second {
            self.engine.set_cost(second, above);
        }
    }

    /// The factor by which costs are scaled.
    pub fn scale(&self) -> i128 {
        self.scale
    }

    /// An undecided link's remaining charge per unit of capacity, scaled.
    fn slope(&self, link: u32) -> i128 {
        let capacity = self.tight.links[link as usize].capacity;
        let remaining = self.charges.remaining[link as usize];
        if capacity > 0 && remaining > 0 { remaining / i128::from(capacity) } else { 0 }
    }

    /// Whether another flow of the same cost as the last solution might use `link`, which that
    /// solution leaves empty. The solution must have used no undecided link with a charge.
    pub fn may_enter_at_no_cost(&self, link: u32) -> bool {
        let limits = &self.tight.links[link as usize];
        let is_charge_counted = match self.states[link as usize] {
            State::Off => return false,
            State::On => true,
            State::Free => {
                self.slope(link) * i128::from(limits.capacity) == limits.fixed_cost * self.scale
            }
        };
        is_charge_counted && self.engine.reduced(self.arcs[link as usize].first) <= C::ZERO
    }

    /// Whether the last flow meets all supplies, avoids the links that are off, and fills those
    /// that are on up to their minimums.
    fn is_feasible(&self) -> bool {
        if self.engine.has_unmet_supply() {
            return false;
        }
        let fits = |(index, &LinkArcs { first, second }): (usize, &LinkArcs)| {
            let flow = self.engine.flow(first);
            match (self.states[index], second) {
                (State::Off, _) => flow == 0 && second.is_none_or(|s| self.engine.flow(s) == 0),
                (State::On, Some(_)) => flow == self.tight.links[index].minimum,
                _ => true,
            }
        };
        self.arcs.iter().enumerate().all(fits)
    }

    fn flows(&self) -> Vec<i64> {
        let flow = |&LinkArcs { first, second }: &LinkArcs| {
            self.engine.flow(first) + second.map_or(0, |s| self.engine.flow(s))
        };
        self.arcs.iter().map(flow).collect()
    }
}

/// The scaled cost of one unit on an undecided link.
fn free_cost(unit_cost: i128, fixed_cost: i128, capacity: i64, scale: i128) -> i128 {
    let share = if capacity > 0 { fixed_cost * scale / i128::from(capacity) } else { 0 };
    unit_cost * scale + share
}
