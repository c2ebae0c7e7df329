//! Sets or removes one key in the text of a TOML file, and leaves every other line as it is.

use toml::Table;
use toml::de::DeTable;

/// The place of a key: the names of its tables, and its own.
pub(super) struct Address {
    pub(super) table: Vec<String>,
    pub(super) key: String,
}

impl Address {
    /// The address of a dotted key.
    pub(super) fn of(dotted: &str) -> Self {
        let mut table: Vec<String> = dotted.split('.').map(str::to_owned).collect();
        Self { key: table.pop().unwrap_or_default(), table }
    }

    fn header(&self) -> String {
        let name = |name: &String| match name.starts_with(|first: char| first.is_ascii_digit()) {
            true => format!("\"{name}\""),
            false => name.clone(),
        };
        format!("[{}]", self.table.iter().map(name).collect::<Vec<_>>().join("."))
    }
}

/// The names in a line that is a table's header.
fn header_names(line: &str) -> Option<Vec<String>> {
    let mut table: Table = line.trim_start().starts_with('[').then(|| line.parse().ok())??;
    let mut names = Vec::new();
    while let Some((name, inner)) = table.into_iter().next() {
        names.push(name);
        table = inner.as_table().cloned().unwrap_or_default();
    }
    Some(names)
}

/// Where a new key goes: below the comment that shows it, or else first in its table.
fn insertion_point(text: &str, address: &Address) -> Option<usize> {
    let example = format!("# {} = ", address.key);
    let mut found = address.table.is_empty().then_some(0);
    let mut end = 0;
    for line in text.split_inclusive('\n') {
        end += line.len();
        if found.is_none() {
            found = (header_names(line).as_ref() == Some(&address.table)).then_some(end);
        } else if line.starts_with(&example) {
            return Some(end);
        } else if line.trim_start_matches(['#', ' ']).starts_with('[') {
            break;
        }
    }
    found
}

fn value_span(text: &str, address: &Address) -> Option<std::ops::Range<usize>> {
    let document = DeTable::parse(text).ok()?;
    let mut table = document.get_ref();
    for name in &address.table {
        table = table.get(name.as_str())?.get_ref().as_table()?;
    }
    Some(table.get(address.key.as_str())?.span())
}

/// The content of a file without its empty tables.
fn pruned(mut table: Table) -> Table {
    for (_, value) in &mut table {
        if let Some(inner) = value.as_table_mut() {
            *inner = pruned(std::mem::take(inner));
        }
    }
    table.retain(|_, value| !value.as_table().is_some_and(Table::is_empty));
    table
}

/// The content that an edit must lead to.
fn expected(text: &str, address: &Address, value: Option<&str>) -> Option<Table> {
    let mut document: Table = text.parse().ok()?;
    let mut table = &mut document;
    for name in &address.table {
        table = table.entry(name.as_str()).or_insert(Table::new().into()).as_table_mut()?;
    }
    match value {
        Some(value) => {
            let value = format!("value = {value}").parse::<Table>().ok()?.remove("value")?;
            table.insert(address.key.clone(), value)
        }
        None => table.remove(&address.key),
    };
    Some(pruned(document))
}

/// The text with a key set to a TOML value, or removed. `None` if the key's table is inline or
/// dotted, and so lacks the lines that this assumes.
pub(super) fn edited(text: &str, address: &Address, value: Option<&str>) -> Option<String> {
    let expected = expected(text, address, value)?;
    let mut text = text.to_owned();
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    match (value_span(&text, address), value) {
        (None, None) => {}
        (Some(old), Some(value)) => text.replace_range(old, value),
        (Some(old), None) => {
            // A comment after the value stays, on a line of its own.
            let start = text.get(..old.start)?.rfind('\n').map_or(0, |at| at + 1);
            let rest = text.get(old.end..)?.split_inclusive('\n').next()?;
            let end = old.end + rest.find('#').unwrap_or(rest.len());
            text.replace_range(start..end, "");
        }
        (None, Some(value)) => {
            let line = format!("{} = {value}\n", address.key);
            match insertion_point(&text, address) {
                Some(at) => text.insert_str(at, &line),
                None => text += &format!("\n{}\n{line}", address.header()),
            }
        }
    }
    (pruned(text.parse().ok()?) == expected).then_some(text)
}

/// The text without the header of a table that has no keys.
pub(super) fn without_empty_table(text: &str, names: &[String]) -> String {
    let is_kept = |line: &&str| header_names(line).as_deref() != Some(names);
    let without: String = text.split_inclusive('\n').filter(is_kept).collect();
    let content = |text: &str| text.parse().ok().map(pruned);
    if content(&without) == content(text) { without } else { text.to_owned() }
}
