//! Reads our private channels, and gives them to each group's participant.
//!
//! A private channel *counts* in a group, so that plans may use it, while we trust both its ends
//! and both have published matching descriptions of it (U3). The channels that count are stored, so
//! that rebates can be routed over them. Members know such a channel by a substitute id, its
//! *name*, and not by the id that our node uses.

use super::group_service::GroupService;
use super::service::{Done, Service};
use crate::clock;
use crate::group::cycles::policy::OwnChannel;
use debal_rebalance::group::PrivateGraph;

/// Our private channels as one group's service has read them.
#[derive(Default)]
pub(super) struct Sharing {
    pub(super) own: Vec<OwnChannel>,
    /// Whether the channels that count have changed since they were stored for rebates.
    pub(super) is_unsaved: bool,
}

impl Service<'_> {
    /// Reads our private channels, if the operator has agreed to share them.
    pub(super) fn read_private_channels(&self) {
        if self.groups.is_empty() || !self.policy.shares_private_channels() {
            return;
        }

        let read = self.node.private_channels(self.policy.groups.members_where(|_| true));
        self.spawn(async move {
            match read.await {
                Ok(channels) => Done::PrivateChannels(channels),
                Err(error) => {
                    tracing::debug!(%error, "cannot read the private channels");
                    Done::Nothing
                }
            }
        });
    }

    /// Stores the channels that count in any group, and lets the others expire.
    pub(super) fn store_private_channels(&mut self) {
        let mut graph = PrivateGraph::default();
        for group in self.groups.values_mut() {
            let PrivateGraph { channels, own_ids } = group.private_graph();
            graph.channels.extend(channels);
            graph.own_ids.extend(own_ids);
            group.sharing.is_unsaved = false;
        }
        self.node.rebate_channels.remember(&graph, clock::unix_ms());
    }
}

impl GroupService<'_> {
    /// Publishes the descriptions of our private channels when they are due, and updates the set of
    /// channels that count. This must run before any message could mention such a channel, so it
    /// reads the newest roster itself instead of using `self.group` (U4).
    pub(super) fn update_private_channels(&mut self) {
        let policy = self.policy;
        let newest = policy.groups.get(self.group.link.slot());
        let Some(group) = newest.filter(|group| group.view.id == self.id()) else { return };
        let sharing = &mut self.sharing;
        if !policy.shares_private_channels() {
            // The channels are not read while sharing is off. A list from before could lack a new
            // channel that must be withheld.
            sharing.own.clear();
        }

        let view = policy.private_view(&group, &sharing.own);
        let ids = sharing.own.iter().map(|channel| (channel.name, channel.id)).collect();
        self.drive(|participant, member, now| {
            participant.share_private_channels(member, &view, &ids, now)
        });

        let does_any_count = !self.state.lock().private().agreed.is_empty();
        group.link.set_shares_private_channels(does_any_count);
    }

    /// The private channels that count now.
    pub(super) fn private_graph(&self) -> PrivateGraph {
        let state = self.state.lock();
        let shared = state.private();
        let own_ids = shared.own_names.iter().map(|(own, name)| (*name, *own)).collect();
        PrivateGraph { channels: shared.agreed.clone(), own_ids }
    }
}
