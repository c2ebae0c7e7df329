//! Configures the agents to form their groups (rings) from lists of members, instead of by
//! invitation.

use super::Membership;
use crate::launch::Agent;
use debal_types::NodeKey;
use std::sync::Arc;

/// The name of the ring of `group.members`.
const DEFAULT_RING: &str = "default";

pub(crate) struct Lists {
    /// Each ring's node numbers, its founder first. Any two of them must have a channel.
    pub(crate) rings: Vec<Vec<usize>>,
    /// A node that joins its rings in reverse order. An agent assigns each peer to the oldest of
    /// its rings that lists the peer (M3). If this node shares two rings with a peer, they
    /// therefore assign their channel to different rings.
    pub(crate) reversed: Option<usize>,
}

impl Lists {
    fn rings_of(&self, node: usize) -> impl Iterator<Item = usize> {
        (0..self.rings.len()).filter(move |ring| self.rings[*ring].contains(&node))
    }

    /// The name of a ring in this node's configuration. The node's oldest ring has the default
    /// name.
    fn label(&self, node: usize, ring: usize) -> String {
        let rings = self.rings_of(node);
        let oldest = if self.reversed == Some(node) { rings.max() } else { rings.min() };
        if oldest == Some(ring) { DEFAULT_RING.to_owned() } else { format!("ring-{}", ring + 1) }
    }

    /// The keys of a node's `[group]` table. `keys` has the Lightning key of every node.
    pub(super) fn config(&self, node: usize, keys: &[NodeKey]) -> toml::Table {
        let mut rings = toml::Table::new();
        for ring in self.rings_of(node) {
            let listed = self.rings[ring].iter().map(|member| keys[*member].to_string());
            rings.insert(self.label(node, ring), listed.collect::<Vec<_>>().into());
        }

        let members = rings.remove(DEFAULT_RING).map(|list| ("members".to_owned(), list));
        let others = (!rings.is_empty()).then(|| ("rings".to_owned(), rings.into()));
        members.into_iter().chain(others).collect()
    }

    pub(crate) fn memberships(&self, agents: &[Arc<Agent>]) -> Vec<Vec<Membership>> {
        let of_ring = |(ring, nodes): (usize, &Vec<usize>)| {
            let membership = |node: &usize| {
                let agent = agents.iter().find(|agent| agent.index() == *node)?;
                Some(Membership { agent: Arc::clone(agent), ring: Some(self.label(*node, ring)) })
            };
            nodes.iter().filter_map(membership).collect()
        };
        self.rings.iter().enumerate().map(of_ring).collect()
    }
}
