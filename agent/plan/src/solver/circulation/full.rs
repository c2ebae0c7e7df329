//! A quicker way to the same optimum: everything that gains is moved at first, and the solver finds
//! out what of it has to be taken back.
//!
//! From the empty start a large market takes one pivot for nearly each arc that ends up full, and
//! each pivot walks a longer tree the larger the market is. It must never change what is found:
//! the objective is the same, no flow circles for nothing, and the potentials are the smallest
//! ones not below zero.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::solver::simplex::{Arc, MAX_CAPACITY, MAX_TOTAL_SUPPLY, Problem};

/// Turns every arc around that gains, as if it were full: what flows on the turned arc is taken
/// back. `None`, and nothing changed, where the amounts leave the range of supplies or an arc names
/// a node that does not exist.
pub(super) fn fill(problem: &mut Problem) -> Option<Vec<bool>> {
    let stranger = |arc: &Arc| arc.tail.max(arc.head) >= problem.nodes;
    if problem.arcs.iter().any(stranger) {
        return None; // The solver names it.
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
    for (to, supply) in problem.supplies.iter_mut().zip(supplies) {
        *to = supply as i64;
    }
    for arc in problem.arcs.iter_mut().filter(|arc| arc.cost < 0) {
        *arc = Arc { tail: arc.head, head: arc.tail, cost: -arc.cost, ..*arc };
    }
    Some(gains)
}

/// What one unit on an arc costs at these prices; never above zero where an optimum has flow.
fn reduced(arc: &Arc, potentials: &[i64]) -> i128 {
    let at = |node: u32| i128::from(potentials[node as usize]);
    i128::from(arc.cost) + at(arc.tail) - at(arc.head)
}

/// Takes back flow that circles without gaining anything. At an optimum such a circle has only arcs
/// whose reduced cost is zero.
pub(super) fn still(arcs: &[Arc], potentials: &[i64], flows: &mut [i64]) {
    let mut leaving: Vec<Vec<u32>> = vec![Vec::new(); potentials.len()];
    for (index, (arc, flow)) in (0u32..).zip(arcs.iter().zip(&*flows)) {
        if *flow > 0 && reduced(arc, potentials) == 0 {
            leaving[arc.tail as usize].push(index);
        }
    }
    // A walk ahead, with each node's place on it: one that is met again closes a circle, and from
    // one that is left nothing leads to a circle any more.
    let mut place: Vec<Option<usize>> = vec![None; potentials.len()];
    let mut walk: Vec<u32> = Vec::new();
    for start in 0..potentials.len() as u32 {
        let mut here = start;
        loop {
            if let Some(first) = place[here as usize] {
                let circle = walk.split_off(first);
                let amount = circle.iter().map(|&arc| flows[arc as usize]).min().unwrap_or(0);
                for arc in circle {
                    let tail = arcs[arc as usize].tail as usize;
                    place[tail] = None;
                    flows[arc as usize] -= amount;
                    if flows[arc as usize] == 0 {
                        leaving[tail].pop();
                    }
                }
            }
            place[here as usize] = Some(walk.len());
            if let Some(&next) = leaving[here as usize].last() {
                walk.push(next);
                here = arcs[next as usize].head;
                continue;
            }
            place[here as usize] = None;
            let Some(back) = walk.pop() else { break };
            here = arcs[back as usize].tail;
            place[here as usize] = None;
            leaving[here as usize].pop();
        }
    }
}

/// The smallest potentials of the same optimum that are not below zero: what a node's liquidity is
/// worth by the best way on from there, wherever that ends.
pub(super) fn plain(arcs: &[Arc], flows: &[i64], potentials: &[i64]) -> Vec<i64> {
    let nodes = potentials.len();
    // Ways on by the node they lead to: those with room, and those that can be taken back.
    let mut start = vec![0u32; nodes + 1];
    let ways = || {
        arcs.iter().zip(flows).flat_map(|(arc, &flow)| {
            let cost = reduced(arc, potentials);
            let ahead = (flow < arc.capacity).then_some((arc.head, arc.tail, cost));
            let back = (flow > 0).then_some((arc.tail, arc.head, -cost));
            [ahead, back].into_iter().flatten()
        })
    };
    ways().for_each(|(to, _, _)| start[to as usize + 1] += 1);
    (0..nodes).for_each(|node| start[node + 1] += start[node]);
    let mut next = start.clone();
    let mut into = vec![(0u32, 0i128); start[nodes] as usize];
    for (to, from, cost) in ways() {
        let slot = &mut next[to as usize];
        into[*slot as usize] = (from, cost);
        *slot += 1;
    }
    // The shortest way on from each node, told by reduced costs, which are never below zero.
    let mut best: Vec<i128> = potentials.iter().map(|&price| i128::from(price)).collect();
    let ends = best.iter().zip(0u32..).map(|(&cost, node)| Reverse((cost, node)));
    let mut queue: BinaryHeap<Reverse<(i128, u32)>> = ends.collect();
    while let Some(Reverse((cost, node))) = queue.pop() {
        if cost > best[node as usize] {
            continue;
        }
        for &(from, more) in &into[start[node as usize] as usize..start[node as usize + 1] as usize]
        {
            let found = cost + more;
            if found < best[from as usize] {
                best[from as usize] = found;
                queue.push(Reverse((found, from)));
            }
        }
    }
    let price = |(&from, &way): (&i64, &i128)| i64::try_from(i128::from(from) - way);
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
    fn what_circles_for_nothing_comes_to_rest_and_the_rest_flows_on() {
        // Two circles through node 0: one gains nothing, the other nine a unit.
        let arcs = arcs(&[(0, 1, 9, 2), (1, 2, 9, -5), (2, 0, 9, 3), (0, 3, 9, -9), (3, 0, 9, 0)]);
        let mut flows = vec![4, 4, 4, 9, 9];
        still(&arcs, &[0, 2, -3, -9], &mut flows);
        assert_eq!(flows, [0, 0, 0, 9, 9]);
    }

    #[test]
    fn prices_are_the_smallest_that_fit_wherever_they_started() {
        let arcs = arcs(&[(0, 1, 5, 4), (1, 0, 5, -4), (2, 3, 5, 7)]);
        let flows = [0, 0, 0];
        // Two parts of a graph that nothing joins, a thousand apart.
        let prices = plain(&arcs, &flows, &[10, 14, 1_000, 1_003]);
        assert_eq!(prices, [0, 4, 0, 0]);
    }

    #[test]
    fn amounts_beyond_the_range_of_supplies_leave_the_problem_as_it_was() {
        let most = MAX_CAPACITY;
        let arcs = arcs(&[(0, 1, most, -1), (0, 1, most, -1), (1, 0, most, 0)]);
        let mut problem = Problem { nodes: 2, supplies: vec![0; 2], arcs };
        let before = problem.clone();
        assert_eq!((fill(&mut problem), problem), (None, before));
    }
}
