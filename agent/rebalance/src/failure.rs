//! Command errors, as text and as JSON.
//!
//! Every failure says what to do next.

use serde_json::{Value, json};

/// A failure with its exit code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Exit code: 1 failed, 2 wrong usage, 3 invalid input.
    pub code: u8,
    /// A stable, machine-readable error name.
    pub kind: &'static str,
    /// The message for the operator.
    pub message: String,
}

impl Failure {
    /// An operation that was attempted and failed (exit code 1).
    pub fn failed(kind: &'static str, message: impl Into<String>) -> Self {
        Self { code: 1, kind, message: message.into() }
    }

    /// Conflicting or missing options (exit code 2).
    pub fn usage(message: impl Into<String>) -> Self {
        Self { code: 2, kind: "usage", message: message.into() }
    }

    /// Invalid input, such as an unknown channel or node (exit code 3).
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { code: 3, kind: "invalid", message: message.into() }
    }

    /// `{"error": {"kind": ..., "message": ...}}`
    pub fn to_json(&self) -> Value {
        json!({"error": {"kind": self.kind, "message": self.message}})
    }
}
