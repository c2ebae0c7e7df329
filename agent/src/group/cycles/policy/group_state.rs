//! One group's participant, and what this node has published to that group.

use crate::group::link::GroupView;
use crate::sync::lock;
use debal_protocol::cycles::Summary;
use debal_protocol::cycles::lending::Lending;
use debal_protocol::cycles::participant::{Latest, Participant, SharedChannels};
use debal_types::NodeKey;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

pub(crate) struct GroupState {
    /// The group's state machine. Only the driver's thread gives it inputs.
    pub(crate) participant: Participant,
    pub(crate) published: Option<Summary>,
    /// The last change of the trusted members or of their terms; `None` before the group runs.
    pub(crate) regrouped_at: Option<Instant>,
}

/// The state of a group that the driver has not started yet.
impl Default for GroupState {
    fn default() -> Self {
        Self {
            // A placeholder with no node key and no group, at time 0.
            participant: Participant::new(NodeKey([0; 33]), None, 0),
            published: None,
            regrouped_at: None,
        }
    }
}

impl GroupState {
    pub(crate) const fn latest(&self) -> &Latest {
        self.participant.latest()
    }

    pub(crate) const fn private(&self) -> &SharedChannels {
        self.participant.private_channels()
    }

    /// Replaces the published summary with a refresh, which is an update that we have published
    /// within the epoch. A refresh carries no observations, so the earlier ones are kept.
    pub(crate) fn refresh_published(&mut self, summary: &Summary) {
        let observations = self.published.take().unwrap_or_default().observations;
        self.published.insert(summary.clone()).observations = observations;
    }

    /// The loans that were published with the last summary.
    pub(crate) fn own_lending(&self, view: &GroupView) -> Option<&Lending> {
        let epoch = self.published.as_ref()?.epoch;
        self.latest().lending.get(&view.me).filter(|lending| lending.epoch() == epoch)
    }
}

#[derive(Clone, Default)]
pub(crate) struct SharedGroupState(Arc<Mutex<GroupState>>);

impl SharedGroupState {
    pub(crate) fn lock(&self) -> MutexGuard<'_, GroupState> {
        lock(&self.0)
    }
}
