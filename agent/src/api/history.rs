//! Requests that read the history: earnings, costs and fee changes.

use crate::error::ApiError;
use crate::store::reader::{HistoryReader, ReadError};
use crate::store::{DataDir, manual};
use crate::{clock, task};
use debal_fees_history::FeeHistory;
use debal_rebalance::run::usual_state;
use debal_store::history::{MoveKind, MoveRow};
use debal_types::ChannelId;
use debal_web::Moved;
use serde_json::{Value, json};
use std::path::Path;

const DAY_MS: u64 = 86_400_000;
/// Changes of fees in one answer.
const CHANGES_SHOWN: u32 = 200;
/// `debal_web::money` shows no more.
const MONEY_DAYS_MAX: u32 = 366;

pub(super) type Result<T = Value> = std::result::Result<T, ApiError>;

/// The books of the agent in `directory`.
pub(super) fn records(directory: &Path) -> Result<HistoryReader> {
    let records = HistoryReader::open(directory)?;
    if manual::own_nodes(directory).is_empty() {
        return Ok(records);
    }
    Ok(records.with_manual(manual::payments(Some(directory), &usual_state())))
}

/// What the last days earned and cost, by channel and by day.
pub(super) async fn money(directory: &Path, days: u32) -> Result {
    let directory = directory.to_owned();
    blocking(move || {
        let (now_ms, mut moves) = (clock::unix_ms(), Vec::new());
        let first_day = (now_ms / DAY_MS).saturating_sub(days.min(MONEY_DAYS_MAX).into());
        records(&directory)?.daily_totals(first_day, &mut |row| moves.push(moved(row)))?;
        Ok(debal_web::money(moves, days, now_ms))
    })
    .await
}

/// Changes of fees, the newest first; refused as unsupported where no fee rules run.
pub(super) async fn fee_changes(directory: &Path) -> Result {
    let path = DataDir::new(directory).fee_history();
    if !path.exists() {
        return Err(ApiError::new("unsupported", "no fee rules are set (fees.rules)"));
    }
    blocking(move || {
        let mut changes = FeeHistory::open_read_only(&path)
            .and_then(|history| history.confirmed_since(0, CHANGES_SHOWN))
            .map_err(ReadError::from)?;
        changes.sort_by_key(|change| std::cmp::Reverse(change.decided_s));
        let mut shown: Vec<Value> = changes.iter().map(|change| json!(change)).collect();
        for (value, change) in shown.iter_mut().zip(&changes) {
            value["channel"] = json!(ChannelId(change.channel).to_string());
        }
        Ok(json!({ "changes": shown }))
    })
    .await
}

/// Files and databases are read on a thread that may wait.
pub(super) async fn blocking(work: impl FnOnce() -> Result + Send + 'static) -> Result {
    let done = task::spawn_blocking(work).await;
    done.map_err(|error| ApiError::new("failed", error.to_string()))?
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        Self::new("failed", error.to_string())
    }
}

fn moved(row: MoveRow) -> Moved {
    Moved {
        at_ms: row.done_ms,
        forward: row.kind == MoveKind::Forward,
        channel_in: row.channel_in,
        in_msat: row.in_msat,
        channel_out: row.channel_out,
        out_msat: row.out_msat,
    }
}
