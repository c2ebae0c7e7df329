//! The file format of a segment: a header, followed by one frame for each record. All integers are
//! little-endian.
//!
//! ```text
//! segment header (88): magic 8 | version 4 | segment 8 | first position 8 | initial bytes 8
//!                      | journal id 16 | previous digest 32 | crc 4
//! frame header   (64): marker 4 | length 4 | payload crc 4 | durable bytes 8 | position 8
//!                      | digest 32 | header crc 4, followed by the payload
//! ```
//!
//! A frame records how many bytes of the segment were durable when it was written. A valid frame
//! header therefore proves that those bytes were once on disk. Its checksum also covers the journal
//! id, the segment and the frame's offset, so that bytes from elsewhere, such as a peer's message
//! inside a payload, are not mistaken for a frame.

pub(crate) const MAGIC: [u8; 8] = *b"DEBALJNL";
/// The format version that this program reads and writes.
pub(crate) const VERSION: u32 = 1;
pub(crate) const SEGMENT_HEADER_BYTES: usize = 88;
/// The size of a frame header.
pub(crate) const HEAD_BYTES: usize = 64;
/// The size limit of a record.
pub(crate) const MAX_RECORD_BYTES: usize = 1 << 20;
/// The size limit of the snapshot at the start of a segment.
pub(crate) const MAX_SNAPSHOT_BYTES: usize = 64 << 20;

const MARKER: [u8; 4] = [0xD6, b'R', b'E', b'C'];
const SEGMENT_LABEL: &str = "debal journal segment v1";
const RECORD_LABEL: &str = "debal journal record v1";

/// A digest in the hash chain of records.
pub(crate) type Digest = [u8; 32];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The segment's number, counted from 1.
    pub segment: u64,
    /// The position of the segment's first record.
    pub first_position: u64,
    /// The size of the header and of any snapshot. These bytes are always durable, because a new
    /// segment is synced under a temporary name before it gets its real one.
    pub initial_bytes: u64,
    /// The journal's id.
    pub id: [u8; 16],
    /// The digest of the previous segment's last record. Zero in the first segment.
    pub previous: Digest,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HeaderError {
    TooShort,
    Magic,
    Version(u32),
    Checksum,
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SEGMENT_HEADER_BYTES);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&self.segment.to_le_bytes());
        bytes.extend_from_slice(&self.first_position.to_le_bytes());
        bytes.extend_from_slice(&self.initial_bytes.to_le_bytes());
        bytes.extend_from_slice(&self.id);
        bytes.extend_from_slice(&self.previous);
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        if bytes.len() < SEGMENT_HEADER_BYTES {
            return Err(HeaderError::TooShort);
        }
        if bytes[..8] != MAGIC {
            return Err(HeaderError::Magic);
        }
        let version = u32::from_le_bytes(read_array(bytes, 8));
        if version != VERSION {
            return Err(HeaderError::Version(version));
        }
        if crc32c::crc32c(&bytes[..84]) != u32::from_le_bytes(read_array(bytes, 84)) {
            return Err(HeaderError::Checksum);
        }

        Ok(Self {
            segment: u64::from_le_bytes(read_array(bytes, 12)),
            first_position: u64::from_le_bytes(read_array(bytes, 20)),
            initial_bytes: u64::from_le_bytes(read_array(bytes, 28)),
            id: read_array(bytes, 36),
            previous: read_array(bytes, 52),
        })
    }

    /// The digest with which this segment's hash chain begins.
    pub(crate) fn start_digest(&self) -> Digest {
        let mut hasher = blake3::Hasher::new_derive_key(SEGMENT_LABEL);
        hasher.update(&self.id);
        hasher.update(&self.segment.to_le_bytes());
        hasher.update(&self.first_position.to_le_bytes());
        hasher.update(&self.previous);
        *hasher.finalize().as_bytes()
    }

    /// The size limit of the record at `position`, which is higher for a snapshot.
    pub(crate) fn max_payload_bytes(&self, position: u64) -> usize {
        let is_snapshot = self.segment > 1 && position == self.first_position;
        if is_snapshot { MAX_SNAPSHOT_BYTES } else { MAX_RECORD_BYTES }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    pub length: u32,
    pub payload_crc: u32,
    /// The bytes of the segment that were durable when this frame was written.
    pub durable_bytes: u64,
    pub position: u64,
    pub digest: Digest,
}

impl FrameHeader {
    /// Returns `None` unless `bytes` begin with a frame header that was written at `offset` of this
    /// segment.
    pub(crate) fn decode(bytes: &[u8], header: &SegmentHeader, offset: u64) -> Option<Self> {
        if bytes.len() < HEAD_BYTES || bytes[..4] != MARKER {
            return None;
        }
        if frame_header_crc(&bytes[..60], header, offset)
            != u32::from_le_bytes(read_array(bytes, 60))
        {
            return None;
        }

        let frame = Self {
            length: u32::from_le_bytes(read_array(bytes, 4)),
            payload_crc: u32::from_le_bytes(read_array(bytes, 8)),
            durable_bytes: u64::from_le_bytes(read_array(bytes, 12)),
            position: u64::from_le_bytes(read_array(bytes, 20)),
            digest: read_array(bytes, 28),
        };
        let is_within_limit = frame.length as usize <= header.max_payload_bytes(frame.position);
        (is_within_limit && frame.durable_bytes <= offset).then_some(frame)
    }

    fn encode(&self, header: &SegmentHeader, offset: u64, buffer: &mut Vec<u8>) {
        let start = buffer.len();
        buffer.extend_from_slice(&MARKER);
        buffer.extend_from_slice(&self.length.to_le_bytes());
        buffer.extend_from_slice(&self.payload_crc.to_le_bytes());
        buffer.extend_from_slice(&self.durable_bytes.to_le_bytes());
        buffer.extend_from_slice(&self.position.to_le_bytes());
        buffer.extend_from_slice(&self.digest);
        let crc = frame_header_crc(&buffer[start..], header, offset);
        buffer.extend_from_slice(&crc.to_le_bytes());
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct FrameLocation {
    pub offset: u64,
    pub durable_bytes: u64,
    pub position: u64,
}

/// Appends one frame to `buffer` and returns the new chain digest. The caller has checked the
/// payload's size.
pub(crate) fn encode_frame(
    buffer: &mut Vec<u8>,
    header: &SegmentHeader,
    location: FrameLocation,
    previous: &Digest,
    payload: &[u8],
) -> Digest {
    let digest = chain(previous, location.position, payload);
    let frame = FrameHeader {
        length: payload.len() as u32,
        payload_crc: crc32c::crc32c(payload),
        durable_bytes: location.durable_bytes,
        position: location.position,
        digest,
    };
    frame.encode(header, location.offset, buffer);
    buffer.extend_from_slice(payload);
    digest
}

/// Computes a record's digest from that of its predecessor. It does not depend on how records were
/// grouped into flushes, so journals with the same id and records have the same digests.
pub(crate) fn chain(previous: &Digest, position: u64, payload: &[u8]) -> Digest {
    let mut hasher = blake3::Hasher::new_derive_key(RECORD_LABEL);
    hasher.update(previous);
    hasher.update(&position.to_le_bytes());
    hasher.update(payload);
    *hasher.finalize().as_bytes()
}

/// Whether `bytes` could begin a frame. A scan of every offset uses this cheap test before
/// decoding.
pub(crate) fn has_frame_marker(bytes: &[u8]) -> bool {
    bytes.starts_with(&MARKER)
}

fn frame_header_crc(bytes: &[u8], header: &SegmentHeader, offset: u64) -> u32 {
    let crc = crc32c::crc32c(&header.id);
    let crc = crc32c::crc32c_append(crc, &header.segment.to_le_bytes());
    let crc = crc32c::crc32c_append(crc, &offset.to_le_bytes());
    crc32c::crc32c_append(crc, bytes)
}

fn read_array<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[offset..offset + N]);
    out
}
