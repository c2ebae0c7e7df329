//! A model of the rosters and the trust that should result from the operators' actions. It is
//! independent of the agents' own state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Trust {
    rosters: Vec<Roster>,
    /// Keyed by member, the others that its operator trusts in each group that has both.
    trusted: BTreeMap<usize, BTreeSet<usize>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Roster {
    nodes: Vec<usize>,
    /// The node of `nodes` that has left the group for now.
    absent: Option<usize>,
}

impl Trust {
    /// Starts with every member present in its groups, and with nobody trusted.
    pub(super) fn new(rosters: Vec<Vec<usize>>) -> Self {
        let rosters = rosters.into_iter().map(|nodes| Roster { nodes, absent: None }).collect();
        Self { rosters, trusted: BTreeMap::new() }
    }

    pub(super) const fn groups(&self) -> Range<usize> {
        0..self.rosters.len()
    }

    pub(super) fn is_member(&self, group: usize, node: usize) -> bool {
        let roster = &self.rosters[group];
        roster.nodes.contains(&node) && roster.absent != Some(node)
    }

    /// Whether `peer` is in another group of `member`, but not in `group` (M3).
    pub(super) fn is_foreign(&self, group: usize, member: usize, peer: usize) -> bool {
        !self.rosters[group].nodes.contains(&peer) && self.partners(member).contains(&peer)
    }

    pub(super) fn trusts(&self, group: usize, member: usize, other: usize) -> bool {
        let is_trusted = self.trusted.get(&member).is_some_and(|trusted| trusted.contains(&other));
        member == other
            || (is_trusted && self.is_member(group, member) && self.is_member(group, other))
    }

    /// All nodes of the groups of `member`, including itself and absent nodes.
    fn partners(&self, member: usize) -> BTreeSet<usize> {
        let own = self.rosters.iter().filter(|roster| roster.nodes.contains(&member));
        own.flat_map(|roster| &roster.nodes).copied().collect()
    }

    /// The nodes that `member` trusts.
    pub(super) fn of(&mut self, member: usize) -> &mut BTreeSet<usize> {
        self.trusted.entry(member).or_default()
    }

    /// Makes each of `members` trust all nodes of its groups.
    pub(super) fn confirm(&mut self, members: &[usize]) {
        for &member in members {
            *self.of(member) = self.partners(member);
        }
    }

    pub(super) fn revoke(&mut self, member: usize, other: usize) {
        self.of(member).remove(&other);
    }

    /// Makes `member` trust nobody, and ends everybody's trust in it.
    pub(super) fn forget(&mut self, member: usize) {
        self.trusted.remove(&member);
        self.trusted.values_mut().for_each(|trusted| _ = trusted.remove(&member));
    }

    pub(super) fn set_absent(&mut self, group: usize, member: Option<usize>) {
        self.rosters[group].absent = member;
    }
}
