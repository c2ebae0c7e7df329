//! Decides which of the node's groups may see our channels with each peer (M3).
//!
//! A peer has at most one *home* group, which is normally the oldest whose list names the peer.
//! Only the home gets our bids and priced offers for those channels. Other groups in which the peer
//! is a partner get only our loans, and the remaining groups get nothing.

use debal_types::NodeKey;
use std::collections::BTreeSet;

/// A group's access to our channels with one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    None,
    Loans,
    /// The group gets the loans, the bids and the priced offers.
    Home,
}

/// The nodes of one group, which `slot` identifies.
pub(super) struct GroupNodes<Slot> {
    pub(super) slot: Slot,
    /// The keys of the ring's list; empty for an invited group.
    pub(super) listed: BTreeSet<NodeKey>,
    pub(super) roster: BTreeSet<NodeKey>,
    /// Whether this group is the home of the peers that are on no list.
    pub(super) takes_unlisted: bool,
}

impl<Slot> GroupNodes<Slot> {
    /// Whether `node` is a partner in this group: it is on the ring's list, or on the roster of an
    /// invited group. A ring's unlisted guest is no partner, because any voter can add one.
    fn has_partner(&self, node: NodeKey) -> bool {
        if self.listed.is_empty() {
            self.roster.contains(&node)
        } else {
            self.listed.contains(&node)
        }
    }
}

pub(super) struct Assignment<Slot> {
    /// The groups, oldest first. A stored group is included even before it is running, so that a
    /// restart does not change any peer's home.
    groups: Vec<GroupNodes<Slot>>,
    listed: BTreeSet<NodeKey>,
}

impl<Slot: Copy + Eq> Assignment<Slot> {
    /// Creates the assignment. `configured` has the keys of all lists, including the lists that
    /// have no group yet.
    pub(super) fn new(
        groups: Vec<GroupNodes<Slot>>,
        configured: impl Iterator<Item = NodeKey>,
    ) -> Self {
        let stored = groups.iter().flat_map(|group| &group.listed).copied();
        Self { listed: configured.chain(stored).collect(), groups }
    }

    pub(super) fn oldest(&self) -> Option<Slot> {
        self.groups.first().map(|group| group.slot)
    }

    fn group_of_unlisted(&self) -> Option<&GroupNodes<Slot>> {
        self.groups.iter().find(|group| group.takes_unlisted)
    }

    /// The home of the peers that no list or roster has.
    pub(super) fn home_of_unlisted(&self) -> Option<Slot> {
        self.group_of_unlisted().map(|group| group.slot)
    }

    pub(super) fn is_listed(&self, peer: NodeKey) -> bool {
        self.listed.contains(&peer)
    }

    pub(super) fn home(&self, peer: NodeKey) -> Option<Slot> {
        let of_unlisted = self.group_of_unlisted();
        let home = if self.is_listed(peer) {
            self.groups.iter().find(|ring| ring.listed.contains(&peer))
        } else if of_unlisted.is_some_and(|group| group.roster.contains(&peer)) {
            of_unlisted
        } else {
            self.groups.iter().find(|group| group.has_partner(peer)).or(of_unlisted)
        };
        home.map(|group| group.slot)
    }

    pub(super) fn access(&self, slot: Slot, peer: NodeKey) -> Access {
        if self.home(peer) == Some(slot) {
            Access::Home
        } else if self.groups.iter().any(|group| group.slot == slot && group.has_partner(peer)) {
            Access::Loans
        } else {
            Access::None
        }
    }

    pub(super) fn nodes(&self) -> BTreeSet<NodeKey> {
        let rosters = self.groups.iter().flat_map(|group| &group.roster);
        rosters.chain(&self.listed).copied().collect()
    }
}
