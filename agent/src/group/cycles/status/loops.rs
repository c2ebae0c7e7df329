//! Remembers the last state in which a ring's channels formed a loop, so that the status can name
//! the channel whose close has broken it.

use super::shortages::has_loop;
use crate::store::DataDir;
use debal_types::NodeKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The ring's nodes and its links, at the last time that the links contained a loop. A link is a
/// pair of nodes that have a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastLoop {
    nodes: BTreeSet<NodeKey>,
    links: BTreeSet<[NodeKey; 2]>,
}

impl LastLoop {
    /// Reads the stored loop. A missing or damaged file gives an empty one, so a broken loop is not
    /// reported until the ring has had a loop again.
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

    /// The links to assume if only the close of our own channels is certain: the `known` links, and
    /// the remembered ones that do not end at `me`.
    pub(super) fn links_after(
        &self,
        me: NodeKey,
        known: &BTreeSet<[NodeKey; 2]>,
    ) -> BTreeSet<[NodeKey; 2]> {
        self.links.iter().filter(|ends| !ends.contains(&me)).chain(known).copied().collect()
    }

    /// A remembered link that is missing from `links`, preferably one that would restore a loop on
    /// its own. `None` if `links` still contain a loop.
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
