//! Separates the rows of members from comments, headers, titles and the frame of a table.

use super::comments::{Comments, before_comment};
use super::row::{Row, SEPARATORS, has_key, keys, mentions_key, without_marker, words};
use super::{PastedList, Prose, address};
use debal_text::Failure;

/// The maximum length of a node alias in BOLT 7.
const ALIAS_BYTES: usize = 32;
/// The names of columns by which a header is recognised, as `column_name` normalises them.
const KEY_COLUMNS: [&str; 8] =
    ["key", "pubkey", "publickey", "nodekey", "nodepubkey", "nodeid", "uri", "nodeuri"];
const OTHER_COLUMNS: [&str; 7] = ["from", "name", "alias", "node", "id", "member", "address"];
const TITLE_WORDS: [&str; 9] =
    ["ring", "rof", "group", "members", "participants", "list", "nodes", "keys", "pubkeys"];

/// Returns the rows of `text` that name members, and records skipped lines in `list`.
pub(super) fn rows(text: &str, list: &mut PastedList) -> Result<Vec<Row>, Failure> {
    let lines = records(text);
    let frame = Frame::of(&lines);
    let comments = Comments::of(&lines, frame.lists_aliases());

    let mut rows = Vec::new();
    let mut prose = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        if is_decoration(&line.text) || (frame.header == Some(index) && frame.has_key_column()) {
            continue;
        }
        if frame.header == Some(index) || frame.is_prose(index) {
            prose.push(line);
            continue;
        }

        let is_table_row = frame.is_table_row(before_comment(&line.text));
        let text = comments.strip(line, is_table_row, list)?;
        if !is_decoration(text) {
            rows.push(Row { address: frame.address(text), ..Row::new(line.line, text) });
        }
    }

    // If members are listed by alias, a short title may be an alias too, so it is kept as a member.
    let has_aliases = frame.header.is_none() && rows.iter().any(|row| !has_key(&row.text));
    for line in prose {
        let text = before_comment(&line.text).trim();
        let may_be_alias = text.len() <= ALIAS_BYTES && !text.ends_with(':');
        if has_aliases && may_be_alias {
            let is_table_row = false;
            rows.push(Row::new(line.line, comments.strip(line, is_table_row, list)?));
        } else {
            let alias = may_be_alias.then(|| text.trim_matches(['"', ',', ';']).to_owned());
            list.prose.push(Prose { line: line.line, alias });
        }
    }
    rows.sort_by_key(|row| row.line);
    Ok(rows)
}

/// Splits `text` into lines, and joins those that one quoted spreadsheet cell spans.
fn records(text: &str) -> Vec<Row> {
    let has_odd_quotes = |text: &str| text.matches('"').count() % 2 == 1;
    let mut records: Vec<Row> = Vec::new();
    let mut open_index = None;
    for (number, line) in (1..).zip(text.lines()) {
        records.push(Row::new(number, line));
        if !has_odd_quotes(line) || line.starts_with('#') {
            continue;
        }

        let Some(start) = open_index.take() else {
            let opens_cell = line.split(SEPARATORS).any(|cell| cell.starts_with('"'));
            open_index = opens_cell.then_some(records.len() - 1);
            continue;
        };
        let parts: Vec<&str> = records[start..].iter().map(|part| part.text.as_str()).collect();
        if parts.iter().filter(|part| has_key(part)).count() == 1 {
            records[start].text = parts.join(" ");
            records.truncate(start + 1);
        }
    }
    records
}

/// Splits a line at its most frequent separator, except within quotes.
fn cells(text: &str) -> Vec<&str> {
    let separator = SEPARATORS.into_iter().max_by_key(|mark| text.matches(*mark).count());
    let mut is_quoted = false;
    let cells = text.split(|letter| {
        is_quoted ^= letter == '"';
        !is_quoted && Some(letter) == separator
    });
    cells.map(|cell| cell.trim().trim_matches(['"', '`'])).collect()
}

fn column_name(cell: &str) -> String {
    cell.to_lowercase().chars().filter(|letter| letter.is_alphanumeric()).collect()
}

/// Whether a line is blank, punctuation or a code fence. Emoji do not count, as they can be
/// aliases.
fn is_decoration(text: &str) -> bool {
    let is_mark = |letter: char| {
        debal_text::is_space(letter)
            || (letter.is_ascii_punctuation() && !"?!$%&@^".contains(letter))
            || matches!(letter, '—' | '─'..='╿')
    };
    let is_directive = text.starts_with("```") || text.trim_start_matches('"').starts_with("sep=");
    text.chars().all(is_mark) || (is_directive && !mentions_key(text))
}

fn is_list_item(text: &str) -> bool {
    !text.starts_with("**") && without_marker(text) != text.trim()
}

/// Whether `text` is a table's header. `next` is the line below it.
fn is_header(text: &str, next: &str) -> bool {
    let is_known = |cell: &str| {
        let name = column_name(cell);
        KEY_COLUMNS.contains(&name.as_str()) || OTHER_COLUMNS.contains(&name.as_str())
    };
    if mentions_key(text) || is_decoration(text) || is_list_item(text) {
        return false;
    }

    let mut cells = cells(before_comment(text));
    cells.retain(|cell| !cell.is_empty());
    match cells.as_slice() {
        // Markdown underlines a table's header.
        _ if is_decoration(next) && next.contains('|') && next.contains("--") => true,
        [cell] if KEY_COLUMNS.contains(&column_name(cell).as_str()) => true,
        [cell] if cell.starts_with('#') => false,
        [cell] => cell.split_whitespace().filter(|word| is_known(word)).count() > 1,
        _ => cells.into_iter().any(is_known),
    }
}

/// The layout of a pasted list: its header, its columns and the lines with node keys.
struct Frame<'a> {
    lines: &'a [Row],
    /// The indices of the lines that contain a node key.
    keyed: Vec<usize>,
    header: Option<usize>,
    columns: Vec<String>,
}

impl<'a> Frame<'a> {
    fn of(lines: &'a [Row]) -> Self {
        let text = |index: usize| lines[index].text.as_str();
        let keyed: Vec<usize> =
            (0..lines.len()).filter(|index| has_key(before_comment(text(*index)))).collect();

        let first = keyed.first().copied().unwrap_or(0);
        let header = (0..first).find(|index| is_header(text(*index), text(index + 1)));
        let columns = header.into_iter().flat_map(|index| cells(text(index))).map(column_name);

        Self { lines, keyed, header, columns: columns.collect() }
    }

    /// Whether the table's header names a column of node keys.
    fn has_key_column(&self) -> bool {
        self.columns.iter().any(|column| KEY_COLUMNS.contains(&column.as_str()))
    }

    /// The address in a row's address columns, if the table has any.
    fn address(&self, text: &str) -> Option<String> {
        address::from_fields(|name| {
            let index = self.columns.iter().position(|column| column == name)?;
            cells(text).get(index).map(|cell| (*cell).to_owned())
        })
    }

    /// Whether a line is a title, a footer, or the label of the key below it.
    fn is_prose(&self, index: usize) -> bool {
        let line = |index: usize| self.lines.get(index).map_or("", |row| row.text.trim());
        let text = before_comment(line(index)).trim();
        let (Some(&first_keyed), Some(&last_keyed)) = (self.keyed.first(), self.keyed.last())
        else {
            return false;
        };
        if text.is_empty() || text.starts_with('#') || mentions_key(line(index)) {
            return false;
        }

        let next_key = keys(line(index + 1)).next();
        let is_label = text.ends_with(':')
            && next_key.is_some_and(|key| !key.before.contains(char::is_alphabetic))
            && !(is_list_item(text) && is_list_item(line(index + 1)));
        if is_label || self.header.is_some_and(|header| index < header) {
            return true;
        }

        // A table may end with a line such as `Total: 5`.
        let words: Vec<String> = words(text).map(|word| word.text.to_lowercase()).collect();
        if index > last_keyed
            && matches!(words.as_slice(), [word, ..] if word == "total" || word == "sum")
        {
            return text.contains(SEPARATORS) || text.contains(':');
        }

        // A line formatted like those with node keys is a member whose key is missing.
        let width = cells(line(first_keyed)).len();
        if is_list_item(text) || (width > 1 && cells(text).len() == width) {
            return false;
        }

        // A title stands above the keys. A footer stands below them, and is too long for an alias.
        let is_long = text.len() > ALIAS_BYTES;
        if index < first_keyed && self.header.is_none() {
            let stands_apart = is_decoration(line(index + 1)) || is_list_item(line(first_keyed));
            let is_phrase = words.len() > 1 && text.ends_with(':');
            let has_title_word = words.iter().any(|word| TITLE_WORDS.contains(&word.as_str()));
            return has_title_word
                || is_phrase
                || (stands_apart && (is_long || text.ends_with(':')));
        }
        index > last_keyed
            && is_long
            && (is_decoration(line(last_keyed + 1)) || is_list_item(line(last_keyed)))
    }

    fn is_table_row(&self, text: &str) -> bool {
        self.columns.len() > 1 && cells(text).len() == self.columns.len()
    }

    /// Whether the list gives members by alias: several of its lines have no key, and are not a
    /// header, title, footer or decoration either.
    fn lists_aliases(&self) -> bool {
        let aliases = self.lines.iter().enumerate().filter(|(index, line)| {
            let name = line.text.split('#').next().unwrap_or_default();
            !is_decoration(name)
                && !has_key(name)
                && self.header != Some(*index)
                && !self.is_prose(*index)
        });
        aliases.count() > 1
    }
}
