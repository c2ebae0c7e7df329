//! Speeds up the solver by starting with every gaining arc saturated.
//!
//! From an empty flow, a large problem needs about one pivot for each arc that ends up full. From
//! the saturated start, the solver only finds the flow that must be taken back. Its result is then
//! normalised: cycles without a gain are cancelled, and the potentials become the smallest
//! non-negative ones.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::solver::simplex::{Arc, MAX_CAPACITY, MAX_TOTAL_SUPPLY, Problem};

/// Saturates every arc with a negative cost, and replaces it by its residual arc. Returns which
/// arcs were reversed. Returns `None` and changes nothing if the supplies would be out of range, or
/// an arc has an unknown node.
pub(super) fn reverse_gaining_arcs(problem: &mut Problem) -> Option<Vec<bool>> {
    let has_unknown_node = |arc: &Arc| arc.tail.max(arc.head) >= problem.nodes;
    if problem.arcs.iter().any(has_unknown_node) {
        return None; // The solver reports the error.
    }

    let gains: Vec<bool> = problem.arcs.iter().map(|arc| arc.cost < 0).collect();
    let mut supplies: Vec<i128> = vec![0; problem.supplies.len()];
    for arc in problem.arcs.iter().filter(|arc| arc.cost < 0) {
        supplies[arc.tail as usize] -= i128::from(arc.capacity);
        supplies[arc.head as usize] += i128::from(arc.capacity);
    }

    let sent: i128 = supplies.iter().filter(|supply| **supply > 0).sum();
    let largest = supplies.iter().map(|supply| supply.abs()).max().unwrap_or(0);
    if sent > i128::from(MAX_TOTAL_SUPPLY) || largest > i128::from(MAX_CAPACITY) {
        return None;
    }

    for (slot, supply) in problem.supplies.iter_mut().zip(supplies) {
        *slot = supply as i64;
    }
    for arc in problem.arcs.iter_mut().filter(|arc| arc.cost < 0) {
        *arc = Arc { tail: arc.head, head: arc.tail, cost: -arc.cost, ..*arc };
    }
    Some(gains)
}

fn reduced_cost(arc: &Arc, potentials: &[i64]) -> i128 {
    let at = |node: u32| i128::from(potentials[node as usize]);
    i128::from(arc.cost) + at(arc.tail) - at(arc.head)
}

/// Cancels cycles of flow that gain nothing. At an optimum, all arcs of such a cycle have a reduced
/// cost of zero.
pub(super) fn cancel_zero_cost_cycles(arcs: &[Arc], potentials: &[i64], flows: &mut [i64]) {
    let mut leaving: Vec<Vec<u32>> = vec![Vec::new(); potentials.len()];
    for (index, (arc, flow)) in (0u32..).zip(arcs.iter().zip(&*flows)) {
        if *flow > 0 && reduced_cost(arc, potentials) == 0 {
            leaving[arc.tail as usize].push(index);
        }
    }

    // A depth-first search, which records each node's position on the current path. Reaching such a
    // node again closes a cycle. An arc is dropped once it is empty or leads to no cycle.
    let mut position: Vec<Option<usize>> = vec![None; potentials.len()];
    let mut path: Vec<u32> = Vec::new();
    for start in 0..potentials.len() as u32 {
        let mut here = start;
        loop {
            if let Some(first) = position[here as usize] {
                let cycle = path.split_off(first);
                let amount = cycle.iter().map(|&arc| flows[arc as usize]).min().unwrap_or(0);
                for arc in cycle {
                    let tail = arcs[arc as usize].tail as usize;
                    position[tail] = None;
                    flows[arc as usize] -= amount;
                    if flows[arc as usize] == 0 {
                        leaving[tail].pop();
                    }
                }
            }

            position[here as usize] = Some(path.len());
            if let Some(&next) = leaving[here as usize].last() {
                path.push(next);
                here = arcs[next as usize].head;
                continue;
            }

            // A dead end: step back, and drop the arc that led here.
            position[here as usize] = None;
            let Some(back) = path.pop() else { break };
            here = arcs[back as usize].tail;
            position[here as usize] = None;
            leaving[here as usize].pop();
        }
    }
}

/// The smallest non-negative potentials that prove the same flow optimal. A node's potential is the
/// largest gain of any residual path from it.
pub(super) fn smallest_potentials(arcs: &[Arc], flows: &[i64], potentials: &[i64]) -> Vec<i64> {
    let nodes = potentials.len();
    // Each residual arc as its head, its tail and its reduced cost.
    let residual_arcs = || {
        arcs.iter().zip(flows).flat_map(|(arc, &flow)| {
            let cost = reduced_cost(arc, potentials);
            let forward = (flow < arc.capacity).then_some((arc.head, arc.tail, cost));
            let back = (flow > 0).then_some((arc.tail, arc.head, -cost));
            [forward, back].into_iter().flatten()
        })
    };

    // Group the residual arcs by their heads: those of node `v` are at `start[v]..start[v + 1]`.
    let mut start = vec![0u32; nodes + 1];
    residual_arcs().for_each(|(to, _, _)| start[to as usize + 1] += 1);
    (0..nodes).for_each(|node| start[node + 1] += start[node]);
    let mut next = start.clone();
    let mut entering = vec![(0u32, 0i128); start[nodes] as usize];
    for (to, from, cost) in residual_arcs() {
        let slot = &mut next[to as usize];
        entering[*slot as usize] = (from, cost);
        *slot += 1;
    }

    // Dijkstra's algorithm, backwards from all nodes. Residual reduced costs are not negative.
    let mut best: Vec<i128> = potentials.iter().map(|&price| i128::from(price)).collect();
    let ends = best.iter().zip(0u32..).map(|(&cost, node)| Reverse((cost, node)));
    let mut queue: BinaryHeap<Reverse<(i128, u32)>> = ends.collect();
    while let Some(Reverse((cost, node))) = queue.pop() {
        if cost > best[node as usize] {
            continue;
        }
        let range = start[node as usize] as usize..start[node as usize + 1] as usize;
        for &(from, arc_cost) in &entering[range] {
            let distance = cost + arc_cost;
            if distance < best[from as usize] {
                best[from as usize] = distance;
                queue.push(Reverse((distance, from)));
            }
        }
    }

    let price = |(&old, &distance): (&i64, &i128)| i64::try_from(i128::from(old) - distance);
    potentials.iter().zip(&best).map(price).collect::<Result<_, _>>().unwrap_or(potentials.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arcs(list: &[(u32, u32, i64, i64)]) -> Vec<Arc> {
        let arc = |&(tail, head, capacity, cost)| Arc { tail, head, capacity, cost };
        list.iter().map(arc).collect()
    }

    #[test]
    fn only_cycles_without_a_gain_are_cancelled() {
        // Two cycles pass through node 0. One gains nothing, and the other nine per unit.
        let arcs = arcs(&[(0, 1, 9, 2), (1, 2, 9, -5), (2, 0, 9, 3), (0, 3, 9, -9), (3, 0, 9, 0)]);
        let mut flows = vec![4, 4, 4, 9, 9];
        cancel_zero_cost_cycles(&arcs, &[0, 2, -3, -9], &mut flows);
        assert_eq!(flows, [0, 0, 0, 9, 9]);
    }

    #[test]
    fn potentials_become_the_smallest_non_negative_ones() {
        let arcs = arcs(&[(0, 1, 5, 4), (1, 0, 5, -4), (2, 3, 5, 7)]);
        let flows = [0, 0, 0];
        // The graph has two components, whose potentials differ by a thousand.
        let prices = smallest_potentials(&arcs, &flows, &[10, 14, 1_000, 1_003]);
        assert_eq!(prices, [0, 4, 0, 0]);
    }

    #[test]
    fn amounts_beyond_the_range_of_supplies_leave_the_problem_as_it_was() {
        let most = MAX_CAPACITY;
        let arcs = arcs(&[(0, 1, most, -1), (0, 1, most, -1), (1, 0, most, 0)]);
        let mut problem = Problem { nodes: 2, supplies: vec![0; 2], arcs };
        let before = problem.clone();
        assert_eq!((reverse_gaining_arcs(&mut problem), problem), (None, before));
    }
}
