//! [`FeedEvent`], which reports a group's elections as events of the version 1 core.

use crate::events::Feed;
use crate::metrics::Metrics;
use debal_protocol::event::Event;
use debal_protocol::{Epoch, NodeId};
use std::sync::Arc;

pub(crate) use crate::v1::api::render::event as core_json;

/// Events read at a time.
const PAGE: usize = 256;

/// One thing that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedEvent {
    /// The core says so.
    Core(Event),
    /// The agent around the core says so.
    Agent {
        /// Stable name.
        kind: &'static str,
        /// For people.
        text: String,
    },
}

impl FeedEvent {
    pub(crate) const fn epoch_certified(
        epoch: u64,
        leader: NodeId,
        round: u8,
        elapsed_ms: u64,
    ) -> Self {
        Self::Core(Event::EpochCertified { epoch: Epoch(epoch), leader, round, elapsed_ms })
    }

    /// The epoch of an election, and whether it had a leader.
    pub(crate) const fn election(&self) -> Option<(u64, bool)> {
        match self {
            Self::Core(Event::EpochCertified { epoch, .. }) => Some((epoch.0, true)),
            Self::Core(Event::EpochSkipped { epoch }) => Some((epoch.0, false)),
            _ => None,
        }
    }

    pub(crate) const fn epoch_skipped(epoch: u64) -> Self {
        Self::Core(Event::EpochSkipped { epoch: Epoch(epoch) })
    }
}

impl Metrics {
    /// Counts the elections that `feed` reports, until it closes.
    pub(crate) async fn count_elections(self: Arc<Self>, feed: Feed) {
        let mut cursor = 0;
        loop {
            let page = feed.follow(cursor, PAGE).await;
            for (_, entry) in &page.entries {
                if let FeedEvent::Core(event) = &entry.what {
                    self.event(event);
                }
            }
            if page.closed {
                return;
            }
            cursor = page.cursor;
        }
    }
}
