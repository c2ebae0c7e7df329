//! Loads the files that a rule file refers to: lists of channels and peers, and included rule
//! files.
//!
//! Each file is read once per compilation, through the caller's closure, and is rejected if it
//! exceeds its size limit.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::operand::{Kind, Operand};
use crate::fault::{Fault, Place};
use crate::number::is_space;

/// The most invalid entries that are reported, because a wrong file may have millions.
const MAX_REPORTED_ENTRIES: usize = 100;

/// Reads a file that a rule file refers to. The caller decides how relative paths are resolved.
pub type ReadFile<'a> = dyn FnMut(&str) -> Result<String, String> + 'a;

/// A cache of the files that one compilation has read.
pub(crate) struct Files<'a> {
    read: &'a mut ReadFile<'a>,
    cache: BTreeMap<String, Result<Arc<str>, String>>,
    /// The invalid entries of lists, by file and line.
    passed_over: BTreeMap<(Arc<str>, u32), Fault>,
    /// The lists of channels and nodes that have been read, by their text.
    pub(super) lists: BTreeMap<(Kind, String), Operand>,
    /// The size of all criteria's values so far, with their references expanded.
    pub(super) value_bytes: usize,
}

impl<'a> Files<'a> {
    pub fn new(read: &'a mut ReadFile<'a>) -> Files<'a> {
        Files {
            read,
            cache: BTreeMap::new(),
            passed_over: BTreeMap::new(),
            lists: BTreeMap::new(),
            value_bytes: 0,
        }
    }

    /// Records that an entry of a list file is ignored, and why.
    pub(crate) fn ignore_entry(&mut self, file: &str, line: u32, why: &str) {
        let why = match self.passed_over.len().cmp(&MAX_REPORTED_ENTRIES) {
            Ordering::Less => why,
            Ordering::Equal => "this entry is invalid too, and further ones are not listed",
            Ordering::Greater => return,
        };
        let place = Place { file: Arc::from(file), line, column: 1 };
        let fault = Fault::new(&place, format!("ignored: {why}"));
        self.passed_over.entry((Arc::from(file), line)).or_insert(fault);
    }

    /// Takes the errors of the entries that have been ignored so far.
    pub fn passed_over(&mut self) -> Vec<Fault> {
        std::mem::take(&mut self.passed_over).into_values().collect()
    }

    /// Returns a file's text, and reads the file on the first call.
    pub fn get(&mut self, name: &str, max_bytes: usize) -> Result<Arc<str>, String> {
        if let Some(cache) = self.cache.get(name) {
            return cache.clone();
        }
        let text = match (self.read)(name) {
            Ok(text) if text.len() > max_bytes => {
                Err(format!("larger than {} KiB", max_bytes >> 10))
            }
            Ok(text) => Ok(Arc::from(text)),
            Err(reason) => Err(reason),
        };
        self.cache.insert(name.to_owned(), text.clone());
        text
    }
}

/// The entries of a list file, with their line numbers. Line breaks and commas separate entries,
/// and `#` starts a comment.
pub(crate) fn list_entries(text: &str) -> impl Iterator<Item = (u32, &str)> {
    // These are the line breaks of Python's `splitlines`. Only `\n` advances the line number.
    let is_line_break = |character: char| {
        matches!(character, '\n' | '\u{b}' | '\u{c}' | '\u{1c}'..='\u{1e}' | '\u{85}')
            || matches!(character, '\u{2028}' | '\u{2029}' | '\r')
    };
    let lines = (1u32..).zip(text.split('\n'));
    lines
        .flat_map(move |(number, line)| line.split(is_line_break).map(move |part| (number, part)))
        .flat_map(|(number, line)| line.split(',').map(move |entry| (number, entry)))
        .map(|(number, entry)| (number, entry.split('#').next().unwrap_or_default()))
        .map(|(number, entry)| (number, entry.trim_matches(is_space)))
        .filter(|(_, entry)| !entry.is_empty())
}

/// The names in a list file, one per line. `#` starts a comment only at the beginning of a line.
pub(crate) fn names(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(|line| line.trim_matches(is_space));
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

pub(crate) fn file_name(item: &str) -> Option<String> {
    item.starts_with("file://").then(|| item.replace("file://", ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_split_at_lines_and_commas_and_lose_comments() {
        let text = "# mine\none # note\n\n  two ,three\r\nfour#x,five\n";
        let found: Vec<_> = list_entries(text).collect();
        assert_eq!(found, [(2, "one"), (4, "two"), (4, "three"), (5, "four"), (5, "five")]);
    }

    #[test]
    fn a_file_is_read_once_and_its_size_is_limited() {
        let mut reads = 0;
        let mut read = |name: &str| {
            reads += 1;
            if name == "gone" { Err("no such file".to_owned()) } else { Ok("x".repeat(2048)) }
        };
        let mut files = Files::new(&mut read);
        assert_eq!(files.get("a", 4096).map(|text| text.len()), Ok(2048));
        assert!(files.get("a", 4096).is_ok());
        assert_eq!(files.get("gone", 9), Err("no such file".to_owned()));
        assert_eq!(files.get("b", 1024), Err("larger than 1 KiB".to_owned()));
        assert_eq!(reads, 3);
    }
}
