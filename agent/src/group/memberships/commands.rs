//! The operator's commands to create, join, leave and rejoin a group. Each first selects the
//! membership that it applies to, by `--group` or else from the node's rings.

use super::Memberships;
use super::table::{Table, TableError, Trial};
use crate::config::RingName;
use crate::error::ApiError;
use crate::group::joining::RosterCheck;
use crate::group::list_link::member_list;
use crate::group::membership::{Membership, Reservation};
use debal_liquidity::status::INVITED_GROUP;
use debal_protocol::group::Invitation;
use debal_protocol::group::list::MemberList;
use serde_json::Value;
use std::sync::Arc;

/// The kind of the error for a command that must name one of several groups.
pub(crate) const WHICH_GROUP: &str = "which_group";
/// The minimum length of an id prefix that selects a group.
const ID_PREFIX: usize = 6;

/// A name that does not select exactly one membership. The `choices` are labels.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SelectError {
    #[error("this node has several groups; choose one with --group NAME: {}", choices.join(", "))]
    Ambiguous { choices: Vec<String> },
    #[error("no group is named {name:?}; this node has {}", some_or_none(choices))]
    NotFound { name: String, choices: Vec<String> },
}

fn some_or_none(choices: &[String]) -> String {
    if choices.is_empty() { "none".to_owned() } else { choices.join(", ") }
}

impl From<SelectError> for ApiError {
    fn from(error: SelectError) -> Self {
        let kind = match error {
            SelectError::Ambiguous { .. } => WHICH_GROUP,
            SelectError::NotFound { .. } => "not_found",
        };
        Self::new(kind, error.to_string())
    }
}

impl From<TableError> for ApiError {
    fn from(error: TableError) -> Self {
        Self::failed(error)
    }
}

fn labels(memberships: &[Arc<Membership>]) -> Vec<String> {
    memberships.iter().map(|membership| membership.label()).collect()
}

fn at_most_one(mut found: Vec<Arc<Membership>>) -> Result<Option<Arc<Membership>>, SelectError> {
    if found.len() > 1 {
        return Err(SelectError::Ambiguous { choices: labels(&found) });
    }
    Ok(found.pop())
}

fn list_of(membership: &Membership) -> MemberList {
    member_list(&membership.link.role().borrow().listed)
}

/// How the membership for an invitation was chosen.
enum Placement {
    /// The operator has named the membership, or the group follows no list.
    Chosen,
    /// A ring that lists the inviter. If the group's roster turns out not to match the ring's list,
    /// the group is kept as the node's invited group.
    RingOrInvited,
    /// A ring that lists the inviter, while the node has an invited group already.
    RingOnly,
}

impl Table {
    fn select(&self, group: Option<&str>) -> Result<Arc<Membership>, SelectError> {
        let all = self.in_use();
        let Some(name) = group else {
            let mut joined = all.iter().filter(|membership| membership.has_membership());
            if let (Some(only), None) = (joined.next(), joined.next()) {
                return Ok(Arc::clone(only));
            }
            return Ok(at_most_one(all)?.unwrap_or_else(|| self.oldest()));
        };

        // A label has priority over a group's name, which another operator may have chosen.
        if let Some(labelled) = all.iter().find(|membership| membership.label() == name) {
            return Ok(Arc::clone(labelled));
        }

        let is_named = |membership: &&Arc<Membership>| {
            membership.link().view().borrow().as_ref().is_some_and(|view| {
                view.name == name
                    || (name.len() >= ID_PREFIX && view.id.to_string().starts_with(name))
            })
        };
        at_most_one(all.iter().filter(is_named).cloned().collect())?
            .ok_or_else(|| SelectError::NotFound { name: name.to_owned(), choices: labels(&all) })
    }

    fn rings_without_group(&self) -> Vec<Arc<Membership>> {
        let mut rings = self.in_use();
        rings.retain(|membership| membership.ring().is_some() && !membership.has_membership());
        rings
    }

    /// The membership for a new group. A membership that has a group refuses the command itself.
    fn membership_for_new_group(
        &mut self,
        group: Option<&str>,
    ) -> Result<Arc<Membership>, ApiError> {
        Ok(match group {
            Some(INVITED_GROUP) => self.invited()?,
            Some(_) => self.select(group)?,
            None if self.in_use().is_empty() => self.invited()?,
            None => at_most_one(self.rings_without_group())?.unwrap_or_else(|| self.oldest()),
        })
    }

    /// The membership for an invitation: the one that is in that group already, or the one that the
    /// operator names, or a ring that lists the inviter and has no group, or else the invited one.
    fn membership_for_invitation(
        &mut self,
        group: Option<&str>,
        invitation: &Invitation,
    ) -> Result<(Arc<Membership>, Placement), ApiError> {
        let all = self.in_use();
        let is_in_it = |membership: &&Arc<Membership>| {
            membership.stored_group().is_some_and(|own| own.group_id() == invitation.charter.id())
        };
        if let Some(member) = all.iter().find(is_in_it) {
            return Ok((Arc::clone(member), Placement::Chosen));
        }
        if group.is_some() {
            return Ok((self.membership_for_new_group(group)?, Placement::Chosen));
        }

        let mut rings = self.rings_without_group();
        rings.retain(|ring| list_of(ring).keys().contains(&invitation.inviter_node));
        let has_invited = all.iter().any(|membership| membership.ring().is_none());
        Ok(match at_most_one(rings)? {
            Some(ring) if has_invited => (ring, Placement::RingOnly),
            Some(ring) => (ring, Placement::RingOrInvited),
            None => (self.invited()?, Placement::Chosen),
        })
    }
}

/// Updates the table when a command to create or join a group ends, even if it is cancelled.
struct EntryGuard<'a> {
    memberships: &'a Memberships,
    reserved: Reservation,
    /// Whether the membership had a group already. If so, the command is refused.
    was_member: bool,
}

impl<'a> EntryGuard<'a> {
    fn new(memberships: &'a Memberships, reserved: Reservation) -> Self {
        Self { memberships, was_member: reserved.has_membership(), reserved }
    }
}

impl Drop for EntryGuard<'_> {
    fn drop(&mut self) {
        let mut table = self.memberships.table();
        if let Err(error) = table.end_trial(&self.reserved) {
            tracing::warn!(%error, "cannot keep the ring apart from the invited group");
        }
        if !self.was_member {
            table.note_entered(&self.reserved);
        }
        table.review();
    }
}

impl Memberships {
    /// Finds a membership by its label, its group's name, or the beginning of its group's id.
    /// Without `group`, selects the only membership, or the only one that has a group.
    pub(crate) fn select(&self, group: Option<&str>) -> Result<Arc<Membership>, SelectError> {
        self.table().select(group)
    }

    /// Like [`Self::select`], but without `group` it selects the node's only ring, even if the node
    /// has an invited group too.
    pub(crate) fn select_ring(&self, group: Option<&str>) -> Result<Arc<Membership>, SelectError> {
        let mut rings = self.all();
        rings.retain(|membership| membership.ring().is_some());
        match (group, rings.as_slice()) {
            (None, [only]) => Ok(Arc::clone(only)),
            (None, [_, _, ..]) => Err(SelectError::Ambiguous { choices: labels(&rings) }),
            _ => self.select(group),
        }
    }

    /// Checks that `invitation` could be used, or that a group could be created if it is `None`.
    pub(in crate::group) async fn check(
        &self,
        group: Option<&str>,
        invitation: Option<&Invitation>,
    ) -> Result<(), ApiError> {
        let membership = match invitation {
            Some(invitation) => self.table().membership_for_invitation(group, invitation)?.0,
            None => self.table().membership_for_new_group(group)?,
        };
        let node = membership.check().await?;
        invitation.map_or(Ok(()), |invitation| Membership::check_invitation(invitation, &node))
    }

    /// Creates a group. Without `group`, it belongs to the one ring that lacks a group.
    pub(crate) async fn create(
        &self,
        group: Option<&str>,
        name: &str,
        epoch_ms: Option<u64>,
    ) -> Result<Arc<Membership>, ApiError> {
        let reserved = self.table().membership_for_new_group(group)?.reserve();
        let guard = EntryGuard::new(self, reserved);
        self.table().review();

        let epoch_ms = epoch_ms.unwrap_or_else(|| self.settings.limits.borrow().epoch_ms);
        guard.reserved.create(name, epoch_ms).await?;
        self.settings.save_first_mode();
        Ok(Arc::clone(&guard.reserved))
    }

    pub(crate) async fn join(
        &self,
        group: Option<&str>,
        invitation: Invitation,
    ) -> Result<Arc<Membership>, ApiError> {
        let mut check = RosterCheck::Passed;
        let reserved = {
            let mut table = self.table();
            let (membership, placement) = table.membership_for_invitation(group, &invitation)?;
            let is_reported = membership.link.is_reported(invitation.charter.id());
            // A trial keeps the ring's list from applying until the group's roster has been checked
            // against it.
            let trial = if is_reported { Trial::RingsGroup } else { Trial::UnknownGroup };

            // With an invited group already, a group that does not suit the ring cannot be kept, so
            // its roster is checked during the join.
            match placement {
                Placement::Chosen => {}
                Placement::RingOrInvited => table.begin_trial(&membership, trial),
                Placement::RingOnly => {
                    check = RosterCheck::against(list_of(&membership));
                    if !is_reported {
                        table.begin_trial(&membership, trial);
                    }
                }
            }
            membership.reserve()
        };
        let guard = EntryGuard::new(self, reserved);
        self.table().review();

        guard.reserved.join(invitation, check).await?;
        self.settings.save_first_mode();
        Ok(Arc::clone(&guard.reserved))
    }

    /// Returns the answer of [`Membership::leave`], once the links show the departure.
    pub(in crate::group) async fn leave(&self, group: Option<&str>) -> Result<Value, ApiError> {
        let answer = self.select(group)?.leave().await;
        self.review();
        answer
    }

    /// Makes the node follow a ring's list again after it has left. Without `group`, selects the
    /// only ring that has no group.
    pub(in crate::group) fn rejoin(
        &self,
        group: Option<&str>,
    ) -> Result<Arc<Membership>, ApiError> {
        let mut table = self.table();
        let membership = match group {
            Some(_) => table.select(group)?,
            None => at_most_one(table.rings_without_group())?.unwrap_or_else(|| table.oldest()),
        };
        membership.rejoin()?;
        table.review();
        Ok(membership)
    }

    /// Leaves the group of a ring that is no longer configured, and forgets the ring. Returns the
    /// answer of [`Membership::leave`], or null if it had no group.
    ///
    /// The caller selects `membership` before it deletes the list, because an earlier group of the
    /// same name may take over the label afterwards.
    pub(crate) async fn end_ring(
        &self,
        name: &RingName,
        membership: &Arc<Membership>,
    ) -> Result<Value, ApiError> {
        if self.settings.limits.borrow().rings.iter().any(|ring| ring.name == *name) {
            return Err(ApiError::new("refused", format!("{} is still set", name.key())));
        }
        if !self.table().had_ring(membership, name) {
            return Ok(Value::Null);
        }

        // A join that is under way would leave the node in the group.
        membership.cancel_join().await;
        let is_member = membership.has_membership();
        let answer = if is_member { membership.leave().await? } else { Value::Null };
        membership.files.store_list_followed(false).map_err(ApiError::failed)?;
        self.table().review();
        Ok(answer)
    }
}
