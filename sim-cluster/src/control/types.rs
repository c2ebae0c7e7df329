//! The messages of the control socket, as the agents' contract gives them.
//!
//! Readers ignore fields they do not know, so an agent may say more. Amounts are msat, times are
//! Unix milliseconds, nodes and digests are lower-case hex.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Answer of `status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The agent's identity.
    pub node: String,
    /// The epoch it is in.
    pub epoch: u64,
    /// Leader of that epoch, once certified.
    pub leader: Option<String>,
    /// Members it is connected to.
    pub peers: u64,
    /// Whether it takes part in rebalancing.
    pub rebalancing: bool,
    /// Its channels.
    pub channels: Vec<ChannelStatus>,
    /// Process id.
    pub pid: u32,
    /// Resident memory.
    pub rss_bytes: u64,
}

/// One channel as one end sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelStatus {
    /// Short channel id.
    pub channel: String,
    /// The other end.
    pub peer: String,
    /// Capacity.
    pub capacity_msat: u64,
    /// This end's balance outside locks.
    pub local_msat: u64,
    /// The other end's balance outside locks.
    pub remote_msat: u64,
    /// In open locks.
    #[serde(default)]
    pub locked_msat: u64,
}

/// Answer of `pay`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paid {
    /// `succeeded` or `failed`.
    pub outcome: String,
    /// Name of the reason when it failed.
    #[serde(default)]
    pub reason: Option<String>,
    /// Fee paid.
    #[serde(default)]
    pub fee_msat: u64,
    /// Channels crossed.
    #[serde(default)]
    pub hops: u64,
    /// Routes tried.
    #[serde(default)]
    pub attempts: u64,
    /// How likely the payer took the last route to be, millionths.
    #[serde(default)]
    pub chance_ppm: u64,
    /// From the call to the outcome.
    #[serde(default)]
    pub duration_ms: u64,
}

/// Answer of `events`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EventPage {
    /// Where to go on.
    pub cursor: u64,
    /// Events after the cursor asked for.
    pub events: Vec<NodeEvent>,
}

/// One event; the fields depend on its kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeEvent {
    /// When it happened.
    pub at_unix_ms: u64,
    /// Its kind, in snake case.
    pub kind: String,
    /// Everything else.
    #[serde(flatten)]
    pub fields: Map<String, Value>,
}

impl NodeEvent {
    /// An integer field.
    #[must_use]
    pub fn number(&self, field: &str) -> Option<u64> {
        self.fields.get(field)?.as_u64()
    }

    /// A text field.
    #[must_use]
    pub fn text(&self, field: &str) -> Option<&str> {
        self.fields.get(field)?.as_str()
    }
}
