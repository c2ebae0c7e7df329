//! The input features of a GNN, and the centrality measures from which some of them are computed.

use super::Graph;
use super::math::ln;

/// The number of input features of an arc, which is one direction of a channel.
pub const ARC_FEATURES: usize = 32;
/// The number of input features of a node.
pub const NODE_FEATURES: usize = 6;
/// Betweenness is estimated from the shortest paths of this many source nodes, the *landmarks*.
const LANDMARKS: usize = 24;

/// The inputs of one forward pass.
#[derive(Debug, Clone, PartialEq)]
pub struct Features {
    /// The features of each arc.
    pub arcs: Vec<[f32; ARC_FEATURES]>,
    /// The features of each node.
    pub nodes: Vec<[f32; NODE_FEATURES]>,
}

/// The importance of each channel and node, which follows from the graph alone.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Centrality {
    /// `ln(1 + x)`, where `x` is the mean number of a landmark's shortest paths that use the
    /// channel.
    pub(super) channel_betweenness: Vec<f64>,
    /// The corresponding measure for paths through a node.
    pub(super) node_betweenness: Vec<f64>,
    /// The total capacity of each node's channels.
    pub(super) capacity_msat: Vec<f64>,
}

impl Centrality {
    /// Estimates betweenness from landmarks that are evenly spaced in the order of degree.
    pub(super) fn of(graph: &Graph) -> Self {
        let nodes = graph.nodes();
        let mut capacity_msat = vec![0.0; nodes];
        for arc in 0..graph.arcs() {
            capacity_msat[graph.tail(arc)] += graph.capacity_msat(arc) as f64;
        }

        let mut order: Vec<usize> = (0..nodes).collect();
        order.sort_by_key(|node| (graph.leaving(*node).len(), *node));
        let landmarks = LANDMARKS.min(nodes);
        let mut channel_betweenness = vec![0.0; graph.arcs() / 2];
        let mut node_betweenness = vec![0.0; nodes];
        for index in 0..landmarks {
            let source = order[(2 * index + 1) * nodes / (2 * landmarks)];
            add_betweenness(graph, source, &mut channel_betweenness, &mut node_betweenness);
        }

        let scale = 1.0 / landmarks.max(1) as f64;
        for value in channel_betweenness.iter_mut().chain(&mut node_betweenness) {
            *value = ln(1.0 + *value * scale);
        }
        Self { channel_betweenness, node_betweenness, capacity_msat }
    }
}

/// One round of Brandes' algorithm: adds the shortest paths from `source` that use each channel and
/// node. Equally short paths to one target share a weight of 1.
fn add_betweenness(
    graph: &Graph,
    source: usize,
    channel_betweenness: &mut [f64],
    node_betweenness: &mut [f64],
) {
    let nodes = graph.nodes();
    let mut hops = vec![u32::MAX; nodes];
    let mut path_counts = vec![0.0_f64; nodes];
    let mut queue = vec![source];
    hops[source] = 0;
    path_counts[source] = 1.0;

    // Count the shortest paths to each node, by breadth-first search.
    let mut next = 0;
    while let Some(&node) = queue.get(next) {
        next += 1;
        for &arc in graph.leaving(node) {
            let neighbour = graph.head(arc as usize);
            if hops[neighbour] == u32::MAX {
                hops[neighbour] = hops[node] + 1;
                queue.push(neighbour);
            }
            if hops[neighbour] == hops[node] + 1 {
                path_counts[neighbour] += path_counts[node];
            }
        }
    }

    // From the farthest node back, divide each one's load among its predecessors.
    let mut dependency = vec![1.0; nodes];
    for &node in queue.iter().rev() {
        node_betweenness[node] += dependency[node] - 1.0;
        for &arc in graph.leaving(node) {
            let predecessor = graph.head(arc as usize);
            if hops[predecessor] != u32::MAX && hops[predecessor] + 1 == hops[node] {
                let share = dependency[node] * path_counts[predecessor] / path_counts[node];
                channel_betweenness[arc as usize / 2] += share;
                dependency[predecessor] += share;
            }
        }
    }
}
