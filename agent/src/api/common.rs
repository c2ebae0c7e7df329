//! Answers about approvals, fee changes, notifications and login links.
//!
//! A decision is answered only after it has been stored.

use super::channel_id;
use crate::error::ApiError;
use crate::fees::undo::{UndoError, revert_change};
use crate::liquidity::LiquidityService;
use crate::store::DataDir;
use crate::{clock, task};
use debal_fees_manager::FeeNode;
use debal_rebalance::keeper::NotOpen;
use debal_rebalance::search::names::Names;
use debal_types::ChannelId;
use debal_web::LoginLinks;
use debal_web::notify::Notifier;
use serde_json::{Value, json};
use std::path::Path;

/// Approves or declines a rebalance or a fee change.
pub(super) fn decide(
    manager: &LiquidityService,
    id: &str,
    approve: bool,
) -> Result<Value, ApiError> {
    let now_s = clock::unix_ms() / 1_000;
    if approve && let Some(missing) = missing_permission(manager, id, now_s) {
        return Err(ApiError::new("refused", missing));
    }

    if let Some(what) = manager.fees().decide(id, approve, now_s).map_err(ApiError::failed)? {
        return Ok(json!({ "id": id, "kind": "fee", "what": what, "approved": approve }));
    }

    let proposal =
        manager.approvals().resolve(id, approve, now_s).map_err(|error| match error {
            NotOpen::Gone(_) => ApiError::new("not_found", error.to_string()),
            NotOpen::Book(_) => ApiError::failed(error),
        })?;
    Ok(json!({
        "id": proposal.id,
        "what": proposal.what(),
        "price": proposal.price_with_loss(),
        "approved": approve,
    }))
}

/// The permission that approving `id` would need and the macaroon lacks.
fn missing_permission(manager: &LiquidityService, id: &str, now_s: u64) -> Option<String> {
    if manager.fees().listed(now_s).iter().any(|change| change.id == id) {
        return manager.missing_permissions().fees;
    }
    let is_waiting =
        manager.approvals().book(|book| book.read().waiting().any(|proposal| proposal.id == id));
    manager.missing_permissions().payments.filter(|_| is_waiting)
}

/// Resolves a channel argument: its id, alias id or channel point, or a peer with one channel.
pub(crate) async fn channel_named(
    manager: &LiquidityService,
    word: &str,
) -> Result<ChannelId, ApiError> {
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
            revert_change(node.as_ref(), &history, id).await.map_err(|error| {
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

/// Sends a test message to every configured service.
pub(crate) async fn test_message(notifier: Option<&Notifier>) -> Result<Value, ApiError> {
    let Some(notifier) = notifier else {
        let text = "no notification service is configured; see docs/guide/notifications.md";
        return Err(ApiError::new("unsupported", text));
    };
    notifier.answer_test_request().await.map_err(|refusal| ApiError::new("failed", refusal.message))
}

/// Issues a login link for the dashboard.
pub(crate) fn web_link(door: Option<&LoginLinks>, at: Option<&str>) -> Result<Value, ApiError> {
    let Some(door) = door else {
        let text = "the dashboard is disabled; start the agent with --web, or set web.listen";
        return Err(ApiError::new("unsupported", text));
    };
    let link = door.link(at).map_err(|error| ApiError::new("failed", error.to_string()))?;
    Ok(json!({ "link": link }))
}

/// The resident memory of this process in bytes, or 0 if the system does not report it.
#[must_use]
pub fn rss_bytes() -> u64 {
    const PAGE_BYTES: u64 = 4_096;
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = statm.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.unwrap_or(0).saturating_mul(PAGE_BYTES)
}
