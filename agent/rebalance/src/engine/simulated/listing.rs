//! Simulates the opening and closing of channels, by hiding them from our node.
//!
//! The simulated network cannot change its topology, so it is built with every channel that a run
//! will need. While our channel with a peer is not open, that peer is left out of our node's
//! channel list and graph.

use super::Network;

/// The part of the public graph that a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gossip {
    Whole,
    Empty,
}

impl Network {
    /// A view of this network with an empty graph, for passes that should search for no route.
    #[must_use]
    pub fn without_graph(&self) -> Self {
        Self { shared: self.shared.clone(), gossip: Gossip::Empty }
    }

    /// Shows or hides a peer. `arc` is the graph's index of a channel direction that leads to it.
    pub fn set_listed(&self, arc: usize, is_listed: bool) {
        let Some(arc) = self.shared.graph.arcs().get(arc) else { return };
        let peer = self.shared.graph.key(arc.to);

        let mut state = self.shared.state();
        if is_listed {
            state.unlisted.remove(&peer);
        } else {
            state.unlisted.insert(peer);
        }
    }
}
