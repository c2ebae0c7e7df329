//! Remembers that a ring's channels formed a loop, so that the loss of the last one is noticed.

use super::shortages::has_loop;
use crate::store::DataDir;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The pairs of nodes that had a channel when those last contained a loop.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastLoop {
    nodes: BTreeSet<NodeKey>,
    links: BTreeSet<[NodeKey; 2]>,
}

impl LastLoop {
    /// A file that is missing or damaged only loses a warning, until the ring has a loop again.
    pub(super) fn read(directory: &DataDir, ring: &str) -> Self {
        let bytes = std::fs::read(directory.ring_loop(ring)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub(super) fn write(&self, directory: &DataDir, ring: &str) -> std::io::Result<()> {
        debal_text::replace(&directory.ring_loop(ring), &serde_json::to_vec(self)?)
    }

    /// Records the present links, and returns whether anything changed. If the set of nodes has
    /// changed, the earlier loop is forgotten.
    pub(super) fn update(
        &mut self,
        nodes: &BTreeSet<NodeKey>,
        links: &BTreeSet<[NodeKey; 2]>,
    ) -> bool {
        let present = if has_loop(links.iter()) {
            Self { nodes: nodes.clone(), links: links.clone() }
        } else if self.nodes == *nodes {
            return false;
        } else {
            Self::default()
        };
        std::mem::replace(self, present) != *self
    }

    /// The `known` links, and those of the last loop that do not end at `me`.
    pub(super) fn links_after(
        &self,
        me: NodeKey,
        known: &BTreeSet<[NodeKey; 2]>,
    ) -> BTreeSet<[NodeKey; 2]> {
        self.links.iter().filter(|ends| !ends.contains(&me)).chain(known).copied().collect()
    }

    /// Two nodes whose closed channel has left the ring without a loop.
    pub(super) fn missing_link(&self, links: &BTreeSet<[NodeKey; 2]>) -> Option<[NodeKey; 2]> {
        let mut missing = self.links.difference(links).filter(|_| !has_loop(links.iter()));
        let closes_loop = |link: &&[NodeKey; 2]| has_loop(links.iter().chain([*link]));
        missing.clone().find(closes_loop).or_else(|| missing.next()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_ring_that_had_a_loop_misses_a_link_also_after_a_restart() {
        let [a, b, c] = [2, 3, 4].map(|byte| NodeKey([byte; 33]));
        let nodes = BTreeSet::from([a, b, c]);
        let line = BTreeSet::from([[a, b], [b, c]]);
        let mut last = LastLoop::default();
        assert!(!last.update(&nodes, &line));
        assert_eq!(last.missing_link(&line), None);

        assert!(last.update(&nodes, &[[a, b], [b, c], [a, c]].into()));
        assert!(!last.update(&nodes, &line));
        let temporary = tempfile::tempdir().unwrap();
        let directory = DataDir::new(temporary.path());
        last.write(&directory, "default").unwrap();
        assert_eq!(LastLoop::read(&directory, "default").missing_link(&line), Some([a, c]));

        assert!(last.update(&[a, b].into(), &[[a, b]].into()));
        assert_eq!(last.missing_link(&[[a, b]].into()), None);
    }
}
