//! Reads a state file in JSON through a numbered chain of migrations.
//!
//! The field `format` counts the steps that a file has passed, and is zero if it is missing. The
//! remaining steps run in memory, so a reader changes nothing. The file takes the newest format
//! when its owner next replaces it, which is atomic.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Converts a file's content to the next format. The path is the file's directory.
pub type Step = fn(Value, &Path) -> io::Result<Value>;

/// The migrations of one file, oldest first. Never edit a released step; add another one.
pub struct Chain(pub &'static [Step]);

#[derive(Serialize)]
struct Numbered<'a, T> {
    format: usize,
    #[serde(flatten)]
    content: &'a T,
}

impl Chain {
    /// Parses the bytes of a file in `directory`, whichever earlier format they have.
    ///
    /// # Errors
    /// The kind is `InvalidData` for a corrupt file, and `Unsupported` for a newer format.
    pub fn parse<T: DeserializeOwned>(&self, bytes: &[u8], directory: &Path) -> io::Result<T> {
        let corrupt = |error| io::Error::new(ErrorKind::InvalidData, error);
        let mut content: Value = serde_json::from_slice(bytes).map_err(corrupt)?;
        let format: usize = match content.get("format") {
            Some(number) => serde_json::from_value(number.clone()).map_err(corrupt)?,
            None => 0,
        };

        let Some(steps) = self.0.get(format..) else {
            let text = format!("a newer version of DEBAL has written it, in format {format}");
            return Err(io::Error::new(ErrorKind::Unsupported, text));
        };
        for step in steps {
            content = step(content, directory)?;
        }
        serde_json::from_value(content).map_err(corrupt)
    }

    /// The text of a file in the newest format.
    ///
    /// # Errors
    /// The content is not a JSON object.
    pub fn to_json<T: Serialize>(&self, content: &T) -> io::Result<String> {
        Ok(serde_json::to_string(&Numbered { format: self.0.len(), content })?)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use serde_json::json;

    const CHAIN: Chain = Chain(&[
        |content, _| Ok(json!({ "sat": content[0] })),
        |content, _| Ok(json!({ "msat": content["sat"].as_u64().unwrap() * 1_000 })),
    ]);

    fn parse(text: &str) -> io::Result<Value> {
        CHAIN.parse(text.as_bytes(), Path::new(""))
    }

    #[test]
    fn each_format_passes_only_the_steps_that_it_lacks() {
        let newest = CHAIN.to_json(&json!({ "msat": 7_000 })).unwrap();
        for text in ["[7]", r#"{"format": 1, "sat": 7}"#, &newest] {
            assert_eq!(parse(text).unwrap()["msat"], 7_000, "{text}");
        }
    }

    #[test]
    fn a_newer_format_is_refused_and_not_called_corrupt() {
        assert_eq!(parse(r#"{"format": 3}"#).unwrap_err().kind(), ErrorKind::Unsupported);
        for text in ["", r#"{"sat": "#, r#"{"format": -1}"#] {
            assert_eq!(parse(text).unwrap_err().kind(), ErrorKind::InvalidData, "{text}");
        }
    }
}
