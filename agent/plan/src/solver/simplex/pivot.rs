//! The simplex engine: the basis, flows and potentials, and the pivot between two bases.
//!
//! *Real* arcs are the caller's. *Artificial* arcs join each node to an extra root node, and carry
//! the supply that real arcs do not carry yet. A pivot never brings one into the basis, and the
//! input must have passed `super::check`. That keeps all numbers in range:
//!
//! * A real arc's flow is at most its capacity (2^61).
//! * An artificial flow is at most the total supply (2^62), because a cycle that fills two
//!   artificial arcs costs more than any path can earn.
//! * A potential differs from the root's by at most twice the artificial cost (2^61). Only such
//!   differences matter: a pivot shifts the smaller side of the tree, so the root's own potential
//!   drifts and may wrap.

use super::cost::Cost;
use super::potentials::Potentials;
use super::pricing::{ArcState, Pricer, Pricing, PricingArc, PricingInput};
use super::tree::Tree;

/// The flow and capacity of one arc.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    pub flow: i64,
    pub capacity: i64,
}

/// The arc that leaves the basis in a pivot.
#[derive(Debug, Clone, Copy)]
enum Leaving {
    /// The entering arc itself meets its other bound.
    Entering,
    /// The arc above this node, on the side of the entering arc's start.
    BeforeEntering(u32),
    /// The arc above this node, on the side of the entering arc's end.
    AfterEntering(u32),
}

/// Controls how often nodes are renumbered. Potentials are updated in runs of consecutive
/// positions, and a renumbering makes those runs longer. It takes place once the number of updated
/// runs exceeds the number of arcs divided by this constant.
const RENUMBER_DIVISOR: u64 = 5;

/// The state between pivots.
///
/// Internally, arcs are indexed by *slot* and nodes by *position*. Slots interleave the caller's
/// arcs, so that each pricing block samples the whole network even if the input order follows the
/// topology. Real arcs come first, and then one artificial arc for each node. Positions are
/// reassigned in the tree's preorder from time to time, so that a subtree is mostly contiguous in
/// memory.
#[derive(Debug, Clone)]
pub(crate) struct Engine<C> {
    pub(super) real_arcs: usize,
    /// The slot of each real arc.
    pub(super) slots: Vec<u32>,
    /// The position of each node, including the root.
    pub(super) positions: Vec<u32>,
    /// The inverse of `positions`.
    pub(super) node_at: Vec<u32>,
    /// The number of runs of consecutive positions whose potentials were updated since the last
    /// renumbering.
    runs_updated: u64,
    pub(super) arcs: Vec<PricingArc<C>>,
    pub(super) loads: Vec<Load>,
    pub(super) states: Vec<ArcState>,
    potentials: Potentials<C>,
    pub(super) tree: Tree,
    pricer: Pricer,
}

/// A real arc, as passed to [`Engine::new`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct InputArc<C> {
    pub tail: u32,
    pub head: u32,
    pub capacity: i64,
    /// The cost per unit.
    pub cost: C,
}

impl<C: Cost> Engine<C> {
    /// Builds the initial basis. All real arcs are empty, and every supply flows to or from the
    /// root over an artificial arc with the cost `artificial`.
    pub fn new(
        supplies: &[i64],
        input_arcs: impl Iterator<Item = InputArc<C>>,
        artificial: C,
    ) -> Engine<C> {
        let nodes = supplies.len() as u32;
        let input_arcs: Vec<InputArc<C>> = input_arcs.collect();
        let real_arcs = input_arcs.len();
        let mut arcs = Vec::new();
        let mut loads = Vec::new();
        let mut slots = vec![0; real_arcs];
        let stride = real_arcs.isqrt().max(1);
        for arc in (0..stride).flat_map(|first| (first..real_arcs).step_by(stride)) {
            slots[arc] = arcs.len() as u32;
            let input = input_arcs[arc];
            arcs.push(PricingArc { cost: input.cost, tail: input.tail, head: input.head });
            loads.push(Load { flow: 0, capacity: input.capacity });
        }

        let mut potentials = Vec::with_capacity(nodes as usize + 1);
        for (node, &supply) in (0..nodes).zip(supplies) {
            let (tail, head) = if supply >= 0 { (node, nodes) } else { (nodes, node) };
            arcs.push(PricingArc { cost: artificial, tail, head });
            loads.push(Load { flow: supply.abs(), capacity: i64::MAX });
            potentials.push(if supply >= 0 { -artificial } else { artificial });
        }

        potentials.push(C::ZERO);
        let mut states = vec![ArcState::Empty; real_arcs];
        states.resize(arcs.len(), ArcState::Basic);
        let tree = Tree::star(nodes, real_arcs as u32, |v| supplies[v as usize] >= 0);
        let pricer = Pricer::new(real_arcs, Pricing::default());
        let positions: Vec<u32> = (0..=nodes).collect();
        let node_at = positions.clone();

        Engine {
            real_arcs,
            slots,
            positions,
            node_at,
            runs_updated: 0,
            arcs,
            loads,
            states,
            potentials: Potentials::new(potentials),
            tree,
            pricer,
        }
    }

    /// Changes the rule that selects entering arcs.
    pub fn set_pricing(&mut self, rule: Pricing) {
        self.pricer = Pricer::new(self.real_arcs, rule);
    }

    /// Pivots until the flow is optimal, at most `budget` times. Returns the number of pivots, and
    /// whether the flow is optimal.
    pub fn run(&mut self, budget: u64) -> (u64, bool) {
        let mut pivots = 0;
        let real = self.real_arcs;
        let max_runs = self.arcs.len() as u64 / RENUMBER_DIVISOR;
        loop {
            if self.runs_updated > max_runs {
                self.renumber_nodes();
            }
            let arcs = &self.arcs[..real];
            let states = &self.states[..real];
            let input = PricingInput { arcs, states, potentials: &self.potentials };
            let Some(entering) = self.pricer.next(&input) else {
                return (pivots, true);
            };
            if pivots == budget {
                return (pivots, false);
            }
            self.pivot(entering);
            pivots += 1;
        }
    }

    /// Renumbers the nodes in the preorder of the current tree.
    fn renumber_nodes(&mut self) {
        let old_numbers = self.tree.renumber();
        let mut new_numbers = vec![0; old_numbers.len()];
        for (new, &old) in (0u32..).zip(&old_numbers) {
            new_numbers[old as usize] = new;
        }

        self.potentials.renumber(&old_numbers);
        self.node_at = old_numbers.iter().map(|&old| self.node_at[old as usize]).collect();
        for position in &mut self.positions {
            *position = new_numbers[*position as usize];
        }

        for arc in &mut self.arcs {
            arc.tail = new_numbers[arc.tail as usize];
            arc.head = new_numbers[arc.head as usize];
        }
        self.runs_updated = 0;
    }

    /// Sends the maximum flow around the cycle that `entering` closes, and exchanges `entering` for
    /// the blocking arc.
    fn pivot(&mut self, entering: u32) {
        let PricingArc { tail, head, .. } = self.arcs[entering as usize];
        let increases = self.states[entering as usize] == ArcState::Empty;
        // The flow goes from `first` to `second` over the entering arc, and returns through the
        // tree by way of their lowest common ancestor, `join`.
        let (first, second) = if increases { (tail, head) } else { (head, tail) };
        let join = self.tree.join(first, second);
        let (amount, leaving) = self.ratio_test(entering, first, second, join);
        if amount > 0 {
            let load = &mut self.loads[entering as usize];
            load.flow += if increases { amount } else { -amount };
            self.shift(first, join, -amount);
            self.shift(second, join, amount);
        }

        // The leaving arc cuts off the subtree under `cut`. The entering arc reattaches it: its end
        // `inner` is in that subtree, and `outer` is not.
        let (cut, inner, outer) = match leaving {
            Leaving::Entering => {
                let flipped = if increases { ArcState::Full } else { ArcState::Empty };
                self.states[entering as usize] = flipped;
                return;
            }
            Leaving::BeforeEntering(cut) => (cut, first, second),
            Leaving::AfterEntering(cut) => (cut, second, first),
        };

        let leaving = self.tree.at(cut).arc as usize;
        let emptied = self.loads[leaving].flow == 0;
        self.states[leaving] = if emptied { ArcState::Empty } else { ArcState::Full };
        self.states[entering as usize] = ArcState::Basic;
        let up = tail == inner;
        self.tree.hang(cut, inner, outer, entering, up, join);
        self.update_potentials(entering, inner, outer, up);
    }

    /// Returns the maximum flow around the cycle, and the blocking arc. Among tied arcs, the *last*
    /// one along the cycle from `join` leaves, which keeps the tree strongly feasible.
    fn ratio_test(&self, entering: u32, first: u32, second: u32, join: u32) -> (i64, Leaving) {
        let Load { flow, capacity } = self.loads[entering as usize];
        let increases = self.states[entering as usize] == ArcState::Empty;
        let mut amount = if increases { capacity - flow } else { flow };
        let mut leaving = Leaving::Entering;
        let mut node = first;
        while node != join {
            let tree_node = self.tree.at(node);
            let Load { flow, capacity } = self.loads[tree_node.arc as usize];
            let residual = if tree_node.up { flow } else { capacity - flow };
            if residual < amount {
                amount = residual;
                leaving = Leaving::BeforeEntering(node);
            }
            node = tree_node.parent;
        }

        let mut node = second;
        while node != join {
            let tree_node = self.tree.at(node);
            let Load { flow, capacity } = self.loads[tree_node.arc as usize];
            let residual = if tree_node.up { capacity - flow } else { flow };
            if residual <= amount {
                amount = residual;
                leaving = Leaving::AfterEntering(node);
            }
            node = tree_node.parent;
        }
        (amount, leaving)
    }

    /// Adds `upward` to the flow from `node` up to `join`. A negative amount flows down.
    fn shift(&mut self, mut node: u32, join: u32, upward: i64) {
        while node != join {
            let tree_node = self.tree.at(node);
            self.loads[tree_node.arc as usize].flow += if tree_node.up { upward } else { -upward };
            node = tree_node.parent;
        }
    }

    /// Makes the reduced cost of the entering arc zero. Shifts the potentials of the subtree below
    /// the arc, or those of all other nodes if they are fewer.
    fn update_potentials(&mut self, entering: u32, inner: u32, outer: u32, up: bool) {
        let cost = self.arcs[entering as usize].cost;
        let outside = self.potentials.at(outer);
        let wanted = if up { outside.minus(cost) } else { outside.plus(cost) };
        let change = wanted.minus(self.potentials.at(inner));

        let all = self.potentials.len() as u32;
        let inside = self.tree.at(inner).size;
        if inside <= all / 2 {
            self.shift_potentials(inner, inside, change);
        } else {
            let beyond = self.tree.next(self.tree.last(inner));
            self.shift_potentials(beyond, all - inside, C::ZERO.minus(change));
        }
    }

    /// Adds `change` to the potentials of `count` nodes in preorder, beginning with `node`.
    /// Positions mostly follow the preorder, so these nodes form a few long runs.
    fn shift_potentials(&mut self, mut node: u32, count: u32, change: C) {
        let mut remaining = count as usize;
        while remaining > 0 {
            let length = self.tree.run(node, remaining);
            let start = node as usize;
            self.potentials.shift(start, length, change);
            node = self.tree.next((start + length - 1) as u32);
            remaining -= length;
            self.runs_updated += 1;
        }
    }

    /// The flow on a real arc.
    pub fn flow(&self, arc: u32) -> i64 {
        self.loads[self.slots[arc as usize] as usize].flow
    }

    /// The reduced cost of a real arc.
    pub fn reduced(&self, arc: u32) -> C {
        let PricingArc { cost, tail, head } = self.arcs[self.slots[arc as usize] as usize];
        cost.plus(self.potentials.at(tail)).minus(self.potentials.at(head))
    }

    /// The flows of the real arcs.
    pub fn flows(&self) -> Vec<i64> {
        self.slots.iter().map(|&slot| self.loads[slot as usize].flow).collect()
    }

    /// The potentials of the real nodes, with the root at zero.
    pub fn potentials(&self) -> Vec<C> {
        let nodes = &self.positions[..self.positions.len() - 1];
        let root = nodes.len() as u32;
        nodes
            .iter()
            .map(|&position| self.potentials.at(position).minus(self.potentials.at(root)))
            .collect()
    }

    /// Whether an artificial arc still carries flow.
    pub fn has_unmet_supply(&self) -> bool {
        self.loads[self.real_arcs..].iter().any(|load| load.flow > 0)
    }

    /// Changes an arc's cost. The flow stays feasible, but the potentials are stale until
    /// [`Engine::recompute_potentials`].
    pub fn set_cost(&mut self, arc: u32, cost: C) {
        self.arcs[self.slots[arc as usize] as usize].cost = cost;
    }

    /// Changes the capacity of a real arc. The flow is stale until [`Engine::repair`].
    pub fn set_capacity(&mut self, arc: u32, capacity: i64) {
        self.loads[self.slots[arc as usize] as usize].capacity = capacity;
    }

    /// Whether the flow and the tree stay valid if a real arc gets this capacity. A tree arc that
    /// points to the root must keep spare capacity, for strong feasibility.
    pub fn fits(&self, arc: u32, capacity: i64) -> bool {
        let slot = self.slots[arc as usize];
        let tail = self.arcs[slot as usize].tail;
        let flow = self.loads[slot as usize].flow;
        match self.states[slot as usize] {
            ArcState::Empty => true,
            ArcState::Full => flow == capacity,
            ArcState::Basic => {
                let tree_node = self.tree.at(tail);
                flow < capacity || (flow == capacity && !(tree_node.arc == slot && tree_node.up))
            }
        }
    }

    /// Raises a real arc's capacity while the basis is optimal. A saturated arc absorbs the added
    /// capacity in one pivot, so the flow needs no repair. Returns whether there was a pivot.
    pub(crate) fn widen(&mut self, arc: u32, capacity: i64) -> bool {
        let slot = self.slots[arc as usize];
        let state = &mut self.states[slot as usize];
        let full = *state == ArcState::Full;
        self.loads[slot as usize].capacity = capacity;
        if full {
            // The arc is not really empty. This state makes the pivot increase its flow.
            *state = ArcState::Empty;
            self.pivot(slot);
        }
        full
    }

    pub(crate) fn set_artificial_cost(&mut self, cost: C) {
        for arc in &mut self.arcs[self.real_arcs..] {
            arc.cost = cost;
        }
    }

    /// Recomputes all potentials from the costs of the tree arcs.
    pub(crate) fn recompute_potentials(&mut self) {
        let root = (self.potentials.len() - 1) as u32;
        self.potentials.set(root, C::ZERO);
        let mut node = self.tree.next(root);
        while node != root {
            let tree_node = self.tree.at(node);
            let above = self.potentials.at(tree_node.parent);
            let cost = self.arcs[tree_node.arc as usize].cost;
            self.potentials
                .set(node, if tree_node.up { above.minus(cost) } else { above.plus(cost) });
            node = self.tree.next(node);
        }
    }
}
