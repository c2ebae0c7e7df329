//! The errors of `sim-cluster`, with one variant for each exit code.

use std::io;
use std::path::Path;

pub use debal_plan::topology::InputError;

/// The reason why a command has failed. Its message names the cause and, if possible, the fix.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The command line is invalid (exit code 2).
    #[error("{0}")]
    Usage(String),
    /// An input file is invalid (exit code 3).
    #[error("{0}")]
    Input(#[from] InputError),
    /// The run itself failed (exit code 1).
    #[error("{0}")]
    Failed(String),
}

impl ClusterError {
    /// The error for a failed file operation. `action` is a verb, such as "write".
    #[must_use]
    pub fn io(action: &str, path: &Path, source: &io::Error) -> Self {
        Self::Failed(format!("cannot {action} {}: {source}", path.display()))
    }

    /// The process's exit code for this error.
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::Failed(_) => 1,
            Self::Usage(_) => 2,
            Self::Input(_) => 3,
        }
    }
}
