//! A channel id in a report.

use debal_types::ChannelId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// A short channel id that is serialised as `800000x1x0`. A browser would round the number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scid(pub u64);

impl fmt::Display for Scid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ChannelId(self.0).fmt(f)
    }
}

impl Serialize for Scid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Scid {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize(deserializer).map(|id| Self(id.0))
    }
}

/// The same form for a field that the library shows as a [`ChannelId`].
pub(super) fn serialize<S: Serializer>(id: &ChannelId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<ChannelId, D::Error> {
    String::deserialize(from)?.parse().map_err(de::Error::custom)
}

/// The same for a list of them.
pub(super) mod list {
    use super::{ChannelId, Deserialize, Deserializer, Scid, Serializer};

    pub fn serialize<S: Serializer>(ids: &[ChannelId], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(ids.iter().map(|id| Scid(id.0)))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<ChannelId>, D::Error> {
        Ok(Vec::<Scid>::deserialize(from)?.into_iter().map(|id| ChannelId(id.0)).collect())
    }
}
