//! Tracks channels whose ids change, for example on confirmation or after a splice.

use crate::engine::node::ChannelAliases;
use debal_fees::ids::{IdMap, ListedChannel};
use serde::{Deserialize, Serialize};

/// Maps aliases and earlier ids to the id that a channel has now, or had when it closed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ChannelIds {
    pub(crate) map: IdMap,
}

impl ChannelIds {
    /// The current id of the channel that has or had `id`.
    pub fn current(&self, id: u64) -> u64 {
        self.map.current(id)
    }

    /// The map from earlier to current ids.
    pub const fn map(&self) -> &IdMap {
        &self.map
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.map == IdMap::EMPTY
    }

    /// Records the current id and the aliases of each open channel.
    pub(crate) fn observe(&mut self, channels: &[ChannelAliases]) {
        let listed = channels.iter().map(|channel| ListedChannel {
            id: channel.id,
            permanent_id: channel.permanent_id.clone(),
            aliases: channel.ids.clone(),
        });
        self.map.observe(&listed.collect::<Vec<_>>());
    }
}

impl crate::manager::ApprovalQueue {
    /// Resolves earlier channel ids through `ids`, the fee history's map, from now on. The book's
    /// own map must already be merged into it.
    pub fn use_channel_ids(&self, ids: &IdMap) -> Result<(), crate::manager::BookError> {
        self.book(|book| book.use_channel_ids(ChannelIds { map: ids.clone() }))?;
        self.move_settings();
        Ok(())
    }

    /// Moves the settings that name a channel by an earlier id to its current id.
    pub(crate) fn move_settings(&self) {
        let has_moved = |id| self.book(|book| book.channel_ids().current(id) != id);
        if self.policy().settings.channel_ids().any(has_moved) {
            // Every update of the policy moves such settings, even one that changes nothing else.
            self.update_policy(|_| {});
        }
    }
}
