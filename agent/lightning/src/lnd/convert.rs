//! Validates the fields of lnd's responses, and converts them to this crate's types.
//!
//! Texts from the node go through [`printable`], so that they are safe for a terminal or a log.

use crate::lnd::error::{Error, Result};
use debal_text::printable;

pub(crate) const MAX_ALIAS_CHARS: usize = 64;

/// Parses the fields of one method's response, and names that method in its errors.
#[derive(Clone, Copy)]
pub(crate) struct ResponseParser(pub(crate) &'static str);

impl ResponseParser {
    pub(crate) fn invalid(self, what: impl Into<String>) -> Error {
        Error::Protocol { method: self.0, what: what.into() }
    }

    /// An amount or count that lnd declares signed and never makes negative.
    pub(crate) fn unsigned(self, value: i64, what: &str) -> Result<u64> {
        u64::try_from(value).map_err(|_| self.invalid(format!("negative {what}")))
    }

    /// Parses a field with [`std::str::FromStr`]. `what` names the field in the error.
    pub(crate) fn parsed<T: std::str::FromStr>(self, value: &str, what: &str) -> Result<T> {
        value
            .parse()
            .map_err(|_| self.invalid(format!("{:?} is not a valid {what}", printable(value, 80))))
    }
}

/// Sanitises a node's alias; `None` if it is empty.
pub(crate) fn non_empty_alias(value: &str) -> Option<String> {
    Some(printable(value, MAX_ALIAS_CHARS)).filter(|value| !value.is_empty())
}

/// Reads exactly `N` bytes of hex.
pub(crate) fn read_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_cut_and_cannot_drive_a_terminal() {
        assert_eq!(printable("a\u{1b}[31mb\nc\u{202e}d", 99), "a[31mbcd");
        assert_eq!(printable("ééé", 2), "éé");
    }

    #[test]
    fn hex_is_exact() {
        assert_eq!(read_hex::<2>("0aFf"), Some([10, 255]));
        assert_eq!(read_hex::<2>("0aF"), None);
        assert_eq!(read_hex::<2>("+aFf"), None);
        assert_eq!(read_hex::<1>("é"), None);
    }
}
