//! Predicts what a change of the node's rings will do, so that the operator can confirm it first.
//!
//! [`RingState::plan`] compares the states before and after the change. It computes both with the
//! running agent's own code: [`arrange`] for the groups, [`Assignment`] for the channels, and
//! [`Trusted`] for trust. It needs only the data directory, so it also works while the agent is
//! stopped.

mod arrangement;
mod check;
mod text;

pub(super) use arrangement::{Arranged, Presence, Snapshot, arrange};
pub(super) use check::differ_in_one_digit;

use super::assignment::{Access, Assignment, GroupNodes};
use super::list_link::member_list;
use super::status::read_group;
use crate::config::{Changes, ConfigError, GOAL, Ring, RingName, SavedRing};
use crate::store::{DataDir, StoredGroup, Trusted};
use debal_liquidity::Goal;
use debal_liquidity::status::is_invited_label;
use debal_protocol::group::Group;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The node's lists, groups and trust.
pub(crate) struct RingState {
    lists: Vec<SavedRing>,
    goal: Goal,
    own_key: Option<NodeKey>,
    snapshots: Vec<Snapshot>,
    trusted: Trusted,
}

/// An operator's command.
#[derive(Clone, Copy)]
pub(crate) struct RingChange<'a> {
    /// The settings that the command saves. Only the lists and the goal matter.
    pub(crate) settings: &'a Changes,
    /// The label of the group that the command leaves.
    pub(crate) leaves: Option<&'a str>,
}

/// The effect of a change on one ring or group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Course {
    /// The ring forms a new group, or joins the one that its other nodes have formed.
    Forms,
    /// The ring keeps its group.
    Continues,
    /// The list takes over a present group.
    Adopts,
    /// The node is in a group that follows no list.
    WithoutList,
    /// The list stays, but the node has left its group.
    Withdrawn,
    /// The node leaves the group.
    Ends,
}

#[derive(Debug)]
pub(super) struct GroupOutcome {
    pub(super) label: String,
    /// The name in texts: the label, or the founder's name for an invited group.
    pub(super) name: String,
    /// The label before the change, by which the tests find the group.
    #[cfg(test)]
    pub(super) earlier_label: Option<String>,
    /// The name before the change; `None` for a new ring.
    pub(super) earlier_name: Option<String>,
    pub(super) course: Course,
    /// Whether the ring's list or the node's membership changes.
    pub(super) is_changed: bool,
    /// The members whose removal this node will vote for, because the list no longer has them.
    pub(super) votes: BTreeSet<NodeKey>,
    /// Whether this node is a guest, whose votes do not count yet.
    is_guest: bool,
    /// The listed nodes and members with which our channels become visible to this group.
    pub(super) shown: BTreeSet<NodeKey>,
    /// Whether the group begins to see the public channels with all peers on no list.
    pub(super) gains_unlisted: bool,
    /// Whether this is the one group that may see our channels with the peers on no list.
    pub(super) takes_unlisted: bool,
}

/// The result of a change, once every ring that can form a group has one.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(super) groups: Vec<GroupOutcome>,
    /// The nodes that become trusted.
    pub(super) trusted: BTreeSet<NodeKey>,
    /// The nodes that are no longer trusted.
    pub(super) distrusted: BTreeSet<NodeKey>,
    aliases: BTreeMap<NodeKey, String>,
}

impl Outcome {
    /// Adds the graph's aliases, which name the nodes that are no members yet.
    pub(crate) fn with_aliases(mut self, aliases: impl Iterator<Item = (NodeKey, String)>) -> Self {
        for (node, alias) in aliases {
            self.aliases.entry(node).or_insert(alias);
        }
        self
    }

    /// Whether any group begins to see a channel.
    pub(crate) fn widens_sharing(&self) -> bool {
        self.groups.iter().any(|group| group.gains_unlisted || !group.shown.is_empty())
    }
}

impl RingState {
    pub(crate) fn read(
        directory: &DataDir,
        lists: Vec<SavedRing>,
        goal: Goal,
        own_key: Option<NodeKey>,
    ) -> Self {
        let snapshot = |mut stored: StoredGroup| {
            let files = directory.group_files(stored.number);
            let group = read_group(directory.path(), &files.state);
            stored.recover_keys(group.as_ref());

            let presence = if files.state.exists() {
                Presence::Member
            } else if stored.ring.is_some() && files.has_followed_list() {
                Presence::Withdrawn
            } else {
                Presence::Outside
            };
            Snapshot { stored, presence, group: group.map(Rc::new) }
        };
        let snapshots: Vec<_> = directory.groups().into_iter().map(snapshot).collect();

        let own_key = own_key.or_else(|| Some(groups(&snapshots).next()?.profile().node));
        // A damaged trust file is ignored here. The agent reports it, and then trusts fewer nodes
        // than this prediction names.
        let trusted = directory.trusted().unwrap_or_default();
        Self { lists, goal, own_key, snapshots, trusted }
    }

    /// Returns the state as if the node were about to rejoin `ring`, if it has left that ring's
    /// group.
    pub(crate) fn rejoining(mut self, ring: &RingName) -> Self {
        for snapshot in &mut self.snapshots {
            let is_ring = snapshot.stored.ring.as_ref().is_some_and(|stored| stored.name == *ring);
            if is_ring && snapshot.presence == Presence::Withdrawn {
                snapshot.presence = Presence::Outside;
            }
        }
        self
    }

    /// Predicts which groups form, continue and end, how the node's votes and trust change, and
    /// which channels each group begins to see.
    pub(crate) fn plan(&self, change: RingChange<'_>) -> Result<Outcome, ConfigError> {
        let rings = |settings| SavedRing::after(&self.lists, settings);
        let unchanged = Changes::new();
        let before = Layout::new(self.snapshots.clone(), &rings(&unchanged)?);

        let mut snapshots = self.snapshots.clone();
        for (snapshot, label) in snapshots.iter_mut().zip(&before.labels) {
            if change.leaves == Some(label.as_str()) && snapshot.presence == Presence::Member {
                snapshot.presence = Presence::Withdrawn;
                snapshot.group = None;
            }
        }
        let after = Layout::new(snapshots, &rings(change.settings)?);

        let goal = change.settings.get(GOAL).map_or(self.goal, |name| {
            name.as_deref().map(str::trim).and_then(Goal::named).unwrap_or(Goal::Earnings)
        });

        let mut trusted_before = before.trusted_nodes(&self.trusted, self.goal);
        let mut trusted_after = after.trusted_nodes(&self.trusted, goal);
        let mut peers = &before.assignment.nodes() | &after.assignment.nodes();
        for nodes in [&mut trusted_before, &mut trusted_after, &mut peers] {
            nodes.retain(|node| Some(*node) != self.own_key);
        }

        let indices = 0..after.entries.len();
        let members = groups(&self.snapshots).flat_map(Group::members);
        Ok(Outcome {
            groups: indices.filter_map(|index| after.outcome(index, &before, &peers)).collect(),
            trusted: &trusted_after - &trusted_before,
            distrusted: &trusted_before - &trusted_after,
            aliases: members.map(|member| (member.node, member.alias)).collect(),
        })
    }
}

fn groups(snapshots: &[Snapshot]) -> impl Iterator<Item = &Group> {
    snapshots.iter().filter_map(|snapshot| snapshot.group.as_deref())
}

fn listed_keys(entry: &Arranged) -> impl Iterator<Item = NodeKey> {
    entry.ring.iter().flat_map(|ring| ring.members.iter()).map(|node| node.key)
}

/// The node's memberships (one for each ring or group) under one configuration. All fields use the
/// same indices.
struct Layout {
    snapshots: Vec<Snapshot>,
    entries: Vec<Arranged>,
    /// The label of each entry; empty for an entry that is not in use.
    labels: Vec<String>,
    assignment: Assignment<usize>,
}

impl Layout {
    fn new(snapshots: Vec<Snapshot>, rings: &[Ring]) -> Self {
        let entries = arrange(&snapshots, rings);
        let mut taken = rings.iter().map(|ring| ring.name.to_string()).collect();
        let mut labels = Vec::new();
        let mut nodes = Vec::new();

        for (slot, entry) in entries.iter().enumerate() {
            let snapshot = snapshots.get(slot).filter(|_| entry.is_in_use());
            let mut listed: BTreeSet<NodeKey> = listed_keys(entry).collect();
            labels.push(match (&entry.ring, snapshot) {
                (Some(ring), _) => ring.name.to_string(),
                (None, Some(Snapshot { stored, .. })) => {
                    listed.extend(stored.ring.iter().flat_map(|ring| &ring.keys));
                    stored.unique_label(&mut taken)
                }
                (None, None) => String::new(),
            });

            if entry.is_in_use() && entry.presence != Presence::Withdrawn {
                let group = snapshot.and_then(|snapshot| snapshot.group.as_deref());
                let members = group.into_iter().flat_map(Group::members);
                let roster = members.map(|member| member.node).collect();
                nodes.push(GroupNodes {
                    slot,
                    listed,
                    roster,
                    takes_unlisted: entry.takes_unlisted,
                });
            }
        }

        let assignment = Assignment::new(nodes, entries.iter().flat_map(listed_keys));
        Self { snapshots, entries, labels, assignment }
    }

    fn name(&self, index: usize) -> String {
        let label = &self.labels[index];
        let group = self.snapshots.get(index).and_then(|snapshot| snapshot.group.as_deref());
        match group.filter(|_| is_invited_label(label)) {
            Some(group) => debal_text::visible(&group.charter().name).into_owned(),
            None => label.clone(),
        }
    }

    fn trusted_nodes(&self, stored: &Trusted, goal: Goal) -> BTreeSet<NodeKey> {
        let lists = self.snapshots.iter().zip(&self.entries).filter_map(|(snapshot, entry)| {
            Some((snapshot.group.as_ref()?.group_id(), listed_keys(entry).collect()))
        });
        let all_listed = self.entries.iter().flat_map(listed_keys).collect();
        stored.nodes_under(goal, all_listed, &lists.collect())
    }

    /// The index that an entry had in the layout `before`. A ring that is not stored yet has no
    /// fixed index, and is found by its label.
    fn earlier_index(&self, index: usize, before: &Self) -> Option<usize> {
        if index < self.snapshots.len() {
            return before.entries[index].is_in_use().then_some(index);
        }
        let mut unstored = before.snapshots.len()..before.entries.len();
        unstored.find(|earlier| before.labels[*earlier] == self.labels[index])
    }

    /// The change's effect on one entry; `None` for an entry that has had no group, and gets none.
    fn outcome(
        &self,
        index: usize,
        before: &Self,
        peers: &BTreeSet<NodeKey>,
    ) -> Option<GroupOutcome> {
        let entry = &self.entries[index];
        let earlier_index = self.earlier_index(index, before);
        let earlier = earlier_index.map(|earlier| &before.entries[earlier]);
        let course = match (&entry.ring, entry.presence) {
            (Some(_), _) if entry.is_adopted => Course::Adopts,
            (Some(_), Presence::Member) => Course::Continues,
            (Some(_), Presence::Withdrawn) => Course::Withdrawn,
            (Some(_), Presence::Outside | Presence::Entering) => Course::Forms,
            (None, Presence::Member) => Course::WithoutList,
            (None, _) => (earlier?.presence == Presence::Member).then_some(Course::Ends)?,
        };

        let group = self.snapshots.get(index).and_then(|snapshot| snapshot.group.as_deref());
        let votes = group
            .zip(entry.ring.as_ref())
            .map(|(group, ring)| group.members_deleted_by(&member_list(&ring.members)));
        let is_guest = group.is_some_and(|group| {
            let own_key = group.profile().node;
            group.members().iter().any(|member| member.node == own_key && !member.voter)
        });

        let is_newly_visible = |peer: &NodeKey| {
            let was_hidden = |earlier| before.assignment.access(earlier, *peer) == Access::None;
            self.assignment.access(index, *peer) != Access::None
                && earlier_index.is_none_or(was_hidden)
        };

        Some(GroupOutcome {
            label: self.labels[index].clone(),
            name: self.name(index),
            #[cfg(test)]
            earlier_label: earlier_index.map(|earlier| before.labels[earlier].clone()),
            earlier_name: earlier_index.map(|earlier| before.name(earlier)),
            course,
            is_changed: earlier.is_none_or(|earlier| {
                earlier.ring != entry.ring || earlier.presence != entry.presence
            }),
            votes: votes.unwrap_or_default(),
            is_guest,
            shown: peers.iter().copied().filter(is_newly_visible).collect(),
            gains_unlisted: entry.takes_unlisted
                && earlier.is_none_or(|earlier| !earlier.takes_unlisted),
            takes_unlisted: entry.takes_unlisted,
        })
    }
}
