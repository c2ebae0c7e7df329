//! Opens a journal: reads the newest segment, truncates an unflushed tail, and syncs the rest.
//!
//! If the newest segment is damaged, opening fails, and never falls back to an older one. The file
//! is synced before its records are returned, because a crashed process may have left them only in
//! the page cache.

use super::error::JournalError;
use super::frame::{self, Digest, FrameLocation, SEGMENT_HEADER_BYTES, SegmentHeader};
use super::recover::{self, CutReason, ReadResult, SegmentReader};
use super::{AppendLog, OpenOptions, reserved_end};
use crate::disk::{ReadOnlyDisk, ReadStorage, Storage};
use std::io;
use std::path::Path;

/// A tail that was truncated, because there is no evidence that it was flushed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CutTail {
    /// The segment.
    pub file: String,
    /// The offset of the truncation.
    pub offset: u64,
    /// The number of bytes that were removed, without trailing zeros.
    pub bytes: u64,
    /// The fault in the first removed record.
    pub reason: CutReason,
}

/// The content of a journal when it was opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Recovered {
    /// All records of the newest segment, in order and durable.
    pub records: Vec<Vec<u8>>,
    /// The tail that is truncated, if any.
    pub cut: Option<CutTail>,
}

impl AppendLog {
    /// Opens or creates the journal in `storage`, and returns it with its records. A damaged
    /// journal is left unchanged, except that the drafts of unfinished rotations are removed.
    pub(crate) fn open(
        storage: impl Storage + 'static,
        options: OpenOptions,
    ) -> Result<(Self, Recovered), JournalError> {
        let mut storage: Box<dyn Storage> = Box::new(storage);
        discard_drafts(&mut *storage)
            .map_err(JournalError::io("an unfinished segment", "remove"))?;

        let mut segments = recover::segments(&*storage)?;
        let newest = match segments.pop() {
            Some(newest) => newest,
            None => create_first(&mut *storage, &options)?,
        };

        let name = recover::segment_name(newest);
        let mut reader = SegmentReader::open(&*storage, &name)?;
        if reader.header.id != options.id {
            return Err(JournalError::ForeignJournal { file: name });
        }

        let recovered = read_segment(&*storage, &mut reader)?;
        if let Some(cut) = &recovered.cut {
            tracing::warn!(file = cut.file, offset = cut.offset, bytes = cut.bytes,
                reason = %cut.reason, "truncating the journal's unflushed tail");
            storage.truncate(&name, cut.offset).map_err(JournalError::io(&name, "cut"))?;
        }
        storage.sync(&name).map_err(JournalError::io(&name, "flush"))?;

        let mut journal = Self {
            written_bytes: reader.offset,
            durable_bytes: reader.offset,
            allocated_bytes: match recovered.cut {
                Some(_) => reader.offset,
                None => reader.file_bytes(),
            },
            is_space_low: false,
            buffer: Vec::new(),
            appended: reader.position,
            flushed: reader.position,
            digest: reader.digest,
            poisoned: None,
            name: reader.name,
            header: reader.header,
            options,
            storage,
        };
        journal.replenish_reserve();

        for old in segments {
            remove_old(&mut *journal.storage, old);
        }
        Ok((journal, recovered))
    }
}

/// Returns the records that opening the journal in `directory` would return, but changes no file.
/// The caller must hold the directory's lock.
pub(crate) fn read_records(directory: &Path) -> Result<Vec<Vec<u8>>, JournalError> {
    let storage = ReadOnlyDisk::new(directory);
    let newest = recover::segments(&storage)?.pop().ok_or(JournalError::Missing)?;
    let mut reader = SegmentReader::open(&storage, &recover::segment_name(newest))?;
    Ok(read_segment(&storage, &mut reader)?.records)
}

/// A segment that is durable under its draft name, and only needs to be renamed.
pub(super) struct Draft {
    pub header: SegmentHeader,
    pub digest: Digest,
    pub allocated_bytes: u64,
}

/// Writes header and snapshot of a new segment under its draft name and makes them durable.
pub(super) fn write_draft(
    storage: &mut dyn Storage,
    mut header: SegmentHeader,
    snapshot: Option<&[u8]>,
    options: &OpenOptions,
) -> io::Result<Draft> {
    let offset = SEGMENT_HEADER_BYTES as u64;
    let frame_bytes = snapshot.map_or(0, |payload| frame::HEAD_BYTES + payload.len());
    header.initial_bytes = offset + frame_bytes as u64;
    let mut digest = header.start_digest();
    let mut bytes = header.encode();
    if let Some(payload) = snapshot {
        let location =
            FrameLocation { offset, durable_bytes: offset, position: header.first_position };
        digest = frame::encode_frame(&mut bytes, &header, location, &digest, payload);
    }

    let name = recover::draft_name(header.segment);
    let allocated_bytes = reserved_end(options, header.initial_bytes);
    storage.create(&name)?;
    storage.allocate(&name, allocated_bytes)?;
    storage.write(&name, 0, &bytes)?;
    storage.sync(&name)?;
    Ok(Draft { header, digest, allocated_bytes })
}

/// Removes the drafts of unfinished rotations.
pub(super) fn discard_drafts(storage: &mut dyn Storage) -> io::Result<()> {
    for name in storage.list()? {
        if name.starts_with("journal-") && name.ends_with(".new") {
            storage.remove(&name)?;
        }
    }
    Ok(())
}

/// Removes a segment that a newer one has replaced. A failure costs only space; the next open tries
/// again.
pub(super) fn remove_old(storage: &mut dyn Storage, segment: u64) {
    let name = recover::segment_name(segment);
    if let Err(error) = storage.remove(&name) {
        tracing::warn!(file = name, %error, "cannot remove a replaced journal segment");
    }
}

/// Creates the first segment, and returns its number.
fn create_first(storage: &mut dyn Storage, options: &OpenOptions) -> Result<u64, JournalError> {
    let header = SegmentHeader {
        segment: 1,
        first_position: 1,
        initial_bytes: 0,
        id: options.id,
        previous: [0; 32],
    };
    let draft = recover::draft_name(1);
    let name = recover::segment_name(1);
    write_draft(storage, header, None, options).map_err(JournalError::io(&draft, "create"))?;
    storage.rename(&draft, &name).map_err(JournalError::io(&name, "create"))?;
    Ok(1)
}

/// Reads all valid records, and decides whether the data after them is a torn tail or damage.
fn read_segment(
    storage: &dyn ReadStorage,
    reader: &mut SegmentReader,
) -> Result<Recovered, JournalError> {
    let mut records = Vec::new();
    let reason = loop {
        match reader.read_next(storage)? {
            ReadResult::Record(payload) => records.push(payload),
            ReadResult::End => break None,
            ReadResult::Bad(reason) => break Some(reason),
        }
    };

    let tail = reader.scan_tail(storage)?;
    if tail.durable_bytes > reader.offset {
        return Err(JournalError::DamagedMiddle {
            file: reader.name.clone(),
            offset: reader.offset,
            durable_bytes: tail.durable_bytes,
            reason: reason.unwrap_or(CutReason::Incomplete),
        });
    }

    let cut = reason.map(|reason| CutTail {
        file: reader.name.clone(),
        offset: reader.offset,
        bytes: tail.used_end - reader.offset,
        reason,
    });
    Ok(Recovered { records, cut })
}
