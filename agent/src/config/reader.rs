//! Typed access to configuration values, after the defaults and all sources have been merged.

use super::Sources;
use super::raw::{self, ConfigError, Place, Value, Values};
use super::table::KNOBS;
use debal_types::Msat;
use std::path::{Path, PathBuf};

/// The default of every key that has one.
pub(crate) fn defaults() -> Result<Values, ConfigError> {
    let mut text = String::new();
    let mut table = "";
    for knob in KNOBS.iter().filter(|knob| !knob.default.is_empty()) {
        let (key_table, name) = knob.key.split_once('.').unwrap_or(("", knob.key));
        if key_table != table {
            text.push_str(&format!("[{key_table}]\n"));
            table = key_table;
        }
        text.push_str(&format!("{name} = {}\n", knob.default));
    }
    let values = raw::from_text(Path::new("defaults"), &text)?;
    Ok(values.into_iter().map(|(key, (value, _))| (key, (value, Place::Default))).collect())
}

/// The merged values. A getter returns zero, `false` or an empty text for a key without a value.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(crate) values: Values,
    /// The directory of the configuration file.
    base: PathBuf,
}

impl Reader {
    pub(crate) fn of(sources: &Sources) -> Result<Self, ConfigError> {
        let mut values = defaults()?;
        values.extend(sources.written()?);
        let base = sources.file.as_deref().and_then(Path::parent).unwrap_or(Path::new(""));
        Ok(Self { values, base: base.to_owned() })
    }

    pub(crate) fn value(&self, key: &str) -> Option<&Value> {
        self.values.get(key).map(|(value, _)| value)
    }

    pub(crate) fn text(&self, key: &str) -> String {
        match self.value(key) {
            Some(Value::Text(text)) => text.clone(),
            _ => String::new(),
        }
    }

    pub(crate) fn list(&self, key: &str) -> &[String] {
        match self.value(key) {
            Some(Value::List(texts)) => texts,
            _ => &[],
        }
    }

    /// A relative path in the file is resolved against the file's directory, and any other against
    /// the working directory.
    pub(crate) fn path(&self, key: &str) -> PathBuf {
        let written = PathBuf::from(self.text(key));
        let literal = match self.values.get(key).map(|(_, place)| place) {
            Some(Place::File { .. } | Place::Default) => self.base.join(&written),
            _ => written.clone(),
        };
        // `~` is not expanded if a path with that literal name exists, because it may hold the
        // agent's data.
        if written.starts_with("~") && !literal.exists() {
            return debal_lightning::access::expand_home(&written);
        }
        literal
    }

    /// Like [`Self::path`], but `None` if the value is empty.
    pub(crate) fn optional_path(&self, key: &str) -> Option<PathBuf> {
        (!self.text(key).is_empty()).then(|| self.path(key))
    }

    /// The keys whose values differ from those of `other`, or that only one of them sets.
    pub(crate) fn differences(&self, other: &Self) -> impl Iterator<Item = &'static str> {
        let keys = KNOBS.iter().map(|knob| knob.key);
        keys.filter(|key| {
            self.value(key) != other.value(key) || self.is_set(key) != other.is_set(key)
        })
    }

    /// Whether the operator gave a value.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.values.get(key).is_some_and(|(_, place)| !matches!(place, Place::Default))
    }

    pub(crate) fn switch(&self, key: &str) -> bool {
        matches!(self.value(key), Some(Value::Switch(true)))
    }

    pub(crate) fn whole(&self, key: &str) -> u64 {
        match self.value(key) {
            Some(Value::Whole(number)) => *number,
            _ => 0,
        }
    }

    /// A whole number, for a key whose range in `KNOBS` fits 32 bits.
    pub(crate) fn whole32(&self, key: &str) -> u32 {
        u32::try_from(self.whole(key)).unwrap_or(u32::MAX)
    }

    pub(crate) fn share(&self, key: &str) -> u32 {
        match self.value(key) {
            Some(Value::Share(ppm)) => *ppm,
            _ => 0,
        }
    }

    pub(crate) fn sat(&self, key: &str) -> Msat {
        Msat(self.whole(key).saturating_mul(1_000)).min(Msat::MAX)
    }

    /// The error for a key whose value is not `expected`.
    pub(crate) fn wrong(&self, key: &str, expected: &str) -> ConfigError {
        let place = self.values.get(key).map_or(Place::Default, |(_, place)| place.clone());
        ConfigError::Value {
            place,
            key: key.to_owned(),
            expected: expected.to_owned(),
            found: format!("{:?}", debal_lightning::lnd::redacted(&self.text(key))),
        }
    }
}
