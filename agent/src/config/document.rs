//! Sets or removes one key in the text of a TOML file, and keeps its comments and layout.
//!
//! `toml_edit` attaches a comment to the item that follows it. It would delete the comments above a
//! removed key, and put a new key above the commented examples of its table. In these two cases,
//! the text is edited directly, at the positions that the parser reports.
//!
//! Every function takes text whose lines end in `\n`, and returns `None` if it is not valid TOML.

use toml_edit::{Document, DocumentMut, Item, Key, Table, Value};

pub(super) struct KeyPath {
    /// The names of the enclosing tables, outermost first.
    pub(super) table: Vec<String>,
    pub(super) key: String,
}

impl KeyPath {
    /// Splits a name such as `tell.ntfy.url` at its dots.
    pub(super) fn of(dotted: &str) -> Self {
        let mut table: Vec<String> = dotted.split('.').map(str::to_owned).collect();
        Self { key: table.pop().unwrap_or_default(), table }
    }
}

/// Sets a key to `literal`, which is a value in TOML's syntax. Missing tables are appended to the
/// file. Also returns `None` if the file has a plain value where the path needs a table.
pub(super) fn set(text: &str, path: &KeyPath, literal: &str) -> Option<String> {
    let mut value: Value = literal.parse().ok()?;
    if let Some(offset) = insertion_point(text, path) {
        let (before, after) = text.split_at_checked(offset)?;
        let edited = format!("{before}{} = {literal}\n{after}", path.key);

        // Check that the key now exists. The supposed example may have been a line inside a
        // multi-line string.
        find(&Document::parse(edited.as_str()).ok()?, &path.table)?.get(&path.key)?;
        return Some(edited);
    }

    let mut document: DocumentMut = text.parse().ok()?;
    let final_comments = document.trailing().as_str()?.to_owned();
    let parent = find_or_create(&mut document, &path.table)?;
    let is_new_table = parent
        .as_table()
        .is_some_and(|table| table.is_implicit() && !table.is_dotted() && !path.table.is_empty());

    if let Some(old) = parent.as_table_like_mut()?.get_mut(&path.key) {
        *value.decor_mut() = old.as_value()?.decor().clone();
        *old = value.into();
    } else {
        parent.as_table_like_mut()?.insert(&path.key, value.into());
        normalise_spacing(parent);
    }

    // The comments at the end of the file belong to the table that was last until now.
    if let Some(table) = parent.as_table_mut().filter(|_| is_new_table) {
        table.set_position(Some(isize::MAX));
        table.decor_mut().set_prefix(format!("{final_comments}\n"));
        document.set_trailing("");
    }
    Some(document.to_string())
}

/// Removes a key, if the file has it. A comment after its value stays, on a line of its own.
pub(super) fn remove(text: &str, path: &KeyPath) -> Option<String> {
    let document = Document::parse(text).ok()?;
    let Some(parent) = find(&document, &path.table) else { return Some(text.to_owned()) };
    let Some(item) = parent.get(&path.key) else { return Some(text.to_owned()) };

    if parent.is_inline_table() {
        let mut document = document.into_mut();
        let parent = find_or_create(&mut document, &path.table)?;
        parent.as_table_like_mut()?.remove(&path.key);
        normalise_spacing(parent);
        return Some(document.to_string());
    }

    let span = item.span()?;
    let line_start = text.get(..span.start)?.rfind('\n').map_or(0, |newline| newline + 1);
    let rest = text.get(span.end..)?.trim_start_matches([' ', '\t']);
    Some(format!("{}{}", text.get(..line_start)?, rest.strip_prefix('\n').unwrap_or(rest)))
}

pub(super) fn remove_table_if_empty(text: &str, names: &[String]) -> Option<String> {
    let document = Document::parse(text).ok()?;
    let table = find(&document, names).and_then(Item::as_table_like);
    match names.split_last() {
        Some((name, parents)) if table.is_some_and(|table| table.is_empty()) => {
            remove(text, &KeyPath { table: parents.to_vec(), key: name.clone() })
        }
        _ => Some(text.to_owned()),
    }
}

/// The offset of the line for a new key: below its commented example, or else first in its table.
/// `None` if the key exists, or its table has no header of its own.
fn insertion_point(text: &str, path: &KeyPath) -> Option<usize> {
    let document = Document::parse(text).ok()?;
    let table = find(&document, &path.table)?.as_table()?;
    if table.contains_key(&path.key) {
        return None;
    }

    let body_start = if path.table.is_empty() {
        0
    } else if table.is_implicit() || table.is_dotted() {
        return None;
    } else {
        let header = table.span()?.start;
        header + text.get(header..)?.find('\n')? + 1
    };

    // The search ends at the next header, even if that is commented out.
    let is_header = |line: &str| line.trim_start_matches(['#', ' ']).starts_with('[');
    let example = format!("# {} = ", path.key);
    let mut offset = body_start;
    for line in text.get(body_start..)?.split_inclusive('\n').take_while(|line| !is_header(line)) {
        offset += line.len();
        if line.starts_with(&example) {
            return Some(offset);
        }
    }
    Some(body_start)
}

fn find<'a>(document: &'a Document<&str>, names: &[String]) -> Option<&'a Item> {
    names.iter().try_fold(document.as_item(), |item, name| item.get(name))
}

fn find_or_create<'a>(document: &'a mut DocumentMut, names: &[String]) -> Option<&'a mut Item> {
    let mut item = document.as_item_mut();
    for name in names {
        let child = if item.is_inline_table() {
            toml_edit::value(toml_edit::InlineTable::new())
        } else {
            // An implicit table gets a header only once it has keys.
            let mut table = Table::new();
            table.set_implicit(true);
            Item::Table(table)
        };
        // Channel ids are quoted, as in the manual.
        let quoted = name.starts_with(|first: char| first.is_ascii_digit());
        let key = if quoted { format!("\"{name}\"").parse().ok()? } else { Key::new(name) };
        item = item.as_table_like_mut()?.entry_format(&key).or_insert(child);
    }
    Some(item)
}

/// Restores the spaces in an inline table, unless it spans lines and so may have comments.
fn normalise_spacing(item: &mut Item) {
    if let Some(table) = item.as_inline_table_mut().filter(|it| !it.to_string().contains('\n')) {
        table.fmt();
    }
}
