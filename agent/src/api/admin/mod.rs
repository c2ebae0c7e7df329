//! The dashboard's actions that need `web.admin`.
//!
//! [`Access`] says which of them need the password. Every change is an event, and so is in the log
//! and in the history.

mod channel;
mod checks;
mod fees;
mod group_terms;
mod learned;
mod manual_fees;
mod ring_members;
mod rings;
mod settings;

pub(crate) use group_terms::Term;

use super::groups::Groups;
use super::history::{Result, blocking};
use super::{channel_id, find_invitation};
use crate::config::Changes;
use crate::error::ApiError;
use crate::events::{Feed, report};
use crate::group::{Memberships, cycles};
use crate::liquidity::manual::Order;
use crate::liquidity::{Context, LiquidityService};
use crate::store::Store;
use debal_web::{Access, AdminAction, ControlRequest, InvitationText, NEEDS_PASSWORD};
use manual_fees::FeeOrder;
use serde_json::{Value, json};
use std::sync::Arc;

/// The parts of the daemon that an administrator can change.
pub(crate) struct Admin {
    pub(super) manager: Arc<LiquidityService>,
    group: Arc<Memberships>,
    cycles: Arc<cycles::Handle>,
    store: Store,
    feed: Feed,
}

impl Admin {
    pub(crate) fn new(
        manager: &Arc<LiquidityService>,
        group: &Arc<Memberships>,
        cycles: &Arc<cycles::Handle>,
        context: &Context,
    ) -> Arc<Self> {
        Arc::new(Self {
            manager: Arc::clone(manager),
            group: Arc::clone(group),
            cycles: Arc::clone(cycles),
            store: context.store.clone(),
            feed: context.feed.clone(),
        })
    }

    /// Whether a login alone does not authorise the action.
    fn needs_password(&self, action: &AdminAction) -> Result<bool> {
        Ok(match (Access::of(action), action) {
            (Access::Session, _) => false,
            (Access::Password, _) => true,
            (_, AdminAction::SaveSettings { changes, fees: None, .. }) => {
                self.changes_asking_price(changes) || !self.only_restricts(changes)?
            }
            (_, AdminAction::SetChannelSettings { channel, changes, .. }) => {
                self.changes_asking_price(changes)
                    || !self.only_restricts_channel(channel, changes)?
            }
            (_, AdminAction::RunRebalance { dry_run, .. }) => !dry_run,
            (Access::PasswordToLoosen, _) => true,
        })
    }

    /// Whether a change affects the node's ask in a group: below a channel's target, the fee limit
    /// is also the price at which members buy its balance.
    fn changes_asking_price(&self, changes: &Changes) -> bool {
        const FEE_LIMITS: [&str; 3] = ["caps.fee_max_ppm", "fee_max_ppm", "fee_ratio"];
        self.store.directory.has_group()
            && changes.keys().any(|key| FEE_LIMITS.contains(&key.as_str()))
    }

    /// The response to a change that the next pass applies. If something delays that pass, `waits`
    /// says what.
    fn done_or_waiting(&self) -> Value {
        match self.manager.status().obstacle() {
            Some(obstacle) => json!({ "waits": obstacle }),
            None => json!({}),
        }
    }

    fn log(&self, text: &str) {
        report(&self.feed, "dashboard_admin", format!("In the dashboard, {text}"));
    }

    pub(super) async fn answer(
        self: Arc<Self>,
        mut action: AdminAction,
        has_password: bool,
    ) -> Result {
        // Shorthand keys are expanded into the settings that they change before the password check,
        // because `budget` can also raise the daily limit of routing fees, even if the budget
        // itself is lowered.
        if let AdminAction::SaveSettings { changes, .. } | AdminAction::CheckSettings { changes } =
            &mut action
        {
            *changes = self.file().expand(std::mem::take(changes))?;
        }

        self.check(&action).await?;
        if !has_password && self.needs_password(&action)? {
            return Err(ApiError::new(NEEDS_PASSWORD, "this change needs the password"));
        }
        self.execute(action).await
    }

    fn trust(&self, group: Option<&str>, member: String, revoke: bool) -> Result {
        let groups = Groups { memberships: &self.group, cycles: &self.cycles };
        let changed = groups.set_trust(group, Some(member), revoke);
        changed.inspect(|_| self.log("the trusted members were changed"))
    }

    fn approve_debt(&self, id: &str) -> Result {
        if !self.cycles.policy.decide_rebate(id, true) {
            return Err(ApiError::new("not_found", "no such debt awaits approval"));
        }

        self.log("an unverified debt was approved");
        Ok(json!({ "id": id, "kind": "rebates", "approved": true }))
    }

    async fn execute(self: Arc<Self>, action: AdminAction) -> Result {
        match action {
            AdminAction::CheckSettings { .. } => Ok(json!({})),
            AdminAction::SaveSettings { changes, fees, .. } => {
                blocking(move || self.save_settings(changes, fees.as_deref())).await
            }
            AdminAction::SaveNotifications { service, fields } => {
                blocking(move || self.save_notifications(&service, fields)).await
            }
            AdminAction::Approve { id } => self.approve_debt(&id),
            AdminAction::ReadMembers { text } => settings::preview_members(&text),
            AdminAction::PlaceRing { text, ring } => self.place_ring(&text, ring.as_deref()),
            AdminAction::PreviewRings { changes } => self.preview_rings(&changes, None),
            AdminAction::PreviewDeparture { group, ends_ring } => {
                self.preview_departure(group.as_deref(), ends_ring)
            }
            AdminAction::ChangeRing { group, change, node, dry_run } => {
                self.change_ring_logged(group.as_deref(), change, &node, dry_run).await
            }
            AdminAction::JoinRing { text, ring, dry_run } => {
                blocking(move || self.join_ring(&text, ring.as_deref(), dry_run)).await
            }
            AdminAction::EndRing { ring } => self.end_named_ring(&ring).await,
            AdminAction::FeeSources {} => blocking(move || self.list_fee_sources()).await,
            AdminAction::PreviewFees { source } => {
                on_thread(async move || self.preview_fees(&source).await).await
            }
            AdminAction::SetFee { channel, fee_ppm, base_fee_msat, shown } => {
                let order = FeeOrder::new(channel_id(&channel)?, fee_ppm, base_fee_msat, shown)?;
                on_thread(async move || self.set_fee(&order).await).await
            }
            AdminAction::ReadFee { channel } => self.read_fee(channel_id(&channel)?).await,
            AdminAction::ReleaseFee { channel } => self.release_fee(channel_id(&channel)?).await,
            AdminAction::RevertHeldFee { id } => self.revert_held_fee(id).await,
            AdminAction::CheckGroup { invitation } => {
                self.check_group(None, invitation.as_deref()).await
            }
            AdminAction::CreateGroup { name } => self.create_group(name).await,
            AdminAction::JoinGroup { invitation } => self.join_group(&invitation).await,
            AdminAction::BoundLearnedFees { min_ppm, max_ppm, shown } => {
                let bounds = self.new_bounds(min_ppm, max_ppm, &shown)?;
                blocking(move || self.bound_learned_fees(&bounds)).await
            }
            AdminAction::SetChannelSettings { channel, changes, shown } => {
                self.set_channel_settings(&channel, changes, &shown).await
            }
            AdminAction::RunRebalance { from, to, amount_sat, max_ppm, dry_run } => {
                self.run_rebalance(Order { from, to, amount_sat, max_ppm, dry_run }).await
            }
            AdminAction::BalanceRing { ring, amount_sat, max_fee_sat } => {
                self.balance_ring(&ring, amount_sat, max_fee_sat).await
            }
            AdminAction::GroupInvite { group } => self.invite(group).await,
            AdminAction::GroupPromote { group, member } => self.promote(group, member).await,
            AdminAction::GroupRemove { group, member } => self.remove(group, member).await,
            AdminAction::GroupTrust { group, member, revoke } => {
                self.trust(group.as_deref(), member, revoke)
            }
            AdminAction::LeaveGroup { group } => {
                self.in_group(ControlRequest::GroupLeave { group }, "the group was left").await
            }
            AdminAction::RejoinGroup { group } => {
                let request = ControlRequest::GroupRejoin { group };
                self.in_group(request, "a return to the ring was ordered").await
            }
        }
    }

    async fn promote(&self, group: Option<String>, member: String) -> Result {
        let text = format!("a vote was cast to promote {}", debal_text::visible(&member));
        self.in_group(ControlRequest::GroupPromote { group, member }, &text).await
    }

    async fn remove(&self, group: Option<String>, member: String) -> Result {
        let text = format!("a vote was cast to remove {}", debal_text::visible(&member));
        self.in_group(ControlRequest::GroupRemove { group, member }, &text).await
    }

    async fn create_group(&self, name: String) -> Result {
        let request = ControlRequest::GroupCreate { group: None, name, epoch_ms: None };
        self.in_group(request, "a group was created").await
    }

    async fn invite(&self, group: Option<String>) -> Result {
        let request =
            ControlRequest::GroupInvite { group, expires_in_s: None, addresses: Vec::new() };
        self.in_group(request, "an invitation was issued").await
    }

    async fn join_group(&self, pasted: &str) -> Result {
        let invitation = InvitationText(find_invitation(pasted)?.encode());
        self.in_group(ControlRequest::GroupJoin { group: None, invitation }, "a group was joined")
            .await
    }

    /// Sends a request to one of the groups, and logs its success.
    async fn in_group(&self, mut request: ControlRequest, log_text: &str) -> Result {
        let name = request.group_mut().and_then(|group| group.clone());
        let answer = self.group.answer(request).await?;
        let suffix = name.map(|name| format!(" ({})", debal_text::visible(&name)));
        self.log(&format!("{log_text}{}", suffix.unwrap_or_default()));
        Ok(answer)
    }
}

/// Runs async work on a thread of its own, because the fee history's connection is not `Sync`.
async fn on_thread<T: Send + 'static>(
    work: impl AsyncFnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    crate::task::on_thread(work).await.map_err(ApiError::failed)?
}
