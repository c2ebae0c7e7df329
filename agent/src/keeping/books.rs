//! What the node earned and what refills cost, for `debal profit` and the page.
//!
//! History may be lost: a row that cannot be written is logged, and nothing waits for it.

use crate::clock;
use crate::history::FILE_NAME;
use debal_fees_history::ForwardRow;
use debal_keeper::keeper::Done;
use debal_liquidity::Proposal;
use debal_protocol::ChannelId;
use debal_store::History;
use debal_store::history::{HistoryError, MoveKind, MoveRow};
use debal_swap::{Outcome, Role, Row};
use std::path::Path;

/// The node's moves, in the agent's history.
pub struct Books(Option<History>);

impl Books {
    pub fn open(directory: &Path) -> Self {
        let opened = History::open(&directory.join(FILE_NAME));
        Self(opened.map_err(|error| tracing::warn!(%error, "no history is written")).ok())
    }

    fn write(&mut self, rows: &[MoveRow]) {
        let written: Result<(), HistoryError> =
            self.0.as_mut().map_or(Ok(()), |history| history.insert_all(rows));
        if let Err(error) = written {
            tracing::warn!(%error, "history not written");
        }
    }

    /// Payments of others. Whoever is told twice of one writes it once.
    pub fn forwards(&mut self, forwards: Vec<ForwardRow>) {
        let row = |forward: ForwardRow| {
            let msat = |amount: i64| u64::try_from(amount).unwrap_or(0);
            let ForwardRow { timestamp_ns, channel_in, channel_out, in_msat, out_msat, .. } =
                forward;
            MoveRow {
                transfer_id: format!("lnd-{timestamp_ns}-{channel_in}-{channel_out}-{in_msat}"),
                kind: MoveKind::Forward,
                channel_in: ChannelId(channel_in).to_string(),
                in_msat: msat(in_msat),
                channel_out: ChannelId(channel_out).to_string(),
                out_msat: msat(out_msat),
                done_ms: msat(timestamp_ns / 1_000_000),
            }
        };
        let rows: Vec<MoveRow> = forwards.into_iter().map(row).collect();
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
            channel_out: "chain".to_owned(),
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
