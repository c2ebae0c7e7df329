//! The errors of the codec.

/// Why the codec has refused some bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reject {
    /// The input exceeds the size limit.
    #[error("{found} bytes, at most {max} allowed")]
    TooLarge {
        /// The input's size in bytes.
        found: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The bytes cannot be decoded.
    #[error("undecodable: {0}")]
    Undecodable(String),
    /// The bytes decode but are not the one canonical encoding.
    #[error("not the canonical encoding")]
    NotCanonical,
}
