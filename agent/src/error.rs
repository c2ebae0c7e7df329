//! The errors that the daemon's parts share.

use debal_types::ChannelId;

pub use crate::compat::start_error::StartError;

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// Stable name.
    pub kind: &'static str,
    /// For people, with the next step.
    pub message: String,
}

impl ApiError {
    /// An error of that kind.
    pub fn new(kind: &'static str, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    /// The request itself is wrong.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new("invalid", message)
    }

    pub(crate) fn failed(error: impl std::fmt::Display) -> Self {
        Self::new("failed", error.to_string())
    }

    pub(crate) fn unknown_channel(channel: ChannelId) -> Self {
        Self::new("not_found", format!("unknown channel {channel}; `debal status` lists all"))
    }
}

/// The agent manages no Lightning node.
pub fn no_node() -> ApiError {
    let text = "this agent has no Lightning node; set lightning.lnddir or lightning.cln_rpc";
    ApiError::new("unsupported", text)
}
