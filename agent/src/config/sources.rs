//! The sources of the configuration's values: the file, the environment and the flags.

use super::raw::{self, ConfigError, Place, Value, Values};
use super::reader::defaults;
use super::table::{KNOBS, Knob};
use super::variables::{self, IgnoredSetting};
use super::{MEMBERS, RingName, retired, rings};
use std::path::PathBuf;

/// The sources of the configuration. Each field overrides the one before it.
///
/// Its `Debug` form shows no values, because variables and flags can hold any secret.
#[derive(Clone, Default)]
pub struct Sources {
    /// The file, if there is one.
    pub file: Option<PathBuf>,
    /// Environment variables.
    pub environment: Vec<(String, String)>,
    /// `KEY=VALUE` flags.
    pub flags: Vec<String>,
}

impl std::fmt::Debug for Sources {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sources").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Sources {
    /// A file, with this process's environment on top.
    pub(crate) fn with_environment(file: Option<PathBuf>) -> Self {
        Self { file, environment: std::env::vars().collect(), flags: Vec::new() }
    }

    /// The values that the operator has set, each from the source with the highest precedence.
    pub(crate) fn written(&self) -> Result<Values, ConfigError> {
        let mut file = self.file.as_deref().map(raw::from_file).transpose()?.unwrap_or_default();
        let mut values = file.clone();
        values.extend(raw::from_environment(self.environment.clone())?);

        for flag in &self.flags {
            let (key, text) = flag.split_once('=').ok_or_else(|| {
                let flag = debal_lightning::lnd::redacted(flag);
                ConfigError::Invalid(format!("flag --set {flag}: write it as KEY=VALUE"))
            })?;
            let is_named_ring = key != MEMBERS && RingName::of_key(key).is_some();
            if is_named_ring || retired::is_retired(key) || super::channels::split(key).is_some() {
                continue;
            }
            let (key, value) = raw::from_flag(key, text, Place::Flag)?;
            values.insert(key, (value, Place::Flag));
        }

        // An empty variable normally clears the file's value. The file's value is restored if
        // clearing it would make the agent use another macaroon, which could be the admin macaroon.
        let is_emptied = |key: &str| match values.get(key) {
            Some((Value::Text(text), Place::Environment(_))) => text.is_empty(),
            _ => false,
        };
        file.retain(|key, (value, _)| {
            is_emptied(key) && variables::loses_macaroon(key, value, &values)
        });
        values.extend(file);
        Ok(values)
    }

    /// The variables and keys that the operator may wrongly believe to be in force.
    pub(crate) fn ignored_settings(&self) -> Vec<IgnoredSetting> {
        // An invalid configuration is ignored here, because the caller reports it. The unknown
        // variables are still listed, since one of them may be the cause.
        let values = super::Reader::of(self).map(|read| read.values).unwrap_or_default();
        // If a key has a variable, but its value still comes from the file or the default, the
        // variable was empty and has been ignored.
        let keeps_value = |knob: &Knob| match values.get(knob.key) {
            Some((Value::List(items), _)) if items.is_empty() => false,
            found => matches!(found, Some((_, Place::File { .. } | Place::Default))),
        };

        let ignored = |(name, text): &(String, String)| {
            if let Some(Ok(ring)) = RingName::of_variable(name) {
                let is_empty = variables::is_empty(&rings::KNOB, text);
                return is_empty
                    .then(|| IgnoredSetting::Empty { name: name.clone(), key: ring.key() });
            }
            let Some(knob) = KNOBS.iter().find(|knob| knob.variable() == *name) else {
                return IgnoredSetting::unknown(name, text);
            };

            keeps_value(knob)
                .then(|| IgnoredSetting::Empty { name: name.clone(), key: knob.key.to_owned() })
        };

        let names = retired::written(self);
        let retired = (!names.is_empty()).then_some(IgnoredSetting::Retired { names });
        self.environment.iter().filter_map(ignored).chain(retired).collect()
    }

    /// The addresses advertised to a group's members, if the operator has set them.
    pub(crate) fn announced(&self) -> Result<Vec<String>, ConfigError> {
        Ok(match self.written()?.remove("announce") {
            Some((Value::List(addresses), _)) => addresses,
            _ => Vec::new(),
        })
    }

    /// Lists the values that differ from their defaults, one on each line with its place. Secrets
    /// are redacted.
    pub(crate) fn changes(&self) -> Result<String, ConfigError> {
        let defaults = defaults()?;
        let mut written = self.written()?;
        written
            .retain(|key, (value, _)| defaults.get(key).is_none_or(|default| default.0 != *value));

        let line = |(key, (value, place)): (String, (Value, Place))| {
            let value = match value {
                _ if key.ends_with("password") => "(not shown)".to_owned(),
                Value::Text(text) => format!("{:?}", debal_lightning::lnd::redacted(&text)),
                Value::List(texts) => format!("{texts:?}"),
                Value::Switch(on) => on.to_string(),
                Value::Whole(number) => number.to_string(),
                Value::Share(ppm) => super::table::share_text(ppm),
            };
            debal_text::wrapped(&format!("{key} = {value} ({place})"), 2)
        };

        let per_channel =
            super::channels::written(self)?.into_iter().flat_map(|(subject, values)| {
                values.into_iter().map(move |(key, value)| (format!("{subject}.{key}"), value))
            });
        let written = written.into_iter().map(|(key, value)| (key.to_owned(), value));
        let ineffective = self.ineffective()?.into_iter().filter(|setting| setting.is_set);
        let notes = ineffective.map(|setting| debal_text::wrapped(&format!("Note: {setting}"), 2));
        let lists = rings::by_key(rings::written(self)?);
        Ok(written.chain(lists).chain(per_channel).map(line).chain(notes).collect())
    }
}
