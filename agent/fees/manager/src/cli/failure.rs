//! The error of a command, with its exit code and its JSON form.

use crate::history::HistoryError;
use crate::{ManagerError, NodeError};
use serde_json::{Value, json};

#[derive(Debug)]
pub struct Failure {
    /// Exit code.
    pub code: u8,
    /// The stable name that scripts can match on.
    pub kind: &'static str,
    pub message: String,
}

impl Failure {
    pub fn of(code: u8, kind: &'static str, message: impl Into<String>) -> Failure {
        Failure { code, kind, message: message.into() }
    }

    /// A failure for invalid input, with exit code 3.
    pub fn invalid(kind: &'static str, message: impl Into<String>) -> Failure {
        Failure::of(3, kind, message)
    }

    /// `{"error": {"kind": ..., "message": ...}}`
    pub fn to_json(&self) -> Value {
        json!({"error": {"kind": self.kind, "message": self.message}})
    }
}

impl From<HistoryError> for Failure {
    fn from(error: HistoryError) -> Self {
        Self::of(1, "history", error.to_string())
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        Self::of(1, "node", error.to_string())
    }
}

impl From<ManagerError> for Failure {
    fn from(error: ManagerError) -> Self {
        match error {
            ManagerError::Node(error) => error.into(),
            ManagerError::History(error) => error.into(),
            ManagerError::OtherNode { .. } => Self::of(1, "circuitbreaker", error.to_string()),
        }
    }
}
