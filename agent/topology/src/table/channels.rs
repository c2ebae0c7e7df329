//! Decides which rows of a table describe the same channel.

use super::columns::Layout;
use crate::builder::RawPolicy;
use debal_text::{Row, RowNotes, whole};
use std::collections::{HashMap, HashSet};

pub(super) struct TableChannel {
    /// The line of its first row.
    pub(super) line: usize,
    /// The position of that row among all rows.
    pub(super) index: usize,
    /// Nodes are numbered in the order of their appearance.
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

        let owner = usize::from(layout.has_target_policies);
        self.policies[1 - owner] = other.policies[owner];
        self.balances_msat =
            [0, 1].map(|end| self.balances_msat[end].or(other.balances_msat[1 - end]));
        self.has_reverse_row = true;
    }
}

#[derive(Default)]
pub(super) struct Channels {
    pub(super) list: Vec<TableChannel>,
    by_key: HashMap<String, usize>,
    pairs: HashSet<[usize; 2]>,
}

impl Channels {
    /// Adds the channel of a row, or completes an earlier one. Returns the result.
    pub(super) fn add(
        &mut self,
        row: &Row<'_>,
        channel: TableChannel,
        layout: &Layout,
        notes: &mut RowNotes,
    ) -> &TableChannel {
        let next = self.list.len();
        let mut id = |column: Option<usize>| read_id(row, column?, notes);
        let key = id(layout.channel_id).or_else(|| {
            let mut ids = [id(layout.reverse_id)?, id(layout.id)?];
            ids.sort();
            Some(ids.join("\n"))
        });
        // Different values of a bare `id` may only number the rows.
        let is_identified = (key.is_some() && layout.channel_id.is_some()) || layout.is_cloth;
        let key = key.or_else(|| id(layout.id.filter(|_| layout.channel_id.is_none())));

        let position = key.map_or(next, |key| *self.by_key.entry(key).or_insert(next));
        if let Some(earlier) = self.list.get_mut(position) {
            if earlier.pair() == channel.pair() {
                earlier.merge(&channel, layout, notes);
                return &self.list[position];
            }
            notes.add(
                row.line,
                "kept as a further channel, although one between other nodes has its id",
            );
        }

        if !self.pairs.insert(channel.pair()) && !is_identified {
            let reason = "kept as a parallel channel; if two rows are the directions of one \
                          channel, give them the same channel_id";
            notes.add(row.line, reason);
        }
        self.list.push(channel);
        &self.list[next]
    }
}

fn read_id(row: &Row<'_>, column: usize, notes: &mut RowNotes) -> Option<String> {
    let cell = row.cell(column).to_lowercase();
    if cell.contains("e+") && whole(&cell).map_or(true, |number| number > u64::from(u32::MAX)) {
        notes.add(row.line, "the id is ignored, because it was rounded; save its column as text");
        return None;
    }
    if ["", "-", "na", "n/a", "nan", "none", "null"].contains(&cell.as_str()) {
        return None;
    }

    // Core Lightning appends the direction to a short channel id.
    let id = cell.split_once('/').filter(|(id, _)| id.contains('x')).map_or(&*cell, |(id, _)| id);
    Some(whole(id).map_or_else(|_| id.to_owned(), |number| number.to_string()))
}
