//! The trace of gossip times, and the event log under its released path.

use crate::events::Ring;

pub(crate) use crate::events::FUNDS_AT_RISK;
pub use crate::events::{EVENTS_KEPT, Entry, Feed, FeedEvent};

/// Gossip times kept, each way. They only measure latency, so the oldest may be lost.
pub const TRACE_KEPT: usize = 16_384;

/// The earlier name of [`FeedEvent`].
pub use FeedEvent as Happening;

/// First eight hex characters of an envelope's digest, and a Unix time in microseconds.
pub type GossipTime = (String, u64);

/// The earlier name of [`GossipTime`].
pub use GossipTime as Sighting;

/// When envelopes were published and received here.
#[derive(Clone)]
pub struct GossipTrace {
    /// Published by this node.
    pub published: Ring<GossipTime>,
    /// Received by this node.
    pub received: Ring<GossipTime>,
}

impl Default for GossipTrace {
    fn default() -> Self {
        Self { published: Ring::new(TRACE_KEPT), received: Ring::new(TRACE_KEPT) }
    }
}
