//! The errors of the library.

use crate::error::{ApiError, StartError};

/// Why a call of a [`super::Daemon`] failed. Each message names the next step.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The daemon did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// An argument is invalid, or names something that does not exist.
    #[error("{0}")]
    InvalidInput(String),
    /// The daemon's state, the node's permissions or the group do not allow it.
    #[error("{0}")]
    Refused(String),
    /// The node or another member did not respond, or a payment is under way. Try again later.
    #[error("{0}")]
    Unavailable(String),
    /// Any other failure.
    #[error("{0}")]
    Failed(String),
}

impl From<ApiError> for Error {
    fn from(ApiError { kind, message }: ApiError) -> Self {
        match kind {
            "invalid" | "not_found" => Self::InvalidInput(message),
            "refused" | "unsupported" => Self::Refused(message),
            "unavailable" | "busy" => Self::Unavailable(message),
            _ => Self::Failed(message),
        }
    }
}
