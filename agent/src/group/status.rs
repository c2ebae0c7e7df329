//! Builds a group's status for the control socket, reads the stored groups, and looks up members by
//! name.

use super::alerts::clock_warning;
use super::node::Keys;
use super::session::Session;
use crate::store::{DataDir, StateFile};
use debal_liquidity::status::{GroupMember, GroupState, GroupStatus};
use debal_protocol::group::{Capabilities, Capability, Group, MemberStatus, Standing};
use debal_types::NodeKey;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The most names in one sentence. Further ones are only counted.
const MAX_LISTED_NAMES: usize = 8;
/// The minimum length of a key prefix that selects a member.
const KEY_PREFIX: usize = 6;

/// The alias as it may be shown, or the beginning of the node's key.
pub(super) fn name_of(member: &MemberStatus) -> String {
    match member.alias.trim() {
        "" => member.node.to_string().chars().take(8).collect(),
        alias => debal_text::visible(alias).into_owned(),
    }
}

/// The members' keys and aliases as in the status, whether or not the agent is running. Empty
/// outside a group, or if its state cannot be read.
pub(crate) fn stored_members(directory: &Path) -> Vec<Value> {
    let row = |member: &MemberStatus| {
        let key = member.node.to_string();
        let identity = member.identity.to_string();
        json!({ "key": key, "identity": identity, "alias": name_of(member) })
    };
    stored_groups(directory).flat_map(|group| group.members()).map(|member| row(&member)).collect()
}

pub(super) fn stored_group(directory: &Path) -> Option<Group> {
    stored_groups(directory).next()
}

/// The stored groups, oldest first.
pub(super) fn stored_groups(path: &Path) -> impl Iterator<Item = Group> {
    let directory = DataDir::new(path);
    let groups = directory.groups().into_iter();
    groups.filter_map(move |group| read_group(path, &directory.group_files(group.number).state))
}

pub(super) fn read_group(directory: &Path, file: &StateFile) -> Option<Group> {
    let snapshot = file.load().ok()?;
    Group::restore(Keys::open(directory).ok()?.crypto(), &snapshot).ok()
}

/// Joins names with commas, and shortens a long list.
pub(super) fn list(names: impl Iterator<Item = String>) -> String {
    let names: Vec<_> = names.collect();
    match names.split_at_checked(MAX_LISTED_NAMES) {
        _ if names.is_empty() => "none".to_owned(),
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// A name that does not identify exactly one member.
#[derive(Debug, thiserror::Error)]
pub(super) enum LookupError {
    #[error("no member is named {0:?}; `debal group status` lists them")]
    NotFound(String),
    #[error("{name:?} matches several members; use one of their keys: {keys}")]
    Ambiguous { name: String, keys: String },
}

/// Finds a member by alias or key prefix. Members choose their aliases, so one that imitates
/// another's alias or key makes the name ambiguous, and is never selected in its place.
pub(super) fn find(members: &[MemberStatus], name: &str) -> Result<NodeKey, LookupError> {
    find_named(members.iter().map(|member| (member.node, name_of(member))), name)
}

/// Like [`find`], but searches the given pairs of key and name.
pub(super) fn find_named(
    nodes: impl Iterator<Item = (NodeKey, String)>,
    name: &str,
) -> Result<NodeKey, LookupError> {
    let lower = name.trim().to_lowercase();
    let is_match = |(key, alias): &(NodeKey, String)| {
        alias.to_lowercase() == lower
            || (lower.len() >= KEY_PREFIX && key.to_string().starts_with(&lower))
    };
    let found: BTreeSet<NodeKey> = nodes.filter(is_match).map(|(key, _)| key).collect();
    match Vec::from_iter(found).as_slice() {
        [key] => Ok(*key),
        [] => Err(LookupError::NotFound(name.to_owned())),
        several => {
            let keys = list(several.iter().map(ToString::to_string));
            Err(LookupError::Ambiguous { name: name.to_owned(), keys })
        }
    }
}

/// The reason why there is no leader, once a whole epoch has had none.
fn no_leader(members: &[MemberStatus], epochs: u32) -> Option<String> {
    let awaited: Vec<_> =
        members.iter().filter(|member| member.voter && !member.online && !member.lapsed).collect();
    (epochs > 0).then(|| match awaited.as_slice() {
        [] => "The votes of the last epoch were split or lost".to_owned(),
        awaited => format!(
            "The election waits for {}. It continues without voters who have missed two epochs",
            list(awaited.iter().copied().map(name_of))
        ),
    })
}

/// Whether a member has a capability that this release lacks.
fn is_newer(member: &MemberStatus) -> bool {
    member.capabilities.is_some_and(|theirs| !Capabilities::supported().contains_all(theirs))
}

/// For each capability, the epoch from which the members have agreed to apply its rules, if any.
fn start_epochs(group: &Group) -> BTreeMap<String, Option<u64>> {
    let start =
        |capability: Capability| (capability.name().to_owned(), group.start_epoch(capability));
    Capabilities::supported().iter().map(start).collect()
}

impl Session {
    fn problems(&self) -> Vec<String> {
        let unlisted = (self.group.standing() == Standing::Unlisted).then(|| {
            let remedy = if self.alerts.follows_list() {
                "The agent asks the ring's other members to admit it again"
            } else {
                "Run `debal group leave`, then join with a new invitation"
            };
            format!(
                "This node is not on the roster: its inviter is no longer a voter, or it is listed \
                 with another identity. {remedy}"
            )
        });
        let receive_error =
            self.receive_error().map(|why| format!("Custom messages cannot be received: {why}"));
        let clock = clock_warning(&self.group);
        [unlisted, receive_error, clock].into_iter().flatten().collect()
    }

    pub(super) fn status(&self) -> GroupStatus {
        let group = &self.group;
        let now = self.clock.now();
        let members = group.members();
        let me = group.profile().node;
        let leader = group.acting_leader();

        let row = |member: &MemberStatus| {
            let inviter = members.iter().find(|other| other.identity == member.inviter);
            let names = |set: Capabilities| {
                set.iter().map(|capability| capability.name().to_owned()).collect()
            };
            GroupMember {
                key: member.node.to_string(),
                identity: member.identity.to_string(),
                alias: name_of(member),
                role: if member.voter { "voter" } else { "guest" }.to_owned(),
                me: member.node == me,
                online: member.online && self.silent_since(member).is_none(),
                lapsed: member.lapsed,
                bypassed: member.bypassed,
                barred: member.barred,
                connected: self.connected.contains_key(&member.identity),
                invited_by: inviter.filter(|inviter| inviter.node != member.node).map(name_of),
                promotion_votes: member.promotion_votes,
                removal_votes: member.removal_votes,
                capabilities: member.capabilities.map(names),
                should_upgrade: member.is_older(),
                newer: is_newer(member),
            }
        };

        let counters = self.net.counters();
        GroupStatus {
            state: if group.standing() == Standing::Joining || !self.roster_check.has_passed() {
                GroupState::Joining
            } else {
                GroupState::Member
            },
            name: debal_text::visible(&group.charter().name).into_owned(),
            id: group.group_id().to_string(),
            roster: group.roster_digest().to_string(),
            me: me.to_string(),
            epoch: group.epoch(),
            epoch_ms: group.charter().epoch_ms,
            epoch_remaining_ms: group.epoch_remaining_ms(now),
            leader: leader.map(|leader| leader.to_string()),
            leader_alias: members.iter().find(|member| Some(member.node) == leader).map(name_of),
            election: Some(self.election.status(group, &members)),
            no_leader: no_leader(&members, self.alerts.leaderless).filter(|_| leader.is_none()),
            epochs_without_leader: self.alerts.leaderless,
            majority: group.majority(),
            start_epochs: start_epochs(group),
            open_invitations: group.invitations(now).0,
            clock_correction_ms: group.clock_correction_ms(),
            listening: self.net.addresses().iter().map(ToString::to_string).collect(),
            connect_error: self.last_dial.borrow().error(),
            join_progress: self.join_stage().map(|stage| stage.progress().to_owned()),
            bytes_sent: counters.bytes_out,
            bytes_received: counters.bytes_in,
            problems: self.problems(),
            members: members.iter().map(row).collect(),
            ..GroupStatus::default()
        }
    }
}
