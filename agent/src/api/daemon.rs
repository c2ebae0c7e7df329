//! The daemon's answers on the control socket.

use super::common::{self, Common};
use super::groups::Groups;
use super::{Admin, Answers, ApiError, Extensions, Op, serve_with};
use crate::events::{self, Feed};
use crate::group::{Memberships, cycles};
use crate::liquidity::{LiquidityManager, now_s};
use crate::store::DataDir;
use async_trait::async_trait;
use debal_liquidity::status::todo::{DISMISSED_DAYS, Remedy, TodoItem, third_voter_item};
use debal_liquidity::status::{Explanation, GroupStatus, Status};
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::UnixListener;
use tokio::sync::watch;

/// The explanation of a pause, wherever it is shown.
pub(crate) const PAUSED: &str = "rebalancing is paused, but fees still change by your rules";

/// The parts of the daemon that a request can reach.
pub(crate) struct DaemonApi {
    pub(crate) manager: Arc<LiquidityManager>,
    /// Absent, like `group`, only behind the released [`super::Lone`].
    pub(crate) cycles: Option<Arc<cycles::Handle>>,
    pub(crate) group: Option<Arc<Memberships>>,
    pub(crate) admin: Option<Arc<Admin>>,
    pub(crate) feed: Feed,
    /// The last events before the start.
    pub(crate) earlier_events: Vec<Value>,
    pub(crate) directory: PathBuf,
    /// Makes login links, if the dashboard is served.
    pub(crate) door: Option<Door>,
    /// Sends notifications, if any service is configured.
    pub(crate) teller: watch::Receiver<Option<Teller>>,
    /// Becomes true when the operator requests a stop.
    pub(crate) stop: watch::Sender<bool>,
}

impl DaemonApi {
    /// Serves the control socket until the task is dropped.
    pub(crate) async fn serve(self: Arc<Self>, listener: UnixListener) {
        let extensions = Extensions {
            manual: Some(Arc::clone(self.manager.manual())),
            bans: None,
            cycles: self.cycles.clone(),
            group: self.group.clone(),
            admin: self.admin.clone(),
        };
        serve_with(listener, self, extensions).await;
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
            events::report(&self.feed, "paused", format!("Until it is resumed, {PAUSED}"));
        } else if was_paused && !paused {
            events::report(&self.feed, "resumed", "Rebalancing was resumed".to_owned());
        }
        Ok(())
    }

    fn groups(&self) -> Option<Groups<'_>> {
        Some(Groups { memberships: self.group.as_ref()?, cycles: self.cycles.as_ref()? })
    }

    async fn why(&self, channel: &str) -> Result<Explanation, ApiError> {
        let id = common::channel_named(Some(&self.manager), channel).await?;
        let mut explained =
            self.manager.explain(id).ok_or_else(|| ApiError::unknown_channel(id))?;
        if let Some(cycles) = &self.cycles {
            explained.in_group = !cycles.groups.running().is_empty();
            explained.bid = cycles.status.bid_result(id);
            explained.has_untrusted_members = cycles.status.has_untrusted_members();
            for verdict in cycles.status.verdicts() {
                verdict.apply_to(&mut explained.channel, explained.request.as_mut_slice());
            }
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
        if let Some(cycles) = &self.cycles {
            let spent = cycles.policy.spent();
            status.fees_hour_msat = status.fees_hour_msat.saturating_add(spent.hour_msat);
            status.fees_day_msat = status.fees_day_msat.saturating_add(spent.day_msat);
            status.cycles = cycles.status.overview();
        }
        if let Some(teller) = &*self.teller.borrow() {
            status.messages = teller.services().into_iter().map(str::to_owned).collect();
            status.refusing_services = teller.refusing_services();
            status.new_telegram_chat = teller.new_telegram_chat();
        }
        status.pid = std::process::id();
        status.rss_bytes = common::rss_bytes();
        status
    }

    /// The whole status, given those of the groups, the oldest first.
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
        match &self.group {
            Some(group) => self.status_in(group.statuses().await),
            None => self.status_in(Vec::new()),
        }
    }

    /// Approves or declines a proposal. Declining advice dismisses it.
    pub(crate) fn decide(&self, id: &str, approve: bool) -> Result<Value, ApiError> {
        // A roster cannot be read without waiting, so its one dismissible item is always known.
        let groups = self.groups().map(|groups| groups.without_rosters()).unwrap_or_default();
        let mut of_rosters = vec![third_voter_item()];
        of_rosters.extend(groups.iter().map(|group| third_voter_item().with_id_in(group)));

        let mut items = self.status_in(groups).todo.into_iter().chain(of_rosters);
        let item = items.find(|item| item.id == id);
        let which = id.to_owned();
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
            Some(item)
                if self
                    .cycles
                    .as_ref()
                    .is_some_and(|cycles| cycles.policy.decide_rebate(id, approve)) =>
            {
                json!({ "id": id, "kind": "rebates", "what": item.title, "approved": approve })
            }
            _ if approve => common::decide_any(&self.manager, &Op::Approve { which })?,
            _ => common::decide_any(&self.manager, &Op::Decline { which })?,
        };
        answer["title"] = json!(item.map(|item| item.title));
        Ok(answer)
    }
}

#[async_trait]
impl Answers for DaemonApi {
    fn directory(&self) -> Option<&Path> {
        Some(&self.directory)
    }

    async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        let approvals = self.manager.approvals();
        match (op, &self.group) {
            (Op::Status, _) => Ok(json!(self.status().await)),
            (Op::Approve { which }, _) => self.decide(&which, true),
            (Op::Decline { which }, _) => self.decide(&which, false),
            (Op::Roster, Some(group)) => group.oldest().roster().await,
            (Op::Certificate { epoch }, Some(group)) => group.oldest().certificate(epoch).await,
            (Op::Why { channel }, _) => Ok(json!(self.why(&channel).await?)),
            (Op::Events { after }, _) => {
                let page = events::poll(&self.feed, after).await;
                let events = page.entries.iter().map(|(seq, entry)| events::entry(*seq, entry));
                let events: Vec<Value> = events.collect();
                let mut answer =
                    json!({ "cursor": page.cursor, "missed": page.missed, "events": events });
                if after == 0 {
                    answer["earlier"] = json!(self.earlier_events);
                }
                Ok(answer)
            }
            (Op::SetRebalancing { enabled }, _) => {
                self.set_paused(!enabled)?;
                Ok(json!({ "stored": true }))
            }
            // A drain ends with the process, and its end does not lift a pause.
            (Op::Drain { on }, _) => {
                let paused = DataDir::new(&self.directory).is_paused();
                approvals.pause(on || paused);
                Ok(json!({ "paused": paused }))
            }
            // `debal drain` waits until nothing is open.
            (Op::Audit, _) => {
                let cycle = self.cycles.as_ref().is_some_and(|cycles| cycles.policy.is_busy());
                let paying = self.manager.has_open_payments();
                let open = [paying.then_some("refill"), cycle.then_some("cycle")];
                let open: Vec<&str> = open.into_iter().flatten().collect();
                if let Some(late) = self.manager.overdue().filter(|_| paying) {
                    return Err(ApiError::new(
                        "unavailable",
                        crate::liquidity::overdue_message(late),
                    ));
                }
                Ok(json!({ "open_transfers": open }))
            }
            (Op::Privacy, _) => {
                let privacy = self.groups().and_then(|groups| groups.privacy());
                let text = "this agent is not in a group, and publishes nothing but fee rates; a \
                            learned rate shows roughly when its channel drains or fills";
                privacy.ok_or_else(|| ApiError::new("unsupported", text))
            }
            (Op::Stop, _) => {
                self.stop.send_replace(true);
                Ok(json!({}))
            }
            (other, _) => {
                if let (Op::RollBackFee { which }, Some(admin)) = (&other, &self.admin) {
                    admin.check_revert(*which)?;
                }
                let teller = self.teller.borrow().clone();
                let common = Common {
                    directory: &self.directory,
                    manager: Some(&self.manager),
                    door: self.door.as_ref(),
                    teller: teller.as_ref(),
                };
                common.answer(other).await
            }
        }
    }
}
