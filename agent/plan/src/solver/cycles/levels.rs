//! The remaining flow of a decomposition, with two operations: finding the length of the shortest
//! cycle through a node, and extracting all cycles of that length.
//!
//! An arc whose remaining flow is below the minimum amount is ignored.

use super::Cycle;
use crate::solver::circulation::ResidualArc;

/// The distance of a node that the current search has not reached.
const UNSEEN: u32 = u32::MAX;

/// The remaining flow, its adjacency lists, and the state of the current search.
#[derive(Debug)]
pub(super) struct Support {
    flow: Flow,
    leaving: Adjacency,
    entering: Adjacency,
    /// Distances from the start of the current search.
    forward: Frontier,
    /// Distances to the start of the current search.
    back: Frontier,
    /// For each node, the next outgoing arc that the current sweep has not ruled out.
    cursor: Vec<u32>,
}

/// Each arc's tail and head, and its remaining flow.
#[derive(Debug)]
struct Flow {
    ends: Vec<(u32, u32)>,
    remaining: Vec<u64>,
    min_amount: u64,
}

impl Flow {
    fn usable(&self, arc: u32) -> bool {
        self.remaining[arc as usize] >= self.min_amount
    }
}

/// Arcs grouped by one of their ends; each group shrinks as its arcs are spent.
#[derive(Debug)]
struct Adjacency {
    start: Vec<u32>,
    end: Vec<u32>,
    arcs: Vec<u32>,
}

impl Adjacency {
    fn new(nodes: u32, flow: &Flow, end_of: impl Fn((u32, u32)) -> u32) -> Adjacency {
        let mut start = vec![0u32; nodes as usize + 1];
        let usable: Vec<u32> =
            (0..flow.ends.len() as u32).filter(|&arc| flow.usable(arc)).collect();
        for &arc in &usable {
            start[end_of(flow.ends[arc as usize]) as usize + 1] += 1;
        }

        for node in 0..nodes as usize {
            start[node + 1] += start[node];
        }
        let mut end = start[..nodes as usize].to_vec();
        let mut arcs = vec![0; usable.len()];
        for arc in usable {
            let slot = &mut end[end_of(flow.ends[arc as usize]) as usize];
            arcs[*slot as usize] = arc;
            *slot += 1;
        }
        Adjacency { start, end, arcs }
    }

    fn at(&self, node: u32) -> &[u32] {
        &self.arcs[self.start[node as usize] as usize..self.end[node as usize] as usize]
    }

    /// Removes the unusable arcs at `node`, so that later searches skip them.
    fn drop_unusable(&mut self, node: u32, flow: &Flow) {
        let start = self.start[node as usize];
        let mut kept = start;
        for position in start..self.end[node as usize] {
            let arc = self.arcs[position as usize];
            if flow.usable(arc) {
                self.arcs[kept as usize] = arc;
                kept += 1;
            }
        }
        self.end[node as usize] = kept;
    }
}

/// A breadth-first search that advances one whole level at a time.
#[derive(Debug)]
struct Frontier {
    distance: Vec<u32>,
    /// Every node reached, in order.
    seen: Vec<u32>,
    /// The index in `seen` at which the last level starts.
    level_start: usize,
    /// The distance of the last level.
    radius: u32,
}

impl Frontier {
    fn new(nodes: u32) -> Frontier {
        Frontier {
            distance: vec![UNSEEN; nodes as usize],
            seen: Vec::new(),
            level_start: 0,
            radius: 0,
        }
    }

    fn restart(&mut self, node: u32) {
        for &old in &self.seen {
            self.distance[old as usize] = UNSEEN;
        }
        self.seen.clear();
        self.seen.push(node);
        self.distance[node as usize] = 0;
        self.level_start = 0;
        self.radius = 0;
    }

    fn at(&self, node: u32) -> u32 {
        self.distance[node as usize]
    }

    /// The number of nodes in the last level.
    fn width(&self) -> usize {
        self.seen.len() - self.level_start
    }

    /// Adds one level. Returns whether it has a node that `other` has reached too.
    fn advance(
        &mut self,
        adjacency: &mut Adjacency,
        flow: &Flow,
        far_end: impl Fn((u32, u32)) -> u32,
        other: &Frontier,
    ) -> bool {
        let first = self.level_start;
        let last = self.seen.len();
        self.level_start = last;
        self.radius += 1;
        let mut met = false;
        for position in first..last {
            let node = self.seen[position];
            adjacency.drop_unusable(node, flow);
            for &arc in adjacency.at(node) {
                let next = far_end(flow.ends[arc as usize]);
                if self.at(next) == UNSEEN {
                    self.distance[next as usize] = self.radius;
                    self.seen.push(next);
                    met |= other.at(next) != UNSEEN;
                }
            }
        }
        met
    }
}

impl Support {
    /// The support of `flows` on arcs that carry at least `min_amount`.
    pub fn new(nodes: u32, arcs: &[ResidualArc], flows: &[u64], min_amount: u64) -> Support {
        let ends = arcs.iter().map(|arc| (arc.tail, arc.head)).collect();
        let flow = Flow { ends, remaining: flows.to_vec(), min_amount };
        let leaving = Adjacency::new(nodes, &flow, |(tail, _)| tail);
        let entering = Adjacency::new(nodes, &flow, |(_, head)| head);
        let cursor = vec![0; nodes as usize];
        let forward = Frontier::new(nodes);
        let back = Frontier::new(nodes);
        Support { flow, leaving, entering, forward, back, cursor }
    }

    pub fn nodes(&self) -> u32 {
        self.cursor.len() as u32
    }

    /// The nodes that a usable arc leads to from `node`, one entry per arc.
    pub fn successors(&self, node: u32) -> impl Iterator<Item = u32> {
        self.leaving.at(node).iter().map(|&arc| self.flow.ends[arc as usize].1)
    }

    /// The nodes from which a usable arc leads to `node`, one entry per arc.
    pub fn predecessors(&self, node: u32) -> impl Iterator<Item = u32> {
        self.entering.at(node).iter().map(|&arc| self.flow.ends[arc as usize].0)
    }

    /// Each arc's flow that no cycle has taken.
    pub(crate) fn into_remaining(self) -> Vec<u64> {
        self.flow.remaining
    }

    /// The number of arcs of the shortest cycle through `node`, if there is one of at most
    /// `max_hops` arcs. Leaves the distances in place for [`Support::take_level`].
    ///
    /// Two breadth-first searches run from `node`, along the arcs and against them. They first
    /// share a node other than the start when the sum of their radii equals the length of the
    /// shortest cycle.
    pub(crate) fn shortest_through(&mut self, node: u32, max_hops: u32) -> Option<u32> {
        self.forward.restart(node);
        self.back.restart(node);
        loop {
            let forward = &mut self.forward;
            let back = &mut self.back;
            if forward.radius + back.radius >= max_hops || forward.width() == 0 || back.width() == 0
            {
                return None;
            }
            // Each search takes one step first. After that, the one with fewer nodes advances.
            let extends_forward =
                forward.radius == 0 || (back.radius > 0 && forward.width() <= back.width());
            let met = if extends_forward {
                forward.advance(&mut self.leaving, &self.flow, |(_, head)| head, back)
            } else {
                back.advance(&mut self.entering, &self.flow, |(tail, _)| tail, forward)
            };
            if met {
                return Some(self.forward.radius + self.back.radius);
            }
        }
    }

    /// Extracts every cycle of exactly `hops` arcs through `start`, each with its largest amount,
    /// until there are `max_cycles`. [`Support::shortest_through`] must just have returned `hops`.
    pub(crate) fn take_level(
        &mut self,
        start: u32,
        hops: u32,
        max_cycles: usize,
        cycles: &mut Vec<Cycle>,
    ) {
        for &node in self.forward.seen.iter().chain(&self.back.seen) {
            self.cursor[node as usize] = self.leaving.start[node as usize];
        }
        let mut path: Vec<u32> = Vec::with_capacity(hops as usize);
        let mut here = start;
        while cycles.len() < max_cycles {
            if let Some(arc) = self.next_arc(start, here, path.len() as u32 + 1, hops) {
                path.push(arc);
                here = self.flow.ends[arc as usize].1;
                if here == start {
                    cycles.push(self.take(&path));
                    path.clear();
                }
            } else {
                // This is a dead end, so rule out the arc that led here.
                let Some(back) = path.pop() else { return };
                here = self.flow.ends[back as usize].0;
                self.cursor[here as usize] += 1;
            }
        }
    }

    /// The next arc from `here` to a node that can be at `position` in a cycle.
    fn next_arc(&mut self, start: u32, here: u32, position: u32, hops: u32) -> Option<u32> {
        let end = self.leaving.end[here as usize];
        while self.cursor[here as usize] < end {
            let arc = self.leaving.arcs[self.cursor[here as usize] as usize];
            let head = self.flow.ends[arc as usize].1;
            if self.flow.usable(arc) && self.can_be_at(start, head, position, hops) {
                return Some(arc);
            }
            self.cursor[here as usize] += 1;
        }
        None
    }

    /// Whether `node` can be at `position` in a cycle. Up to the forward search's radius, that
    /// depends on its distance from the start, and from there on its distance to the start. A node
    /// has at most one such position, so no cycle contains it twice.
    fn can_be_at(&self, start: u32, node: u32, position: u32, hops: u32) -> bool {
        if position == hops {
            return node == start;
        }
        let boundary = self.forward.radius;
        let reached = position > boundary || self.forward.at(node) == position;
        let returns = position < boundary || self.back.at(node) == hops - position;
        reached && returns
    }

    /// Removes the largest possible amount from a closed path.
    fn take(&mut self, path: &[u32]) -> Cycle {
        let remaining = &mut self.flow.remaining;
        let amount_msat = path.iter().map(|&arc| remaining[arc as usize]).min().unwrap_or(0);
        for &arc in path {
            remaining[arc as usize] -= amount_msat;
        }
        Cycle { arcs: path.to_vec(), amount_msat }
    }
}
