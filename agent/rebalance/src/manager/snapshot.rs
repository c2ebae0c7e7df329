//! The state of the node, as one pass has read it.

use crate::engine::node::{Info, LocalChannel, PublicGraph};
use crate::engine::payer::{Payer, Result};
use crate::manager::graph::{GraphCache, Purpose};
use crate::search::targets::STUCK_HTLC_S;
use debal_fees::NodeState;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// The node at one moment.
#[derive(Clone, Debug)]
pub struct NodeSnapshot {
    /// The node's key, alias and block height.
    pub info: Info,
    /// The node's open channels.
    pub channels: Vec<LocalChannel>,
    /// The public channel graph.
    pub graph: PublicGraph,
    /// The time of the snapshot, in Unix seconds.
    pub now_s: u64,
}

impl NodeSnapshot {
    pub(crate) async fn with_cache(
        node: &dyn Payer,
        cache: &GraphCache,
        now_s: u64,
    ) -> Result<Self> {
        let info = node.info().await?;
        cache.set_syncing(node.is_graph_syncing());
        let channels = node.channels().await?;
        let graph = cache.read(node, &info.key, &channels, Purpose::Pass, now_s).await?;
        let mut snapshot = Self { info, channels, graph, now_s };
        snapshot.name_peers();
        Ok(snapshot)
    }

    /// Fills in missing peer aliases from the graph.
    pub(crate) fn name_peers(&mut self) {
        let mut unnamed: BTreeMap<NodeKey, Vec<&mut String>> = BTreeMap::new();
        for channel in self.channels.iter_mut().filter(|channel| channel.name.is_empty()) {
            unnamed.entry(channel.peer).or_default().push(&mut channel.name);
        }
        for (key, alias) in &self.graph.names {
            unnamed.get_mut(key).into_iter().flatten().for_each(|name| alias.clone_into(name));
        }
    }

    /// Marks a channel as closing if the fee state, which is read separately, says that it is. The
    /// pass then does not use that channel.
    pub(crate) fn mark_closing(&mut self, state: &NodeState) {
        for closing in state.channels.iter().filter(|channel| channel.switches.is_closing) {
            let id = closing.switches.confirmed_id.unwrap_or(closing.chan_id);
            let listed = self.channels.iter_mut().filter(|channel| channel.id == id);
            listed.for_each(LocalChannel::mark_closing);
        }
    }

    /// The channel with this id.
    pub fn channel(&self, id: u64) -> Option<&LocalChannel> {
        self.channels.iter().find(|channel| channel.id == id)
    }
}

/// The seconds after which a pending HTLC counts as stuck; shared with the route search.
pub(crate) const STUCK_AFTER_S: u64 = STUCK_HTLC_S;
