//! Credentials as text: hex, base64 and lndconnect URIs.

use crate::lnd::error::Error;
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use std::borrow::Cow;
use zeroize::Zeroizing;

/// The first bytes of every macaroon that lnd bakes, in hex and in base64.
const MACAROON_STARTS: [&str; 3] = ["0201036c6e64", "0201036C6E64", "AgEDbG5k"];
/// The first bytes of DER and of PEM, in hex and in base64.
const CERTIFICATE_STARTS: [&str; 5] = ["3082", "MII", "2d2d2d2d2d", "2D2D2D2D2D", "LS0tLS"];
/// The maximum length of a file name. Every encoded certificate is longer, which tells the two
/// apart.
const FILE_NAME_MAX: usize = 255;
const LNDCONNECT: &str = "lndconnect://";
const HIDDEN: &str = "(not shown)";

/// An address or path as it may be printed: without the query of a URI, and without a macaroon
/// or certificate that was given in its place. PEM text may include a private key.
pub fn redacted(text: &str) -> Cow<'_, str> {
    if is_certificate(text) {
        return Cow::Borrowed(HIDDEN);
    }

    let query = text.find('?').filter(|_| text.contains('=')).map(|at| at + 1);
    let macaroons = MACAROON_STARTS.iter().filter_map(|start| text.find(start));
    match macaroons.chain(query).min().and_then(|at| text.get(..at)) {
        Some(shown) => Cow::Owned(format!("{shown}{HIDDEN}")),
        None => Cow::Borrowed(text),
    }
}

pub(crate) fn is_macaroon(text: &str) -> bool {
    MACAROON_STARTS.iter().any(|start| text.trim_start().starts_with(start))
}

pub(crate) fn is_certificate(text: &str) -> bool {
    let is_encoded = CERTIFICATE_STARTS.iter().any(|start| text.trim_start().starts_with(start));
    text.contains("-----BEGIN ") || (is_encoded && text.len() > FILE_NAME_MAX)
}

/// The bytes of a text in hex or in either alphabet of base64. Line breaks and padding are ignored.
pub(crate) fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    // Reserve the full size, because reallocation would leave copies of the secret in memory.
    let mut digits = Zeroizing::new(Vec::with_capacity(text.len()));
    for byte in text.iter().filter(|byte| !byte.is_ascii_whitespace() && **byte != b'=') {
        // Convert URL-safe base64 to the standard alphabet.
        digits.push(match byte {
            b'-' => b'+',
            b'_' => b'/',
            other => *other,
        });
    }
    hex::decode(&*digits).ok().or_else(|| BASE64_STANDARD_NO_PAD.decode(&*digits).ok())
}

/// The parts of `lndconnect://HOST:PORT?cert=...&macaroon=...`.
pub(crate) struct ConnectUri<'a> {
    pub(crate) address: &'a str,
    query: &'a str,
}

impl<'a> ConnectUri<'a> {
    /// `None` for any other text.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let (scheme, rest) = text.trim().split_at_checked(LNDCONNECT.len())?;
        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
        scheme.eq_ignore_ascii_case(LNDCONNECT).then_some(Self { address, query })
    }

    /// The decoded value of a parameter, if the URI has one.
    pub(crate) fn parameter(&self, name: &str) -> Result<Option<Vec<u8>>, Error> {
        let mut pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        let Some((_, value)) = pairs.find(|(key, value)| *key == name && !value.is_empty()) else {
            return Ok(None);
        };
        // Some generators pad the value, and escape the padding.
        let value = value.trim_end_matches("%3D").trim_end_matches("%3d");
        let invalid = || Error::Invalid(format!("the lndconnect URI has an invalid {name}"));
        decode(value.as_bytes()).map(Some).ok_or_else(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_encoding_gives_the_same_bytes() {
        for text in ["02fbff", "02FB\r\nFF\n", "\u{feff}02fbff", "Avv/", "Avv_\n"] {
            assert_eq!(decode(text.as_bytes()), Some(vec![2, 0xfb, 0xff]), "{text}");
        }
        assert_eq!(decode(b"Avs="), Some(vec![2, 0xfb]));
        assert_eq!(decode(b"\x02\x01\x03lnd"), None);
    }

    #[test]
    fn only_secrets_are_redacted() {
        assert_eq!(redacted("lndconnect://a:1?macaroon=xyz"), "lndconnect://a:1?(not shown)");
        assert_eq!(redacted("/data/0201036c6e6402f8"), "/data/(not shown)");
        assert_eq!(redacted("AgEDbG5kAvgB/x"), "(not shown)");
        assert_eq!(redacted("/lnd/admin.macaroon"), "/lnd/admin.macaroon");
    }
}
