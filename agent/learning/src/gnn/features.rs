//! What the network sees of every arc and every node, as numbers about one.
//!
//! It must never hold a balance, nor a number whose last bit depends on the machine.

use super::Graph;
use super::math::ln;

/// Numbers about an arc.
pub const ARC_FEATURES: usize = 32;
/// Numbers about a node.
pub const NODE_FEATURES: usize = 6;
/// Nodes from which the use of arcs by short ways is counted.
const LANDMARKS: usize = 24;

/// The inputs of one forward pass.
#[derive(Debug, Clone, PartialEq)]
pub struct Features {
    /// Per arc.
    pub arcs: Vec<[f32; ARC_FEATURES]>,
    /// Per node.
    pub nodes: Vec<[f32; NODE_FEATURES]>,
}

/// The importance of each channel and node, which follows from the graph alone.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Position {
    /// How many shortest ways from landmarks use a channel, logarithm.
    pub(super) load: Vec<f64>,
    /// The same of a node.
    pub(super) passes: Vec<f64>,
    pub(super) capacity_msat: Vec<f64>,
}

impl Position {
    /// Counts, from each of some nodes spread over the degrees, how many nodes are reached over
    /// each arc (equally many over equally short ways).
    pub(super) fn of(graph: &Graph) -> Self {
        let nodes = graph.nodes();
        let mut capacity_msat = vec![0.0; nodes];
        for arc in 0..graph.arcs() {
            capacity_msat[graph.tail(arc)] += graph.capacity_msat(arc) as f64;
        }
        let mut order: Vec<usize> = (0..nodes).collect();
        order.sort_by_key(|node| (graph.leaving(*node).len(), *node));
        let landmarks = LANDMARKS.min(nodes);
        let mut load = vec![0.0; graph.arcs() / 2];
        let mut passes = vec![0.0; nodes];
        for index in 0..landmarks {
            let from = order[(2 * index + 1) * nodes / (2 * landmarks)];
            count(graph, from, &mut load, &mut passes);
        }
        let scale = 1.0 / landmarks.max(1) as f64;
        for value in load.iter_mut().chain(&mut passes) {
            *value = ln(1.0 + *value * scale);
        }
        Self { load, passes, capacity_msat }
    }
}

/// Adds how many nodes are reached from `from` over each channel and through each node.
fn count(graph: &Graph, from: usize, load: &mut [f64], passes: &mut [f64]) {
    let nodes = graph.nodes();
    let mut hops = vec![u32::MAX; nodes];
    let mut ways = vec![0.0_f64; nodes];
    let mut queue = vec![from];
    (hops[from], ways[from]) = (0, 1.0);
    let mut next = 0;
    while let Some(&node) = queue.get(next) {
        next += 1;
        for &arc in graph.leaving(node) {
            let other = graph.head(arc as usize);
            if hops[other] == u32::MAX {
                hops[other] = hops[node] + 1;
                queue.push(other);
            }
            if hops[other] == hops[node] + 1 {
                ways[other] += ways[node];
            }
        }
    }
    let mut reached = vec![1.0; nodes];
    for &node in queue.iter().rev() {
        passes[node] += reached[node] - 1.0;
        for &arc in graph.leaving(node) {
            let before = graph.head(arc as usize);
            if hops[before] != u32::MAX && hops[before] + 1 == hops[node] {
                let share = reached[node] * ways[before] / ways[node];
                load[arc as usize / 2] += share;
                reached[before] += share;
            }
        }
    }
}
