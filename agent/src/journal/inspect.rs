//! Reads a journal that another process may be writing, for audits and reports.
//!
//! An inspection has only a [`ReadStorage`], so it cannot change the file. It returns complete
//! records with a valid hash chain, and never reports a write in progress as damage.

use super::Position;
use super::error::JournalError;
use super::frame::Digest;
use super::recover::{self, CutReason, ReadResult, SegmentReader};
use crate::disk::{ReadOnlyDisk, ReadStorage};
use std::path::Path;

/// One record of an inspected journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InspectedRecord {
    /// The record's sequence number.
    pub position: Position,
    /// The digest of the chain up to and including this record.
    pub digest: Digest,
    /// The record's content.
    pub payload: Vec<u8>,
}

/// The data after the last complete record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InspectEnd {
    /// Only preallocated space follows.
    Clean,
    /// An incomplete record: a write in progress, or a tail that the next open would truncate.
    Unfinished {
        /// The offset of the incomplete record.
        offset: u64,
        /// The fault in that record.
        reason: CutReason,
    },
}

/// Iterator over the records of the newest segment as it was when the inspection began.
pub struct Inspection {
    storage: Box<dyn ReadStorage>,
    reader: SegmentReader,
    end: Option<InspectEnd>,
    failed: bool,
}

/// Inspects the journal in `storage`.
pub fn inspect(storage: impl ReadStorage + 'static) -> Result<Inspection, JournalError> {
    let storage: Box<dyn ReadStorage> = Box::new(storage);
    let newest = recover::segments(&*storage)?.pop().ok_or(JournalError::Missing)?;
    let reader = SegmentReader::open(&*storage, &recover::segment_name(newest))?;
    Ok(Inspection { storage, reader, end: None, failed: false })
}

/// Inspects the journal in the directory `dir`.
pub fn inspect_dir(dir: &Path) -> Result<Inspection, JournalError> {
    inspect(ReadOnlyDisk::new(dir))
}

impl Inspection {
    /// The data after the last record. `None` until the iterator has ended without an error.
    pub fn end(&self) -> Option<InspectEnd> {
        self.end
    }

    /// Whether the first record is the snapshot a rotation wrote.
    pub fn starts_with_snapshot(&self) -> bool {
        self.reader.header.segment > 1
    }

    fn advance(&mut self) -> Result<Option<InspectedRecord>, JournalError> {
        let storage = &*self.storage;
        let mut result = self.reader.read_next(storage)?;
        let mut durable_bytes = 0;
        if !matches!(result, ReadResult::Record(_)) {
            // The writer may have completed this record since it was read. So scan the tail first,
            // and then read the record again. If it is still bad although the tail proves that it
            // had been flushed, it is damaged.
            durable_bytes = self.reader.scan_tail(storage)?.durable_bytes;
            self.reader.refresh(storage)?;
            result = self.reader.read_next(storage)?;
        }

        let offset = self.reader.offset;
        let reason = match result {
            ReadResult::Record(payload) => {
                let position = Position(self.reader.position);
                let record = InspectedRecord { position, digest: self.reader.digest, payload };
                return Ok(Some(record));
            }
            ReadResult::End => None,
            ReadResult::Bad(reason) => Some(reason),
        };

        if durable_bytes > offset {
            return Err(JournalError::DamagedMiddle {
                file: self.reader.name.clone(),
                offset,
                durable_bytes,
                reason: reason.unwrap_or(CutReason::Incomplete),
            });
        }
        self.end = Some(match reason {
            None => InspectEnd::Clean,
            Some(reason) => InspectEnd::Unfinished { offset, reason },
        });
        Ok(None)
    }
}

impl Iterator for Inspection {
    type Item = Result<InspectedRecord, JournalError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.end.is_some() {
            return None;
        }
        let next = self.advance().transpose();
        self.failed = matches!(next, Some(Err(_)));
        next
    }
}
