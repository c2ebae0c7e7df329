//! Decides whether a table's `snapshot_id` separates snapshots of one graph, or only says when each
//! channel was seen.

use crate::topology::names::NodeId;
use std::collections::{HashMap, HashSet};

#[derive(Default)]
pub(super) struct Snapshots {
    first_id: Option<String>,
    first_pairs: HashSet<[NodeId; 2]>,
    /// Whether each later snapshot repeats a pair of nodes of the first.
    later: HashMap<String, bool>,
    first_later_line: Option<usize>,
}

impl Snapshots {
    /// Records a row, and returns whether it belongs to the first snapshot.
    pub(super) fn add(&mut self, line: usize, id: &str, mut pair: [NodeId; 2]) -> bool {
        pair.sort();
        if self.first_id.get_or_insert_with(|| id.to_owned()) == id {
            self.first_pairs.insert(pair);
            return true;
        }

        *self.later.entry(id.to_owned()).or_default() |= self.first_pairs.contains(&pair);
        self.first_later_line.get_or_insert(line);
        false
    }

    /// The line at which the later snapshots begin, if they seem unrelated to the first: at least
    /// half of them share no pair of nodes with it. The column then does not separate snapshots.
    pub(super) fn unrelated_line(&self) -> Option<usize> {
        let repeating = self.later.values().filter(|repeats| **repeats).count();
        self.first_later_line.filter(|_| 2 * repeating <= self.later.len())
    }
}
