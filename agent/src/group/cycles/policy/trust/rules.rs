//! The rules by which the stored trust changes with the goal, the lists and the rosters (M4).
//!
//! A member is trusted either because a list has it, or because the operator has *confirmed* it. A
//! revocation overrides both.

use crate::group::link::MemberView;
use crate::store::{GroupTrust, Trusted};
use debal_crypto::Digest;
use debal_liquidity::Goal;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};

/// The moment at which the agent reads the goal from its configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// At a start, the goal can differ from the stored one by accident, for example if an
    /// environment variable is missing.
    Start,
    Reload,
}

impl GroupTrust {
    /// Trusts a member for as long as it keeps this profile, and we keep ours. `profile` is the
    /// digest of the profile with which the member joined, so a node that leaves and joins again is
    /// no longer trusted.
    pub(super) fn confirm(&mut self, me: NodeKey, node: NodeKey, profile: Digest) {
        self.profiles.insert(node, profile.to_string());
        if node != me {
            self.members.insert(node);
        }
    }

    /// Replaces the group's list. A key that leaves the list loses its trust, even if the operator
    /// has also confirmed it. So does one that a first list leaves out.
    pub(super) fn set_list(&mut self, listed: BTreeSet<NodeKey>) {
        let is_first = self.listed.is_empty() && !listed.is_empty();
        self.members.retain(|key| listed.contains(key) || !(is_first || self.listed.contains(key)));

        // An empty list means that the list is missing, and not that the operator has deleted its
        // keys.
        if !listed.is_empty() {
            self.delisted = &(&self.delisted | &self.listed) - &listed;
        }
        self.listed = listed;
    }

    /// Ends the trust in members that have left the group, and in all members if this node has left
    /// it. A changed profile shows that a node has left and joined again, even if this agent was
    /// not running at the time. A node that has only replaced a lost identity counts as having
    /// stayed.
    pub(super) fn follow_roster(&mut self, me: NodeKey, roster: &[MemberView]) {
        let has_stayed = |member: &&MemberView| {
            self.profiles.get(&member.key).is_none_or(|stored| {
                let mut known =
                    [Some(member.profile), member.replaced_profile].into_iter().flatten();
                known.any(|profile| profile.to_string() == *stored)
            })
        };
        let stayed: BTreeSet<NodeKey> =
            roster.iter().filter(has_stayed).map(|member| member.key).collect();

        self.members.retain(|key| stayed.contains(&me) && *key != me && stayed.contains(key));
        self.delisted.retain(|key| roster.iter().any(|member| member.key == *key));
        self.profiles = (roster.iter())
            .filter(|member| member.key == me || self.members.contains(&member.key))
            .map(|member| (member.key, member.profile.to_string()))
            .collect();
    }
}

impl Trusted {
    pub(super) fn group(&self, id: Digest) -> Option<&GroupTrust> {
        self.groups.get(&id.to_string())
    }

    /// The record of a group, which is added if there is none.
    pub(super) fn group_mut(&mut self, id: Digest) -> &mut GroupTrust {
        self.groups.entry(id.to_string()).or_default()
    }

    /// Forgets all other groups.
    pub(super) fn keep_groups(&mut self, ids: impl Iterator<Item = Digest>) {
        let kept: BTreeSet<String> = ids.map(|id| id.to_string()).collect();
        self.groups.retain(|id, _| kept.contains(id));
    }

    /// Whether a list that has `key` makes it trusted. A revocation outranks the list.
    pub(super) fn follows_list(&self, key: NodeKey) -> bool {
        self.goal == Some(Goal::Balance) && !self.revoked.contains(&key)
    }

    pub(super) fn contains(&self, key: NodeKey) -> bool {
        (self.all_listed.contains(&key) && self.follows_list(key))
            || self.groups.values().any(|group| group.members.contains(&key))
    }

    pub(super) fn nodes(&self) -> BTreeSet<NodeKey> {
        let listed = self.all_listed.iter().filter(|key| self.follows_list(**key));
        listed.chain(self.groups.values().flat_map(|group| &group.members)).copied().collect()
    }

    /// The nodes that would be trusted under `goal`, with `all_listed` as the keys of all lists, if
    /// the node were only in `groups`. `groups` maps each group's id to its list.
    pub(in crate::group) fn nodes_under(
        &self,
        goal: Goal,
        all_listed: BTreeSet<NodeKey>,
        groups: &BTreeMap<Digest, BTreeSet<NodeKey>>,
    ) -> BTreeSet<NodeKey> {
        let mut trusted = Self { all_listed, ..self.clone() };
        if trusted.goal != Some(goal) {
            trusted.change_goal(goal);
        }
        for (id, listed) in groups {
            trusted.group_mut(*id).set_list(listed.clone());
        }

        trusted.keep_groups(groups.keys().copied());
        trusted.nodes().into_iter().collect()
    }

    pub(super) fn revoke(&mut self, key: NodeKey) {
        self.groups.values_mut().for_each(|group| _ = group.members.remove(&key));
        self.revoked.insert(key);
    }

    /// Whether changing the goal to `goal` confirms the present members, as a change from
    /// `earnings` to `balance` without any list does. It does not if the earlier goal is unknown,
    /// or if the goal was `balance` before and returns to it at a start of the agent.
    pub(super) fn is_confirmed_by(&self, goal: Goal, occasion: Occasion) -> bool {
        goal == Goal::Balance
            && self.all_listed.is_empty()
            && self.goal == Some(Goal::Earnings)
            && (occasion == Occasion::Reload || !self.has_left_goal)
    }

    /// Ends all confirmed trust, and keeps the revocations.
    pub(super) fn change_goal(&mut self, goal: Goal) {
        self.has_left_goal |= self.goal == Some(Goal::Balance);
        self.goal = Some(goal);
        for group in self.groups.values_mut() {
            group.members.clear();
            group.profiles.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const RING: Digest = Digest([7; 32]);
    const ME: u8 = 1;
    const BOB: u8 = 2;

    fn key(number: u8) -> NodeKey {
        NodeKey([number; 33])
    }

    fn member(number: u8, profile: u8, replaced: Option<u8>) -> MemberView {
        MemberView {
            key: key(number),
            alias: String::new(),
            online: true,
            silent_since: None,
            connected: true,
            is_older: false,
            profile: Digest([profile; 32]),
            replaced_profile: replaced.map(|profile| Digest([profile; 32])),
        }
    }

    fn trusting_bob() -> Trusted {
        let mut trusted = Trusted { goal: Some(Goal::Balance), ..Trusted::default() };
        trusted.group_mut(RING).members.insert(key(BOB));
        trusted
            .group_mut(RING)
            .follow_roster(key(ME), &[member(ME, 1, None), member(BOB, 2, None)]);
        serde_json::from_value(json!(trusted)).unwrap()
    }

    #[test]
    fn trust_ends_when_either_side_has_left_and_survives_a_new_identity() {
        let trusts_after = |roster: &[MemberView]| {
            let mut trusted = trusting_bob();
            trusted.group_mut(RING).follow_roster(key(ME), roster);
            trusted.contains(key(BOB))
        };
        assert!(trusts_after(&[member(ME, 1, None), member(BOB, 2, None)]));
        assert!(trusts_after(&[member(ME, 1, None), member(BOB, 3, Some(2))]));

        assert!(!trusts_after(&[member(ME, 1, None)]));
        assert!(!trusts_after(&[member(ME, 1, None), member(BOB, 3, None)]));
        assert!(!trusts_after(&[member(ME, 1, None), member(BOB, 4, Some(3))]));
        assert!(!trusts_after(&[member(ME, 3, None), member(BOB, 2, None)]));
    }

    #[test]
    fn the_list_grants_trust_until_the_key_leaves_it_or_is_revoked() {
        let listed = || BTreeSet::from([key(ME), key(BOB)]);
        let mut trusted = Trusted::default();
        trusted.change_goal(Goal::Earnings);
        trusted.all_listed = listed();
        assert!(!trusted.contains(key(BOB)));
        assert!(!trusted.is_confirmed_by(Goal::Balance, Occasion::Reload), "a guest is not listed");

        trusted.change_goal(Goal::Balance);
        assert!(trusted.contains(key(BOB)));
        trusted.revoke(key(BOB));
        assert!(!trusted.contains(key(BOB)));

        let mut confirmed = trusting_bob();
        confirmed.group_mut(RING).set_list(listed());
        confirmed.group_mut(RING).set_list([key(ME), key(3)].into());
        assert!(!confirmed.contains(key(BOB)));
        assert_eq!(confirmed.group(RING).unwrap().delisted, [key(BOB)].into());

        let mut left_out = trusting_bob();
        left_out.group_mut(RING).set_list([key(ME), key(3)].into());
        assert!(!left_out.contains(key(BOB)));
    }

    #[test]
    fn only_the_first_start_with_the_goal_confirms_and_a_revocation_outlives_the_goal() {
        let mut trusted = Trusted::default();
        assert!(!trusted.is_confirmed_by(Goal::Balance, Occasion::Start));
        trusted.change_goal(Goal::Earnings);
        assert!(trusted.is_confirmed_by(Goal::Balance, Occasion::Start));

        let mut trusted = trusting_bob();
        trusted.revoke(key(BOB));
        trusted.change_goal(Goal::Earnings);
        assert!(!trusted.is_confirmed_by(Goal::Balance, Occasion::Start));
        assert!(trusted.is_confirmed_by(Goal::Balance, Occasion::Reload));
        assert_eq!(trusted.revoked, [key(BOB)].into());
    }

    #[test]
    fn another_ring_neither_ends_nor_inherits_a_confirmation() {
        let other = Digest([8; 32]);
        let mut trusted = trusting_bob();
        trusted.group_mut(other).set_list([key(ME), key(3)].into());
        trusted
            .group_mut(other)
            .follow_roster(key(ME), &[member(ME, 4, None), member(BOB, 5, None)]);

        let mut trusted: Trusted = serde_json::from_value(json!(trusted)).unwrap();
        assert_eq!(trusted.group(RING).unwrap().members, [key(BOB)].into());
        assert_eq!(trusted.group(other).unwrap().members, [].into());

        trusted.keep_groups([other].into_iter());
        assert!(!trusted.contains(key(BOB)));
    }
}
