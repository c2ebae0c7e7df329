//! Converts a pasted list of a ring's members into entries for the setting `group.members`.
//!
//! A listed node is trusted, and anybody can take an alias, so only full keys are accepted.

use super::file::Document;
use super::pasted::{Entry, Form, PastedList};
use crate::search::names::Named;
use crate::search::targets::IndexedSnapshot;
use debal_text::Failure;
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::fmt;

/// A ring member's node key, and its network address if the member list gives one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedMember {
    /// The node's public key, in lower-case hex.
    pub key: String,
    /// The node's address, as `HOST:PORT`.
    pub address: Option<String>,
}

impl fmt::Display for ListedMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)?;
        self.address.iter().try_for_each(|address| write!(f, "@{address}"))
    }
}

/// A pasted list in which every member has its key.
#[derive(Debug)]
pub struct MemberList {
    /// The members, in the order in which they are listed.
    pub members: Vec<ListedMember>,
    /// Warnings for the operator about lines and addresses that were skipped.
    pub notes: Vec<String>,
}

impl MemberList {
    /// Parses `igniter.conf` or a member list, with any number of members.
    ///
    /// # Errors
    /// A member has no node key, or a line is invalid or ambiguous.
    pub fn read(text: &str) -> Result<Self, Failure> {
        let list = Self::of(Document::read(text)?.list, None)?;
        if list.members.is_empty() && text.contains(char::is_alphanumeric) {
            return Err(Failure::invalid("the list has no node key outside its comments"));
        }
        Ok(list)
    }

    /// Validates a parsed member list, and rejects members given by alias. `graph` serves only
    /// to suggest their node keys in the error.
    pub(super) fn of(list: PastedList, graph: Option<&IndexedSnapshot>) -> Result<Self, Failure> {
        let aliases = Vec::from_iter(list.entries.iter().filter(|entry| entry.form == Form::Alias));
        if !aliases.is_empty() {
            return Err(alias_refusal(&aliases, graph));
        }

        let notes = list.notes().chain(list.entries.iter().filter_map(address_note)).collect();
        if let Some(doubt) = list.doubts.into_iter().next() {
            return Err(doubt);
        }

        let members = list.entries.into_iter().map(member).collect();
        Ok(Self { members, notes })
    }

    /// Each member as `KEY` or `KEY@HOST:PORT`.
    pub fn entries(&self) -> Vec<String> {
        self.members.iter().map(ToString::to_string).collect()
    }
}

fn member(entry: Entry) -> ListedMember {
    ListedMember { key: entry.word, address: entry.addresses.into_iter().next() }
}

/// Names the address that is kept, if a member has several.
fn address_note(entry: &Entry) -> Option<String> {
    let (kept, others) = entry.addresses.split_first()?;
    let dropped: BTreeSet<&str> =
        others.iter().filter(|other| *other != kept).map(String::as_str).collect();
    let dropped = Vec::from_iter(dropped).join(" or ");

    (!dropped.is_empty()).then(|| {
        format!("line {}: only the first address is saved: {kept}, not {dropped}", entry.line)
    })
}

/// The error for members listed by alias, which suggests their keys from the graph.
fn alias_refusal(aliases: &[&Entry], snapshot: Option<&IndexedSnapshot>) -> Failure {
    let found = |listed: &Entry| {
        let snapshot = snapshot?;
        let senders = snapshot.graph.arcs().iter().map(|arc| snapshot.graph.key(arc.from));
        let nodes: BTreeSet<NodeKey> = senders.chain([snapshot.info.key]).collect();
        match snapshot.names.resolve(&listed.word, &nodes, &[]) {
            Ok(Named::Node(key)) => Some(format!("; the graph has\n{}", key)),
            _ => None,
        }
    };
    let line = |listed: &Entry| {
        let word = debal_text::visible(&listed.word);
        format!(
            "line {}: {word} is no full key{}\n",
            listed.line,
            found(listed).unwrap_or_else(|| ".".to_owned())
        )
    };

    let lines: String = aliases.iter().copied().map(line).collect();
    Failure::invalid(format!(
        "{lines}Anybody can take an alias: ask each member to confirm its key, and list that. \
         Start a line that is no member with \"# \""
    ))
}
