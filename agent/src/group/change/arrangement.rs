//! Matches the configured lists with the stored memberships, after the operator has added, renamed,
//! edited or deleted a list (G34).
//!
//! A *membership* is the node's stored place for one group, which also exists before it enters the
//! group and after it leaves. Each list takes the membership whose stored ring it resembles most. A
//! list that resembles none adopts an existing group whose members it all lists, or else gets a new
//! membership.

use crate::config::{Overlap, Ring};
use crate::group::list_link::member_list;
use crate::store::{StoredGroup, StoredRing};
use debal_liquidity::status::INVITED_GROUP;
use debal_protocol::group::Group;
use std::collections::BTreeSet;
use std::rc::Rc;

impl From<&Ring> for StoredRing {
    fn from(ring: &Ring) -> Self {
        let keys = ring.members.iter().map(|node| node.key).collect();
        Self { name: ring.name.clone(), keys }
    }
}

impl StoredGroup {
    /// Restores the ring's keys from the group's state, if `groups.json` was lost.
    pub(in crate::group) fn recover_keys(&mut self, group: Option<&Group>) {
        if let Some(ring) = self.ring.as_mut().filter(|ring| ring.keys.is_empty()) {
            ring.keys.extend(group.into_iter().flat_map(Group::listed_keys).copied());
        }
    }

    /// Chooses a label for a group that no configured list matches, and adds it to `taken`. If the
    /// name is taken already, the group's number is appended instead.
    pub(in crate::group) fn unique_label(&self, taken: &mut BTreeSet<String>) -> String {
        let name = self.ring.as_ref().map_or(INVITED_GROUP, |ring| ring.name.as_str());
        // No ring's name has a dot, so `NAME.NUMBER` cannot collide with one.
        if taken.insert(name.to_owned()) {
            name.to_owned()
        } else {
            format!("{name}.{}", self.number)
        }
    }
}

/// Whether the node is in a membership's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group) enum Presence {
    Outside,
    /// The node is creating or joining a group.
    Entering,
    Member,
    /// The node has left a ring's group, or was removed.
    Withdrawn,
}

/// One membership before a change.
#[derive(Clone)]
pub(in crate::group) struct Snapshot {
    pub(in crate::group) stored: StoredGroup,
    pub(in crate::group) presence: Presence,
    /// The group's stored state. If this is `None`, no list can adopt the group.
    pub(in crate::group) group: Option<Rc<Group>>,
}

/// One membership after the configured lists have been matched.
pub(in crate::group) struct Arranged {
    pub(in crate::group) ring: Option<Ring>,
    pub(in crate::group) presence: Presence,
    /// Whether the ring takes over a group that did not follow it.
    pub(in crate::group) is_adopted: bool,
    /// Whether the membership's group is, or will be, the one that sees our channels with the peers
    /// that are on no list.
    pub(in crate::group) takes_unlisted: bool,
}

impl Arranged {
    const fn new(ring: Option<Ring>, presence: Presence) -> Self {
        Self { ring, presence, is_adopted: false, takes_unlisted: false }
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.ring.is_some() || self.presence == Presence::Member
    }
}

/// Returns an entry for each of the `snapshots`, and then one for each ring that needs a new
/// membership.
pub(in crate::group) fn arrange(snapshots: &[Snapshot], rings: &[Ring]) -> Vec<Arranged> {
    let mut digests = BTreeSet::new();
    let mut lists = rings.to_vec();
    lists.retain(|ring| digests.insert(member_list(&ring.members).digest()));
    let mut arranged = take_matches(snapshots, &mut lists);

    // A list whose own membership has no group may adopt another group instead, but only if the
    // list was edited. The operator is warned only when a list changes, so an unchanged one would
    // adopt a group without notice.
    for (index, Snapshot { stored, presence, .. }) in snapshots.iter().enumerate() {
        if let Some(ring) = arranged[index].ring.clone()
            && *presence == Presence::Outside
            && similarity(stored, &ring) != Some(Similarity::SameKeys)
            && adopt(snapshots, &mut arranged, &ring)
        {
            arranged[index].ring = None;
        }
    }
    for ring in lists {
        if !adopt(snapshots, &mut arranged, &ring) {
            arranged.push(Arranged::new(Some(ring), Presence::Outside));
        }
    }

    if let Some(index) = home_of_unlisted(snapshots, &arranged) {
        arranged[index].takes_unlisted = true;
    }
    arranged
}

/// The ways in which a list can resemble a stored ring, strongest first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Similarity {
    SameKeys,
    SameName,
    MostPartners,
}

fn similarity(stored: &StoredGroup, list: &Ring) -> Option<Similarity> {
    let stored = stored.ring.as_ref()?;
    let list = StoredRing::from(list);
    let overlap = Overlap::of(&stored.keys, &list.keys, None);

    if stored.keys == list.keys {
        Some(Similarity::SameKeys)
    } else if stored.name == list.name && overlap.is_edit() {
        Some(Similarity::SameName)
    } else {
        overlap.keeps_most().then_some(Similarity::MostPartners)
    }
}

/// Finds the list that matches each stored ring, and removes it from `lists`.
fn take_matches(snapshots: &[Snapshot], lists: &mut Vec<Ring>) -> Vec<Arranged> {
    let mut arranged: Vec<_> =
        snapshots.iter().map(|snapshot| Arranged::new(None, snapshot.presence)).collect();

    for wanted in [Similarity::SameKeys, Similarity::SameName, Similarity::MostPartners] {
        for (snapshot, entry) in snapshots.iter().zip(&mut arranged) {
            if entry.ring.is_none() {
                let continues = |list: &Ring| similarity(&snapshot.stored, list) == Some(wanted);
                entry.ring = lists.iter().position(continues).map(|index| lists.remove(index));
            }
        }
    }
    arranged
}

/// Lets `ring` take over a group that follows no list, if the ring lists all its members. Returns
/// whether there was such a group.
fn adopt(snapshots: &[Snapshot], arranged: &mut [Arranged], ring: &Ring) -> bool {
    let list = member_list(&ring.members);
    for (Snapshot { group, .. }, entry) in snapshots.iter().zip(arranged) {
        if entry.ring.is_none()
            && group.as_ref().is_some_and(|group| group.can_be_adopted_by(&list))
        {
            entry.ring = Some(ring.clone());
            entry.is_adopted = true;
            return true;
        }
    }
    false
}

/// The index of the membership whose group sees our channels with the peers that are on no list. A
/// ring keeps this role even while it has no group, so that no other group sees those channels in
/// the meantime.
fn home_of_unlisted(snapshots: &[Snapshot], arranged: &[Arranged]) -> Option<usize> {
    let mut pairs = snapshots.iter().zip(arranged);
    let present = pairs.position(|(old, new)| old.stored.takes_unlisted && new.is_in_use());
    let has_had_group = |entry: &Arranged| {
        entry.is_in_use() && matches!(entry.presence, Presence::Member | Presence::Withdrawn)
    };

    present
        .or_else(|| arranged.iter().position(has_had_group))
        .or_else(|| arranged.iter().position(Arranged::is_in_use))
}
