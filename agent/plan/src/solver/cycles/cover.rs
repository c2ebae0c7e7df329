//! Finds a small feedback vertex set: nodes that together touch every cycle.
//!
//! Nodes are removed from the graph one by one. A node is removed without being chosen only if it
//! has no incoming or no outgoing arc left, so that it lies on no remaining cycle.

use std::collections::BTreeSet;

use super::levels::Support;

/// Repeatedly chooses the node with the largest product of in-degree and out-degree. Ties go to the
/// lower number.
pub(super) fn cycle_cover(support: &Support) -> Vec<u32> {
    let nodes = support.nodes();
    let mut degrees = Degrees::new(support);
    let mut queue: BTreeSet<(u64, u32)> = BTreeSet::new();
    let mut acyclic: Vec<u32> = Vec::new();
    for node in 0..nodes {
        if degrees.product(node) == 0 {
            acyclic.push(node);
        } else {
            queue.insert((degrees.product(node), node));
        }
    }

    let mut chosen = Vec::new();
    loop {
        while let Some(node) = acyclic.pop() {
            degrees.remove(support, node, &mut queue, &mut acyclic);
        }
        // The queue is ordered by product and then by number.
        let Some(&(max_product, _)) = queue.last() else { return chosen };
        let Some(&(_, node)) = queue.range((max_product, 0)..).next() else { return chosen };
        queue.remove(&(max_product, node));
        chosen.push(node);
        degrees.remove(support, node, &mut queue, &mut acyclic);
    }
}

/// The numbers of usable arcs that enter and leave each remaining node.
struct Degrees {
    incoming: Vec<u32>,
    outgoing: Vec<u32>,
    removed: Vec<bool>,
}

impl Degrees {
    fn new(support: &Support) -> Degrees {
        let nodes = support.nodes() as usize;
        let mut degrees = Degrees {
            incoming: vec![0; nodes],
            outgoing: vec![0; nodes],
            removed: vec![false; nodes],
        };
        for node in 0..support.nodes() {
            for head in support.successors(node) {
                degrees.outgoing[node as usize] += 1;
                degrees.incoming[head as usize] += 1;
            }
        }
        degrees
    }

    fn product(&self, node: u32) -> u64 {
        u64::from(self.incoming[node as usize]) * u64::from(self.outgoing[node as usize])
    }

    /// Removes `node`. Neighbours that can no longer be on a cycle move from `queue` to `acyclic`.
    fn remove(
        &mut self,
        support: &Support,
        node: u32,
        queue: &mut BTreeSet<(u64, u32)>,
        acyclic: &mut Vec<u32>,
    ) {
        self.removed[node as usize] = true;
        let successors = support.successors(node).map(|head| (head, true));
        let predecessors = support.predecessors(node).map(|tail| (tail, false));
        for (other, is_successor) in successors.chain(predecessors) {
            if self.removed[other as usize] || self.product(other) == 0 {
                continue;
            }
            queue.remove(&(self.product(other), other));
            let side = if is_successor { &mut self.incoming } else { &mut self.outgoing };
            side[other as usize] -= 1;
            if self.product(other) == 0 {
                acyclic.push(other);
            } else {
                queue.insert((self.product(other), other));
            }
        }
    }
}
