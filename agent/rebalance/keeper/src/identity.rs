//! The ids that our channels have had.
//!
//! A channel's short id changes when a zero-conf channel confirms and with every splice, and a node
//! may report forwards under an alias. Settings, demand and the books all use the current id.

use debal_rebalance::node::ChannelAliases;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maps aliases and earlier ids to the id that a channel has now, or had when it closed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChannelIds {
    by_former_id: BTreeMap<u64, u64>,
    by_permanent_id: BTreeMap<String, u64>,
}

impl ChannelIds {
    /// The current id of the channel that has or had `id`.
    #[must_use]
    pub fn current(&self, id: u64) -> u64 {
        self.by_former_id.get(&id).copied().unwrap_or(id)
    }

    /// The current id of each alias and earlier id.
    #[doc(hidden)]
    #[must_use]
    pub const fn by_former_id(&self) -> &BTreeMap<u64, u64> {
        &self.by_former_id
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_former_id.is_empty() && self.by_permanent_id.is_empty()
    }

    /// Learns from the node's list of open channels.
    pub(crate) fn observe(&mut self, channels: &[ChannelAliases]) {
        let open: BTreeSet<u64> = channels.iter().map(|channel| channel.id).collect();
        self.by_former_id.retain(|former, _| !open.contains(former));
        // Splices come first, so that a peer's alias cannot claim the id that one has replaced.
        for channel in channels {
            if let Some(permanent_id) = channel.permanent_id.clone()
                && let Some(before) = self.by_permanent_id.insert(permanent_id, channel.id)
            {
                self.link(before, channel.id, &open);
            }
        }
        for channel in channels {
            channel.ids.iter().for_each(|alias| self.link(*alias, channel.id, &open));
        }
    }

    /// An id that belongs to another open channel stays with that one.
    fn link(&mut self, former: u64, current: u64, open: &BTreeSet<u64>) {
        if open.contains(&self.current(former)) {
            return;
        }
        for id in self.by_former_id.values_mut().filter(|id| **id == former) {
            *id = current;
        }
        self.by_former_id.insert(former, current);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn channel(permanent_id: &str, id: u64, aliases: &[u64]) -> ChannelAliases {
        let mut channel = ChannelAliases::default();
        channel.id = id;
        channel.ids = aliases.to_vec();
        channel.permanent_id = Some(permanent_id.to_owned());
        channel
    }

    #[test]
    fn a_channel_is_followed_through_confirmation_splices_and_closing() {
        let mut ids = ChannelIds::default();
        for id in [900, 1, 2, 3] {
            ids.observe(&[channel("a", id, &[900])]);
        }
        ids.observe(&[]);
        assert_eq!([900, 1, 2, 3, 4].map(|id| ids.current(id)), [3, 3, 3, 3, 4]);
    }

    #[test]
    fn an_alias_that_a_peer_chose_takes_no_id_from_another_channel() {
        let mut ids = ChannelIds::default();
        ids.observe(&[channel("a", 1, &[])]);
        ids.observe(&[channel("b", 7, &[1, 2]), channel("a", 2, &[])]);
        assert_eq!([1, 2].map(|id| ids.current(id)), [2, 2]);
    }
}
