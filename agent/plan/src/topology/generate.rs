//! Generated graphs, so that a fresh clone needs no data and a training meets no measured graph.
//!
//! A generated graph must never depend on anything but its family, size and seed.

use crate::topology::random::{self, Weighted};
use crate::topology::{
    FREE, Graph, GraphBuilder, InputError, MAX_NODES, numbered_id, numbered_key,
};
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

/// Mean of the logarithm of a generated channel's capacity in sat.
const LN_CAPACITY: f64 = 12.9;
/// Smallest and largest generated capacity, in sat.
const CAPACITY_SAT: (f64, f64) = (1_000.0, 1e10);

/// Fewest nodes of a generated graph.
pub(crate) const LEAST_NODES: usize = 20;

/// A family of generated graphs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Generator {
    /// Chung-Lu: degrees and capacities as on the Lightning Network of 2021.
    ChungLu,
    /// Barabasi-Albert, 4 channels a node, widely mixed capacities: the hard case (few short
    /// cycles, badly conditioned).
    BarabasiAlbert,
    /// Holme-Kim: Barabasi-Albert with triangles, capacities less mixed.
    HolmeKim,
}

impl Generator {
    /// A short name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ChungLu => "chung-lu",
            Self::BarabasiAlbert => "barabasi-albert",
            Self::HolmeKim => "holme-kim",
        }
    }

    /// The graph of a size and a seed.
    ///
    /// # Errors
    /// Fewer than [`LEAST_NODES`] nodes, or more than [`MAX_NODES`].
    pub fn graph(self, nodes: usize, seed: u64) -> Result<Graph, InputError> {
        generate(self, nodes, seed)
    }
}

fn generate(family: Generator, nodes: usize, seed: u64) -> Result<Graph, InputError> {
    if !(LEAST_NODES..=MAX_NODES).contains(&nodes) {
        let problem = format!("cannot generate a graph of {nodes} nodes");
        let fix = format!("choose {LEAST_NODES} to {MAX_NODES}");
        return Err(InputError::new("generator", "the size", problem, fix));
    }
    let rng = &mut random::stream(seed, "bench graph", nodes as u64);
    let (pairs, spread) = match family {
        Generator::ChungLu => (chung_lu(nodes, rng), 2.1),
        Generator::BarabasiAlbert => (attachment(nodes, 4, 0.0, rng), 1.9),
        Generator::HolmeKim => (attachment(nodes, 4, 0.8, rng), 0.8),
    };
    let mut builder = GraphBuilder::new("generator");
    for node in 0..nodes {
        builder.node("node", &numbered_key(node as u64), None)?;
    }
    for (number, (one, other)) in pairs.into_iter().enumerate() {
        let sat = (LN_CAPACITY + spread * random::normal(rng)).exp();
        let sat = sat.clamp(CAPACITY_SAT.0, CAPACITY_SAT.1) as u64;
        builder.channel("channel", &numbered_id(number), [one, other], sat, [Some(FREE); 2])?;
    }
    builder.finish(format!("generated with seed {seed}"))
}

/// 3.7 distinct pairs a node, ends drawn by Pareto weights cut at a seventh of the nodes; who is
/// left out is tied to a drawn node.
fn chung_lu(nodes: usize, rng: &mut ChaCha8Rng) -> BTreeSet<(usize, usize)> {
    let largest = nodes as f64 / 7.0;
    let weights: Vec<f64> = (0..nodes).map(|_| random::pareto(rng, 1.0).min(largest)).collect();
    let by_weight = Weighted::new(weights);
    let mut pairs = BTreeSet::new();
    let wanted = nodes * 37 / 10;
    let mut tries = 0;
    while pairs.len() < wanted && tries < wanted * 100 {
        tries += 1;
        if let (Some(one), Some(other)) = (by_weight.draw(rng), by_weight.draw(rng)) {
            join(&mut pairs, one, other);
        }
    }
    let mut alone: BTreeSet<usize> = (0..nodes).collect();
    for (one, other) in &pairs {
        alone.remove(one);
        alone.remove(other);
    }
    for node in alone {
        while let Some(hub) = by_weight.draw(rng) {
            if join(&mut pairs, node, hub) {
                break;
            }
        }
    }
    pairs
}

/// Preferential attachment, `links` channels for every new node; with probability `triads` a
/// further channel goes to a neighbour of the node just joined.
fn attachment(
    nodes: usize,
    links: usize,
    triads: f64,
    rng: &mut ChaCha8Rng,
) -> BTreeSet<(usize, usize)> {
    let mut pairs = BTreeSet::new();
    let mut neighbours: Vec<Vec<usize>> = vec![Vec::new(); nodes];
    // Every node once per channel it has, so that a draw is by degree.
    let mut by_degree: Vec<usize> = (0..=links).collect();
    for node in links + 1..nodes {
        let mut last: Option<usize> = None;
        let mut made = 0;
        while made < links {
            let near = last.filter(|_| rng.random::<f64>() < triads).map(|hub| &neighbours[hub]);
            let other = match near {
                Some(near) if !near.is_empty() => near[rng.random_range(0..near.len())],
                _ => by_degree[rng.random_range(0..by_degree.len())],
            };
            if !join(&mut pairs, node, other) {
                last = None;
                continue;
            }
            neighbours[node].push(other);
            neighbours[other].push(node);
            by_degree.push(other);
            last = Some(other);
            made += 1;
        }
        by_degree.extend(std::iter::repeat_n(node, links));
    }
    pairs
}

/// Adds a pair; false if it is there already or joins a node to itself.
fn join(pairs: &mut BTreeSet<(usize, usize)>, one: usize, other: usize) -> bool {
    one != other && pairs.insert((one.min(other), one.max(other)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_graph_has_its_size_and_repeats_by_seed() {
        for (family, channels) in [
            (Generator::ChungLu, 2_000),
            (Generator::BarabasiAlbert, 1_980),
            (Generator::HolmeKim, 1_980),
        ] {
            let graph = family.graph(500, 3).unwrap();
            assert_eq!(graph, family.graph(500, 3).unwrap());
            assert_ne!(graph, family.graph(500, 4).unwrap());
            assert_eq!(graph.nodes.len(), 500, "{family:?}");
            assert!(graph.channels.len().abs_diff(channels) < 200, "{}", graph.channels.len());
        }
    }
}
