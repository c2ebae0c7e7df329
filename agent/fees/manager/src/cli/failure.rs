//! The error of a command, with its exit code and its JSON form.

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
