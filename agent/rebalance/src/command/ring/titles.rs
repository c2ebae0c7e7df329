//! Distinguishes a list's title, such as `Our ring`, from a member with the alias `Ring Node`.
//!
//! The parser skips such a line, and this module looks it up in the graph. Anybody can take an
//! alias, so the line becomes a member only if the node with that alias is ours, or has a channel
//! with the member listed just before or after it.

use super::pasted::{Entry, Form, PastedList};
use crate::search::targets::IndexedSnapshot;
use debal_types::NodeKey;
use std::collections::BTreeSet;

/// The most skipped lines that are looked up. Each lookup scans the whole graph, and a ring has at
/// most 20 members.
const MAX_LOOKUPS: usize = 20;

impl PastedList {
    pub(super) fn may_have_skipped_alias(&self) -> bool {
        self.prose.iter().any(|prose| prose.alias.is_some())
    }

    /// Makes a member of each skipped line that is the alias of a node at that place in the ring.
    pub(super) fn restore_aliases(&mut self, snapshot: &IndexedSnapshot) {
        // Work upwards from the last line. If several aliases in a row were skipped, the member
        // below each is then restored already, and can serve as its neighbour.
        let lines =
            self.prose.iter().rev().filter_map(|prose| Some((prose.line, prose.alias.clone()?)));
        for (line, word) in Vec::from_iter(lines.take(MAX_LOOKUPS)) {
            let index = self.entries.iter().take_while(|entry| entry.line < line).count();
            let entry = Entry { line, word, form: Form::Alias, addresses: Vec::new() };
            if self.fits_at(index, &entry, snapshot) {
                self.entries.insert(index, entry);
                self.prose.retain(|prose| prose.line != line);
            }
        }
    }

    fn fits_at(&self, index: usize, candidate: &Entry, snapshot: &IndexedSnapshot) -> bool {
        let is_named = |entry: &Entry, key: &NodeKey| match entry.form {
            Form::Alias => {
                snapshot.names.of(key).trim().to_lowercase() == entry.word.to_lowercase()
            }
            _ => key.to_string() == entry.word,
        };
        let ends = || {
            snapshot
                .graph
                .arcs()
                .iter()
                .map(|arc| (snapshot.graph.key(arc.from), snapshot.graph.key(arc.to)))
        };

        let mut nodes: BTreeSet<NodeKey> =
            ends().map(|(from, _)| from).chain([snapshot.info.key]).collect();
        nodes.retain(|key| {
            is_named(candidate, key) && !self.entries.iter().any(|entry| is_named(entry, key))
        });

        let (before, after) = self.entries.split_at(index);
        let neighbours = [before.last().or(after.last()), after.first().or(before.first())];
        let is_neighbour =
            |key: &NodeKey| neighbours.iter().flatten().any(|entry| is_named(entry, key));
        nodes.contains(&snapshot.info.key)
            || ends().any(|(from, to)| nodes.contains(&from) && is_neighbour(&to))
    }
}
