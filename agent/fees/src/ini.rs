//! Parses the INI format of rule files: sections, keys, multi-line values, comments and
//! `[DEFAULT]`.
//!
//! The parser follows Python's ConfigParser, which charge-lnd uses, and rejects every file that it
//! rejects. There is one extension: a `#` or `;` after white space starts an inline comment, unless
//! it is quoted. The compiler restores such text if it is part of an existing file's name.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::fault::{Fault, Place};
use crate::limits::{RULE_FILE_MAX_BYTES, SECTIONS_MAX};
use crate::number::{is_space, strip};

/// A key and its value, without comments, and with references not yet expanded.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    /// The key, in lower case.
    pub key: String,
    /// The position of the key.
    pub place: Place,
    pub value_place: Place,
    /// The value; lines are joined by line feeds.
    pub value: String,
    /// The inline comments that were removed from the value.
    pub comments: Vec<InlineComment>,
    /// The position of each continuation line.
    pub continuations: Vec<Place>,
}

/// An inline comment that was removed from a value.
#[derive(Debug, Clone)]
pub(crate) struct InlineComment {
    /// The byte offset in the value at which the comment stood.
    pub at: usize,
    /// The comment, with the white space in front of it.
    pub text: String,
}

impl Entry {
    pub(crate) fn value_with_comments(&self) -> String {
        let mut whole = self.value.clone();
        for comment in self.comments.iter().rev() {
            if whole.is_char_boundary(comment.at) {
                whole.insert_str(comment.at, &comment.text);
            }
        }
        whole
    }
}

/// A section as it is written.
#[derive(Debug, Clone)]
pub(crate) struct RawSection {
    pub name: String,
    /// The position of the header.
    pub place: Place,
    /// The section's own entries in file order, without those of `[DEFAULT]`. Keys are unique.
    pub entries: Vec<Entry>,
    /// Each key's index in `entries`.
    pub index: BTreeMap<String, usize>,
}

impl RawSection {
    fn new(name: &str, place: Place) -> RawSection {
        RawSection { name: name.to_owned(), place, entries: Vec::new(), index: BTreeMap::new() }
    }

    /// The section's own entry of a key.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.index.get(key).and_then(|&index| self.entries.get(index))
    }
}

/// A parsed file.
#[derive(Debug, Clone)]
pub(crate) struct Document {
    /// The entries of `[DEFAULT]`, which every section inherits. The lower-case `[default]` is
    /// parsed as an ordinary section.
    pub defaults: RawSection,
    /// The sections in file order; no name occurs twice.
    pub sections: Vec<RawSection>,
    /// Whether the file has the comment line `# dialect: debal`.
    pub has_dialect_comment: bool,
    /// Each section's index in `sections`.
    names: BTreeMap<String, usize>,
}

impl Document {
    pub fn section(&self, name: &str) -> Option<&RawSection> {
        self.names.get(name).and_then(|&index| self.sections.get(index))
    }

    /// A section's own entries, followed by those that it inherits from `[DEFAULT]`.
    pub fn entries<'a>(&'a self, section: &'a RawSection) -> impl Iterator<Item = &'a Entry> {
        let inherited =
            self.defaults.entries.iter().filter(|entry| section.get(&entry.key).is_none());
        section.entries.iter().chain(inherited)
    }

    /// A section's entry of a key, its own or inherited.
    pub fn entry<'a>(&'a self, section: &'a RawSection, key: &str) -> Option<&'a Entry> {
        section.get(key).or_else(|| self.defaults.get(key))
    }
}

/// Parses a file's text. `file` is the name that is used in positions.
///
/// # Errors
///
/// The first syntax error: text before a header, an unclosed header, a duplicate section or key, or
/// a key without a value. A file that exceeds a limit is rejected too.
pub(crate) fn parse(text: &str, file: &str) -> Result<Document, Fault> {
    let file: Arc<str> = Arc::from(file);
    let start = Place { file: Arc::clone(&file), line: 1, column: 1 };
    if text.len() > RULE_FILE_MAX_BYTES {
        let max_kib = RULE_FILE_MAX_BYTES >> 10;
        return Err(Fault::new(&start, format!("the file is larger than {max_kib} KiB")));
    }

    let document = Document {
        defaults: RawSection::new("DEFAULT", start),
        sections: Vec::new(),
        has_dialect_comment: false,
        names: BTreeMap::new(),
    };
    let mut parser =
        Parser { document, file, current: CurrentSection::None, open_entry: None, indent: 0 };

    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    for (number, line) in (1u32..).zip(text.split('\n')) {
        parser.parse_line(number, line)?;
    }

    let mut document = parser.document;
    for section in document.sections.iter_mut().chain([&mut document.defaults]) {
        for entry in &mut section.entries {
            entry.value.truncate(entry.value.trim_end_matches(is_space).len());
        }
    }
    Ok(document)
}

/// The section to which the next entry belongs.
#[derive(Clone, Copy, PartialEq)]
enum CurrentSection {
    None,
    Defaults,
    Section(usize),
}

struct Parser {
    document: Document,
    file: Arc<str>,
    current: CurrentSection,
    /// The index of the entry that a deeper indented line would continue.
    open_entry: Option<usize>,
    /// The indentation of the last header or key.
    indent: usize,
}

impl Parser {
    fn parse_line(&mut self, number: u32, line: &str) -> Result<(), Fault> {
        let text = strip(line);
        if text.starts_with(['#', ';']) {
            if is_dialect_line(text) {
                self.document.has_dialect_comment = true;
            }
            return Ok(());
        }
        if text.is_empty() {
            let place = self.place(number, 0);
            if let Some(entry) = self.current_entry() {
                entry.value.push('\n');
                entry.continuations.push(place);
            }
            return Ok(());
        }

        let indent = line.chars().take_while(|&character| is_space(character)).count();
        let place = self.place(number, indent);
        if self.open_entry.is_some() && indent > self.indent {
            let (text, comment) = split_comment(text);
            if let Some(entry) = self.current_entry() {
                entry.value.push('\n');
                entry.value.push_str(text);
                entry.comments.extend(InlineComment::of(entry.value.len(), comment));
                entry.continuations.push(place);
            }
            return Ok(());
        }

        self.indent = indent;
        if let Some(name) = header(text) {
            return self.open_section(name, place);
        }
        if self.current == CurrentSection::None {
            let message = if text.starts_with('[') {
                "the section header has no closing ]"
            } else {
                "text before the first [section]"
            };
            return Err(Fault::new(&place, message));
        }
        self.add_entry(text, place)
    }

    fn place(&self, line: u32, indent: usize) -> Place {
        let column = u32::try_from(indent).unwrap_or(u32::MAX - 1) + 1;
        Place { file: Arc::clone(&self.file), line, column }
    }

    fn current_section(&mut self) -> Option<&mut RawSection> {
        match self.current {
            CurrentSection::None => None,
            CurrentSection::Defaults => Some(&mut self.document.defaults),
            CurrentSection::Section(index) => self.document.sections.get_mut(index),
        }
    }

    fn current_entry(&mut self) -> Option<&mut Entry> {
        let index = self.open_entry?;
        self.current_section()?.entries.get_mut(index)
    }

    fn open_section(&mut self, name: &str, place: Place) -> Result<(), Fault> {
        self.open_entry = None;
        if name == "DEFAULT" {
            self.document.defaults.place = place;
            self.current = CurrentSection::Defaults;
            return Ok(());
        }

        if let Some(first) = self.document.section(name) {
            let message =
                format!("section [{name}] occurs twice, first in line {}", first.place.line);
            return Err(Fault::new(&place, message));
        }
        let index = self.document.sections.len();
        if index >= SECTIONS_MAX {
            return Err(Fault::new(&place, format!("more than {SECTIONS_MAX} sections")));
        }
        self.document.names.insert(name.to_owned(), index);
        self.document.sections.push(RawSection::new(name, place));
        self.current = CurrentSection::Section(index);
        Ok(())
    }

    fn add_entry(&mut self, text: &str, place: Place) -> Result<(), Fault> {
        let Some(at) = text.find(['=', ':']) else {
            return Err(Fault::new(&place, format!("'{text}' has no value; expected key = value")));
        };
        let key = strip(&text[..at]).to_lowercase();
        if key.is_empty() {
            return Err(Fault::new(&place, "the key before the value is missing"));
        }

        // A comment can start directly after the `=` and a space, so trim the value afterwards.
        let (value, comment) = split_comment(&text[at + 1..]);
        let value = strip(value);
        let comments = InlineComment::of(value.len(), comment).into_iter().collect();

        let value_offset = text[..at + 1].chars().count()
            + text[at + 1..].chars().take_while(|&character| is_space(character)).count();
        let value_offset = u32::try_from(value_offset).unwrap_or(u32::MAX / 2);
        let value_place =
            Place { column: place.column.saturating_add(value_offset), ..place.clone() };

        let Some(section) = self.current_section() else { return Ok(()) };
        if let Some(first) = section.get(&key) {
            let message = format!(
                "{key} occurs twice in [{}], first in line {}",
                section.name, first.place.line
            );
            return Err(Fault::new(&place, message));
        }

        let index = section.entries.len();
        section.index.insert(key.clone(), index);
        let value = value.to_owned();
        let continuations = Vec::new();
        section.entries.push(Entry { key, place, value_place, value, comments, continuations });
        self.open_entry = Some(index);
        Ok(())
    }
}

/// Returns the name in a section header. As in charge-lnd, any text may follow the bracket.
fn header(text: &str) -> Option<&str> {
    let inside = text.strip_prefix('[')?;
    // A comment after the header may contain a bracket of its own.
    let comment = inside.match_indices(']').map(|(at, _)| at).find(|&at| {
        let rest = &inside[at + 1..];
        rest.starts_with(is_space) && rest.trim_start_matches(is_space).starts_with(['#', ';'])
    });
    let end = comment.or_else(|| inside.rfind(']'))?;
    if end == 0 {
        return None;
    }
    Some(&inside[..end])
}

impl InlineComment {
    fn of(at: usize, comment: &str) -> Option<InlineComment> {
        (!comment.is_empty()).then(|| InlineComment { at, text: comment.to_owned() })
    }
}

/// Splits a value from its inline comment, which keeps the white space before it. No comment starts
/// within the quotes of a quoted list item.
fn split_comment(text: &str) -> (&str, &str) {
    let mut after_space = false;
    let mut at_item_start = true;
    let mut quote_end = 0;
    for (at, character) in text.char_indices() {
        if at < quote_end {
            continue;
        }
        if at_item_start && character == '"' {
            quote_end = text[at + 1..].find('"').map_or(0, |end| at + 1 + end);
        }
        if after_space && (character == '#' || character == ';') {
            return text.split_at(text[..at].trim_end_matches(is_space).len());
        }
        after_space = is_space(character);
        at_item_start = character == ',' || (at_item_start && after_space);
    }
    (text, "")
}

fn is_dialect_line(comment: &str) -> bool {
    let words = comment.trim_start_matches(['#', ';']);
    let Some((name, value)) = words.split_once(':') else { return false };
    strip(name).eq_ignore_ascii_case("dialect") && strip(value).eq_ignore_ascii_case("debal")
}

#[cfg(test)]
#[path = "ini/tests.rs"]
mod tests;
