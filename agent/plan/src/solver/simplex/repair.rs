//! Repairs the basis after supplies or capacities have changed, and proves infeasibility.
//!
//! Flow that a repaired basis cannot carry goes over the artificial arcs, which join each node to
//! the root of the basis tree. The next run empties them again if the problem is feasible.
//!
//! The engine stores an arc at an index called its *slot*, and a node at its *position*. Both can
//! differ from the caller's numbers.

use super::Cut;
use super::cost::Cost;
use super::pivot::{Engine, Load};
use super::pricing::{ArcState, PricingArc};
use super::tree::{ParentArc, Tree};

impl<C: Cost> Engine<C> {
    /// For an optimal basis, returns the cut that proves the problem infeasible, if it is. The cut
    /// has the nodes that still send flow to the root, and all that they reach in the residual
    /// graph.
    pub fn cut(&self) -> Option<Cut> {
        let nodes = self.positions.len() - 1;
        let mut reached = vec![false; nodes];
        let mut queue: Vec<u32> = Vec::new();
        let mut excess = 0;
        for (&position, arc) in self.positions.iter().zip(self.real_arcs..self.arcs.len()) {
            if self.loads[arc].flow > 0 && self.arcs[arc].tail == position {
                excess += self.loads[arc].flow;
                reached[position as usize] = true;
                queue.push(position);
            }
        }

        if queue.is_empty() {
            return None;
        }

        let incident = self.incidence(nodes);
        while let Some(node) = queue.pop() {
            for &arc in &incident[node as usize] {
                let PricingArc { tail, head, .. } = self.arcs[arc as usize];
                let Load { flow, capacity } = self.loads[arc as usize];
                let has_residual = if tail == node { flow < capacity } else { flow > 0 };
                let other = if tail == node { head } else { tail };
                if has_residual && !reached[other as usize] {
                    reached[other as usize] = true;
                    queue.push(other);
                }
            }
        }

        let leaves_cut = |arc: &u32| {
            let arc = self.arcs[self.slots[*arc as usize] as usize];
            reached[arc.tail as usize] && !reached[arc.head as usize]
        };
        let arcs = (0..self.real_arcs as u32).filter(leaves_cut).collect();
        let nodes = (0..nodes as u32)
            .filter(|&node| reached[self.positions[node as usize] as usize])
            .collect();
        Some(Cut { nodes, arcs, excess })
    }

    /// The slots of the real arcs that start or end at each node.
    fn incidence(&self, nodes: usize) -> Vec<Vec<u32>> {
        let mut incident = vec![Vec::new(); nodes];
        for (index, arc) in (0u32..).zip(&self.arcs[..self.real_arcs]) {
            incident[arc.tail as usize].push(index);
            incident[arc.head as usize].push(index);
        }
        incident
    }

    /// Makes the flow meet `supplies` within the current capacities, and keeps as much of the basis
    /// as possible. A tree arc that would leave its bounds, or could send nothing towards the root,
    /// is replaced by the artificial arc of the node below it. The potentials are stale afterwards.
    ///
    /// Returns false if an artificial flow would not fit 64 bits. The engine must then be rebuilt.
    pub(crate) fn repair(&mut self, supplies: &[i64]) -> bool {
        let nodes = supplies.len() as u32;
        let mut excess: Vec<i128> = vec![0; supplies.len() + 1];
        for (&position, &supply) in self.positions.iter().zip(supplies) {
            excess[position as usize] = i128::from(supply);
        }

        // An arc outside the tree is at one of its bounds, which fixes its flow.
        for arc in 0..self.real_arcs {
            let load = &mut self.loads[arc];
            match self.states[arc] {
                ArcState::Basic => continue,
                ArcState::Empty => load.flow = 0,
                ArcState::Full => load.flow = load.capacity,
            }
            let PricingArc { tail, head, .. } = self.arcs[arc];
            excess[tail as usize] -= i128::from(load.flow);
            excess[head as usize] += i128::from(load.flow);
        }

        let mut preorder = Vec::with_capacity(supplies.len());
        let mut node = self.tree.next(nodes);
        while node != nodes {
            preorder.push(node);
            node = self.tree.next(node);
        }

        // Children come before their parents, so that each node has the excess of its whole
        // subtree.
        let mut parents = vec![ParentArc::default(); supplies.len()];
        for &node in preorder.iter().rev() {
            let Some(parent_arc) = self.repair_node(node, nodes, &mut excess) else { return false };
            parents[node as usize] = parent_arc;
        }

        self.tree = Tree::from_parents(&parents);
        true
    }

    /// Chooses the arc from `node` to its parent, and passes the node's excess on to the parent.
    fn repair_node(&mut self, node: u32, root: u32, excess: &mut [i128]) -> Option<ParentArc> {
        let parent_arc = *self.tree.at(node);
        let arc = parent_arc.arc as usize;
        let node_excess = excess[node as usize];
        let needed = if parent_arc.up { node_excess } else { -node_excess };
        let capacity = i128::from(self.loads[arc].capacity);
        let within_bounds = needed >= 0 && needed <= capacity;
        let strongly_feasible = if parent_arc.up { needed < capacity } else { needed > 0 };
        if within_bounds && strongly_feasible {
            self.loads[arc].flow = i64::try_from(needed).ok()?;
            excess[parent_arc.parent as usize] += node_excess;
            return Some(ParentArc {
                parent: parent_arc.parent,
                arc: parent_arc.arc,
                up: parent_arc.up,
            });
        }

        // The tree arc leaves the basis at its nearest bound, and the artificial arc takes the
        // rest.
        let mut rest = node_excess;
        if arc < self.real_arcs {
            let flow = i64::try_from(needed.clamp(0, capacity)).ok()?;
            self.loads[arc].flow = flow;
            self.states[arc] = if flow == 0 { ArcState::Empty } else { ArcState::Full };
            let sent = if parent_arc.up { i128::from(flow) } else { -i128::from(flow) };
            excess[parent_arc.parent as usize] += sent;
            rest -= sent;
        }

        let artificial = self.real_arcs as u32 + self.node_at[node as usize];
        let up = rest >= 0;
        self.loads[artificial as usize].flow = i64::try_from(rest.abs()).ok()?;
        let artificial_arc = &mut self.arcs[artificial as usize];
        (artificial_arc.tail, artificial_arc.head) = if up { (node, root) } else { (root, node) };
        self.states[artificial as usize] = ArcState::Basic;
        Some(ParentArc { parent: root, arc: artificial, up })
    }
}
