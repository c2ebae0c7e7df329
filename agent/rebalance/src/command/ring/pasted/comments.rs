//! Decides whether a `#` starts a comment, or belongs to an alias such as `#hub` or `Hub #2`.
//!
//! A `#` between spaces always starts a comment. Any other `#` is judged by its place in the line,
//! and by whether that line is formatted like the other members' lines. Unclear cases are reported.

use super::row::{
    Row, SEPARATORS, Word, has_key, has_several_keys, keys, mentions_key, without_marker, words,
};
use super::{PastedList, address, invalid};
use debal_text::Failure;
use std::collections::BTreeSet;

const REMEDY: &str = "remove it, or put spaces around it to leave out the rest of the line";

/// The text before a `#` with a space on either side.
pub(super) fn before_comment(text: &str) -> &str {
    let is_gap = |letter: Option<char>| letter.is_none_or(char::is_whitespace);
    let start = text.match_indices('#').map(|(index, _)| index).find(|index| {
        is_gap(text[..*index].chars().next_back())
            && is_gap(text[*index..].trim_start_matches('#').chars().next())
    });
    &text[..start.unwrap_or(text.len())]
}

fn before_hash(text: &str) -> &str {
    text.split('#').next().unwrap_or_default()
}

/// Whether a line starts with a number such as `#1`.
fn has_hash_number(text: &str) -> bool {
    words(text)
        .next()
        .is_some_and(|word| word.before.trim() == "#" && word.text.parse::<u8>().is_ok())
}

fn ambiguous(line: usize, remedy: &str) -> Failure {
    invalid(line, format!("the # may be part of the alias or start a comment: {remedy}"))
}

/// The way in which a line puts a name before its key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LabelShape {
    is_list_item: bool,
    /// The mark between the name and the key.
    delimiter: Option<char>,
}

impl LabelShape {
    /// The shape of `label`, which is the text before a key. `None` if it has no name.
    fn of(label: &str) -> Option<Self> {
        let is_delimiter =
            |letter: &char| SEPARATORS.contains(letter) || ":=-–—(".contains(*letter);
        let is_name = |letter: char| {
            !(debal_text::is_space(letter)
                || letter.is_ascii_punctuation()
                || is_delimiter(&letter))
        };

        let label = label.split_once("://").map_or(label, |(before_link, _)| {
            before_link.trim_end_matches(|letter: char| letter.is_ascii_alphabetic())
        });

        // The number of a list item is recognised only before further text, so `?` is appended.
        let line = format!("{label}?");
        let text = without_marker(&line);
        let (_, after_name) = text.rsplit_once(is_name)?;

        let delimiter = after_name.chars().rfind(is_delimiter);
        Some(Self { is_list_item: text != line.trim(), delimiter })
    }
}

/// The conventions of one list, by which its comments are recognised.
pub(super) struct Comments {
    /// The shapes of the lines that are certainly members.
    shapes: BTreeSet<LabelShape>,
    has_one_member_per_line: bool,
    /// Whether all members are numbered as `#1`, `#2` and so on.
    has_hash_numbers: bool,
    /// Whether a member is written as `KEY alias ADDRESS`, or without the alias.
    has_separate_addresses: bool,
}

impl Comments {
    /// Infers the conventions from the lines that have a key. `lists_aliases` says that some
    /// members are listed by alias alone, in which case `#1` is not taken for a line's number.
    pub(super) fn of(lines: &[Row], lists_aliases: bool) -> Self {
        let texts = lines.iter().map(|line| before_comment(&line.text));
        let lines_with_key: Vec<&str> = texts.filter(|text| has_key(text)).collect();
        let members: Vec<&str> =
            lines_with_key.iter().copied().map(before_hash).filter(|text| has_key(text)).collect();

        let first_keys = members.iter().filter_map(|text| keys(text).next());
        let has_address = |text: &&str| {
            keys(text).next().is_some_and(|key| address::standalone(key.after).next().is_some())
        };
        Self {
            has_separate_addresses: members.iter().any(has_address),
            shapes: first_keys.filter_map(|key| LabelShape::of(key.before)).collect(),
            has_one_member_per_line: members.len() > 1
                && !members.iter().copied().any(has_several_keys),
            has_hash_numbers: !lists_aliases
                && lines_with_key.len() > 1
                && lines_with_key.into_iter().all(has_hash_number),
        }
    }

    /// Returns a row without its comment, and adds a warning to `list` if the comment contains a
    /// key or an address. Fails if the `#` could be part of an alias.
    pub(super) fn strip<'a>(
        &self,
        row: &'a Row,
        is_table_row: bool,
        list: &mut PastedList,
    ) -> Result<&'a str, Failure> {
        let line = row.line;
        let text = before_comment(&row.text);
        let kept = match keys(text).next() {
            None if is_table_row || (self.has_hash_numbers && has_hash_number(text)) => text,
            None => strip_after_alias(line, text)?,
            Some(key) if self.is_commented_out(line, &key)? => before_hash(text),
            Some(key) => {
                if is_struck_out(&key) {
                    let text = "this member seems to be struck out; delete the line, or its marks";
                    list.doubts.push(invalid(line, text));
                }
                let comment = comment_after(&key, is_table_row, self.has_separate_addresses);
                &text[..text.len() - comment.len()]
            }
        };

        // If a line has several members, the # may concern only one, as in `KEY,#KEY,KEY`.
        let comment = &text[kept.len()..];
        let may_be_alias = has_key(comment) && has_several_keys(text) && !self.shapes.is_empty();
        if (may_be_alias || has_several_keys(comment)) && !self.has_one_member_per_line {
            list.doubts.push(ambiguous(line, REMEDY));
        }

        let comment_has_address =
            || address::standalone(&comment.replace('@', " ")).next().is_some();
        if keys(&row.text).last().is_some_and(|key| !kept.contains(key.text)) {
            list.comment_notes.push(format!("line {line}: a key in a comment was skipped"));
        } else if has_key(kept) && comment_has_address() {
            list.comment_notes.push(format!("line {line}: an address in a comment was skipped"));
        } else if let Some(address) = address_after_hash(kept) {
            list.comment_notes.push(format!(
                "line {line}: the # was read as part of the alias, and {address} as the member's \
                 address; a space before the # would start a comment"
            ));
        }
        Ok(kept)
    }

    /// Whether a comment starts before the first key of a line. Fails if that is ambiguous.
    fn is_commented_out(&self, line: usize, key: &Word<'_>) -> Result<bool, Failure> {
        let label = key.before.trim_start();
        if label.trim_end_matches(['"', '\'']).ends_with('#') {
            return Ok(true);
        }

        let starts_line = label.starts_with('#') && !self.has_hash_numbers;
        let is_remark = label.rsplit_once(" #").is_some_and(|(_, rest)| {
            rest.starts_with(char::is_alphabetic) && !rest.contains(SEPARATORS)
        });
        if !starts_line && !is_remark {
            return Ok(false);
        }

        // In `#4. KEY`, no alias can stand before the number of the list item.
        let shape = LabelShape::of(label.trim_start_matches('#'));
        // The line may still be a member if it looks like a table row, or like the other members.
        let may_be_member = shape.is_some_and(|shape| {
            let is_cell = shape.delimiter.is_some_and(|mark| SEPARATORS.contains(&mark));
            let resembles_members = self.has_hash_numbers || self.shapes.contains(&shape);
            (is_cell || resembles_members) && !(starts_line && shape.is_list_item)
        });
        if may_be_member { Err(ambiguous(line, REMEDY)) } else { Ok(true) }
    }
}

/// Strips the comment from a line without a key. Fails if the `#` may belong to the alias, as in
/// `Hub #2` or `Hub#One`.
fn strip_after_alias(line: usize, text: &str) -> Result<&str, Failure> {
    let (name, comment) = text.split_once('#').unwrap_or((text, " "));
    let may_be_alias = comment.starts_with(|letter: char| letter.is_ascii_digit())
        || (!comment.starts_with(' ') && name.ends_with(char::is_alphanumeric));
    if may_be_alias && !without_marker(name).is_empty() && !mentions_key(name) {
        return Err(ambiguous(line, "use the node's key, or put spaces around the #"));
    }
    Ok(name)
}

/// The address in `KEY C# node ADDRESS`, where `# ` could also have been meant as a comment.
fn address_after_hash(kept: &str) -> Option<&str> {
    let (alias, rest) = keys(kept).next()?.after.split_once("# ")?;
    let is_in_cell = alias.contains(SEPARATORS) && rest.contains(SEPARATORS);
    address::standalone(rest).next().filter(|_| !is_in_cell)
}

/// Whether a key's line starts with `//`, or the key stands between Markdown's `~~`.
fn is_struck_out(key: &Word<'_>) -> bool {
    key.before.trim_start().starts_with("//")
        || (key.before.contains("~~") && key.after.contains("~~"))
}

/// The comment after a member's key. It is empty if there is no `#`, or the `#` is part of an
/// alias, which may stand between the key and the address.
fn comment_after<'a>(key: &Word<'a>, is_table_row: bool, expects_address: bool) -> &'a str {
    let (between, comment) = key.after.split_at(before_hash(key.after).len());
    let is_in_cell = comment.contains(SEPARATORS) && (is_table_row || between.contains(SEPARATORS));
    let first_word = comment.trim_start_matches('#').split(' ').next().unwrap_or_default();

    // The `#` is inside a name in `KEY Hub#One` and `KEY C# node`, but not in `KEY@host#old`. A
    // longer word before `# ` is an alias only if other lines have an address there.
    let last_word = between.rsplit_once(char::is_whitespace).map_or("", |(_, word)| word);
    let is_in_name = last_word.ends_with(char::is_alphanumeric)
        && !last_word.contains(['@', ':', '.'])
        && (first_word.starts_with(char::is_alphanumeric)
            || last_word.len() == 1
            || expects_address);

    // The `#` is inside brackets in `KEY (Hub #2)`.
    let is_in_brackets = [('(', ')'), ('[', ']')].iter().any(|(open, close)| {
        between.rfind(*open) > between.rfind(*close) && comment.contains(*close)
    });

    let is_alias = is_in_cell || is_in_name || is_in_brackets || first_word.parse::<u32>().is_ok();

    let has_other_key = keys(comment).any(|other| !other.text.eq_ignore_ascii_case(key.text));
    if is_alias && !has_other_key { "" } else { comment }
}
