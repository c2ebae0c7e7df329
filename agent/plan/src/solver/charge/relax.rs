//! The exact relaxation: a minimum-cost flow in which the charge of each undecided link is spread
//! over its capacity. It closes the leaves of the search, and solves the flows of the heuristics.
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

/// Width and scale of the numbers: costs are multiplied by the scale so that little is lost when
/// charges are divided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scale {
    /// 64 bits.
    Narrow(i128),
    /// 128 bits.
    Wide(i128),
}

impl Scale {
    /// The widest scale at which nothing can overflow, narrow if that loses next to nothing.
    pub fn choose(tight: &ChargeProblem) -> Option<Scale> {
        let nodes = tight.supplies.len() as i128 + 2;
        let usable = tight.links.iter().filter(|link| link.capacity > 0);
        let dearest = usable
            .map(|link| link.unit_cost + link.fixed_cost / i128::from(link.capacity) + 1)
            .max()
            .unwrap_or(1);
        // A potential sums at most `nodes` arcs, each at most prohibitive, which is more than
        // `nodes` of the dearest; a reduced cost takes five of them, and costs have a headroom.
        let span = dearest.checked_mul(nodes)?.checked_mul(nodes)?.checked_mul(64)?;
        let total: i128 = tight.supplies.iter().map(|&s| i128::from(s.max(0))).sum();
        let narrow = power_below((1 << 62) / span).min(1 << 40);
        if narrow >= 1 && narrow >= total / 64 {
            return Some(Scale::Narrow(narrow));
        }

        // What is divided is a charge times the scale.
        let charge = tight.links.iter().map(|link| link.fixed_cost).max().unwrap_or(0) + 1;
        let sum = charge.checked_mul(tight.links.len() as i128 + 1)?.checked_mul(64)?;
        let wide = power_below(((1i128 << 126) / span).min((1i128 << 126) / sum)).min(1 << 70);
        (wide >= 1).then_some(Scale::Wide(wide))
    }
}

/// The largest power of two that is not above `most`, zero if `most` is below one.
fn power_below(most: i128) -> i128 {
    if most < 1 { 0 } else { 1 << most.ilog2() }
}

/// The solution of a relaxation.
#[derive(Debug, Clone)]
pub(super) struct Relaxed {
    /// No flow of this node costs less.
    pub bound: i128,
    /// The flow that attains the bound.
    pub flows: Vec<i64>,
}

/// The engine with the costs of some node.
pub(super) struct Relaxation<'a, C> {
    tight: &'a ChargeProblem,
    engine: Engine<C>,
    /// Per link, its arc and, where it has a minimum, the arc that carries what is above it.
    arcs: Vec<(u32, Option<u32>)>,
    states: Vec<State>,
    charges: Charges,
    scale: i128,
    /// No link's scaled cost is above this.
    dearest: i128,
    prohibitive: C,
    pub pivots: u64,
    /// An estimate of the operations so far.
    pub work: u64,
}

impl<'a, C: Cost> Relaxation<'a, C> {
    pub fn new(tight: &'a ChargeProblem, scale: i128) -> Relaxation<'a, C> {
        let nodes = tight.supplies.len() as i128 + 1;
        let mut ways = Vec::new();
        let mut arcs = Vec::new();
        let mut dearest = 0;
        for link in &tight.links {
            let tail = link.tail;
            let head = link.head;
            let cost = free_cost(link.unit_cost, link.fixed_cost, link.capacity, scale);
            dearest = dearest.max(cost);
            let first = ways.len() as u32;
            let cost = C::narrow(cost);
            let least = link.minimum.min(link.capacity);
            if least > 0 {
                ways.push(InputArc { tail, head, capacity: least, cost });
                ways.push(InputArc { tail, head, capacity: link.capacity - least, cost });
                arcs.push((first, Some(first + 1)));
            } else {
                ways.push(InputArc { tail, head, capacity: link.capacity, cost });
                arcs.push((first, None));
            }
        }

        let dearest = (dearest + 1) * COST_HEADROOM;
        let prohibitive = C::narrow((dearest + 1) * nodes);
        let engine = Engine::new(&tight.supplies, ways.into_iter(), prohibitive);
        let states = vec![State::Free; tight.links.len()];
        let charges = Charges::new(tight, scale);
        Relaxation {
            tight,
            engine,
            arcs,
            states,
            charges,
            scale,
            dearest,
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
        let mut exact = 0i128;
        let mut spread = self.charges.constant;
        for (index, (link, &flow)) in self.tight.links.iter().zip(&flows).enumerate() {
            exact += link.unit_cost * i128::from(flow);
            spread += match states[index] {
                State::Free => self.slope(index as u32) * i128::from(flow),
                State::On => self.charges.remaining[index],
                State::Off => 0,
            };
        }

        let bound = exact + (spread + self.scale - 1).div_euclid(self.scale);
        Some(Relaxed { bound, flows })
    }

    /// The flow at scaled unit costs of the caller's choice, which are cut off at the largest that
    /// the range check allows. It follows `states` as far as it can.
    pub fn solve_with(&mut self, states: &[State], costs: &[i128]) -> Option<Vec<i64>> {
        for (link, (&state, &cost)) in (0u32..).zip(states.iter().zip(costs)) {
            self.set_cost(link, state, cost.min(self.dearest));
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
        self.work += 40 * self.arcs.len() as u64 + 300 * pivots;
    }

    fn set_cost(&mut self, link: u32, state: State, cost: i128) {
        let (first, second) = self.arcs[link as usize];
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

    /// Whether a flow that costs as much as the last one may use `link`, which that one does not.
    /// The last flow must have used no undecided link with a charge.
    pub fn may_enter_at_no_cost(&self, link: u32) -> bool {
        let limits = &self.tight.links[link as usize];
        let is_charge_counted = match self.states[link as usize] {
            State::Off => return false,
            State::On => true,
            State::Free => {
                self.slope(link) * i128::from(limits.capacity) == limits.fixed_cost * self.scale
            }
        };
        is_charge_counted && self.engine.reduced(self.arcs[link as usize].0) <= C::ZERO
    }

    fn is_feasible(&self) -> bool {
        if self.engine.has_unmet_supply() {
            return false;
        }
        let fits = |(index, &(first, second)): (usize, &(u32, Option<u32>))| {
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
        let flow = |&(first, second): &(u32, Option<u32>)| {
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
