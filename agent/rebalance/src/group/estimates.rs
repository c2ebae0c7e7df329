//! Exposes the planner's balance estimates, so that a test network can compare them with the true
//! balances.

#[cfg(test)]
mod tests;

use crate::group::CyclePlanner;
use crate::search::estimator::BalanceEstimate;
use debal_types::{ChannelId, NodeKey};
use std::collections::{BTreeMap, BTreeSet};

/// A graph with more channels is taken to be a public network. Nobody knows its true balances, so
/// no estimates are returned for it.
const MAX_CHANNELS: usize = 500;

impl CyclePlanner {
    /// The estimates of the channels between non-members; none on a public graph.
    pub fn hidden_balances(
        &self,
        members: &BTreeSet<NodeKey>,
        now_s: u64,
    ) -> BTreeMap<ChannelId, BalanceEstimate> {
        let graph = &self.network.graph;
        let channels = graph.arcs().iter().step_by(2);
        if channels.len() > MAX_CHANNELS {
            return BTreeMap::new();
        }

        let is_member = |node: u32| members.contains(&graph.key(node));
        channels
            .filter(|arc| !is_member(arc.from) && !is_member(arc.to))
            .filter_map(|arc| {
                let estimate = self.beliefs.snapshot(&self.network.model, arc.id, now_s)?;
                Some((ChannelId(arc.id), estimate))
            })
            .collect()
    }
}
