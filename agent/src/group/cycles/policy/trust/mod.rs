//! Keeps the set of trusted nodes, which may borrow free of charge under the goal `balance`.
//!
//! Only the operator can add a node: by putting it on a ring's list, by naming it in a command, or
//! by choosing the goal while there is no list, which trusts the present members. No message from a
//! group adds one.

mod rules;

pub(super) use rules::Occasion;

use super::CyclePolicy;
use crate::config::GroupConfig;
use crate::events::{Feed, report};
use crate::group::cycles::groups::{JoinedGroup, listed_keys};
use crate::group::status::stored_group;
use crate::store::{DataDir, Trusted};
use crate::sync::lock;
use debal_liquidity::Goal;
use debal_types::NodeKey;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Mutex, MutexGuard};

/// The operator's decision on a node, in one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Trusted,
    Revoked,
}

/// The nodes that are trusted in any group, at the last report to the operator and now.
#[derive(Default)]
pub(crate) struct TrustChange {
    pub(crate) before: BTreeSet<NodeKey>,
    pub(crate) now: BTreeSet<NodeKey>,
}

/// The trusted and revoked nodes, in memory and in the data directory.
pub(crate) struct TrustStore {
    directory: DataDir,
    feed: Feed,
    trusted: Mutex<Trusted>,
}

impl TrustStore {
    pub(crate) fn open(directory: DataDir, feed: Feed, config: &GroupConfig) -> Self {
        let listed = || listed_keys(&config.rings).collect();
        let trusted = directory.trusted().unwrap_or_else(|error| {
            let path = directory.trusted_file();
            let text = format!("No member is trusted: cannot read {}: {error}", path.display());
            report(&feed, "group_problem", text);
            // The lost file may have revoked any listed node, so all of them count as revoked.
            Trusted { revoked: listed(), ..Trusted::default() }
        });

        let store = Self { directory, feed, trusted: Mutex::new(trusted) };
        store.configure(config, Occasion::Start);
        store
    }

    fn trusted(&self) -> MutexGuard<'_, Trusted> {
        lock(&self.trusted)
    }

    pub(crate) fn is_trusted_anywhere(&self, node: NodeKey) -> bool {
        self.trusted().contains(node)
    }

    pub(crate) fn is_revoked(&self, node: NodeKey) -> bool {
        self.trusted().revoked.contains(&node)
    }

    /// The other members and listed nodes of a group on which the operator has decided.
    pub(crate) fn standings(&self, group: &JoinedGroup) -> BTreeMap<NodeKey, Standing> {
        let trusted = self.trusted();
        let stored = trusted.group(group.view.id);
        let standing = |node: NodeKey| {
            let is_confirmed = stored.is_some_and(|stored| stored.members.contains(&node));
            if is_confirmed || (group.list.contains(node) && trusted.follows_list(node)) {
                Some((node, Standing::Trusted))
            } else {
                trusted.revoked.contains(&node).then_some((node, Standing::Revoked))
            }
        };

        group
            .nodes()
            .into_iter()
            .filter(|node| *node != group.view.me)
            .filter_map(standing)
            .collect()
    }

    pub(crate) fn trusted_members(&self, group: &JoinedGroup) -> BTreeSet<NodeKey> {
        let standings = self.standings(group);
        let mut members = group.roster();
        members.retain(|member| standings.get(member) == Some(&Standing::Trusted));
        members
    }

    /// The members whose keys the operator has deleted from the group's list.
    pub(crate) fn delisted(&self, group: &JoinedGroup) -> BTreeSet<NodeKey> {
        let trusted = self.trusted();
        let keys = trusted.group(group.view.id).into_iter().flat_map(|stored| &stored.delisted);
        keys.copied().collect()
    }

    pub(crate) fn has_unreported_change(&self) -> bool {
        let trusted = self.trusted();
        trusted.reported != trusted.nodes()
    }

    /// Returns the nodes that are trusted now and those that were at the last report, and marks the
    /// present ones as reported.
    pub(crate) fn take_change(&self) -> TrustChange {
        let mut change = TrustChange::default();
        self.change_or_report(|trusted| {
            change.now = trusted.nodes();
            change.before = std::mem::replace(&mut trusted.reported, change.now.clone());
        });
        change
    }

    pub(crate) fn configure(&self, config: &GroupConfig, occasion: Occasion) {
        self.change_or_report(|trusted| {
            trusted.all_listed = listed_keys(&config.rings).collect();
            if trusted.goal != Some(config.goal) {
                self.set_goal(trusted, config.goal, occasion);
            }
        });
    }

    fn set_goal(&self, trusted: &mut Trusted, goal: Goal, occasion: Occasion) {
        let confirms = trusted.is_confirmed_by(goal, occasion);
        trusted.change_goal(goal);

        // Choosing the goal `balance` trusts the present members. They are read from the stored
        // roster, which is available even before the node responds.
        if confirms && let Some(group) = stored_group(self.directory.path()) {
            let mut roster = group.members();
            roster.retain(|member| !trusted.revoked.contains(&member.node));

            // Confirming happens only while there is no list, so any stored list is cleared.
            let stored = trusted.group_mut(group.group_id());
            stored.set_list(BTreeSet::new());
            for member in roster {
                stored.confirm(group.profile().node, member.node, member.profile);
            }
        }
    }

    /// Changes the trust, and stores it. The change is in force even if it cannot be stored.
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

    pub(crate) fn failure_text(&self, error: &io::Error) -> String {
        let path = self.directory.trusted_file();
        format!("A change of trust lasts only until a restart: {}: {error}", path.display())
    }
}

impl CyclePolicy {
    /// Trusts the `named` nodes in `groups`, or revokes their trust everywhere. The change is in
    /// force even if it cannot be stored.
    pub(crate) fn set_trust(
        &self,
        named: &BTreeSet<NodeKey>,
        groups: &[JoinedGroup],
        revoke: bool,
    ) -> io::Result<()> {
        let stored = self.trust.change(|trusted| {
            if revoke {
                return named.iter().for_each(|node| trusted.revoke(*node));
            }

            trusted.revoked.retain(|node| !named.contains(node));
            for JoinedGroup { view, .. } in groups {
                for member in view.members.iter().filter(|member| named.contains(&member.key)) {
                    trusted.group_mut(view.id).confirm(view.me, member.key, member.profile);
                }
            }
        });

        // Replacing the policy, even unchanged, makes each group check its published offers and
        // loans against the new trust.
        self.approvals.update_policy(|_| ());
        self.approvals.wake();
        stored
    }

    /// Applies the running groups' lists and rosters to the confirmed trust.
    pub(crate) fn follow_rosters(&self, groups: &[JoinedGroup]) {
        // Stored trust is deleted for groups that the node has left. That must wait until all
        // groups are running, or a group whose session has yet to start would lose its record.
        let is_complete = groups.len() == self.groups.membership_count();

        self.trust.change_or_report(|trusted| {
            for JoinedGroup { view, list, .. } in groups {
                let stored = trusted.group_mut(view.id);
                stored.set_list(list.keys().collect());
                stored.follow_roster(view.me, &view.members);
            }
            if is_complete {
                trusted.keep_groups(groups.iter().map(|group| group.view.id));
            }
        });
    }
}
