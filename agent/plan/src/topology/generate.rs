//! Generates random graphs, for benchmarks that need no data file, and for training models without
//! a real graph.
//!
//! A generated graph depends only on its family, size and seed.

use crate::topology::random::{self, Weighted};
use crate::topology::{
    FREE_POLICY, Graph, GraphBuilder, InputError, MAX_NODES, numbered_id, numbered_key,
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

/// Mean of the logarithm of a generated channel's capacity in sat.
const LN_CAPACITY: f64 = 12.9;
const MIN_CAPACITY_SAT: f64 = 1_000.0;
const MAX_CAPACITY_SAT: f64 = 1e10;

/// The number of channels that each new node opens under preferential attachment.
const CHANNELS_PER_NODE: usize = 4;
/// The probability that a new channel closes a triangle in a Holme-Kim graph.
const TRIAD_PROBABILITY: f64 = 0.8;
/// The same probability for a Barabasi-Albert graph, which adds no triangles on purpose.
const NO_TRIADS: f64 = 0.0;

/// The minimum number of nodes in a generated graph.
pub(crate) const MIN_NODES: usize = 20;

/// A family of generated graphs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Generator {
    /// Chung-Lu: degrees and capacities as on the Lightning Network of 2021.
    ChungLu,
    /// Barabasi-Albert with four channels per node and widely varying capacities. It has few short
    /// cycles and is badly conditioned, which makes it the hardest family.
    BarabasiAlbert,
    /// Holme-Kim: Barabasi-Albert with added triangles, and less varied capacities.
    HolmeKim,
}

impl Generator {
    /// Generates a graph.
    ///
    /// # Errors
    /// Fewer than [`MIN_NODES`] nodes, or more than [`MAX_NODES`].
    pub fn graph(self, nodes: usize, seed: u64) -> Result<Graph, InputError> {
        generate(self, nodes, seed)
    }
}

fn generate(family: Generator, nodes: usize, seed: u64) -> Result<Graph, InputError> {
    if !(MIN_NODES..=MAX_NODES).contains(&nodes) {
        let problem = format!("cannot generate a graph of {nodes} nodes");
        let fix = format!("choose {MIN_NODES} to {MAX_NODES}");
        return Err(InputError::new("generator", "the size", problem, fix));
    }

    let rng = &mut random::stream(seed, "bench graph", nodes as u64);
    // Capacities are log-normal. The number beside each family is the standard deviation of their
    // logarithm.
    let (pairs, ln_capacity_deviation) = match family {
        Generator::ChungLu => (chung_lu(nodes, rng), 2.1),
        Generator::BarabasiAlbert => {
            (preferential_attachment(nodes, CHANNELS_PER_NODE, NO_TRIADS, rng), 1.9)
        }
        Generator::HolmeKim => {
            (preferential_attachment(nodes, CHANNELS_PER_NODE, TRIAD_PROBABILITY, rng), 0.8)
        }
    };

    let mut builder = GraphBuilder::new("generator");
    for node in 0..nodes {
        builder.node("node", &numbered_key(node as u64), None)?;
    }
    for (number, (one, other)) in pairs.into_iter().enumerate() {
        let sat = (LN_CAPACITY + ln_capacity_deviation * random::normal(rng)).exp();
        let sat = sat.clamp(MIN_CAPACITY_SAT, MAX_CAPACITY_SAT) as u64;
        builder.channel(
            "channel",
            &numbered_id(number),
            [one, other],
            sat,
            [Some(FREE_POLICY); 2],
        )?;
    }
    builder.finish(format!("generated with seed {seed}"))
}

/// Draws 3.7 distinct pairs per node. Their ends are chosen by Pareto weights, which are capped at
/// a seventh of the number of nodes. Each node that stays isolated then gets one channel.
fn chung_lu(nodes: usize, rng: &mut ChaCha8Rng) -> BTreeSet<(usize, usize)> {
    let max_weight = nodes as f64 / 7.0;
    let weights: Vec<f64> = (0..nodes).map(|_| random::pareto(rng, 1.0).min(max_weight)).collect();
    let by_weight = Weighted::new(weights);
    let mut pairs = BTreeSet::new();

    let wanted = nodes * 37 / 10;
    let mut attempts = 0;
    while pairs.len() < wanted && attempts < wanted * 100 {
        attempts += 1;
        if let (Some(one), Some(other)) = (by_weight.draw(rng), by_weight.draw(rng)) {
            add_pair(&mut pairs, one, other);
        }
    }

    let mut isolated: BTreeSet<usize> = (0..nodes).collect();
    for (one, other) in &pairs {
        isolated.remove(one);
        isolated.remove(other);
    }
    for node in isolated {
        while let Some(hub) = by_weight.draw(rng) {
            if add_pair(&mut pairs, node, hub) {
                break;
            }
        }
    }
    pairs
}

/// Gives each new node `links` channels, to nodes that are drawn by degree. With
/// `triad_probability`, a channel goes to a neighbour of the previous peer instead.
fn preferential_attachment(
    nodes: usize,
    links: usize,
    triad_probability: f64,
    rng: &mut ChaCha8Rng,
) -> BTreeSet<(usize, usize)> {
    let mut pairs = BTreeSet::new();
    let mut neighbours: Vec<Vec<usize>> = vec![Vec::new(); nodes];
    // Lists each node once per channel, so that a uniform draw is proportional to the degree.
    let mut by_degree: Vec<usize> = (0..=links).collect();

    for node in links + 1..nodes {
        let mut previous: Option<usize> = None;
        let mut added = 0;
        while added < links {
            let candidates = previous
                .filter(|_| rng.random::<f64>() < triad_probability)
                .map(|hub| &neighbours[hub]);
            let other = match candidates {
                Some(candidates) if !candidates.is_empty() => {
                    candidates[rng.random_range(0..candidates.len())]
                }
                _ => by_degree[rng.random_range(0..by_degree.len())],
            };
            if !add_pair(&mut pairs, node, other) {
                previous = None;
                continue;
            }

            neighbours[node].push(other);
            neighbours[other].push(node);
            by_degree.push(other);
            previous = Some(other);
            added += 1;
        }
        by_degree.extend(std::iter::repeat_n(node, links));
    }
    pairs
}

/// Adds a pair, unless it exists already or is a self-loop. Returns whether it was added.
fn add_pair(pairs: &mut BTreeSet<(usize, usize)>, one: usize, other: usize) -> bool {
    one != other && pairs.insert((one.min(other), one.max(other)))
}

#[cfg(test)]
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
