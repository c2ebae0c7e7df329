//! Reads a member list as it is pasted from a chat, a spreadsheet or another tool.
//!
//! A line that could be a member is never skipped silently: it becomes an entry, an error or a
//! note.

mod address;
mod comments;
mod json;
mod layout;
mod row;
#[cfg(test)]
mod tests;

use address::Network;
use debal_text::Failure;
use std::collections::BTreeMap;

pub(super) use row::Row;

/// The notation that identifies a member in a pasted list, such as a node key or an alias.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Alias,
    Key,
    Uri,
    Link,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) line: usize,
    /// The member's node key in lower-case hex, or its alias.
    pub(super) word: String,
    pub(super) form: Form,
    /// The member's addresses, each as `HOST:PORT`.
    pub(super) addresses: Vec<String>,
}

/// A line that was skipped as the member list's title or footer.
#[derive(Debug)]
pub(super) struct Prose {
    pub(super) line: usize,
    /// The line's text, if that could also be a node's alias.
    pub(super) alias: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct PastedList {
    pub(super) entries: Vec<Entry>,
    pub(super) prose: Vec<Prose>,
    /// Warnings for the operator about keys and addresses that follow a `#` on their line.
    comment_notes: Vec<String>,
    /// Problems, such as an invalid address, that allow a payment around the ring but prevent using
    /// the list as `group.members`.
    pub(super) doubts: Vec<Failure>,
}

pub(super) fn invalid(line: usize, text: impl std::fmt::Display) -> Failure {
    Failure::invalid(format!("line {line}: {text}"))
}

impl PastedList {
    pub(super) fn read(text: &str) -> Result<Self, Failure> {
        let mut list = Self::default();
        let rows = match json::rows(text) {
            Some(rows) => rows,
            None => layout::rows(text, &mut list)?,
        };

        // Invalid JSON is still readable as text if each of its lines has a key.
        if rows.iter().any(|row| row.text.contains("\":") && !row::has_key(&row.text))
            && let Some(failure) = json::syntax_error(text)
        {
            return Err(failure);
        }

        let entries = rows.iter().map(|row| row.entries(&mut list.doubts));
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        if let Some(chain) = chain_of_pairs(&entries) {
            list.entries = chain;
        } else {
            list.doubts.extend(rows.iter().filter_map(Row::stray_field));
            list.entries = entries.into_iter().flatten().collect();
        }

        list.merge_repetitions()?;
        Ok(list)
    }

    /// Merges adjacent entries for one node in different notations, and drops a final repeat of the
    /// first member. Any other duplicate is an error, as another node may have been meant.
    pub(super) fn merge_repetitions(&mut self) -> Result<(), Failure> {
        // A member may appear twice in a row: by node key, then by node URI or web link. It may
        // also have one URI for clearnet and one for Tor.
        self.entries.dedup_by(|next, kept| {
            (next.form != kept.form || kept.lacks_network_of(next)) && kept.absorb(next)
        });

        // The first member may be repeated at the end, to close the ring.
        if let [first, _, _, .., last] = self.entries.as_mut_slice()
            && first.absorb(last)
        {
            self.entries.pop();
        }

        let mut lines = BTreeMap::new();
        for Entry { line, word, .. } in &self.entries {
            if let Some(earlier) = lines.insert(word.to_ascii_lowercase(), line) {
                let text = format!("{word} is already on line {earlier}; remove one");
                return Err(invalid(*line, text));
            }
        }
        Ok(())
    }

    /// Returns warnings for the operator about the lines, keys and addresses that were skipped.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let skipped = |prose: &Prose| format!("line {} has no key, and was skipped", prose.line);
        self.prose.iter().map(skipped).chain(self.comment_notes.iter().cloned())
    }
}

impl Entry {
    /// Whether both entries have addresses, and the first address of `other` is on a network, such
    /// as Tor, on which this entry has none.
    fn lacks_network_of(&self, other: &Self) -> bool {
        let Some(network) = other.addresses.first().map(|address| Network::of(address)) else {
            return false;
        };
        !self.addresses.is_empty() && self.addresses.iter().all(|own| Network::of(own) != network)
    }

    /// Takes the addresses of `other` if that is the same member, and returns whether it is.
    fn absorb(&mut self, other: &Self) -> bool {
        let is_same = self.word == other.word;
        if is_same {
            self.addresses.extend_from_slice(&other.addresses);
        }
        is_same
    }
}

/// The members in ring order, if each row names the two ends of a channel and they all connect.
fn chain_of_pairs(rows: &[Vec<Entry>]) -> Option<Vec<Entry>> {
    let pairs = rows.iter().map(|row| <&[Entry; 2]>::try_from(row.as_slice()).ok());
    let mut pairs: Vec<_> = pairs.collect::<Option<_>>()?;
    if pairs.len() < 2 {
        return None;
    }

    let mut chain = pairs.remove(0).to_vec();
    while !pairs.is_empty() {
        let last = chain.last_mut()?;
        let index = pairs.iter().position(|pair| pair.iter().any(|end| end.word == last.word))?;
        let next = pairs.remove(index).iter().filter(|end| !last.absorb(end));
        let next: Vec<Entry> = next.cloned().collect();
        chain.extend(next);
    }
    Some(chain)
}
