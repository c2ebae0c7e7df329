//! Errors in rule files. Each has the file, line and column at which it was found.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;

/// A position in a rule file or a list file; lines and columns count from 1.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Place {
    /// The file, as it was named.
    #[serde(serialize_with = "as_text")]
    pub file: Arc<str>,
    /// The line.
    pub line: u32,
    /// The column, in characters.
    pub column: u32,
}

fn as_text<S: serde::Serializer>(text: &Arc<str>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(text)
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}:{}", self.file, self.line, self.column)
    }
}

/// An error at a position in a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
pub struct Fault {
    /// The position.
    pub place: Place,
    /// The description, for the operator.
    pub message: String,
    /// A suggested correction, such as the most similar valid name.
    pub nearest: Option<String>,
}

impl Fault {
    /// A fault without a name to suggest.
    pub(crate) fn new(place: &Place, message: impl Into<String>) -> Fault {
        // Messages quote the file, so escape line breaks and invisible characters.
        let message = debal_text::visible(&message.into()).into_owned();
        Fault { place: place.clone(), message, nearest: None }
    }

    /// Adds a suggested correction.
    pub(crate) fn near(mut self, nearest: Option<String>) -> Fault {
        self.nearest = nearest;
        self
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.place, self.message)?;
        match &self.nearest {
            Some(nearest) => write!(formatter, "; did you mean {nearest}?"),
            None => Ok(()),
        }
    }
}
