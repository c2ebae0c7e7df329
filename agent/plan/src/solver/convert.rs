//! Networks as petgraph graphs, in which node `i` is node index `i`.

use petgraph::graph::DiGraph;

use crate::solver::network::{Link, Network};

/// Builds a graph with all of the network's places as nodes, and the edges that `keep` accepts. The
/// weight of each edge is its index in the network.
pub(crate) fn subgraph(network: &Network, keep: impl Fn(u32, &Link) -> bool) -> DiGraph<(), u32> {
    let mut graph = DiGraph::new();
    for _ in network.places() {
        graph.add_node(());
    }
    let kept = (0u32..).zip(network.edges()).filter(|(number, edge)| keep(*number, &edge.link));
    graph.extend_with_edges(kept.map(|(number, edge)| (edge.tail, edge.head, number)));
    graph
}
