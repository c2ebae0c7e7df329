//! Edits one channel's table in the configuration file, for the dashboard.
//!
//! Only the lines of the changed keys are touched, so comments and layout stay. The new file is
//! loaded like any other before it replaces the old one.

use super::channels::{self, Subject};
use super::raw::{self, ConfigError, Place, Value, Values};
use super::reader::Reader;
use super::{AgentConfig, Sources};
use super::{LiquidityConfig, table};
use debal_htlc::LightningKey;
use debal_types::ChannelId;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use toml::de::DeValue;

/// Keys of a channel, and the node-wide keys that they replace.
const INHERITED: [(&str, &str); 3] = [
    ("fee_max_ppm", "caps.fee_max_ppm"),
    ("fee_ratio", "rebalancing.fee_ratio"),
    ("min_age_blocks", "rebalancing.min_age_blocks"),
];

/// New values by key, written as for `--set`; `None` removes the key.
pub(crate) type Changes = BTreeMap<String, Option<String>>;

/// A failed edit. The file is unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditError {
    #[error("the agent was started without a configuration file; `debal init` writes one")]
    NoFile,
    #[error("{0} is set by a --set flag, which overrides the file")]
    Overridden(&'static str),
    #[error("{key} must be {expected}, found {found}")]
    Value { key: String, expected: String, found: String },
    #[error("this channel is not written as a [channels.\"ID\"] table; edit {} by hand", .0.display())]
    Layout(PathBuf),
    #[error("cannot write {}: {source}", .path.display())]
    Write { path: PathBuf, source: std::io::Error },
    #[error("the changed file would be invalid: {0}")]
    Invalid(ConfigError),
    #[error("unknown channel setting {0:?}")]
    UnknownKey(String),
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// A channel's settings, as text by key.
#[derive(Debug, Serialize)]
pub(crate) struct ChannelValues {
    file: Option<String>,
    own: BTreeMap<&'static str, String>,
    /// The fallback values: the peer's, or else the node-wide ones.
    inherited: BTreeMap<&'static str, String>,
}

/// The configuration file of a running agent.
pub(crate) struct SettingsFile {
    sources: Sources,
    /// Two edits at once would lose one.
    editing: Mutex<()>,
}

impl SettingsFile {
    pub(crate) fn new(sources: Sources) -> Self {
        Self { sources, editing: Mutex::default() }
    }

    pub(crate) fn read(&self, id: ChannelId, peer: [u8; 33]) -> Result<ChannelValues, EditError> {
        let (mut written, node) = (channels::written(&self.sources)?, Reader::of(&self.sources)?);
        let mut of = |subject| texts(&written.remove(&subject).unwrap_or_default());
        let node_wide = INHERITED.iter().filter_map(|(key, name)| Some((*key, node.value(name)?)));
        let mut inherited: BTreeMap<_, _> = node_wide.map(|(key, it)| (key, literal(it))).collect();
        inherited.extend(of(Subject::Peer(LightningKey(peer))));
        let file = self.sources.file.as_ref().map(|path| path.display().to_string());
        Ok(ChannelValues { file, own: of(Subject::Channel(id)), inherited })
    }

    /// Applies all changes or none. The running agent reloads the file by itself.
    pub(crate) fn write(&self, id: ChannelId, changes: &Changes) -> Result<(), EditError> {
        let _editing = self.editing.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.sources.file.as_deref().ok_or(EditError::NoFile)?;
        let subject = Subject::Channel(id);
        let in_force = channels::written(&self.sources)?.remove(&subject).unwrap_or_default();
        let mut text = raw::read(path)?;
        let mut expected = tables(path, &text)?;
        for (key, value) in changes {
            let knob = channels::find(subject, key, &Place::Flag)
                .map_err(|_| EditError::UnknownKey(key.clone()))?;
            if in_force.get(knob.key).is_some_and(|(_, place)| *place == Place::Flag) {
                return Err(EditError::Overridden(knob.key));
            }
            let value = value.as_deref().map(|text| parse(knob, text)).transpose()?;
            text = edited(path, &text, id, knob.key, value.as_deref())?;
            match value {
                Some(value) => expected.insert((subject, knob.key), value),
                None => expected.remove(&(subject, knob.key)),
            };
        }
        // Inline tables and dotted keys do not have the lines that were assumed.
        if tables(path, &text).ok() != Some(expected) {
            return Err(EditError::Layout(path.to_owned()));
        }
        // Reading has normalised the line breaks.
        if std::fs::read(path).is_ok_and(|bytes| bytes.contains(&b'\r')) {
            text = text.replace('\n', "\r\n");
        }
        self.replace(path, &text)
    }

    fn replace(&self, path: &Path, text: &str) -> Result<(), EditError> {
        let failed = |source| EditError::Write { path: path.to_owned(), source };
        // A rename would succeed on a read-only file, and would replace a symbolic link.
        let target = path.canonicalize().map_err(failed)?;
        let old = File::options().append(true).open(&target).and_then(|file| file.metadata());
        let permissions = old.map_err(failed)?.permissions();
        let draft = target.with_extension("toml.new");
        let write = || {
            let mut file = File::create(&draft)?;
            // The file may hold passwords.
            file.set_permissions(permissions)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        let replaced = write().map_err(failed).and_then(|()| {
            let sources = Sources { file: Some(draft.clone()), ..self.sources.clone() };
            let loaded = LiquidityConfig::load(&sources).and_then(|_| AgentConfig::load(sources));
            loaded.map_err(EditError::Invalid)?;
            std::fs::rename(&draft, &target).map_err(failed)
        });
        replaced.inspect_err(|_| drop(std::fs::remove_file(&draft)))
    }
}

/// A value as TOML, once it has its key's kind and range.
fn parse(knob: &table::Knob, text: &str) -> Result<String, EditError> {
    match raw::parse_value(knob, text.trim(), Place::Flag) {
        // The reader of shares takes a text without digits for zero.
        Ok(value) if text.contains(char::is_alphanumeric) => Ok(literal(&value)),
        _ => Err(EditError::Value {
            key: knob.key.to_owned(),
            expected: format!("{} {}", knob.kind.range(), knob.unit).trim_end().to_owned(),
            found: format!("{text:?}"),
        }),
    }
}

fn literal(value: &Value) -> String {
    match value {
        Value::Switch(on) => on.to_string(),
        Value::Whole(number) => number.to_string(),
        Value::Share(ppm) => table::share_text(*ppm),
        // No key of a channel has these kinds.
        Value::Text(_) | Value::List(_) | Value::Peers(_) => String::new(),
    }
}

fn texts(values: &Values) -> BTreeMap<&'static str, String> {
    values.iter().map(|(key, (value, _))| (*key, literal(value))).collect()
}

/// Every setting of every channel and peer in a file.
fn tables(
    path: &Path,
    text: &str,
) -> Result<BTreeMap<(Subject, &'static str), String>, ConfigError> {
    let each = channels::from_text(path, text)?.into_iter().flat_map(|(subject, values)| {
        texts(&values).into_iter().map(move |(key, value)| ((subject, key), value))
    });
    Ok(each.collect())
}

/// The whole line around an offset, with its line break.
fn line_at(text: &str, offset: usize) -> Range<usize> {
    let (before, after) = text.split_at(offset);
    let end = after.find('\n').map_or(text.len(), |at| offset + at + 1);
    before.rfind('\n').map_or(0, |at| at + 1)..end
}

/// The text with one key of a channel set or removed.
fn edited(
    path: &Path,
    text: &str,
    id: ChannelId,
    key: &str,
    value: Option<&str>,
) -> Result<String, EditError> {
    let mut text = text.to_owned();
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    let document = raw::Reader { path, text: &text }.parse();
    let document = document.map_err(|_| EditError::Layout(path.to_owned()))?;
    let all = document.get("channels").and_then(|all| all.get_ref().as_table());
    let own = all.into_iter().flatten().find(|(name, _)| name.get_ref().trim().parse() == Ok(id));
    let old = own.and_then(|(_, table)| match table.get_ref() {
        DeValue::Table(keys) => keys.get(key).map(|old| old.span()),
        _ => None,
    });
    let (range, new) = match (own, old, value) {
        (_, None, None) => (0..0, String::new()),
        (_, Some(old), Some(value)) => (old, value.to_owned()),
        (_, Some(old), None) => {
            // A comment after the value stays, on a line of its own.
            let line = line_at(&text, old.start);
            let comment = text.get(old.end..line.end).and_then(|rest| rest.find('#'));
            (line.start..comment.map_or(line.end, |at| old.end + at), String::new())
        }
        (Some((name, _)), None, Some(value)) => {
            let end = line_at(&text, name.span().start).end;
            (end..end, format!("{key} = {value}\n"))
        }
        (None, None, Some(value)) => {
            let table = format!("\n[channels.\"{id}\"]\n{key} = {value}\n");
            (text.len()..text.len(), table)
        }
    };
    drop(document);
    text.replace_range(range, &new);
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    const ID: ChannelId = ChannelId(800_000 << 40 | 4 << 16);

    /// The file after the changes, or the refusal.
    fn edit(text: &str, flag: Option<&str>, changes: &[(&str, Option<&str>)]) -> String {
        let directory = tempfile::tempdir().unwrap();
        let (path, link) = (directory.path().join("real"), directory.path().join("debal.toml"));
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let flags = flag.into_iter().map(str::to_owned).collect();
        let file = SettingsFile::new(Sources { file: Some(link), environment: Vec::new(), flags });
        let change = |(key, value): &(&str, Option<&str>)| (key.to_string(), value.map(Into::into));
        let written = file.write(ID, &changes.iter().map(change).collect());
        let after = std::fs::read_to_string(&path).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 2, "no draft is left");
        assert!(written.is_ok() || after == text, "a refusal changed the file:\n{after}");
        written.map_or_else(|error| error.to_string(), |()| after)
    }

    #[test]
    fn comments_and_layout_stay() {
        let text = "# mine\r\n[channels.\"800000:4:0\"] # ada\r\ntarget   = 0.4 # half\r\n\
                    floor = 0.2 # low\r\nmanaged = true\r\n\r\n[caps]\r\nfee_max_ppm = 9\r\n";
        let changes =
            [("target", Some(".50")), ("floor", None), ("managed", None), ("fee_ratio", Some("1"))];
        let after = "# mine\r\n[channels.\"800000:4:0\"] # ada\r\nfee_ratio = 1\r\n\
                     target   = 0.5 # half\r\n# low\r\n\r\n[caps]\r\nfee_max_ppm = 9\r\n";
        assert_eq!(edit(text, None, &changes), after);
    }

    #[test]
    fn a_new_channel_gets_a_table_at_the_end() {
        let changes = [("never_source", Some("true")), ("target", None), ("floor", Some("0"))];
        let after = "[caps] # end\n\n[channels.\"800000x4x0\"]\nnever_source = true\nfloor = 0\n";
        assert_eq!(edit("[caps] # end", None, &changes), after);
    }

    #[test]
    fn a_refusal_names_its_cause_and_changes_nothing() {
        let table = "[channels.800000x4x0]\ntarget = 0.4\n";
        let inline = "[channels]\n800000x4x0 = { target = 0.4, floor = 0.1 }\n";
        let flag = Some("channels.800000x4x0.managed=true");
        for (text, flag, change, cause) in [
            (table, None, ("target", Some("40")), "target must be 0 to 1 share"),
            (table, None, ("target", Some("")), "target must be"),
            (table, None, ("fee_max_ppm", Some("1\n[caps]")), "fee_max_ppm must be"),
            (table, None, ("target_sat", Some("5")), "both target and target_sat"),
            (table, None, ("caps.fees_day_sat", Some("5")), "unknown channel setting"),
            (table, flag, ("managed", Some("false")), "--set flag"),
            (inline, None, ("floor", None), "by hand"),
            (inline, None, ("managed", Some("false")), "by hand"),
        ] {
            let refusal = edit(text, flag, &[change]);
            assert!(refusal.contains(cause), "{change:?}: {refusal}");
        }
    }
}
