//! Why an agent did not start, in a network or alone, and what its operator can do about it.

use crate::config::ConfigError;
use crate::v1::genesis::GenesisError;
use debal_crypto::SeedFileError;
use debal_fees_history::HistoryError;
use debal_net::NetError;
use debal_store::{JournalError, LockError};
use std::path::PathBuf;

/// Why an agent did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The founding file is wrong.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The directory belongs to another network.
    #[error(
        "the data directory {directory} belongs to network {found}, {genesis} is for \
         {given}; use the genesis file of that network, or another data directory"
    )]
    OtherNetwork {
        /// The directory.
        directory: PathBuf,
        /// Its network.
        found: String,
        /// The founding file.
        genesis: PathBuf,
        /// That file's network.
        given: String,
    },
    /// There is no identity, or it is not private.
    #[error("{source}; `debal init --data-dir {directory}` creates a new identity")]
    Seed {
        /// The data directory.
        directory: PathBuf,
        /// What is wrong with its seed file.
        source: SeedFileError,
    },
    /// The directory is in use or cannot be used.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The journal does not open.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The journal opens but does not fit this agent.
    #[error(
        "cannot replay the journal at record {position}: {reason}; copy the data directory aside \
         and restore it from one consistent backup; do not edit it"
    )]
    Replay {
        /// Record, counted from 1.
        position: u64,
        /// Why.
        reason: String,
    },
    /// The history of fees does not open.
    #[error(transparent)]
    Fees(#[from] HistoryError),
    /// The network does not start.
    #[error(transparent)]
    Net(#[from] NetError),
    /// Any other call of the operating system.
    #[error("{doing}: {source}")]
    Io {
        /// What was being done.
        doing: String,
        /// The system's answer.
        source: std::io::Error,
    },
}

impl StartError {
    /// Whether what the operator gave is wrong, rather than the world.
    #[must_use]
    pub const fn is_input(&self) -> bool {
        matches!(self, Self::Config(_) | Self::Genesis(_) | Self::OtherNetwork { .. })
    }

    pub(crate) fn io(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let doing = doing.into();
        move |source| Self::Io { doing, source }
    }
}
