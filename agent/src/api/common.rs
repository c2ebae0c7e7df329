//! The requests that every agent answers: approvals, fee changes, notifications, the dashboard.
//!
//! It must never answer for a decision before that is on disk.

use super::{Op, channel_id, history};
use crate::error::{ApiError, no_node};
use crate::fees::undo::{UndoError, take_back};
use crate::liquidity::LiquidityManager;
use crate::store::DataDir;
use crate::{clock, task};
use debal_fees_manager::FeeNode;
use debal_keeper::{ApprovalQueue, NotOpen};
use debal_rebalance::names::Names;
use debal_types::ChannelId;
use debal_web::Door;
use debal_web::tell::Teller;
use serde_json::{Value, json};
use std::path::Path;

/// Lists, approves or declines refills.
pub fn decide(approvals: &ApprovalQueue, op: &Op) -> Result<Value, ApiError> {
    let (id, yes) = match op {
        Op::Approve { which } => (which, true),
        Op::Decline { which } => (which, false),
        _ => return Ok(approvals.approvals()),
    };
    let decided = approvals.resolve(id, yes, clock::unix_ms() / 1_000);
    let proposal = decided.map_err(|error| match error {
        NotOpen::Gone(_) => ApiError::new("not_found", error.to_string()),
        NotOpen::Book(_) => ApiError::new("failed", error.to_string()),
    })?;
    Ok(
        json!({ "id": proposal.id, "what": proposal.what(), "price": proposal.price_with_loss(), "approved": yes }),
    )
}

/// Lists, approves or declines refills and changes of fees.
pub(super) fn decide_any(manager: &LiquidityManager, op: &Op) -> Result<Value, ApiError> {
    let now_s = clock::unix_ms() / 1_000;
    if let Op::Approve { which } | Op::Decline { which } = op {
        let yes = matches!(op, Op::Approve { .. });
        if let Some(missing) = missing_permission(manager, which, now_s).filter(|_| yes) {
            return Err(ApiError::new("refused", missing));
        }
        return match manager.fees().decide(which, yes, now_s) {
            Ok(Some(what)) => {
                Ok(json!({ "id": which, "kind": "fee", "what": what, "approved": yes }))
            }
            Ok(None) => decide(manager.approvals(), op),
            Err(why) => Err(ApiError::new("failed", why)),
        };
    }
    Ok(json!(manager.proposals()))
}

/// The permission that approving `id` would need and the macaroon lacks.
fn missing_permission(manager: &LiquidityManager, id: &str, now_s: u64) -> Option<String> {
    if manager.fees().listed(now_s).iter().any(|change| change.id == id) {
        return manager.missing_permissions().fees;
    }
    let waits =
        manager.approvals().book(|book| book.read().waiting().any(|proposal| proposal.id == id));
    manager.missing_permissions().payments.filter(|_| waits)
}

/// Resolves a channel argument: its id, alias id or channel point, or a peer with one channel.
pub(crate) async fn channel_named(
    manager: Option<&LiquidityManager>,
    word: &str,
) -> Result<ChannelId, ApiError> {
    let id = channel_id(word);
    let Some(manager) = manager else { return id };
    let channels: Option<Vec<_>> = manager
        .approvals()
        .picture(|picture| picture.channels.iter().map(|(it, _)| it.clone()).collect());
    let Some(channels) = channels else { return id };
    if id.as_ref().is_ok_and(|id| channels.iter().any(|channel| channel.id == id.0)) {
        return id;
    }
    let names = Names::new(&[], &channels).with_aliases(&manager.manual().channel_aliases().await);
    let found = match names.channels(word, &channels) {
        Ok(found) => found,
        // The caller says that there is no such channel, or finds it on the ledger.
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

/// The parts that every agent has, in a group or not.
pub(crate) struct Common<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) manager: Option<&'a LiquidityManager>,
    pub(crate) door: Option<&'a Door>,
    pub(crate) teller: Option<&'a Teller>,
}

impl Common<'_> {
    /// Answers the operations that do not depend on membership.
    pub(crate) async fn answer(&self, op: Op) -> Result<Value, ApiError> {
        let manager = || self.manager.ok_or_else(no_node);
        match op {
            Op::Money { days } => history::money(self.directory, days).await,
            Op::FeeChanges => history::fee_changes(self.directory).await,
            Op::RollBackFee { which } => {
                let node = manager()?.node().clone();
                let _sending = manager()?.lock_policies().await;
                roll_back(async move || node.fees().await, self.directory, which).await
            }
            Op::Approvals | Op::Approve { .. } | Op::Decline { .. } => decide_any(manager()?, &op),
            Op::TestMessage => test_message(self.teller).await,
            Op::WebLink { at } => web_link(self.door, at.as_deref()),
            Op::Rebalance { min_success_ppm: Some(_), .. } => Err(ApiError::invalid(
                "a minimum success probability is supported only on the embedded ledger",
            )),
            Op::Rebalance { from, to, amount_msat, max_fee_ppm, .. } => {
                let from = channel_named(self.manager, &from).await?;
                let pair = (from, channel_named(self.manager, &to).await?);
                Ok(json!(manager()?.manual().pay(pair, amount_msat, max_fee_ppm).await?))
            }
            _ => {
                let text = "this command requires a version 1 network; for groups, see `debal \
                     group --help`";
                Err(ApiError::new("unsupported", text))
            }
        }
    }
}

/// Reverts a fee change on the node that `connect` returns.
pub(crate) async fn roll_back(
    connect: impl AsyncFnOnce() -> Result<Box<dyn FeeNode>, String> + Send + 'static,
    directory: &Path,
    id: i64,
) -> Result<Value, ApiError> {
    let history = DataDir::new(directory).fee_history();
    let failed = |text: String| ApiError::new("failed", text);
    // The history's connection belongs to one thread, which also waits for the node.
    let work = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| failed(error.to_string()))?;
        runtime.block_on(async {
            let node = connect().await.map_err(failed)?;
            take_back(node.as_ref(), &history, id).await.map_err(|error| {
                let kind = match error {
                    UndoError::NotOpen(_) => "not_found",
                    UndoError::Manager(_) => "failed",
                    UndoError::Refused(_) => "refused",
                };
                ApiError::new(kind, error.to_string())
            })
        })
    };
    let done = task::spawn_blocking(work).await;
    let change = done.map_err(|error| ApiError::new("failed", error.to_string()))??;
    let channel = ChannelId(change.channel).to_string();
    Ok(json!({ "channel": channel, "fee_ppm": change.old.fee_ppm }))
}

/// Sends a test message everywhere.
pub(crate) async fn test_message(teller: Option<&Teller>) -> Result<Value, ApiError> {
    let Some(teller) = teller else {
        let text = "no notification service is configured; see docs/guide/notifications.md";
        return Err(ApiError::new("unsupported", text));
    };
    teller.tested().await.map_err(|refusal| ApiError::new("failed", refusal.message))
}

/// A link that lets a browser in.
pub(crate) fn web_link(door: Option<&Door>, at: Option<&str>) -> Result<Value, ApiError> {
    let Some(door) = door else {
        let text = "the dashboard is disabled; start the agent with --web, or set web.listen";
        return Err(ApiError::new("unsupported", text));
    };
    let link = door.link(at).map_err(|error| ApiError::new("failed", error.to_string()))?;
    Ok(json!({ "link": link }))
}

/// Resident memory of this process, bytes; 0 where the system does not tell.
#[must_use]
pub fn rss_bytes() -> u64 {
    const PAGE_BYTES: u64 = 4_096;
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = statm.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.unwrap_or(0).saturating_mul(PAGE_BYTES)
}
