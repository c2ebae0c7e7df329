//! Reads the books: forwards, rebalances, swaps and cycles, wherever each is stored.
//!
//! A Lightning node's forwards are in the fee history, manual payments in their own logs, and all
//! else in the agent's history. Commands and the dashboard both read them here, so that they agree.
//! The "ledger" is what early releases ran in place of a Lightning node. Its forwards are in the
//! agent's history.

use super::{DataDir, manual};
use crate::store::history::{ChannelPeerRow, MoveKind, MoveRow};
use crate::store::history::{History, HistoryError};
use debal_fees::ids::IdMap;
use debal_fees_manager::history::books::{Forwards, Record, Tables};
use debal_fees_manager::history::{FeeHistory, ForwardRow};
use debal_rebalance::search::run::default_state_directory;
use debal_types::ChannelId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};

const NS_PER_MS: u64 = 1_000_000;
/// The number of hex digits in a Lightning node's key. The identities of the ledger, which earlier
/// releases ran in place of a node, are shorter.
const NODE_KEY_DIGITS: usize = 66;

/// The placeholder for the source channel of a swap.
pub(crate) const ON_CHAIN: &str = "chain";
/// The placeholder for the channel of a rebate's routing fee, which belongs to no single cycle.
pub(crate) const REBATES: &str = "rebates";

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("{}: no history yet; `debal agent` writes it", .0.display())]
    Missing(PathBuf),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Forwards(#[from] debal_fees_manager::history::HistoryError),
}

type Result<T> = std::result::Result<T, ReadError>;

/// A filter for moves, which are transfers between two of the node's channels.
#[derive(Clone, Debug, Default)]
pub(crate) struct Selection {
    pub(crate) time_ms: Range<u64>,
    /// Selects the moves into or out of these channels. An empty list selects all.
    pub(crate) channels: Vec<ChannelId>,
    pub(crate) min_msat: u64,
    /// The maximum number of rows; the newest are kept.
    pub(crate) limit: usize,
}

impl Selection {
    /// Whether one of a transfer's two channels is selected.
    pub(crate) fn includes(&self, ends: [u64; 2]) -> bool {
        self.channels.is_empty() || self.channels.iter().any(|id| ends.contains(&id.0))
    }

    fn matcher(&self) -> impl Fn(&MoveRow) -> bool {
        let ids: Vec<String> = self.channels.iter().map(ToString::to_string).collect();
        move |row| {
            let is_on_channel =
                ids.is_empty() || ids.contains(&row.channel_in) || ids.contains(&row.channel_out);
            is_on_channel && row.out_msat >= self.min_msat && self.time_ms.contains(&row.done_ms)
        }
    }

    /// Adds a row, and returns whether more are wanted.
    fn collect(&self, rows: &mut Vec<MoveRow>, row: Option<MoveRow>) -> ControlFlow<()> {
        rows.extend(row);
        if rows.len() < self.limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }

    /// Merges the rows of several stores, and returns the newest ones, oldest first.
    fn merge(&self, newest_first: impl IntoIterator<Item = Vec<MoveRow>>) -> Vec<MoveRow> {
        let mut rows: Vec<MoveRow> =
            newest_first.into_iter().flat_map(|rows| rows.into_iter().rev()).collect();
        rows.sort_by_key(|row| row.done_ms);
        rows.drain(..rows.len().saturating_sub(self.limit));
        rows
    }
}

struct NodeForwards {
    history: FeeHistory,
    /// The period from the oldest stored forward to the newest.
    covered_ms: Range<u64>,
}

/// The books of one node, open for reading.
#[derive(Default)]
pub(crate) struct HistoryReader {
    history: Option<History>,
    forwards: Option<NodeForwards>,
    /// Manual payments, oldest first, followed by the forwards that `with_unstored` has added.
    manual: Vec<MoveRow>,
    /// Maps earlier channel ids to the current ones, under which every row is shown.
    ids: IdMap,
}

impl HistoryReader {
    /// Opens the books in an agent's data directory.
    pub(crate) fn open(directory: &Path) -> Result<Self> {
        let history = Self::open_history(directory)?.history;
        let mut reader = Self { history, ..Self::without_agent(directory)? };
        // The budget's file may know of further changes of channel ids. If it is damaged, the books
        // are read without them.
        if let Ok(budget) = DataDir::new(directory).open_budget() {
            reader.ids.merge(budget.channel_ids().map());
        }
        Ok(reader)
    }

    /// Opens only the agent's own records, under the channel ids that they were stored with.
    pub(crate) fn open_history(directory: &Path) -> Result<Self> {
        let path = DataDir::new(directory).history();
        if !path.exists() {
            return Err(ReadError::Missing(path));
        }
        Ok(Self { history: Some(History::open_read_only(&path)?), ..Self::default() })
    }

    /// Like [`Self::open`], but includes the manual payments of the agent's node.
    pub(crate) fn open_with_manual(directory: &Path) -> Result<Self> {
        let reader = Self::open(directory)?;
        if manual::own_nodes(directory).is_empty() {
            return Ok(reader);
        }
        Ok(reader.with_manual(manual::payments(Some(directory), &default_state_directory())))
    }

    /// Opens only the fee history, which has the Lightning node's records, and not the agent's
    /// history.
    pub(crate) fn without_agent(directory: &Path) -> Result<Self> {
        let mut reader = Self { forwards: open_node_forwards(directory)?, ..Self::default() };
        reader.ids =
            reader.fee_history().map(FeeHistory::channel_ids).transpose()?.unwrap_or_default();
        Ok(reader)
    }

    /// Adds those of `forwards` that are newer than the fee history, so that totals include them.
    /// Forwards that are part of a cycle are left out.
    pub(crate) fn with_unstored(mut self, forwards: &[ForwardRow]) -> Result<Self> {
        let cycles = if forwards.is_empty() { BTreeSet::new() } else { self.cycles_msat()? };

        // A running agent may have stored some of them meanwhile.
        let now_s = signed(crate::clock::unix_ms() / 1_000);
        let newest = self.fee_history().map(|history| history.newest_forward_until_ns(now_s));
        let stored_ns = newest.transpose()?.flatten();
        let rows = forwards
            .iter()
            .filter(|new| Some(new.timestamp_ns) > stored_ns)
            .map(forward_row)
            .filter(|row| !cycles.contains(&row.in_msat));
        let rows: Vec<MoveRow> = rows.map(|row| self.with_current_ids(row)).collect();
        self.manual.extend(rows);
        Ok(self)
    }

    /// The forwards that [`Self::with_unstored`] has added.
    pub(crate) fn unstored_forwards(&self) -> impl Iterator<Item = &MoveRow> {
        self.manual.iter().filter(|row| row.kind == MoveKind::Forward)
    }

    pub(crate) fn unstored_fees_msat(&self) -> i64 {
        self.unstored_forwards().map(net_msat).fold(0, i64::saturating_add)
    }

    /// The incoming amounts of all cycles. They identify the cycles' forwards, because a cycle's
    /// amount ends in a random tag.
    pub(crate) fn cycles_msat(&self) -> Result<BTreeSet<u64>> {
        let mut cycles = BTreeSet::new();
        if let Some(history) = &self.history {
            history.visit_rebalances(0..u64::MAX, &mut |row| {
                cycles.extend((row.kind == MoveKind::Cycle).then_some(row.in_msat));
                ControlFlow::Continue(())
            })?;
        }
        Ok(cycles)
    }

    /// The time before which individual forwards have been deleted because of `history.keep_days`;
    /// `None` if none have been.
    pub(crate) fn pruned_before_ms(&self) -> Result<Option<u64>> {
        let Some(history) = self.fee_history() else { return Ok(None) };
        if !Forwards(history).are_pruned()? {
            return Ok(None);
        }
        let oldest_ms = history.oldest_forward_ns()?.map(|ns| unsigned(ns) / NS_PER_MS);
        Ok(Some(oldest_ms.unwrap_or(Forwards(history).days()?.end * 86_400_000)))
    }

    pub(crate) fn fee_history(&self) -> Option<&FeeHistory> {
        self.forwards.as_ref().map(|forwards| &forwards.history)
    }

    /// The fee history's tables of channels, payments and on-chain fees.
    pub(crate) fn tables(&self) -> Option<Tables<'_>> {
        self.fee_history().map(Tables::of)
    }

    /// Adds the payments of `debal rebalance` and `debal ring`, oldest first.
    pub(crate) fn with_manual(self, manual: Vec<MoveRow>) -> Self {
        let manual = manual.into_iter().map(|row| self.with_current_ids(row)).collect();
        Self { manual, ..self }
    }

    pub(crate) const fn channel_ids(&self) -> &IdMap {
        &self.ids
    }

    pub(crate) fn current_id(&self, channel: ChannelId) -> ChannelId {
        ChannelId(self.ids.current(channel.0))
    }

    fn with_current_ids(&self, mut row: MoveRow) -> MoveRow {
        for channel in [&mut row.channel_in, &mut row.channel_out] {
            if let Ok(id) = channel.parse()
                && self.current_id(id) != id
            {
                *channel = self.current_id(id).to_string();
            }
        }
        row
    }

    pub(crate) const fn history(&self) -> Option<&History> {
        self.history.as_ref()
    }

    /// The peer of every channel that the agent has seen or the node has listed, by channel.
    pub(crate) fn peers(&self) -> BTreeMap<String, ChannelPeerRow> {
        // Errors are ignored: names are optional in a report.
        let history = self.history.as_ref();
        let recorded = history.and_then(|history| history.last::<ChannelPeerRow>(usize::MAX).ok());

        let listed = self.tables().and_then(|tables| tables.channels().ok());
        let listed = listed.into_iter().flatten().filter(|(_, row)| !row.alias.is_empty());
        let listed = listed.map(|(id, row)| {
            let channel = ChannelId(id).to_string();
            ChannelPeerRow { channel, peer: row.peer, alias: row.alias, seen_ms: 0 }
        });

        // The agent's own records come last, so that they take precedence.
        listed.chain(recorded.into_iter().flatten()).map(|row| (row.channel.clone(), row)).collect()
    }

    /// Cycles, circular payments and swaps, oldest first.
    pub(crate) fn rebalances(
        &self,
        selection: &Selection,
        wanted: impl Fn(&MoveRow) -> bool,
    ) -> Result<Vec<MoveRow>> {
        let matches = selection.matcher();
        let wanted = |row: &MoveRow| matches(row) && wanted(row);
        let mut stored = Vec::new();
        if let Some(history) = &self.history {
            let mut visit = |row| {
                selection.collect(&mut stored, Some(self.with_current_ids(row)).filter(wanted))
            };
            history.visit_rebalances(selection.time_ms.clone(), &mut visit)?;
        }
        let manual = self.manual.iter().rev().filter(|row| wanted(row)).cloned().collect();
        Ok(selection.merge([stored, manual]))
    }

    /// Forwards, oldest first.
    pub(crate) fn forwards(&self, selection: &Selection) -> Result<Vec<MoveRow>> {
        let matches = selection.matcher();
        let mut stored = Vec::new();
        self.visit_ledger_forwards(&selection.time_ms, &mut |row| {
            selection.collect(&mut stored, Some(row).filter(&matches))
        })?;

        let mut of_node = Vec::new();
        // The channel filter comes first, because building a row allocates strings.
        self.visit_node_forwards(&selection.time_ms, &mut |forward| {
            let row = selection
                .includes([forward.channel_in, forward.channel_out])
                .then(|| forward_row(&forward));
            selection.collect(&mut of_node, row.filter(&matches))
        })?;
        Ok(selection.merge([stored, of_node]))
    }

    /// Passes the forwards to `visit`, oldest first. Those of the fee history are streamed, and not
    /// held in memory. The selection's limit does not apply.
    pub(crate) fn visit_forwards(
        &self,
        selection: &Selection,
        visit: &mut dyn FnMut(MoveRow) -> ControlFlow<()>,
    ) -> Result<()> {
        let matches = selection.matcher();
        let mut stored = Vec::new();
        self.visit_ledger_forwards(&selection.time_ms, &mut |row| {
            stored.extend(Some(row).filter(&matches));
            ControlFlow::Continue(())
        })?;

        // The ledger's forwards are merged in by time, each before the node's next forward.
        let mut stored = stored.into_iter().rev().peekable();
        let mut flow = ControlFlow::Continue(());
        if let Some(history) = self.fee_history() {
            Forwards(history).visit_records(&selection.time_ms, &mut |record| {
                let Record::Forward(mut forward) = record else { return flow };
                forward.channel_in = self.ids.current(forward.channel_in);
                forward.channel_out = self.ids.current(forward.channel_out);

                let row = Some(forward_row(&forward)).filter(&matches);
                let earlier =
                    std::iter::from_fn(|| stored.next_if(|it| it.done_ms <= forward.at_ms()));
                flow = earlier.chain(row).try_for_each(&mut *visit);
                flow
            })?;
        }
        if flow.is_continue() {
            let _ = stored.try_for_each(visit);
        }
        Ok(())
    }

    /// All moves that are not in the fee history.
    pub(crate) fn other_moves(
        &self,
        time_ms: &Range<u64>,
        add: &mut dyn FnMut(MoveRow),
    ) -> Result<()> {
        let mut visit = |row| {
            add(self.with_current_ids(row));
            ControlFlow::Continue(())
        };
        self.visit_ledger_forwards(time_ms, &mut visit)?;
        if let Some(history) = &self.history {
            history.visit_rebalances(time_ms.clone(), &mut visit)?;
        }
        self.manual.iter().filter(|row| time_ms.contains(&row.done_ms)).cloned().for_each(add);
        Ok(())
    }

    fn visit_node_forwards(
        &self,
        time_ms: &Range<u64>,
        visit: &mut dyn FnMut(ForwardRow) -> ControlFlow<()>,
    ) -> Result<()> {
        let Some(forwards) = self.fee_history() else { return Ok(()) };
        let ns = |ms: u64| signed(ms.saturating_mul(NS_PER_MS));
        let mut visit = |mut forward: ForwardRow| {
            forward.channel_in = self.current_id(ChannelId(forward.channel_in)).0;
            forward.channel_out = self.current_id(ChannelId(forward.channel_out)).0;
            visit(forward)
        };
        Ok(forwards.visit_forwards(ns(time_ms.start)..ns(time_ms.end), &mut visit)?)
    }

    /// Visits the forwards in the agent's history, newest first. These are the former ledger's, and
    /// possibly copies of a Lightning node's. The period that the fee history covers is skipped, so
    /// that no forward is counted twice.
    fn visit_ledger_forwards(
        &self,
        time_ms: &Range<u64>,
        visit: &mut dyn FnMut(MoveRow) -> ControlFlow<()>,
    ) -> Result<()> {
        let Some(history) = &self.history else { return Ok(()) };
        let covered = self.forwards.as_ref().map_or(0..0, |forwards| forwards.covered_ms.clone());
        let Range { start, end } = *time_ms;
        // The time after the covered period comes first, because rows are visited newest first.
        for part in [start.max(covered.end)..end, start..end.min(covered.start)] {
            history.visit(part, &mut |row: MoveRow| match row.kind {
                MoveKind::Forward => visit(row),
                _ => ControlFlow::Continue(()),
            })?;
        }
        Ok(())
    }
}

impl DataDir {
    /// The map of channel ids; `None` until the fee history exists.
    pub(crate) fn stored_channel_ids(&self) -> Result<Option<IdMap>> {
        Ok(open_node_forwards(self.path())?
            .map(|forwards| forwards.history.channel_ids())
            .transpose()?)
    }
}

/// Opens the fee history, if it belongs to a Lightning node.
fn open_node_forwards(directory: &Path) -> Result<Option<NodeForwards>> {
    let path = DataDir::new(directory).fee_history();
    if !path.exists() {
        return Ok(None);
    }

    let history = FeeHistory::open_read_only(&path)?;
    let covered_ms = match history.oldest_forward_ns()?.zip(history.newest_forward_ns()?) {
        Some((oldest_ns, newest_ns)) => {
            unsigned(oldest_ns) / NS_PER_MS..unsigned(newest_ns) / NS_PER_MS + 1
        }
        None => 0..0,
    };

    let owner = history.owner()?;
    let is_lightning_node = owner.is_some_and(|owner| owner.pubkey.len() == NODE_KEY_DIGITS);
    Ok(is_lightning_node.then_some(NodeForwards { history, covered_ms }))
}

fn forward_row(forward: &ForwardRow) -> MoveRow {
    let ForwardRow { timestamp_ns, channel_in, channel_out, in_msat, out_msat, .. } = *forward;
    MoveRow {
        transfer_id: format!("lnd-{timestamp_ns}-{channel_in}-{channel_out}-{in_msat}"),
        kind: MoveKind::Forward,
        channel_in: ChannelId(channel_in).to_string(),
        in_msat: unsigned(in_msat),
        channel_out: ChannelId(channel_out).to_string(),
        out_msat: unsigned(out_msat),
        done_ms: unsigned(timestamp_ns) / NS_PER_MS,
    }
}

/// The net earnings of a move; negative for a cost.
pub(crate) fn net_msat(row: &MoveRow) -> i64 {
    signed(row.in_msat).saturating_sub(signed(row.out_msat))
}

fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

pub(crate) fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use debal_fees_manager::history::Owner;
    use debal_types::DAY_MS;

    fn forward(day: u64) -> ForwardRow {
        ForwardRow {
            timestamp_ns: signed(day * DAY_MS * NS_PER_MS + 17),
            channel_in: 1 << 40,
            channel_out: (2 + day % 2) << 40,
            in_msat: 1_000_100,
            out_msat: 1_000_000,
            fee_msat: 100,
        }
    }

    /// Days 1 to 4 as copies in the history, and days 3 to 6 in the fee history.
    pub(crate) fn upgraded(directory: &Path, key_digits: usize) -> HistoryReader {
        let mut history = History::open(&DataDir::new(directory).history()).unwrap();
        history.insert_all(&[1, 2, 3, 4].map(|day| forward_row(&forward(day)))).unwrap();
        let mut fees = FeeHistory::open(&DataDir::new(directory).fee_history()).unwrap();
        fees.belongs_to(&Owner { pubkey: "2".repeat(key_digits), alias: String::new() }).unwrap();
        fees.add_forwards(&[3, 4, 5, 6].map(forward)).unwrap();
        HistoryReader::open(directory).unwrap()
    }

    fn days(records: &HistoryReader, channels: &[u64], limit: usize) -> Vec<u64> {
        let channels = channels.iter().map(|block| ChannelId(block << 40)).collect();
        let selection = Selection { time_ms: 0..u64::MAX, channels, min_msat: 0, limit };
        records.forwards(&selection).unwrap().iter().map(|row| row.done_ms / DAY_MS).collect()
    }

    #[test]
    fn a_forward_in_both_stores_counts_once() {
        let directory = tempfile::tempdir().unwrap();
        let records = upgraded(directory.path(), NODE_KEY_DIGITS);
        assert_eq!(days(&records, &[], 99), [1, 2, 3, 4, 5, 6]);
        assert_eq!(days(&records, &[], 2), [5, 6]);
        assert_eq!(days(&records, &[3], 99), [1, 3, 5]);
    }

    #[test]
    fn the_ledgers_fee_history_is_not_read() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(days(&upgraded(directory.path(), 64), &[], 99), [1, 2, 3, 4]);
    }
}
