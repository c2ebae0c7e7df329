//! The result of any command: its output or its failure, and the exit code of either.

use serde::{Deserialize, Serialize};
use serde_json::json;
use std::borrow::Cow;
use std::fmt::Display;
use std::io::Write;

/// The output of a command that has run to its end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Output {
    /// For standard output.
    pub text: String,
    /// For standard error.
    pub notes: String,
    /// The exit code.
    pub code: u8,
}

impl Output {
    /// A success without notes.
    #[must_use]
    pub const fn text(text: String) -> Self {
        Self { text, notes: String::new(), code: 0 }
    }

    /// A success whose text is one line of JSON.
    pub fn json(value: impl Display) -> Self {
        Self::text(format!("{value}\n"))
    }

    /// Prints the output, and returns the exit code.
    pub fn print(&self, out: &mut dyn Write, err: &mut dyn Write) -> u8 {
        // A closed pipe, as with `| head`, is not a failure.
        let _ = err.write_all(self.notes.as_bytes());
        let _ = out.write_all(self.text.as_bytes());
        self.code
    }
}

/// The error of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The exit code: 1 for a failure, 2 for wrong usage, and 3 for invalid input.
    pub code: u8,
    /// A stable name, on which programs can match.
    pub kind: Cow<'static, str>,
    /// The message for the operator, which includes the next step.
    pub message: String,
    /// The JSON form, if it has more fields than the kind and the message.
    pub document: Option<Box<str>>,
}

impl Failure {
    fn new(code: u8, kind: &'static str, message: &dyn Display) -> Self {
        Self { code, kind: kind.into(), message: message.to_string(), document: None }
    }

    /// A failure of the operation itself.
    pub fn failed(message: impl Display) -> Self {
        Self::new(1, "failed", &message)
    }

    /// A failure due to conflicting or missing options.
    pub fn usage(message: impl Display) -> Self {
        Self::new(2, "usage", &message)
    }

    /// A failure due to invalid input.
    pub fn invalid(message: impl Display) -> Self {
        Self::new(3, "invalid", &message)
    }

    /// Replaces the kind with a more specific one.
    #[must_use]
    pub fn with_kind(self, kind: impl Into<Cow<'static, str>>) -> Self {
        Self { kind: kind.into(), ..self }
    }

    /// The failure as `program` prints it. With `as_json`, standard output gets it too.
    pub fn into_output(self, program: &str, as_json: bool) -> Output {
        let Self { code, kind, message, document } = self;
        let plain = || json!({ "error": { "kind": kind, "message": message } }).to_string().into();
        let text =
            if as_json { format!("{}\n", document.unwrap_or_else(plain)) } else { String::new() };

        Output { text, notes: format!("{program}: {message}\n"), code }
    }
}
