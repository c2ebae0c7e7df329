//! The dashboard's actions that need `web.admin`.
//!
//! [`Access`] says which of them need the password. Every change is an event, and so is in the log
//! and in the history.

mod channel;
mod fees;
mod group_terms;
mod learned;
mod settings;

pub(crate) use group_terms::Term;

use super::history::{Result, blocking};
use super::{channel_id, find_invitation};
use crate::config::Changes;
use crate::error::ApiError;
use crate::events::{Feed, report};
use crate::group::{self, Memberships, cycles};
use crate::liquidity::manual::Order;
use crate::liquidity::{Context, LiquidityManager};
use crate::store::Store;
use debal_web::{Access, AdminAction, NEEDS_PASSWORD};
use std::sync::Arc;

/// The parts of the daemon that an administrator can change.
pub(crate) struct Admin {
    pub(super) manager: Arc<LiquidityManager>,
    group: Arc<Memberships>,
    cycles: Arc<cycles::Handle>,
    store: Store,
    feed: Feed,
}

impl Admin {
    pub(crate) fn new(
        manager: &Arc<LiquidityManager>,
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

    fn needs_password(&self, action: &AdminAction) -> Result<bool> {
        Ok(match (Access::of(action), action) {
            (Access::Session, _) => false,
            (Access::Password, _) => true,
            (_, AdminAction::SaveSettings { changes, fees: None }) => {
                self.changes_ask(changes) || !self.only_restricts(changes)?
            }
            (_, AdminAction::SetChannelSettings { channel, changes }) => {
                self.changes_ask(changes) || !self.only_restricts_channel(channel, changes)?
            }
            (_, AdminAction::RunRebalance { dry_run, .. }) => !dry_run,
            (Access::PasswordToLoosen, _) => true,
        })
    }

    /// Below a target, the fee limit is also the price at which members buy the node's balance.
    fn changes_ask(&self, changes: &Changes) -> bool {
        const FEE_LIMITS: [&str; 3] = ["caps.fee_max_ppm", "fee_max_ppm", "fee_ratio"];
        self.store.directory.has_group()
            && changes.keys().any(|key| FEE_LIMITS.contains(&key.as_str()))
    }

    fn log(&self, text: &str) {
        report(&self.feed, "dashboard_admin", format!("In the dashboard, {text}"));
    }

    pub(super) async fn answer(
        self: Arc<Self>,
        mut action: AdminAction,
        has_password: bool,
    ) -> Result {
        // A lower budget can still raise the limit that overrode the old one.
        if let AdminAction::SaveSettings { changes, .. } = &mut action {
            *changes = self.file().expand(std::mem::take(changes))?;
        }
        if !has_password && self.needs_password(&action)? {
            return Err(ApiError::new(NEEDS_PASSWORD, "this change needs the password"));
        }
        self.execute(action).await
    }

    async fn execute(self: Arc<Self>, action: AdminAction) -> Result {
        match action {
            AdminAction::SaveSettings { changes, fees } => {
                blocking(move || self.save_settings(changes, fees.as_deref())).await
            }
            AdminAction::SaveNotifications { service, fields } => {
                blocking(move || self.save_notifications(&service, fields)).await
            }
            AdminAction::ReadMembers { text } => settings::preview_members(&text),
            AdminAction::FeeSources {} => blocking(move || self.list_fee_sources()).await,
            AdminAction::PreviewFees { source } => {
                on_thread(async move || self.preview_fees(&source).await).await
            }
            AdminAction::SetFee { channel, fee_ppm, base_fee_msat } => {
                let channel = channel_id(&channel)?;
                on_thread(async move || self.set_fee(channel, fee_ppm, base_fee_msat).await).await
            }
            AdminAction::ReleaseFee { channel } => self.release_fee(channel_id(&channel)?).await,
            AdminAction::CheckGroup { invitation } => self.check_group(invitation.as_deref()).await,
            AdminAction::CreateGroup { name } => {
                let request = group::Request::Create { name, epoch_ms: None };
                self.group.answer(request).await.inspect(|_| self.log("a group was created"))
            }
            AdminAction::JoinGroup { invitation } => {
                let invitation = find_invitation(&invitation)?.encode();
                let joined = self.group.answer(group::Request::Join { invitation }).await;
                joined.inspect(|_| self.log("a group was joined"))
            }
            AdminAction::BoundLearnedFees { min_ppm, max_ppm } => {
                blocking(move || self.bound_learned_fees(&learned::Bounds { min_ppm, max_ppm }))
                    .await
            }
            AdminAction::SetChannelSettings { channel, changes } => {
                self.set_channel_settings(&channel, changes).await
            }
            AdminAction::RunRebalance { from, to, amount_sat, max_ppm, dry_run } => {
                self.run_rebalance(Order { from, to, amount_sat, max_ppm, dry_run }).await
            }
            AdminAction::GroupInvite {} => {
                let request = group::Request::Invite { expires_in_s: None, addresses: Vec::new() };
                self.group.answer(request).await.inspect(|_| self.log("an invitation was issued"))
            }
            AdminAction::GroupPromote { member } => {
                let text = format!("a vote was cast to promote {}", debal_text::visible(&member));
                let voted = self.group.answer(group::Request::Promote { member }).await;
                voted.inspect(|_| self.log(&text))
            }
            AdminAction::GroupRemove { member } => {
                let text = format!("a vote was cast to remove {}", debal_text::visible(&member));
                let voted = self.group.answer(group::Request::Remove { member }).await;
                voted.inspect(|_| self.log(&text))
            }
            AdminAction::GroupTrust { member, revoke } => {
                let changed = self.cycles.set_trust(None, Some(member), revoke);
                changed.inspect(|_| self.log("the trusted members were changed"))
            }
            AdminAction::LeaveGroup {} => {
                let left = self.group.answer(group::Request::Leave {}).await;
                left.inspect(|_| self.log("the group was left"))
            }
        }
    }
}

/// The fee history's connection belongs to one thread, which also waits for the node.
async fn on_thread(work: impl AsyncFnOnce() -> Result + Send + 'static) -> Result {
    blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(ApiError::failed)?.block_on(work())
    })
    .await
}
