//! Decides which rows of a table describe the same channel.
//!
//! Two rows with the same id and nodes are normally the two directions of one channel. A column
//! that looks like an id may hold *labels* instead, such as `public`, which channels between
//! different nodes share. Once labels are found, the table is read again without them.

use super::columns::Layout;
use crate::topology::builder::RawPolicy;
use debal_text::{Row, RowNotes, whole};
use std::collections::{HashMap, HashSet};

/// Values that stand for a missing id.
const NO_ID: &[&str] =
    &["", "-", "?", "na", "n/a", "nan", "none", "null", "new", "pending", "tbd", "unknown"];

pub(super) struct TableChannel {
    /// The line of its first row.
    pub(super) line: usize,
    /// The position of that row among all rows.
    pub(super) index: usize,
    /// The numbers of its two nodes. Nodes are numbered in the order of their appearance.
    pub(super) ends: [usize; 2],
    pub(super) capacity_msat: Option<u64>,
    pub(super) balances_msat: [Option<u64>; 2],
    pub(super) policies: [RawPolicy; 2],
    pub(super) has_reverse_row: bool,
}

impl TableChannel {
    fn pair(&self) -> [usize; 2] {
        let [first, second] = self.ends;
        [first.min(second), first.max(second)]
    }

    /// The part of the capacity that neither end holds; `None` if the balances exceed it.
    pub(super) fn unassigned_msat(&self) -> Option<u64> {
        let mut balances = self.balances_msat.into_iter().flatten();
        self.capacity_msat.map_or(Some(0), |msat| balances.try_fold(msat, u64::checked_sub))
    }

    /// Whether `other`, a later row with the same id and nodes, describes this same channel.
    /// `is_certain_id` is false if the id may be only a description, such as `alice-bob`. The row
    /// must then both run in the reverse direction and have the same capacity.
    fn is_described_by(&self, other: &Self, is_certain_id: bool) -> bool {
        let is_reverse = !self.has_reverse_row && other.ends != self.ends;
        let has_same_capacity = other.capacity_msat == self.capacity_msat;
        if is_certain_id {
            is_reverse || has_same_capacity
        } else {
            is_reverse && has_same_capacity
        }
    }

    /// Takes the reverse direction's policy and balance from a later row. A row that repeats a
    /// direction is skipped.
    fn merge(&mut self, other: &Self, layout: &Layout, notes: &mut RowNotes) {
        if other.capacity_msat != self.capacity_msat {
            let reason = "the channel keeps the other capacity of its first row; if these are \
                          the balances of its directions, name the column balance_sat";
            notes.add(other.line, reason);
        }
        if self.has_reverse_row || other.ends == self.ends {
            notes.add(
                other.line,
                "skipped, because an earlier row has this channel id and direction",
            );
            return;
        }

        // The later row lists the ends in the opposite order. A row's policy is that of its first
        // node, or of its second node if the layout has `has_target_policies`.
        let policy_end = usize::from(layout.has_target_policies);
        self.policies[1 - policy_end] = other.policies[policy_end];
        self.balances_msat =
            [0, 1].map(|end| self.balances_msat[end].or(other.balances_msat[1 - end]));
        self.has_reverse_row = true;
    }
}

/// The rows that have the same id.
struct IdUsage {
    /// The index of the first row's channel.
    position: usize,
    rows: usize,
    /// Whether the rows connect different pairs of nodes.
    is_shared: bool,
}

#[derive(Default)]
pub(super) struct Channels {
    pub(super) list: Vec<TableChannel>,
    by_id: HashMap<String, IdUsage>,
    pairs: HashSet<[usize; 2]>,
    /// The values that identify no channel, such as `public`.
    labels: HashSet<String>,
}

impl Channels {
    /// Adds the channel of a row, or merges it into an earlier one. Returns the resulting channel.
    pub(super) fn add(
        &mut self,
        row: &Row<'_>,
        channel: TableChannel,
        layout: &Layout,
        notes: &mut RowNotes,
    ) -> &TableChannel {
        let next = self.list.len();
        let id = self.id(row, layout, notes);
        let is_certain_id =
            id.as_ref().is_some_and(|id| !layout.has_vague_ids || has_form_of_id(id));
        // A parallel channel gets a note, unless a channel id shows that it is a separate one. A
        // column `id` does not show that, because it may only number the rows. Files of the
        // CLoTH simulator never get this note.
        let mut is_identified = (id.is_some() && layout.channel_id.is_some()) || layout.is_cloth;

        if let Some(id) = id {
            let unused = IdUsage { position: next, rows: 0, is_shared: false };
            let usage = self.by_id.entry(id).or_insert(unused);
            usage.rows += 1;
            match self.list.get_mut(usage.position) {
                None => {}
                Some(earlier) if earlier.pair() != channel.pair() => usage.is_shared = true,
                // A table with the basic columns (`node1`, `node2` and a capacity in sat) needs no
                // ids, so its id column may mean something else. Its rows are merged only if they
                // plausibly describe the same channel.
                Some(earlier)
                    if !layout.has_basic_columns
                        || earlier.is_described_by(&channel, is_certain_id) =>
                {
                    earlier.merge(&channel, layout, notes);
                    if layout.has_basic_columns && !is_certain_id {
                        let reason = "read as the reverse direction of the earlier row with its id";
                        notes.add(row.line, reason);
                    }
                    return &self.list[usage.position];
                }
                Some(_) => {
                    notes.add(
                        row.line,
                        "kept as a further channel, although an earlier row has its id",
                    );
                    is_identified = true;
                }
            }
        }

        if !self.pairs.insert(channel.pair()) && !is_identified {
            let reason = "kept as a parallel channel; if two rows are the directions of one \
                          channel, give them the same channel_id";
            notes.add(row.line, reason);
        }
        self.list.push(channel);
        &self.list[next]
    }

    /// The value that the rows of one channel have in common: the channel id, or else the sorted
    /// ids of both directions, or else the row's `id`. `None` for a label.
    fn id(&self, row: &Row<'_>, layout: &Layout, notes: &mut RowNotes) -> Option<String> {
        let mut read = |column: Option<usize>| read_id(row, column?, notes);
        let id = read(layout.channel_id).or_else(|| {
            let mut ids = [read(layout.reverse_id)?, read(layout.id)?];
            ids.sort();
            Some(ids.join("\n"))
        });
        let id = id.or_else(|| read(layout.id.filter(|_| layout.channel_id.is_none())))?;

        if self.labels.contains(&id) {
            let reason = "the id is ignored, because its column has one value for channels between \
                          different nodes";
            notes.add(row.line, reason);
            return None;
        }
        Some(id)
    }

    pub(super) fn has_shared_ids(&self) -> bool {
        self.by_id.values().any(|usage| usage.is_shared)
    }

    /// Returns an empty collection for reading the table again. It treats as labels the ids that
    /// different pairs of nodes have shared. If at least half of the rows with an id have such an
    /// id, it treats all ids as labels.
    pub(super) fn for_next_pass(self) -> Self {
        let rows: usize = self.by_id.values().map(|usage| usage.rows).sum();
        let shared = self.by_id.values().filter(|usage| usage.is_shared);
        let shared_rows: usize = shared.map(|usage| usage.rows).sum();
        let has_only_labels = 2 * shared_rows >= rows;

        let mut labels = self.labels;
        let found = self.by_id.into_iter().filter(|(_, usage)| has_only_labels || usage.is_shared);
        labels.extend(found.map(|(id, _)| id));
        Self { labels, ..Self::default() }
    }
}

/// Whether a value is a number, a short channel id or a channel point.
fn has_form_of_id(id: &str) -> bool {
    let is_numeric = id.chars().all(|c| c.is_ascii_digit() || matches!(c, 'x' | ':'));
    is_numeric || id.chars().take_while(char::is_ascii_hexdigit).count() == 64
}

/// Reads an id, in a form that is the same for both directions. `None` if there is no usable one.
fn read_id(row: &Row<'_>, column: usize, notes: &mut RowNotes) -> Option<String> {
    let cell = row.cell(column).to_lowercase();
    // A spreadsheet saves a long number in scientific notation, without its last digits.
    let is_rounded =
        cell.contains("e+") && whole(&cell).map_or(true, |number| number > u64::from(u32::MAX));
    if is_rounded {
        notes.add(row.line, "the id is ignored, because it was rounded; save its column as text");
        return None;
    }
    if NO_ID.contains(&cell.as_str()) {
        return None;
    }

    // Core Lightning appends the direction to a short channel id.
    let id = cell.split_once('/').filter(|(id, _)| id.contains('x')).map_or(&*cell, |(id, _)| id);
    Some(whole(id).map_or_else(|_| id.to_owned(), |number| number.to_string()))
}
