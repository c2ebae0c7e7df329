//! The earlier ids of the open channels. A splice or a confirmation gives a channel a new short id,
//! and its history must follow it.

use crate::FeeManager;
use crate::error::ManagerError;
use crate::history::{FeeHistory, HistoryError};
use debal_fees::ids::{Funding, IdMap, ListedChannel};
use debal_fees::state::{Channel, NodeState};
use debal_types::ChannelId;
use std::collections::BTreeMap;

/// The [`IdMap`], indexed by the ids that the node lists.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    map: IdMap,
    /// The earlier ids of each open channel, oldest first.
    former_ids: BTreeMap<u64, Vec<u64>>,
    /// The funding that opened each spliced channel.
    openings: BTreeMap<u64, Funding>,
}

impl Lineage {
    pub(crate) const EMPTY: Self =
        Self { map: IdMap::EMPTY, former_ids: BTreeMap::new(), openings: BTreeMap::new() };

    /// Creates a lineage without former ids; [`Self::index`] adds them.
    pub(crate) fn new(map: IdMap) -> Self {
        let splices = map.splices().into_iter();
        let openings = splices.filter_map(|(id, fundings)| Some((id, fundings.first()?.clone())));
        Self { openings: openings.collect(), former_ids: BTreeMap::new(), map }
    }

    /// Lists each channel's earlier ids. If a channel got an id and lost it again between two
    /// readings of the node, the map knows only part of that id, including its block. The full id
    /// is then looked up in the stored forwards.
    pub(crate) fn index(
        &mut self,
        history: &FeeHistory,
        state: &NodeState,
    ) -> Result<(), HistoryError> {
        let Self { map, former_ids, .. } = self;
        let listed: BTreeMap<u64, u64> =
            state.channels.iter().map(|channel| (graph_id(channel), channel.chan_id)).collect();
        let mut ids: Vec<u64> =
            map.by_former_id().into_keys().chain(listed.keys().copied()).collect();
        for block in map.partial_blocks() {
            ids.extend(history.forwarding_ids_in(block)?);
        }

        // Sort oldest first. A zero-conf alias is older than any real id, although its block height
        // is above the chain's tip.
        ids.sort_unstable_by_key(|id| {
            (ChannelId(*id).block().cast_signed() <= state.node.block_height, *id)
        });
        ids.dedup();
        for id in ids {
            if let Some(channel) = listed.get(&map.current(id)).filter(|channel| **channel != id) {
                former_ids.entry(*channel).or_default().push(id);
            }
        }
        Ok(())
    }

    /// Every id of a channel, oldest first. The last is its own.
    pub(crate) fn ids(&self, channel: u64) -> impl DoubleEndedIterator<Item = u64> {
        self.former_ids.get(&channel).into_iter().flatten().copied().chain([channel])
    }

    /// The funding output whose transaction opened a channel.
    pub(crate) fn opening_point<'a>(&'a self, channel: &'a Channel) -> &'a str {
        self.openings.get(&channel.chan_id).map_or(&channel.channel_point, |first| &first.point)
    }

    /// The block in which a channel was opened.
    pub(crate) fn opening_block(&self, channel: &Channel) -> i64 {
        let first = self.openings.get(&channel.chan_id);
        first.map_or(channel.opening_block(), |first| first.block.into())
    }

    /// Attributes a state's forwards to the current ids of their channels.
    pub(crate) fn rename_forwards(&self, state: &mut NodeState) {
        let mut current = BTreeMap::new();
        for (channel, former_ids) in &self.former_ids {
            current.extend(former_ids.iter().map(|former| (*former, *channel)));
        }
        if current.is_empty() {
            return;
        }

        let rename = |id: &mut u64| *id = current.get(id).copied().unwrap_or(*id);
        for forward in &mut state.node.forwards {
            rename(&mut forward.chan_id_in);
            rename(&mut forward.chan_id_out);
        }
        state.node.failed_forwards.iter_mut().for_each(|failure| rename(&mut failure.chan_id_out));
    }
}

fn graph_id(channel: &Channel) -> u64 {
    channel.switches.confirmed_id.unwrap_or(channel.chan_id)
}

impl FeeManager<'_> {
    /// The ids of the node's channels, as of the last [`Self::snapshot`].
    pub const fn channel_ids(&self) -> &IdMap {
        &self.lineage.map
    }

    /// Brings the stored ids up to date. The node's records of fundings, which show splices, are
    /// read only when a channel has an id for which they have not been read yet.
    pub(crate) async fn trace_lineage(&mut self, state: &NodeState) -> Result<(), ManagerError> {
        let permanent_ids = self.node.permanent_ids();
        let listed = state.channels.iter().map(|channel| ListedChannel {
            id: graph_id(channel),
            permanent_id: permanent_ids.get(&channel.chan_id).cloned(),
            aliases: vec![channel.chan_id],
        });

        let mut map = self.history.update_channel_ids(|ids| {
            ids.observe(&listed.collect::<Vec<_>>());
            for Channel { chan_id, channel_point, .. } in &state.channels {
                if let Some(permanent_id) = permanent_ids.get(chan_id) {
                    ids.add_funding(
                        permanent_id,
                        Funding::of_channel(*chan_id, channel_point.clone()),
                    );
                }
            }
        })?;

        if permanent_ids.keys().any(|id| !map.is_traced(*id))
            && let Some(fundings) = self.node.fundings().await?
        {
            map = self.history.update_channel_ids(|ids| {
                ids.trace(&fundings);
                ids.set_traced(permanent_ids.keys().copied());
            })?;
        }
        self.lineage = Lineage::new(map);
        Ok(())
    }
}
