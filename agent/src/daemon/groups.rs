//! The calls that change one of the node's groups.

use super::{Daemon, Error, Invitation, Vote};
use crate::error::ApiError;
use crate::group::Memberships;
use debal_web::ControlRequest;
use serde::Deserialize;
use std::time::Duration;

/// One of the node's groups, from [`Daemon::group`].
///
/// Each call fails with [`Error::InvalidInput`] if the node has no such group at that time.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Group<'a> {
    memberships: &'a Memberships,
    label: Option<&'a str>,
}

/// A member's standing after a vote. One that was removed has no role and no votes.
#[derive(Deserialize)]
struct Tally {
    role: Option<String>,
    promotion_votes: Option<usize>,
    removal_votes: Option<usize>,
    majority: usize,
}

impl Daemon {
    /// Selects a group by its [`label`](super::GroupStatus::label).
    ///
    /// While the node is in several groups, the methods of `Daemon` itself that invite, vote or
    /// leave fail with [`Error::Refused`], so the group must be selected here.
    pub fn group<'a>(&'a self, label: &'a str) -> Group<'a> {
        Group { memberships: &self.group, label: Some(label) }
    }
}

impl<'a> Group<'a> {
    /// Selects the node's only group, without a label.
    pub(super) fn only(daemon: &'a Daemon) -> Self {
        Self { memberships: &daemon.group, label: None }
    }

    fn name(self) -> Option<String> {
        self.label.map(str::to_owned)
    }

    /// Issues an invitation that admits one node to this group.
    ///
    /// # Errors
    /// [`Error::Refused`] if this node is not one of its voters.
    pub async fn invite(self, valid_for: Duration) -> Result<Invitation, Error> {
        let membership = self.memberships.select(self.label).map_err(ApiError::from)?;
        Ok(membership.invite(valid_for.as_secs(), Vec::new()).await?)
    }

    /// Votes to make a guest a voter. `member` is its node key or alias.
    ///
    /// # Errors
    /// Those of [`Daemon::promote`].
    pub async fn promote(self, member: &str) -> Result<Vote, Error> {
        let tally = self
            .vote(ControlRequest::GroupPromote { group: self.name(), member: member.to_owned() })
            .await?;
        Ok(match tally.role.as_deref() {
            Some("voter") => Vote::Passed,
            _ => Vote::Pending {
                votes: tally.promotion_votes.unwrap_or(0),
                majority: tally.majority,
            },
        })
    }

    /// Votes to remove a member from this group. `member` is its node key or alias.
    ///
    /// # Errors
    /// Those of [`Daemon::remove`].
    pub async fn remove(self, member: &str) -> Result<Vote, Error> {
        let tally = self
            .vote(ControlRequest::GroupRemove { group: self.name(), member: member.to_owned() })
            .await?;
        Ok(match tally.removal_votes {
            Some(votes) => Vote::Pending { votes, majority: tally.majority },
            None => Vote::Passed,
        })
    }

    async fn vote(self, request: ControlRequest) -> Result<Tally, ApiError> {
        serde_json::from_value(self.memberships.answer(request).await?).map_err(ApiError::failed)
    }

    /// Settles rebates with the members that are online, and leaves this group.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is a ring whose group has not formed.
    pub async fn leave(self) -> Result<(), Error> {
        self.memberships.answer(ControlRequest::GroupLeave { group: self.name() }).await?;
        Ok(())
    }
}

impl std::fmt::Debug for Group<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Group").field("label", &self.label).finish_non_exhaustive()
    }
}
