//! The errors of a journal. Each message tells the operator what to do next.
//!
//! No message contains a payload, because records can hold secrets.

use super::recover::CutReason;
use std::io;

/// An error from opening, appending to, flushing or rotating a journal.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JournalError {
    /// The operating system refused a call.
    #[error("cannot {doing} {file}: {source}")]
    Io {
        /// File inside the data directory.
        file: String,
        /// The operation that failed.
        doing: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// The journal was to be read without being created, and does not exist.
    #[error("the directory holds no journal; restore it from a backup")]
    Missing,
    /// The file does not start with a valid segment header.
    #[error("{file} has no readable journal header ({reason}); {}", NEXT_STEP)]
    BadHeader {
        /// The segment.
        file: String,
        /// The fault in the header.
        reason: &'static str,
    },
    /// The file was written by another version of this program.
    #[error(
        "{file} has journal format {found}, but this version supports {supported}; run the \
         version that wrote it"
    )]
    UnsupportedVersion {
        /// The segment.
        file: String,
        /// Version in the file.
        found: u32,
        /// Version of this program.
        supported: u32,
    },
    /// The id in the file's header is not the expected one, so it holds another kind of records.
    #[error("{file} is another kind of journal; {}", NEXT_STEP)]
    ForeignJournal {
        /// The segment.
        file: String,
    },
    /// Data that had been flushed is damaged, so committed records are lost.
    #[error(
        "{file} is damaged at byte {offset} ({reason}) although its first {durable_bytes} bytes \
         had been synced to disk; {}",
        NEXT_STEP
    )]
    DamagedMiddle {
        /// The segment.
        file: String,
        /// Where the first bad record starts.
        offset: u64,
        /// Bytes from the start of the file that are proven to have been flushed.
        durable_bytes: u64,
        /// The fault in that record.
        reason: CutReason,
    },
    /// A record has a valid checksum, but breaks the hash chain. A crash cannot cause this: the
    /// file was edited, or partly restored.
    #[error("{file}: the record at byte {offset} does not follow record {after}; {}", NEXT_STEP)]
    ChainBroken {
        /// The segment.
        file: String,
        /// Where the record starts.
        offset: u64,
        /// The position of the last valid record.
        after: u64,
    },
    /// A record or snapshot exceeds the size limit.
    #[error("a record of {bytes} bytes exceeds the limit of {cap} bytes")]
    TooLarge {
        /// The record's size.
        bytes: usize,
        /// The limit.
        cap: usize,
    },
    /// The record does not fit into the reserved space, and the disk is full. Nothing of it was
    /// written.
    #[error(
        "the disk is full: {file} cannot grow by {bytes} bytes; free some space and restart the \
         agent"
    )]
    Full {
        /// The segment.
        file: String,
        /// The size of the record with its header.
        bytes: u64,
    },
    /// An earlier append or flush failed; whether its bytes are on disk is unknown until a restart
    /// reads them.
    #[error(
        "the journal stopped after an earlier failure ({first}); check the disk, then restart \
         the agent"
    )]
    Poisoned {
        /// The failure that stopped it.
        first: String,
    },
    /// A new segment could not be prepared. The journal continues in the old one, so the caller can
    /// retry later.
    #[error("the journal could not create {file} and continues in the old segment: {source}")]
    RotationRefused {
        /// Name the new segment would have had.
        file: String,
        /// The operating system's error.
        source: io::Error,
    },
}

/// The advice for any damage that a crash cannot explain.
const NEXT_STEP: &str = "do not edit or delete it, because it records open payments and rebates. \
    Copy the data directory aside, check the disk, then restore this file from the latest backup";

impl JournalError {
    /// Wraps an IO error with its file and operation.
    pub(crate) fn io(file: &str, doing: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { file: file.to_owned(), doing, source }
    }
}
