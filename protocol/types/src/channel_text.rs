//! Serialises channel ids as `800000x1x0`, for `#[serde(with = "channel_text")]`.
//!
//! Reports use this form, because JavaScript in a browser would round an id that is written as a
//! 64-bit number.

use std::collections::BTreeMap;

use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ids::{ChannelId, ChannelIdError};

/// A channel id, or a collection of them.
pub trait ChannelIds: Sized {
    /// The type with a string in place of each id.
    type Text: Serialize + DeserializeOwned;

    /// Prints each id.
    fn to_text(&self) -> Self::Text;

    /// Parses each id.
    ///
    /// # Errors
    /// A string is no channel id.
    fn from_text(text: Self::Text) -> Result<Self, ChannelIdError>;
}

/// Writes the ids as text.
///
/// # Errors
/// The serializer fails.
pub fn serialize<T: ChannelIds, S: Serializer>(ids: &T, serializer: S) -> Result<S::Ok, S::Error> {
    ids.to_text().serialize(serializer)
}

/// Reads the ids from text.
///
/// # Errors
/// A value is no string, or no channel id.
pub fn deserialize<'de, T: ChannelIds, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::from_text(T::Text::deserialize(from)?).map_err(de::Error::custom)
}

impl ChannelIds for ChannelId {
    type Text = String;

    fn to_text(&self) -> String {
        self.to_string()
    }

    fn from_text(text: String) -> Result<Self, ChannelIdError> {
        text.parse()
    }
}

impl ChannelIds for Option<ChannelId> {
    type Text = Option<String>;

    fn to_text(&self) -> Self::Text {
        self.map(|id| id.to_string())
    }

    fn from_text(text: Self::Text) -> Result<Self, ChannelIdError> {
        text.map(|id| id.parse()).transpose()
    }
}

impl ChannelIds for Vec<ChannelId> {
    type Text = Vec<String>;

    fn to_text(&self) -> Self::Text {
        self.iter().map(ChannelId::to_string).collect()
    }

    fn from_text(text: Self::Text) -> Result<Self, ChannelIdError> {
        text.iter().map(|id| id.parse()).collect()
    }
}

impl<V: Clone + Serialize + DeserializeOwned> ChannelIds for BTreeMap<ChannelId, V> {
    type Text = BTreeMap<String, V>;

    fn to_text(&self) -> Self::Text {
        self.iter().map(|(id, value)| (id.to_string(), value.clone())).collect()
    }

    fn from_text(text: Self::Text) -> Result<Self, ChannelIdError> {
        text.into_iter().map(|(id, value)| Ok((id.parse()?, value))).collect()
    }
}
