//! Recognises a configuration file that a failed save has emptied or cut off.
//!
//! Such a file is often valid, and the defaults of its lost keys can be wider than the operator's
//! limits. It is therefore compared with the last file that was in force. The removal of the last
//! lines of one table is taken for an edit, because nothing distinguishes the two.

use super::raw::{self, ConfigError, Value};
use super::{channels, rings};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A write that meets a full disk or a quota leaves a file whose size is a multiple of this.
const BLOCK_BYTES: u64 = 512;

/// The content of a configuration file at one moment.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConfigText {
    path: PathBuf,
    pub(crate) text: String,
    /// The size on disk, which depends on the encoding.
    bytes: u64,
}

impl ConfigText {
    pub(crate) fn read(path: &Path) -> Result<Self, ConfigError> {
        let text = raw::read(path)?;
        let bytes = std::fs::metadata(path).map_or(0, |file| file.len());
        Ok(Self { path: path.to_owned(), text, bytes })
    }

    /// The keys that `previous` sets and this file does not.
    pub(crate) fn removed_keys(&self, previous: &str) -> Vec<String> {
        let now = settings(&self.text).unwrap_or_default();
        let before = settings(previous).unwrap_or_default();
        before.into_keys().filter(|key| !now.contains_key(key)).collect()
    }

    /// Fails if the file looks like a truncated version of `previous`.
    pub(crate) fn check_complete(&self, previous: &str) -> Result<(), ConfigError> {
        let Some(damage) = self.damage(previous) else { return Ok(()) };
        let path = self.path.display();
        Err(ConfigError::Invalid(format!("{path} {damage}, as after a failed save")))
    }

    /// Describes how the file seems to be damaged. Returns `None` if it keeps all settings of
    /// `previous`, if the difference looks like an edit, or if either text is invalid.
    fn damage(&self, previous: &str) -> Option<&'static str> {
        let before = settings(previous)?;
        let now = settings(&self.text)?;
        if before.iter().all(|(key, value)| now.get(key) == Some(value)) {
            return None;
        }

        let removed = self.removed_keys(previous);
        if self.text.trim().is_empty() || (removed.len() > 1 && removed.len() == before.len()) {
            return Some("has lost all its settings");
        }

        let ends_line = self.text.ends_with('\n');
        let ends_block = self.bytes.is_multiple_of(BLOCK_BYTES);
        let is_cut_off = match previous.strip_prefix(&self.text) {
            Some(lost) => {
                let within_line = !ends_line && !lost.starts_with('\n') && lost.contains('\n');
                let tables: BTreeSet<&str> = removed.iter().map(|key| table_of(key)).collect();
                // An edit rarely ends at a block boundary or within a line, or removes the keys of
                // several tables.
                ends_block || within_line || tables.len() > 1
            }
            // The file is no prefix of the previous one. The failed save may have included an edit,
            // so it still counts as cut off if it is shorter and ends within a line at a block
            // boundary.
            None => ends_block && !ends_line && self.text.len() < previous.len(),
        };
        is_cut_off.then_some("ends early")
    }
}

fn table_of(key: &str) -> &str {
    key.rsplit_once('.').map_or("", |(table, _)| table)
}

/// The values of a file by their full keys; `None` if it is invalid.
fn settings(text: &str) -> Option<BTreeMap<String, Value>> {
    let path = Path::new("");
    let node_wide = raw::from_text(path, text).ok()?.into_iter();
    let mut all: BTreeMap<_, _> =
        node_wide.map(|(key, (value, _))| (key.to_owned(), value)).collect();
    for (subject, values) in channels::from_text(path, text).ok()? {
        all.extend(values.into_iter().map(|(key, (value, _))| (format!("{subject}.{key}"), value)));
    }
    let lists = rings::by_key(rings::from_text(path, text).ok()?);
    all.extend(lists.map(|(key, (value, _))| (key, value)));
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "# Mine.\n[lightning]\nlnddir = \"lnd\"\n[rebalancing]\nmode = \"observe\"\n\
                        budget_day_sat = 100\n[channels.1x2x3]\nfloor = 0.25\nnever_source = true\n";

    fn file(text: &str) -> ConfigText {
        ConfigText { path: PathBuf::new(), text: text.to_owned(), bytes: text.len() as u64 }
    }

    #[test]
    fn a_file_that_is_cut_anywhere_is_refused_unless_only_whole_lines_of_its_last_table_are_lost() {
        let last_table = FILE.find("\n[channels").unwrap();
        for end in 0..FILE.len() {
            let (text, lost) = FILE.split_at(end);
            let is_edit = end >= last_table && (text.ends_with('\n') || lost.starts_with('\n'));
            let is_accepted = settings(text).is_some() && file(text).damage(FILE).is_none();
            assert_eq!(is_accepted, is_edit, "{text:?}");
        }
    }

    #[test]
    fn a_file_that_ends_with_a_disk_block_is_cut_off_even_after_an_edit() {
        let edited = FILE.replace("Mine", "Ours");
        for text in [FILE.split("never").next().unwrap(), edited.split("5\nnever").next().unwrap()]
        {
            assert_eq!(file(text).damage(FILE), None);
            let at_block = ConfigText { bytes: 4_096, ..file(text) };
            assert_eq!(at_block.damage(FILE), Some("ends early"));
        }
    }

    #[test]
    fn edits_are_accepted_but_not_an_addition_to_an_emptied_file() {
        for edited in [
            FILE.replace("budget_day_sat = 100\n", ""),
            FILE.replace("100", "10").trim_end().to_owned(),
            format!("{}# end\n", FILE.split("budget").next().unwrap()),
        ] {
            assert_eq!(file(&edited).damage(FILE), None, "{edited}");
        }
        assert_eq!(file("").damage("# Only comments.\n"), None);
        assert!(file("[channels.9x9x9]\nfloor = 0\n").damage(FILE).is_some());
    }
}
