//! The node's groups as they are now, and the group that each peer belongs to (M3).

use crate::clock;
use crate::config::{GroupConfig, ListedNode, Ring};
use crate::group::assignment::{Assignment, GroupNodes};
use crate::group::link::{GroupLink, GroupLinks, GroupSlot, GroupView, MemberView};
use debal_types::NodeKey;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

/// For this long after this agent has replaced its identity, a creditor may bill it for rebates
/// from before the replacement (D10).
const LOST_RECORDS_MS: u64 = 30 * 86_400_000;

/// The nodes of one ring. A group without a list has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct List(pub(super) Arc<[ListedNode]>);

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

fn nodes_of(link: &GroupLink, rings: &[Ring]) -> GroupNodes<GroupSlot> {
    let mut listed: BTreeSet<NodeKey> = List::of(link, rings).keys().collect();
    if listed.is_empty() {
        // If the list is gone from the settings, for example because its environment variable is
        // unset, use the keys that it had last. Otherwise another group would see the ring's
        // channels.
        listed = link.last_listed_keys();
    }

    let view = link.view();
    let roster =
        view.borrow().iter().flat_map(|view| &view.members).map(|member| member.key).collect();
    GroupNodes { slot: link.slot(), listed, roster, takes_unlisted: link.takes_unlisted() }
}

/// The links to the node's groups, and the settings that apply to them.
#[derive(Clone)]
pub(crate) struct NodeGroups {
    pub(super) links: GroupLinks,
    pub(super) config: watch::Sender<GroupConfig>,
}

impl NodeGroups {
    pub(super) const fn new(links: GroupLinks, config: watch::Sender<GroupConfig>) -> Self {
        Self { links, config }
    }

    /// The settings in force. The higher limits for a single owner apply only while all nodes of
    /// all groups are the operator's own.
    pub(super) fn config(&self) -> GroupConfig {
        let config = self.config.borrow().clone();
        if config.own_nodes.is_empty() {
            return config;
        }

        let groups = self.running();
        let is_own = |group: &JoinedGroup| group.nodes().is_subset(&config.own_nodes);
        if !groups.is_empty() && groups.iter().all(is_own) {
            config.for_one_owner()
        } else {
            config
        }
    }

    pub(super) fn rings(&self) -> Arc<[Ring]> {
        Arc::clone(&self.config.borrow().rings)
    }

    /// The running groups, oldest first.
    pub(crate) fn running(&self) -> Vec<JoinedGroup> {
        let rings = self.rings();
        self.links.all().into_iter().filter_map(|link| JoinedGroup::of(link, &rings)).collect()
    }

    pub(super) fn link(&self, slot: GroupSlot) -> Option<GroupLink> {
        self.links.all().into_iter().find(|link| link.slot() == slot)
    }

    pub(super) fn get(&self, slot: GroupSlot) -> Option<JoinedGroup> {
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

    pub(super) fn online_members(&self) -> BTreeSet<NodeKey> {
        self.members_where(|member| member.online)
    }

    /// The nodes that a rebate statement can reach, through a group or directly.
    pub(super) fn online(&self) -> BTreeSet<NodeKey> {
        let mut online = self.online_members();
        online.extend(self.links.direct.online());
        online
    }

    /// Whether this agent has replaced its identity recently, and so may lack the records of
    /// rebates that it owes.
    pub(super) fn has_lost_records(&self) -> bool {
        let links = self.links.all();
        let replaced_at_ms =
            links.iter().filter_map(|link| link.view().borrow().as_ref()?.replaced_at_ms).max();
        replaced_at_ms.is_some_and(|at_ms| clock::unix_ms().saturating_sub(at_ms) < LOST_RECORDS_MS)
    }

    pub(super) fn membership_count(&self) -> usize {
        self.links.all().iter().filter(|link| link.is_member()).count()
    }

    pub(super) fn oldest_slot(&self) -> Option<GroupSlot> {
        self.assignment().oldest().or_else(|| self.links.all().first().map(GroupLink::slot))
    }

    /// The view of the oldest group.
    pub(crate) fn view(&self) -> Option<GroupView> {
        self.get(self.oldest_slot()?).map(|group| group.view)
    }

    pub(super) fn assignment(&self) -> Assignment<GroupSlot> {
        let rings = self.rings();
        let links = self.links.all().into_iter().filter(GroupLink::is_member);
        Assignment::new(links.map(|link| nodes_of(&link, &rings)).collect(), listed_keys(&rings))
    }

    /// Whether the group that `peer` belongs to (its *home*), or will belong to, is a ring that is
    /// still forming (M6).
    pub(super) fn is_home_forming(&self, peer: NodeKey) -> bool {
        let assignment = self.assignment();
        let rings = self.rings();
        let is_home = |link: &GroupLink| match assignment.home(peer) {
            Some(home) => home == link.slot(),
            None if assignment.is_listed(peer) => List::of(link, &rings).contains(peer),
            None => link.takes_unlisted(),
        };

        self.links.all().iter().any(|link| link.is_forming() && is_home(link))
    }
}
