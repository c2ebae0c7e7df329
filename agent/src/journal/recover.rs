//! Reads the records of a segment, and classifies the data after the last valid one.
//!
//! # A torn tail, or damage
//!
//! A crash can lose or garble any sector that was written since the last flush. So a valid record
//! after a bad one proves nothing: both may belong to the same unfinished flush. But each frame
//! states how many bytes were durable when it was written, and a crash never changes those.
//!
//! Let X be the offset of the first bad frame. Let M be the largest durable size that a valid frame
//! header after X states, and at least the segment's initial size.
//!
//! - M > X: flushed data is damaged, and the journal must not be used
//!   ([`super::JournalError::DamagedMiddle`]).
//! - M <= X: nothing shows that X was flushed. The tail from X on is truncated and reported.
//! - M <= X, with only zeros from X on: this is the normal end, in preallocated space.
//!
//! # Limits
//!
//! A single file cannot distinguish damage within the last flush from a torn write, nor a restored
//! backup from a journal that never grew. Both appear as a shorter valid journal, the first with a
//! reported truncation.
//!
//! After a failed flush, some systems keep returning bytes that never reached the disk, until the
//! machine restarts. Such a tail appears valid here. It was never reported as flushed, but the
//! operator should check the disk before starting again.

use super::error::JournalError;
use super::frame::{
    self, Digest, FrameHeader, HEAD_BYTES, HeaderError, SEGMENT_HEADER_BYTES, SegmentHeader,
};
use crate::disk::ReadStorage;
use std::fmt;

const READ_AHEAD_BYTES: usize = 256 << 10;

/// The fault in the first bad record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CutReason {
    /// The file ends inside the record.
    Incomplete,
    /// The frame header is invalid, or was not written at this offset.
    Head,
    /// The payload does not match the checksum in its header.
    Payload,
}

impl fmt::Display for CutReason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Incomplete => "the file ends inside a record",
            Self::Head => "no valid record header",
            Self::Payload => "payload checksum mismatch",
        })
    }
}

pub(crate) enum ReadResult {
    Record(Vec<u8>),
    End,
    Bad(CutReason),
}

/// The evidence in the bytes after the last valid record.
pub(crate) struct TailScan {
    /// The number of bytes that are proven to have been durable.
    pub durable_bytes: u64,
    /// The offset after the last byte that is not zero.
    pub used_end: u64,
}

/// Reads the records of one segment in order. It does not keep a reference to the storage, so that
/// the caller can own and change the storage between calls.
pub(crate) struct SegmentReader {
    pub name: String,
    pub header: SegmentHeader,
    /// Start of the next frame.
    pub offset: u64,
    /// The position of the last record that was read. Initially it is one below the segment's
    /// first.
    pub position: u64,
    pub digest: Digest,
    buffer: ReadBuffer,
}

impl SegmentReader {
    /// Reads and checks the header.
    pub(crate) fn open(storage: &dyn ReadStorage, name: &str) -> Result<Self, JournalError> {
        let mut buffer = ReadBuffer::new(storage, name)?;
        let bytes = buffer.slice(storage, 0, SEGMENT_HEADER_BYTES)?;
        let header = SegmentHeader::decode(bytes).map_err(|fault| header_error(name, fault))?;
        if segment_name(header.segment) != name {
            return Err(bad_header(name, "wrong segment number"));
        }
        if header.initial_bytes < SEGMENT_HEADER_BYTES as u64 || header.first_position == 0 {
            return Err(bad_header(name, "invalid header values"));
        }

        Ok(Self {
            name: name.to_owned(),
            offset: SEGMENT_HEADER_BYTES as u64,
            position: header.first_position - 1,
            digest: header.start_digest(),
            header,
            buffer,
        })
    }

    /// Reads the next record. The reader advances only if there is a valid one.
    pub(crate) fn read_next(
        &mut self,
        storage: &dyn ReadStorage,
    ) -> Result<ReadResult, JournalError> {
        let offset = self.offset;
        let bytes = self.buffer.slice(storage, offset, HEAD_BYTES)?;
        if bytes.iter().all(|byte| *byte == 0) {
            let is_clean = self.buffer.next_nonzero(storage, offset)?.is_none();
            return Ok(if is_clean { ReadResult::End } else { ReadResult::Bad(CutReason::Head) });
        }
        if bytes.len() < HEAD_BYTES {
            return Ok(ReadResult::Bad(CutReason::Incomplete));
        }
        let Some(frame_header) = FrameHeader::decode(bytes, &self.header, offset) else {
            return Ok(ReadResult::Bad(CutReason::Head));
        };

        let start = offset + HEAD_BYTES as u64;
        let length = frame_header.length as usize;
        let payload = self.buffer.slice(storage, start, length)?;
        if payload.len() < length {
            return Ok(ReadResult::Bad(CutReason::Incomplete));
        }
        if crc32c::crc32c(payload) != frame_header.payload_crc {
            return Ok(ReadResult::Bad(CutReason::Payload));
        }

        let payload = payload.to_vec();
        // The digest covers the position, so a repeated or missing record breaks the chain too.
        let position = self.position + 1;
        if frame::chain(&self.digest, position, &payload) != frame_header.digest {
            return Err(self.chain_broken());
        }

        self.offset = start + length as u64;
        self.position = position;
        self.digest = frame_header.digest;
        Ok(ReadResult::Record(payload))
    }

    /// Searches the rest of the file for valid frame headers, to find the largest durable size that
    /// any of them states (M in the module's description).
    pub(crate) fn scan_tail(
        &mut self,
        storage: &dyn ReadStorage,
    ) -> Result<TailScan, JournalError> {
        let mut scan = TailScan { durable_bytes: self.header.initial_bytes, used_end: self.offset };
        let mut at = self.offset;
        while let Some(offset) = self.buffer.next_nonzero(storage, at)? {
            scan.used_end = offset + 1;
            at = offset + 1;
            let bytes = self.buffer.slice(storage, offset, HEAD_BYTES)?;
            if frame::has_frame_marker(bytes)
                && let Some(frame_header) = FrameHeader::decode(bytes, &self.header, offset)
            {
                scan.durable_bytes = scan.durable_bytes.max(frame_header.durable_bytes);
            }
        }
        Ok(scan)
    }

    /// Length of the file when it was opened.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.buffer.file_bytes
    }

    fn chain_broken(&self) -> JournalError {
        let file = self.name.clone();
        JournalError::ChainBroken { file, offset: self.offset, after: self.position }
    }
}

/// Name of a segment that is in use.
pub(crate) fn segment_name(segment: u64) -> String {
    format!("journal-{segment:08}.log")
}

/// The name of a segment that is still being written, and may be incomplete.
pub(crate) fn draft_name(segment: u64) -> String {
    format!("journal-{segment:08}.new")
}

pub(crate) fn segment_number(name: &str) -> Option<u64> {
    let number = name.strip_prefix("journal-")?.strip_suffix(".log")?.parse().ok()?;
    (segment_name(number) == name).then_some(number)
}

/// Segments in use, oldest first.
pub(crate) fn segments(storage: &dyn ReadStorage) -> Result<Vec<u64>, JournalError> {
    let names = storage.list().map_err(JournalError::io("the data directory", "list"))?;
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

fn bad_header(name: &str, reason: &'static str) -> JournalError {
    JournalError::BadHeader { file: name.to_owned(), reason }
}

fn header_error(name: &str, error: HeaderError) -> JournalError {
    match error {
        HeaderError::TooShort => bad_header(name, "the file is too short"),
        HeaderError::Magic => bad_header(name, "it has no journal header"),
        HeaderError::Checksum => bad_header(name, "header checksum mismatch"),
        HeaderError::Version(found) => JournalError::UnsupportedVersion {
            file: name.to_owned(),
            found,
            supported: frame::VERSION,
        },
    }
}

/// A read-ahead buffer for a file that does not change while it is read.
struct ReadBuffer {
    name: String,
    file_bytes: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl ReadBuffer {
    fn new(storage: &dyn ReadStorage, name: &str) -> Result<Self, JournalError> {
        let file_bytes = storage.size(name).map_err(JournalError::io(name, "read"))?;
        Ok(Self { name: name.to_owned(), file_bytes, start: 0, bytes: Vec::new() })
    }

    /// Up to `length` bytes from `offset`, fewer only at the end of the file.
    fn slice(
        &mut self,
        storage: &dyn ReadStorage,
        offset: u64,
        length: usize,
    ) -> Result<&[u8], JournalError> {
        let rest = usize::try_from(self.file_bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let wanted = length.min(rest);
        let is_buffered =
            offset >= self.start && offset + wanted as u64 <= self.start + self.bytes.len() as u64;
        if !is_buffered {
            self.bytes.resize(wanted.max(READ_AHEAD_BYTES).min(rest), 0);
            let read = storage.read(&self.name, offset, &mut self.bytes);
            let count = read.map_err(JournalError::io(&self.name, "read"))?;
            self.bytes.truncate(count);
            self.start = offset;
        }

        let from = (offset - self.start) as usize;
        Ok(&self.bytes[from..(from + wanted).min(self.bytes.len())])
    }

    /// The offset of the first nonzero byte at or after `from`.
    fn next_nonzero(
        &mut self,
        storage: &dyn ReadStorage,
        from: u64,
    ) -> Result<Option<u64>, JournalError> {
        let mut at = from;
        while at < self.file_bytes {
            let buffered = (self.start + self.bytes.len() as u64).saturating_sub(at) as usize;
            let length = if buffered == 0 { READ_AHEAD_BYTES } else { buffered };
            let bytes = self.slice(storage, at, length)?;
            if bytes.is_empty() {
                return Ok(None);
            }
            match first_nonzero(bytes) {
                Some(index) => return Ok(Some(at + index as u64)),
                None => at += bytes.len() as u64,
            }
        }
        Ok(None)
    }
}

/// The index of the first nonzero byte. Much of a segment is preallocated zeros, so whole blocks
/// are compared, which is fast even in an unoptimised build.
fn first_nonzero(bytes: &[u8]) -> Option<usize> {
    const ZEROS: [u8; 4_096] = [0; 4_096];

    let blocks = bytes.chunks(ZEROS.len());
    let (number, block) = blocks.enumerate().find(|(_, block)| !ZEROS.starts_with(block))?;
    Some(number * ZEROS.len() + block.iter().position(|byte| *byte != 0)?)
}
