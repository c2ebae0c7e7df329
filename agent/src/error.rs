//! The errors that the daemon's parts share.

use crate::config::ConfigError;
use crate::disk::LockError;
use debal_crypto::SeedFileError;
use debal_fees_manager::history::HistoryError;
use debal_net::NetError;
use debal_types::ChannelId;
use std::path::PathBuf;

/// Why an agent did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The identity is missing, or other users can read its file.
    #[error("{source}; `debal init --data-dir {directory}` creates a new identity")]
    Seed {
        /// The data directory.
        directory: PathBuf,
        /// The problem with the seed file.
        source: SeedFileError,
    },
    /// The directory is in use or cannot be used.
    #[error(transparent)]
    Lock(#[from] LockError),

    /// The data directory cannot be migrated yet.
    #[error(transparent)]
    Migration(#[from] MigrationError),
    /// The fee history cannot be opened.
    #[error(transparent)]
    Fees(#[from] HistoryError),
    /// The network cannot be started.
    #[error(transparent)]
    Net(#[from] NetError),
    /// Any other IO error.
    #[error("{doing}: {source}")]
    Io {
        /// The operation that failed.
        doing: String,
        /// The operating system's error.
        source: std::io::Error,
    },
}

/// Why the migration has left a data directory as it is.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// A swap or an HTLC of the old network is still open.
    #[error(
        "this data directory belongs to a version 1 network, and has {0}. Those funds can be lost \
         within hours, and this release cannot claim them. Start release 0.1.9 now, run `debal \
         drain` and then `debal stop`, and upgrade afterwards"
    )]
    Unresolved(String),
    /// A file cannot be read or written.
    #[error(
        "this data directory belongs to a version 1 network, and cannot be migrated: {0}. Start \
         release 0.1.9, run `debal drain` and then `debal stop`, and upgrade afterwards"
    )]
    Failed(String),
}

impl StartError {
    /// Whether only the operator can remove the cause, so that another start would be useless.
    pub const fn is_input(&self) -> bool {
        matches!(self, Self::Config(_) | Self::Migration(_))
    }

    pub(crate) fn io(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let doing = doing.into();
        move |source| Self::Io { doing, source }
    }
}

/// The error response to a request on the control socket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// A stable name, on which programs can match.
    pub kind: &'static str,
    /// The message for the operator, which includes the next step.
    pub message: String,
    /// The request's field, or the configuration key, whose value is refused.
    pub field: Option<String>,
}

impl From<ConfigError> for debal_text::Failure {
    fn from(error: ConfigError) -> Self {
        Self::invalid(error)
    }
}

impl From<debal_text::Failure> for ApiError {
    fn from(failure: debal_text::Failure) -> Self {
        let kind = match &*failure.kind {
            "busy" => "busy",
            "budget" | "excluded" => "refused",
            // The exit code 1 is a failure. The other codes mean wrong usage or invalid input.
            _ if failure.code == 1 => "failed",
            _ => "invalid",
        };
        Self::new(kind, failure.message)
    }
}

impl ApiError {
    /// Creates an error of the given kind.
    pub fn new(kind: &'static str, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), field: None }
    }

    pub(crate) fn in_field(self, field: &str) -> Self {
        Self { field: Some(field.to_owned()), ..self }
    }

    /// Creates the error for an invalid request.
    pub fn invalid(error: impl std::fmt::Display) -> Self {
        Self::new("invalid", error.to_string())
    }

    pub(crate) fn failed(error: impl std::fmt::Display) -> Self {
        Self::new("failed", error.to_string())
    }

    pub(crate) fn unknown_channel(channel: ChannelId) -> Self {
        Self::new("not_found", format!("unknown channel {channel}; `debal status` lists all"))
    }
}
