//! Requests of the control socket beyond [`super::Op`], which is released and cannot gain variants.

use super::groups::Groups;
use crate::config::RingName;
use crate::error::{ApiError, no_node};
use crate::group::{self, Memberships};
use crate::liquidity::manual::Manual;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// An extension request.
#[derive(Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Extension {
    /// Reserve budget for `debal rebalance`, and return the node's connection options.
    BeginRebalance { max_fee_msat: u64, dry_run: bool },
    /// The command has ended.
    FinishRebalance { reservation: u64 },
    /// List the banned peers, after lifting the ban of one.
    Bans { lift: Option<String> },
    /// The newest forwarded cycles of the group.
    GroupCycles { last: Option<usize> },
    /// The offers and cycles of the current epoch.
    GroupPlan {},
    /// The rebate accounts, after settling them or clearing one.
    Rebates {
        #[serde(default)]
        settle: bool,
        clear: Option<String>,
    },
    /// The same with `settle`, for the dashboard, whose released request has no fields.
    SettleRebates {},
    /// Trust one member or all present ones, or revoke that trust.
    GroupTrust {
        member: Option<String>,
        #[serde(default)]
        revoke: bool,
    },
    /// [`super::Op::Certificate`] for one of several groups.
    GroupCertificate { epoch: Option<u64> },
    /// Delete a ring's list, and leave its group.
    EndRing { ring: RingName },
    /// The consequences of leaving a group; it changes nothing.
    PreviewDeparture {},
    /// `debal group`.
    #[serde(untagged)]
    Group(group::Request),
}

/// A request, and the group that its field `group` selects.
pub(super) struct Addressed {
    request: Extension,
    group: Option<String>,
}

impl Extension {
    /// The request in a line, if it is one of these.
    pub(super) fn parse(line: &[u8]) -> Option<Addressed> {
        let mut object: Map<String, Value> = serde_json::from_slice(line).ok()?;
        object.remove("id")?.as_u64()?;
        let group: Option<String> =
            serde_json::from_value(object.remove("group").unwrap_or_default()).ok()?;
        let request = serde_json::from_value(Value::Object(object)).ok()?;

        let takes_group = matches!(
            request,
            Self::Group(_)
                | Self::GroupPlan {}
                | Self::PreviewDeparture {}
                | Self::GroupTrust { .. }
                | Self::GroupCertificate { .. }
        );
        (takes_group || group.is_none()).then_some(Addressed { request, group })
    }
}

/// The peers that are banned after a loss.
#[async_trait]
pub(crate) trait BanList: Send + Sync {
    /// Lifts the ban that `lift` names, if any, and lists those that remain.
    async fn answer(&self, lift: Option<String>) -> Result<Value, ApiError>;
}

/// The services that handle extension requests.
#[derive(Clone, Default)]
pub(crate) struct Extensions {
    pub(crate) manual: Option<Arc<Manual>>,
    /// Absent unless cycles settle over Lightning: no other peer is ever banned.
    pub(crate) bans: Option<Arc<dyn BanList>>,
    /// Absent in a network of protocol version 1.
    pub(crate) cycles: Option<Arc<crate::group::cycles::Handle>>,
    /// Absent in a version 1 network.
    pub(crate) group: Option<Arc<Memberships>>,
    /// Absent like `group`.
    pub(crate) admin: Option<Arc<super::Admin>>,
}

impl Extensions {
    pub(super) async fn answer(&self, addressed: Addressed) -> Result<Value, ApiError> {
        let name = addressed.group.as_deref();
        let manual = || self.manual.as_ref().ok_or_else(no_node);
        let no_group =
            || ApiError::new("unsupported", "this request requires membership in a group");
        let cycles = || self.cycles.as_ref().ok_or_else(no_group);
        let groups = || -> Result<Groups<'_>, ApiError> {
            Ok(Groups { memberships: self.group.as_ref().ok_or_else(no_group)?, cycles: cycles()? })
        };

        match addressed.request {
            Extension::GroupCycles { last } => {
                Ok(cycles()?.status.cycles(last.unwrap_or(usize::MAX)))
            }
            Extension::GroupPlan {} => groups()?.plan(name),
            Extension::GroupCertificate { epoch } => groups()?.certificate(name, epoch).await,
            Extension::EndRing { ring } => {
                self.admin.as_ref().ok_or_else(no_group)?.end_ring(&ring).await
            }
            Extension::PreviewDeparture {} => {
                self.admin.as_ref().ok_or_else(no_group)?.preview_departure(name, false)
            }
            Extension::Rebates { settle, clear } => {
                cycles()?.rebates(settle, clear.as_deref()).await
            }
            Extension::SettleRebates {} => cycles()?.rebates(true, None).await,
            Extension::GroupTrust { member, revoke } => groups()?.set_trust(name, member, revoke),
            Extension::Group(request) => match (request, &self.group, &self.admin) {
                (group::Request::Check { invitation }, _, Some(admin)) => {
                    admin.check_group(name, invitation.as_deref()).await
                }
                (group::Request::Status {}, Some(_), _) => groups()?.status(name).await,
                (request, Some(group), _) => group.answer_in(name, request).await,
                (_, None, _) => Err(ApiError::new(
                    group::IN_NETWORK,
                    "this agent is in a version 1 network; `debal group create` or `debal group \
                     join` with --leave-network moves it to a group",
                )),
            },
            Extension::Bans { lift } => match (&self.bans, lift) {
                (Some(bans), lift) => bans.answer(lift).await,
                (None, None) => Ok(json!({ "bans": [], "lifted": null })),
                (None, Some(_)) => Err(ApiError::new("not_found", "no peer is banned")),
            },
            Extension::BeginRebalance { max_fee_msat, dry_run } => {
                let grant = manual()?.begin(max_fee_msat, dry_run).await?;
                serde_json::to_value(grant).map_err(|it| ApiError::new("failed", it.to_string()))
            }
            Extension::FinishRebalance { reservation } => {
                manual()?.finish(reservation).map(|()| json!({}))
            }
        }
    }
}
