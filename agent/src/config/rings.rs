//! The node's lists of members: `group.members`, and the named ones of `[group.rings]`.

pub(super) mod overlap;
pub(super) mod placement;

use super::raw::{self, ConfigError, Place, Value};
use super::table::{Kind, Knob};
use super::{ListedNode, MEMBERS, Sources, value, variables};
use debal_liquidity::status::INVITED_GROUP;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

pub(super) const TABLE: &str = "group.rings";
const VARIABLE_PREFIX: &str = "DEBAL_GROUP_RINGS_";
const DEFAULT_NAME: &str = "default";
const MAX_NAME_BYTES: usize = 32;
const MAX_RINGS: usize = 16;

/// The pattern of the keys in `[group.rings]`, which are not among the fixed keys of `KNOBS`.
pub(super) const KNOB: Knob = Knob {
    key: "group.rings.NAME",
    kind: Kind::List,
    unit: "",
    default: "[]",
    reason: "A further list like group.members, with a group of its own; up to 16 lists in all. \
             NAME has a-z, 0-9 and -, which is _ in the variable. It can differ between hosts.",
};

/// The operator's name for a ring. The ring of `group.members` is named `default`.
///
/// A name is safe as a file name, a bare TOML key and a shell word, and maps to exactly one
/// environment variable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct RingName(String);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RingNameError {
    #[error(
        "a ring's name must have 1 to {MAX_NAME_BYTES} lower-case letters, digits or hyphens, and \
         no hyphen first; found {0:?}"
    )]
    Malformed(String),
    #[error("the name {INVITED_GROUP} stands for the group without a list; choose another")]
    Invited,
    #[error("the ring {DEFAULT_NAME} is that of {MEMBERS}; set that key, or choose another name")]
    Default,
}

impl RingName {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn is_default(&self) -> bool {
        self.0 == DEFAULT_NAME
    }

    pub(crate) fn key(&self) -> String {
        if self.is_default() { MEMBERS.to_owned() } else { format!("{TABLE}.{self}") }
    }

    /// The ring whose list a configuration key holds; `None` for any other key.
    pub(crate) fn of_key(key: &str) -> Option<Result<Self, RingNameError>> {
        if key == MEMBERS {
            return Some(Ok(Self::default()));
        }
        key.strip_prefix(TABLE)?.strip_prefix('.').map(Self::in_table)
    }

    /// The ring whose list an environment variable holds; `None` for any other variable.
    pub(super) fn of_variable(variable: &str) -> Option<Result<Self, RingNameError>> {
        if variable == "DEBAL_GROUP_MEMBERS" {
            return Some(Ok(Self::default()));
        }
        let name = variable.strip_prefix(VARIABLE_PREFIX)?;
        Some(Self::in_table(&name.to_ascii_lowercase().replace('_', "-")))
    }

    fn in_table(text: &str) -> Result<Self, RingNameError> {
        if text == DEFAULT_NAME { Err(RingNameError::Default) } else { text.parse() }
    }
}

impl Default for RingName {
    fn default() -> Self {
        Self(DEFAULT_NAME.to_owned())
    }
}

impl FromStr for RingName {
    type Err = RingNameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_valid = (1..=MAX_NAME_BYTES).contains(&text.len())
            && !text.starts_with('-')
            && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));

        match text {
            INVITED_GROUP => Err(RingNameError::Invited),
            _ if is_valid => Ok(Self(text.to_owned())),
            _ => Err(RingNameError::Malformed(text.to_owned())),
        }
    }
}

impl TryFrom<String> for RingName {
    type Error = RingNameError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl fmt::Display for RingName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// A list of nodes that form a group by themselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ring {
    pub(crate) name: RingName,
    /// The members, sorted by key. The list is never empty.
    pub(crate) members: Arc<[ListedNode]>,
}

impl Ring {
    /// Every list that is not empty: that of `group.members` first, and then by name.
    pub(super) fn read_all(sources: &Sources) -> Result<Arc<[Self]>, ConfigError> {
        let mut rings = Vec::new();
        for (name, (value, _)) in written(sources)? {
            let Value::List(texts) = value else { continue };
            let members = ListedNode::read_all(&name.key(), &texts)?;
            if !members.is_empty() {
                rings.push(Self { name, members });
            }
        }
        rings.sort_by_key(|ring| !ring.name.is_default());

        if rings.len() > MAX_RINGS {
            return Err(ConfigError::Invalid(format!(
                "a node can keep {MAX_RINGS} rings, but {MEMBERS} and {TABLE} have {} lists",
                rings.len()
            )));
        }

        // Agents recognise a ring by its keys alone.
        let mut names_by_keys = BTreeMap::new();
        for ring in &rings {
            let keys: Vec<_> = ring.members.iter().map(|node| node.key).collect();
            if let Some(other) = names_by_keys.insert(keys, &ring.name) {
                return Err(ConfigError::Invalid(format!(
                    "{} and {} list the same nodes; remove one",
                    other.key(),
                    ring.name.key()
                )));
            }
        }
        Ok(rings.into())
    }
}

/// The lists as the operator wrote them, each with its place.
pub(super) type Lists = BTreeMap<RingName, (Value, Place)>;

fn invalid_name(place: &Place, error: &RingNameError) -> ConfigError {
    ConfigError::Invalid(format!("{place}: {error}"))
}

pub(super) fn from_text(path: &Path, text: &str) -> Result<Lists, ConfigError> {
    let members = raw::from_text(path, text)?.remove(MEMBERS);
    let mut lists: Lists = members.map(|list| (RingName::default(), list)).into_iter().collect();

    let reader = raw::FileParser::new(path, text);
    let document = reader.parse()?;
    let rings = document.get("group").and_then(|group| group.get_ref().as_table()?.get("rings"));
    let Some(rings) = rings else { return Ok(lists) };
    let Some(table) = rings.get_ref().as_table() else {
        let place = reader.place(rings.span().start);
        return Err(ConfigError::Invalid(format!(
            "{place}: {TABLE} must be a table, with a line NAME = [KEY, ...] for each ring"
        )));
    };

    for (name, list) in table {
        let place = reader.place(name.span().start);
        let name =
            RingName::in_table(name.get_ref()).map_err(|error| invalid_name(&place, &error))?;
        lists.insert(name, (reader.value(&KNOB, list)?, place));
    }
    Ok(lists)
}

/// A list in a variable or a flag.
pub(super) struct Override<'a> {
    pub(super) text: &'a str,
    pub(super) place: Place,
}

/// The lists in variables and flags, which override the file. An empty variable is ignored, because
/// losing its ring would make the node pay for rebalances that the ring makes free of charge.
pub(super) fn overrides(
    sources: &Sources,
) -> Result<BTreeMap<RingName, Override<'_>>, ConfigError> {
    let variables = sources.environment.iter().filter_map(|(variable, text)| {
        let name = RingName::of_variable(variable)?;
        if name.is_ok() && variables::is_empty(&KNOB, text) {
            return None;
        }
        Some((name, Override { text, place: Place::Environment(variable.clone()) }))
    });
    let flags = sources.flags.iter().filter_map(|flag| {
        let (key, text) = flag.split_once('=')?;
        Some((RingName::of_key(key)?, Override { text, place: Place::Flag }))
    });

    let mut strongest = BTreeMap::new();
    for (name, list) in variables.chain(flags) {
        strongest.insert(name.map_err(|error| invalid_name(&list.place, &error))?, list);
    }
    Ok(strongest)
}

/// The lists in force: a flag overrides a variable, which overrides the file.
pub(super) fn written(sources: &Sources) -> Result<Lists, ConfigError> {
    let of_file = |path: &Path| from_text(path, &raw::read(path)?);
    let mut lists = sources.file.as_deref().map(of_file).transpose()?.unwrap_or_default();

    for (name, Override { text, place }) in overrides(sources)? {
        lists.insert(name, (Value::List(value::list(&KNOB, text)), place));
    }
    Ok(lists)
}

/// The lists of `[group.rings]` by their full keys, to be shown beside the fixed keys.
pub(super) fn by_key(lists: Lists) -> impl Iterator<Item = (String, (Value, Place))> {
    let named = lists.into_iter().filter(|(name, _)| !name.is_default());
    named.map(|(name, list)| (name.key(), list))
}

#[cfg(test)]
mod tests;
