//! An append-only log of opaque records, which are hash-chained and flushed in groups.
//!
//! The journal is the only file that guards funds: the agent acts on a record only after it is
//! durable. A record is durable only once [`AppendLog::flush`] has returned its position. After a
//! failed append or flush, the journal refuses all further writes: the file's content is unknown,
//! and a second flush could report success for lost bytes. Recovery truncates only a tail for which
//! there is no evidence that it was flushed.
//!
//! `frame.rs` has the file format, `recover.rs` the rules of recovery, and `rotate.rs` the start of
//! a new segment.

mod error;
mod frame;
mod open;
mod recover;
mod rotate;
#[cfg(test)]
mod tests;

pub(crate) use error::JournalError;
pub(crate) use open::read_records;

use crate::disk::Storage;
use frame::{Digest, FrameLocation, HEAD_BYTES, MAX_RECORD_BYTES, SegmentHeader};
use std::fmt;
use std::io;

/// A record's sequence number. It starts at 1, and continues across segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct Position(pub u64);

/// The options for opening a journal.
#[derive(Debug, Clone)]
pub(crate) struct OpenOptions {
    /// Identifies the kind of journal, and salts its checksums.
    pub id: [u8; 16],
    /// The amount of buffered data at which it is written without a flush. Default 256 KiB.
    pub buffer_bytes: usize,
    /// Space is reserved in steps of this size. Default 1 MiB.
    pub allocate_step_bytes: u64,
    /// The space that stays allocated ahead, for when the disk is full. Default 1 MiB.
    pub reserve_bytes: u64,
    /// The size from which [`AppendLog::wants_rotation`] is true. Default 16 MiB.
    pub segment_bytes: u64,
}

impl OpenOptions {
    /// The default options for the journal with this id.
    pub(crate) fn new(id: [u8; 16]) -> Self {
        Self {
            id,
            buffer_bytes: 256 << 10,
            allocate_step_bytes: 1 << 20,
            reserve_bytes: 1 << 20,
            segment_bytes: 16 << 20,
        }
    }
}

/// A journal that is open for writing. The caller must hold a [`crate::disk::DirLock`] on its
/// directory.
pub(crate) struct AppendLog {
    storage: Box<dyn Storage>,
    options: OpenOptions,
    header: SegmentHeader,
    name: String,
    /// The bytes of the segment that have been written to the storage.
    written_bytes: u64,
    /// The bytes of the segment that a flush has confirmed.
    durable_bytes: u64,
    /// The bytes that the storage has reserved for the segment.
    allocated_bytes: u64,
    /// Whether the last attempt to replenish the reserve failed.
    is_space_low: bool,
    buffer: Vec<u8>,
    /// The position of the last record that was appended.
    appended: u64,
    /// The position of the last record that is durable.
    flushed: u64,
    digest: Digest,
    /// The first write error, after which all writes are refused.
    poisoned: Option<String>,
}

impl AppendLog {
    /// Appends a record, which is not durable before [`AppendLog::flush`]. Any error stops the
    /// journal permanently.
    pub(crate) fn append(&mut self, payload: &[u8]) -> Result<Position, JournalError> {
        self.check_not_poisoned()?;
        let result = self.append_inner(payload);
        self.poison_on_error(result)
    }

    /// Makes all appended records durable, with one write and one sync, and returns the last
    /// position. Any error stops the journal permanently.
    pub(crate) fn flush(&mut self) -> Result<Position, JournalError> {
        self.check_not_poisoned()?;
        let result = self.flush_inner();
        self.poison_on_error(result)?;
        Ok(self.flushed())
    }

    /// The last position that is durable.
    pub(crate) fn flushed(&self) -> Position {
        Position(self.flushed)
    }

    /// The used size of the current segment, including buffered records.
    pub(crate) fn bytes(&self) -> u64 {
        self.written_bytes + self.buffer.len() as u64
    }

    /// Whether the segment is so large that a snapshot should replace it.
    pub(crate) fn wants_rotation(&self) -> bool {
        self.bytes() >= self.options.segment_bytes
    }

    fn check_not_poisoned(&self) -> Result<(), JournalError> {
        match &self.poisoned {
            Some(first) => Err(JournalError::Poisoned { first: first.clone() }),
            None => Ok(()),
        }
    }

    fn poison_on_error<T>(&mut self, result: Result<T, JournalError>) -> Result<T, JournalError> {
        if let Err(error) = &result
            && self.poisoned.is_none()
        {
            tracing::error!(%error, "journal write failed; no further writes are accepted");
            self.poisoned = Some(error.to_string());
        }
        result
    }

    fn append_inner(&mut self, payload: &[u8]) -> Result<Position, JournalError> {
        if payload.len() > MAX_RECORD_BYTES {
            return Err(JournalError::TooLarge { bytes: payload.len(), cap: MAX_RECORD_BYTES });
        }

        let offset = self.bytes();
        let end = offset + (HEAD_BYTES + payload.len()) as u64;
        if end > self.allocated_bytes && self.reserve(end).is_err() {
            return Err(JournalError::Full { file: self.name.clone(), bytes: end - offset });
        }

        let location = FrameLocation {
            offset,
            durable_bytes: self.durable_bytes,
            position: self.appended + 1,
        };
        self.digest =
            frame::encode_frame(&mut self.buffer, &self.header, location, &self.digest, payload);
        self.appended += 1;
        if self.buffer.len() >= self.options.buffer_bytes {
            self.write_buffer()?;
        }
        Ok(Position(self.appended))
    }

    fn write_buffer(&mut self) -> Result<(), JournalError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.storage
            .write(&self.name, self.written_bytes, &self.buffer)
            .map_err(JournalError::io(&self.name, "write"))?;
        self.written_bytes += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn flush_inner(&mut self) -> Result<(), JournalError> {
        self.write_buffer()?;
        if self.durable_bytes == self.written_bytes {
            return Ok(());
        }

        self.storage.sync(&self.name).map_err(JournalError::io(&self.name, "flush"))?;
        self.durable_bytes = self.written_bytes;
        self.flushed = self.appended;
        self.replenish_reserve();
        Ok(())
    }

    /// A failure to allocate is not an error here. It only marks the space as low.
    fn replenish_reserve(&mut self) {
        if self.allocated_bytes.saturating_sub(self.written_bytes) >= self.options.reserve_bytes {
            self.is_space_low = false;
            return;
        }

        let result = self.reserve(self.written_bytes);
        if let Err(error) = &result
            && !self.is_space_low
        {
            tracing::warn!(file = self.name, %error, "the disk is full; using the reserve");
        }
        self.is_space_low = result.is_err();
    }

    /// Allocates the file up to `end` plus the reserve, in whole steps.
    fn reserve(&mut self, end: u64) -> io::Result<()> {
        let target = reserved_end(&self.options, end);
        self.storage.allocate(&self.name, target)?;
        self.allocated_bytes = target;
        Ok(())
    }
}

impl fmt::Debug for AppendLog {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The buffer can hold secrets, so only counts are shown.
        out.debug_struct("Journal")
            .field("file", &self.name)
            .field("appended", &self.appended)
            .field("flushed", &self.flushed)
            .field("poisoned", &self.poisoned)
            .finish_non_exhaustive()
    }
}

/// The size to allocate when `end` bytes are in use.
fn reserved_end(options: &OpenOptions, end: u64) -> u64 {
    let step = options.allocate_step_bytes.max(1);
    end.saturating_add(options.reserve_bytes).div_ceil(step).saturating_mul(step)
}
