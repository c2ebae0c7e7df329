//! Handles the control socket's requests about groups: creating, joining, inviting, voting and
//! leaving.

use super::membership::{Membership, group_error};
use super::memberships::Memberships;
use super::settings::check_addresses;
use super::status::{find, list, name_of};
use crate::error::ApiError;
use debal_protocol::group::{Group, GroupError, Invitation};
use debal_types::{NodeKey, Now};
use debal_web::{ControlRequest, InvitationText};
use serde_json::{Value, json};

pub(crate) const DEFAULT_EPOCH_MS: u64 = 600_000;
pub(crate) const DEFAULT_INVITATION_S: u64 = 86_400;
const MAX_INVITATION_S: u64 = 30 * 86_400;

type Issued = Result<Invitation, GroupError>;

fn parse(invitation: &InvitationText) -> Result<Invitation, ApiError> {
    invitation.0.parse().map_err(ApiError::invalid)
}

impl Memberships {
    /// Executes a request. Its `group` is the operator's choice, as for [`Self::select`].
    pub(crate) async fn answer(&self, mut request: ControlRequest) -> Result<Value, ApiError> {
        use ControlRequest::*;

        let group = request.group_mut().and_then(Option::take);
        let group = group.as_deref();
        let membership = match request {
            GroupCreate { name, epoch_ms, .. } => self.create(group, &name, epoch_ms).await?,
            GroupJoin { invitation, .. } => self.join(group, parse(&invitation)?).await?,
            GroupStatus { .. } if group.is_none() => self.oldest(),
            GroupStatus { .. } => self.select(group)?,
            GroupRejoin { .. } => self.rejoin(group)?,
            GroupCheck { invitation, .. } => {
                self.check(group, invitation.as_ref().map(parse).transpose()?.as_ref()).await?;
                let limits = self.settings.limits.borrow().clone();
                let mode = limits.mode.map(|mode| mode.name());
                return Ok(json!({ "mode": mode, "budget_day_msat": limits.budget_day_msat }));
            }
            GroupInvite { expires_in_s, addresses, .. } => {
                let valid_s = expires_in_s.unwrap_or(DEFAULT_INVITATION_S);
                let membership = self.select(group)?;
                let invitation = membership.invite(valid_s, addresses).await?;
                return Ok(json!({
                    "note": membership.ring().map(|_| membership.guest_note()),
                    "invitation": invitation.encode(),
                    "expires_in_s": valid_s,
                    "node": invitation.inviter_node.to_string(),
                    "addresses": invitation.addresses(),
                }));
            }
            GroupPromote { member, .. } => {
                return self.select(group)?.vote(member, Group::promote).await;
            }
            GroupRemove { member, .. } => {
                return self.select(group)?.vote(member, Group::remove).await;
            }
            GroupLeave { .. } => return self.leave(group).await,
            _ => {
                return Err(ApiError::new(
                    "bad_request",
                    "this agent has no handler for the request",
                ));
            }
        };
        let status = membership.status().await;
        Ok(status.map_or_else(|| json!({ "state": "none" }), |status| json!(status)))
    }
}

impl Membership {
    /// The warning that an invitation into a ring does not make a full member.
    fn guest_note(&self) -> String {
        let role = self.link.role();
        let role = role.borrow();
        format!(
            "This invitation admits a guest to the ring {}. A guest is not trusted, and its \
             channels are not balanced. For a full member, run `debal ring add KEY{}` instead.",
            role.label,
            role.option()
        )
    }

    pub(crate) async fn invite(
        &self,
        valid_s: u64,
        addresses: Vec<String>,
    ) -> Result<Invitation, ApiError> {
        if !(1..=MAX_INVITATION_S).contains(&valid_s) {
            return Err(ApiError::invalid(
                "the invitation's validity must be between 1 second and 30 days",
            ));
        }
        check_addresses(&addresses).map_err(ApiError::invalid)?;
        if self.link().shares_private_channels() {
            return Err(ApiError::new(
                "refused",
                "a guest could learn the private channels that this group shares. For a full \
                 member, run `debal ring add KEY` instead. For a guest, the ends of those channels \
                 must first run `debal set group.private_channels false`",
            ));
        }
        self.issue(addresses, move |group, secret, addresses, now| {
            group.invite(secret, valid_s * 1_000, addresses, now)
        })
        .await
    }

    pub(super) async fn invite_listed(&self, node: NodeKey) -> Result<Invitation, ApiError> {
        self.issue(Vec::new(), move |group, secret, addresses, now| {
            group.invite_listed(node, secret, addresses, now)
        })
        .await
    }

    /// Issues an invitation with a new random secret. Without `addresses`, it has those of the
    /// session.
    async fn issue(
        &self,
        addresses: Vec<String>,
        invite: impl FnOnce(&mut Group, [u8; 16], &[String], Now) -> Issued + Send + 'static,
    ) -> Result<Invitation, ApiError> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).map_err(ApiError::failed)?;
        self.call(move |session| {
            // Without a port of its own, the agent can be reached only by custom messages.
            if let Some(why) =
                session.receive_error().filter(|_| session.net.addresses().is_empty())
            {
                let text = format!(
                    "no node could join, because custom messages cannot be received: {why}"
                );
                return Err(ApiError::new("unavailable", text));
            }

            let addresses = if addresses.is_empty() { session.addresses() } else { addresses };
            let group = &mut session.group;
            let now = session.clock.now();
            let invitation = invite(group, secret, &addresses, now);
            invitation.map_err(|error| explain(group, error))
        })
        .await
    }

    /// Casts this node's vote, and returns the count of the votes.
    async fn vote(
        &self,
        word: String,
        cast: fn(&mut Group, NodeKey, Now) -> Result<(), GroupError>,
    ) -> Result<Value, ApiError> {
        self.call(move |session| {
            let group = &mut session.group;
            let now = session.clock.now();
            let before = group.members();
            let needed = group.majority();
            let node = find(&before, &word)
                .map_err(|error| ApiError::new("not_found", error.to_string()))?;
            if node == group.profile().node
                && before.iter().any(|member| member.node == node && member.voter)
            {
                return Err(ApiError::invalid(
                    "this node cannot vote on itself; to leave, run `debal group leave`",
                ));
            }

            cast(group, node, now).map_err(|error| explain(group, error))?;
            let after = group.members().into_iter().find(|member| member.node == node);
            Ok(json!({
                "key": node.to_string(),
                "alias": before.iter().find(|member| member.node == node).map(name_of),
                "role": after.as_ref().map(|member| if member.voter { "voter" } else { "guest" }),
                "promotion_votes": after.as_ref().map(|member| member.promotion_votes),
                "removal_votes": after.as_ref().map(|member| member.removal_votes),
                "majority": needed,
            }))
        })
        .await
    }

    pub(crate) async fn certificate(&self, epoch: Option<u64>) -> Result<Value, ApiError> {
        let found = self.call(move |session| Ok(session.group.certificate(epoch))).await?;
        let text = "certificate not found; only the last 16 since startup are kept";
        let (epoch, file) = found.ok_or_else(|| ApiError::new("not_found", text))?;
        Ok(json!({ "epoch": epoch, "file": file }))
    }
}

/// Converts a group's error. If only a voter may act, the message names the voters.
fn explain(group: &Group, error: GroupError) -> ApiError {
    let mut explained = group_error(error);
    if error == GroupError::NotAVoter {
        let voters = list(group.members().iter().filter(|member| member.voter).map(name_of));
        explained.message += &format!(". Ask one of them: {voters}");
    }
    explained
}
