//! Bounds the size of a JSON document before it is parsed.

use crate::TextError;

/// The maximum number of values in a document. It bounds the memory use, because a parsed value
/// takes 32 bytes or more, however short its text is.
const VALUES_MAX: usize = 4_000_000;

/// Refuses a text with too many values to be parsed into a tree.
///
/// # Errors
/// The text has over four million separators and brackets.
pub fn check_json_size(text: &str) -> Result<(), TextError> {
    if text.bytes().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count() > VALUES_MAX {
        return Err(TextError::whole("it has more than 4 million values", "use a smaller file"));
    }
    Ok(())
}
