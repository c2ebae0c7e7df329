//! Parses amounts, short channel ids and node keys in Core Lightning's notation.
//!
//! An amount that does not fit a `u64` is an error, and is never rounded.

use serde::{Deserialize, Deserializer, de};

/// An amount in msat: a whole number, or in older responses a text that ends in `msat`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Msat(pub(crate) u64);

impl<'de> Deserialize<'de> for Msat {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written<'a> {
            Number(u64),
            #[serde(borrow)]
            Text(std::borrow::Cow<'a, str>),
        }

        let text = match Written::deserialize(deserializer)? {
            Written::Number(number) => return Ok(Self(number)),
            Written::Text(text) => text,
        };
        let digits = text.strip_suffix("msat").unwrap_or(&text);
        let number = digits.parse().map_err(|_| de::Error::custom("an invalid amount"))?;
        Ok(Self(number))
    }
}

/// Parses a short channel id of the form `BLOCKxTRANSACTIONxOUTPUT`.
pub(crate) fn parse_channel_id(text: &str) -> Option<u64> {
    let mut parts = text.splitn(3, 'x').map(str::parse::<u64>);
    let mut next = |bits: u32| parts.next()?.ok().filter(|part| part >> bits == 0);
    Some((next(24)? << 40) | (next(24)? << 16) | next(16)?)
}

/// Formats a short channel id as `BLOCKxTRANSACTIONxOUTPUT`.
pub(crate) fn format_channel_id(number: u64) -> String {
    format!("{}x{}x{}", number >> 40, (number >> 16) & 0xff_ffff, number & 0xffff)
}

/// Whether a text is a node's key.
pub(crate) fn is_key(text: &str) -> bool {
    text.len() == 66 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_and_ids_are_read_as_every_version_writes_them() {
        let read = |text: &str| serde_json::from_str::<Msat>(text).map(|msat| msat.0).ok();
        assert_eq!(read("1000"), Some(1_000));
        assert_eq!(read("\"1000msat\""), Some(1_000));
        assert_eq!(read("18446744073709551615"), Some(u64::MAX));
        for wrong in ["-1", "1.5", "\"1sat\"", "\"msat\"", "18446744073709551616", "null"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
        let number = parse_channel_id("800000x101x1").unwrap();
        assert_eq!(number, (800_000 << 40) | (101 << 16) | 1);
        assert_eq!(format_channel_id(number), "800000x101x1");
        for wrong in ["", "1x2", "1x2x3x4", "16777216x1x1", "1x1x65536", "-1x1x1", "axbxc"] {
            assert_eq!(parse_channel_id(wrong), None, "{wrong}");
        }
    }
}
