//! The members that may borrow free of charge under the goal `balance`.
//!
//! Only the operator adds to them: by choosing the goal, which confirms the present members, or by
//! naming one. Nothing that the group sends does.

use super::Handle;
use crate::error::ApiError;
use crate::events::{Feed, report};
use crate::group::Membership;
use crate::group::link::{GroupView, MemberView};
use crate::group::status::{find, list, stored_members};
use crate::store::{DataDir, Trusted};
use debal_cycles::NodeKey;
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

/// The stored keys. Its lock is held only within its own methods.
pub(super) struct TrustStore {
    directory: DataDir,
    feed: Feed,
    trusted: Mutex<Trusted>,
}

impl TrustStore {
    pub(super) fn open(directory: DataDir, feed: Feed, goal: Goal) -> Self {
        let trusted = directory.trusted().unwrap_or_else(|error| {
            let path = directory.trusted_file();
            let text = format!("No member is trusted: cannot read {}: {error}", path.display());
            report(&feed, "group_problem", text);
            Trusted::default()
        });

        let store = Self { directory, feed, trusted: Mutex::new(trusted) };
        store.set_goal(goal);
        store
    }

    fn trusted(&self) -> MutexGuard<'_, Trusted> {
        self.trusted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn contains(&self, member: NodeKey) -> bool {
        self.trusted().members.contains(&member.to_string())
    }

    /// A change from `earnings` to `balance` confirms the present members. A lost file is no such
    /// change, or it would undo every revocation.
    pub(super) fn set_goal(&self, goal: Goal) {
        let last_goal = self.trusted().goal;
        if last_goal == Some(goal) {
            return;
        }

        let is_chosen = last_goal.is_some() && goal == Goal::Balance;
        // The stored roster is known even before the node responds.
        let present = if is_chosen { stored_members(self.directory.path()) } else { Vec::new() };
        let texts = |field: &'static str| {
            present.iter().filter_map(move |member| member[field].as_str().map(str::to_owned))
        };
        if present.len() > 1 {
            let text = format!("The goal balance trusts the members {}", list(texts("alias")));
            report(&self.feed, EVENT_KIND, text);
        }

        let chosen = Trusted { goal: Some(goal), group: None, members: texts("key").collect() };
        self.change_or_report(|trusted| *trusted = chosen);
    }

    /// A member must be confirmed again if it returns, or if we meet it in another group.
    pub(super) fn follow_roster(&self, view: &GroupView) {
        if self.trusted().goal != Some(Goal::Balance) {
            return;
        }

        let group = view.id.to_string();
        let roster: BTreeSet<String> = others(view).map(|member| member.key.to_string()).collect();
        self.change_or_report(|trusted| {
            let is_same = trusted.group.as_ref().is_none_or(|stored| *stored == group);
            trusted.members.retain(|key| is_same && roster.contains(key));
            trusted.group = Some(group);
        });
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
    pub(super) fn partners(&self, view: &GroupView) -> Partners {
        if self.config().goal != Goal::Balance {
            return Partners::default();
        }
        let (trusted, untrusted): (BTreeSet<NodeKey>, _) =
            others(view).map(|member| member.key).partition(|key| self.trust.contains(*key));

        let mut loans = self.state().lending.clone();
        loans.retain(|member, lending| {
            trusted.contains(member) && lending.epoch().abs_diff(view.epoch) <= LOANS_KEPT_EPOCHS
        });
        Partners { trusted, untrusted, loans }
    }

    /// Empty unless the goal is `balance`.
    pub(super) fn member_trust(&self) -> Vec<MemberTrust> {
        let view = self.view().filter(|_| self.config().goal == Goal::Balance);
        let row = |member: &MemberView| MemberTrust {
            key: member.key.to_string(),
            alias: member.alias.clone(),
            trusted: self.trust.contains(member.key),
        };
        view.iter().flat_map(others).map(row).collect()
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

        let mut members = group.call(|session| Ok(session.group.members())).await?;
        if let Some(name) = name {
            let named = find(&members, &name)
                .map_err(|error| ApiError::new("not_found", error.to_string()))?;
            members.retain(|member| member.node == named);
        }

        let named = members.iter().map(|member| member.node.to_string()).collect();
        let stored = self.trust.change(|Trusted { members, .. }| {
            *members = if revoke { &*members - &named } else { &*members | &named };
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
