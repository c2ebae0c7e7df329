//! Parses amounts, short channel ids and node keys in Core Lightning's notation.
//!
//! An amount that does not fit a `u64` is an error, and is never rounded.

use debal_types::ChannelId;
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

/// Reads an [`Msat`] as its number, for `#[serde(deserialize_with)]`.
pub(crate) fn msat<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Msat::deserialize(deserializer).map(|msat| msat.0)
}

/// Parses a short channel id of the form `BLOCKxTRANSACTIONxOUTPUT`.
pub(crate) fn parse_channel_id(text: &str) -> Option<u64> {
    // `ChannelId` also accepts lnd's spellings, which the test for `x` excludes.
    text.parse().ok().filter(|_| text.contains('x')).map(|ChannelId(id)| id)
}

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
        assert_eq!(ChannelId(number).to_string(), "800000x101x1");
        for wrong in ["", "1x2", "1x2x3x4", "16777216x1x1", "1x1x65536", "-1x1x1", "axbxc"] {
            assert_eq!(parse_channel_id(wrong), None, "{wrong}");
        }
    }
}
