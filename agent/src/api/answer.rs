//! Passes each request of the control socket to the part of the daemon that answers it.

use super::history::{self, Result};
use super::op::Request;
use super::{ApiError, DaemonApi, Op, common, dashboard};
use crate::liquidity::{overdue_message, wait_for_queue};
use crate::store::DataDir;
use crate::{events, group};
use serde_json::{Value, json};
use std::sync::Arc;

impl DaemonApi {
    pub(super) async fn answer(self: Arc<Self>, request: Request) -> Result {
        let Request { op, group } = request;
        if !op.is_urgent() {
            wait_for_queue(self.manager.approvals()).await?;
        }

        self.dispatch(op, group.as_deref()).await
    }

    async fn dispatch(&self, op: Op, group: Option<&str>) -> Result {
        let Self { manager, cycles, directory, .. } = self;
        let admin = Arc::clone(&self.admin);
        let manual = Arc::clone(manager.manual());

        match op {
            Op::Status => Ok(json!(self.status().await)),
            Op::Why { channel } => Ok(json!(self.why(&channel).await?)),
            Op::HeldBack {} => Ok(dashboard::held_back(manager)),
            Op::Events { after } => Ok(self.events_after(after).await),
            Op::Audit => self.open_transfers(),
            Op::Privacy => self.privacy(),
            Op::SetRebalancing { enabled } => self.set_paused(!enabled).map(|()| json!({})),
            Op::Drain { on } => Ok(self.drain(on)),
            Op::Stop => Ok(self.request_stop()),
            Op::TestMessage => self.test_message().await,
            Op::WebLink { at } => common::web_link(self.door.as_ref(), at.as_deref()),
            Op::Approvals => Ok(json!(manager.proposals())),
            Op::Approve { which } => self.decide(&which, true),
            Op::Decline { which } => self.decide(&which, false),
            Op::FeeChanges => history::fee_changes(directory).await,
            Op::RollBackFee { which } => admin.roll_back_fee(which).await,
            Op::BeginRebalance { max_fee_msat, dry_run } => {
                let grant = manual.begin(max_fee_msat, dry_run).await?;
                serde_json::to_value(grant).map_err(ApiError::failed)
            }
            Op::FinishRebalance { reservation } => manual.finish(reservation).map(|()| json!({})),
            Op::RunRebalance(order) => Ok(json!(manual.order(order).await?)),
            Op::BalanceRing { ring, amount_sat, max_fee_sat } => {
                admin.balance_ring(&ring, amount_sat, max_fee_sat).await
            }
            Op::Money { days } => history::money(directory, days).await,
            Op::Returns { days } => history::returns(directory, days).await,
            Op::Activity { kind, channel, limit } => {
                dashboard::newest_rows(directory, kind, channel.as_deref(), limit).await
            }
            Op::ChannelTimeline { channel, days } => {
                dashboard::timeline(manager, directory, &channel, days).await
            }
            Op::Settings {} => history::blocking(move || admin.settings()).await,
            Op::ChannelSettings { channel } => dashboard::settings(manual, &channel, None).await,
            Op::SetChannelSettings { channel, changes } => {
                dashboard::settings(manual, &channel, Some(changes)).await
            }
            Op::Administer { action, has_password } => admin.answer(action, has_password).await,
            Op::Certificate { epoch } => self.groups().certificate(group, epoch).await,
            Op::GroupCycles { last } => Ok(cycles.status.cycles(last.unwrap_or(usize::MAX))),
            Op::GroupPlan {} => self.groups().plan(group),
            Op::GroupStatement { days } => history::recent_group_statement(directory, days).await,
            Op::GroupTrust { member, revoke } => self.groups().set_trust(group, member, revoke),
            Op::Rebates { settle, clear } => cycles.rebates(settle, clear.as_deref()).await,
            Op::SettleRebates {} => cycles.rebates(true, None).await,
            Op::EndRing { ring } => admin.end_ring(&ring).await,
            Op::PreviewDeparture {} => admin.preview_departure(group, false),
            Op::Membership(group::Request::Check { invitation }) => {
                admin.check_group(group, invitation.as_deref()).await
            }
            Op::Membership(group::Request::Status {}) => self.groups().status(group).await,
            Op::Membership(request) => self.group.answer_in(group, request).await,
        }
    }

    async fn events_after(&self, cursor: u64) -> Value {
        let page = events::poll(&self.feed, cursor).await;
        let entries = page.entries.iter().map(|(number, entry)| entry.to_json(*number));
        let entries: Vec<Value> = entries.collect();

        let mut answer = json!({ "cursor": page.cursor, "missed": page.missed, "events": entries });
        if cursor == 0 {
            answer["earlier"] = json!(self.earlier_events);
        }
        answer
    }

    /// Lists the kinds of transfer for which `debal drain` still has to wait.
    fn open_transfers(&self) -> Result {
        let is_paying = self.manager.has_open_payments();
        if is_paying && let Some(late) = self.manager.overdue() {
            return Err(ApiError::new("unavailable", overdue_message(late)));
        }

        let open = [is_paying.then_some("refill"), self.cycles.policy.is_busy().then_some("cycle")];
        Ok(json!({ "open_transfers": open.into_iter().flatten().collect::<Vec<_>>() }))
    }

    fn privacy(&self) -> Result {
        let text = "this agent is not in a group, and publishes nothing but fee rates; a learned \
                    rate shows roughly when its channel drains or fills";
        self.groups().privacy().ok_or_else(|| ApiError::new("unsupported", text))
    }

    /// A drain ends with the process, and its end does not lift a pause.
    fn drain(&self, is_draining: bool) -> Value {
        let is_paused = DataDir::new(&self.directory).is_paused();
        self.manager.approvals().pause(is_draining || is_paused);
        json!({ "paused": is_paused })
    }

    fn request_stop(&self) -> Value {
        self.stop.send_replace(true);
        json!({})
    }

    async fn test_message(&self) -> Result {
        let notifier = self.notifier.borrow().clone();
        common::test_message(notifier.as_ref()).await
    }
}
