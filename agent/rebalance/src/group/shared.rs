//! Lets a node that is in several groups use one graph for all of their planners, while keeping
//! what it learns in one group out of the others' plans (M5).

use crate::engine::journal::JournalError;
use crate::engine::node::PublicGraph;
use crate::group::CyclePlanner;
use crate::group::failures::Source;
use crate::group::network::Network;
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A graph in the form that planners search. Clones share it.
#[derive(Clone, Debug)]
pub struct IndexedGraph(Arc<Network>);

impl IndexedGraph {
    /// Indexes `graph`.
    #[must_use]
    pub fn new(graph: &PublicGraph) -> Self {
        Self(Arc::new(Network::new(graph)))
    }
}

/// Whether a channel has an end among `nodes`. Also true for a channel that the graph lacks, as its
/// ends are unknown.
fn may_touch(network: &Network, channel: u64, nodes: &BTreeSet<NodeKey>) -> bool {
    let has_end = |arc: u32| [arc, arc ^ 1].iter().any(|arc| nodes.contains(&network.sender(*arc)));
    network.arc_index((channel, false)).is_none_or(has_end)
}

impl CyclePlanner {
    /// [`Self::set_graph`] with a graph that other planners can share.
    pub fn set_indexed_graph(&mut self, graph: IndexedGraph, now_s: u64) {
        self.failures.forget(now_s);
        self.refusals.forget(now_s);
        self.beliefs.forget(now_s);
        self.attach_graph(graph);
        self.estimate(now_s);
    }

    /// Takes the graph out, for use by another group's planner. The graph keeps the policies that
    /// our own failed payments have corrected, and this planner keeps its balance estimates.
    pub fn detach_graph(&mut self) -> IndexedGraph {
        self.undo_lifts();
        let empty = Arc::new(Network::new(&PublicGraph::default()));
        IndexedGraph(std::mem::replace(&mut self.network, empty))
    }

    /// Undoes [`Self::detach_graph`], given a graph with the same channels.
    pub fn attach_graph(&mut self, IndexedGraph(network): IndexedGraph) {
        self.undo_lifts();
        self.network = network;
        // Apply the policies from our own failure messages again, because gossip may not have
        // brought them yet.
        for (side, policy) in self.failures.corrections(Source::Own) {
            Arc::make_mut(&mut self.network).correct(side, policy);
        }
        self.apply_lifts();
    }

    /// [`Self::sync`], without learning anything about the channels of `foreign` nodes, which are
    /// those that belong only to the node's other groups.
    ///
    /// # Errors
    /// Those of [`Self::sync`].
    pub fn sync_except(
        &mut self,
        foreign: &BTreeSet<NodeKey>,
        now_s: u64,
    ) -> Result<(), JournalError> {
        if foreign.is_empty() {
            return self.sync(now_s);
        }

        let earlier = self.beliefs.clone();
        let result = self.sync(now_s);
        self.beliefs.restore(&earlier, &|channel| may_touch(&self.network, channel, foreign));
        result
    }

    /// Whether a channel has an end among `nodes`, or is unknown.
    pub fn may_touch(&self, channel: ChannelId, nodes: &BTreeSet<NodeKey>) -> bool {
        may_touch(&self.network, channel.0, nodes)
    }

    /// The other end of one of a member's channels.
    pub fn peer(&self, member: NodeKey, channel: ChannelId) -> Option<NodeKey> {
        self.network.peer(member, channel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::graph::{Edge, Policy};
    use debal_protocol::cycles::{ChannelSummary, Summary};
    use debal_types::Bounded;

    const NOW_S: u64 = 1_800_000_000;

    #[test]
    fn the_state_directory_carries_no_balance_from_one_group_to_another() {
        let directory = tempfile::tempdir().unwrap();
        let policies = [Some(Policy::default()); 2];
        let edge = Edge {
            id: 7,
            capacity_sat: 1_000_000,
            ends: [NodeKey([2; 33]), NodeKey([3; 33])],
            policies,
        };
        let graph = IndexedGraph::new(&PublicGraph { edges: vec![edge], ..PublicGraph::default() });
        let planner = || {
            let mut planner = CyclePlanner::new(NodeKey([1; 33]), Some(directory.path()));
            planner.set_indexed_graph(graph.clone(), NOW_S);
            planner
        };

        let summary = Summary {
            channels: Bounded::first_of([ChannelSummary::new(ChannelId(7), 400_000, 1_000_000)]),
            ..Summary::default()
        };
        let mut informed = planner();
        informed.learn_summary(NodeKey([2; 33]), &summary, NOW_S);
        informed.sync(NOW_S).unwrap();

        let known_channels = |mut planner: CyclePlanner, foreign: u8| {
            planner.sync_except(&[NodeKey([foreign; 33])].into(), NOW_S).unwrap();
            planner.beliefs.known_channels().len()
        };
        assert_eq!(known_channels(planner(), 2), 0);
        assert_eq!(known_channels(planner(), 3), 0);
        assert_eq!(known_channels(planner(), 4), 1);
        assert_eq!(known_channels(informed, 3), 1);
    }
}
