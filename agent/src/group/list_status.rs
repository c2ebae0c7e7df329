//! The status lines that say why a ring's group differs from its list, each with a remedy.

use super::change::differ_in_one_digit;
use super::joining::JoinError;
use super::link::Role;
use super::status::list;
use crate::error::ApiError;
use debal_protocol::group::list::{Absence, Position, Situation};
use debal_protocol::group::{MemberStatus, Proposal};
use debal_rebalance::manager::graph::GraphCache;
use debal_types::NodeKey;
use std::collections::BTreeMap;

/// The number of hex digits with which the status names a listed node. They are too many for anyone
/// to find another key that starts with them.
const KEY_DIGITS: usize = 20;

/// The commands to run on other hosts. They have no `--group` option, because each host has its own
/// name for the ring.
const LEAVE_AND_REJOIN: &str = "`debal group leave` and `debal group rejoin`";

pub(super) fn short_key(node: NodeKey) -> String {
    node.to_string().chars().take(KEY_DIGITS).collect()
}

/// Names the nodes in a ring's texts.
pub(super) struct Names<'a> {
    pub(super) roster: &'a [MemberStatus],
    /// The graph has the aliases of the nodes that are no members.
    pub(super) graph: &'a GraphCache,
    pub(super) me: Option<NodeKey>,
}

impl Names<'_> {
    pub(super) fn alias(&self, node: NodeKey) -> Option<String> {
        let member = self.roster.iter().find(|member| member.node == node);
        let alias =
            member.map(|member| member.alias.clone()).or_else(|| self.graph.alias_of(&node));
        Some(debal_text::visible(alias?.trim()).into_owned()).filter(|alias| !alias.is_empty())
    }

    /// A node's alias and the beginning of its key. The alias alone could mislead, because each
    /// node chooses its own.
    pub(super) fn of(&self, node: NodeKey) -> String {
        self.alias(node)
            .map_or_else(|| short_key(node), |alias| format!("{alias} ({})", node.short()))
    }

    /// The nodes' names as a list; `None` without any node.
    pub(super) fn all(&self, nodes: impl Iterator<Item = NodeKey>) -> Option<String> {
        let name = |node| if Some(node) == self.me { "you".to_owned() } else { self.of(node) };
        let names: Vec<String> = nodes.map(name).collect();
        (!names.is_empty()).then(|| list(names.into_iter()))
    }
}

/// The status line for a group that was formed from a list which is no longer configured.
pub(super) fn missing_list(role: &Role) -> Option<String> {
    (role.ring.is_none() && !role.last_keys.is_empty()).then(|| {
        format!(
            "No list continues this group, but its members still see this node's channels. Restore \
             its list, or run {}",
            role.command("leave")
        )
    })
}

pub(super) struct ListStatus<'a> {
    pub(super) role: &'a Role,
    pub(super) situation: &'a Situation,
    pub(super) names: &'a Names<'a>,
    /// The votes that a removal needs.
    pub(super) majority: usize,
    pub(super) absences: &'a BTreeMap<NodeKey, Absence>,
    pub(super) proposals: &'a [Proposal],
}

impl ListStatus<'_> {
    pub(super) fn lines(&self) -> Vec<String> {
        if self.situation.position == Position::Withdrawn {
            let cause = if self.role.was_removed { "was removed from" } else { "has left" };
            return vec![format!(
                "This node {cause} ring {}. {} lets the list apply again, and `debal ring end {}` \
                 deletes it",
                self.role.label,
                self.role.command("rejoin"),
                self.role.label
            )];
        }

        let mut lines = Vec::new();
        let mut by_absence = BTreeMap::<Absence, Vec<NodeKey>>::new();
        for (node, absence) in self.absences {
            if !self.is_explained_by_proposal(*node, *absence) {
                by_absence.entry(*absence).or_default().push(*node);
            }
        }
        for (absence, nodes) in &by_absence {
            lines.extend(self.absence(*absence, nodes));
        }

        if by_absence.keys().any(|absence| matches!(absence, Absence::Split(_))) {
            lines.push(format!(
                "This node waits while several groups are reported. Run {LEAVE_AND_REJOIN} on the \
                 hosts of the wrong one. Or run `debal group invite` in the right one, and {} here",
                self.role.command("join")
            ));
        }
        lines.extend(self.removals().or_else(|| self.strangers()).or_else(|| self.stalled_vote()));
        lines
    }

    /// Whether an open proposal to add or remove a node explains an absence, so that it needs no
    /// line of its own. The members' lists differ until all have answered a proposal.
    fn is_explained_by_proposal(&self, node: NodeKey, absence: Absence) -> bool {
        match absence {
            Absence::OtherList => {
                self.situation.members.contains(&node) && !self.proposals.is_empty()
            }
            Absence::Withdrawn => self.is_proposed(node),
            _ => false,
        }
    }

    fn is_proposed(&self, node: NodeKey) -> bool {
        self.proposals.iter().any(|proposal| proposal.edit.node == node)
    }

    fn names(&self, nodes: impl Iterator<Item = NodeKey>) -> String {
        list(nodes.map(|node| self.names.of(node)))
    }

    /// The command `debal ring VERB NODE` for this ring on this host, quoted.
    fn ring_command(&self, verb: &str, node: NodeKey) -> String {
        format!("`debal ring {verb} {}{}`", short_key(node), self.role.option())
    }

    /// The line about listed nodes that are missing from the group for the same reason.
    fn absence(&self, absence: Absence, keys: &[NodeKey]) -> Option<String> {
        let first = *keys.first()?;
        let nodes = self.names(keys.iter().copied());
        Some(match absence {
            // A listed node needs no agent. The ring's verdict names those without one.
            Absence::Silent => return None,
            Absence::OtherList => {
                format!("The list has other keys at {nodes}. It must be equal on every host")
            }
            Absence::OtherGroup => format!(
                "Another group has the listed {nodes}. Nothing merges groups: run `debal group \
                 leave` on all hosts of one of them, and then `debal group rejoin`"
            ),
            Absence::OtherRoster => format!(
                "The listed {nodes} is in this group, but not on this node's roster. If that \
                 lasts, run {LEAVE_AND_REJOIN} on the hosts whose roster is out of date"
            ),
            Absence::Split(group) => {
                format!("Group {:.8} has the listed {nodes}", group.to_string())
            }
            // The text names both causes, because a member that joined later cannot tell a
            // departure from a removal.
            Absence::Withdrawn if self.situation.removed.contains(&first) => format!(
                "The listed {nodes} left the group, or was removed. To take it off your list, run \
                 {}. To let it return, run {}",
                self.ring_command("remove", first),
                self.ring_command("add", first)
            ),
            Absence::Withdrawn => format!(
                "The listed {nodes} left the group, or was removed. It returns by `debal group \
                 rejoin` there. If it has left for good, run {}",
                self.ring_command("remove", first)
            ),
            Absence::HasRemovedUs => format!(
                "This node was removed, or an operator has voted for that, reports {nodes}. It \
                 returns once the members have run `debal ring add` with its key, or by an \
                 invitation"
            ),
            Absence::CannotInvite => format!(
                "The group of {nodes} invites nobody: no voter has reported, or too few are \
                 listed. Unless its voters are only offline, run {LEAVE_AND_REJOIN} there"
            ),
            Absence::AmongStrangers => format!(
                "The listed {nodes} is in a group of mostly unlisted voters. Run \
                 {LEAVE_AND_REJOIN} there, or form a group without it by {} on one other host",
                self.role.command("create ring")
            ),
        })
    }

    fn start_afresh(&self) -> String {
        format!(
            "To start the ring afresh, run {} on every listed host, and when all have, {}",
            self.role.command("leave"),
            self.role.command("rejoin")
        )
    }

    /// The line about members whose keys were deleted, and who are not yet removed.
    fn removals(&self) -> Option<String> {
        let deleted = &self.situation.deleted;
        let roster = self.names.roster;
        let subjects = roster.iter().filter(|member| deleted.contains(&member.node));
        let votes = subjects.map(|member| member.removal_votes).min()?;
        if let Some(line) = self.mistyped_key() {
            return Some(line);
        }

        let mut line = format!(
            "Deleted from the list, but still in the group: {}. The removal has {votes} of {} votes",
            self.names(deleted.iter().copied()),
            self.majority
        );

        let voters = roster
            .iter()
            .filter(|member| member.voter && !member.lapsed && !deleted.contains(&member.node));
        if voters.count() < self.majority {
            return Some(format!("{line}, and too few voters remain. {}", self.start_afresh()));
        }

        // If every removal has been proposed, no line is needed here: the proposals' own lines say
        // whose answer is missing.
        let first = *deleted.iter().find(|node| !self.is_proposed(**node))?;
        line += &format!(
            ". To ask the others, run {}. To take the vote back, run {}",
            self.ring_command("remove", first),
            self.ring_command("add", first)
        );
        Some(line)
    }

    /// The line about a member whose key on the list has one wrong digit, and so counts as deleted.
    fn mistyped_key(&self) -> Option<String> {
        let is_mistyped = |member: &&NodeKey| {
            self.role.listed.iter().any(|listed| differ_in_one_digit(listed.key, **member))
        };
        let member = *self.situation.deleted.iter().find(is_mistyped)?;
        Some(format!(
            "The key of {} has a wrong digit in {}, so this node votes to remove it. Correct it \
             to {member}",
            self.names.of(member),
            self.role.ring.clone().unwrap_or_default().key()
        ))
    }

    /// The line about an operator's vote that cannot get a majority.
    fn stalled_vote(&self) -> Option<String> {
        let present =
            self.names.roster.iter().filter(|member| member.voter && !member.lapsed).count();
        let has_vote = self.names.roster.iter().any(|member| member.removal_votes > 0);
        (has_vote && present < self.majority).then(|| {
            format!(
                "Too few voters are online for a removal. If the others are gone for good, delete \
                 their keys. {}",
                self.start_afresh()
            )
        })
    }

    /// The line about members that are not on the list, and that either have been absent for so
    /// long that elections go on without them, or are voters who keep the group from inviting
    /// listed nodes.
    fn strangers(&self) -> Option<String> {
        let is_listed = |node| self.role.listed.iter().any(|listed| listed.key == node);
        let is_obstacle = |member: &&MemberStatus| {
            let blocks = member.voter && self.situation.has_strangers;
            !is_listed(member.node) && (member.lapsed || blocks)
        };
        let nodes: Vec<NodeKey> =
            self.names.roster.iter().filter(is_obstacle).map(|member| member.node).collect();
        let remove = self.role.command(&format!("remove {}", short_key(*nodes.first()?)));

        let others = self.names.roster.iter().filter(|member| !nodes.contains(&member.node));
        let remedy =
            if others.filter(|member| member.voter && !member.lapsed).count() < self.majority {
                self.start_afresh()
            } else {
                format!("To remove one, {} voters run a command such as {remove}", self.majority)
            };
        let names = self.names(nodes.into_iter());
        Some(if self.situation.has_strangers {
            format!("The list invites nobody, because it lacks the voters {names}. {remedy}")
        } else {
            format!("Offline, and not on the list: {names}. {remedy}")
        })
    }
}

/// The line about a failed attempt to enter the group, with what happens next.
pub(super) fn join_failure(role: &Role, error: JoinError) -> String {
    let remedy = match error {
        JoinError::SeatUsedUp(_) => {
            "This agent has stopped trying. After `debal group remove`, a voter must run `debal \
             group invite` for it. Keep its data directory on a volume"
                .to_owned()
        }
        JoinError::NoMajority(_) => format!(
            "If half of the hosts or more have lost their data, run {LEAVE_AND_REJOIN} on the \
             others, and a new group forms"
        ),
        JoinError::Strangers(_) => "It has left again, and has published no balance".to_owned(),
        JoinError::Other(_) => "It is tried again".to_owned(),
    };
    let reason = ApiError::from(error).message;
    format!("This node has not entered ring {}: {reason}. {remedy}", role.label)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{founders, listed, node};
    use super::*;

    fn text(situation: &Situation, roster: &[MemberStatus], silent: &[u8]) -> String {
        let role = Role {
            listed: listed(&[0, 1, 2]),
            label: "east".to_owned(),
            is_one_of_several: true,
            ..Role::default()
        };
        let status = ListStatus {
            role: &role,
            situation,
            names: &Names { roster, graph: &GraphCache::default(), me: None },
            proposals: &[],
            majority: 3,
            absences: &silent.iter().map(|number| (node(*number), Absence::Silent)).collect(),
        };
        status.lines().join("\n")
    }

    #[test]
    fn a_listed_node_without_an_agent_is_no_problem() {
        let outside = Situation { position: Position::Outside, ..Situation::default() };
        assert_eq!(text(&outside, &[], &[1, 2]), "");
    }

    #[test]
    fn a_pending_removal_names_its_command_or_those_for_a_new_start() {
        let situation = Situation { deleted: [node(3)].into(), ..Situation::default() };
        let mut roster = founders("ring", &[0, 1, 2, 3])[0].members();
        let pending = text(&situation, &roster, &[]);
        assert!(
            pending.contains("`debal ring remove 03030303030303030303 --group east`"),
            "{pending}"
        );

        roster[2].lapsed = true;
        let stuck = text(&situation, &roster, &[]);
        assert!(stuck.contains("afresh, run `debal group leave --group east`"), "{stuck}");
    }
}
