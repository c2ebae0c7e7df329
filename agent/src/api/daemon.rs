//! The daemon's state and operations, as the control socket and the library reach them.

use super::common;
use super::groups::Groups;
use super::{Admin, ApiError, serve};
use crate::events::{self, Feed};
use crate::group::{Memberships, cycles};
use crate::liquidity::{LiquidityService, now_s};
use crate::store::DataDir;
use debal_liquidity::status::todo::{DISMISSED_DAYS, Remedy, TodoItem, third_voter_item};
use debal_liquidity::status::{Explanation, GroupStatus, Status};
use debal_web::LoginLinks;
use debal_web::notify::Notifier;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::UnixListener;
use tokio::sync::watch;

/// The explanation of a pause, wherever it is shown.
pub(crate) const PAUSED: &str = "rebalancing is paused";

/// The parts of the daemon that a request can reach.
pub(crate) struct DaemonApi {
    pub(crate) manager: Arc<LiquidityService>,
    pub(crate) cycles: Arc<cycles::Handle>,
    pub(crate) group: Arc<Memberships>,
    pub(crate) admin: Arc<Admin>,
    pub(crate) feed: Feed,
    /// The last events before the start.
    pub(crate) earlier_events: Vec<Value>,
    pub(crate) directory: PathBuf,
    /// Makes login links, if the dashboard is served.
    pub(crate) door: Option<LoginLinks>,
    /// Sends notifications, if any service is configured.
    pub(crate) notifier: watch::Receiver<Option<Notifier>>,
    /// Becomes true when the operator requests a stop.
    pub(crate) stop: watch::Sender<bool>,
}

impl DaemonApi {
    /// Serves the control socket until the task is dropped.
    pub(crate) async fn serve(self: Arc<Self>, listener: UnixListener) {
        let answer = move |request| Arc::clone(&self).answer(request);
        serve::serve(listener, answer).await;
    }

    /// Pauses rebalancing until the operator resumes it, also after a restart.
    pub(crate) fn set_paused(&self, paused: bool) -> Result<(), ApiError> {
        let approvals = self.manager.approvals();
        let directory = DataDir::new(&self.directory);
        let was_paused = directory.is_paused();
        // A pause takes effect even if it cannot be stored.
        if paused {
            approvals.pause(true);
        }
        directory.store_pause(paused).map_err(|error| {
            let state = if paused { "is paused only until a restart" } else { "stays paused" };
            let path = self.directory.display();
            ApiError::new("failed", format!("rebalancing {state}; cannot write to {path}: {error}"))
        })?;
        approvals.pause(paused);
        if paused && !was_paused {
            events::report(
                &self.feed,
                "paused",
                "Rebalancing and fee changes are paused".to_owned(),
            );
        } else if was_paused && !paused {
            events::report(&self.feed, "resumed", "Rebalancing was resumed".to_owned());
        }
        Ok(())
    }

    pub(super) fn groups(&self) -> Groups<'_> {
        Groups { memberships: &self.group, cycles: &self.cycles }
    }

    pub(super) async fn why(&self, channel: &str) -> Result<Explanation, ApiError> {
        let id = common::channel_named(&self.manager, channel).await?;
        let mut explained =
            self.manager.explain(id).ok_or_else(|| ApiError::unknown_channel(id))?;

        explained.in_group = !self.cycles.groups.running().is_empty();
        explained.bid = self.cycles.status.bid_result(id);
        explained.has_untrusted_members = self.cycles.status.has_untrusted_members();
        for verdict in self.cycles.status.verdicts() {
            verdict.apply_to(&mut explained.channel, explained.request.as_mut_slice());
        }

        if self.manager.approvals().is_paused() {
            explained.explanation = PAUSED.to_owned();
            explained.next = Some("debal resume".to_owned());
        }
        Ok(explained)
    }

    /// The status without the membership and the to-do list.
    pub(crate) fn node_status(&self) -> Status {
        let mut status = self.manager.status();

        let spent = self.cycles.policy.spent();
        status.fees_hour_msat = status.fees_hour_msat.saturating_add(spent.hour_msat);
        status.fees_day_msat = status.fees_day_msat.saturating_add(spent.day_msat);
        status.cycles = self.cycles.status.overview();

        if let Some(notifier) = &*self.notifier.borrow() {
            status.messages = notifier.services().into_iter().map(str::to_owned).collect();
            status.refusing_services = notifier.refusing_services();
            status.new_telegram_chat = notifier.new_telegram_chat();
        }
        status.pid = std::process::id();
        status.rss_bytes = common::rss_bytes();
        status
    }

    /// The whole status, built from the groups' statuses, which are the oldest first.
    pub(crate) fn status_in(&self, groups: Vec<GroupStatus>) -> Status {
        let mut status = Status { group: groups.first().cloned(), groups, ..self.node_status() };
        for verdict in status.groups.iter().filter_map(|group| group.verdict.as_ref()) {
            for channel in &mut status.channels {
                verdict.apply_to(channel, &mut status.requests);
            }
        }
        status.build_todo(&self.manager.findings());
        status
    }

    pub(crate) async fn status(&self) -> Status {
        self.status_in(self.group.statuses().await)
    }

    /// Approves or declines a proposal. Declining advice dismisses it.
    pub(crate) fn decide(&self, id: &str, approve: bool) -> Result<Value, ApiError> {
        // Reading a roster would need a wait, so the only dismissible item that depends on one is
        // always assumed to exist.
        let groups = self.groups().without_rosters();
        let mut of_rosters = vec![third_voter_item()];
        of_rosters.extend(groups.iter().map(|group| third_voter_item().with_id_in(group)));

        let mut items = self.status_in(groups).todo.into_iter().chain(of_rosters);
        let item = items.find(|item| item.id == id);
        let mut answer = match &item {
            Some(item) if item.dismissible && !approve => {
                DataDir::new(&self.directory).dismiss(id, now_s()).map_err(ApiError::failed)?;
                let text = format!("Dismissed for {DISMISSED_DAYS} days: {}", item.title);
                events::report(&self.feed, "dismissed", text);
                json!({ "id": id, "kind": "advice", "what": item.title, "approved": false })
            }
            Some(TodoItem { remedy: Remedy::ApproveSwapRetry { warning, .. }, title, .. }) => {
                let approvals = self.manager.approvals();
                approvals
                    .update(|book| book.capacity.approve_retry(warning))
                    .map_err(ApiError::failed)?;
                approvals.wake();
                json!({ "id": id, "kind": "swap_retry", "what": title, "approved": true })
            }
            Some(item) if self.cycles.policy.decide_rebate(id, approve) => {
                json!({ "id": id, "kind": "rebates", "what": item.title, "approved": approve })
            }
            _ => {
                let answer = common::decide(&self.manager, id, approve)?;
                let verb = if approve { "Approved" } else { "Declined" };
                let what = answer["what"].as_str().unwrap_or(id);
                events::report(&self.feed, "decided", format!("{verb}: {what}"));
                answer
            }
        };
        answer["title"] = json!(item.map(|item| item.title));
        Ok(answer)
    }
}
