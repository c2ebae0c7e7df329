//! The errors of the Core Lightning clients. Only [`Error::Ambiguous`] leaves open whether a write
//! took effect.

use crate::cln::version::Version;

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a call failed. Each variant implies what the caller should do next.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The node is unreachable. Nothing was changed, so the call can be retried.
    #[error("the node is not responding: {reason}; try again")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// This user may not open the socket. Nothing was sent.
    #[error("permission denied on {path}: run as the node's user, or give its group access")]
    Denied {
        /// The socket.
        path: String,
    },
    /// The node refused the request, and changed nothing.
    #[error("the node returned an error (code {code}): {reason}")]
    Refused {
        /// The node's error code.
        code: i64,
        /// The node's error message.
        reason: String,
    },
    /// A write was sent, but its response was lost. Check its effect before sending it again.
    #[error("no response to {method} ({reason}); check its effect before retrying")]
    Ambiguous {
        /// The write.
        method: &'static str,
        /// The cause.
        reason: String,
    },
    /// A response exceeds its size limit.
    #[error("the response to {method} exceeds the limit of {limit}")]
    TooLarge {
        /// The call.
        method: &'static str,
        /// The limit: bytes of a response, or events of a history.
        limit: u64,
    },
    /// The node is too old, or its version is unknown.
    #[error("Core Lightning {found} is not supported: {since} or newer is required")]
    TooOld {
        /// The version that the node reports.
        found: String,
        /// The oldest supported version.
        since: Version,
    },
    /// The node lacks the method, perhaps because a plugin is disabled.
    #[error("the node does not support {method}")]
    Unimplemented {
        /// The call.
        method: &'static str,
    },
    /// The request is invalid, and was not sent.
    #[error("{0}")]
    Invalid(String),
    /// The method is not on the allow-list, which is a bug in the caller. Nothing was sent.
    #[error("the method {method} is not on the allow-list")]
    NotAllowed {
        /// The method's name.
        method: String,
    },
    /// The node's response cannot be decoded, or has invalid values.
    #[error("invalid response to {method}: {what}")]
    Protocol {
        /// The call.
        method: &'static str,
        /// The defect in the response.
        what: String,
    },
}
