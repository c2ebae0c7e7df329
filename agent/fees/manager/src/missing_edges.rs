//! Tells a channel that the graph has lost from one whose close has confirmed.
//!
//! lnd's graph drops a channel at the first confirmation of its close, but lnd lists the channel as
//! active for up to five more blocks. No call shows the difference, so only waiting does. An edge
//! that is restored too early stays in the graph for good, and payments over it hang.

use crate::FeeManager;
use crate::error::ManagerError;
use debal_fees::state::{Channel, NodeState};
use std::collections::BTreeMap;

/// The prefix of the history's keys for the height at which a channel's edge was first missed.
const MISSED_AT: &str = "edge_missed_at:";

impl FeeManager<'_> {
    /// Collects in `awaited_closes` the channels that are missing from the graph and may still turn
    /// out to be closed. The height at which each went missing is kept in the history, so that the
    /// wait also ends for a command that starts afresh each hour.
    pub(crate) fn await_closes(&mut self, state: &mut NodeState) -> Result<(), ManagerError> {
        let height = state.node.block_height;
        let delay_blocks = self.node.close_delay_blocks();
        let stored = self.history.marks_with_prefix(MISSED_AT)?;
        let mut missed = BTreeMap::new();
        self.awaited_closes.clear();

        for channel in &mut state.channels {
            if delay_blocks == 0 || !self.node.renews(channel.chan_id) {
                continue;
            }

            let key = format!("{MISSED_AT}{}", channel.chan_id);
            let missed_at = stored.get(&key).copied().unwrap_or(height);
            missed.insert(key, missed_at);
            // A node that is catching up reports a height whose closes it has not processed.
            if height.saturating_sub(missed_at) >= delay_blocks && state.node.synced_to_chain {
                continue;
            }

            self.awaited_closes.insert(channel.chan_id);
            channel.switches.is_closing = self.was_in_graph(channel, height - delay_blocks)?;
        }

        if missed != stored {
            self.history.replace_marks_with_prefix(MISSED_AT, &missed)?;
        }
        Ok(())
    }

    /// Whether a channel that is missing from the graph was in it before. It may not have been,
    /// because lnd lists a new channel before the graph has it.
    fn was_in_graph(&self, channel: &Channel, settled_height: i64) -> Result<bool, ManagerError> {
        let is_established = channel.active && channel.opening_block() < settled_height;
        Ok(is_established || self.history.first_policy(channel.chan_id)?.is_some())
    }
}
