//! Passes each request of the control socket to the part of the daemon that answers it.

use super::history::{self, Result};
use super::line::{Request, bad_request};
use super::{ApiError, DaemonApi, dashboard};
use crate::config::RingName;
use crate::events;
use crate::liquidity::jobs::Caller;
use crate::liquidity::manual::Order;
use crate::liquidity::{overdue_message, wait_for_queue};
use crate::store::DataDir;
use debal_web::{ControlRequest, NEEDS_PASSWORD};
use serde_json::{Value, json};
use std::sync::Arc;

impl DaemonApi {
    pub(super) async fn answer(self: Arc<Self>, request: Request, caller: Caller) -> Result {
        use ControlRequest::{Events, NodeOptions, SetRebalancing, Stop};

        let request = match request {
            Request::Control(request) => request,
            Request::Job(request) => {
                wait_for_queue(self.manager.approvals()).await?;
                return Ok(json!(self.manager.run_job(*request, caller).await));
            }
        };

        // These requests are answered even while the liquidity manager hangs.
        if !matches!(request, Events { .. } | NodeOptions | SetRebalancing { .. } | Stop) {
            wait_for_queue(self.manager.approvals()).await?;
        }

        if request.takes_effect_at_once() {
            self.act(request).await
        } else {
            self.dispatch(request).await
        }
    }

    /// Carries out an action, and answers only once the status shows its result. Any error but
    /// `unknown` means that nothing was changed.
    async fn act(&self, request: ControlRequest) -> Result {
        let unresolved_before = self.manager.unresolved_writes();
        let answer = self.dispatch(request).await;
        if answer.as_ref().is_err_and(|error| [NEEDS_PASSWORD, "invalid"].contains(&error.kind)) {
            return answer;
        }

        // A write is unresolved if it is unknown whether the node has carried it out. An action
        // that has left one may still take effect, despite its error.
        let is_unresolved = self.manager.unresolved_writes().has_more_than(&unresolved_before);
        self.manager.follow_action().await;
        answer.map_err(
            |error| if is_unresolved { ApiError { kind: "unknown", ..error } } else { error },
        )
    }

    async fn dispatch(&self, request: ControlRequest) -> Result {
        use ControlRequest::*;
        let Self { manager, cycles, directory, .. } = self;
        let admin = Arc::clone(&self.admin);
        let manual = Arc::clone(manager.manual());

        match request {
            Status => Ok(json!(self.status().await)),
            StatusMark {} => Ok(self.status_mark().await),
            Why { channel } => Ok(json!(self.why(&channel).await?)),
            HeldBack {} => Ok(dashboard::held_back(manager)),
            Events { after } => Ok(self.events_after(after).await),
            Audit => self.open_transfers(),
            Privacy => self.privacy(),
            SetRebalancing { enabled } => self.set_paused(!enabled).map(|()| json!({})),
            Drain { on } => Ok(self.drain(on)),
            Stop => Ok(self.request_stop()),
            TestMessage => self.test_message().await,
            WebLink { at } => self.web_link(at.as_deref()),

            Approvals => Ok(json!(manager.proposals())),
            Approve { id } => self.decide(&id, true),
            Decline { id } => self.decide(&id, false),
            FeeChanges => history::fee_changes(directory).await,
            RollBackFee { id } => admin.roll_back_fee(id).await,

            NodeOptions => Ok(json!(manager.node().options())),
            RunRebalance { from, to, amount_sat, max_ppm, dry_run } => {
                Ok(json!(manual.order(Order { from, to, amount_sat, max_ppm, dry_run }).await?))
            }
            BalanceRing { ring, amount_sat, max_fee_sat } => {
                admin.balance_ring(&ring, amount_sat, max_fee_sat).await
            }

            Money { days } => history::money(directory, days).await,
            Returns { days } => history::returns(directory, days).await,
            Activity { kind, channel, limit } => {
                dashboard::newest_rows(directory, kind, channel.as_deref(), limit).await
            }
            ChannelTimeline { channel, days } => {
                dashboard::timeline(manager, directory, &channel, days).await
            }

            Settings {} => history::blocking(move || admin.settings()).await,
            ChannelSettings { channel } => dashboard::settings(manual, &channel).await,
            SetChannelSettings { channel, changes, shown } => {
                admin.save_channel_settings(&channel, changes, &shown).await
            }
            Administer { action, has_password } => admin.answer(action, has_password).await,
            ReadNumber { .. } => Err(bad_request("only the dashboard answers read_number")),

            GroupCycles { last } => Ok(cycles.status.cycles(last.unwrap_or(usize::MAX))),
            GroupStatement { days } => history::recent_group_statement(directory, days).await,
            Rebates { settle, clear } => cycles.rebates(settle, clear.as_deref()).await,
            SettleRebates {} => cycles.rebates(true, None).await,
            EndRing { ring } => {
                admin.end_ring(&ring.parse::<RingName>().map_err(bad_request)?).await
            }
            request => self.dispatch_in_group(request).await,
        }
    }

    /// Answers the requests that can name one of the node's groups.
    async fn dispatch_in_group(&self, request: ControlRequest) -> Result {
        use ControlRequest::*;
        match request {
            GroupCheck { group, invitation } => {
                let invitation = invitation.as_ref().map(|text| text.0.as_str());
                self.admin.check_group(group.as_deref(), invitation).await
            }
            PreviewDeparture { group } => {
                let ends_ring = false;
                self.admin.preview_departure(group.as_deref(), ends_ring)
            }
            ChangeRing { group, change, node, dry_run } => {
                self.admin.change_ring(group.as_deref(), change, &node, dry_run).await
            }
            GroupStatus { group } => self.groups().status(group.as_deref()).await,
            GroupPlan { group } => self.groups().plan(group.as_deref()),
            Certificate { group, epoch } => {
                self.groups().certificate(group.as_deref(), epoch).await
            }
            GroupTrust { group, member, revoke } => {
                self.groups().set_trust(group.as_deref(), member, revoke)
            }
            request => self.group.answer(request).await,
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

    /// Pauses rebalancing while `debal drain` waits for the open transfers to end, or lifts that
    /// pause. Unlike the operator's own pause, it is not stored, and lifting it leaves the
    /// operator's pause in force.
    fn drain(&self, is_draining: bool) -> Value {
        let is_paused = DataDir::new(&self.directory).is_paused();
        self.manager.approvals().pause(is_draining || is_paused);
        json!({ "paused": is_paused })
    }

    fn request_stop(&self) -> Value {
        self.stop.send_replace(true);
        json!({})
    }

    /// Sends a test message to every configured service.
    async fn test_message(&self) -> Result {
        let notifier = self.notifier.borrow().clone();
        let Some(notifier) = notifier else {
            let text = "no notification service is configured; see docs/guide/notifications.md";
            return Err(ApiError::new("unsupported", text));
        };

        let mut errors = Vec::new();
        for (service, result) in notifier.test().await {
            errors.extend(result.err().map(|error| format!("{service}: {error}")));
        }
        if !errors.is_empty() {
            return Err(ApiError::failed(errors.join("; ")));
        }
        Ok(json!({ "sent": notifier.services() }))
    }

    fn web_link(&self, at: Option<&str>) -> Result {
        let Some(links) = &self.login_links else {
            let text = "the dashboard is disabled; start the agent with --web, or set web.listen";
            return Err(ApiError::new("unsupported", text));
        };
        Ok(json!({ "link": links.link(at).map_err(ApiError::failed)? }))
    }
}
