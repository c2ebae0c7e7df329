//! Finds and cancels the cycles of a flow. Cancelling keeps all supplies, and never raises the
//! cost.

use super::ChargeProblem;

/// Cancels every cycle of `flows`. If that would leave a link below its minimum, the error lists
/// the links of that cycle.
pub(super) fn cancel_cycles(problem: &ChargeProblem, flows: &mut [i64]) -> Result<(), Vec<u32>> {
    while let Some(cycle) = find_cycle(problem, flows) {
        let amount = cycle.iter().map(|&link| flows[link as usize]).min().unwrap_or(0);
        let keeps_minimum = |&link: &u32| {
            let remaining = flows[link as usize] - amount;
            remaining == 0 || remaining >= problem.links[link as usize].minimum
        };
        if !cycle.iter().all(keeps_minimum) {
            return Err(cycle);
        }
        for &link in &cycle {
            flows[link as usize] -= amount;
        }
    }
    Ok(())
}

/// The links of a cycle that carries flow, if there is one.
pub(super) fn find_cycle(problem: &ChargeProblem, flows: &[i64]) -> Option<Vec<u32>> {
    let nodes = problem.supplies.len();
    let mut leaving = vec![Vec::new(); nodes];
    let mut in_degree = vec![0u32; nodes];
    for (index, (link, &flow)) in (0u32..).zip(problem.links.iter().zip(flows)) {
        if flow > 0 {
            leaving[link.tail as usize].push(index);
            in_degree[link.head as usize] += 1;
        }
    }

    // Remove the nodes without incoming flow, as in Kahn's algorithm. Each remaining node has a
    // predecessor that remains too, so a backward walk from it ends in a cycle.
    let mut sources: Vec<u32> =
        (0..nodes as u32).filter(|&node| in_degree[node as usize] == 0).collect();
    while let Some(node) = sources.pop() {
        for &link in &leaving[node as usize] {
            let head = problem.links[link as usize].head;
            in_degree[head as usize] -= 1;
            if in_degree[head as usize] == 0 {
                sources.push(head);
            }
        }
    }

    let mut predecessor = vec![u32::MAX; nodes];
    for (index, (link, &flow)) in (0u32..).zip(problem.links.iter().zip(flows)) {
        if flow > 0 && in_degree[link.tail as usize] > 0 {
            predecessor[link.head as usize] = index;
        }
    }

    // After as many backward steps as there are nodes, the walk is on a cycle.
    let mut node = (0..nodes as u32).find(|&node| in_degree[node as usize] > 0)?;
    for _ in 0..nodes {
        node = problem.links[predecessor[node as usize] as usize].tail;
    }

    let start = node;
    let mut cycle = Vec::new();
    loop {
        let link = predecessor[node as usize];
        cycle.push(link);
        node = problem.links[link as usize].tail;
        if node == start {
            cycle.reverse();
            return Some(cycle);
        }
    }
}
