//! The week's result of the node's channels in one ring.
//!
//! As in `debal profit`, a forward earns for its outgoing channel, and a rebalance costs its
//! target.

use super::failed_forwards::FailureCounts;
use super::{Books, DAY_MS, Result};
use crate::store::reader::{ON_CHAIN, REBATES, Selection, net_msat, signed};
use debal_liquidity::status::{RingCorrection, RingWeek};
use debal_types::{ChannelId, NodeKey};
use std::collections::BTreeSet;

const WEEK_DAYS: u64 = 7;

/// The id of the history's row for a rebate's routing fee, or for a claim on `member` that was
/// written off.
pub(crate) fn rebate_id(at_ms: u64, member: NodeKey) -> String {
    format!("rebate-{at_ms}-{member:?}")
}

impl Books {
    /// The result of the channels with `nodes` in the last seven UTC days. It reads daily sums, so
    /// it is cheap on a busy node.
    pub(crate) fn ring_week(&self, nodes: &BTreeSet<NodeKey>, now_ms: u64) -> Result<RingWeek> {
        let keys: BTreeSet<String> = nodes.iter().map(ToString::to_string).collect();
        let mut channels = self.reader.peers();
        channels.retain(|_, row| keys.contains(&row.peer));

        let end_day = now_ms / DAY_MS + 1;
        let first_day = end_day.saturating_sub(WEEK_DAYS);
        let mut week = RingWeek::default();
        if let Some(history) = self.reader.fee_history() {
            for earning in history.earnings(signed(first_day), signed(end_day))? {
                let channel = self.reader.current_id(ChannelId(earning.channel));
                if channels.contains_key(&channel.to_string()) {
                    week.forwards = week.forwards.saturating_add_signed(earning.out_count);
                    week.earned_msat = week.earned_msat.saturating_add_signed(earning.fee_msat);
                }
            }

            let failures = FailureCounts::read(history, signed(now_ms / 1_000))?;
            let is_in_ring = |channel: ChannelId| channels.contains_key(&channel.to_string());
            week.failed_forwards = failures.map(|failures| failures.sum(is_in_ring));
        }

        let time_ms = first_day * DAY_MS..u64::MAX;
        let selection = Selection { time_ms, limit: usize::MAX, ..Selection::default() };
        for row in self.reader.rebalances(&selection, |row| row.channel_out != ON_CHAIN)? {
            // A correction is a rebalance or cycle into or out of one of the ring's channels.
            // `REBATES` takes the place of a channel in the rows for the costs of rebates.
            let is_inflow = channels.contains_key(&row.channel_in);
            let is_correction =
                is_inflow || (row.channel_in != REBATES && channels.contains_key(&row.channel_out));
            let is_rebate = row.channel_in == REBATES
                && nodes.iter().any(|node| row.transfer_id == rebate_id(row.done_ms, *node));

            if is_correction || is_rebate {
                week.cost_msat = week.cost_msat.saturating_sub(net_msat(&row));
            }
            if is_correction {
                let amount_msat = if is_inflow { row.in_msat } else { row.out_msat };
                week.moved_msat = week.moved_msat.saturating_add(amount_msat);
                week.last_correction = Some(RingCorrection { unix_ms: row.done_ms, amount_msat });
            }
        }
        Ok(week)
    }
}
