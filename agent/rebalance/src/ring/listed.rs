//! The members of a ring as the entries of `group.members`.
//!
//! A listed node is trusted, and anybody can take an alias, so only full keys are accepted.

use super::file::{Listed, RingFile};
use crate::failure::Failure;
use crate::search::graph::Key;
use crate::search::names::{Named, hex};
use crate::search::targets::Read;
use std::collections::BTreeSet;
use std::fmt;

/// A node key, with the address that the file has beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedMember {
    /// In lower-case hex.
    pub key: String,
    /// `HOST:PORT`.
    pub address: Option<String>,
}

impl fmt::Display for ListedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)?;
        self.address.iter().try_for_each(|address| write!(f, "@{address}"))
    }
}

fn is_key(listed: &Listed) -> bool {
    crate::engine::cln::bytes::<33>(&listed.word).is_some()
}

/// `None` if a line has no key. `text` is the file that `ring` was read from.
pub(super) fn members(ring: &RingFile, text: &str) -> Option<Vec<ListedMember>> {
    let member = |listed: &Listed| {
        let row = text.lines().nth(listed.line.saturating_sub(1)).unwrap_or_default();
        let member = ListedMember { key: listed.word.clone(), address: address(row, &listed.word) };
        is_key(listed).then_some(member)
    };
    ring.members.iter().map(member).collect()
}

/// A Telegram name also follows an `@`, and has no port.
fn address(row: &str, key: &str) -> Option<String> {
    let row = row.to_ascii_lowercase();
    let (_, rest) = row.split_once(key)?;
    let rest = rest.trim_start().strip_prefix('@')?.trim_start();
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".:-[]".contains(letter);
    let address = rest.split(|letter| !is_allowed(letter)).next()?;

    let (host, port) = address.rsplit_once(':')?;
    (!host.is_empty() && port.parse::<u16>().is_ok()).then(|| address.to_owned())
}

/// The refusal of the lines without a key, with the keys that the graph has for them.
pub(super) fn refusal(ring: &RingFile, read: Option<&Read>) -> Failure {
    let found = |listed: &Listed| {
        let read = read?;
        let senders = read.map.arcs().iter().map(|arc| read.map.key(arc.from));
        let nodes: BTreeSet<Key> = senders.chain([read.info.key]).collect();
        match read.names.resolve(&listed.word, &nodes, &[]) {
            Ok(Named::Node(key)) => Some(format!("; the graph has\n{}", hex(&key))),
            _ => None,
        }
    };
    let line = |listed: &Listed| {
        let word = debal_text::visible(&listed.word);
        format!(
            "line {}: {word} is no full key{}\n",
            listed.line,
            found(listed).unwrap_or_default()
        )
    };

    let lines: String = ring.members.iter().filter(|listed| !is_key(listed)).map(line).collect();
    Failure::invalid(format!(
        "nothing was written.\n{lines}Anybody can take an alias: ask each member to confirm its \
         key, and write that in the file"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> Option<Vec<String>> {
        let members = members(&super::super::file::read(text).unwrap(), text)?;
        Some(members.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn keys_keep_their_addresses_and_an_alias_is_refused() {
        let [a, b, c, d] = ["aa", "bb", "cc", "dd"].map(|byte| format!("02{}", byte.repeat(32)));
        let text = format!(
            "{}@Node.example:9735, # ada\n- {b} @ [2001:db8::1]:9736\n{c} @carol\n{d}\n",
            a.to_uppercase()
        );
        let expected = [format!("{a}@node.example:9735"), format!("{b}@[2001:db8::1]:9736"), c, d];
        assert_eq!(entries(&text), Some(expected.to_vec()));

        assert_eq!(entries(&format!("{a}\nbob\n")), None);
        assert_eq!(entries(&format!("{a}\n{}\n", &b[..20])), None);
    }
}
