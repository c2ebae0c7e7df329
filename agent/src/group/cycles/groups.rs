//! The node's groups as they are now, and the group that each peer belongs to (M3).

use super::Handle;
use crate::config::{ListedNode, Ring};
use crate::group::link::{GroupLink, GroupSlot, GroupView, MemberView};
use debal_cycles::NodeKey;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The nodes of one ring. A group without a list has none.
#[derive(Clone, Debug, Default)]
pub(super) struct List(pub(super) Arc<[ListedNode]>);

impl List {
    pub(super) fn of(link: &GroupLink, rings: &[Ring]) -> Self {
        let ring = link.ring().and_then(|name| rings.iter().find(|ring| ring.name == name));
        ring.map(|ring| Self(Arc::clone(&ring.members))).unwrap_or_default()
    }

    pub(super) fn contains(&self, node: NodeKey) -> bool {
        self.0.binary_search_by_key(&node, |listed| listed.key).is_ok()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = NodeKey> {
        self.0.iter().map(|listed| listed.key)
    }
}

pub(super) fn listed_keys(rings: &[Ring]) -> impl Iterator<Item = NodeKey> {
    rings.iter().flat_map(|ring| ring.members.iter()).map(|listed| listed.key)
}

/// A group whose session is running.
#[derive(Clone)]
pub(crate) struct JoinedGroup {
    pub(crate) link: GroupLink,
    pub(crate) view: GroupView,
    pub(super) list: List,
}

impl JoinedGroup {
    fn of(link: GroupLink, rings: &[Ring]) -> Option<Self> {
        let view = link.view().borrow().clone()?;
        Some(Self { list: List::of(&link, rings), link, view })
    }

    pub(super) fn roster(&self) -> BTreeSet<NodeKey> {
        self.view.members.iter().map(|member| member.key).collect()
    }

    pub(super) fn member(&self, node: NodeKey) -> Option<&MemberView> {
        self.view.members.iter().find(|member| member.key == node)
    }

    pub(super) fn other_members(&self) -> impl Iterator<Item = &MemberView> {
        self.view.members.iter().filter(|member| member.key != self.view.me)
    }

    /// The members, and the listed nodes that run no agent.
    pub(super) fn nodes(&self) -> BTreeSet<NodeKey> {
        self.roster().into_iter().chain(self.list.keys()).collect()
    }
}

/// What a group gets of the channels with one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    None,
    Loans,
    /// Also the bids and the priced offers.
    Home,
}

struct Membership {
    slot: GroupSlot,
    list: List,
}

/// Divides the node's peers among its groups.
pub(super) struct Assignment {
    /// Oldest first. A group counts before its session runs, so a restart moves no peer.
    memberships: Vec<Membership>,
    listed: BTreeSet<NodeKey>,
}

impl Assignment {
    /// The home of the peers that no list has.
    pub(super) fn oldest(&self) -> Option<GroupSlot> {
        self.memberships.first().map(|membership| membership.slot)
    }

    pub(super) fn home(&self, peer: NodeKey) -> Option<GroupSlot> {
        if self.listed.contains(&peer) { self.rings_of(peer).next() } else { self.oldest() }
    }

    pub(super) fn access(&self, slot: GroupSlot, peer: NodeKey) -> Access {
        if self.home(peer) == Some(slot) {
            Access::Home
        } else if self.rings_of(peer).any(|ring| ring == slot) {
            Access::Loans
        } else {
            Access::None
        }
    }

    fn rings_of(&self, peer: NodeKey) -> impl Iterator<Item = GroupSlot> {
        let rings = self.memberships.iter().filter(move |ring| ring.list.contains(peer));
        rings.map(|ring| ring.slot)
    }
}

impl Handle {
    pub(super) fn rings(&self) -> Arc<[Ring]> {
        Arc::clone(&self.config.borrow().rings)
    }

    /// The running groups, oldest first.
    pub(crate) fn groups(&self) -> Vec<JoinedGroup> {
        let rings = self.rings();
        self.links.all().into_iter().filter_map(|link| JoinedGroup::of(link, &rings)).collect()
    }

    pub(super) fn link(&self, slot: GroupSlot) -> Option<GroupLink> {
        self.links.all().into_iter().find(|link| link.slot() == slot)
    }

    pub(super) fn group(&self, slot: GroupSlot) -> Option<JoinedGroup> {
        JoinedGroup::of(self.link(slot)?, &self.rings())
    }

    /// The nodes that pass `test` as a member of any group.
    pub(super) fn members_where(&self, test: impl Fn(&MemberView) -> bool) -> BTreeSet<NodeKey> {
        let mut found = BTreeSet::new();
        for link in self.links.all() {
            if let Some(view) = &*link.view().borrow() {
                let members = view.members.iter().filter(|member| test(member));
                found.extend(members.map(|member| member.key));
            }
        }
        found
    }

    /// The groups that the node is in, running or not.
    pub(super) fn membership_count(&self) -> usize {
        self.links.all().iter().filter(|link| link.is_member()).count()
    }

    pub(super) fn oldest_slot(&self) -> Option<GroupSlot> {
        self.assignment().oldest().or_else(|| self.links.all().first().map(GroupLink::slot))
    }

    /// The oldest group.
    pub(crate) fn view(&self) -> Option<GroupView> {
        self.group(self.oldest_slot()?).map(|group| group.view)
    }

    pub(super) fn assignment(&self) -> Assignment {
        let rings = self.rings();
        let links = self.links.all().into_iter().filter(GroupLink::is_member);
        let membership =
            |link: GroupLink| Membership { slot: link.slot(), list: List::of(&link, &rings) };

        Assignment {
            memberships: links.map(membership).collect(),
            listed: listed_keys(&rings).collect(),
        }
    }

    /// The nodes that only the other lists and rosters have (M5).
    pub(super) fn foreign_nodes(&self, group: &JoinedGroup) -> BTreeSet<NodeKey> {
        let mut nodes: BTreeSet<NodeKey> = listed_keys(&self.rings()).collect();
        nodes.extend(self.groups().iter().flat_map(JoinedGroup::roster));
        &nodes - &group.nodes()
    }

    /// Whether the ring that is, or will be, the home of `peer` is still forming (M6).
    pub(super) fn is_home_forming(&self, peer: NodeKey) -> bool {
        let assignment = self.assignment();
        let rings = self.rings();
        let is_home = |link: &GroupLink| match assignment.home(peer) {
            Some(home) => home == link.slot(),
            None => !assignment.listed.contains(&peer) || List::of(link, &rings).contains(peer),
        };

        self.links.all().iter().any(|link| link.is_forming() && is_home(link))
    }
}
