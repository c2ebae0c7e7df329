//! The stream of what happened, and the trace of gossip times.
//!
//! Everyone who watches reads the same ring: history, metrics, the control API, the ledger backend.

use crate::clock;
use crate::ring::Ring;
use debal_protocol::event::Event;

/// Events kept for slow readers. The driver never waits for one: a reader further behind is told
/// how many it missed.
pub const EVENTS_KEPT: usize = 65_536;

/// Gossip times kept, each way. They only measure latency, so the oldest may be lost.
pub const TRACE_KEPT: usize = 16_384;

/// The kind of the agent's events that are alarms.
pub(crate) const FUNDS_AT_RISK: &str = "funds_at_risk";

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

/// The earlier name of [`FeedEvent`].
pub use FeedEvent as Happening;

/// An entry of the feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// When, Unix milliseconds.
    pub at_unix_ms: u64,
    /// What.
    pub what: FeedEvent,
}

/// The feed.
pub type Feed = Ring<Entry>;

impl Entry {
    /// An entry of now.
    #[must_use]
    pub fn now(what: FeedEvent) -> Self {
        Self { at_unix_ms: clock::unix_ms(), what }
    }
}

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
