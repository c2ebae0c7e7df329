//! The reasons for which bytes are not a message.

/// Why the codec has refused some bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reject {
    /// Larger than its kind allows.
    #[error("{found} bytes, at most {max} allowed")]
    TooLarge {
        /// Bytes found.
        found: usize,
        /// Bytes allowed.
        max: usize,
    },
    /// The bytes are no message.
    #[error("undecodable: {0}")]
    Undecodable(String),
    /// The bytes decode but are not the one canonical encoding.
    #[error("not the canonical encoding")]
    NotCanonical,
}
