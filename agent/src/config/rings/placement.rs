//! Decides whether a list is a new ring or the successor of a saved one.
//!
//! A wrong replacement would vote to remove a ring's members and invite strangers into its group,
//! so a doubtful list is left to the operator.

use super::overlap::Overlap;
use super::{MAX_RINGS, Ring, RingName};
use crate::config::{Changes, ConfigError, ListedNode, read_members};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A list as it is configured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedRing {
    pub(crate) name: RingName,
    /// Each is `KEY` or `KEY@HOST:PORT`.
    pub(crate) entries: Vec<String>,
    /// The flag or variable that overrides the file.
    pub(crate) fixed_by: Option<String>,
}

impl SavedRing {
    /// The rings that the agent will have once `changes` are saved: the default ring first, and
    /// then by name.
    pub(crate) fn after(saved: &[Self], changes: &Changes) -> Result<Vec<Ring>, ConfigError> {
        let mut lists: BTreeMap<_, _> =
            saved.iter().map(|ring| (ring.name.clone(), ring.entries.clone())).collect();
        for (key, text) in changes {
            if let Some(Ok(name)) = RingName::of_key(key)
                && saved.iter().all(|ring| ring.name != name || ring.fixed_by.is_none())
            {
                lists.insert(
                    name,
                    read_members(key, text.as_deref().unwrap_or_default())?.entries(),
                );
            }
        }

        let mut rings = Vec::new();
        for (name, entries) in lists {
            rings.push(Ring { members: ListedNode::read_all(&name.key(), &entries)?, name });
        }
        rings.retain(|ring| !ring.members.is_empty());
        rings.sort_by_key(|ring| !ring.name.is_default());
        Ok(rings)
    }
}

/// A member list that the operator is about to save.
#[derive(Default)]
pub(crate) struct NewList<'a> {
    pub(crate) entries: &'a [String],
    /// This node's key; `None` while the agent is stopped.
    pub(crate) own_key: Option<&'a str>,
    /// The name of the ring to replace or add, if the operator has given one.
    pub(crate) name: Option<RingName>,
    /// The name to use if the list is an additional ring, unless that name is taken.
    pub(crate) suggested_name: Option<RingName>,
}

/// The effect of saving a list.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Placement {
    pub(crate) ring: RingName,
    pub(crate) replaces: bool,
    pub(crate) added: Vec<String>,
    pub(crate) dropped: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlacementError {
    #[error("the list must be equal on every host, and lacks this node: {0}")]
    LacksOwnNode(String),
    #[error("the list may be a new ring or a changed one; it shares partners with: {}", names(.0))]
    Ambiguous(Vec<RingName>),
    #[error("the ring {0} has exactly these nodes already")]
    Duplicate(RingName),
    #[error(
        "the list keeps too few partners of the ring {0} to continue its group; run `debal ring \
         end {0}` first, or choose another name"
    )]
    Unrelated(RingName),
    #[error("the list of the ring {ring} is set by {by}, which overrides the file")]
    Overridden { ring: RingName, by: String },
    #[error("this node has {MAX_RINGS} rings, which is the limit; end one first")]
    TooMany,
}

fn names(rings: &[RingName]) -> String {
    rings.iter().map(RingName::as_str).collect::<Vec<_>>().join(", ")
}

fn keys(entries: &[String]) -> BTreeSet<&str> {
    entries.iter().filter_map(|entry| entry.split('@').next()).collect()
}

impl NewList<'_> {
    pub(crate) fn place(&self, saved: &[SavedRing]) -> Result<Placement, PlacementError> {
        let new_keys = keys(self.entries);
        if let Some(own) = self.own_key.filter(|own| !new_keys.contains(own)) {
            return Err(PlacementError::LacksOwnNode(own.to_owned()));
        }

        let equal = saved.iter().find(|ring| keys(&ring.entries) == new_keys);
        let ring = match (&self.name, equal.map(|ring| &ring.name)) {
            (Some(name), Some(equal)) if name != equal => {
                return Err(PlacementError::Duplicate(equal.clone()));
            }
            (Some(name), _) | (None, Some(name)) => name.clone(),
            (None, None) => self.infer_ring(saved)?,
        };

        let old = saved.iter().find(|old| old.name == ring);
        if let Some(by) = old.and_then(|old| old.fixed_by.clone()) {
            return Err(PlacementError::Overridden { ring, by });
        }
        if old.is_some_and(|old| !self.overlap(old).is_edit()) {
            return Err(PlacementError::Unrelated(ring));
        }
        if old.is_none() && saved.len() >= MAX_RINGS {
            return Err(PlacementError::TooMany);
        }

        let old_keys = old.map(|old| keys(&old.entries)).unwrap_or_default();
        Ok(Placement {
            ring,
            replaces: old.is_some(),
            added: new_keys.difference(&old_keys).map(ToString::to_string).collect(),
            dropped: old_keys.difference(&new_keys).map(ToString::to_string).collect(),
        })
    }

    /// Chooses the ring for a list that the operator has not named: a new ring if it shares no
    /// partner with a saved one, and otherwise the one that it clearly replaces.
    fn infer_ring(&self, saved: &[SavedRing]) -> Result<RingName, PlacementError> {
        let mut overlaps: BTreeMap<&RingName, Overlap> =
            saved.iter().map(|ring| (&ring.name, self.overlap(ring))).collect();
        overlaps.retain(|_, overlap| overlap.shared_partners > 0);
        if overlaps.is_empty() {
            return self.unused_name(saved).ok_or(PlacementError::TooMany);
        }

        // On a node with several rings, a list that keeps only half of the partners may be a new
        // ring.
        let mut candidates = overlaps.clone();
        candidates.retain(|_, overlap| {
            overlap.is_edit() && (saved.len() == 1 || overlap.is_nested || overlap.keeps_most())
        });

        // An edit of one ring can also keep most partners of a similar ring. So a candidate is
        // chosen only if it outranks all others.
        let outranks = |first: &Overlap, other: &Overlap| {
            first.is_nested && !other.is_nested && first.shared_partners > other.shared_partners
        };
        let replaced = candidates.iter().find(|(ring, first)| {
            candidates.iter().all(|(name, other)| name == *ring || outranks(first, other))
        });

        replaced
            .map(|(ring, _)| RingName::clone(ring))
            .ok_or_else(|| PlacementError::Ambiguous(overlaps.into_keys().cloned().collect()))
    }

    fn overlap(&self, ring: &SavedRing) -> Overlap {
        Overlap::of(&keys(&ring.entries), &keys(self.entries), self.own_key.as_ref())
    }

    fn unused_name(&self, saved: &[SavedRing]) -> Option<RingName> {
        if saved.is_empty() {
            return Some(RingName::default());
        }

        let numbered = (2..=MAX_RINGS + 1).map(|number| RingName(format!("ring-{number}")));
        let mut names = self.suggested_name.clone().into_iter().chain(numbered);
        names.find(|name| saved.iter().all(|ring| ring.name != *name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a partner, beside this node.
    fn entries(partners: &str) -> Vec<String> {
        partners.chars().map(String::from).chain(["me@host:1".to_owned()]).collect()
    }

    /// Each ring is named by its partners.
    fn saved(rings: &str) -> Vec<SavedRing> {
        let ring = |partners: &str| SavedRing {
            name: partners.parse().unwrap(),
            entries: entries(partners),
            fixed_by: None,
        };
        rings.split_whitespace().map(ring).collect()
    }

    #[test]
    fn a_list_is_added_replaces_one_ring_or_is_refused() {
        for (rings, partners, expected) in [
            ("", "ab", Some("default")),
            ("ab", "cd", Some("ring-2")),
            ("ab abc", "ba", Some("ab")),
            ("ab cd", "abxyz", Some("ab")),
            ("abcde", "a", Some("abcde")),
            ("abc cde", "abx", Some("abc")),
            ("abc cde", "bcx", Some("abc")),
            ("abc abde", "abdex", Some("abde")),
            ("ab", "ax", Some("ab")),
            ("abcd", "abxy", Some("abcd")),
            ("abc", "ax", None),
            ("ab cd", "ax", None),
            ("ab cde", "abcde", None),
            ("abc abd", "ab", None),
            ("abc abd", "abx", None),
            ("a abc", "abx", None),
        ] {
            for own_key in [None, Some("me")] {
                let list = NewList { entries: &entries(partners), own_key, ..NewList::default() };
                let ring = list.place(&saved(rings)).ok().map(|placement| placement.ring);
                assert_eq!(ring.as_ref().map(RingName::as_str), expected, "{rings}: {partners}");
            }
        }
    }

    #[test]
    fn a_name_settles_a_doubt_but_lifts_no_limit() {
        let entries = &entries("ax");
        let place = |name: &str, rings: &str| {
            NewList { entries, name: name.parse().ok(), ..NewList::default() }.place(&saved(rings))
        };

        let replacement = place("ab", "ab").unwrap();
        assert!(replacement.replaces);
        assert_eq!(replacement.added, ["x"]);
        assert_eq!(replacement.dropped, ["b"]);
        assert!(!place("new", "ab").unwrap().replaces);

        assert_eq!(place("abc", "abc"), Err(PlacementError::Unrelated("abc".parse().unwrap())));

        let sixteen = "a b c d e f g h i j k l m n o p";
        assert_eq!(place("new", sixteen), Err(PlacementError::TooMany));
        assert!(place("a", sixteen).unwrap().replaces);
        assert_eq!(place("p", sixteen), Err(PlacementError::Unrelated("p".parse().unwrap())));
        assert_eq!(place("new", "ax"), Err(PlacementError::Duplicate("ax".parse().unwrap())));
    }

    #[test]
    fn a_file_name_that_is_taken_replaces_nothing() {
        let suggested_name = "ab".parse().ok();
        let list = NewList { entries: &entries("xy"), suggested_name, ..NewList::default() };
        assert_eq!(list.place(&saved("cd")).unwrap().ring.as_str(), "ab");
        assert_eq!(list.place(&saved("ab")).unwrap().ring.as_str(), "ring-2");
    }
}
