//! Parses the values that the operator has written, and records the place of each.
//!
//! Only a value's type and range are checked here. [`super::AgentConfig`] gives it a meaning.

use super::table::{self, KNOBS, Kind, Knob};
use super::value;
use super::variables::{self, WhenEmpty};
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

pub(crate) const FILE_MAX_BYTES: u64 = 1024 * 1024;

/// The origin of a value, for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A position in the file.
    File {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The column in characters, from 1.
        column: usize,
    },
    /// An environment variable.
    Environment(String),
    /// A `--set` flag.
    Flag,
    /// The key's default.
    Default,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line, column } => write!(f, "{}:{line}:{column}", path.display()),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::Flag => f.write_str("flag --set"),
            Self::Default => f.write_str("default"),
        }
    }
}

/// A value of the right kind and within its range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A text or a path.
    Text(String),
    /// A list of texts.
    List(Vec<String>),
    /// A boolean.
    Switch(bool),
    /// A whole number.
    Whole(u64),
    /// A share, in millionths.
    Share(u32),
}

/// An invalid configuration. Every message names the place of the error.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("{path}: {source}; `debal init` writes one")]
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The file is not valid TOML.
    #[error("{place}: {message}")]
    Syntax {
        /// The position of the error.
        place: Place,
        /// The parser's message.
        message: String,
    },
    /// The key is unknown.
    #[error("{place}: unknown key {key}{}", suggestion(*.nearest))]
    Unknown {
        /// The key's place.
        place: Place,
        /// The key.
        key: String,
        /// The nearest valid name.
        nearest: Option<&'static str>,
    },
    /// The value is of another kind or out of range.
    #[error("{place}: {key} must be {expected}, found {found}")]
    Value {
        /// The value's place.
        place: Place,
        /// The key.
        key: String,
        /// The expected type and range.
        expected: String,
        /// The value as it was written.
        found: String,
    },
    /// Some values contradict each other, or a file that they name is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl ConfigError {
    pub(crate) fn invalid(error: impl fmt::Display) -> Self {
        Self::Invalid(error.to_string())
    }
}

fn suggestion(nearest: Option<&str>) -> String {
    nearest.map_or_else(
        || "; see docs/configuration.md for all keys".to_owned(),
        |name| format!("; did you mean {name}?"),
    )
}

/// Values with their places, by key.
pub(crate) type Values = BTreeMap<&'static str, (Value, Place)>;

/// Reads the node-wide values of a file.
pub(crate) fn from_file(path: &Path) -> Result<Values, ConfigError> {
    from_text(path, &read(path)?)
}

pub(super) fn read(path: &Path) -> Result<String, ConfigError> {
    // A missing file has its own error, which suggests `debal init`.
    std::fs::metadata(path).map_err(|source| ConfigError::Io { path: path.to_owned(), source })?;
    let text = debal_text::read(path, FILE_MAX_BYTES);
    text.map_err(|error| ConfigError::Invalid(format!("{}: {error}", path.display())))
}

/// Parses the node-wide values of a file's text. `path` is only used in errors.
pub(crate) fn from_text(path: &Path, text: &str) -> Result<Values, ConfigError> {
    let reader = FileParser::new(path, text);
    let mut values = Values::new();
    reader.table(&reader.parse()?, "", &mut values)?;
    Ok(values)
}

/// Parses a file's text, and turns offsets in it into places.
pub(super) struct FileParser<'a> {
    pub(super) path: &'a Path,
    pub(super) text: &'a str,
    lines: debal_text::LineIndex,
}

impl<'a> FileParser<'a> {
    pub(super) fn new(path: &'a Path, text: &'a str) -> Self {
        Self { path, text, lines: debal_text::LineIndex::new(text) }
    }

    pub(super) fn parse(&self) -> Result<DeTable<'a>, ConfigError> {
        let text = self.text;
        DeTable::parse(text).map(Spanned::into_inner).map_err(|error| {
            let start = error.span().map_or(0, |span| span.start);
            let before = text.get(..start).unwrap_or(text);
            let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
            let line = text.get(line_start..).and_then(|rest| rest.lines().next());

            // If the line has a character that only looks like ASCII, pointing it out helps more
            // than the parser's message.
            let lookalike = debal_text::find_lookalike(line.unwrap_or_default());
            let message = lookalike.unwrap_or_else(|| error.message().to_owned());
            ConfigError::Syntax { place: self.place(start), message }
        })
    }

    pub(super) fn place(&self, offset: usize) -> Place {
        let before = self.text.get(self.lines.line_start(offset)..offset).unwrap_or_default();
        let column = before.chars().count() + 1;
        Place::File { path: self.path.to_owned(), line: self.lines.line(offset), column }
    }

    /// Adds the values of a table and its subtables to `values`. `prefix` is empty at the top
    /// level, and otherwise the name of the table followed by a dot.
    fn table(
        &self,
        table: &DeTable<'_>,
        prefix: &str,
        values: &mut Values,
    ) -> Result<(), ConfigError> {
        for (name, value) in table {
            let key = format!("{prefix}{}", name.get_ref());
            let place = self.place(name.span().start);
            match (table::find(&key), value.get_ref()) {
                (Some(knob), _) => {
                    let place = self.place(value.span().start);
                    values.insert(knob.key, (self.value(knob, value)?, place));
                }
                // `notifications`, `rings` and `channels` read these tables.
                (None, DeValue::Table(_)) if key == "tell" => {}
                (None, _) if prefix == "group." && key == super::rings::TABLE => {}
                (None, _) if super::channels::TABLES.contains(&key.as_str()) => {}
                (None, DeValue::Table(inner)) if is_table(&key) => {
                    self.table(inner, &format!("{key}."), values)?;
                }
                (None, _) if super::retired::is_retired(&key) => {}
                (None, _) => {
                    let nearest = table::nearest(&key);
                    let key = debal_text::printable(&key, table::KEY_MAX_CHARS);
                    return Err(ConfigError::Unknown { place, key, nearest });
                }
            }
        }
        Ok(())
    }

    /// Converts a TOML value, and checks it against the knob's kind and range.
    pub(super) fn value(
        &self,
        knob: &Knob,
        value: &Spanned<DeValue<'_>>,
    ) -> Result<Value, ConfigError> {
        let place = || self.place(value.span().start);
        let wrong = |found: String| wrong(knob, place(), found);
        match (knob.kind, value.get_ref()) {
            (_, DeValue::String(text)) => value::parse(knob, text, place()),
            (Kind::Switch, DeValue::Integer(number)) => {
                value::parse(knob, number.as_str(), place())
            }
            (Kind::Switch, DeValue::Boolean(on)) => Ok(Value::Switch(*on)),
            (Kind::List, DeValue::Array(items)) => {
                let texts = items.iter().map(|item| match item.get_ref() {
                    DeValue::String(text) => Ok(value::list(knob, text)),
                    _ => Err(wrong("a non-string element".to_owned())),
                });
                Ok(Value::List(texts.collect::<Result<Vec<_>, _>>()?.concat()))
            }
            (Kind::Whole { .. } | Kind::Share { .. }, DeValue::Integer(number))
                if number.radix() == 10 =>
            {
                checked(knob, number.as_str()).ok_or_else(|| wrong(number.to_string()))
            }
            (Kind::Share { .. }, DeValue::Float(number)) => {
                checked(knob, number.as_str()).ok_or_else(|| wrong(number.to_string()))
            }
            (_, other) => Err(wrong(kind_of(other).to_owned())),
        }
    }
}

/// Whether `key` names a table that contains known keys.
fn is_table(key: &str) -> bool {
    KNOBS.iter().any(|knob| knob.key.strip_prefix(key).is_some_and(|rest| rest.starts_with('.')))
}

fn kind_of(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "a whole number",
        DeValue::Float(_) => "a decimal",
        DeValue::Boolean(_) => "a boolean",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a table",
    }
}

/// The error for a value of the wrong kind or out of range.
pub(super) fn wrong(knob: &Knob, place: Place, found: String) -> ConfigError {
    let unit = if knob.unit.is_empty() { String::new() } else { format!(" {}", knob.unit) };
    let expected = format!("{}{unit}", knob.kind.range());
    ConfigError::Value { place, key: knob.key.to_owned(), expected, found }
}

/// Parses a number of the knob's kind. Returns `None` if it is invalid or out of range.
pub(super) fn checked(knob: &Knob, text: &str) -> Option<Value> {
    match knob.kind {
        Kind::Whole { min, max } => {
            let number = text.parse().ok()?;
            (min..=max).contains(&number).then_some(Value::Whole(number))
        }
        Kind::Share { min_ppm, max_ppm } => {
            let ppm = rounded_share_ppm(text)?;
            (min_ppm..=max_ppm).contains(&ppm).then_some(Value::Share(ppm))
        }
        _ => None,
    }
}

/// Parses a share and rounds it to millionths, because scripts write all the digits of a float.
fn rounded_share_ppm(text: &str) -> Option<u32> {
    // Six places after the point are kept, and the next one decides the rounding.
    let end = text.find('.').map_or(text.len(), |point| text.len().min(point + 7));
    let (kept, excess) = text.split_at_checked(end)?;
    if !excess.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let rounds_up = excess.bytes().next().is_some_and(|digit| digit >= b'5');
    share_ppm(kept)?.checked_add(rounds_up.into())
}

/// Parses a decimal with at most six places as millionths, exactly.
pub(crate) fn share_ppm(text: &str) -> Option<u32> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if fraction.len() > 6 || !digits(whole) || !digits(fraction) || text.len() > 12 {
        return None;
    }
    let whole: u32 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let fraction: u32 = format!("{fraction:0<6}").parse().ok()?;
    whole.checked_mul(1_000_000)?.checked_add(fraction)
}

/// Reads a value from a flag or an environment variable.
pub(crate) fn from_flag(
    key: &str,
    text: &str,
    place: Place,
) -> Result<(&'static str, Value), ConfigError> {
    let Some(knob) = table::find(key) else {
        let nearest = table::nearest(key);
        return Err(ConfigError::Unknown { place, key: key.to_owned(), nearest });
    };
    Ok((knob.key, value::parse(knob, text, place)?))
}

/// Reads all `DEBAL_...` variables that name a key. An empty variable is ignored if clearing its
/// key could lift a limit.
pub(crate) fn from_environment(
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<Values, ConfigError> {
    let names: BTreeMap<String, &Knob> = KNOBS.iter().map(|knob| (knob.variable(), knob)).collect();
    let mut values = Values::new();
    for (name, text) in variables {
        let Some(knob) = names.get(&name) else { continue };
        let text = if variables::is_empty(knob, &text) { "" } else { &text };
        if text.is_empty() && WhenEmpty::of(knob) == WhenEmpty::Ignored {
            continue;
        }

        let place = Place::Environment(name);
        values.insert(knob.key, (value::parse(knob, text, place.clone())?, place));
    }
    Ok(values)
}
