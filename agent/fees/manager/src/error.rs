//! The errors of a node's calls, and of a run.
//!
//! Each [`NodeError`] states what is known about the channel: unchanged, or to be read back.

use crate::history::HistoryError;
use debal_text::Failure;

/// The failure of one call to a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// The node is unreachable, locked or starting. Nothing was sent, and a retry may succeed.
    #[error("the node is not responding: {0}")]
    Unavailable(String),
    /// The credentials do not allow the call. Nothing was changed.
    #[error("permission denied by the node: {0}")]
    Denied(String),
    /// The node knows no such channel.
    #[error("the node has no such channel: {0}")]
    Missing(String),
    /// The node rejected the call. The channel is unchanged.
    #[error("the node refused: {0}")]
    Refused(String),
    /// The node applied the update with other limits. The channel must be read back.
    #[error("{0}")]
    Adjusted(String),
    /// The response was lost. The channel must be read back.
    #[error("no response: {0}")]
    Unknown(String),
    /// The response is invalid.
    #[error("invalid response from the node: {0}")]
    Broken(String),
}

impl NodeError {
    /// Whether the calls for all other channels would fail too.
    pub(crate) const fn ends_run(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Denied(_))
    }
}

/// An error that ends a run early.
#[derive(Debug, thiserror::Error)]
pub enum ManagerError {
    /// A call to the node failed.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The circuit breaker belongs to another node. Nothing was sent.
    #[error("the circuit breaker is attached to {guarded}, not to this node")]
    OtherNode {
        /// The key of that node.
        guarded: String,
    },
    /// The history failed. A change that cannot be stored is not sent.
    #[error(transparent)]
    History(#[from] HistoryError),
}

impl From<HistoryError> for Failure {
    fn from(error: HistoryError) -> Self {
        Self::failed(error).with_kind("history")
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        Self::failed(error).with_kind("node")
    }
}

impl From<ManagerError> for Failure {
    fn from(error: ManagerError) -> Self {
        match error {
            ManagerError::Node(error) => error.into(),
            ManagerError::History(error) => error.into(),
            ManagerError::OtherNode { .. } => Self::failed(error).with_kind("circuitbreaker"),
        }
    }
}
