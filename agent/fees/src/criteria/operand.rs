//! Parses the values of criteria: numbers, flags, times, and lists of channels and peers.
//!
//! An invalid value is an error with its position. A likely correction is suggested, but never
//! used.

use std::collections::HashSet;
use std::sync::Arc;
use unicode_normalization::UnicodeNormalization;

use super::list::{Files, file_name, list_entries, names};
use crate::fault::{Fault, Place};
use crate::ini::Entry;
use crate::limits::LIST_FILE_MAX_BYTES;
use crate::names::nearest;
use crate::number::{self, Expected, strip};
use crate::scid;

/// The type of a criterion's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// An integer.
    Integer,
    /// A fraction.
    Float,
    /// true, yes, on, 1, false, no, off or 0.
    Flag,
    /// A duration.
    Seconds,
    /// An amount.
    Msat,
    /// Channel ids, or files of them.
    ChannelIds,
    /// Keys, or files of them.
    NodeIds,
    /// Node aliases, or files of them.
    Texts,
    /// inactive, low, medium, high.
    Levels,
    /// `HH:MM-HH:MM`, UTC.
    Clock,
    /// mon to sun.
    Days,
}

impl Kind {
    fn expected(self) -> &'static str {
        match self {
            Kind::Integer => "an integer",
            Kind::Float => "a number",
            Kind::Flag => "true or false",
            Kind::Seconds => "seconds, or a number with s, m, h or d",
            Kind::Msat => "msat, or a number with k, m, g and sat",
            Kind::ChannelIds => "channel ids: a number, BxTxO or B:T:O",
            Kind::NodeIds => "node keys",
            Kind::Texts => "names",
            Kind::Levels => "inactive, low, medium or high",
            Kind::Clock => "HH:MM-HH:MM",
            Kind::Days => "mon, tue, wed, thu, fri, sat or sun",
        }
    }
}

/// A channel's forwarded volume relative to its capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    /// No forwards.
    Inactive,
    /// Up to a hundredth of the capacity.
    Low,
    /// Up to a tenth.
    Medium,
    /// More than a tenth.
    High,
}

impl Level {
    /// The level's name in a rule file.
    pub fn name(self) -> &'static str {
        match self {
            Level::Inactive => "inactive",
            Level::Low => "low",
            Level::Medium => "medium",
            Level::High => "high",
        }
    }

    fn of(name: &str) -> Option<Level> {
        [Level::Inactive, Level::Low, Level::Medium, Level::High]
            .into_iter()
            .find(|level| level.name() == name)
    }
}

/// A criterion's parsed value.
#[derive(Debug, Clone)]
pub(crate) enum Operand {
    /// An integer, also seconds and amounts.
    Integer(i128),
    /// A fraction.
    Float(f64),
    /// A flag.
    Flag(bool),
    /// Channel ids, and whether a list file had invalid entries.
    ChannelIds(Arc<HashSet<u64>>, bool),
    /// Node keys or aliases, and whether a list file had invalid entries.
    Texts(Arc<HashSet<String>>, bool),
    /// Levels.
    Levels(Vec<Level>),
    /// The start and the exclusive end, in minutes of the day. The range may wrap around midnight.
    Clock(u32, u32),
    /// Days of the week, Monday is 0.
    Days(Vec<i64>),
}

impl Operand {
    /// Parses a value of the given type, and loads the list files that it names.
    pub fn read(
        kind: Kind,
        text: &str,
        entry: &Entry,
        files: &mut Files<'_>,
    ) -> Result<Operand, Fault> {
        let place = &entry.value_place;
        let read = match kind {
            Kind::Integer => number::integer(text).map(Operand::Integer),
            Kind::Float => number::float(text).map(Operand::Float),
            Kind::Flag => number::flag(text).map(Operand::Flag),
            Kind::Seconds => number::seconds(text).map(Operand::Integer),
            Kind::Msat => number::msat(text).map(Operand::Integer),
            Kind::ChannelIds | Kind::NodeIds => return shared_list(kind, text, place, files),
            Kind::Texts => return aliases(text, entry, files),
            Kind::Levels => items(text).map(Level::of).collect::<Option<_>>().map(Operand::Levels),
            Kind::Clock => time_range(text),
            Kind::Days => items(text).map(day).collect::<Option<_>>().map(Operand::Days),
        };

        read.ok_or_else(|| {
            let near = match kind {
                Kind::Integer if entry.key.ends_with("_ppm") => {
                    number::suggest(text, Expected::Ppm)
                }
                Kind::Integer => number::suggest(text, Expected::Integer),
                Kind::Float => number::suggest(text, Expected::Decimal),
                Kind::Levels => nearest(text, ["inactive", "low", "medium", "high"]),
                _ => None,
            };
            let message =
                format!("'{text}' is not a valid value for {}: {}", entry.key, kind.expected());
            Fault::new(place, message).near(near)
        })
    }
}

/// The entries of an inline list.
pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(number::strip)
}

fn list_file(name: &str, place: &Place, files: &mut Files<'_>) -> Result<String, Fault> {
    let text = files.get(name, LIST_FILE_MAX_BYTES);
    let text = text.map_err(|reason| Fault::new(place, format!("list file {name}: {reason}")))?;
    Ok(text.as_ref().to_owned())
}

/// Reads a list once, however many sections name it.
fn shared_list(
    kind: Kind,
    text: &str,
    place: &Place,
    files: &mut Files<'_>,
) -> Result<Operand, Fault> {
    let key = (kind, text.to_owned());
    if let Some(list) = files.lists.get(&key) {
        return Ok(list.clone());
    }

    let read = if kind == Kind::ChannelIds { channel_ids } else { node_ids };
    let list = read(text, place, files)?;
    files.lists.insert(key, list.clone());
    Ok(list)
}

fn channel_ids(text: &str, place: &Place, files: &mut Files<'_>) -> Result<Operand, Fault> {
    let mut ids = HashSet::new();
    let mut ignored = false;
    let mut add = |id: i128| {
        if let Ok(id) = u64::try_from(id) {
            ids.insert(id);
        }
    };

    for item in items(text) {
        if let Some(name) = file_name(item) {
            for (line, entry) in list_entries(&list_file(&name, place, files)?) {
                match scid::parse(entry) {
                    Some(id) => add(id),
                    None => {
                        ignored = true;
                        files.ignore_entry(&name, line, &explain_invalid_channel_id(entry));
                    }
                }
            }
        } else if let Some(id) = scid::parse(item) {
            add(id);
        } else if item.is_empty() {
            let message = "empty entry; check for an extra comma";
            return Err(Fault::new(place, message));
        } else {
            let expected = Kind::ChannelIds.expected();
            return Err(Fault::new(
                place,
                format!("{}: {expected}", explain_invalid_channel_id(item)),
            ));
        }
    }
    Ok(Operand::ChannelIds(ids.into(), ignored))
}

/// Whether an entry of a list file is a key: 66 characters, lower case.
pub(crate) fn is_key(text: &str) -> bool {
    text.len() == 66 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'z'))
}

fn node_ids(text: &str, place: &Place, files: &mut Files<'_>) -> Result<Operand, Fault> {
    let mut keys = HashSet::new();
    let mut ignored = false;
    for item in items(text) {
        if let Some(name) = file_name(item) {
            for (line, entry) in list_entries(&list_file(&name, place, files)?) {
                if is_key(entry) {
                    keys.insert(entry.to_owned());
                } else {
                    ignored = true;
                    files.ignore_entry(&name, line, &explain_invalid_key(entry));
                }
            }
        } else {
            keys.insert(item.to_owned());
        }
    }
    Ok(Operand::Texts(keys.into(), ignored))
}

/// Parses a list of aliases, each quoted if it contains a comma or a comment character, or files
/// with one alias per line. The whole value also counts as one alias, with and without its comment.
fn aliases(text: &str, entry: &Entry, files: &mut Files<'_>) -> Result<Operand, Fault> {
    let mut accepted: HashSet<String> = HashSet::new();
    accepted.extend([strip(text).to_owned(), strip(&entry.value_with_comments()).to_owned()]);
    for item in quoted_items(text) {
        match file_name(&item) {
            Some(name) => {
                let text = list_file(&name, &entry.value_place, files)?;
                accepted.extend(names(&text).map(str::to_owned));
            }
            None => {
                accepted.insert(item);
            }
        }
    }

    // An editor may save an accent as one character or as two, and so may a node.
    let forms = accepted.iter().flat_map(|name| [name.nfc().collect(), name.nfd().collect()]);
    let forms: Vec<String> = forms.collect();
    accepted.extend(forms);
    Ok(Operand::Texts(accepted.into(), false))
}

/// The entries of an inline list that may be quoted. Quotes protect commas, and are removed.
pub(crate) fn quoted_items(text: &str) -> Vec<String> {
    let mut items = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches(number::is_space);
        let quoted = rest.strip_prefix('"').and_then(|inner| {
            let (name, after) = inner.split_once('"')?;
            let after = after.trim_start_matches(number::is_space);
            (after.is_empty() || after.starts_with(',')).then_some((name, after))
        });
        let (item, after) = match quoted {
            Some((name, after)) => (name, after),
            None => rest.split_at(rest.find(',').unwrap_or(rest.len())),
        };
        // White space within quotes is part of the name.
        items.push(if quoted.is_some() { item } else { strip(item) }.to_owned());
        match after.strip_prefix(',') {
            Some(next) => rest = next,
            None => return items,
        }
    }
}

/// Explains why an entry is not a node key.
pub(crate) fn explain_invalid_key(entry: &str) -> String {
    let bare = entry.trim_start_matches(['"', '\'', '<', '(']);
    let end = bare.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(bare.len());
    let (key, after) = bare.split_at(end);
    if is_key(&key.to_lowercase()) {
        let key: String = key.chars().take(8).collect();
        let after: String = strip(after).chars().take(40).collect();
        return if bare.len() < entry.len() {
            format!("the key {key}... is in quotes or brackets; remove them")
        } else if after.starts_with('@') {
            format!("the key {key}... is followed by an address; remove '{after}'")
        } else if after.is_empty() {
            format!("the key {key}... has capital letters; use lower case")
        } else {
            format!("the key {key}... is followed by '{after}'; start a comment with #")
        };
    }

    let shown: String = entry.chars().take(70).collect();
    let length = entry.chars().count();
    if length > 30 && entry.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return format!("'{shown}' is not a public key: it has {length} characters, a key has 66");
    }
    format!("'{shown}' is not a public key; for aliases use node.alias")
}

/// Explains why an entry is not a channel id.
pub(crate) fn explain_invalid_channel_id(entry: &str) -> String {
    let shown: String = entry.chars().take(70).collect();
    let first = entry.split(number::is_space).next().unwrap_or_default();
    if first.len() < entry.len() && scid::parse(first).is_some() {
        return format!("'{shown}' has text after the channel id; start a comment with #");
    }
    if number::float(entry).is_some() && entry.contains(['e', 'E']) {
        return format!("'{shown}' is not a channel id: a spreadsheet has rounded it");
    }
    format!("'{shown}' is not a channel id")
}

fn time_range(text: &str) -> Option<Operand> {
    let (from, to) = text.split_once('-')?;
    let minutes = |text: &str| {
        let (hours, minutes) = number::strip(text).split_once(':')?;
        let hours: u32 = hours.parse().ok()?;
        let minutes: u32 = minutes.parse().ok()?;
        (hours <= 24 && minutes < 60).then_some(hours * 60 + minutes)
    };
    Some(Operand::Clock(minutes(from)?, minutes(to)?))
}

fn day(text: &str) -> Option<i64> {
    let days = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
    let text = text.to_lowercase();
    let index = days.iter().position(|day| text == *day)?;
    i64::try_from(index).ok()
}

/// The name of a weekday, where Monday is 0.
pub(crate) fn day_name(day: i64) -> &'static str {
    match day {
        0 => "mon",
        1 => "tue",
        2 => "wed",
        3 => "thu",
        4 => "fri",
        5 => "sat",
        _ => "sun",
    }
}
