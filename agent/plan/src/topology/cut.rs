//! Samples a connected subgraph of a given size from a larger graph.
//!
//! The result depends only on the seed and on the graph with its node numbers, and never on a hash
//! order.

use crate::topology::Graph;
use crate::topology::random;
use rand::RngExt;
use std::collections::BTreeSet;

/// Limits the walk's length, relative to the number of nodes to be sampled.
const STEPS_PER_NODE: usize = 10_000;

/// Samples `size` nodes of `graph` by a Metropolis-Hastings random walk, and returns them with all
/// channels between them.
///
/// The walk uses the channels that are enabled in both directions, within their largest component.
/// It stays in that component's 2-core if the core is large enough, because a node with only one
/// neighbour can never be in a cycle. A step is accepted with the probability
/// `degree(current) / degree(proposal)`, so that hubs are not overrepresented.
///
/// # Errors
/// `size` is below 2, or above the size of the largest component, which the message then states.
pub fn cut(graph: &Graph, size: usize, seed: u64) -> Result<Graph, String> {
    if size < 2 {
        return Err(format!("a cluster needs at least 2 nodes, not {size}"));
    }

    let neighbours = graph.neighbours(crate::topology::Channel::enabled_both_ways);
    let largest = largest_component(&neighbours, &(0..graph.nodes.len()).collect());
    if largest.len() < size {
        return Err(format!(
            "the largest component of channels enabled in both directions has {} nodes, fewer than \
             {size}",
            largest.len()
        ));
    }

    let core = largest_component(&neighbours, &two_core(&neighbours, &largest));
    let allowed = if core.len() >= size { core } else { largest };
    let mut nodes = walk(&neighbours, &allowed, size, seed);
    nodes.sort_unstable();

    let mut cut = graph.induced(&nodes);
    cut.source = format!("{}, random-walk subgraph of {size} nodes, seed {seed}", graph.source);
    Ok(cut)
}

fn walk(
    neighbours: &[Vec<usize>],
    allowed: &BTreeSet<usize>,
    size: usize,
    seed: u64,
) -> Vec<usize> {
    let mut rng = random::stream(seed, "cut", 0);
    let starts: Vec<usize> = allowed.iter().copied().collect();
    let neighbours_of = |node: usize| -> Vec<usize> {
        neighbours[node].iter().copied().filter(|neighbour| allowed.contains(neighbour)).collect()
    };

    let mut current = starts[rng.random_range(0..starts.len())];
    let mut visited = BTreeSet::from([current]);
    let mut order = vec![current];
    for _ in 0..size.saturating_mul(STEPS_PER_NODE) {
        if order.len() >= size {
            return order;
        }

        let candidates = neighbours_of(current);
        let proposal = candidates[rng.random_range(0..candidates.len())];
        let acceptance = ratio(candidates.len(), neighbours_of(proposal).len());
        if rng.random::<f64>() < acceptance {
            current = proposal;
            if visited.insert(current) {
                order.push(current);
            }
        }
    }
    extend_breadth_first(neighbours, allowed, order, size)
}

/// Adds the missing nodes if the walk has reached its step limit, as it can among very unequal
/// degrees.
fn extend_breadth_first(
    neighbours: &[Vec<usize>],
    allowed: &BTreeSet<usize>,
    mut order: Vec<usize>,
    size: usize,
) -> Vec<usize> {
    let mut visited: BTreeSet<usize> = order.iter().copied().collect();
    let mut next = 0;
    while let Some(node) = order.get(next).copied() {
        for neighbour in &neighbours[node] {
            if order.len() < size && allowed.contains(neighbour) && visited.insert(*neighbour) {
                order.push(*neighbour);
            }
        }
        next += 1;
    }
    order
}

fn ratio(part: usize, whole: usize) -> f64 {
    part as f64 / whole.max(1) as f64
}

/// The largest connected component within `allowed`. A tie goes to the one with the lowest node.
fn largest_component(neighbours: &[Vec<usize>], allowed: &BTreeSet<usize>) -> BTreeSet<usize> {
    let mut unseen = allowed.clone();
    let mut largest = BTreeSet::new();
    while let Some(start) = unseen.pop_first() {
        let mut component = BTreeSet::from([start]);
        let mut queue = vec![start];
        while let Some(node) = queue.pop() {
            for neighbour in &neighbours[node] {
                if unseen.remove(neighbour) {
                    component.insert(*neighbour);
                    queue.push(*neighbour);
                }
            }
        }
        if component.len() > largest.len() {
            largest = component;
        }
    }
    largest
}

/// The nodes of `allowed` that remain after repeatedly removing those with fewer than two
/// neighbours.
fn two_core(neighbours: &[Vec<usize>], allowed: &BTreeSet<usize>) -> BTreeSet<usize> {
    let mut core = allowed.clone();
    let degree_in = |core: &BTreeSet<usize>, node: usize| {
        neighbours[node].iter().filter(|neighbour| core.contains(neighbour)).count()
    };
    let mut queue: Vec<usize> = core.iter().copied().collect();
    while let Some(node) = queue.pop() {
        if core.contains(&node) && degree_in(&core, node) < 2 {
            core.remove(&node);
            queue.extend(neighbours[node].iter().filter(|neighbour| core.contains(neighbour)));
        }
    }
    core
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::embedded;

    #[test]
    fn a_subgraph_is_connected_has_its_size_and_repeats_by_seed() {
        let graph = embedded().unwrap();
        for (size, seed) in [(2, 1), (5, 1), (5, 2), (8, 3), (12, 4)] {
            let subgraph = cut(&graph, size, seed).unwrap();
            assert_eq!(subgraph.nodes.len(), size, "seed {seed}");
            assert_eq!(subgraph, cut(&graph, size, seed).unwrap());
            let all = (0..size).collect();
            let connected = largest_component(&subgraph.neighbours(|_| true), &all);
            assert_eq!(connected.len(), size, "seed {seed}");
        }
        assert_ne!(cut(&graph, 5, 1).unwrap().nodes, cut(&graph, 5, 2).unwrap().nodes);
    }

    #[test]
    fn an_impossible_size_is_refused_with_the_limit() {
        let graph = embedded().unwrap();
        assert!(cut(&graph, 13, 1).unwrap_err().contains("has 12 nodes, fewer than 13"));
        assert!(cut(&graph, 1, 1).unwrap_err().contains("at least 2"));
    }

    #[test]
    fn leaves_are_no_part_of_the_two_core() {
        let path_and_triangle = vec![vec![1], vec![0, 2], vec![1, 3, 4], vec![2, 4], vec![2, 3]];
        let all = (0..5).collect();
        assert_eq!(two_core(&path_and_triangle, &all), BTreeSet::from([2, 3, 4]));
    }
}
