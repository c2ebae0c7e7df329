//! Reads the keys, or the alias, of one row of a list.

use super::{Entry, Form, address, invalid};
use debal_text::Failure;
use std::ops::RangeInclusive;

const KEY_DIGITS: usize = 66;
/// The word lengths close enough to a node key's 66 digits to suggest a mistyped key.
const NEARLY_KEY: RangeInclusive<usize> = 58..=74;
/// The minimum number of hex digits for a word that starts with 02 or 03 to be a truncated key.
const FRAGMENT_DIGITS: usize = 16;
const TXID_DIGITS: usize = 64;
const MAX_HOST_BYTES: usize = 255;
pub(super) const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// One line of a member list without its comment, or one element of a list in JSON.
pub(in crate::command::ring) struct Row {
    pub(super) line: usize,
    pub(super) text: String,
    /// The content of the row's address column.
    pub(super) address: Option<String>,
}

/// A run of ASCII letters and digits, with the text around it.
pub(super) struct Word<'a> {
    pub(super) before: &'a str,
    pub(super) text: &'a str,
    pub(super) after: &'a str,
}

impl Word<'_> {
    /// The reason for which the word is not a node key. `None` if it is one.
    fn key_error(&self) -> Option<String> {
        if let Some(odd) = self.text.chars().find(|letter| !letter.is_ascii_hexdigit()) {
            Some(format!("{odd:?} is not a hex digit"))
        } else if self.text.len() != KEY_DIGITS {
            Some(format!("this key has {} digits, not {KEY_DIGITS}", self.text.len()))
        } else {
            (!self.has_key_prefix()).then(|| "a public key starts with 02 or 03".to_owned())
        }
    }

    fn has_key_prefix(&self) -> bool {
        self.text.starts_with("02") || self.text.starts_with("03")
    }

    /// Whether the word is a node key, possibly mistyped or truncated.
    pub(super) fn resembles_key(&self) -> bool {
        let digits = self.text.bytes().take_while(u8::is_ascii_hexdigit).count();
        let is_similar = NEARLY_KEY.contains(&self.text.len())
            || (self.has_key_prefix() && digits >= FRAGMENT_DIGITS);
        is_similar && !self.is_in_host()
    }

    /// Whether the word is part of the host in `KEY@HOST`.
    fn is_in_host(&self) -> bool {
        let preceding = self.before.chars().rev().take(MAX_HOST_BYTES);
        let host_bytes = preceding.take_while(|letter| address::is_host_letter(*letter)).count();
        let before_host = self.before[..self.before.len() - host_bytes].trim_end();
        let Some(before_at) = before_host.strip_suffix('@') else { return false };
        let digits = before_at.trim_end().bytes().rev().take_while(u8::is_ascii_hexdigit).count();

        // A whole key at the end of a host is more likely the next member.
        let rest = self.after.strip_prefix(['.', ':', '-']);
        let continues = rest.is_some_and(|rest| rest.starts_with(address::is_host_letter));
        digits == KEY_DIGITS && (continues || !NEARLY_KEY.contains(&self.text.len()))
    }

    /// Whether the word is a transaction id. One that starts with 02 or 03 could be a truncated
    /// key, so it must be followed by `:` or end a path.
    fn is_txid(&self) -> bool {
        self.text.len() == TXID_DIGITS
            && (!self.has_key_prefix() || self.after.starts_with(':') || self.before.ends_with('/'))
    }
}

pub(super) fn words(text: &str) -> impl Iterator<Item = Word<'_>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end + text[end..].find(|letter: char| letter.is_ascii_alphanumeric())?;
        end = start + text[start..].bytes().take_while(u8::is_ascii_alphanumeric).count();
        Some(Word { before: &text[..start], text: &text[start..end], after: &text[end..] })
    })
}

/// The valid node keys in a text.
pub(super) fn keys(text: &str) -> impl Iterator<Item = Word<'_>> {
    words(text).filter(|word| {
        word.text.len() == KEY_DIGITS && word.key_error().is_none() && !word.is_in_host()
    })
}

pub(super) fn has_key(text: &str) -> bool {
    keys(text).next().is_some()
}

/// Whether a text has a node key, even a mistyped one.
pub(super) fn mentions_key(text: &str) -> bool {
    words(text).any(|word| word.resembles_key())
}

pub(super) fn has_several_keys(text: &str) -> bool {
    let mut keys = keys(text);
    keys.next().is_some_and(|first| keys.any(|key| !key.text.eq_ignore_ascii_case(first.text)))
}

/// The text after the number or bullet of a list item.
pub(super) fn without_marker(text: &str) -> &str {
    let text = text.trim().trim_start_matches(['-', '*', '>', '•']).trim_start();
    let after_digits = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let rest = after_digits.strip_prefix(['.', ')']).filter(|_| after_digits.len() < text.len());
    rest.filter(|rest| rest.starts_with(' ')).unwrap_or(text).trim()
}

impl Row {
    pub(in crate::command::ring) fn new(line: usize, text: &str) -> Self {
        Self { line, text: text.to_owned(), address: None }
    }

    /// The members in this row: one for each node key, or its alias if it has no key. `doubts`
    /// collects the lesser problems, which prevent only the list's use as `group.members`.
    pub(in crate::command::ring) fn entries(
        &self,
        doubts: &mut Vec<Failure>,
    ) -> Result<Vec<Entry>, Failure> {
        self.check_keys(doubts)?;

        let line = self.line;
        if !has_key(&self.text) {
            let word = without_marker(&self.text).trim_matches(['"', ',', ';']).to_owned();
            let alias = Entry { line, word, form: Form::Alias, addresses: Vec::new() };
            return Ok(if alias.word.is_empty() { Vec::new() } else { vec![alias] });
        }

        let mut normalize = |written: &str| {
            let address = address::normalize(written);
            if address.is_none() {
                doubts.push(invalid(line, "the address is invalid; write KEY@HOST:PORT"));
            }
            address
        };

        let mut entries = Vec::new();
        for key in keys(&self.text) {
            let written = address::after_key(key.after);
            let form = match written {
                Some(_) => Form::Uri,
                None if key.before.ends_with('/') => Form::Link,
                None => Form::Key,
            };
            let addresses = Vec::from_iter(written.and_then(&mut normalize));
            entries.push(Entry { line, word: key.text.to_lowercase(), form, addresses });
        }
        entries.dedup_by(|next, kept| kept.absorb(next));

        // An address that is not attached to a key can be assigned only if the row has one member.
        let column = self.address.as_deref().unwrap_or_default();
        let elsewhere = address::standalone(&self.text).filter(|word| !column.contains(*word));
        let others: Vec<String> =
            address::in_cell(column).chain(elsewhere).filter_map(normalize).collect();
        let is_taken = |address| entries.iter().any(|entry| entry.addresses.contains(address));
        if !others.iter().all(is_taken) {
            match entries.as_mut_slice() {
                [entry] => entry.addresses.extend(others),
                _ => doubts.push(invalid(line, "write each address as KEY@HOST:PORT")),
            }
        }
        Ok(entries)
    }

    /// Fails if the row has a mistyped key of about the right length. If the row also has a valid
    /// key, two cases only add to `doubts`: a short fragment of a key, and a word of the wrong
    /// length that follows the valid key.
    fn check_keys(&self, doubts: &mut Vec<Failure>) -> Result<(), Failure> {
        // The placeholder in igniter's sample configuration.
        if self.text.contains("_EDIT_ME_") {
            let text =
                "this is still the sample: remove _EDIT_ME_, and put your members' keys here";
            return Err(invalid(self.line, text));
        }

        let has_key = has_key(&self.text);
        let is_abbreviation =
            |word: &Word<'_>| keys(&self.text).any(|key| key.text.starts_with(word.text));
        for word in words(&self.text).filter(Word::resembles_key) {
            let Some(fault) = word.key_error() else { continue };
            if has_key && (word.is_txid() || is_abbreviation(&word)) {
                continue;
            }

            let failure = invalid(self.line, format!("{fault}; copy it again"));
            let is_note = word.text.len() != KEY_DIGITS && self::has_key(word.before);
            if NEARLY_KEY.contains(&word.text.len()) && !is_note {
                return Err(failure);
            }
            doubts.extend(has_key.then_some(failure));
        }
        Ok(())
    }

    /// An error if a row with several node keys has a field that may be a member without a key.
    pub(super) fn stray_field(&self) -> Option<Failure> {
        if !has_several_keys(&self.text) {
            return None;
        }

        let text = without_marker(&self.text);
        let label_end = keys(text).next()?.before.rfind([':', '=']).map_or(0, |index| index + 1);
        let text = &text[label_end..];
        let fields = text.split(SEPARATORS).flat_map(|field| {
            let is_list = has_several_keys(field);
            field.split(move |letter: char| is_list && letter.is_whitespace())
        });
        let is_name = |field: &&str| field.contains(char::is_alphanumeric) && !field.ends_with(':');
        let fields: Vec<&str> = fields.filter(is_name).collect();

        // Alternating names and keys are members with their aliases.
        let is_named_key =
            |pair: &[&str]| matches!(pair, [name, key] if !has_key(name) && has_key(key));
        if fields.chunks(2).all(is_named_key) {
            return None;
        }
        let stray = fields.into_iter().find(|field| !has_key(field))?.trim();
        Some(invalid(self.line, format!("{stray:?} is no full key; write one member per line")))
    }
}
