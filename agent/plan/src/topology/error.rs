//! The error for an input file that cannot be used.

use std::fmt;

/// An error in an input file, with its location and a remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputError {
    /// The file as the user named it.
    pub file: String,
    /// The line and field, or `the file` for an error that has no location.
    pub place: String,
    /// The cause of the error.
    pub problem: String,
    /// The remedy.
    pub fix: String,
}

impl InputError {
    /// Builds the error from its four parts.
    pub fn new(
        file: &str,
        place: impl Into<String>,
        problem: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self {
            file: file.to_owned(),
            place: place.into(),
            problem: problem.into(),
            fix: fix.into(),
        }
    }

    /// Adds the file's name to a [`debal_text::TextError`].
    #[must_use]
    pub fn of_text(file: &str, error: debal_text::TextError) -> Self {
        let place = error.line.map_or_else(|| "the file".to_owned(), |line| format!("line {line}"));
        Self::new(file, place, error.problem, error.fix)
    }
}

impl fmt::Display for InputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}: {}; {}", self.file, self.place, self.problem, self.fix)
    }
}

impl std::error::Error for InputError {}
