//! The entries of the event log, and their JSON.

use crate::clock;
use debal_crypto::NodeId;
use debal_types::{ChannelId, NodeKey};
use serde_json::{Value, json};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) at_unix_ms: u64,
    pub(crate) what: FeedEvent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FeedEvent {
    /// The oldest of the node's groups has elected a leader, `elapsed_ms` after the epoch began.
    /// The elections of its other groups are not logged.
    LeaderElected { epoch: u64, identity: NodeId, node: NodeKey, round: u8, elapsed_ms: u64 },
    /// An epoch of the oldest group has ended without a leader.
    EpochSkipped { epoch: u64 },
    /// Any other event, with a stable name and a text for people.
    Report { kind: &'static str, text: String, cycle: Option<CycleReport> },
}

/// This node's part in a cycle.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CycleReport {
    /// The cycle's id in hex, as `debal cycles --json` has it. It is the same for every member.
    pub id: String,
    /// The epoch in which it was planned.
    pub epoch: u64,
    /// The amount that it moves.
    pub amount_msat: u64,
    /// The channel on which this node sends the amount.
    pub source: ChannelId,
    /// The channel on which this node receives it.
    pub target: ChannelId,
    /// This node's cost after rebates, negative if it has earned. `None` unless it has committed.
    pub cost_msat: Option<i64>,
}

impl Entry {
    pub(crate) fn now(what: FeedEvent) -> Self {
        Self { at_unix_ms: clock::unix_ms(), what }
    }

    /// The entry with its number in the log, as the control socket shows it.
    pub(crate) fn to_json(&self, number: u64) -> Value {
        let mut value = match &self.what {
            FeedEvent::Report { kind, text, .. } => super::report_json(kind, text),
            election => election.detail(),
        };
        value["seq"] = json!(number);
        value["at_unix_ms"] = json!(self.at_unix_ms);
        value
    }
}

impl FeedEvent {
    /// The event's stable name.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::LeaderElected { .. } => "epoch_certified",
            Self::EpochSkipped { .. } => "epoch_skipped",
            Self::Report { kind, .. } => kind,
        }
    }

    /// The fields that the history stores.
    pub(crate) fn detail(&self) -> Value {
        match self {
            Self::LeaderElected { epoch, identity, round, elapsed_ms, .. } => json!({
                "kind": self.kind(),
                "epoch": epoch,
                "leader": identity.to_string(),
                "round": round,
                "elapsed_ms": elapsed_ms,
            }),
            Self::EpochSkipped { epoch } => json!({ "kind": self.kind(), "epoch": epoch }),
            Self::Report { text, .. } => json!({ "text": text }),
        }
    }
}
