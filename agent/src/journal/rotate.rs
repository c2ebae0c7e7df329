//! Starts a new segment with a snapshot, so that the journal does not grow without limit.
//!
//! Rotation flushes the old segment, writes and syncs the new one under a draft name, renames it,
//! and only then removes the old one. So one complete segment exists at every moment. A crash can
//! leave a draft or an old segment behind, which the next open removes.

use super::error::JournalError;
use super::frame::{MAX_SNAPSHOT_BYTES, SegmentHeader};
use super::open::{self, write_draft};
use super::recover::{draft_name, segment_name};
use super::{AppendLog, Position};

impl AppendLog {
    /// Replaces all records by `snapshot`, which takes the next position and becomes the first
    /// record of a new segment. After `RotationRefused` or `TooLarge`, the journal continues as
    /// before. Any other error stops it permanently.
    pub(crate) fn rotate(&mut self, snapshot: &[u8]) -> Result<Position, JournalError> {
        if snapshot.len() > MAX_SNAPSHOT_BYTES {
            return Err(JournalError::TooLarge { bytes: snapshot.len(), cap: MAX_SNAPSHOT_BYTES });
        }
        self.flush()?;

        let segment = self.header.segment + 1;
        let header = SegmentHeader {
            segment,
            first_position: self.appended + 1,
            initial_bytes: 0,
            id: self.options.id,
            previous: self.digest,
        };
        let draft_file = draft_name(segment);
        let file = segment_name(segment);
        let storage = &mut *self.storage;
        let written = open::discard_drafts(storage)
            .and_then(|()| write_draft(storage, header, Some(snapshot), &self.options));
        let draft = match written {
            Ok(draft) => draft,
            Err(source) => {
                // Best effort: the next rotation or open removes what this cannot.
                let _ = storage.remove(&draft_file);
                return Err(JournalError::RotationRefused { file, source });
            }
        };

        let renamed = self.storage.rename(&draft_file, &file);
        self.poison_on_error(renamed.map_err(JournalError::io(&file, "name")))?;

        let old = std::mem::replace(&mut self.header, draft.header);
        self.name = file;
        self.written_bytes = self.header.initial_bytes;
        self.durable_bytes = self.header.initial_bytes;
        self.allocated_bytes = draft.allocated_bytes;
        self.is_space_low = false;
        self.appended += 1;
        self.flushed = self.appended;
        self.digest = draft.digest;

        open::remove_old(&mut *self.storage, old.segment);
        Ok(self.flushed())
    }
}
