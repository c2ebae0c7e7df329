//! Records what rebalances cost, for `debal profit` and the dashboard.

use crate::clock;
use crate::node::NodeClient;
use crate::store::HistoryWriter;
use crate::store::history::{ChannelPeerRow, MoveKind, MoveRow};
use crate::store::reader::HistoryReader;
use debal_liquidity::Proposal;
use debal_rebalance::engine::moves;
use debal_rebalance::engine::node::LocalChannel;
use debal_rebalance::manager::runner::PaymentResult;
use debal_types::{ChannelId, DAY_MS, NodeKey};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(super) struct RebalanceHistory {
    history: HistoryWriter,
    /// The aliases that were recorded, by channel.
    aliases: BTreeMap<u64, String>,
    /// The last alias of each peer.
    peer_aliases: BTreeMap<NodeKey, String>,
    /// Whether `record_closed_peers` has succeeded in this process.
    has_closed_peers: bool,
    /// Whether [`Self::recover_payments`] has run in this process.
    has_recovered: bool,
}

impl RebalanceHistory {
    pub(super) const fn new(history: HistoryWriter) -> Self {
        Self {
            history,
            aliases: BTreeMap::new(),
            peer_aliases: BTreeMap::new(),
            has_closed_peers: false,
            has_recovered: false,
        }
    }

    /// Adds to the accounting log the payments that had settled when an earlier process ended, but
    /// were not yet in the history. It must run before this process's first payment, which would
    /// look missing too while its row is waiting to be written.
    pub(super) fn recover_payments(&mut self, state: &Path, node: &NodeKey) {
        if std::mem::replace(&mut self.has_recovered, true) {
            return;
        }

        // Only the last day is checked, because an older payment may be missing from the history
        // only because it was pruned.
        let since_ms = clock::unix_ms().saturating_sub(DAY_MS);
        let Some(rows) = self.history.moves_since(since_ms) else { return };
        let stored: BTreeSet<&str> = rows.iter().flat_map(MoveRow::payment_hashes).collect();

        for paid in moves::unlogged(state, node) {
            let is_stored = paid.hash.as_deref().is_some_and(|hash| stored.contains(hash));
            if paid.at_ms >= since_ms
                && !is_stored
                && let Err(error) = moves::write(&moves::node_directory(state, node), &paid)
            {
                tracing::warn!(%error, "failed to record a rebalance of the last run");
            }
        }
    }

    /// Records the peers of channels that closed while no agent ran. This succeeds once per
    /// process.
    pub(crate) async fn record_closed_peers(&mut self, node: &NodeClient, directory: &Path) {
        if self.has_closed_peers {
            return;
        }
        let Some(closed) = node.closed_channels().await else { return };
        self.has_closed_peers = true;

        let known = HistoryReader::open(directory).map(|books| books.peers()).unwrap_or_default();
        let mut rows = Vec::new();
        for channel in closed.iter().filter(|channel| channel.channel_id != 0) {
            let peer = channel.peer.to_string();
            let alias = self.peer_aliases.get(&channel.peer).cloned();
            let alias = alias.unwrap_or_else(|| debal_web::words::short(&peer));
            let ids = channel.confirmed_id.into_iter().chain([channel.channel_id]);
            let ids = ids.map(|id| ChannelId(id).to_string()).filter(|id| !known.contains_key(id));
            let row = |id| ChannelPeerRow::new(id, peer.clone(), alias.clone(), clock::unix_ms());
            rows.extend(ids.map(row));
        }
        self.history.insert_all(&rows);
    }

    /// Records the peers of channels that are new or renamed, for reports.
    pub fn record_peers<'a>(&mut self, channels: impl Iterator<Item = &'a LocalChannel>) {
        let known = &mut self.aliases;
        let changed = channels.filter(|channel| {
            // A peer that has dropped out of the graph keeps its last alias.
            !channel.name.is_empty()
                && known.insert(channel.id, channel.name.clone()).as_ref() != Some(&channel.name)
        });
        let row = |channel: &LocalChannel| {
            self.peer_aliases.insert(channel.peer, channel.name.clone());
            let id = ChannelId(channel.id).to_string();
            ChannelPeerRow::new(
                id,
                channel.peer.to_string(),
                channel.name.clone(),
                clock::unix_ms(),
            )
        };
        let rows: Vec<ChannelPeerRow> = changed.map(row).collect();
        self.history.insert_all(&rows);
    }

    /// Records a circular payment, if it has moved anything. `hashes` are those of its parts.
    pub fn record_payment(&self, proposal: &Proposal, done: &PaymentResult, hashes: &[String]) {
        if done.moved_msat == 0 {
            return;
        }

        let from = proposal.quote.source_id();
        let to = proposal.need.channel;
        let done_ms = clock::unix_ms();
        self.history.insert(&MoveRow {
            transfer_id: MoveRow::id_of_payments(hashes)
                .unwrap_or_else(|| format!("refill-{done_ms}-{from}-{to}-{}", done.moved_msat)),
            kind: MoveKind::Rebalance,
            channel_in: ChannelId(to).to_string(),
            in_msat: done.moved_msat,
            channel_out: ChannelId(from).to_string(),
            out_msat: done.moved_msat.saturating_add(done.fee_msat),
            done_ms,
        });
    }
}
