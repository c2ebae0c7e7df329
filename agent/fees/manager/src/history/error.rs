//! The errors of the fee history.
//!
//! Each message names the file and, where there is one, the remedy. None contains a row's content.

use rusqlite::ErrorCode;
use std::path::{Path, PathBuf};

/// A failure to open, read or write the history.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The file is not a database, or is damaged.
    #[error(
        "the fee history {} is damaged ({reason}); move it and its -wal and -shm files aside and \
         restart. Earlier changes can then no longer be reverted",
        .path.display()
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// SQLite's message.
        reason: String,
    },
    /// The file was written by a newer version of this program.
    #[error(
        "the fee history {} has schema {found}, but this version supports up to {known}; run the newer \
         version", .path.display()
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Schema in the file.
        found: i64,
        /// Newest schema known here.
        known: i64,
    },
    /// The file cannot be created or written.
    #[error(
        "cannot write the fee history {}: {source}; choose its location with --history or \
         DEBAL_FEES_HISTORY", .path.display()
    )]
    Create {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        source: std::io::Error,
    },
    /// The history belongs to another node.
    #[error(
        "the fee history {} belongs to the node {owner}, not to {asking}; choose a separate file with \
         --history or DEBAL_FEES_HISTORY", .path.display()
    )]
    OtherNode {
        /// The file.
        path: PathBuf,
        /// The node that it belongs to.
        owner: String,
        /// The node that tried to use it.
        asking: String,
    },
    /// There is no such change, or it has ended.
    #[error("change {id} is not pending in the fee history {}", .path.display())]
    NotOpen {
        /// The file.
        path: PathBuf,
        /// The change.
        id: i64,
    },
    /// Anything else (full disk, locked, read-only).
    #[error("the fee history {}: {source}", .path.display())]
    Database {
        /// The file.
        path: PathBuf,
        /// SQLite's error.
        source: rusqlite::Error,
    },
}

impl HistoryError {
    pub(crate) fn of(path: &Path, source: rusqlite::Error) -> Self {
        let path = path.to_owned();
        match source.sqlite_error_code() {
            Some(ErrorCode::NotADatabase | ErrorCode::DatabaseCorrupt) => {
                Self::Corrupt { path, reason: source.to_string() }
            }
            _ => Self::Database { path, source },
        }
    }
}
