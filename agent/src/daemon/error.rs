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

/// The kind of an [`Error`], which says what a program can do about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The configuration is invalid.
    Config,
    /// Another agent holds the data directory, or it cannot be locked.
    Locked,
    /// Stored data cannot be read or written.
    Storage,
    /// A file, socket or port cannot be used.
    Io,
    /// See [`Error::InvalidInput`].
    InvalidInput,
    /// See [`Error::Refused`].
    Refused,
    /// A retry may succeed later; see [`Error::Unavailable`].
    Unavailable,
    /// Any other failure.
    Other,
}

impl Error {
    /// Returns the kind of this error.
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Start(error) if error.is_input() => ErrorKind::Config,
            Self::Start(StartError::Lock(_)) => ErrorKind::Locked,
            Self::Start(StartError::Io { .. } | StartError::Net(_)) => ErrorKind::Io,
            Self::Start(_) => ErrorKind::Storage,
            Self::InvalidInput(_) => ErrorKind::InvalidInput,
            Self::Refused(_) => ErrorKind::Refused,
            Self::Unavailable(_) => ErrorKind::Unavailable,
            Self::Failed(_) => ErrorKind::Other,
        }
    }
}

impl From<ApiError> for Error {
    fn from(ApiError { kind, message, .. }: ApiError) -> Self {
        match kind {
            "invalid" | "not_found" => Self::InvalidInput(message),
            "refused" | "unsupported" | crate::group::WHICH_GROUP => Self::Refused(message),
            "unavailable" | "busy" => Self::Unavailable(message),
            _ => Self::Failed(message),
        }
    }
}
