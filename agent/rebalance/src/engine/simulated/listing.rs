//! Channels that open and close.
//!
//! The network itself is fixed. It has every channel of a run, and its node does not list the peers
//! to which none is open.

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

    /// Shows or hides the peer to which one of the node's arcs leads.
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
