//! Records what rebalances cost, for `debal profit` and the dashboard.
//!
//! History may be lost: a row that cannot be written is logged, and nothing waits for it.

use crate::clock;
use crate::history::FILE_NAME;
use crate::records::ON_CHAIN;
use debal_keeper::keeper::Done;
use debal_liquidity::Proposal;
use debal_protocol::ChannelId;
use debal_rebalance::names::hex;
use debal_rebalance::node::Channel;
use debal_store::History;
use debal_store::history::{ChannelPeerRow, HistoryError, HistoryRow, MoveKind, MoveRow};
use debal_swap::{Outcome, Role, Row};
use std::collections::BTreeMap;
use std::path::Path;

/// The node's moves, in the agent's history.
pub struct Books {
    history: Option<History>,
    /// The aliases that were recorded, by channel.
    aliases: BTreeMap<u64, String>,
}

impl Books {
    pub fn open(directory: &Path) -> Self {
        let opened = History::open(&directory.join(FILE_NAME));
        let history = opened.map_err(|error| tracing::warn!(%error, "history is disabled")).ok();
        Self { history, aliases: BTreeMap::new() }
    }

    fn write<R: HistoryRow>(&mut self, rows: &[R]) {
        let written: Result<(), HistoryError> =
            self.history.as_mut().map_or(Ok(()), |history| history.insert_all(rows));
        if let Err(error) = written {
            tracing::warn!(%error, "failed to write the history");
        }
    }

    /// Records the peers of channels that are new or renamed, for reports.
    pub fn peers<'a>(&mut self, channels: impl Iterator<Item = &'a Channel>) {
        let known = &mut self.aliases;
        let changed = channels.filter(|channel| {
            // A peer that has dropped out of the graph keeps its last alias.
            !channel.name.is_empty()
                && known.insert(channel.id, channel.name.clone()).as_ref() != Some(&channel.name)
        });
        let row = |channel: &Channel| {
            let id = ChannelId(channel.id).to_string();
            ChannelPeerRow::new(id, hex(&channel.peer), channel.name.clone(), clock::unix_ms())
        };
        let rows: Vec<ChannelPeerRow> = changed.map(row).collect();
        if !rows.is_empty() {
            self.write(&rows);
        }
    }

    /// A swap that has ended: a refill from the chain, or a cost without one.
    pub fn swap(&mut self, swap: &Row) {
        let (in_sat, out_sat) = match (swap.role, swap.outcome) {
            (Role::Buyer, Some(Outcome::Done)) => (swap.amount_sat, swap.amount_sat),
            (_, Some(Outcome::Lost)) => (0, swap.amount_sat),
            _ if swap.fee_sat > 0 => (0, 0),
            _ => return,
        };
        self.write(&[MoveRow {
            transfer_id: format!("swap-{}", swap.hash),
            kind: MoveKind::Rebalance,
            channel_in: swap.channel.clone(),
            in_msat: in_sat.saturating_mul(1_000),
            channel_out: ON_CHAIN.to_owned(),
            out_msat: out_sat.saturating_add(swap.fee_sat).saturating_mul(1_000),
            done_ms: clock::unix_ms(),
        }]);
    }

    /// A circular payment, if anything moved.
    pub fn circular(&mut self, proposal: &Proposal, done: &Done) {
        if done.moved_msat == 0 {
            return;
        }
        let (from, to, done_ms) =
            (proposal.quote.source_id(), proposal.need.channel, clock::unix_ms());
        self.write(&[MoveRow {
            transfer_id: format!("refill-{done_ms}-{from}-{to}"),
            kind: MoveKind::Rebalance,
            channel_in: ChannelId(to).to_string(),
            in_msat: done.moved_msat,
            channel_out: ChannelId(from).to_string(),
            out_msat: done.moved_msat.saturating_add(done.fee_msat),
            done_ms,
        }]);
    }
}
