//! The daemon's state and operations, as the control socket and the library reach them.

use super::groups::Groups;
use super::{Admin, ApiError, channel_id, serve};
use crate::events::{self, Feed};
use crate::group::{Memberships, cycles};
use crate::liquidity::LiquidityService;
use crate::store::DataDir;
use debal_liquidity::status::{Explanation, GroupStatus, Status};
use debal_rebalance::search::names::Names;
use debal_types::ChannelId;
use debal_web::LoginLinks;
use debal_web::notify::Notifier;
use serde_json::Value;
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
    /// The last events from before this daemon was started.
    pub(crate) earlier_events: Vec<Value>,
    pub(crate) directory: PathBuf,
    /// Makes login links, if the dashboard is served.
    pub(crate) login_links: Option<LoginLinks>,
    /// Sends notifications, if any service is configured.
    pub(crate) notifier: watch::Receiver<Option<Notifier>>,
    /// Becomes true when the operator requests a stop.
    pub(crate) stop: watch::Sender<bool>,
}

impl DaemonApi {
    /// Serves the control socket until the task is dropped.
    pub(crate) async fn serve(self: Arc<Self>, listener: UnixListener) {
        let answer = move |request, caller| Arc::clone(&self).answer(request, caller);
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
        let id = channel_named(&self.manager, channel).await?;
        let mut explained =
            self.manager.explain(id).ok_or_else(|| ApiError::unknown_channel(id))?;

        explained.in_group = !self.cycles.groups.running().is_empty();
        explained.bid = self.cycles.status.bid_result(id);
        explained.has_untrusted_members = self.cycles.status.has_untrusted_members();
        // A pass knows nothing of rings, so each ring's verdict (its assessment) adds whether the
        // ring is rebalancing this channel.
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
            status.failing_services = notifier.failing_services();
            status.new_telegram_chat = notifier.new_telegram_chat();
        }
        status.pid = std::process::id();
        status.rss_bytes = rss_bytes();
        status
    }

    /// The whole status, including the groups and the to-do list. `groups` must be sorted oldest
    /// first.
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
}

/// Resolves a channel argument: its id, alias id or channel point, or a peer with one channel.
async fn channel_named(manager: &LiquidityService, word: &str) -> Result<ChannelId, ApiError> {
    let id = channel_id(word);
    let channels = manager.approvals().current_channels(|_| true);
    if channels.is_empty() {
        return id;
    }
    if id.as_ref().is_ok_and(|id| channels.iter().any(|channel| channel.id == id.0)) {
        return id;
    }
    let names = Names::new(&[], &channels).with_aliases(&manager.manual().channel_aliases().await);
    let found = match names.channels(word, &channels) {
        Ok(found) => found,
        // The caller reports an id that belongs to no channel.
        Err(_) if id.is_ok() => return id,
        Err(failure) => return Err(ApiError::invalid(failure.message)),
    };
    match found.as_slice() {
        [] => id,
        [one] => Ok(ChannelId(*one)),
        several => {
            let ids: Vec<String> = several.iter().map(|id| ChannelId(*id).to_string()).collect();
            Err(ApiError::invalid(format!("{word:?} has several channels: {}", ids.join(", "))))
        }
    }
}

/// The resident memory of this process in bytes, or 0 if the system does not report it.
fn rss_bytes() -> u64 {
    const PAGE_BYTES: u64 = 4_096;
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = statm.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.unwrap_or(0).saturating_mul(PAGE_BYTES)
}
