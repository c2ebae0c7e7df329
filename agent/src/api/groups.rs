//! The answers that cover all groups of the node, or a selected one.
//!
//! With several groups, the top-level fields describe the oldest.

use super::history::Result;
use crate::group::{Membership, Memberships, cycles};
use debal_liquidity::status::GroupStatus;
use debal_web::ControlRequest;
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) struct Groups<'a> {
    pub(super) memberships: &'a Memberships,
    pub(super) cycles: &'a cycles::Handle,
}

impl Groups<'_> {
    fn named_or_oldest(&self, name: Option<&str>) -> Result<Arc<Membership>> {
        Ok(if name.is_some() { self.memberships.select(name)? } else { self.memberships.oldest() })
    }

    pub(super) async fn status(&self, name: Option<&str>) -> Result {
        let request = ControlRequest::GroupStatus { group: name.map(str::to_owned) };
        let mut status = self.memberships.answer(request).await?;
        status["groups"] = json!(self.memberships.statuses().await);
        Ok(status)
    }

    /// Each group's status without the fields, such as the roster, that would have to be requested
    /// from the group's running session.
    pub(super) fn without_rosters(&self) -> Vec<GroupStatus> {
        let status = |membership: &Arc<Membership>| GroupStatus {
            label: membership.label(),
            cycles: self.cycles.status.overview_of(membership.link().slot()),
            changes: membership.link().ring_changes(),
            ..GroupStatus::default()
        };
        self.memberships.all().iter().map(status).collect()
    }

    pub(super) fn plan(&self, name: Option<&str>) -> Result {
        if name.is_none() && self.memberships.all().len() < 2 {
            return self.cycles.status.plan();
        }

        let membership = self.named_or_oldest(name)?;
        let mut plan = self.cycles.status.plan_of(membership.link().slot())?;
        plan["label"] = json!(membership.label());
        Ok(plan)
    }

    pub(super) async fn certificate(&self, name: Option<&str>, epoch: Option<u64>) -> Result {
        self.named_or_oldest(name)?.certificate(epoch).await
    }

    /// The data that the node publishes to its groups; `None` outside any group.
    pub(super) fn privacy(&self) -> Option<Value> {
        let all = self.memberships.all();
        if all.len() < 2 {
            return self.cycles.status.privacy();
        }

        let published = |membership: &Arc<Membership>| {
            let mut privacy = self.cycles.status.privacy_of(membership.link().slot())?;
            privacy["label"] = json!(membership.label());
            Some(privacy)
        };
        let groups: Vec<Value> = all.iter().filter_map(published).collect();
        let mut oldest = groups.first()?.clone();
        oldest["groups"] = json!(groups);
        Some(oldest)
    }

    /// Grants or revokes trust. Without `member`, it applies to all present members.
    pub(super) fn set_trust(
        &self,
        name: Option<&str>,
        member: Option<String>,
        revoke: bool,
    ) -> Result {
        // Trusting all members needs one definite group, even if none is named. It must not extend
        // to another group that the operator has overlooked.
        let is_for_one_group = name.is_some() || (member.is_none() && !revoke);
        let membership = is_for_one_group.then(|| self.memberships.select(name)).transpose()?;
        self.cycles.set_trust(membership.map(|membership| membership.link().slot()), member, revoke)
    }
}
