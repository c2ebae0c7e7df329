//! The members that may borrow free of charge under the goal `balance`.
//!
//! Only the operator adds to them: by `group.members`, by choosing the goal without such a list,
//! which confirms the present members, or by naming one. Nothing that the group sends does.

use super::Handle;
use crate::config::GroupConfig;
use crate::error::ApiError;
use crate::events::{Feed, report};
use crate::group::Membership;
use crate::group::link::{GroupView, MemberView};
use crate::group::status::{find, list, name_of, stored_group};
use crate::store::{DataDir, StoredKey, Trusted};
use debal_cycles::{Capability, NodeKey};
use debal_group::MemberStatus;
use debal_keeper::lending::Partners;
use debal_liquidity::Goal;
use debal_liquidity::status::MemberTrust;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A member's last loans guide our own payments for this many epochs, as while its agent restarts.
const LOANS_KEPT_EPOCHS: u64 = 12;
const EVENT_KIND: &str = "trust_changed";

/// The occasion on which the agent finds a goal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// A missing variable or another file can change the goal without the operator's intent.
    Start,
    Reload,
}

impl Trusted {
    /// Trusts the members of `roster` that are `named`, for as long as they and we stay.
    fn confirm(&mut self, me: NodeKey, roster: &[MemberStatus], named: &BTreeSet<StoredKey>) {
        for member in roster {
            let key = StoredKey(member.node);
            if member.node != me && named.contains(&key) {
                self.members.insert(key);
                self.revoked.remove(&key);
            }
            if member.node == me || named.contains(&key) {
                self.profiles.insert(key, member.profile.to_string());
            }
        }
    }

    /// A revocation outranks the list.
    fn contains(&self, key: StoredKey) -> bool {
        let is_listed = self.goal == Some(Goal::Balance) && self.listed.contains(&key);
        self.members.contains(&key) || (is_listed && !self.revoked.contains(&key))
    }

    /// A key that leaves the list loses its trust, even if the operator has also confirmed it. So
    /// does one that a first list leaves out.
    fn set_list(&mut self, listed: BTreeSet<StoredKey>) {
        let is_first = self.listed.is_empty() && !listed.is_empty();
        self.members.retain(|key| listed.contains(key) || !(is_first || self.listed.contains(key)));
        self.listed = listed;
    }

    fn revoke(&mut self, named: &BTreeSet<StoredKey>) {
        self.members.retain(|key| !named.contains(key));
        self.revoked.extend(named);
    }

    /// Whether a change to `goal` confirms the present members. A lost file is no change, and
    /// neither is a start that only brings back an earlier choice.
    fn is_confirmed_by(&self, goal: Goal, occasion: Occasion) -> bool {
        goal == Goal::Balance
            && self.listed.is_empty()
            && self.goal == Some(Goal::Earnings)
            && (occasion == Occasion::Reload || !self.has_left_goal)
    }

    /// Ends all trust, and keeps the revocations.
    fn change_goal(&mut self, goal: Goal) {
        *self = Self {
            goal: Some(goal),
            revoked: std::mem::take(&mut self.revoked),
            listed: std::mem::take(&mut self.listed),
            has_left_goal: self.has_left_goal || self.goal == Some(Goal::Balance),
            ..Self::default()
        };
    }

    /// Ends the trust in members that have left, and all trust if we have, even if the agent did
    /// not run meanwhile. A node that has only replaced a lost identity has stayed.
    fn follow_roster(&mut self, group: String, me: NodeKey, roster: &[MemberView]) {
        let has_stayed = |member: &&MemberView| {
            self.profiles.get(&StoredKey(member.key)).is_none_or(|stored| {
                let mut known =
                    [Some(member.profile), member.replaced_profile].into_iter().flatten();
                known.any(|profile| profile.to_string() == *stored)
            })
        };
        let stayed: BTreeSet<NodeKey> =
            roster.iter().filter(has_stayed).map(|one| one.key).collect();
        let is_same =
            self.group.as_ref().is_none_or(|stored| *stored == group) && stayed.contains(&me);

        self.members.retain(|StoredKey(key)| is_same && *key != me && stayed.contains(key));
        self.profiles = (roster.iter())
            .filter(|member| member.key == me || self.members.contains(&StoredKey(member.key)))
            .map(|member| (StoredKey(member.key), member.profile.to_string()))
            .collect();
        self.group = Some(group);
    }
}

/// The stored keys. Its lock is held only within its own methods.
pub(super) struct TrustStore {
    directory: DataDir,
    feed: Feed,
    trusted: Mutex<Trusted>,
}

impl TrustStore {
    pub(super) fn open(directory: DataDir, feed: Feed, config: &GroupConfig) -> Self {
        let listed = || config.members.iter().map(|node| StoredKey(node.key)).collect();
        let trusted = directory.trusted().unwrap_or_else(|error| {
            let path = directory.trusted_file();
            let text = format!("No member is trusted: cannot read {}: {error}", path.display());
            report(&feed, "group_problem", text);
            // The file may have had revocations.
            Trusted { revoked: listed(), ..Trusted::default() }
        });

        let store = Self { directory, feed, trusted: Mutex::new(trusted) };
        store.configure(config, Occasion::Start);
        store
    }

    fn trusted(&self) -> MutexGuard<'_, Trusted> {
        self.trusted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn contains(&self, member: NodeKey) -> bool {
        self.trusted().contains(StoredKey(member))
    }

    pub(super) fn is_revoked(&self, member: NodeKey) -> bool {
        self.trusted().revoked.contains(&StoredKey(member))
    }

    pub(super) fn configure(&self, config: &GroupConfig, occasion: Occasion) {
        let listed = config.members.iter().map(|node| StoredKey(node.key)).collect();
        self.change_or_report(|trusted| trusted.set_list(listed));
        self.set_goal(config.goal, occasion);
    }

    fn set_goal(&self, goal: Goal, occasion: Occasion) {
        let before = self.trusted().clone();
        if before.goal == Some(goal) {
            return;
        }

        // The stored roster is known even before the node responds.
        let confirms = before.is_confirmed_by(goal, occasion);
        let group = confirms.then(|| stored_group(self.directory.path())).flatten();
        let roster = group.as_ref().map(|group| group.members()).unwrap_or_default();
        let present = roster.iter().map(|member| StoredKey(member.node));
        let named = present.filter(|key| !before.revoked.contains(key)).collect();
        self.change_or_report(|trusted| {
            trusted.change_goal(goal);
            if let Some(group) = &group {
                trusted.confirm(group.profile().node, &roster, &named);
            }
        });

        let mut confirmed = roster.iter().filter(|member| self.contains(member.node)).peekable();
        if confirmed.peek().is_some() {
            let text =
                format!("The goal balance trusts the members {}", list(confirmed.map(name_of)));
            report(&self.feed, EVENT_KIND, text);
        } else if !before.members.is_empty() {
            let text = "No member is trusted any more, because the goal is earnings".to_owned();
            report(&self.feed, EVENT_KIND, text);
        }
    }

    pub(super) fn follow_roster(&self, view: &GroupView) {
        if self.trusted().goal == Some(Goal::Balance) {
            let group = view.id.to_string();
            self.change_or_report(|trusted| trusted.follow_roster(group, view.me, &view.members));
        }
    }

    /// The change is in force even if it cannot be stored.
    fn change(&self, change: impl FnOnce(&mut Trusted)) -> io::Result<()> {
        let mut trusted = self.trusted();
        let before = trusted.clone();
        change(&mut trusted);
        if *trusted == before { Ok(()) } else { self.directory.store_trusted(&trusted) }
    }

    fn change_or_report(&self, change: impl FnOnce(&mut Trusted)) {
        if let Err(error) = self.change(change) {
            report(&self.feed, "group_problem", self.failure_text(&error));
        }
    }

    fn failure_text(&self, error: &io::Error) -> String {
        let path = self.directory.trusted_file();
        format!("A change of trust lasts only until a restart: {}: {error}", path.display())
    }
}

fn others(view: &GroupView) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(|member| member.key != view.me)
}

impl Handle {
    pub(super) fn trusted_members(&self, view: &GroupView) -> BTreeSet<NodeKey> {
        others(view).map(|member| member.key).filter(|key| self.trust.contains(*key)).collect()
    }

    pub(super) fn partners(&self, view: &GroupView) -> Partners {
        if self.config().goal != Goal::Balance {
            return Partners::default();
        }
        let (trusted, untrusted): (BTreeSet<NodeKey>, BTreeSet<NodeKey>) =
            others(view).map(|member| member.key).partition(|key| self.trust.contains(*key));

        let corrections = self.state().member.corrections();
        let mut loans = self.state().lending.clone();
        loans.retain(|member, lending| {
            trusted.contains(member) && lending.epoch().abs_diff(view.epoch) <= LOANS_KEPT_EPOCHS
        });
        let has_old_member = others(view).any(|member| {
            member.online && !member.capabilities.contains(Capability::Participation)
        });
        Partners {
            revoked: untrusted.iter().copied().filter(|key| self.trust.is_revoked(*key)).collect(),
            trusted,
            untrusted,
            has_old_member,
            loans,
            corrections,
            epoch_s: view.epoch_ms / 1_000,
        }
    }

    /// Empty unless the goal is `balance`.
    pub(super) fn member_trust(&self) -> Vec<MemberTrust> {
        let config = self.config();
        let Some(view) = self.view().filter(|_| config.goal == Goal::Balance) else {
            return Vec::new();
        };

        let row = |member: &MemberView| {
            let trusted = self.trust.contains(member.key);
            let revoked = self.trust.is_revoked(member.key);
            let state = self.state();
            let published_epoch = state.summaries.get(&member.key).map(|summary| summary.epoch);
            let lending = (state.lending.get(&member.key))
                .filter(|lending| published_epoch.is_none_or(|epoch| lending.epoch() >= epoch));
            MemberTrust {
                key: member.key.to_string(),
                alias: member.alias.clone(),
                trusted,
                revoked,
                listed: config.members.iter().any(|node| node.key == member.key),
                delisted: false,
                has_goal: (lending.is_some() || published_epoch.is_some())
                    .then(|| lending.is_some()),
                trusts_us: lending.map(|lending| lending.trusts(view.me)),
            }
        };
        others(&view).map(row).collect()
    }

    /// Trusts the member with this alias or key, or all present ones; or revokes that trust.
    pub(crate) async fn set_trust(
        &self,
        group: &Membership,
        name: Option<String>,
        revoke: bool,
    ) -> Result<Value, ApiError> {
        if self.config().goal != Goal::Balance {
            let text = "the goal is earnings, so nothing is lent; see `debal set goal balance`";
            return Err(ApiError::invalid(text));
        }

        let (me, roster) = group
            .call(|session| Ok((session.group.profile().node, session.group.members())))
            .await?;
        let mut named: BTreeSet<_> = roster.iter().map(|member| StoredKey(member.node)).collect();
        if let Some(name) = name {
            let found = find(&roster, &name)
                .map_err(|error| ApiError::new("not_found", error.to_string()))?;
            named = [StoredKey(found)].into();
        }
        named.remove(&StoredKey(me));

        let stored = self.trust.change(|trusted| {
            if revoke { trusted.revoke(&named) } else { trusted.confirm(me, &roster, &named) }
        });
        // A new policy outdates the published offers, and with them the loans.
        self.desk.update_policy(|_| ());
        self.desk.wake();
        stored.map_err(|error| ApiError::failed(self.trust.failure_text(&error)))?;

        let mut trusted = self.member_trust();
        trusted.retain(|member| member.trusted);
        let names = list(trusted.iter().map(|member| member.alias.clone()));
        report(&self.trust.feed, EVENT_KIND, format!("Trusted members: {names}"));
        Ok(json!({ "trusted": trusted }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use debal_crypto::Digest;

    const ME: u8 = 1;
    const BOB: u8 = 2;

    fn key(number: u8) -> StoredKey {
        StoredKey([number; 33].into())
    }

    fn member(number: u8, profile: u8, replaced: Option<u8>) -> MemberView {
        MemberView {
            key: key(number).0,
            alias: String::new(),
            online: true,
            connected: true,
            capabilities: debal_cycles::Capabilities::NONE,
            profile: Digest([profile; 32]),
            replaced_profile: replaced.map(|profile| Digest([profile; 32])),
        }
    }

    /// A file of 0.1.4, after the agent has seen the roster.
    fn trusting_bob() -> Trusted {
        let file = json!({ "goal": "balance", "group": "ring", "members": [key(BOB)] });
        let mut trusted: Trusted = serde_json::from_value(file).unwrap();
        trusted.follow_roster(
            "ring".into(),
            key(ME).0,
            &[member(ME, 1, None), member(BOB, 2, None)],
        );
        serde_json::from_value(json!(trusted)).unwrap()
    }

    #[test]
    fn trust_ends_when_either_side_has_left_and_survives_a_new_identity() {
        let trusts_after = |roster: &[MemberView]| {
            let mut trusted = trusting_bob();
            trusted.follow_roster("ring".into(), key(ME).0, roster);
            trusted.members.contains(&key(BOB))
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
        trusted.set_list(listed());
        assert!(!trusted.contains(key(BOB)));
        assert!(!trusted.is_confirmed_by(Goal::Balance, Occasion::Reload), "a guest is not listed");

        trusted.change_goal(Goal::Balance);
        assert!(trusted.contains(key(BOB)));
        trusted.revoke(&[key(BOB)].into());
        trusted.set_list(listed());
        assert!(!trusted.contains(key(BOB)));

        let mut confirmed = trusting_bob();
        confirmed.set_list(listed());
        confirmed.set_list([key(ME), key(3)].into());
        assert!(!confirmed.contains(key(BOB)));

        let mut left_out = trusting_bob();
        left_out.set_list([key(ME), key(3)].into());
        assert!(!left_out.contains(key(BOB)));
    }

    #[test]
    fn only_the_first_start_with_the_goal_confirms_and_a_revocation_outlives_the_goal() {
        let mut trusted = Trusted::default();
        assert!(!trusted.is_confirmed_by(Goal::Balance, Occasion::Start));
        trusted.change_goal(Goal::Earnings);
        assert!(trusted.is_confirmed_by(Goal::Balance, Occasion::Start));

        let mut trusted = trusting_bob();
        trusted.revoke(&[key(BOB)].into());
        trusted.change_goal(Goal::Earnings);
        assert!(!trusted.is_confirmed_by(Goal::Balance, Occasion::Start));
        assert!(trusted.is_confirmed_by(Goal::Balance, Occasion::Reload));
        assert_eq!(trusted.revoked, [key(BOB)].into());
    }
}
