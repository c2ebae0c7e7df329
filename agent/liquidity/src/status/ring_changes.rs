//! The changes of a ring's members that are under way, and the messages for other operators.

use serde::{Deserialize, Serialize};

/// The text that tells the operator what accepting an addition means. It follows the node's name.
pub const ADDITION_PERMITS: &str = "may borrow your liquidity free of charge, and sees every \
                                    balance that the ring sees";
/// The text that tells the operator what accepting a removal means. It follows the node's name.
pub const REMOVAL_MEANS: &str =
    "loses your trust at once, and is removed when most members have accepted";

/// An operator's decision on a node of a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RingAction {
    /// Proposes or accepts the node's addition, or takes a vote on its removal back.
    Add,
    /// Proposes or accepts the node's removal.
    Remove,
    /// Declines or withdraws the proposal on the node.
    Decline,
}

impl RingAction {
    /// The subcommand of `debal ring`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Remove => "remove",
            Self::Decline => "decline",
        }
    }
}

/// This node's answer to a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnAnswer {
    /// The operator has not answered.
    Missing,
    /// The operator has declined.
    Declined,
    /// The operator has accepted, and the list is not changed yet.
    Accepted,
    /// This node's list is changed.
    Applied,
}

/// An open proposal to add a node to a ring, or to remove one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingProposal {
    /// The action that accepts it.
    pub action: RingAction,
    /// The key of the node concerned.
    pub key: String,
    /// That node's alias, with the beginning of its key.
    pub name: String,
    /// The name of the member that has proposed it.
    pub proposer: String,
    /// This node's answer.
    pub answer: OwnAnswer,
    /// The keys of the members that have not answered.
    pub missing: Vec<String>,
    /// The keys of the members that have declined.
    pub declined: Vec<String>,
    /// The time until it expires.
    pub expires_in_s: u64,
    /// The proposal and its progress, for people.
    pub text: String,
    /// The command for the newcomer, once this node has accepted its addition.
    pub join_command: Option<String>,
}

/// A listed node that has left the ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepartedNode {
    /// The node's key.
    pub key: String,
    /// The node's alias, with the beginning of its key.
    pub name: String,
}

/// An accepted change that the operator must make by hand, because the agent cannot write the
/// ring's list, for example when an environment variable sets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManualEdit {
    /// The cause and the instruction, for people.
    pub text: String,
    /// The list's new value.
    pub value: String,
}

/// The changes of one ring's members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RingChanges {
    /// The open proposals.
    pub proposals: Vec<RingProposal>,
    /// The listed nodes that have left, and whose removal nobody has proposed.
    pub departed: Vec<DepartedNode>,
    /// The change that the operator must make by hand.
    pub manual_edit: Option<ManualEdit>,
}
