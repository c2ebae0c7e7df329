//! Edits the configuration file, for `debal set` and the dashboard.
//!
//! Only the lines of the changed keys are touched, so comments and layout stay. The new file is
//! loaded like any other before it replaces the old one.

use super::channels::{self, Subject};
use super::document::{self, KeyPath};
use super::effects::{self, BUDGET, DAY_CAP, GOAL, MODE};
use super::raw::{self, ConfigError, Place, Value, Values};
use super::reader::Reader;
use super::{AgentConfig, Sources};
use super::{LiquidityConfig, RingName, SavedRing, notifications, rings, table, value};
use debal_liquidity::Mode;
use debal_liquidity::capacity::Role;
use debal_types::{ChannelId, NodeKey};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// Keys of a channel, and the node-wide keys that they replace.
const INHERITED: [(&str, &str); 3] = [
    ("fee_max_ppm", "caps.fee_max_ppm"),
    ("fee_ratio", "rebalancing.fee_ratio"),
    ("min_age_blocks", "rebalancing.min_age_blocks"),
];

/// The keys that also take a certificate or a macaroon as text.
const MULTI_LINE_KEYS: [&str; 2] = ["lightning.cert_path", "lightning.macaroon_path"];

/// The text that an edit appends when it adds no tables.
const NO_TABLES: &str = "";

/// New values by key, written as for `--set`; `None` removes the key.
pub(crate) type Changes = BTreeMap<String, Option<String>>;

/// The last step of an edit. It receives the path of the draft, which is the validated new version
/// of the file, and the path of the file itself.
type Finish = fn(&Path, &Path) -> std::io::Result<()>;

/// A failed edit. The file is unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditError {
    #[error("the agent was started without a configuration file; `debal init` writes one")]
    NoFile,
    #[error("{key} is set by {by}, which overrides the file")]
    Overridden { key: String, by: String },
    #[error("{key} must be {expected}, found {found}")]
    Value { key: String, expected: String, found: String },
    #[error("this setting is not written as a line of a [table]; edit {} by hand", .0.display())]
    Layout(PathBuf),
    #[error("cannot write {}: {source}", .path.display())]
    Write { path: PathBuf, source: std::io::Error },
    #[error("the changed file would be invalid: {0}")]
    Invalid(String),
    #[error("unknown channel setting {0:?}")]
    UnknownKey(String),
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// A channel's settings, as text by key.
#[derive(Debug, Serialize)]
pub(crate) struct ChannelValues {
    file: Option<String>,
    pub(crate) own: BTreeMap<&'static str, String>,
    /// The fallback values: the peer's, or else the node-wide ones.
    inherited: BTreeMap<&'static str, String>,
}

/// The value in force of a node-wide key.
#[derive(Debug, Serialize)]
pub(crate) struct Setting {
    pub(crate) value: Option<String>,
    /// The flag or variable that overrides the file.
    pub(crate) fixed_by: Option<String>,
    /// The reason why the setting has no effect, as the rest of a sentence.
    note: Option<String>,
}

/// The changes of one channel's table, by their full keys.
pub(crate) fn channel_changes(id: ChannelId, changes: &Changes) -> Result<Changes, EditError> {
    let subject = Subject::Channel(id);
    let mut full = Changes::new();
    for (key, value) in changes {
        channels::find(subject, key, &Place::Flag)
            .map_err(|_| EditError::UnknownKey(key.clone()))?;
        full.insert(format!("{subject}.{key}"), value.clone());
    }
    Ok(full)
}

pub(crate) struct SettingsFile {
    sources: Sources,
}

impl SettingsFile {
    pub(crate) const fn new(sources: Sources) -> Self {
        Self { sources }
    }

    pub(crate) const fn sources(&self) -> &Sources {
        &self.sources
    }

    pub(crate) fn node_wide(
        &self,
        keys: impl IntoIterator<Item = &'static str>,
    ) -> Result<BTreeMap<&'static str, Setting>, EditError> {
        let read = Reader::of(&self.sources)?;
        let ineffective = self.sources.ineffective()?;
        let setting = |key| {
            let written = read.values.get(key);
            let value = written.map(|(value, _)| match value {
                Value::Text(text) => text.clone(),
                other => literal(other),
            });
            let note = ineffective.iter().find(|setting| setting.key == key);
            let note = note.map(|setting| setting.reason.clone());
            (key, Setting { value, fixed_by: written.and_then(|(_, place)| fixed_by(place)), note })
        };
        Ok(keys.into_iter().map(setting).collect())
    }

    /// The rings' member lists that are in force and not empty.
    pub(crate) fn rings(&self) -> Result<Vec<SavedRing>, EditError> {
        let lists = rings::written(&self.sources)?.into_iter();
        let saved = lists.filter_map(|(name, (value, place))| match value {
            Value::List(entries) if !entries.is_empty() => {
                Some(SavedRing { name, entries, fixed_by: fixed_by(&place) })
            }
            _ => None,
        });
        Ok(saved.collect())
    }

    /// The current value of a key, for display. It is `None` if the key has no value or may hold a
    /// secret.
    pub(crate) fn shown(&self, key: &str) -> Option<String> {
        if let Some((table, name, key)) = channels::split(key) {
            let subject = Subject::parse(table, name, &Place::Flag).ok()?;
            let written = channels::written(&self.sources).ok()?;
            let (value, _) = written.get(&subject)?.get(key)?;
            return Some(literal(value));
        }
        if let Some(Ok(name)) = RingName::of_key(key) {
            let list = rings::written(&self.sources).ok()?.remove(&name);
            return Some(literal(&list.map_or(Value::List(Vec::new()), |(value, _)| value)));
        }
        let read = Reader::of(&self.sources).ok()?;
        match read.value(key) {
            _ if key == "web.password" => None,
            None if key == BUDGET => Some(effects::daily_sat(&read).to_string()),
            Some(Value::Text(text)) => Some(debal_lightning::lnd::redacted(text).to_string()),
            value => value.map(literal),
        }
    }

    /// The keys that the operator has set, except those of notifications.
    pub(crate) fn written_keys(&self) -> Result<Vec<String>, EditError> {
        let mut keys: Vec<String> = self.sources.written()?.into_keys().map(Into::into).collect();
        keys.extend(rings::by_key(rings::written(&self.sources)?).map(|(key, _)| key));
        for (subject, values) in channels::written(&self.sources)? {
            keys.extend(values.keys().map(|key| format!("{subject}.{key}")));
        }
        Ok(keys)
    }

    /// The numbers and switches that the operator has set, by their full keys. A share is in
    /// millionths, and a switch is 0 or 1.
    pub(crate) fn written_numbers(&self) -> Result<BTreeMap<String, u64>, EditError> {
        let node_wide = self.sources.written()?.into_iter();
        let node_wide = node_wide.map(|(key, (value, _))| (key.to_owned(), value));
        let of_channels =
            channels::written(&self.sources)?.into_iter().flat_map(|(subject, values)| {
                values.into_iter().map(move |(key, (value, _))| (format!("{subject}.{key}"), value))
            });

        let number = |(key, value)| match value {
            Value::Whole(number) => Some((key, number)),
            Value::Share(ppm) => Some((key, ppm.into())),
            Value::Switch(is_on) => Some((key, is_on.into())),
            Value::Text(_) | Value::List(_) => None,
        };
        Ok(node_wide.chain(of_channels).filter_map(number).collect())
    }

    /// Replaces the short names `mode`, `goal`, `role`, `delta_t` and `budget` with their full
    /// keys. A budget above `caps.fees_day_sat` also raises that limit, which would otherwise
    /// override it.
    pub(crate) fn expand(&self, mut changes: Changes) -> Result<Changes, EditError> {
        if let Some(mode) = changes.remove("mode") {
            let mode = mode.map(|mode| mode.trim().to_lowercase());
            if let Some(found) = mode.as_ref().filter(|mode| Mode::named(mode).is_none()) {
                let expected = "observe, suggest or act".to_owned();
                return Err(EditError::Value {
                    key: MODE.into(),
                    expected,
                    found: format!("{found:?}"),
                });
            }
            changes.insert(MODE.to_owned(), mode);
        }

        if let Some(goal) = changes.remove("goal") {
            changes.insert(GOAL.to_owned(), goal.map(|goal| goal.trim().to_lowercase()));
        }
        if let Some(role) = changes.remove("role") {
            changes.insert(Role::KEY.to_owned(), role.map(|role| role.trim().to_lowercase()));
        }
        if let Some(epoch) = changes.remove("delta_t") {
            changes.insert(super::EPOCH.to_owned(), epoch);
        }

        if let Some(budget) = changes.remove("budget") {
            let sat = |text: Option<&str>| debal_text::amount::sat(text?).ok();
            let cap =
                self.node_wide([DAY_CAP])?.remove(DAY_CAP).filter(|cap| cap.fixed_by.is_none());
            if cap.is_some_and(|cap| sat(budget.as_deref()) > sat(cap.value.as_deref())) {
                changes.entry(DAY_CAP.to_owned()).or_insert(budget.clone());
            }
            changes.insert(BUDGET.to_owned(), budget);
        }
        Ok(changes)
    }

    pub(crate) fn read(&self, id: ChannelId, peer: NodeKey) -> Result<ChannelValues, EditError> {
        let mut written = channels::written(&self.sources)?;
        let node = Reader::of(&self.sources)?;

        let mut take_values = |subject| texts(&written.remove(&subject).unwrap_or_default());
        let node_wide = INHERITED.iter().filter_map(|(key, name)| Some((*key, node.value(name)?)));
        let mut inherited: BTreeMap<_, _> = node_wide.map(|(key, it)| (key, literal(it))).collect();
        inherited.extend(take_values(Subject::Peer(peer)));
        let file = self.sources.file.as_ref().map(|path| path.display().to_string());
        Ok(ChannelValues { file, own: take_values(Subject::Channel(id)), inherited })
    }

    /// [`Self::set`] for keys of one channel, and for no others.
    pub(crate) fn write(&self, id: ChannelId, changes: &Changes) -> Result<(), EditError> {
        self.set(&channel_changes(id, changes)?)
    }

    /// Checks the keys and values of an edit, without making it.
    pub(crate) fn check(&self, changes: &Changes) -> Result<(), EditError> {
        let path = self.sources.file.as_deref().ok_or(EditError::NoFile)?;
        self.edited_text(path, changes, NO_TABLES).map(drop)
    }

    /// A dry run of [`Self::set`]: it writes and validates the draft, but does not replace the
    /// file. So it fails for the same reasons.
    pub(crate) fn rehearse(&self, changes: &Changes) -> Result<(), EditError> {
        self.edit(changes, NO_TABLES, |draft, _| std::fs::remove_file(draft))
    }

    /// Applies all changes or none. The running agent reloads the file by itself.
    pub(crate) fn set(&self, changes: &Changes) -> Result<(), EditError> {
        self.set_and_append(changes, NO_TABLES)
    }

    /// Like [`Self::set`], but also appends `tables`, which is TOML text. Adding hundreds of new
    /// tables as changes would be slow, because each change parses the whole file.
    pub(crate) fn set_and_append(&self, changes: &Changes, tables: &str) -> Result<(), EditError> {
        self.edit(changes, tables, |draft, target| std::fs::rename(draft, target))
    }

    fn edit(&self, changes: &Changes, tables: &str, finish: Finish) -> Result<(), EditError> {
        let path = self.sources.file.as_deref().ok_or(EditError::NoFile)?;
        // Of two concurrent edits, one would be lost. The lock is taken on the directory, because
        // an edit replaces the file itself.
        let _editing = File::open(path.with_file_name(".")).inspect(|lock| drop(lock.lock()));
        self.write_draft(path, &self.edited_text(path, changes, tables)?, finish)
    }

    /// Returns the file's text with the changes applied and `tables` appended.
    fn edited_text(
        &self,
        path: &Path,
        changes: &Changes,
        tables: &str,
    ) -> Result<String, EditError> {
        let mut text = raw::read(path)?;
        raw::FileParser::new(path, &text).parse()?;
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }

        let unsupported = || EditError::Layout(path.to_owned());
        let mut service_tables = Vec::new();
        for (key, value) in changes {
            let (key_path, knob) = match value {
                None if super::retired::is_retired(key) => (KeyPath::of(key), None),
                _ => self.locate(path, &text, key)?,
            };
            let edited = match value {
                Some(value) => document::set(&text, &key_path, &parse(key, knob, value)?),
                None => document::remove(&text, &key_path),
            };
            text = edited.ok_or_else(unsupported)?;
            service_tables.extend(knob.is_none().then_some(key_path.table));
        }

        // A notification service without keys would be invalid.
        for table in service_tables {
            text = document::remove_table_if_empty(&text, &table).ok_or_else(unsupported)?;
        }
        text += tables;

        // Reading has converted the line breaks to `\n`, so a file with CRLF gets them back.
        if std::fs::read(path).is_ok_and(|bytes| bytes.contains(&b'\r')) {
            text = text.replace('\n', "\r\n");
        }
        Ok(text)
    }

    /// Returns the path of a key in the file, and its definition (`Knob`). The notification keys of
    /// `[tell]` have no definition. Fails if the key is unknown, or if a flag or variable overrides
    /// it.
    fn locate(
        &self,
        path: &Path,
        text: &str,
        key: &str,
    ) -> Result<(KeyPath, Option<&'static table::Knob>), EditError> {
        if notifications::KEYS.contains(&key) {
            return Ok((KeyPath::of(key), None));
        }
        if let Some(name) = RingName::of_key(key) {
            let name = name.map_err(|error| EditError::Invalid(error.to_string()))?;
            let overrides = rings::overrides(&self.sources)?;
            return match overrides.get(&name).and_then(|list| fixed_by(&list.place)) {
                Some(by) => Err(EditError::Overridden { key: key.to_owned(), by }),
                None => Ok((KeyPath::of(key), Some(&rings::KNOB))),
            };
        }

        let unknown = |error: ConfigError| {
            EditError::Invalid(error.to_string().replace(&format!("{}: ", Place::Flag), ""))
        };
        let (key_path, knob, overrides) = match channels::split(key) {
            Some((table, name, key)) => {
                let subject = Subject::parse(table, name, &Place::Flag).map_err(unknown)?;
                let knob = channels::find(subject, key, &Place::Flag).map_err(unknown)?;
                let mut key_path = KeyPath::of(&format!("{subject}.{key}"));

                // The file may spell the channel in another way.
                let document = raw::FileParser::new(path, text).parse()?;
                let named = document.get(table).and_then(|all| all.get_ref().as_table());
                let mut names = named.into_iter().flatten().map(|(name, _)| name.get_ref());
                if let Some(name) = names
                    .find(|name| Subject::parse(table, name, &Place::Flag).ok() == Some(subject))
                {
                    key_path.table = vec![table.to_owned(), name.to_string()];
                }

                let mut flags = channels::written(&self.without_file())?;
                (key_path, knob, flags.remove(&subject).unwrap_or_default())
            }
            None => {
                let knob = table::find(key).ok_or_else(|| {
                    let nearest = table::nearest(key);
                    unknown(ConfigError::Unknown { place: Place::Flag, key: key.into(), nearest })
                })?;
                (KeyPath::of(key), knob, self.without_file().written()?)
            }
        };
        match overrides.get(knob.key).and_then(|(_, place)| fixed_by(place)) {
            Some(by) => Err(EditError::Overridden { key: knob.key.to_owned(), by }),
            None => Ok((key_path, Some(knob))),
        }
    }

    fn without_file(&self) -> Sources {
        Sources { file: None, ..self.sources.clone() }
    }

    /// Writes the new file beside the old one, and passes it to `finish` if it loads.
    fn write_draft(&self, path: &Path, text: &str, finish: Finish) -> Result<(), EditError> {
        let failed = |source| EditError::Write { path: path.to_owned(), source };
        // A rename would replace a symbolic link, so the link is resolved first. It would also
        // replace a read-only file, so the file is opened for writing as a check.
        let target = path.canonicalize().map_err(failed)?;
        let old = File::options().append(true).open(&target).and_then(|file| file.metadata());
        let old = old.map_err(failed)?;
        let draft = target.with_extension("toml.new");

        let write = || {
            // The file may hold passwords.
            let mut file =
                File::options().write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
            file.set_permissions(old.permissions())?;
            // Under `sudo` the new file would belong to root, and the agent could not read it.
            if rustix::process::geteuid().is_root() {
                std::os::unix::fs::fchown(&file, Some(old.uid()), Some(old.gid()))?;
            }
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };

        let replaced = write().map_err(failed).and_then(|()| {
            let sources = Sources { file: Some(draft.clone()), ..self.sources.clone() };
            let loaded = LiquidityConfig::load(&sources).and_then(|_| AgentConfig::load(sources));
            loaded.map_err(|error| {
                let [draft, path] = [&draft, path].map(|path| path.display().to_string());
                EditError::Invalid(error.to_string().replace(&draft, &path))
            })?;
            finish(&draft, &target).map_err(failed)
        });
        replaced.inspect_err(|_| drop(std::fs::remove_file(&draft)))
    }
}

/// Names the flag or variable that overrides the file, if a value comes from one.
fn fixed_by(place: &Place) -> Option<String> {
    match place {
        Place::Flag => Some("a --set flag".to_owned()),
        Place::Environment(name) => Some(format!("the environment variable {name}")),
        Place::File { .. } | Place::Default => None,
    }
}

/// Checks a value against its key's kind and range, and returns it in TOML's syntax. Errors never
/// quote a text value, because it may be a secret.
fn parse(key: &str, knob: Option<&table::Knob>, text: &str) -> Result<String, EditError> {
    let wrong = |expected: &str, found: &str| EditError::Value {
        key: knob.map_or(key, |knob| knob.key).to_owned(),
        expected: expected.trim_end().to_owned(),
        found: found.to_owned(),
    };
    let value = match knob.map(|knob| value::parse(knob, text, Place::Flag)) {
        Some(Err(ConfigError::Value { expected, found, .. })) => {
            return Err(wrong(&expected, &found));
        }
        Some(parsed) => parsed?,
        None => Value::Text(value::secret(text).to_owned()),
    };

    if let Value::Text(text) = &value {
        if text.contains(char::is_control) && !MULTI_LINE_KEYS.contains(&key) {
            return Err(wrong("one line", "a control character"));
        }
        if key == value::PASSWORD && text.chars().count() < debal_web::PASSWORD_MIN {
            return Err(wrong(
                &format!("at least {} characters", debal_web::PASSWORD_MIN),
                "fewer",
            ));
        }
    }
    Ok(literal(&value))
}

/// Formats a value in TOML's syntax.
fn literal(value: &Value) -> String {
    // A JSON string is a TOML string too.
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let list = |items: Vec<String>| format!("[{}]", items.join(", "));
    match value {
        Value::Switch(on) => on.to_string(),
        Value::Whole(number) => number.to_string(),
        Value::Share(ppm) => table::share_text(*ppm),
        Value::Text(text) => quoted(text),
        Value::List(texts) => list(texts.iter().map(|text| quoted(text)).collect()),
    }
}

fn texts(values: &Values) -> BTreeMap<&'static str, String> {
    values.iter().map(|(key, (value, _))| (*key, literal(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    const ID: ChannelId = ChannelId(800_000 << 40 | 4 << 16);

    /// The file after the changes, or the refusal.
    fn edit(text: &str, flag: Option<&str>, changes: &[(&str, Option<&str>)]) -> String {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("real");
        let link = directory.path().join("debal.toml");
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
    fn a_key_goes_below_its_example_and_a_service_leaves_no_empty_table() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("debal.toml");
        let text = "[caps]\n# mine\n# fee_max_ppm = 9 # low\n";
        std::fs::write(&path, text).unwrap();
        let environment = vec![("DEBAL_POLICY_KAPPA".to_owned(), "0.3".to_owned())];
        let file =
            SettingsFile::new(Sources { file: Some(path.clone()), environment, flags: vec![] });
        let set = |key: &str, value: Option<&str>| {
            let saved = file.set(&[(key.to_owned(), value.map(Into::into))].into());
            saved.map_or_else(|error| error.to_string(), |()| raw::read(&path).unwrap())
        };
        let saved = format!("{text}fee_max_ppm = 7\n");
        assert_eq!(set("caps.fee_max_ppm", Some("7")), saved);
        assert!(
            set("tell.ntfy.url", Some("https://a/\"b")).ends_with("url = \"https://a/\\\"b\"\n")
        );
        assert_eq!(set("tell.ntfy.url", None).trim_end(), saved.trim_end());
        assert!(set("log", Some("warn")).starts_with("log = \"warn\"\n[caps]"));
        assert!(set("caps.fees_day_sat", Some("2,000")).contains("fees_day_sat = 2000\n"));
        assert!(set("policy.kappa", Some("0.1")).contains("DEBAL_POLICY_KAPPA"));
        assert!(set("caps.fee_max", Some("1")).contains("did you mean caps.fee_max_ppm"));
        assert!(set("web.password", Some("short")).contains("at least 10 characters"));
        assert!(set("tell.telegram.chat", Some("1")).contains("missing field `token`"));
    }

    #[test]
    fn a_new_channel_gets_a_table_at_the_end() {
        let changes = [("never_source", Some("true")), ("target", None), ("floor", Some("0"))];
        let after = "[caps] # end\n\n[channels.\"800000x4x0\"]\nnever_source = true\nfloor = 0\n";
        assert_eq!(edit("[caps] # end", None, &changes), after);
    }

    #[test]
    fn the_final_comments_stay_above_a_new_table() {
        let text = "[channels.1x1x1]\nfloor = 0\n[caps]\n# fee_max_ppm = 9\n";
        let after = format!("{text}\n[channels.\"800000x4x0\"]\nfloor = 0\n");
        assert_eq!(edit(text, None, &[("floor", Some("0"))]), after);
    }

    #[test]
    fn inline_tables_and_dotted_keys_are_edited_in_place() {
        let changes = [("floor", None), ("managed", Some("false")), ("target", Some("0.5"))];
        for (before, after) in [
            (
                "[channels]\n800000x4x0 = { target = 0.4, floor = 0.1 } # ada\n",
                "[channels]\n800000x4x0 = { target = 0.5, managed = false } # ada\n",
            ),
            (
                "[channels]\n# ada\n800000x4x0.floor = 0.1\n800000x4x0.target = 0.4\n",
                "[channels]\n# ada\n800000x4x0.target = 0.5\n800000x4x0.managed = false\n",
            ),
            ("channels = {}\n", "channels = { 800000x4x0 = { managed = false, target = 0.5 } }\n"),
        ] {
            assert_eq!(edit(before, None, &changes), after);
        }
    }

    #[test]
    fn a_refusal_names_its_cause_and_changes_nothing() {
        let table = "[channels.800000x4x0]\ntarget = 0.4\n";
        let flag = Some("channels.800000x4x0.managed=true");
        for (text, flag, change, cause) in [
            (table, None, ("target", Some("40")), "target must be 0 to 1 share"),
            (table, None, ("target", Some("")), "target must be"),
            (table, None, ("fee_max_ppm", Some("1\n[caps]")), "fee_max_ppm must be"),
            (table, None, ("target_sat", Some("5")), "both target and target_sat"),
            (table, None, ("caps.fees_day_sat", Some("5")), "unknown channel setting"),
            (table, flag, ("managed", Some("false")), "--set flag"),
            (table, None, ("fee_max_ppm", Some("1.000")), "it can mean 1000 or 1"),
            ("[caps\n", None, ("floor", Some("0")), "debal.toml:1:"),
            ("channels = 5\n", None, ("floor", Some("0")), "by hand"),
        ] {
            let refusal = edit(text, flag, &[change]);
            assert!(refusal.contains(cause), "{change:?}: {refusal}");
        }
    }
}
