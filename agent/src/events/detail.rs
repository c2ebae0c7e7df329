//! The typed values that accompany an event, for programs.

use debal_cycles::NodeKey;
use debal_types::ChannelId;

/// It is kept beside its entry, because that released type cannot gain a field.
#[derive(Clone, Debug)]
pub(crate) enum Detail {
    Leader(NodeKey),
    Cycle(CycleReport),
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
