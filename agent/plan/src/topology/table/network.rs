//! Collects the nodes and channels of a table's rows, and builds the topology from them.
//!
//! An optional column is *unusable* once it has a wrong or contradictory value. That can happen
//! after earlier rows were read with it, so the caller then restarts, and adds all rows again. It
//! also restarts if an id turns out to be a *label* such as `public`, which channels between
//! different nodes share.
//!
//! The *basic columns* are `node1`, `node2` and a capacity in sat. A table with them is complete,
//! so its other columns may mean something else than their names suggest.

use super::cells::{OptionalCells, Source};
use super::channels::{Channels, TableChannel};
use super::columns::{self, EndColumns};
use super::snapshots::Snapshots;
use super::{numbered_id, numbered_key, too_many_channels};
use crate::topology::names::NodeId;
use crate::topology::{GraphBuilder, InputError, MAX_CHANNELS, MAX_NODES, Topology};
use debal_text::{Row, RowNotes};
use std::collections::{BTreeMap, BTreeSet};

/// The most node names that the warning about possible misspellings lists.
const NAMES_SHOWN: usize = 5;
/// The made-up keys of named nodes are numbered from here, above every node number of a table.
const FIRST_SPARE_NUMBER: u64 = 1 << 32;

struct TableNode {
    /// Nodes are numbered in the order of their appearance.
    number: usize,
    alias: String,
    is_member: Option<bool>,
    rows: usize,
}

pub(crate) struct Network<'a> {
    source: Source<'a>,
    cells: OptionalCells<'a>,
    nodes: BTreeMap<NodeId, TableNode>,
    channels: Channels,
    rows: usize,
    snapshots: Snapshots,
    first_closed_line: Option<usize>,
    notes: RowNotes,
}

impl<'a> Network<'a> {
    pub(super) fn new(source: Source<'a>) -> Self {
        Self {
            source,
            cells: OptionalCells::new(source),
            nodes: BTreeMap::new(),
            channels: Channels::default(),
            rows: 0,
            snapshots: Snapshots::default(),
            first_closed_line: None,
            notes: RowNotes::default(),
        }
    }

    pub(super) fn unusable_columns(&self) -> usize {
        self.cells.unusable.len()
    }

    /// Returns an empty network for another pass that ignores the unusable columns. Fails if one of
    /// those columns makes the file invalid.
    pub(super) fn restart(self) -> Result<Self, InputError> {
        let Source { header, layout, .. } = self.source;
        // A table of numbered nodes is accepted whatever its other columns hold.
        let has_names = self.nodes.keys().any(|id| matches!(id, NodeId::Name(_)));
        for (&column, error) in &self.cells.unusable {
            let mut balances = layout.ends.iter().filter_map(|end| end.balance);
            let gives_capacity =
                layout.capacity.is_none() && balances.any(|balance| balance.position == column);
            let is_mistake = has_names
                && columns::is_unambiguous(header, column)
                && !self.cells.tolerated.contains(&column);
            if gives_capacity || is_mistake {
                return Err(error.clone());
            }
        }

        let channels = self.channels.for_next_pass();
        Ok(Self { cells: self.cells, channels, ..Self::new(self.source) })
    }

    pub(super) fn has_shared_ids(&self) -> bool {
        self.channels.has_shared_ids()
    }

    /// Returns an empty network for another pass that does not merge rows by a shared label. All
    /// columns are checked again, because wrongly merged rows may have contradicted each other.
    pub(super) fn restart_without_labels(self) -> Self {
        Self { channels: self.channels.for_next_pass(), ..Self::new(self.source) }
    }

    /// After the last row, marks `snapshot_id` or `is_closed` as unusable if the rows that it made
    /// us skip suggest that the column means something else.
    pub(super) fn reject_misleading_filters(&mut self) {
        let layout = self.source.layout;
        if !layout.has_basic_columns {
            return;
        }

        if let Some((column, line)) = layout.snapshot.zip(self.snapshots.unrelated_line()) {
            let problem = "the later snapshots do not repeat the first one's channels".to_owned();
            self.cells.reject(line, column, problem, "remove the rows that you do not want");
        } else if let Some((column, line)) = layout.closed.zip(self.first_closed_line)
            && self.channels.list.is_empty()
        {
            let problem = "every channel is closed".to_owned();
            self.cells.reject(line, column, problem, "write no for the open ones");
        }
    }

    pub(super) fn note(&mut self, line: usize, reason: &'static str) {
        self.notes.add(line, reason);
    }

    pub(super) fn has_node_of(&self, row: &Row<'_>) -> bool {
        let mut ends = self.source.layout.ends.iter();
        ends.any(|end| self.nodes.contains_key(&NodeId::new(row.cell(end.node))))
    }

    pub(super) fn add(&mut self, row: &Row<'_>) -> Result<(), InputError> {
        let source = self.source;
        let layout = source.layout;
        if self.is_quoted_comment(row) {
            self.note(row.line, "skipped as a comment");
            return Ok(());
        }

        let index = self.rows;
        self.rows += 1;
        if let Some(reason) = self.reason_to_skip(row) {
            self.note(row.line, reason);
            return Ok(());
        }

        let [first, second] = &layout.ends;
        let ends = [self.add_node(row, first)?, self.add_node(row, second)?];
        if ends[0] == ends[1] {
            let cell = row.cell(first.node);
            let problem =
                format!("the channel connects {} to itself", NodeId::new(cell).alias(cell));
            return Err(source.error(row.line, second.node, problem, "remove the channel"));
        }

        let channel = TableChannel {
            line: row.line,
            index,
            ends,
            capacity_msat: layout.capacity.map(|column| source.msat(row, column)).transpose()?,
            balances_msat: [first, second].map(|end| self.cells.balance_msat(row, end)),
            policies: [first, second].map(|end| self.cells.policy(row, end)),
            has_reverse_row: false,
        };
        if layout.has_basic_columns && channel.policies[0].disabled {
            self.note(row.line, "forwards no payments, because it is marked as disabled");
        }

        // Check that the balances fit the capacity, both in this row alone and after it was merged
        // with an earlier row of the same channel.
        let is_valid_alone = channel.unassigned_msat().is_some();
        let channel = self.channels.add(row, channel, layout, &mut self.notes);
        if channel.unassigned_msat().is_none() {
            let problem = format!(
                "a balance of {} sat exceeds the capacity of {} sat",
                channel.balances_msat.iter().flatten().map(|msat| msat / 1_000).sum::<u64>(),
                channel.capacity_msat.unwrap_or(0) / 1_000
            );
            let is_tolerated = layout.has_basic_columns && is_valid_alone;
            self.reject_balances(row.line, &problem, is_tolerated);
        }

        if self.channels.list.len() > MAX_CHANNELS {
            return Err(too_many_channels(source.file));
        }
        Ok(())
    }

    /// Marks balance columns as unusable. Vaguely named ones such as `target_balance` are blamed
    /// first, and numbered ones such as `balance1_sat` only if no vague one is left. With
    /// `is_tolerated`, the columns do not count as a mistake that makes the file invalid.
    fn reject_balances(&mut self, line: usize, problem: &str, is_tolerated: bool) {
        let Source { header, layout, .. } = self.source;
        let columns = layout.ends.iter().filter_map(|end| Some(end.balance?.position));
        let (numbered, vague): (Vec<usize>, Vec<usize>) =
            columns.partition(|column| header.name(*column).contains(['1', '2']));
        let has_usable_vague = vague.iter().any(|column| !self.cells.unusable.contains_key(column));

        for column in if has_usable_vague { vague } else { numbered } {
            if is_tolerated && !self.cells.unusable.contains_key(&column) {
                self.cells.tolerated.insert(column);
            }
            let fix = "both ends together hold at most the capacity";
            self.cells.reject(line, column, problem.to_owned(), fix);
        }
    }

    /// Whether a row is a comment, which a spreadsheet has quoted because it contains a separator.
    /// A row that starts with the error value `#REF!` is no comment, and has further cells.
    fn is_quoted_comment(&self, row: &Row<'_>) -> bool {
        let mut nodes = self.source.layout.ends.iter().map(|end| row.cell(end.node));
        row.cell(0).starts_with('#')
            && (row.cells.len() == 1 || nodes.any(|node| node.starts_with("# ")))
    }

    fn reason_to_skip(&mut self, row: &Row<'_>) -> Option<&'static str> {
        let layout = self.source.layout;
        if let Some(column) =
            layout.snapshot.filter(|column| !self.cells.unusable.contains_key(column))
        {
            let pair = layout.ends.each_ref().map(|end| NodeId::new(row.cell(end.node)));
            if !self.snapshots.add(row.line, row.cell(column), pair) {
                return Some("skipped, because only the first snapshot_id is read");
            }
        }

        if self.cells.flag(row, layout.closed) == Some(true) {
            self.first_closed_line.get_or_insert(row.line);
            return Some("skipped, because the channel is closed");
        }
        None
    }

    fn add_node(&mut self, row: &Row<'_>, end: &EndColumns) -> Result<usize, InputError> {
        let number = self.nodes.len();
        let id = self.source.node_id(row, end.node)?;
        let node = self.nodes.entry(id).or_insert_with_key(|id| TableNode {
            number,
            alias: id.alias(row.cell(end.node)),
            is_member: None,
            rows: 0,
        });
        node.rows += 1;
        if node.number >= MAX_NODES {
            let problem = format!("more than {MAX_NODES} nodes");
            let fix = "extract a smaller subgraph first";
            return Err(self.source.error(row.line, end.node, problem, fix));
        }

        if let Some((column, is_member)) = end.member.zip(self.cells.flag(row, end.member))
            && node.is_member.replace(is_member) == Some(!is_member)
        {
            let problem = format!("{} is a member in one row, and not in another", node.alias);
            self.cells.reject(row.line, column, problem, "make them agree, or leave one empty");
        }
        Ok(node.number)
    }

    pub(crate) fn build(mut self) -> Result<Topology, InputError> {
        let Source { file, place, layout, .. } = self.source;
        let mut builder = GraphBuilder::new(file);

        let mut positions = vec![0; self.nodes.len()];
        let mut members = BTreeSet::new();
        for (spare_number, (id, node)) in (FIRST_SPARE_NUMBER..).zip(&self.nodes) {
            let key = match id {
                NodeId::Number(number) => numbered_key(*number),
                NodeId::Name(_) => {
                    id.public_key().map_or_else(|| numbered_key(spare_number), str::to_owned)
                }
            };
            positions[node.number] = builder.node(&node.alias, &key, Some(&node.alias))?;
            if node.is_member == Some(true) {
                members.insert(key);
            }
        }

        let channels = std::mem::take(&mut self.channels).list;
        let is_directed = channels.iter().any(|channel| channel.has_reverse_row);
        let mut balances_sat = Vec::new();
        for channel in channels {
            let place = format!("{place} {}", channel.line);
            let Some(capacity_sat) = self.capacity_sat(&channel) else {
                let problem = "the channel has no capacity, and the balance of at most one end";
                let fix =
                    "add capacity_sat, or a row for the reverse direction with the same channel_id";
                return Err(builder.refuse(&place, problem, fix));
            };
            if is_directed && !channel.has_reverse_row {
                self.note(
                    channel.line,
                    "used for both directions, because the reverse row is missing",
                );
            }
            balances_sat.push(self.first_balance_sat(&channel));

            // The made-up id is the number of the channel's first row, counting the header as 1.
            let id = numbered_id(channel.index + 2);
            let ends = channel.ends.map(|end| positions[end]);
            builder.channel(&place, &id, ends, capacity_sat, channel.policies.map(Some))?;
        }
        self.warnings().into_iter().for_each(|warning| builder.note(warning));

        let is_read = |column: Option<usize>| {
            column.is_some_and(|column| !self.cells.unusable.contains_key(&column))
        };
        let has_fees = layout.ends.iter().any(|end| is_read(end.fee_rate) || is_read(end.base_fee));
        let remark = if has_fees { "" } else { " (capacities only)" };
        let graph = builder.finish(format!("{file}{remark}"))?;
        let balances = graph.channels.iter().zip(balances_sat);
        Ok(Topology {
            first_sat: balances.filter_map(|(channel, sat)| Some((channel.id, sat?))).collect(),
            members: layout.ends.iter().any(|end| is_read(end.member)).then_some(members),
            columns: layout.optional_columns(self.source.header, is_read),
            graph,
        })
    }

    /// The given capacity, or else the sum of both balances.
    fn capacity_sat(&mut self, channel: &TableChannel) -> Option<u64> {
        let [first, second] = channel.balances_msat;
        let msat = channel.capacity_msat.or_else(|| Some(first?.saturating_add(second?)))?;
        if !msat.is_multiple_of(1_000) {
            self.note(channel.line, "the capacity is rounded down to whole sat");
        }
        Some(msat / 1_000)
    }

    /// The balance of the first end. If only the second has one, it is the rest of the capacity.
    fn first_balance_sat(&mut self, channel: &TableChannel) -> Option<u64> {
        let [first, second] = channel.balances_msat;
        let unassigned_msat = channel.unassigned_msat()?;
        if first.and(second).is_some() && unassigned_msat > 0 {
            let reason = "the balances add up to less than the capacity, as they do without the \
                          commitment fee; the second end gets the rest";
            self.note(channel.line, reason);
        }

        let msat = first.or(second.and(Some(unassigned_msat)))?;
        if !msat.is_multiple_of(1_000) {
            self.note(channel.line, "the balance is rounded down to whole sat");
        }
        Some(msat / 1_000)
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(names) = columns::ignored_names(self.source.header) {
            warnings.push(format!(
                "ignored columns: {names}; each end can have one each of fee1_ppm, base1_msat, \
                 balance1_sat and member1, with 2 for the second end"
            ));
        }
        for InputError { place, problem, fix, .. } in self.cells.unusable.values() {
            warnings.push(format!("{place}: {problem}, so the whole column is ignored; {fix}"));
        }
        if self.source.layout.has_target_policies {
            let warning = "a row's fees are those of trg, as LNTrafficSimulator writes them; if \
                           they are those of src, rename trg to dst";
            warnings.push(warning.to_owned());
        }
        warnings.extend(self.notes.sentences(self.source.place));
        warnings.extend(self.spelling_warning());
        warnings
    }

    /// A warning that lists the names that occur in only one row. They may be misspelled, which
    /// would silently add a node.
    fn spelling_warning(&self) -> Option<String> {
        let is_name = |id: &NodeId| matches!(id, NodeId::Name(_)) && id.public_key().is_none();
        let leaves: Vec<String> = (self.nodes.iter())
            .filter(|(id, node)| is_name(id) && node.rows == 1)
            .map(|(_, node)| format!("{:?}", node.alias))
            .collect();
        let shown = leaves.chunks(NAMES_SHOWN).next()?.join(", ");
        let more = if leaves.len() > NAMES_SHOWN { " and others" } else { "" };
        Some(format!("only one row names {shown}{more}; another spelling makes another node"))
    }
}
