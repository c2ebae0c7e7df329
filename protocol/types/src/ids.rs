//! Short channel ids.
//!
//! A channel id is always printed as `800000x4x0`. It is parsed from that form, from `800000:4:0`,
//! and from lnd's decimal number.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A short channel id: block (24 bits), transaction (24 bits), output (16 bits), as in BOLT 7.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChannelId(pub u64);

/// An error from parsing a channel id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChannelIdError {
    /// The text has none of the known forms.
    #[error(
        "{0:?} is not a channel id; expected 800000x4x0, 800000:4:0, or the decimal number lnd \
         prints"
    )]
    Spelling(String),
    /// A part of the id is too large for its bits.
    #[error("{text:?}: {part} is above {max}")]
    Range {
        /// The text that was parsed.
        text: String,
        /// The name of the part.
        part: &'static str,
        /// The largest value of that part.
        max: u64,
    },
    /// The text is a funding outpoint, whose channel can only be looked up on the chain.
    #[error("{0:?} is a funding outpoint: this backend has no chain to look it up; use 800000x4x0")]
    Outpoint(String),
}

impl ChannelId {
    /// Builds an id from its parts; `None` if one is too large for its bits.
    pub(crate) fn from_parts(block: u64, transaction: u64, output: u64) -> Option<Self> {
        let fits = block < 1 << 24 && transaction < 1 << 24 && output < 1 << 16;
        fits.then_some(Self(block.wrapping_shl(40) | transaction.wrapping_shl(16) | output))
    }

    /// The height of the funding transaction's block.
    #[must_use]
    pub const fn block(self) -> u64 {
        self.0 >> 40
    }

    /// The funding transaction's index in its block.
    #[must_use]
    pub const fn transaction(self) -> u64 {
        (self.0 >> 16) & 0x00ff_ffff
    }

    /// The funding output's index in its transaction.
    #[must_use]
    pub const fn output(self) -> u64 {
        self.0 & 0xffff
    }
}

impl fmt::Display for ChannelId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x{}x{}", self.block(), self.transaction(), self.output())
    }
}

impl fmt::Debug for ChannelId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for ChannelId {
    type Err = ChannelIdError;

    fn from_str(text: &str) -> Result<Self, ChannelIdError> {
        let malformed = || ChannelIdError::Spelling(text.to_owned());
        let separator = if text.contains('x') { 'x' } else { ':' };
        let parts: Vec<&str> = text.split(separator).collect();
        match parts.as_slice() {
            [number] if !number.starts_with('+') => {
                number.parse().map(Self).map_err(|_| malformed())
            }
            [block, transaction, output] => {
                let parse = |part: &str| part.parse::<u64>().map_err(|_| malformed());
                let block = parse(block)?;
                let transaction = parse(transaction)?;
                let output = parse(output)?;

                let range = |part, max| ChannelIdError::Range { text: text.to_owned(), part, max };
                if block >= 1 << 24 {
                    return Err(range("block", 0x00ff_ffff));
                }
                if transaction >= 1 << 24 {
                    return Err(range("transaction", 0x00ff_ffff));
                }
                Self::from_parts(block, transaction, output).ok_or_else(|| range("output", 0xffff))
            }
            [hash, _] if hash.len() == 64 => Err(ChannelIdError::Outpoint(text.to_owned())),
            _ => Err(malformed()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_spellings_name_one_channel_and_it_prints_one_way() {
        let id = ChannelId::from_parts(800_000, 4, 1).unwrap();
        for text in ["800000x4x1", "800000:4:1", &id.0.to_string()] {
            assert_eq!(text.parse(), Ok(id));
        }
        assert_eq!(id.to_string(), "800000x4x1");
    }

    #[test]
    fn a_funding_outpoint_is_named_as_such() {
        let text = format!("{}:0", "ab".repeat(32));
        assert_eq!(text.parse::<ChannelId>(), Err(ChannelIdError::Outpoint(text)));
    }

    #[test]
    fn wrong_spellings_and_ranges_are_refused_by_name() {
        for text in ["", "x", "1x2", "1x2x3x4", "+5", "-1", "1:2:z"] {
            assert!(
                matches!(text.parse::<ChannelId>(), Err(ChannelIdError::Spelling(_))),
                "{text}"
            );
        }
        let range = "16777216x0x0".parse::<ChannelId>();
        assert!(matches!(range, Err(ChannelIdError::Range { part: "block", .. })));
    }
}
