//! The newest reading of the node's balances, for display.
//!
//! Passes can be ten minutes apart. Their snapshot stays as it is, since decisions refer to it.

use crate::approvals::{ApprovalQueue, State};
use crate::survey::held_channels;
use debal_liquidity::capacity::NodeCapacity;
use debal_rebalance::engine::node::Channel;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Balances {
    channels: BTreeMap<u64, Channel>,
    pub(crate) read_ms: Option<u64>,
    has_failed: bool,
}

impl State {
    /// A channel of the last pass, with its newest balances. Only a pass looks up aliases.
    pub(crate) fn current(&self, channel: &Channel) -> Channel {
        let newest = self.balances.channels.get(&channel.id).unwrap_or(channel);
        Channel { name: channel.name.clone(), ..newest.clone() }
    }
}

impl ApprovalQueue {
    /// Takes a reading that began at `read_ms`, unless a later one has ended first.
    pub fn note_balances(&self, channels: &[Channel], read_ms: u64, now_ms: u64) {
        let channels = channels.iter().map(|channel| (channel.id, channel.clone())).collect();
        let mut state = self.state();
        // A reading from the future means that the clock was set back.
        if state.balances.read_ms.is_none_or(|known_ms| known_ms <= read_ms || known_ms > now_ms) {
            state.balances = Balances { channels, read_ms: Some(read_ms), has_failed: false };
        }
    }

    /// Records that the node did not list its channels.
    pub fn note_failed_reading(&self) {
        self.state().balances.has_failed = true;
    }

    /// Whether the last reading or the last pass has failed.
    #[must_use]
    pub fn is_node_failing(&self) -> bool {
        let state = self.state();
        state.balances.has_failed || state.last_error.is_some()
    }

    /// The time of the newest reading, in Unix milliseconds.
    #[must_use]
    pub fn balances_read_ms(&self) -> Option<u64> {
        self.state().balances.read_ms
    }

    /// The selected channels of the last pass, with their newest balances.
    pub fn current_channels(&self, is_selected: impl Fn(&Channel) -> bool) -> Vec<Channel> {
        let state = self.state();
        let channels = state.last_pass.iter().flat_map(|pass| &pass.channels);
        let selected = channels.filter(|(channel, _)| is_selected(channel));
        selected.map(|(channel, _)| state.current(channel)).collect()
    }

    /// The ids of those `channels` that stuck or expiring HTLCs exclude from rebalancing.
    #[must_use]
    pub fn held_among(&self, channels: &[Channel]) -> BTreeSet<u64> {
        self.picture(|pass| held_channels(channels, pass.info.height, &pass.hanging))
            .unwrap_or_default()
    }

    /// The node's totals at the newest balances.
    #[must_use]
    pub fn current_capacity(&self) -> Option<NodeCapacity> {
        let report = self.capacity()?;
        Some(report.totals_at(&self.state().balances.channels))
    }
}
