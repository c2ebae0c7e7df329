//! The frames of the Lightning transport, one per custom message.
//!
//! A frame is a kind byte, a stream id, the offset of its payload in the stream and the number of
//! bytes that its sender has consumed (each 4 bytes, big-endian, wrapping), then the payload.
//! The payload of an opening frame is a label for the receiver, and is not part of the stream.

use crate::limits::LIGHTNING_FRAME_BYTES;

const HEADER_BYTES: usize = 13;
/// Set in the kind byte of frames that the dialling side sends.
const FROM_DIALER: u8 = 0x80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Open = 1,
    /// A data frame without a payload is an acknowledgement.
    Data = 2,
    Reset = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    pub(super) kind: Kind,
    pub(super) from_dialer: bool,
    pub(super) stream: u32,
    pub(super) offset: u32,
    pub(super) consumed: u32,
    pub(super) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.payload.len());
        bytes.push(self.kind as u8 | if self.from_dialer { FROM_DIALER } else { 0 });
        bytes.extend(
            [self.stream, self.offset, self.consumed].into_iter().flat_map(u32::to_be_bytes),
        );
        bytes.extend_from_slice(self.payload);
        bytes
    }

    /// `None` for anything malformed, oversized or of an unknown kind.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (first, rest) = bytes.split_first()?;
        let (stream, rest) = rest.split_first_chunk()?;
        let (offset, rest) = rest.split_first_chunk()?;
        let (consumed, payload) = rest.split_first_chunk()?;
        let kinds = [Kind::Open, Kind::Data, Kind::Reset];
        let kind = kinds.into_iter().find(|kind| *kind as u8 == first & !FROM_DIALER)?;
        (payload.len() <= LIGHTNING_FRAME_BYTES).then_some(Self {
            kind,
            from_dialer: first & FROM_DIALER != 0,
            stream: u32::from_be_bytes(*stream),
            offset: u32::from_be_bytes(*offset),
            consumed: u32::from_be_bytes(*consumed),
            payload,
        })
    }
}

/// The frame that opens a stream. Several transports (each a `LightningLink`) can share one
/// Lightning node. The label then tells the receiver which of them the stream is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opening<'a> {
    /// The stream's id, which an honest dialler draws at random.
    pub stream: u32,
    /// A `LightningLink` itself sends an empty label, and ignores the one that it receives. The
    /// code that shares a node between links sets and reads it.
    pub label: &'a [u8],
}

impl<'a> Opening<'a> {
    /// Decodes an opening frame. `None` for any other message.
    pub fn decode(message: &'a [u8]) -> Option<Self> {
        let frame = Frame::decode(message)?;
        (frame.kind == Kind::Open && frame.from_dialer)
            .then_some(Self { stream: frame.stream, label: frame.payload })
    }

    /// Encodes the frame as a custom message.
    pub fn encode(&self) -> Vec<u8> {
        let Self { stream, label: payload } = *self;
        Frame { kind: Kind::Open, from_dialer: true, stream, offset: 0, consumed: 0, payload }
            .encode()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_has_these_bytes_and_a_short_or_long_one_is_dropped() {
        let frame = Frame {
            kind: Kind::Data,
            from_dialer: true,
            stream: 1,
            offset: 2,
            consumed: 3,
            payload: b"x",
        };
        let mut bytes = frame.encode();
        assert_eq!(bytes, [0x82, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, b'x']);
        assert_eq!(Frame::decode(&bytes), Some(frame));
        assert!((0..HEADER_BYTES).all(|cut| Frame::decode(&bytes[..cut]).is_none()));
        bytes.resize(HEADER_BYTES + LIGHTNING_FRAME_BYTES + 1, 0);
        assert_eq!(Frame::decode(&bytes), None);
    }
}
